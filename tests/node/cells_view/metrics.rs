//! The metrics of a node with cells.

use std::fs;

use harness::{HttpClient, Service, cell_entry, wait_until};

use super::{TWO_CELLS, heartbeat};

const ANSWERED: &str = "playmark_forwarded_requests_total{peer_cell=\"b\",result=\"answered\"}";
const FAILED: &str = "playmark_forwarded_requests_total{peer_cell=\"b\",result=\"failed\"}";

#[tokio::test]
async fn failed_cell_shows_in_the_metrics_for_that_cell_only() {
    let mut service = Service::start(TWO_CELLS).await;
    let foreign = heartbeat(&service.cell("b").profile());
    service.cell("a").store_heartbeat(&foreign).await;
    assert_eq!(value(service.cell("a"), &requests("forwarded", "2xx")).await, Some(1));
    assert_eq!(value(service.cell("a"), &requests("write", "2xx")).await, None);
    assert_eq!(value(service.cell("b"), &requests("write", "2xx")).await, Some(1));

    service.cell_mut("b").nodes.remove(0).kill().await;
    let node = service.cell("a");
    wait_until(async || value(node, "playmark_cell_up{peer_cell=\"b\",role=\"first\"}").await == Some(0))
        .await;
    assert_eq!(node.post_heartbeat(&foreign).await.status(), 503);
    // An operator's view is no request of a client.
    service.view("a").await;
    assert_eq!([value(node, ANSWERED).await, value(node, FAILED).await], [Some(1); 2]);
    assert_eq!(value(node, &requests("forwarded", "5xx")).await, Some(1));
    assert_eq!(value(node, &requests("write", "5xx")).await, None);
    assert_eq!(value(node, "playmark_ready").await, Some(1));
}

#[tokio::test]
async fn request_that_a_cell_rejects_counts_as_failed() {
    let service = Service::start(TWO_CELLS).await;
    let node = service.cell("a");
    // Both entries lead to `a`, which is ready, and rejects requests for `b`.
    let urls = [format!("http://{}", node.address)];
    let unfinished = service.file().with_extension("new");
    let text = cell_entry("a", "0-2047", &urls) + &cell_entry("b", "2048-4095", &urls);
    fs::write(&unfinished, text).unwrap();
    fs::rename(unfinished, service.file()).unwrap();
    wait_until(async || {
        node.post_heartbeat(&heartbeat(&service.cell("b").profile())).await;
        value(node, FAILED).await > Some(0)
    })
    .await;
}

#[tokio::test]
async fn filling_cell_has_no_overdue_backup() {
    let backups = tempfile::TempDir::new().unwrap();
    let lines = format!("backup = {{ dir = {:?}, interval_h = 24 }}", backups.path());
    let mut service = Service::start_with_config("demo=0-4095", &lines).await;
    service.add_cells("a=0-4095").await;
    for (cell, has_metric) in [("demo", true), ("a", false)] {
        let metrics = service.cell(cell).get_text("/metrics").await;
        assert_eq!(
            metrics.contains("\nplaymark_backup_last_success_timestamp_seconds "),
            has_metric,
            "{cell}"
        );
    }
}

#[tokio::test]
async fn states_and_roles_follow_a_split() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_heartbeat(&heartbeat("ada")).await;
    let first_layout = layout(service.cell("demo"), "demo", "0-4095", "serving").await;
    service.add_cells(TWO_CELLS).await;
    let [demo, a] = ["demo", "a"].map(|name| service.cell(name));
    let second_layout = layout(demo, "demo", "0-4095", "serving").await;
    assert_ne!(first_layout, second_layout);
    assert_eq!(layout(a, "a", "0-2047", "filling").await, second_layout);
    assert!(has_role(demo, "a", "standby").await && has_role(a, "demo", "first").await);

    a.run_command(&["reshard", "--from", "demo"]).await.expect_success();
    assert_eq!(layout(demo, "demo", "0-4095", "retired").await, second_layout);
    assert!(has_role(demo, "a", "successor").await && has_role(a, "b", "standby").await);
}

fn requests(kind: &str, status: &str) -> String {
    format!("playmark_request_duration_seconds_count{{kind=\"{kind}\",status=\"{status}\"}}")
}

/// The rest of the first line of the metrics that begins with this text.
async fn rest_of_line(node: &HttpClient, start: &str) -> Option<String> {
    node.get_text("/metrics").await.lines().find_map(|line| line.strip_prefix(start)).map(str::to_owned)
}

async fn value(node: &HttpClient, series: &str) -> Option<u64> {
    Some(rest_of_line(node, &format!("{series} ")).await?.parse().unwrap())
}

async fn has_role(node: &HttpClient, cell: &str, role: &str) -> bool {
    value(node, &format!("playmark_cell_up{{peer_cell=\"{cell}\",role=\"{role}\"}}")).await.is_some()
}

/// Checks the other labels of `playmark_cell_info`, and returns `layout`.
async fn layout(node: &HttpClient, cell: &str, shards: &str, state: &str) -> String {
    let start =
        format!("playmark_cell_info{{node_cluster=\"{cell}\",shards=\"{shards}\",state=\"{state}\",layout=");
    rest_of_line(node, &start).await.expect(&start)
}
