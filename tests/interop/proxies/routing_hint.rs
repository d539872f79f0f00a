//! `playmark generate haproxy --cells` with HAProxy.
//!
//! The response of a real node does not show whether another one has forwarded it. So the servers here
//! only answer with their names. `cluster/tests/programs/cells.rs` has real nodes.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::{Router, extract::Request, http::StatusCode};
use harness::{HttpClient, cell_entry, playmark, wait_until};
use tempfile::TempDir;
use tokio::{net::TcpListener, process::Command};

use crate::proxies::load_balancer::start_haproxy_with;

/// A server in the place of a node.
struct Server {
    address: SocketAddr,
    is_ready: Arc<AtomicBool>,
}

impl Server {
    async fn start(name: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let is_ready = Arc::new(AtomicBool::new(true));
        let readiness = Arc::clone(&is_ready);
        let router = Router::new().fallback(move |request: Request| {
            // Only its checks fail. Otherwise HAProxy's retries would hide a wrong rule.
            let fails = request.uri().path().starts_with("/readyz") && !readiness.load(Ordering::SeqCst);
            async move { (if fails { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }, name) }
        });
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { address, is_ready }
    }
}

/// Writes a file with two cells, and returns its path.
fn write_cells(home: &Path, a: &[String], b: &[String]) -> String {
    let file = home.join("cells.toml");
    let text = [cell_entry("a", "0-2047", a), cell_entry("b", "2048-4095", b)].concat();
    fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

/// Waits until reads and writes with this query both reach exactly these servers.
///
/// A single sample would not do, because a check can time out on a busy machine.
async fn wait_until_routed(proxy: &HttpClient, query: &str, servers: &[&str]) {
    let expected: BTreeSet<_> = servers.iter().map(|&name| name.to_owned()).collect();
    wait_until(async || {
        let mut readers = BTreeSet::new();
        let mut writers = BTreeSet::new();
        for _ in 0..12 {
            let read = proxy.get(&format!("/v1/profiles/ada/history{query}")).await;
            readers.insert(read.text().await.unwrap());
            let write = proxy.post(&format!("/v1/heartbeats{query}"), "text/plain", "{}").await;
            writers.insert(write.text().await.unwrap());
        }
        readers == expected && writers == expected
    })
    .await;
}

#[tokio::test]
async fn hint_chooses_the_ready_nodes_of_its_cell_or_else_any() {
    let home = TempDir::new().unwrap();
    let a1 = Server::start("a1").await;
    let a2 = Server::start("a2").await;
    let b = Server::start("b").await;
    let url = |server: &Server| format!("http://{}", server.address);
    let file = write_cells(home.path(), &[url(&a1), url(&a2)], &[url(&b)]);
    let (_haproxy, proxy) = start_haproxy_with(home.path(), vec!["--cells".to_owned(), file]).await;

    wait_until_routed(&proxy, "?cell=a", &["a1", "a2"]).await;
    wait_until_routed(&proxy, "?durability=synced&cell=b", &["b"]).await;
    for query in ["", "?cell=ab", "?subcell=b"] {
        wait_until_routed(&proxy, query, &["a1", "a2", "b"]).await;
    }

    a1.is_ready.store(false, Ordering::SeqCst);
    b.is_ready.store(false, Ordering::SeqCst);
    for query in ["?cell=a", "?cell=b", ""] {
        wait_until_routed(&proxy, query, &["a2"]).await;
    }
}

#[tokio::test]
async fn haproxy_accepts_the_configuration_for_all_forms_of_addresses() {
    let home = TempDir::new().unwrap();
    let shared = "http://127.0.0.1".to_owned();
    let file = write_cells(home.path(), &["http://[fd00::1]:7080".to_owned(), shared.clone()], &[shared]);
    for nodes in [["--node", "[fd00::1]:7080"], ["--cells", &file]] {
        let arguments = ["generate", "haproxy", nodes[0], nodes[1], "--fallback", "[fd00::2]:7080"];
        let configuration = home.path().join("haproxy.cfg");
        fs::write(&configuration, playmark(arguments).await.expect_success()).unwrap();
        let output = Command::new("haproxy").arg("-c").arg("-f").arg(&configuration).output().await;
        let output = output.expect("HAProxy is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
