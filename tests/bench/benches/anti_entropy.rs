//! Bytes that two replicas exchange for anti-entropy, and to repair one register.
//!
//! `tests/bench/run anti_entropy [REGISTERS…]`: two replicas in memory and
//! virtual time, with 10^5 registers by default. 10^6 take nine minutes, because the store in
//! memory scans all of them for each shard. Counts frames without QUIC: of a round that finds equal
//! data at rest, of one while each replica writes 200 times a second, and until a lost register is
//! repaired.

use std::{collections::VecDeque, env, time::Duration};

use playmark_core::{
    crdt::{Dot, Key, Now, Origin, Register, ReplicaId, Stamp, TitleId, Version, WallTime},
    playback::{retain, slot},
    replica::{
        GcOptions, Linger, Message, Replica, ReplicaOptions, RetainRule, SOLO_TIMEOUT, StartMode, Step, wire,
    },
    store::{Batch, CommitMode, MemoryStore, Read, Store},
};

const TOTALS: [u64; 1] = [100_000];

/// Virtual time between two turns. Under load, each turn writes once.
const TURN: Duration = Duration::from_millis(5);

/// Longer than a scrub of all registers and the maximum interval between two rounds.
const TIMEOUT: Duration = Duration::from_mins(10);

const START_MS: u64 = 1_800_000_000_000;

struct Pair {
    replicas: [Replica<MemoryStore>; 2],
    elapsed: Duration,
    /// Frames of anti-entropy: sender, step and size.
    sent_frames: Vec<(usize, Step, usize)>,
}

fn main() {
    let args: Vec<u64> = env::args().skip(1).filter_map(|arg| arg.parse().ok()).collect();
    let totals = if args.is_empty() { TOTALS.to_vec() } else { args };
    println!("| registers | equal data, idle | equal data, under load | repair of a lost register |");
    println!("|---|---|---|---|");
    for total in totals {
        let mut equal_pair = Pair::new(total, None);
        let resting = equal_pair.run_until(None, |pair| pair.equal_costs().len() > 2);
        let at_rest = resting.equal_costs();
        let loaded = equal_pair.run_until(Some(total), |pair| pair.equal_costs().len() > at_rest.len() + 2);
        let under_load = loaded.equal_costs();
        let lost = Pair::new(total, Some(total / 2));
        let key = key(total / 2);
        let repaired = lost.run_until_repaired(&key);
        println!(
            "| {total} | {} B | {} B | {} B in {} frames |",
            at_rest.iter().max().expect("a round has found equal data"),
            under_load[at_rest.len()..].iter().max().expect("a round has found equal data"),
            repaired.sent_frames.iter().map(|(.., bytes)| bytes).sum::<usize>(),
            repaired.sent_frames.len(),
        );
    }
}

impl Pair {
    /// Two replicas with equal vectors. The second one may have lost a register.
    fn new(total: u64, lost: Option<u64>) -> Self {
        let now = now(Duration::ZERO);
        let mut replicas = [open(total, now, 1, None), open(total, now, 2, lost)];
        for index in 0..2 {
            let other = &replicas[1 - index];
            let peer = other.id();
            let origin = other.origin();
            let region = other.region().clone();
            replicas[index].handle_peer_up(peer, origin, region, now);
        }
        Self { replicas, elapsed: Duration::ZERO, sent_frames: Vec::new() }
    }

    fn run_until(&mut self, writes_among: Option<u64>, is_done: impl Fn(&Self) -> bool) -> &Self {
        let deadline = self.elapsed + TIMEOUT;
        while !is_done(self) {
            assert!(self.elapsed < deadline, "it takes longer than {TIMEOUT:?}");
            self.run_turn(writes_among);
        }
        self
    }

    fn run_until_repaired(mut self, key: &Key) -> Self {
        self.run_until(None, |pair| {
            pair.replicas[1].store().register(key).expect("memory can be read").is_some()
        });
        self
    }

