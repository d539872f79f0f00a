//! Memory of event streams: opens many on one node, and measures its resident memory.
//!
//! `tests/bench/run streams` prints a line for each step. It needs two open files per stream.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use harness::{Node, TEST_TIMEOUT};

/// The number of streams that a node should support.
const STREAMS: usize = 10_000;

/// Streams per profile, as from the devices of a household.
const STREAMS_PER_PROFILE: usize = 2;

fn connect(node: &Node) -> TcpStream {
    let stream = TcpStream::connect(node.address).expect("it listens");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("it is not zero");
    stream.set_nodelay(true).expect("it is open");
    stream
}

/// Reads until `expected` arrives.
fn read_until(stream: &mut TcpStream, expected: &str) {
    let mut received = Vec::new();
    let mut buffer = [0; 4_096];
    while !String::from_utf8_lossy(&received).contains(expected) {
        let count = stream.read(&mut buffer).expect("it answers");
        assert!(count > 0, "it hung up: {}", String::from_utf8_lossy(&received));
        received.extend_from_slice(&buffer[..count]);
    }
}

fn open_stream(node: &Node, number: usize) -> TcpStream {
    let mut stream = connect(node);
    let profile = number / STREAMS_PER_PROFILE;
    write!(stream, "GET /v1/profiles/viewer-{profile}/events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .expect("it listens");
    read_until(&mut stream, "id: ");
    stream
}

/// Sends a heartbeat for each viewer, in batches.
fn send_heartbeats(node: &Node, position_ms: usize) {
    let viewers: Vec<_> = (0..STREAMS / STREAMS_PER_PROFILE).collect();
    for batch in viewers.chunks(400) {
        let mut body = String::new();
        for viewer in batch {
            let line = format!(
                "{{\"profile\":\"viewer-{viewer}\",\"content\":\"film\",\"event\":\"playing\",\"position_ms\":{position_ms},\"played_ms\":9000}}\n"
            );
            body += &line;
        }
        let mut stream = connect(node);
        write!(
            stream,
            "POST /v1/heartbeats HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-ndjson\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("it listens");
        read_until(&mut stream, "200 OK");
    }
}

/// Measures as many idle connections, which any server has to pay for.
async fn idle_connections() {
    let (_home, node) = Node::start_in_temp_dir().await;
    send_heartbeats(&node, 1_000);
    let empty = node.resident_memory_kb();
    let mut idle = Vec::new();
    for _ in 0..STREAMS {
        let mut stream = connect(&node);
        write!(stream, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it listens");
        read_until(&mut stream, "ok\n");
        idle.push(stream);
    }
    print_memory(&node, empty, "idle connections");
}

async fn streams() {
    let (_home, node) = Node::start_in_temp_dir().await;
    send_heartbeats(&node, 1_000);
    let empty = node.resident_memory_kb();
    println!("node with {} titles: {empty} KiB", STREAMS / STREAMS_PER_PROFILE);
    let mut streams: Vec<_> = (0..STREAMS).map(|number| open_stream(&node, number)).collect();
    print_memory(&node, empty, "open streams");
    for round in 2..=4 {
        send_heartbeats(&node, round * 30_000);
        for stream in &mut streams {
            read_until(stream, &format!("\"position_ms\":{}", round * 30_000));
        }
        print_memory(&node, empty, &format!("streams, after {} events each", round - 1));
    }
}

fn print_memory(node: &Node, empty: u64, label: &str) {
    let now = node.resident_memory_kb();
    let each = now.saturating_sub(empty) * 1_024 / STREAMS as u64;
    println!("{STREAMS} {label}: {now} KiB in total, {each} bytes each");
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    idle_connections().await;
    streams().await;
}
