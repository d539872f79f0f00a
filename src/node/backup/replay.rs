//! Replays erasure logs on a restored store, in two passes:
//!
//! 1. **Blank the time ranges that the backup has not seen.** Logs list the tombstones of a series'
//!    titles, but no blanks. Storing a range would hide its data only until the profile forgets it.
//!    This pass must see each profile's erasures as the backup holds them.
//! 2. **Store every erasure.**
//!
//! Rejected: comparing when a register and an erasure were written. A wrong clock or a second restore
//! changes those times, and later activity would be blanked.

use std::{collections::BTreeMap, io, mem, path::PathBuf, time::Duration};

use playmark_core::{
    cells::CellDescriptor,
    crdt::{Dot, Now, ProfileId, Register, WallTime, WriteResult},
    playback::{PartialErasure, ProfileState, Write},
    replica::{INDEX_MEMORY_BYTES, Linger, Replica, ReplicaOptions, StartMode},
    store::{CommitMode, Read},
};
use playmark_rocks::RocksStore;
use playmark_util::clock::Clock;

use super::{
    erasure_log::{LogLine, visit_lines},
    file_error,
};
use crate::{identity, options::RETAIN_RULE};

/// Number of partial erasures that are collected before their profiles are scanned: at most 50 MB.
const COLLECTED_MAX: usize = 65_536;

/// Number of registers in one read: at most 5 MB.
const READ_MAX: usize = 4_096;

/// A log that a restore applies.
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    /// Erasures that were accepted before this time do not concern the backup.
    pub(super) applies_from: WallTime,
}

/// An incarnation without peers. It does not change whether the store has caught up.
struct Replay {
    replica: Replica<RocksStore>,
    now: Now,
    /// When the backup was made.
    made_at: WallTime,
    /// Partial erasures that the backup has not seen, grouped so that they share a profile's scan.
    collected: BTreeMap<ProfileId, Vec<PartialErasure>>,
    collected_count: usize,
}

/// Applies logged erasures. Returns the number of those that the backup lacked.
pub(super) fn replay(store: RocksStore, made_at: WallTime, logs: &[LogFile]) -> anyhow::Result<usize> {
    let cell = CellDescriptor::read(&store)?;
    let mut replay = Replay::open(store, made_at)?;
    visit_erasures(logs, &cell, |write, dot| replay.collect(write, dot))?;
    replay.remove_collected()?;

    let mut applied = 0;
    visit_erasures(logs, &cell, |write, _| {
        if !replay.holds_partial(&write)? && replay.write(write)? == WriteResult::Stored {
            applied += 1;
        }
        Ok(())
    })?;
    replay.replica.commit(CommitMode::Synced, replay.now)?;
    Ok(applied)
}

/// Visits each erasure that concerns a cell's backup, with its dot if the log gives one.
fn visit_erasures(
    logs: &[LogFile],
    cell: &CellDescriptor,
    mut visit: impl FnMut(Write, Option<Dot>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for log in logs {
        visit_lines(&log.path, |line, _| {
            let LogLine::Erasure { write, accepted_at, dot } = line else { return Ok(()) };
            if accepted_at < log.applies_from || !cell.shards.has_profile(&write.key.title.profile) {
                return Ok(());
            }
            visit(write, dot).map_err(io::Error::other)
        })
        .map_err(file_error(&log.path))?;
    }
    Ok(())
}

impl Replay {
    fn open(mut store: RocksStore, made_at: WallTime) -> anyhow::Result<Self> {
        let now = Clock::start().now();
        let options = ReplicaOptions {
            id: identity::load_replica_id(&mut store)?,
            region: "offline".parse().expect("it is a region's name"),
            origin: identity::new_origin(),
            boot_id: None,
            retain_rule: RETAIN_RULE,
            linger: Linger::NONE,
            start_mode: StartMode::Join,
            solo_timeout: Duration::MAX,
            index_memory_bytes: INDEX_MEMORY_BYTES,
        };
        let replica = Replica::open(options, store, now)?;
        Ok(Self { replica, now, made_at, collected: BTreeMap::new(), collected_count: 0 })
    }

    /// Collects an erasure if it is partial and the backup has not seen it.
    fn collect(&mut self, write: Write, dot: Option<Dot>) -> anyhow::Result<()> {
        let Some(erasure) = decode_partial(&write) else { return Ok(()) };
        // A backup that has seen and forgotten a range may hold later imports into it, which count.
        if dot.is_some_and(|dot| self.replica.vector().covers(dot)) || self.holds_partial(&write)? {
            return Ok(());
        }
        // A series needs no blanks, but can displace an erasure that still hides late reports.
        self.collected.entry(write.key.title.profile).or_default().push(erasure);
        self.collected_count += 1;
        if self.collected_count == COLLECTED_MAX {
            self.remove_collected()?;
        }
        Ok(())
    }

    /// Removes the data that the collected erasures cover.
    fn remove_collected(&mut self) -> anyhow::Result<()> {
        self.collected_count = 0;
        for (profile, missed) in mem::take(&mut self.collected) {
            let backup = self.profile_state(&profile)?;
            let latest = backup.latest_erasure();
            let ranges: Vec<_> =
                missed.iter().filter_map(|it| it.range_in_backup(latest, self.made_at)).collect();
            let mut after = None;
            loop {
                let titles =
                    self.replica.store().titles_with_registers(&profile, after.as_ref(), READ_MAX)?;
                let Some(last) = titles.last() else { break };
                after = Some(last.title.content.clone());
                for found in titles {
                    for write in
                        backup.partial_erasures.remove_restored(&ranges, &found.title, &found.registers)
                    {
                        self.write(write)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether this is a partial erasure that the store holds, in whichever slot its build chose.
    fn holds_partial(&self, write: &Write) -> anyhow::Result<bool> {
        let Some(erasure) = decode_partial(write) else { return Ok(false) };
        Ok(self.profile_state(&write.key.title.profile)?.partial_erasures.contains(&erasure))
    }

    fn profile_state(&self, profile: &ProfileId) -> anyhow::Result<ProfileState> {
        Ok(ProfileState::new(&self.replica.store().title(&profile.profile_entry())?))
    }

    fn write(&mut self, Write { key, stamp, value }: Write) -> anyhow::Result<WriteResult> {
        let result = self.replica.write(&key, stamp, value, self.now)?;
        while self.replica.is_stage_full() || self.replica.is_pruning() {
            self.replica.commit(CommitMode::Buffered, self.now)?;
        }
        Ok(result)
    }
}

fn decode_partial(Write { key, stamp, value }: &Write) -> Option<PartialErasure> {
    PartialErasure::decode(key.slot, &Register::new(key, *stamp, Dot::default(), value.clone()))
}
