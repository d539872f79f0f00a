//! Mistakes of an operator at one node, which must cost no more than that node.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use axum::{Router, extract::Request};
use futures_util::{StreamExt, stream::FuturesUnordered};
use harness::{
    HttpClient, Node, ServeCommand, Service, cell_entry, expect_problem, playmark, resume_point_path,
    wait_until,
};
use reqwest::StatusCode;
use tempfile::TempDir;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};

use super::{TWO_CELLS, heartbeat, position};
use crate::transport::wan_emulator::WanEmulator;

#[tokio::test]
async fn node_refuses_the_restored_backup_of_another_cell() {
    let backups = TempDir::new().unwrap();
    let config = format!("[backup]\ndir = \"{}\"", backups.path().display());
    let mut service = Service::start_with_config(TWO_CELLS, &config).await;
    let profile = service.cell("b").profile();
    service.cell("b").store_heartbeat(&heartbeat(&profile, 70_000)).await;
    let output = service.cell("b").run_command(&["backup"]).await.expect_success();
    let backup = output.split_once(": ").unwrap().0;
    let spare = TempDir::new().unwrap();
    let data = spare.path().join("data");
    let to = data.to_str().unwrap();
    playmark(["restore", "--from", backup, "--data-dir", to, "--last-copy"]).await.expect_success();
    let before = file_sizes(&data.join("store"));

    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let serve = cell.commands[0].clone().replace_flag("--data-dir", &data);
    let error = serve.expect_failure(2).await.concat();
    assert!(error.contains(r#"data from cluster "b", but this node belongs to "a""#), "{error}");
    assert_eq!(file_sizes(&data.join("store")), before);

    // Nor does the setting help that the error names, with or without the file of cells.
    for serve in [serve.clone(), serve.without_setting("cells_file")] {
        let error = serve.with_setting("cluster_renamed_from", "b").expect_failure(2).await.concat();
        assert!(error.contains("a cell cannot be renamed"), "{error}");
    }

    // The first step of "Undoing a mistake".
    let node = ServeCommand::new(spare.path()).with_setting("cluster", "b").start_for_players().await;
    let export = node.get(&format!("/v1/profiles/{profile}/export")).await;
    assert_eq!(export.status(), StatusCode::OK);
    assert!(export.text().await.unwrap().contains("70000"));
    let foreign = node.get(&format!("/v1/profiles/{}/export", cell.profile())).await;
    assert_eq!(foreign.status(), StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test]
async fn stranger_at_the_address_of_a_cell_gets_no_request_and_loses_none() {
    let service = Service::start(TWO_CELLS).await;
    let (_home, other_service) = Node::start_in_temp_dir().await;
    let has_seen_viewer = Arc::new(AtomicBool::new(false));
    let web_server = serve_anything(Arc::clone(&has_seen_viewer)).await;
    let url = |node: &HttpClient| format!("http://{}", node.address);
    let [a, b] = ["a", "b"].map(|name| service.cell(name));
    let list = |urls: &[String]| cell_entry("a", "0-2047", &[url(a)]) + &cell_entry("b", "2048-4095", urls);
    let strangers = [url(&other_service), format!("http://{web_server}")];

    a.reload(&service.file(), &list(&[&strangers[..], &[url(b)]].concat()), "file reloaded").await;
    for profile in b.profiles().take(40) {
        a.store_heartbeat(&heartbeat(&profile, 70_000)).await;
        assert_eq!(position(b, &profile).await, Some(70_000), "{profile}");
    }

    a.reload(&service.file(), &list(&strangers), "file reloaded").await;
    let to_b = heartbeat(&b.profile(), 80_000);
    // An earlier reload may have been the one that was logged.
    wait_until(async || !a.post_heartbeat(&to_b).await.status().is_success()).await;
    let problem = expect_problem(a.post_heartbeat(&to_b).await, 503, "unavailable", "only strangers").await;
    assert!(
        problem["detail"].to_string().contains("cannot verify that the server belongs to cell b"),
        "{problem}"
    );
    assert!(!has_seen_viewer.load(Relaxed));
    other_service.assert_no_writes("requests for another service").await;
    a.wait_until_logged(&["has no cells_file"]).await;
}

#[tokio::test]
async fn stranger_that_takes_an_address_between_two_health_checks_gets_no_request() {
    let service = Service::start(TWO_CELLS).await;
    let [a, b] = ["a", "b"].map(|name| service.cell(name));
    let (owner, current_owner) = watch::channel(b.address);
    let address = serve_address(current_owner).await;
    let list = cell_entry("a", "0-2047", &[format!("http://{}", a.address)])
        + &cell_entry("b", "2048-4095", &[format!("http://{address}")]);
    a.reload(&service.file(), &list, "file reloaded").await;
    a.wait_until_logged(&["remote cell address is ready", &address.to_string()]).await;

    // The health checks still pass on their connection. These reads wait, so they need new ones.
    let has_seen_viewer = Arc::new(AtomicBool::new(false));
    owner.send_replace(serve_anything(Arc::clone(&has_seen_viewer)).await);
    let never = format!("{}?after={}:1", resume_point_path(&b.profile(), "film"), "7".repeat(32));
    let reads: FuturesUnordered<_> = (0..8).map(|_| a.get(&never)).collect();
    reads.count().await;
    a.wait_until_logged(&["cannot verify the cell's identity", &address.to_string()]).await;
    assert!(!has_seen_viewer.load(Relaxed));
}

#[tokio::test]
async fn split_refuses_a_new_cell_that_has_served_without_the_old_one() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_heartbeat(&heartbeat("ada", 70_000)).await;
    service.add_cells(TWO_CELLS).await;

    // The first start of `a` is repeated with a file that lacks the old cell.
    let urls = [format!("http://{}", service.cell("b").address)];
    let file = service.home().join("new-cells.toml");
    let list = cell_entry("a", "0-2047", &urls) + &cell_entry("b", "2048-4095", &urls);
    fs::write(&file, list).unwrap();
    let data = service.home().join("other-disk");
    let cell = service.cell_mut("a");
    cell.nodes.remove(0).stop().await;
    let serve = cell.commands[0].clone().replace_flag("--data-dir", data);
    cell.nodes.push(serve.with_setting("cells_file", file).start_for_players().await);
    let early = heartbeat(&cell.profile(), 80_000);
    wait_until(async || cell.post_heartbeat(&early).await.status().is_success()).await;
    service.distribute_file().await;

    let old = service.cell("demo");
    let error = old.run_command(&["reshard", "--from", "demo"]).await.expect_failure(2);
    assert!(error.contains("a is already serving on its own"), "{error}");
    assert_eq!(position(old, "ada").await, Some(70_000));
}

#[tokio::test]
async fn split_names_a_removed_node_and_loses_nothing_if_that_returns() {
    let mut service = Service::start("demo=0-4095").await;
    let link = WanEmulator::bind().await;
    link.set_target_address(service.cell("demo").commands[0].replication_address());
    service.add_node("demo", link.address).await;
    let [first, second] = [0, 1].map(|index| HttpClient::clone(&service.cell("demo").nodes[index]));
    first.store_heartbeat(&heartbeat("closed", 70_000)).await;
    link.set_partitioned(true);
    wait_until(async || first.status_view().await.peers[0].state != "up").await;
    first.run_command(&["remove", "eu-2", "--force"]).await.expect_success();
    second.store_heartbeat(&heartbeat("isolated", 90_000)).await;
    assert_eq!(second.delete("/v1/profiles/closed/account").await.status(), StatusCode::ACCEPTED);
    service.add_cells(TWO_CELLS).await;

    // Only the first node is asked, because the second one still knows both.
    let error = first.run_command(&["reshard", "--from", "demo"]).await.expect_failure(1);
    assert!(error.contains("eu-2.eu.demo") && error.contains("--force"), "{error}");
    let output = first.run_command(&["reshard", "--from", "demo", "--force"]).await.expect_success();
    assert!(output.contains("done, except for data held only by eu-2.eu.demo"), "{output}");

    link.set_partitioned(false);
    wait_until(async || first.status_view().await.peers.iter().any(|peer| peer.state == "up")).await;
    let output = first.run_command(&["reshard", "--from", "demo"]).await.expect_success();
    assert!(output.contains("done. Back up"), "{output}");
    service.remove_cell("demo").await;
    let node = service.cell("a");
    assert_eq!(position(node, "isolated").await, Some(90_000));
    expect_problem(node.post_heartbeat(&heartbeat("closed", 70_000)).await, 410, "erased", "").await;
}

#[tokio::test]
async fn waiting_reads_of_some_viewers_leave_permits_for_others() {
    let service = Service::start(TWO_CELLS).await;
    let [a, b] = ["a", "b"].map(|name| service.cell(name));
    let profiles: Vec<_> = b.profiles().take(2).collect();
    let never = format!("{}?after={}:1", resume_point_path(&profiles[0], "film"), "7".repeat(32));
    let mut reads: FuturesUnordered<_> = (0..200).map(|_| a.try_get(&never)).collect();
    loop {
        // A node that may open only 1,024 files closes some of these connections.
        let Some(response) = reads.next().await.unwrap() else { continue };
        if response.status() != StatusCode::OK {
            let problem =
                expect_problem(response, 429, "too-many-requests", "beyond the viewer's share").await;
            assert_eq!(problem["policy"], "forwards");
            break;
        }
    }
    assert_eq!(position(a, &profiles[1]).await, None);
}

/// Starts a web server that answers 200 to everything, and returns its address.
async fn serve_anything(has_seen_viewer: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = Router::new().fallback(move |request: Request| {
        has_seen_viewer.fetch_or(!matches!(request.uri().path(), "/readyz" | "/healthz"), Relaxed);
        async { "{}" }
    });
    tokio::spawn(axum::serve(listener, router).into_future());
    address
}

/// Returns an address whose new connections lead to its current owner.
async fn serve_address(owner: watch::Receiver<SocketAddr>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let owner = *owner.borrow();
            tokio::spawn(async move {
                copy_bidirectional(&mut client, &mut TcpStream::connect(owner).await?).await
            });
        }
    });
    address
}

fn file_sizes(directory: &Path) -> Vec<(String, u64)> {
    let entries = fs::read_dir(directory).unwrap().flatten();
    let mut sizes: Vec<_> =
        entries.map(|entry| (entry.path().display().to_string(), entry.metadata().unwrap().len())).collect();
    sizes.sort();
    sizes
}
