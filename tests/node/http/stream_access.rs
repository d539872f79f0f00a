//! Event streams end with their credential, and one viewer cannot take them all.

use std::fs;

use harness::{
    EventStream, HttpClient, Issuer, KeyFile, ServeCommand, ada_claims, expect_problem, wait_until,
    with_timeout,
};
use playmark_http::server::limits::LimitOptions;
use playmark_util::clock::Clock;
use reqwest::{Response, StatusCode, header};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Tolerance of a node for the expiry of tokens.
const LEEWAY_S: u64 = 30;

#[tokio::test]
async fn stream_ends_when_its_key_is_revoked_or_restricted_and_others_continue() {
    let home = TempDir::new().unwrap();
    let keys = KeyFile::empty(home.path());
    let gateway = keys.add_key("gateway", &["play", "events"], &["*"]).await;
    let partner = keys.add_key("partner", &["events"], &["ada"]).await;
    let without_others = fs::read_to_string(&keys.file).unwrap().replace("\"ada\"", "\"bob\"");
    let sold = keys.add_key("sold", &["events"], &["ada"]).await;
    let operator = keys.add_key("operator", &["admin"], &[]).await;
    let node = keys.start_node(home.path()).await;
    let [gateway, sold, operator] = [gateway, sold, operator].map(|key| node.with_bearer(&key));
    let mut kept = EventStream::open(&gateway, "").await;
    let revoked = follow(&sold, "ada").await;
    let restricted = follow(&node.with_bearer(&partner), "ada").await;
    assert_eq!(restricted.status(), StatusCode::OK);
    let overview = operator.get("/v1/admin/overview/events").await;
    assert_eq!(overview.status(), StatusCode::OK);

    node.reload(&keys.file, &without_others, "file reloaded").await;
    expect_end(revoked, &sold, &gateway).await;
    assert!(!with_timeout(restricted.text()).await.unwrap().contains("secret"));
    with_timeout(overview.text()).await.unwrap();
    kept.expect_event("secret").await;
}

#[tokio::test]
async fn stream_ends_when_the_key_of_its_token_is_withdrawn() {
    let home = TempDir::new().unwrap();
    let issuer = Issuer::new();
    let file = home.path().join("jwks.json");
    fs::write(&file, issuer.keys("one", "two").to_string()).unwrap();
    let node = issuer.serve(home.path()).with_setting("auth.jwks_file", &file).start().await;
    let follower = node.with_bearer(&issuer.sign("EdDSA", "one", &follower_claims("ada", &["ada"])));
    let stream = follow(&follower, "ada").await;

    fs::write(&file, r#"{"keys":[]}"#).unwrap();
    expect_end(stream, &follower, &node.with_bearer(&issuer.sign("HS256", "", &ada_claims()))).await;
}

#[tokio::test]
async fn stream_ends_when_its_token_expires() {
    let home = TempDir::new().unwrap();
    let issuer = Issuer::new();
    let node = issuer.serve(home.path()).start().await;
    let player = node.with_bearer(&issuer.sign("HS256", "", &ada_claims()));
    // On a busy machine, a short token may expire before it arrives.
    for lifetime_s in [2, 8, 32] {
        let mut claims = follower_claims("ada", &["ada"]);
        claims["exp"] = json!(Clock::wall().as_ms() / 1_000 + lifetime_s - LEEWAY_S);
        let follower = node.with_bearer(&issuer.sign("HS256", "", &claims));
        let stream = follow(&follower, "ada").await;
        if stream.status() == StatusCode::OK {
            return expect_end(stream, &follower, &player).await;
        }
    }
    panic!("no token opened a stream");
}

#[tokio::test]
async fn viewer_has_a_limited_number_of_streams() {
    let home = TempDir::new().unwrap();
    let issuer = Issuer::new();
    let node = issuer.serve(home.path()).start().await;
    let client =
        |subject, profiles| node.with_bearer(&issuer.sign("HS256", "", &follower_claims(subject, profiles)));
    let eve = client("eve", &["eve", "eve-kids"][..]);
    let mut streams = take_all_streams(&eve, "eve").await;
    expect_problem(follow(&eve, "eve-kids").await, 429, "too-many-requests", "Eve's other profile").await;
    assert_eq!(follow(&client("ada", &["ada"]), "ada").await.status(), StatusCode::OK, "another viewer");
    streams.pop();
    // The node notices a closed stream when it sends something.
    let service = client("gateway", &["*"]);
    wait_until(async || {
        service.put("/v1/profiles/eve/resume-points/faust", &json!({"position_ms": 1})).await;
        follow(&eve, "eve").await.status() == StatusCode::OK
    })
    .await;

    // A gateway follows many profiles, but its viewers cannot take more through it.
    let _streams = take_all_streams(&service, "bob").await;
    assert_eq!(follow(&service, "ada").await.status(), StatusCode::OK);
}

#[tokio::test]
async fn limit_of_streams_can_be_disabled() {
    let home = TempDir::new().unwrap();
    let node = ServeCommand::with_config(home.path(), "limits.streams_per_viewer = 0").start().await;
    let mut streams = Vec::new();
    for _ in 0..=LimitOptions::default().streams_per_viewer {
        streams.push(EventStream::open(&node, "").await);
    }
}

/// Opens streams of a profile up to the default limit, and checks that the next one is rejected.
async fn take_all_streams(client: &HttpClient, profile: &str) -> Vec<Response> {
    let mut streams = Vec::new();
    for _ in 0..LimitOptions::default().streams_per_viewer {
        let stream = follow(client, profile).await;
        assert_eq!(stream.status(), StatusCode::OK);
        streams.push(stream);
    }
    let rejected = follow(client, profile).await;
    assert!(rejected.headers().contains_key(header::RETRY_AFTER), "{rejected:?}");
    assert_eq!(expect_problem(rejected, 429, "too-many-requests", profile).await["policy"], "streams");
    streams
}

/// Waits until the follower's credential is rejected. Its open stream must not show what is played then.
async fn expect_end(stream: Response, follower: &HttpClient, player: &HttpClient) {
    assert_eq!(stream.status(), StatusCode::OK);
    wait_until(async || follower.get("/v1/changes").await.status() == StatusCode::UNAUTHORIZED).await;
    player.store_position("secret", 610_000).await;
    let received = with_timeout(stream.text()).await.unwrap();
    assert!(!received.contains("secret"), "{received}");
}

async fn follow(client: &HttpClient, profile: &str) -> Response {
    client.get(&format!("/v1/profiles/{profile}/events")).await
}

fn follower_claims(subject: &str, profiles: &[&str]) -> Value {
    let mut claims = ada_claims();
    claims["sub"] = json!(subject);
    claims["scope"] = json!("events write");
    claims["profiles"] = json!(profiles);
    claims
}
