//! Scrubs and comparisons read a bounded number of registers and index entries in a turn, however
//! large a shard is.

use super::*;
use playmark_core::{
    replica::Transmit,
    store::{Batch, Store},
};

/// Registers of one profile, and so of one shard.
const REGISTERS: usize = 3_000;

/// Maximum number of reads in a turn: about a millisecond.
const READS_MAX: usize = 1_024;

/// Two replicas that take turns.
struct Pair {
    replicas: [Replica<SharedStore>; 2],
    now: Now,
    drops_parts: bool,
}

impl Pair {
    fn new() -> Self {
        let now = Now::at_ms(1_000);
        let mut replicas = [0, 1].map(|index| {
            let options = options(index, 100 + index as u128);
            Replica::open(options, SharedStore::default(), now).unwrap()
        });
        for (local, remote) in [(0, 1), (1, 0)] {
            let origin = replicas[remote].origin();
            replicas[local].handle_peer_up(id(remote), origin, region(), now);
        }
        Self { replicas, now, drops_parts: false }
    }

    fn write(&mut self, index: usize, number: usize, time: u64) {
        self.replicas[index].write(&film_key(number), stamp(time), b"here"[..].into(), self.now).unwrap();
    }

    /// Runs a turn of each replica every 10 ms, and `before` each time.
    fn advance_time(&mut self, time: Duration, mut before: impl FnMut(&mut Self, usize)) {
        let turns = usize::try_from(time.as_millis() / 10).unwrap();
        for turn in 0..turns {
            self.now.wall = self.now.wall.plus_ms(10);
            self.now.mono = self.now.mono.plus(Duration::from_millis(10));
            before(self, turn);
            self.run_turn(0);
            self.run_turn(1);
        }
    }

    fn run_turn(&mut self, index: usize) {
        let now = self.now;
        let replica = &mut self.replicas[index];
        replica.handle_timeout(now);
        replica.commit(CommitMode::Buffered, now).unwrap();
        let mut sent = Vec::new();
        let mut reads = 0;
        loop {
            replica.store().reads.set(0);
            let transmit = replica.poll_transmit(now).unwrap();
            if !matches!(transmit, Some(Transmit { message: Message::Part(_), .. })) {
                reads += replica.store().reads.get();
            }
            let Some(Transmit { message, .. }) = transmit else { break };
            sent.push(message);
        }
        assert!(reads <= READS_MAX, "{reads} reads in a turn");
        for message in sent {
            if !(self.drops_parts && matches!(message, Message::Part(_))) {
                self.replicas[1 - index].handle_message(id(index), message, now).unwrap();
            }
        }
    }

    fn registers(&self) -> [usize; 2] {
        [0, 1].map(|index| self.replicas[index].store().memory().registers().count())
    }

    fn differences(&self) -> [(u64, u64); 2] {
        [0, 1].map(|index| {
            let stats = self.replicas[index].anti_entropy_stats();
            (stats.mismatches, stats.scrub_errors)
        })
    }
}

fn film_key(number: usize) -> Key {
    TitleId::parse("ada", &format!("film {number}")).unwrap().key(slot(1))
}

fn converged_pair() -> Pair {
    let mut pair = Pair::new();
    (0..REGISTERS).for_each(|number| pair.write(0, number, 10));
    pair.advance_time(Duration::from_secs(5), |_, _| ());
    assert_eq!(pair.registers(), [REGISTERS; 2]);
    pair
}

#[test]
#[ignore = "slow"]
fn scrub_over_many_turns_includes_concurrent_writes() {
    let mut pair = converged_pair();
    pair.advance_time(Duration::from_secs(20), |pair, turn| {
        pair.write(turn % 2, turn * 7_919 % (REGISTERS + 500), 20 + turn as u64);
    });
    assert_eq!(pair.differences(), [(0, 0); 2], "there is no false alarm");
    assert!(pair.replicas[0].anti_entropy_stats().rounds > 0);
}

#[test]
#[ignore = "slow"]
fn many_lost_registers_of_one_shard_are_restored() {
    for index in [0, 1] {
        let mut pair = converged_pair();
        let mut batch = Batch::default();
        for number in (0..REGISTERS).step_by(2) {
            batch.registers.insert(film_key(number), None);
        }
        pair.replicas[index].store().memory_mut().commit(&batch, CommitMode::Synced).unwrap();
        pair.advance_time(Duration::from_mins(1), |_, _| ());
        assert_eq!(pair.registers(), [REGISTERS; 2], "after {index} had lost some");
    }
}

#[test]
#[ignore = "slow"]
fn writes_in_flight_are_read_over_many_turns() {
    let mut pair = converged_pair();
    pair.drops_parts = true;
    (0..REGISTERS).for_each(|number| pair.write(0, number, 20));
    let rounds = pair.replicas[0].anti_entropy_stats().rounds;
    pair.advance_time(Duration::from_secs(40), |_, _| ());
    assert!(pair.replicas[0].anti_entropy_stats().rounds > rounds);
    pair.drops_parts = false;
    pair.advance_time(Duration::from_secs(5), |_, _| ());
    assert_eq!(pair.differences(), [(0, 0); 2], "there is no false alarm");
}
