//! Cells and nodes that fail.

use harness::{Service, expect_problem, wait_until};
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::{TWO_CELLS, heartbeat, position};

#[tokio::test]
#[ignore = "slow"]
async fn frozen_cell_fails_only_its_own_viewers() {
    let service = Service::start("a=0-1023 b=1024-2047 c=2048-3071 d=3072-4095").await;
    let node = service.cell("a");
    let frozen = service.cell("d");
    let erased = node.delete(&format!("/v1/profiles/{}/titles/other", service.cell("b").profile())).await;
    let progress = erased.headers()["location"].to_str().unwrap();
    frozen.signal("STOP").await;

    // The others are served while a request waits for the frozen cell.
    let to_frozen = heartbeat(&frozen.profile(), 70_000);
    let others = async {
        for position_ms in 70_000.. {
            for name in ["a", "b", "c"] {
                node.store_heartbeat(&heartbeat(&service.cell(name).profile(), position_ms)).await;
            }
            assert_eq!(node.get("/readyz").await.status(), StatusCode::OK);
            assert_eq!(node.get(progress).await.status(), StatusCode::OK);
        }
    };
    tokio::select! {
        response = node.post_heartbeat(&to_frozen) => assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE),
        () = others => {}
    }

    // Once the node has noticed, nothing waits for that cell any more.
    node.wait_until_logged(&["cell=\"d\"", "no answer"]).await;
    expect_problem(node.post_heartbeat(&to_frozen).await, 503, "unavailable", "").await;
    let in_b = service.cell("b").profile();
    let response = node.post_heartbeat(&json!([to_frozen, heartbeat(&in_b, 5_000_000)])).await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    let problem: Value = response.json().await.unwrap();
    assert_eq!(problem["type"], "/problems/partly-failed");
    assert_eq!(problem["results"][0]["problem"]["status"], 503);
    assert_eq!(problem["results"][1]["result"], "stored");
    assert_eq!(position(node, &in_b).await, Some(5_000_000));
    assert!(service.view("a").await[3].error.is_some());

    frozen.signal("CONT").await;
    wait_until(async || node.post_heartbeat(&to_frozen).await.status().is_success()).await;
}

#[tokio::test]
async fn request_for_several_cells_does_not_succeed_while_one_is_down() {
    let mut service = Service::start(TWO_CELLS).await;
    let profiles = ["a", "b"].map(|name| service.cell(name).profile());
    service.cell_mut("b").nodes.remove(0).kill().await;
    let node = service.cell("a");

    let response = node.post_heartbeat(&json!(profiles.each_ref().map(|it| heartbeat(it, 70_000)))).await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
    let problem: Value = response.json().await.unwrap();
    assert_eq!(problem["results"][0]["result"], "stored", "{problem}");
    assert_eq!(problem["results"][1]["problem"]["status"], 503, "a gateway must repeat it: {problem}");

    let rows = profiles.map(|profile| {
        json!({"profile": profile, "content": "old", "position_ms": 300_000, "time_ms": 1_700_000_000_000_u64})
            .to_string()
    });
    let response = node.post("/v1/import", "application/x-ndjson", rows.join("\n")).await;
    assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn request_tries_the_next_node_of_a_cell() {
    let mut service = Service::start(TWO_CELLS).await;
    service.add_node("b", service.cell("b").commands[0].replication_address()).await;
    let profile = service.cell("b").profile();
    // So that idle connections to the node exist.
    for _ in 0..10 {
        service.cell("a").store_heartbeat(&heartbeat(&profile, 61_000)).await;
    }
    service.cell_mut("b").nodes.remove(1).kill().await;
    for position_ms in 70_000..70_020 {
        service.cell("a").store_heartbeat(&heartbeat(&profile, position_ms)).await;
    }
}

#[tokio::test]
async fn node_with_a_full_disk_still_forwards() {
    let mut service = Service::start(TWO_CELLS).await;
    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let full = cell.commands[0].clone().with_variable("PLAYMARK_DISK_RESERVE_MB", "1000000").start().await;
    wait_until(async || full.status_view().await.disk_full).await;
    let own = heartbeat(&cell.profile(), 70_000);
    expect_problem(full.post_heartbeat(&own).await, 503, "unavailable", "").await;
    full.store_heartbeat(&heartbeat(&service.cell("b").profile(), 70_000)).await;
}
