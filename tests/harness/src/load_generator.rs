//! Many concurrent viewers, who track which of their heartbeats were acknowledged.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use serde_json::{Value, json};
use tokio::{sync::Notify, task::JoinSet, time::Instant};

use crate::{HttpClient, Node, anonymous_heartbeat, session_heartbeat, with_timeout};

/// Distance between two samples. It must be large enough to count as movement.
const STEP_MS: u64 = 5_000;

/// One in this many requests is a batch.
const BATCH_ONE_IN: u64 = 4;
const BATCH_HEARTBEATS: u64 = 3;

/// One in this many samples is a pause, whose acknowledgement waits for fsync.
const PAUSED_ONE_IN: u64 = 16;

/// A viewer with a separate title, whose position only increases.
struct Viewer {
    content: String,
    /// The session, for viewers who use a token.
    session: Option<Value>,
    started_at: Instant,
    sent: u64,
    acknowledged: u64,
    /// The last acknowledged pause.
    synced: u64,
}

/// Viewers who survive the nodes that they use.
pub struct LoadGenerator {
    viewers: Vec<Viewer>,
}

/// Viewers who send heartbeats until their node fails.
pub struct RunningLoad {
    viewers: JoinSet<Viewer>,
    acknowledged: Arc<AckCounter>,
}

#[derive(Default)]
struct AckCounter {
    count: AtomicU64,
    changed: Notify,
}

impl LoadGenerator {
    /// Creates the viewers. Every other one has a session token.
    pub async fn create(node: &Node, count: usize) -> Self {
        let mut viewers = Vec::new();
        for number in 0..count {
            let content = format!("film/{number}");
            let session = if number % 2 == 0 { Some(node.open_session(&content).await) } else { None };
            viewers.push(Viewer {
                content,
                session,
                started_at: Instant::now(),
                sent: 0,
                acknowledged: 0,
                synced: 0,
            });
        }
        Self { viewers }
    }

    /// Starts sending heartbeats, one after the other per viewer, until a request fails.
    pub fn start(self, node: &Node) -> RunningLoad {
        let acknowledged = Arc::new(AckCounter::default());
        let mut viewers = JoinSet::new();
        for viewer in self.viewers {
            viewers.spawn(viewer.run(HttpClient::clone(node), Arc::clone(&acknowledged)));
        }
        RunningLoad { viewers, acknowledged }
    }

    /// Number of acknowledged samples of all viewers.
    pub fn acknowledged(&self) -> u64 {
        self.viewers.iter().map(|viewer| viewer.acknowledged).sum()
    }

    /// Checks that each position is between the last acknowledged one and the last sent one.
    pub async fn assert_nothing_lost(&self, node: &HttpClient) {
        self.assert_positions_from(node, |viewer| viewer.acknowledged).await;
    }

    /// The same from the last acknowledged pause, which must survive a power cut.
    pub async fn assert_no_pause_lost(&self, node: &HttpClient) {
        self.assert_positions_from(node, |viewer| viewer.synced).await;
    }

    async fn assert_positions_from(&self, node: &HttpClient, minimum: fn(&Viewer) -> u64) {
        for viewer in &self.viewers {
            let Viewer { content, sent, .. } = viewer;
            let acknowledged = minimum(viewer);
            let point = node.resume_point(content).await;
            // An error is no lost position.
            let position_ms = point.get("position_ms").unwrap_or_else(|| panic!("{content}: {point}"));
            let position = position_ms.as_u64().unwrap_or_default() / STEP_MS;
            assert!(
                position >= acknowledged,
                "{content} is at {position}, but {acknowledged} was acknowledged"
            );
            assert!(position <= *sent, "{content} is at {position}, but only {sent} were sent");
        }
        assert_eq!(node.status().await["corrupt_registers_total"], 0);
    }
}

impl RunningLoad {
    /// Waits for this number of acknowledged requests.
    pub async fn wait_for_acks(&self, count: u64) {
        with_timeout(async {
            while self.acknowledged.count.load(Ordering::Relaxed) < count {
                self.acknowledged.changed.notified().await;
            }
        })
        .await;
    }

    /// Waits until all viewers have stopped.
    pub async fn wait_until_stopped(self) -> LoadGenerator {
        LoadGenerator { viewers: with_timeout(self.viewers.join_all()).await }
    }
}

impl Viewer {
    async fn run(mut self, node: HttpClient, acknowledged: Arc<AckCounter>) -> Self {
        loop {
            let count = if self.sent.is_multiple_of(BATCH_ONE_IN) { BATCH_HEARTBEATS } else { 1 };
            let heartbeats: Vec<_> =
                (1..=count).map(|step| self.sample(self.sent + step).to_string()).collect();
            self.sent += count;
            let response =
                node.try_post("/v1/heartbeats", "application/x-ndjson", heartbeats.join("\n")).await;
            if !response.is_some_and(|response| response.status().is_success()) {
                return self;
            }
            self.acknowledged = self.sent;
            let pause = self.sent / PAUSED_ONE_IN * PAUSED_ONE_IN;
            if pause + count > self.sent {
                self.synced = pause;
            }
            acknowledged.count.fetch_add(1, Ordering::Relaxed);
            acknowledged.changed.notify_one();
        }
    }

    fn sample(&self, number: u64) -> Value {
        let event = if number.is_multiple_of(PAUSED_ONE_IN) { "paused" } else { "playing" };
        let seq = u32::try_from(number).expect("a small number");
        let Some(session) = &self.session else {
            return anonymous_heartbeat(&self.content, number * STEP_MS, event);
        };
        let mut heartbeat = session_heartbeat(session, seq, number * STEP_MS, event);
        let elapsed_ms = u64::try_from(self.started_at.elapsed().as_millis()).expect("less than an age");
        heartbeat["elapsed_ms"] = json!(elapsed_ms);
        heartbeat["sent_elapsed_ms"] = json!(elapsed_ms);
        heartbeat
    }
}
