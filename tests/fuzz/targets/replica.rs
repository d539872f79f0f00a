//! A replica whose peer sends anything. It rejects a message without a change, or stays able to write,
//! send, restart and read all titles.

use std::time::Duration;

use playmark_core::{
    crdt::{EntryKey, Now, Origin, Register, ReplicaId, Stamp, TitleId},
    playback::{Event, Sample, SessionId, retain, slot},
    replica::{
        HandleError, INDEX_MEMORY_BYTES, Item, Linger, Message, Replica, ReplicaOptions, RetainRule,
        SOLO_TIMEOUT, StartMode, wire,
    },
    store::{CommitMode, MemoryStore, Read},
};

use crate::titles::check_title;

/// A turn sends far less. Beyond it, the replica would send forever.
const TRANSMITS_MAX: usize = 1_000;

/// This bit of a length asks for valid checksums in the message, which no fuzzer could guess.
const HAS_VALID_CHECKSUMS: u16 = 1 << 15;

const IN_MEMORY: &str = "memory does not fail";

/// Each message follows its length, a big-endian `u16`.
pub(crate) fn check(input: &[u8]) {
    let mut victim = Victim::start();
    let mut rest = input;
    while let Some((prefix, after)) = rest.split_first_chunk() {
        let prefix = u16::from_be_bytes(*prefix);
        let length = usize::from(prefix & !HAS_VALID_CHECKSUMS).min(after.len());
        let (bytes, after) = after.split_at(length);
        rest = after;
        if let Ok(mut message) = wire::decode(bytes) {
            if prefix & HAS_VALID_CHECKSUMS != 0 {
                correct_checksums(&mut message);
            }
            victim.receive(message);
        }
        victim.run_turn();
    }
    victim.check_at_end();
}

struct Victim {
    replica: Replica<MemoryStore>,
    now: Now,
    last_origin: u128,
}

impl Victim {
    fn start() -> Self {
        let now = Now::at_ms(1_700_000_000_000);
        let replica = Replica::open(options(1), MemoryStore::default(), now).expect(IN_MEMORY);
        let mut victim = Self { replica, now, last_origin: 1 };
        victim.write();
        victim.run_turn();
        victim.link();
        victim.run_turn();
        victim
    }

    fn link(&mut self) {
        let region = "us".parse().expect("a region");
        self.replica.handle_peer_up(ReplicaId::from_random(9), Origin::from_random(9), region, self.now);
    }

    fn receive(&mut self, message: Message) {
        let before = self.content();
        match self.replica.handle_message(ReplicaId::from_random(9), message, self.now) {
            Ok(()) => {}
            Err(HandleError::InvalidMessage(_)) => {
                self.replica.commit(CommitMode::Buffered, self.now).expect(IN_MEMORY);
                assert_eq!(self.content(), before, "a rejected message has changed something");
                self.link();
            }
            Err(HandleError::Forked(_)) => {
                self.last_origin += 1;
                self.replica.start_origin(Origin::from_random(self.last_origin), self.now);
                self.link();
            }
            Err(HandleError::Store(error)) => panic!("{error}"),
        }
    }

    /// The version vector, and the checksums of all registers.
    fn content(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let checksums: Vec<_> =
            self.replica.store().registers().map(|(_, register)| register.checksum).collect();
        (self.replica.vector().clone(), checksums)
    }

    fn run_turn(&mut self) {
        let step = Duration::from_millis(250);
        self.now = Now { wall: self.now.wall.plus_ms(250), mono: self.now.mono.plus(step) };
        self.replica.handle_timeout(self.now);
        self.replica.commit(CommitMode::Synced, self.now).expect(IN_MEMORY);
        for _ in 0..TRANSMITS_MAX {
            let Some(transmit) = self.replica.poll_transmit(self.now).expect(IN_MEMORY) else { return };
            let bytes = wire::encode(&transmit.message);
            assert!(wire::fragment::split(bytes).is_some(), "a message is too long to send");
        }
        panic!("the replica sends without an end");
    }

    fn write(&mut self) {
        let session = SessionId::from_bytes([1; 16]);
        let stamp = Stamp { time: self.now.wall, counter: 0, writer: *session.as_bytes() };
        let value = Sample::new(61_000, Event::Playing).encode();
        let key = title().key(slot::session(session));
        self.replica.write(&key, stamp, value, self.now).expect("the incarnation is running");
    }

    fn check_at_end(mut self) {
        self.write();
        self.run_turn();
        let mut titles = Vec::new();
        let visited = self.replica.store().visit_titles(0..playmark_core::crdt::SHARDS, None, &mut |title| {
            titles.push(title);
            std::ops::ControlFlow::Continue(())
        });
        visited.expect(IN_MEMORY);
        for title in titles {
            check_title(&title.title, title.registers.into());
        }
        let store = self.replica.store().clone();
        Replica::open(options(self.last_origin + 1), store, self.now).expect("it starts again");
    }
}

fn title() -> TitleId {
    TitleId::parse("ann", "film").expect("both are ids")
}

fn options(origin: u128) -> ReplicaOptions {
    ReplicaOptions {
        id: ReplicaId::from_random(1),
        region: "eu".parse().expect("a region"),
        origin: Origin::from_random(origin),
        boot_id: None,
        retain_rule: RetainRule { select_removed: retain, tombstone: slot::TOMBSTONE },
        linger: Linger::NONE,
        start_mode: StartMode::Standalone,
        solo_timeout: SOLO_TIMEOUT,
        index_memory_bytes: INDEX_MEMORY_BYTES,
    }
}

fn correct_checksums(message: &mut Message) {
    let items: &mut [Item] = match message {
        Message::Part(part) => &mut part.delta.items,
        Message::Chunk(chunk) => &mut chunk.items,
        Message::Status(_)
        | Message::Subscribe(_)
        | Message::Ack(_)
        | Message::Comparison(_)
        | Message::ChunkRequest(_) => return,
    };
    for Item { key: EntryKey { title, .. }, registers, .. } in items {
        for (slot, register) in registers {
            let Register { stamp, dot, value, .. } = register.clone();
            *register = Register::new(&title.key(*slot), stamp, dot, value);
        }
    }
}
