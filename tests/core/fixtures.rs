//! Registers of a title with known times and values, and the options of a replica.

use playmark_core::{
    crdt::{Dot, Origin, Register, RegisterValue, ReplicaId, Slot, Stamp, WallTime},
    playback::{
        CommandContext, Completion, EndReport, ErasurePlanner, Event, Margin, ProfileState, Sample,
        SessionId, TitleState, Write, retain,
        slot::{TOMBSTONE, completed, session, start},
    },
    replica::{INDEX_MEMORY_BYTES, Linger, ReplicaOptions, RetainRule, SOLO_TIMEOUT, StartMode},
};

use crate::generators::title;

pub(crate) const NOW: WallTime = WallTime::from_ms(1_700_000_000_000);
pub(crate) const HOUR_MS: u64 = 3_600_000;

pub(crate) fn id(n: u8) -> SessionId {
    SessionId::from_bytes([n; 16])
}

/// A stamp of the writer `n`.
pub(crate) fn stamp(time: WallTime, n: u8) -> Stamp {
    Stamp { time, counter: 0, writer: [n; 16] }
}

pub(crate) fn stamp_ms(ms: u64, n: u8) -> Stamp {
    stamp(WallTime::from_ms(ms), n)
}

pub(crate) fn register(slot: Slot, stamp: Stamp, value: RegisterValue) -> (Slot, Register) {
    (slot, Register::new(&title().key(slot), stamp, Dot::default(), value))
}

/// The register of a write.
pub(crate) fn written(write: &Write) -> (Slot, Register) {
    register(write.key.slot, write.stamp, write.value.clone())
}

/// The register of session `n`.
pub(crate) fn played(n: u8, ms: u64, sample: &Sample) -> (Slot, Register) {
    register(session(id(n)), stamp_ms(ms, n), sample.encode())
}

/// The register of session `n` near the start of the title.
pub(crate) fn started(n: u8, ms: u64, position_ms: u64) -> (Slot, Register) {
    register(start(id(n)), stamp_ms(ms, n), at(position_ms).encode())
}

/// The register of an end of session `n`.
pub(crate) fn ended(n: u8, ms: u64, is_certain: bool, length_ms: u64) -> (Slot, Register) {
    register(
        completed(id(n)),
        stamp_ms(ms, n),
        Completion { is_certain, length_ms, report: EndReport::Other }.encode(),
    )
}

/// A sample of a playing film.
pub(crate) fn at(position_ms: u64) -> Sample {
    Sample::new(position_ms, Event::Playing)
}

pub(crate) fn title_state(registers: &[(Slot, Register)]) -> TitleState {
    let mut registers = registers.to_vec();
    registers.sort_by_key(|(slot, _)| *slot);
    TitleState::new(registers.into(), ProfileState::default())
}

/// Options of a standalone replica with the real retain rule.
pub(crate) fn replica_options(number: u128) -> ReplicaOptions {
    ReplicaOptions {
        id: ReplicaId::from_random(number),
        region: "eu".parse().unwrap(),
        origin: Origin::from_random(number),
        boot_id: None,
        retain_rule: RetainRule { select_removed: retain, tombstone: TOMBSTONE },
        linger: Linger::NONE,
        start_mode: StartMode::Standalone,
        solo_timeout: SOLO_TIMEOUT,
        index_memory_bytes: INDEX_MEMORY_BYTES,
    }
}

/// A single node that accepts an erasure instead of a command.
pub(crate) fn planner(context: &CommandContext<'_>) -> ErasurePlanner {
    ErasurePlanner { origin: context.origin, now: context.now, margin: Margin::None }
}

/// Erases the title of a command.
pub(crate) fn erase_title(context: &CommandContext<'_>) -> Write {
    planner(context).title_tombstone(context.title, context.state)
}
