//! TLS without a proxy in front of the node.

use std::{fs, net::SocketAddr, path::Path, sync::Arc};

use harness::{
    Certificate, Node, RawConnection, ServeCommand, anonymous_heartbeat, playmark, raw_request,
    split_response, trust, wait_for, with_timeout,
};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request,
    body::{Bytes, Incoming},
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls_pki_types::ServerName;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

async fn start(home: &Path) -> (Certificate, Node) {
    let certificate = Certificate::create(home);
    let serve = ServeCommand::new(home).with_setting("http.certificate", &certificate.chain);
    let node = serve.with_setting("http.key", &certificate.key).start().await;
    (certificate, node)
}

/// Connects with a CA file. Returns `None` if that CA did not sign the node's certificate.
async fn connect(to: SocketAddr, ca: &Path) -> Option<TlsStream<TcpStream>> {
    connect_with_protocol("http/1.1", to, ca).await
}

async fn connect_with_protocol(protocol: &str, to: SocketAddr, ca: &Path) -> Option<TlsStream<TcpStream>> {
    let mut client = trust(ca).with_no_client_auth();
    client.alpn_protocols = vec![protocol.into()];
    let connector = TlsConnector::from(Arc::new(client));
    let stream = TcpStream::connect(to).await.unwrap();
    with_timeout(connector.connect(ServerName::try_from("localhost").unwrap(), stream)).await.ok()
}

async fn exchange(stream: &mut TlsStream<TcpStream>, request: &str) -> (u16, String) {
    with_timeout(stream.write_all(request.as_bytes())).await.unwrap();
    let mut received = vec![0; 4_096];
    let count = with_timeout(stream.read(&mut received)).await.unwrap();
    let (status, body) = split_response(std::str::from_utf8(&received[..count]).unwrap());
    (status, body.to_owned())
}

