//! Three nodes in memory, with the real admission, replica and reader.

use playmark_core::{
    crdt::{ContentId, Monotonic, Now, ProfileId, Register, RegisterValue, Slot, Stamp, TitleId, WallTime},
    playback::{
        Accepted, Claims, ErasurePlanner, Heartbeat, HeartbeatReply, Margin, OfflineCommand, Policy,
        ProfileState, RejectReason, ResumePoint, Sender, TitleState, Write, accept, fill_defaults, reply,
    },
    replica::{Replica, STATUS_INTERVAL},
    store::{CommitMode, MemoryStore, Read},
};

use crate::{
    fixtures::replica_options,
    generators::title,
    players::{Request, keys, scenario_time},
};

/// Time at which the reports of a scenario are delivered: two days later.
pub(crate) const LATE_MS: u64 = 172_800_000;
/// Maximum number of status intervals until connected nodes are equal.
const STATUSES_MAX: u32 = 12;

/// A node: a replica, and a clock with an offset.
pub(crate) struct Node {
    replica: Replica<MemoryStore>,
    wall: WallTime,
    mono: Monotonic,
    /// Accepted heartbeats that wait for the commit.
    pending: Vec<(Claims, Heartbeat, Accepted)>,
}

impl Node {
    pub(crate) fn new(number: u128, skew_ms: i64) -> Self {
        let wall = WallTime::from_ms(scenario_time(LATE_MS).as_ms().saturating_add_signed(skew_ms));
        let mono = Monotonic::default();
        let replica = Replica::open(replica_options(number), MemoryStore::default(), Now { wall, mono });
        Self { replica: replica.unwrap(), wall, mono, pending: Vec::new() }
    }

    /// A separate node that has these reports.
    pub(crate) fn with_reports(reports: &[Request]) -> Self {
        let mut node = Self::new(9, 0);
        for report in reports {
            node.deliver(report);
        }
        node.commit();
        node
    }

    fn now(&self) -> Now {
        Now { wall: self.wall, mono: self.mono }
    }

    /// Handles a report in the current turn.
    pub(crate) fn deliver(&mut self, report: &Request) {
        match report {
            Request::Heartbeat(json) => self.heartbeat(json),
            Request::OfflineCommand(command) => self.offline_command(command),
            Request::Command(writes) => self.write_all(writes),
        }
    }

    fn heartbeat(&mut self, json: &str) {
        let mut heartbeat = Heartbeat::from_json(json.as_bytes()).unwrap();
        fill_defaults([&mut heartbeat]);
        let Some(token) = heartbeat.token.as_deref() else { return self.heartbeat_without_token(&heartbeat) };
        let claims = keys().verify(token).unwrap();
        let state = self.title_state();
        let accepted = accept(&heartbeat, Sender::Signed(&claims), &state, self.wall, &Policy::default());
        // The title was erased before the report arrived. A real player would open a new session.
        if accepted == Err(RejectReason::Erased) {
            return;
        }
        let accepted = accepted.expect("scenarios have plausible times");
        self.write_all(&accepted.writes);
        self.pending.push((claims, heartbeat, accepted));
    }

    /// Stamps a heartbeat on arrival, and commits it.
    fn heartbeat_without_token(&mut self, heartbeat: &Heartbeat) {
        let (title, session) = heartbeat.title_and_session().unwrap();
        let sender = Sender::Unsigned { title: &title, session };
        let accepted = accept(heartbeat, sender, &self.title_state(), self.wall, &Policy::default());
        self.write_all(&accepted.unwrap().writes);
        self.commit();
    }

    /// Lets time pass at this node.
    pub(crate) fn wait(&mut self, ms: u64) {
        self.wall = self.wall.plus_ms(ms);
    }

    fn offline_command(&mut self, command: &OfflineCommand) {
        let claims = keys().verify(&command.token).unwrap();
        let writes = command.to_writes(0, &claims, &self.title_state(), self.wall);
        self.write_all(&writes.expect("scenarios have plausible times"));
    }

    fn write_all(&mut self, writes: &[Write]) {
        for Write { key, stamp, value } in writes {
            self.replica.write(key, *stamp, value.clone(), self.now()).unwrap();
        }
    }

    /// Ends the turn: commits, and returns the responses.
    pub(crate) fn commit(&mut self) -> Vec<HeartbeatReply> {
        self.replica.commit(CommitMode::Buffered, self.now()).unwrap();
        let pending = std::mem::take(&mut self.pending);
        pending.iter().map(|(claims, heartbeat, accepted)| self.reply(claims, heartbeat, accepted)).collect()
    }

    fn reply(&self, claims: &Claims, heartbeat: &Heartbeat, accepted: &Accepted) -> HeartbeatReply {
        let sent_elapsed_ms = heartbeat.sent_elapsed_ms.expect("filled in where it was left out");
        let title = self.title_state();
        let reply = reply(&accepted.summary, Some(claims), sent_elapsed_ms, &title, self.wall);
        let expected =
            Some(title.resume()).filter(|point| point.supersedes(claims.session, accepted.summary.stamp));
        let winner = title.superseded_by(claims.session, accepted.summary.stamp, true);
        assert_eq!(winner, expected, "the shortcut must not change the result");
        if let Some(renewed) = &reply.renewed {
            let is_above = title.registers.iter().all(|(_, register)| renewed.anchor > register.stamp.time);
            assert!(is_above, "a renewed token must be later than {title:?}: {renewed:?}");
        }
        reply
    }

