//! A consumer of the change feed never gets data back whose erasure it has seen.
//! `tests/interop/copies/cells.py` runs real consumers.

use harness::{HttpClient, Node, Service, expect_problem};

use super::{TWO_CELLS, heartbeat};

#[tokio::test]
async fn new_cell_lists_no_changes_before_it_has_all_data() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_heartbeat(&heartbeat("ada")).await;
    service.add_cells(TWO_CELLS).await;
    let node = service.cell("b");
    expect_problem(node.get("/v1/changes?cell=a").await, 503, "unavailable", "it is filling").await;
    let old_cursor = cursor(node).await;
    assert!(node.get_text(&format!("/v1/profiles/ada/export?cursor={old_cursor}")).await.contains("film"));

    node.run_command(&["reshard", "--from", "demo"]).await.expect_success();
    assert!(node.get_text("/v1/changes?cell=a").await.contains("ada"));
    let export = node.get(&format!("/v1/profiles/ada/export?cursor={old_cursor}")).await;
    expect_problem(export, 410, "cursor-expired", "the new cell cannot tell whether it has that change")
        .await;
}

#[tokio::test]
async fn export_with_a_cursor_fails_at_a_node_that_lacks_the_erasure() {
    // Two nodes with the same name of their cluster, and no link.
    let (_first_home, informed) = Node::start_in_temp_dir().await;
    let (_second_home, behind) = Node::start_in_temp_dir().await;
    behind.store_heartbeat(&heartbeat("ada")).await;
    informed.delete("/v1/profiles/ada").await;
    let path = format!("/v1/profiles/ada/export?cursor={}", cursor(&informed).await);
    assert_eq!(informed.get(&path).await.status(), 200);
    expect_problem(behind.get(&path).await, 503, "unavailable", "it still has the title").await;
}

async fn cursor(node: &HttpClient) -> String {
    node.get("/v1/changes").await.headers()["playmark-cursor"].to_str().unwrap().to_owned()
}
