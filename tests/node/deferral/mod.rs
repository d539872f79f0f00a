//! Deferred heartbeats. The step `full_window` also runs the tests of `http` and `processes` with them.

mod clusters;
mod index;
mod log;
mod requests;

use std::{fs, path::PathBuf};

use harness::{HttpClient, Node, ServeCommand, session_heartbeat};
use reqwest::Response;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The position at which each player starts.
const START_MS: u64 = 600_000;

/// A session of `ada` whose first position is stored.
struct Player {
    session: Value,
    seq: u32,
    position_ms: u64,
}

impl Player {
    async fn start(node: &HttpClient, content: &str) -> Self {
        let player = Self { session: node.open_session(content).await, seq: 1, position_ms: START_MS };
        node.store_heartbeat(&player.heartbeat("playing")).await;
        player
    }

    /// Plays on for a second, which the node must defer. Returns the position.
    async fn defer(&mut self, node: &HttpClient) -> u64 {
        assert!(is_deferred(&node.post_heartbeat(&self.advance("playing")).await));
        self.position_ms
    }

    /// The heartbeat after another second of the film.
    fn advance(&mut self, event: &str) -> Value {
        self.seq += 1;
        self.position_ms += 1_000;
        self.heartbeat(event)
    }

    fn heartbeat(&self, event: &str) -> Value {
        let mut heartbeat = session_heartbeat(&self.session, self.seq, self.position_ms, event);
        heartbeat["next"] = json!("sequel");
        heartbeat
    }
}

/// Whether the response to a single heartbeat, which must be a success, lacks a dot.
fn is_deferred(response: &Response) -> bool {
    assert!(response.status().is_success(), "{}", response.status());
    !response.headers().contains_key("playmark-dot")
}

async fn start_node() -> (TempDir, ServeCommand, Node) {
    let home = TempDir::new().unwrap();
    let serve = ServeCommand::new(home.path()).with_deferral_window_s(10);
    let node = serve.start().await;
    (home, serve, node)
}

/// The committed position of a title. Unlike a request for the profile, the feed promotes nothing.
async fn committed_position(node: &HttpClient, content: &str) -> Option<u64> {
    let lines = node.get_text("/v1/changes").await;
    let mut changes = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    changes.rfind(|change| change["content"] == content)?["position_ms"].as_u64()
}

fn log_directory(serve: &ServeCommand) -> PathBuf {
    serve.store().with_extension("deferred")
}

fn log_files(serve: &ServeCommand) -> Vec<PathBuf> {
    let entries = fs::read_dir(log_directory(serve)).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}
