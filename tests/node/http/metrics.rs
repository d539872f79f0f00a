//! Metrics in the Prometheus format.

use harness::Node;
use playmark_node::COVERED_TIMEOUT;
use reqwest::header;
use tokio::time::Instant;

#[tokio::test]
async fn metrics_are_in_the_prometheus_text_format() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for number in 0..3 {
        node.store_position(&format!("film {number}"), 61_000).await;
    }
    node.post("/v1/heartbeats", "application/json", "{").await;
    node.get("/nowhere").await;
    let response = node.get("/metrics").await;
    assert_eq!(response.headers()[header::CONTENT_TYPE], "text/plain; version=0.0.4");
    let text = response.text().await.unwrap();
    for line in [
        "# TYPE playmark_heartbeats_total counter",
        "# TYPE playmark_write_queue_length gauge",
        "playmark_heartbeats_total 3",
        "playmark_ready 1",
        "playmark_incarnations_total 1",
        "playmark_store_failed 0",
        "playmark_issuer_error 0",
        "playmark_protocol_violations_total 0",
        "playmark_corrupt_registers_total 0",
        "playmark_anti_entropy_rounds_total 0",
        "playmark_anti_entropy_mismatches_total 0",
        "playmark_scrub_errors_total 0",
        "playmark_driver_stalled_seconds 0",
        "playmark_clock_offset_seconds 0",
        "playmark_write_queue_capacity 16384",
        "playmark_connections_closed_total{reason=\"stalled\"} 0",
        "playmark_requests_total{handler=\"/v1/heartbeats\",code=\"204\",reason=\"\"} 3",
        "playmark_requests_total{handler=\"/v1/heartbeats\",code=\"422\",reason=\"invalid\"} 1",
        "playmark_requests_total{handler=\"\",code=\"404\",reason=\"not-found\"} 1",
        "# TYPE playmark_commit_duration_seconds histogram",
        "# TYPE process_resident_memory_bytes gauge",
    ] {
        assert!(text.lines().any(|actual| actual == line), "{line} is not in\n{text}");
    }
    let info = text.lines().find(|line| line.starts_with("playmark_build_info{")).unwrap();
    for label in ["node_name=\"node\"", "node_region=\"local\"", "node_cluster=\"local\""] {
        assert!(info.contains(label) && info.ends_with(" 1"), "{label}: {info}");
    }
    let busy = text.lines().find_map(|line| line.strip_prefix("playmark_driver_busy_seconds_total "));
    assert!(busy.unwrap().contains('.'), "it counts fractions of a second: {busy:?}");
    let prefixes = ["#", "playmark_", "process_"];
    assert!(
        text.lines()
            .all(|line: &str| line.is_empty() || prefixes.iter().any(|prefix| line.starts_with(prefix))),
        "{text}"
    );
}

#[tokio::test]
async fn wait_that_a_client_has_asked_for_is_no_latency() {
    let (_other_home, other) = Node::start_in_temp_dir().await;
    let dot = other.store_position("metropolis", 61_000).await;
    let changes = other.get("/v1/changes").await;
    let cursor = changes.headers()["playmark-cursor"].to_str().unwrap();

    let (_home, node) = Node::start_in_temp_dir().await;
    for path in [
        format!("/v1/profiles/ada/resume-points/metropolis?after={dot}"),
        format!("/v1/changes?cursor={cursor}"),
    ] {
        let before = read_seconds(&node).await;
        let started = Instant::now();
        assert_eq!(node.get(&path).await.status(), 200, "{path}");
        let rest = started.elapsed().saturating_sub(COVERED_TIMEOUT);
        let latency = read_seconds(&node).await - before;
        assert!(latency <= rest.as_secs_f64(), "{path}: {latency} s, but only {rest:?} were no wait");
    }
}

/// The sum of the latencies of all successful reads.
async fn read_seconds(node: &Node) -> f64 {
    let text = node.get_text("/metrics").await;
    let name = "playmark_request_duration_seconds_sum{kind=\"read\",status=\"2xx\"} ";
    text.lines().find_map(|line| line.strip_prefix(name)).map_or(0.0, |sum| sum.parse().unwrap())
}