    /// The title's committed registers.
    pub(crate) fn registers(&self) -> Vec<(Slot, Register)> {
        self.replica.store().title(&title()).unwrap()
    }

    /// The titles of a profile with their committed state.
    pub(crate) fn titles(&self, profile: &ProfileId) -> Vec<(ContentId, TitleState)> {
        let store = self.replica.store();
        let titles = store.titles_with_registers(profile, None, usize::MAX).unwrap();
        let profile = ProfileState::new(&store.title(&profile.profile_entry()).unwrap());
        let mut states = Vec::new();
        for entry in titles {
            states.push((entry.title.content, TitleState::new(entry.registers.into(), profile.clone())));
        }
        states
    }

    /// The node as it accepts an erasure.
    pub(crate) fn planner(&self) -> ErasurePlanner {
        ErasurePlanner { origin: self.replica.origin(), now: self.wall, margin: Margin::ClockSkew }
    }

    /// The committed state of any title, as reads see it.
    pub(crate) fn state_of(&self, title: &TitleId) -> TitleState {
        let store = self.replica.store();
        let profile = ProfileState::new(&store.title(&title.profile.profile_entry()).unwrap());
        let registers = store.title(title).unwrap();
        TitleState::new(registers.into(), profile)
    }

    /// A title's registers, including those that erasures hide.
    pub(crate) fn stored(&self, title: &TitleId) -> Vec<(Slot, Register)> {
        self.replica.store().title(title).unwrap()
    }

    /// The slots that a title holds.
    pub(crate) fn slots(&self, title: &TitleId) -> Vec<Slot> {
        self.stored(title).into_iter().map(|(slot, _)| slot).collect()
    }

    /// The registers without their dots, which depend on the node that wrote them.
    pub(crate) fn registers_without_dots(&self) -> Vec<(Slot, Stamp, RegisterValue)> {
        self.registers().into_iter().map(|(slot, register)| (slot, register.stamp, register.value)).collect()
    }

    pub(crate) fn title_state(&self) -> TitleState {
        let entry = self.replica.store().title(&title().profile.profile_entry()).unwrap();
        TitleState::new(self.registers().into(), ProfileState::new(&entry))
    }

    pub(crate) fn resume(&self) -> ResumePoint {
        self.title_state().resume()
    }
}

pub(crate) struct Nodes {
    pub(crate) all: [Node; 3],
    linked: [[bool; 3]; 3],
}

const PAIRS: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 2)];

impl Nodes {
    /// Three nodes without links.
    pub(crate) fn new(skew_ms: [i64; 3]) -> Self {
        Self {
            all: [0, 1, 2].map(|number| Node::new(number as u128 + 1, skew_ms[number])),
            linked: Default::default(),
        }
    }

    /// Partitions exactly the links whose flag is set.
    pub(crate) fn partition_links(&mut self, partitioned: [bool; 3]) {
        for ((one, other), partitioned) in PAIRS.into_iter().zip(partitioned) {
            for (from, to) in [(one, other), (other, one)] {
                if self.linked[from][to] != partitioned {
                    continue;
                }
                self.linked[from][to] = !partitioned;
                let other = &self.all[to].replica;
                let peer = other.id();
                let origin = other.origin();
                let region = other.region().clone();
                let node = &mut self.all[from];
                let now = node.now();
                if partitioned {
                    node.replica.handle_peer_down(peer, now);
                } else {
                    node.replica.handle_peer_up(peer, origin, region, now);
                }
            }
        }
    }

    pub(crate) fn heal(&mut self) {
        self.partition_links([false; 3]);
    }

    /// Ends a node's turn: commits and delivers all messages. `invariant` checks each node that may
    /// change.
    pub(crate) fn run_turn(&mut self, index: usize, invariant: &impl Fn(&Node)) {
        self.all[index].commit();
        invariant(&self.all[index]);
        let mut senders = vec![index];
        while let Some(from) = senders.pop() {
            let now = self.all[from].now();
            while let Some(transmit) = self.all[from].replica.poll_transmit(now).unwrap() {
                let receiver = self.all.iter().position(|node| node.replica.id() == transmit.to);
                let to = receiver.unwrap();
                if !self.linked[from][to] {
                    continue;
                }
                let sender = self.all[from].replica.id();
                let node = &mut self.all[to];
                let now = node.now();
                node.replica.handle_message(sender, transmit.message, now).unwrap();
                node.commit();
                invariant(node);
                senders.push(to);
            }
        }
    }

    /// Advances the time until all nodes are equal. All must have links.
    pub(crate) fn run_until_converged(&mut self, invariant: &impl Fn(&Node)) {
        for _ in 0..STATUSES_MAX {
            for index in 0..self.all.len() {
                self.run_turn(index, invariant);
            }
            let vectors = self.all.each_ref().map(|node| node.replica.vector());
            if vectors[0] == vectors[1] && vectors[0] == vectors[2] {
                return;
            }
            for node in &mut self.all {
                node.mono = node.mono.plus(STATUS_INTERVAL);
                node.replica.handle_timeout(node.now());
            }
        }
        panic!("three connected nodes are not equal after {STATUSES_MAX} statuses");
    }
}
