//! The players of the worked examples. They send JSON with tokens, as over the network.

use std::{cell::Cell, fmt, sync::Arc};

use playmark_core::{
    crdt::{Origin, WallTime},
    playback::{
        Claims, CommandContext, CommandKind, OfflineCommand, OfflineSession, Policy, Rights, SessionId,
        TokenKeys, Write,
    },
};
use proptest::{array::uniform3, collection::vec, prelude::*};

use crate::{generators::title, nodes::Node};

/// Start of every scenario. Times of a scenario are relative to it.
const SCENARIO_START: WallTime = WallTime::from_ms(1_700_000_000_000);
/// Maximum offset of a node's clock, in either direction.
const SKEW_MS_MAX: i64 = 2_000;
/// Maximum number of requests in a scenario, apart from reports.
const REQUESTS_MAX: usize = 10;

pub(crate) const fn seconds(s: u64) -> u64 {
    s * 1_000
}

/// Converts a time of the scenario to a wall time.
pub(crate) fn scenario_time(ms: u64) -> WallTime {
    SCENARIO_START.plus_ms(ms)
}

/// The cluster's token keys.
pub(crate) fn keys() -> TokenKeys {
    TokenKeys::new(&[7; 32]).unwrap()
}

/// A request that can be sent to any node any number of times.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// A player's heartbeat, as JSON.
    Heartbeat(Arc<str>),
    /// A command that the device timestamps.
    OfflineCommand(Box<OfflineCommand>),
    /// The writes of a command that a node has timestamped.
    Command(Vec<Write>),
}

/// Random conditions of a scenario: clock offsets, and the node that opens each session.
#[derive(Clone, Default)]
pub(crate) struct Cluster {
    pub(crate) skew_ms: [i64; 3],
    nodes: Vec<usize>,
    requests: Cell<usize>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "clocks off by {:?} ms, nodes {:?}", self.skew_ms, self.nodes)
    }
}

/// A cluster with clock offsets of up to two seconds.
pub(crate) fn any_cluster() -> impl Strategy<Value = Cluster> {
    let skew = uniform3(-SKEW_MS_MAX..=SKEW_MS_MAX);
    (skew, vec(0..3_usize, REQUESTS_MAX)).prop_map(|(skew_ms, nodes)| Cluster {
        skew_ms,
        nodes,
        requests: Cell::default(),
    })
}

impl Cluster {
    /// Opens a session `ms` into the scenario, at a node that holds the reports `observed`.
    pub(crate) fn open_session(&self, name: &str, ms: u64, observed: &[Request]) -> Player {
        Player::open_session(name, self.next_node_time(ms), observed)
    }

    /// Timestamps a session that started offline, `ms` into the scenario.
    pub(crate) fn open_offline_session(&self, offline: &OfflineSession, ms: u64) -> Player {
        let wall = self.next_node_time(ms);
        let anchor = offline.anchor(wall);
        let policy = Policy::default();
        let claims = Claims::open_offline(title(), offline.session, None, Rights::ALL, anchor, wall, &policy);
        Player::from_claims(claims, wall)
    }

    /// Executes a command `ms` into the scenario, at a node that holds the reports `observed`.
    pub(crate) fn command(
        &self,
        ms: u64,
        observed: &[Request],
        command: fn(&CommandContext<'_>) -> Vec<Write>,
    ) -> Request {
        let title = title();
        let state = Node::with_reports(observed).title_state();
        let origin = Origin::from_random(9);
        let now = self.next_node_time(ms);
        Request::Command(command(&CommandContext { title: &title, state: &state, origin, now }))
    }

    /// The clock of the next node that a viewer uses, `ms` into the scenario.
    fn next_node_time(&self, ms: u64) -> WallTime {
        let node = self.nodes.get(self.requests.get()).copied().unwrap_or_default();
        self.requests.set(self.requests.get() + 1);
        WallTime::from_ms(scenario_time(ms).as_ms().saturating_add_signed(self.skew_ms[node]))
    }
}

/// A player with its token.
#[derive(Debug)]
pub(crate) struct Player {
    pub(crate) claims: Claims,
    token: String,
    seq: Cell<u32>,
}

impl Player {
    /// Opens a session at a node with this clock that holds the reports `observed`.
    pub(crate) fn open_session(name: &str, wall: WallTime, observed: &[Request]) -> Self {
        let session = SessionId::parse(name).unwrap();
        let state = Node::with_reports(observed).title_state();
        let claims = Claims::open(title(), session, None, Rights::ALL, &state, wall, &Policy::default());
        Self::from_claims(claims, wall)
    }

    /// A player with a token for these claims, signed at `wall`.
    pub(crate) fn from_claims(claims: Claims, wall: WallTime) -> Self {
        Self { token: keys().sign(&claims, wall), claims, seq: Cell::new(0) }
    }

    /// Reports with these times in milliseconds, and other fields of the JSON object.
    pub(crate) fn report(&self, elapsed_ms: u64, position_ms: u64, fields: &str) -> Request {
        self.seq.set(self.seq.get() + 1);
        self.report_with_seq(self.seq.get(), elapsed_ms, position_ms, fields)
    }

    /// The same, with this sequence number.
    pub(crate) fn report_with_seq(
        &self,
        seq: u32,
        elapsed_ms: u64,
        position_ms: u64,
        fields: &str,
    ) -> Request {
        let token = &self.token;
        let json = format!(
            r#"{{"token":"{token}","seq":{seq},"elapsed_ms":{elapsed_ms},"position_ms":{position_ms},{fields}}}"#
        );
        Request::Heartbeat(json.into())
    }

    /// Gives a command that the device timestamps.
    pub(crate) fn command(&self, elapsed_ms: u64, kind: CommandKind) -> Request {
        self.seq.set(self.seq.get() + 1);
        let token = self.token.clone();
        let seq = self.seq.get();
        let sent_elapsed_ms = None;
        let command = OfflineCommand { token, content: None, elapsed_ms, sent_elapsed_ms, seq, kind };
        Request::OfflineCommand(command.into())
    }

    /// Reports that it has played since the session was opened.
    pub(crate) fn report_playing(&self, elapsed_ms: u64, position_ms: u64) -> Request {
        self.report(elapsed_ms, position_ms, &format!(r#""event":"playing","played_ms":{elapsed_ms}"#))
    }
}
