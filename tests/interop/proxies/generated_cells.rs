//! The tutorial's cells, run from the files that `playmark generate machines` writes.
//!
//! The files fix the ports, so each machine gets a loopback address that belongs to this process.

use std::{cell::Cell, collections::BTreeMap, fs, path::Path, time::Duration};

use harness::{Certificate, Haproxy, HttpClient, KeyFile, Node, ServeCommand, playmark_in, wait_until};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::proxies::load_balancer::run_haproxy;

const DESCRIPTION: &str = "
cluster = 'tv'
load_balancer = { certificate = 'localhost.crt', key = 'localhost.key' }
regions.eu = { eu-a = 'NET.1', eu-b = 'NET.2' }
regions.us = { us-a = 'NET.3', us-b = 'NET.4' }
regions.ap = { ap-a = 'NET.5', ap-b = 'NET.6' }
cells = [
    { name = 'a', shards = '0-2047', machines = ['eu-a', 'us-a', 'ap-a'] },
    { name = 'b', shards = '2048-4095', machines = ['eu-b', 'us-b', 'ap-b'] },
]";

/// Pause between two viewers, which keeps their shared key below its rate limit.
const VIEWER_PAUSE: Duration = Duration::from_millis(20);

#[tokio::test]
async fn only_node_of_a_cell_in_its_region_restarts_without_failing_a_request() {
    let home = TempDir::new().unwrap();
    let home = home.path();
    let [.., high, low] = std::process::id().to_be_bytes();
    let network = format!("127.{}.{low}", high.max(1));
    Certificate::create(home);
    fs::write(home.join("cluster.toml"), DESCRIPTION.replace("NET", &network)).unwrap();
    let generate = ["generate", "machines", "cluster.toml", "--out", "."];
    playmark_in(home, generate).await.expect_success();
    let keys = KeyFile { file: home.join("authority/keys.toml") };
    let key = keys.add_key("test", &["admin", "play", "read"], &["*"]).await;
    playmark_in(home, generate).await.expect_success();
    let operator = |node: &Node| node.with_bearer(&key);

    let mut nodes = BTreeMap::new();
    for machine in ["eu-a", "eu-b", "us-a", "us-b", "ap-a", "ap-b"] {
        nodes.insert(machine, serve(&home.join(machine)).start().await);
    }
    for first in ["eu-a", "eu-b"] {
        let first = operator(&nodes[first]);
        wait_until(async || first.post("/v1/admin/init", "text/plain", "").await.status() == 200).await;
    }
    for node in nodes.values() {
        node.wait_until_ready().await;
    }
    for (machine, neighbour) in [("us-a", 4), ("us-b", 3)] {
        nodes[machine]
            .wait_until_logged(&["cell address is ready", &format!("{network}.{neighbour}:")])
            .await;
    }
    let (_haproxy, proxy) = start_haproxy(&home.join("us-a")).await;
    let proxy = proxy.with_bearer(&key);
    let us_b = nodes.remove("us-b").unwrap();
    let heartbeats_abroad = async || {
        let mut total = 0;
        for machine in ["eu-a", "eu-b", "ap-a", "ap-b"] {
            total += operator(&nodes[machine]).status_view().await.heartbeats_total;
        }
        total
    };
    play(&proxy).await;
    assert_eq!(heartbeats_abroad().await, 0, "requests stay in a healthy region");

    let is_back = Cell::new(false);
    let restart = async {
        us_b.stop().await;
        play(&proxy).await;
        let us_b = serve(&home.join("us-b")).start_for_players().await;
        is_back.set(true);
        us_b
    };
    let viewers = async {
        while !is_back.get() {
            play(&proxy).await;
        }
    };
    let (_us_b, ()) = tokio::join!(restart, viewers);
    assert!(heartbeats_abroad().await > 0);
    // Requests return to the region.
    wait_until(async || {
        let before = heartbeats_abroad().await;
        play(&proxy).await;
        heartbeats_abroad().await == before
    })
    .await;
}

/// The node of a generated folder, with all its paths inside that folder.
fn serve(folder: &Path) -> ServeCommand {
    let generated = fs::read_to_string(folder.join("playmark/playmark.toml")).unwrap();
    let here = format!("\"{}/", folder.display());
    let file = folder.join("moved.toml");
    fs::write(&file, generated.replace("\"/etc/", &here).replace("\"/var/lib/", &here)).unwrap();
    let serve = ServeCommand::with_config_file(folder, &file).with_flag("--data-dir", folder.join("data"));
    // The default, which the harness switches off.
    serve.with_setting("http.drain_s", "7")
}

/// The HAProxy of a generated folder, without what needs root: its user, port 443 and the key in /etc.
async fn start_haproxy(folder: &Path) -> (Haproxy, HttpClient) {
    let generated = fs::read_to_string(folder.join("haproxy/haproxy.cfg")).unwrap();
    let bind = generated.lines().find(|line| line.starts_with("    bind ")).unwrap();
    let configuration = generated.replace(bind, &format!("    bind {}", Haproxy::BIND));
    let configuration = configuration.replace("user haproxy", "").replace("group haproxy", "");
    run_haproxy(folder, &configuration).await
}

/// Lets viewers of both cells pause and read, with and without a routing hint. They never retry.
async fn play(proxy: &HttpClient) {
    for viewer in 0..10 {
        for hint in ["", "?cell=a", "?cell=b"] {
            let profile = format!("viewer-{viewer}");
            let pause = json!({"profile": profile, "content": "film", "position_ms": 1, "event": "paused"});
            let written = proxy.post_json(&format!("/v1/heartbeats{hint}"), &pause).await;
            let read = proxy.get(&format!("/v1/profiles/{profile}/continue-watching{hint}")).await;
            for response in [written, read] {
                assert!(response.status().is_success(), "{:?}", response.text().await);
            }
            sleep(VIEWER_PAUSE).await;
        }
    }
}
