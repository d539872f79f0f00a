//! A node names the regions that it does not hear, and no others.

use std::time::Duration;

use cluster::{
    local::{Directions, LocalCluster},
    topology::Topology,
};
use harness::direct_client;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::harness::{LOW_LATENCY, TIMEOUT, report_position, start_cluster, title, wait_until_replicated};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

const RESUME_POINT: &str = "resume-points/film";

#[tokio::test]
async fn reads_name_an_isolated_region_until_its_writes_have_arrived() {
    let cluster = start_cluster().await;
    report_position(&cluster, "us", &title("film"), 600_000).await;
    wait_until_replicated(&cluster).await;
    isolate(&cluster, "eu", &["us", "ap"]);
    report_position(&cluster, "eu", &title("film"), 2_400_000).await;

    let in_us = wait_until_named(&cluster, "us", &["eu"]).await;
    let in_eu = wait_until_named(&cluster, "eu", &["ap", "us"]).await;
    assert_eq!(in_us["resume_position_ms"], 600_000);
    assert!(in_us["stale"].is_null() && in_us["unreachable"][0]["since_ms"].is_u64(), "{in_us}");
    assert!(in_us["version"].as_str() < in_eu["version"].as_str(), "{in_us}, {in_eu}");
    for path in ["continue-watching", "history", "plays", "series/dark"] {
        let list: Value = get(&cluster, "us", path).await.json().await.unwrap();
        assert!(named(&list).contains(&"eu"), "{path}: {list}");
    }
    let export = get(&cluster, "us", "export").await;
    let header = export.headers()["playmark-unreachable"].to_str().unwrap();
    assert!(header.contains("\"eu\";since_ms="), "{header}");
    let readiness = direct_client().get(cluster.url("us").unwrap() + "/readyz").send().await;
    assert!(readiness.unwrap().status().is_success());

    cluster.heal_all();
    let healed = wait_until_named(&cluster, "us", &[]).await;
    assert_eq!(healed["resume_position_ms"], 2_400_000);
    assert_eq!(healed["version"], in_eu["version"]);
}

/// A region that is really isolated is the clock: it falls silent last, so the others would be named by then.
#[tokio::test]
async fn relayed_region_and_dead_member_of_a_region_are_not_named() {
    let text = LOW_LATENCY.replace("{ name = 'eu' }", "{ name = 'eu', nodes = 2 }, { name = 'sa' }");
    let cluster = LocalCluster::start_temporary(Topology::parse(&text).unwrap()).await;
    let cluster = cluster.unwrap();
    wait_until_named(&cluster, "us", &[]).await;
    cluster.kill("eu-2").await.unwrap();
    isolate(&cluster, "ap", &["us"]);
    isolate(&cluster, "sa", &["us", "eu", "ap"]);
    wait_until_named(&cluster, "us", &["sa"]).await;
    // A node that names too much would go on doing so.
    wait_until_named(&cluster, "sa", &["ap", "eu", "us"]).await;
    wait_until_named(&cluster, "ap", &["sa"]).await;
    wait_until_named(&cluster, "us", &["sa"]).await;
}

#[tokio::test]
async fn relayed_link_is_one_warning_and_no_lag() {
    let cluster = start_cluster().await;
    isolate(&cluster, "eu", &["us"]);
    report_position(&cluster, "us", &title("film"), 600_000).await;
    let deadline = Instant::now() + TIMEOUT;
    for node in cluster.running() {
        loop {
            let url = cluster.admin_url(&node) + "/v1/admin/status";
            let status: Value = direct_client().get(url).send().await.unwrap().json().await.unwrap();
            let mut alarms = Vec::new();
            for member in status["members"].as_array().unwrap() {
                for alarm in member["health"]["alarms"].as_array().unwrap() {
                    alarms.push(json!([member["name"], alarm["text"], alarm["is_critical"]]));
                }
            }
            let warning =
                json!(["eu-1", "has no link to us-1: other nodes are relaying their writes", false]);
            if alarms == [warning] && status["members"][0]["health"]["lag_ms"] == 0 {
                break;
            }
            assert!(Instant::now() < deadline, "{node}: {}", status["members"]);
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn isolate(cluster: &LocalCluster, region: &str, others: &[&str]) {
    for other in others {
        cluster.partition(region, other, Directions::Both).unwrap();
    }
}

/// Returns the first resume point that names exactly these regions.
async fn wait_until_named(cluster: &LocalCluster, region: &str, expected: &[&str]) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let point: Value = get(cluster, region, RESUME_POINT).await.json().await.unwrap();
        // A busy machine pauses nodes.
        if named(&point) == expected && point["stale"].is_null() {
            return point;
        }
        assert!(Instant::now() < deadline, "{region} should name {expected:?}: {point}");
        sleep(POLL_INTERVAL).await;
    }
}

fn named(answer: &Value) -> Vec<&str> {
    let regions = answer["unreachable"].as_array().into_iter().flatten();
    regions.map(|item| item["region"].as_str().unwrap()).collect()
}

async fn get(cluster: &LocalCluster, region: &str, path: &str) -> reqwest::Response {
    let url = cluster.url(region).unwrap();
    direct_client().get(format!("{url}/v1/profiles/ada/{path}")).send().await.unwrap()
}
