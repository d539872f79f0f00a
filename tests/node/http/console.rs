//! The console and the overview of a single node.

use harness::{Node, ServeCommand, binary, expect_problem, wait_for};
use serde_json::Value;

const FILES: [(&str, &str); 3] = [
    ("/console", "text/html; charset=utf-8"),
    ("/console/console.css", "text/css; charset=utf-8"),
    ("/console/main.js", "text/javascript; charset=utf-8"),
];

#[tokio::test]
async fn console_serves_only_its_own_files() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (path, kind) in FILES {
        let response = node.get(path).await;
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(response.headers()["content-type"], kind, "{path}");
        let policy = response.headers()["content-security-policy"].to_str().unwrap().to_owned();
        assert!(
            policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"),
            "{policy}"
        );
        let tag = response.headers()["etag"].to_str().unwrap().to_owned();
        assert_eq!(node.get_with_header(path, "if-none-match", &tag).await.status(), 304, "{path}");
    }
    expect_problem(node.get("/console/secrets.txt").await, 404, "not-found", "another file").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_contains_nothing_of_the_demo() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for path in ["/console/stage.js", "/console/stage.css", "/console/film.webm", "/demo/main.js"] {
        assert_eq!(node.get(path).await.status(), 404, "{path}");
    }
    // The binary contains the console's files as they are. So this also searches the console.
    let contains = |text: &str| {
        let mut grep = std::process::Command::new("grep");
        grep.env("LC_ALL", "C").args(["-qF", text, binary()]);
        grep.status().unwrap().success()
    };
    assert!(contains("Profile inspector"));
    for text in ["Watch the demo", "#stage", "moon-flight", "last request wins", "/local-cluster/commands"] {
        assert!(!contains(text), "{text}");
    }
}

#[tokio::test]
async fn overview_and_its_stream_show_the_node() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let overview = node.get_json("/v1/admin/overview").await;
    assert_eq!(overview["reported_by"], "node");
    let [own] = overview["nodes"].as_array().unwrap().as_slice() else { panic!("{overview}") };
    assert_eq!(
        (&own["name"], &own["state"], &own["readiness"]),
        (&"node".into(), &"up".into(), &"caught-up".into())
    );
    assert_eq!(own["health"]["is_ready"], true, "{own}");
    assert_eq!(own["is_empty"], true, "{own}");
    assert_eq!(overview["local_cluster"], Value::Null);
    for list in ["links", "conditions"] {
        assert_eq!(overview[list], Value::Array(Vec::new()), "{list}");
    }

    let mut stream = node.get("/v1/admin/overview/events").await;
    assert_eq!(stream.headers()["content-type"], "text/event-stream");
    let mut overviews = Vec::new();
    node.store_position("metropolis", 61_000).await;
    while overviews.len() < 2 {
        let bytes = harness::with_timeout(stream.chunk()).await.unwrap().unwrap();
        let chunk = String::from_utf8(bytes.into()).unwrap();
        let data = chunk.strip_prefix("event: overview\ndata: ").expect("one event per chunk");
        overviews.push(serde_json::from_str::<Value>(data.trim_end()).unwrap());
    }
    assert_eq!(overviews[1]["nodes"][0]["is_empty"], false, "{}", overviews[1]);
    assert_eq!(node.get_json("/v1/admin/overview").await["nodes"][0]["is_empty"], false);
}

#[tokio::test]
async fn metrics_have_a_history() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    // The node records the first snapshot after a few seconds.
    let snapshot = wait_for(async || {
        let response = node.get("/v1/admin/overview/history").await;
        let history: Value = response.json().await.unwrap();
        history["snapshots"].get(0).cloned()
    });
    let snapshot = snapshot.await;
    assert!(snapshot["requests_per_s"].as_f64() > Some(0.0) && snapshot["p99_ms"].is_f64(), "{snapshot}");
    assert_eq!((&snapshot["errors_per_s"], &snapshot["lag_ms"]), (&0.0.into(), &0.into()));
}

#[tokio::test]
async fn console_page_is_public_but_the_overview_needs_a_credential() {
    let home = tempfile::TempDir::new().unwrap();
    std::fs::write(home.path().join("keys.toml"), "").unwrap();
    let node = ServeCommand::new(home.path())
        .with_setting("auth.keys_file", home.path().join("keys.toml"))
        .start()
        .await;
    assert_eq!(node.get("/console").await.status(), 200);
    for path in ["/v1/admin/overview", "/v1/admin/overview/events", "/v1/admin/overview/history"] {
        assert_eq!(node.get(path).await.status(), 401, "{path}");
    }
}
