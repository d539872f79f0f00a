//! Viewers, their heartbeats and a replica in memory, to measure the pure core.

use playmark_core::{
    crdt::{Now, Origin, ReplicaId, TitleId, WallTime},
    playback::{
        Claims, Heartbeat, Policy, Rights, Sender, SessionId, TitleState, Write, accept, retain, slot,
    },
    replica::{INDEX_MEMORY_BYTES, Linger, Replica, ReplicaOptions, RetainRule, SOLO_TIMEOUT, StartMode},
    store::{CommitMode, MemoryStore, Store},
};

/// A usual heartbeat, as JSON.
pub const HEARTBEAT: &[u8] =
    br#"{"token":"-","seq":7,"elapsed_ms":7000,"sent_elapsed_ms":7010,"position_ms":2467000,
    "duration_ms":7200000,"event":"playing","rate":1.0,"played_ms":6900}"#;

/// Heartbeats per commit on a busy node.
pub const TURN: u32 = 64;

/// The time of all fixtures.
pub const NOW: Now = Now::at_ms(1_700_000_010_000);

/// The title of all fixtures.
pub fn title() -> TitleId {
    TitleId::parse("ada", "metropolis").expect("both are ids")
}

/// The claims of a token for a session of a title.
pub fn claims(title: TitleId, session: u8) -> Claims {
    let opened = WallTime::from_ms(1_700_000_000_000 + u64::from(session));
    let session = SessionId::from_bytes([session; 16]);
    Claims::open(title, session, None, Rights::ALL, &TitleState::default(), opened, &Policy::default())
}

/// The writes of a heartbeat, for a title without registers.
pub fn writes(claims: &Claims, heartbeat: &Heartbeat) -> Vec<Write> {
    let state = TitleState::default();
    let accepted = accept(heartbeat, Sender::Signed(claims), &state, NOW.wall, &Policy::default());
    accepted.expect("it is in order").writes
}

/// An empty replica in memory.
pub fn replica(number: u8) -> Replica<MemoryStore> {
    replica_on(number, MemoryStore::default())
}

/// A replica on an empty store.
pub fn replica_on<S: Store>(number: u8, store: S) -> Replica<S> {
    let retain = RetainRule { select_removed: retain, tombstone: slot::TOMBSTONE };
    let id = ReplicaId::from_random(number.into());
    let origin = Origin::from_random(number.into());
    let start_mode = StartMode::Standalone;
    let solo_timeout = SOLO_TIMEOUT;
    let region = "eu".parse().expect("a region");
    let linger = Linger::NONE;
    let boot_id = None;
    let options = ReplicaOptions {
        id,
        region,
        origin,
        boot_id,
        retain_rule: retain,
        linger,
        start_mode,
        solo_timeout,
        index_memory_bytes: INDEX_MEMORY_BYTES,
    };
    Replica::open(options, store, NOW).expect("memory can be read")
}

/// A replica with a title that has eight sessions, which is the maximum.
pub fn title_with_eight_sessions() -> Replica<MemoryStore> {
    let mut replica = replica(1);
    let heartbeat = Heartbeat::from_json(HEARTBEAT).expect("it is one");
    for session in 0..8 {
        write(&mut replica, &writes(&claims(title(), session), &heartbeat));
    }
    replica.commit(CommitMode::Synced, NOW).expect("memory can be written");
    replica
}

/// Stages writes, and commits them.
pub fn write(replica: &mut Replica<MemoryStore>, writes: &[Write]) {
    for Write { key, stamp, value } in writes {
        replica.write(key, *stamp, value.clone(), NOW).expect("the replica accepts writes");
    }
}
