//! Keep-alives on idle event streams, with a short interval.

use std::time::Duration;

use axum::{body::Body, extract::Request, http::StatusCode, response::Response};
use harness::{start_in_process, with_timeout};
use http_body_util::BodyExt;
use playmark_core::playback::{Policy, TokenKeys};
use playmark_http::{
    listener::Respond,
    routes,
    server::{App, AppState, Listener, RequestGuard},
};
use tempfile::TempDir;
use tokio::time::Instant;

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(50);

/// A node in the test's process.
fn start(home: &TempDir) -> (playmark_node::Node, App) {
    let node = start_in_process(home);
    let keys = TokenKeys::new(&[7; 32]).unwrap();
    let mut app = AppState::new(node.handle(), keys, Policy::default(), RequestGuard::default());
    app.streams.keep_alive_interval = KEEP_ALIVE_INTERVAL;
    (node, app.into())
}

async fn open_stream(app: App) -> Response {
    let request = Request::get("/v1/profiles/ada/events").body(Body::empty()).unwrap();
    routes::Routes::new(app, Listener::Players).respond(request, ([127, 0, 0, 1], 0).into()).await
}

async fn next_chunk(stream: &mut Body) -> String {
    let chunk = with_timeout(stream.frame()).await.unwrap().unwrap();
    String::from_utf8(chunk.into_data().unwrap().to_vec()).unwrap()
}

fn event_id(chunk: &str) -> &str {
    chunk.lines().find_map(|line| line.strip_prefix("id: ")).unwrap()
}

#[tokio::test]
async fn idle_stream_sends_keep_alive_comments_with_its_cursor() {
    let home = TempDir::new().unwrap();
    let (node, app) = start(&home);
    let response = open_stream(app).await;
    assert_eq!(response.status(), StatusCode::OK);
    let mut stream = response.into_body();
    let first = next_chunk(&mut stream).await;
    assert!(first.starts_with("retry: "), "{first}");
    let idle_since = Instant::now();
    for number in 1..=3 {
        let comment = next_chunk(&mut stream).await;
        assert!(comment.starts_with(":\n"), "a comment, and not {comment}");
        assert_eq!(event_id(&comment), event_id(&first), "nothing has happened");
        let idle = idle_since.elapsed();
        assert!(idle >= KEEP_ALIVE_INTERVAL * (number - 1), "{number} comments in {idle:?}");
    }
    drop(stream);
    node.shut_down().await.unwrap();
}

/// HTTP/2 would send the body, and clients would report a protocol error instead of the status.
#[tokio::test]
async fn rejected_head_request_gets_no_body() {
    let home = TempDir::new().unwrap();
    let (node, app) = start(&home);
    let routes = routes::Routes::new(app, Listener::Players);
    for path in ["/nothing", "/metrics"] {
        let request = Request::head(path).body(Body::empty()).unwrap();
        let response = routes.respond(request, ([127, 0, 0, 1], 0).into()).await;
        assert_eq!(response.status(), 404, "{path}");
        assert!(response.into_body().frame().await.is_none(), "{path}");
    }
    node.shut_down().await.unwrap();
}