    fn run_turn(&mut self, writes_among: Option<u64>) {
        self.elapsed += TURN;
        let now = now(self.elapsed);
        for (number, replica) in (0..).zip(&mut self.replicas) {
            replica.handle_timeout(now);
            if let Some(total) = writes_among {
                let ms = u64::try_from(self.elapsed.as_millis()).expect("it is short");
                let key = key((ms * 2 + number) * 7_919 % total);
                let stamp = Stamp { time: now.wall, counter: 0, writer: [9; 16] };
                replica
                    .write(&key, stamp, [7; 40].as_slice().into(), now)
                    .expect("the replica accepts writes");
            }
            replica.commit(CommitMode::Buffered, now).expect("memory can be written");
        }
        self.deliver(now);
    }

    fn deliver(&mut self, now: Now) {
        let mut in_flight = VecDeque::new();
        loop {
            for from in 0..2 {
                while let Some(transmit) = self.replicas[from].poll_transmit(now).expect("memory can be read")
                {
                    if let Message::Comparison(comparison) = &transmit.message {
                        let bytes = wire::encode(&transmit.message).len();
                        self.sent_frames.push((from, comparison.step.clone(), bytes));
                    }
                    in_flight.push_back((from, transmit.message));
                }
            }
            let Some((from, message)) = in_flight.pop_front() else { return };
            let sender = self.replicas[from].id();
            let receiver = &mut self.replicas[1 - from];
            receiver.handle_message(sender, message, now).expect("it is sound");
            receiver.commit(CommitMode::Buffered, now).expect("memory can be written");
        }
    }

    /// Bytes of each round that found equal data.
    fn equal_costs(&self) -> Vec<usize> {
        let mut costs = Vec::new();
        let mut bytes = 0;
        for (_, step, frame) in &self.sent_frames {
            bytes = if matches!(step, Step::Begin { .. }) { 0 } else { bytes } + frame;
            if *step == Step::Equal {
                costs.push(bytes);
            }
        }
        costs
    }
}

fn now(elapsed: Duration) -> Now {
    let start = Now::at_ms(0).mono;
    let passed_ms = u64::try_from(elapsed.as_millis()).expect("it is short");
    Now { wall: WallTime::from_ms(START_MS + passed_ms), mono: start.plus(elapsed) }
}

fn key(number: u64) -> Key {
    let title = TitleId::parse(&format!("viewer {number}"), "metropolis").expect("both are ids");
    title.key(slot::session(playmark_core::playback::SessionId::from_bytes([3; 16])))
}

/// A store with data that a third replica wrote.
fn store(total: u64, lost: Option<u64>) -> MemoryStore {
    let mut store = MemoryStore::default();
    let mut batch = Batch::default();
    let origin = Origin::from_random(7);
    for number in 0..total {
        let key = key(number);
        let version = Version::new(WallTime::from_ms(START_MS - total + number), 0);
        let stamp = Stamp { time: version.wall(), counter: 0, writer: [3; 16] };
        let register = Register::new(&key, stamp, Dot { origin, version }, [5; 40].as_slice().into());
        batch.changes.push((Dot { origin, version }, Some(key.clone())));
        batch.vector.advance(origin, version);
        if lost != Some(number) {
            batch.registers.insert(key, Some(register));
        }
    }
    store.commit(&batch, CommitMode::Synced).expect("memory can be written");
    store
}

fn open(total: u64, now: Now, index: u128, lost: Option<u64>) -> Replica<MemoryStore> {
    let options = ReplicaOptions {
        id: ReplicaId::from_random(index),
        region: "eu".parse().expect("a region"),
        origin: Origin::from_random(100 + index),
        boot_id: None,
        retain_rule: RetainRule { select_removed: retain, tombstone: slot::TOMBSTONE },
        linger: Linger::NONE,
        start_mode: StartMode::Standalone,
        solo_timeout: SOLO_TIMEOUT,
        gc: GcOptions::default(),
    };
    Replica::open(options, store(total, lost), now).expect("memory can be read")
}