#[tokio::test]
async fn tls_serves_players_and_rejects_plain_http() {
    let home = TempDir::new().unwrap();
    let (certificate, node) = start(home.path()).await;
    let mut player = connect(node.address, &certificate.chain).await.unwrap();
    let status = node.status().await;
    assert!(status["http_certificate_expires_ms"].is_u64(), "{status}");
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
    let json = "Content-Type: application/json\r\n";
    assert_eq!(exchange(&mut player, &raw_request("POST /v1/heartbeats", json, &heartbeat)).await.0, 204);

    let mut plain = RawConnection::connect(&node).await;
    plain.send("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    assert!(!plain.read_to_end().await.contains("200 OK"));
}

#[tokio::test]
async fn operators_can_use_tls_too() {
    let home = TempDir::new().unwrap();
    let certificate = Certificate::create(home.path());
    let serve = ServeCommand::with_config(home.path(), "admin.tls = true");
    let serve = serve.with_setting("http.certificate", &certificate.chain);
    let node = serve.with_setting("http.key", &certificate.key).start().await;
    let published = fs::read_to_string(home.path().join("data/admin.addr")).unwrap();
    assert_eq!(published, format!("{}\n", node.admin_address));
    let url = format!("https://localhost:{}", node.admin_address.port());
    let ca = certificate.chain.to_str().unwrap();
    let bundle = playmark(["support-bundle", "--admin", &url, "--ca", ca]).await;
    assert!(bundle.expect_success().contains("playmark_build_info"));
    assert!(node.try_get("/metrics").await.is_none(), "plain HTTP");
}

#[tokio::test]
async fn replaced_certificate_is_used_and_existing_connections_continue() {
    let home = TempDir::new().unwrap();
    let (old, node) = start(home.path()).await;
    let old_ca = home.path().join("old.crt");
    fs::copy(&old.chain, &old_ca).unwrap();
    let mut existing = connect(node.address, &old_ca).await.unwrap();

    let new = Certificate::create(home.path());
    wait_for(async || connect(node.address, &new.chain).await).await;
    assert!(connect(node.address, &old_ca).await.is_none(), "the node no longer uses the old certificate");
    assert_eq!(exchange(&mut existing, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").await.0, 200);
}

#[tokio::test]
async fn http2_multiplexes_heartbeats_and_events() {
    let home = TempDir::new().unwrap();
    let (certificate, node) = start(home.path()).await;
    let stream = connect_with_protocol("h2", node.address, &certificate.chain).await.unwrap();
    let (page, connection) =
        with_timeout(http2::handshake(TokioExecutor::new(), TokioIo::new(stream))).await.unwrap();
    tokio::spawn(connection);
    let mut events = send(&page, "GET", "/v1/profiles/ada/events", String::new()).await.into_body();
    let heartbeat = anonymous_heartbeat("metropolis", 61_000, "playing").to_string();
    assert_eq!(send(&page, "POST", "/v1/heartbeats", heartbeat).await.status(), 204);
    let mut received = String::new();
    while !received.contains("61000") {
        let frame = with_timeout(events.frame()).await.unwrap().unwrap();
        received += std::str::from_utf8(frame.data_ref().unwrap()).unwrap();
    }
}

#[tokio::test]
async fn client_that_does_not_finish_the_tls_handshake_is_disconnected() {
    let home = TempDir::new().unwrap();
    let (_certificate, node) = start(home.path()).await;
    let mut silent = RawConnection::connect(&node).await;
    silent.send([22, 3, 1]).await;
    assert_eq!(silent.read_to_end().await, "");
}

/// A frame of HTTP/2 (RFC 9113, 4.1).
fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A cancelled request costs its client less than the node, and does not count as open.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn node_serves_others_while_a_client_cancels_requests_without_end() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_OF_REQUEST: u8 = 5;
    let home = TempDir::new().unwrap();
    let (certificate, node) = start(home.path()).await;
    let connected = connect(node.address, &certificate.chain).await;
    let mut healthy = connected.unwrap();
    let before = node.peak_memory_kb();
    let flood = connect_with_protocol("h2", node.address, &certificate.chain).await;
    let (mut responses, mut flood) = tokio::io::split(flood.unwrap());
    let responses =
        tokio::spawn(async move { tokio::io::copy(&mut responses, &mut tokio::io::sink()).await });
    let start = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &*http2_frame(SETTINGS, 0, 0, &[])].concat();
    with_timeout(flood.write_all(&start)).await.unwrap();
    for number in 0..50_000 {
        let stream = 2 * number + 1;
        // GET https://localhost/
        let request = http2_frame(HEADERS, END_OF_REQUEST, stream, b"\x82\x87\x84\x41\x09localhost");
        let cancel = http2_frame(RESET, 0, stream, &8_u32.to_be_bytes());
        if with_timeout(flood.write_all(&[request, cancel].concat())).await.is_err() {
            break;
        }
        if number % 5_000 == 0 {
            let request = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
            assert_eq!(exchange(&mut healthy, request).await.0, 200);
        }
    }
    responses.abort();
    let growth_kb = node.peak_memory_kb() - before;
    assert!(growth_kb < 65_536, "{growth_kb} kB");
}

#[tokio::test]
async fn operators_reach_a_node_whose_certificate_has_another_name() {
    let home = TempDir::new().unwrap();
    let certificate = Certificate::create(home.path());
    let serve = ServeCommand::new(home.path())
        .with_setting("http.certificate", &certificate.chain)
        .with_setting("http.key", &certificate.key);
    let node = serve.start_for_players().await;
    let output = node.run_command(&["status"]).await;
    assert!(output.expect_success().contains("node.local.local"));
}

async fn send(
    page: &http2::SendRequest<Full<Bytes>>,
    method: &str,
    path: &str,
    body: String,
) -> hyper::Response<Incoming> {
    let uri = format!("https://localhost{path}");
    let builder = Request::builder().method(method).uri(uri).header("content-type", "application/json");
    let request = builder.body(Full::<Bytes>::from(body)).unwrap();
    with_timeout(page.clone().send_request(request)).await.unwrap()
}

#[tokio::test]
async fn request_is_forwarded_to_another_cell_over_tls() {
    let home = TempDir::new().unwrap();
    let certificate = Certificate::create(home.path());
    let serve = ServeCommand::new(home.path()).with_setting("http.certificate", &certificate.chain);
    let node = serve.with_setting("http.key", &certificate.key).start_behind_entry().await;
    let entry = connect(node.address, &certificate.chain).await.unwrap();
    let (mut sender, connection) = http1::handshake(TokioIo::new(entry)).await.unwrap();
    tokio::spawn(connection);
    let request = Request::get("/v1/profiles/ada/history").header("host", "localhost");
    let response = sender.send_request(request.body(Full::<Bytes>::default()).unwrap()).await.unwrap();
    assert_eq!(
        (response.status().as_u16(), response.headers()["playmark-cell"].as_bytes()),
        (200, &b"local"[..])
    );
}
