//! A node: one replica with its disk and clock, run by the real driver.

mod admission;
mod deferral;
mod turn;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use playmark_core::{
    cells::CellDescriptor,
    crdt::{Monotonic, Now, Origin, Region, ReplicaId, Version},
    deferral::Window,
    driver::{Driver, DurabilityLevel, WriteResponse},
    playback::{retain, slot::TOMBSTONE},
    replica::{
        ClockCheck, IndexPurge, Linger, Replica, ReplicaOptions, RetainRule, StartMode, Suspect,
        forget_origin, mark_restored,
    },
    store::{Batch, CommitMode, FailedCommit, Read, Store},
};

use self::{
    deferral::{Deferral, DeferralLog, Promotion},
    turn::{TurnHost, TurnState},
};
use crate::{
    disk::{Disk, NodeStore},
    invariants::{
        CheckMode, Violation,
        acknowledged::Acknowledgements,
        clock_bounds::VersionBounds,
        deferred::Waiting,
        index_complete, no_holes,
        readiness::{self, StartState},
    },
    ledger::{Ledger, WriteRecord},
    network::{Connection, Lane},
    request::{BatchAnswer, Request, Response},
    time::{SimTime, WallClock},
};

const RETAIN_RULE: RetainRule = RetainRule { select_removed: retain, tombstone: TOMBSTONE };

/// Metadata key under which a replica stores that it has caught up.
const CAUGHT_UP_KEY: &str = "caught-up";

/// Metadata key under which a replica stores its origin.
const ORIGIN_KEY: &str = "origin";

/// A machine: its disk and clock, and the process if it runs.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) index: usize,
    pub(crate) id: ReplicaId,
    pub(crate) region: Region,
    /// The other nodes, as its next process will know them.
    pub(crate) members: BTreeSet<ReplicaId>,
    pub(crate) disk: Disk,
    /// The log of deferred heartbeats, beside the store.
    pub(crate) log: DeferralLog,
    /// Memory for deferred heartbeats. `None` if its run has no window.
    pub(crate) table_bytes_max: Option<usize>,
    pub(crate) clock: WallClock,
    /// Round-trip time of its links, as the transport would measure it.
    pub(crate) rtt: Duration,
    pub(crate) acknowledgements: Acknowledgements,
    /// Origins on the current disk, with the greatest version that each assigned and kept.
    /// Versions that it lost and received again do not count, since no clock could know them.
    origins: Vec<(Origin, Version)>,
    /// Number of runs of the machine. A power cut starts another one.
    pub(crate) boots: u128,
    /// Whether an incarnation on the current disk has caught up.
    pub(crate) has_served: bool,
    /// Whether the operator runs `playmark init --force` for it, although it replaces a lost machine.
    pub(crate) is_initialised_again: bool,
    backup: Option<Backup>,
    /// Number of consecutive turns that did nothing and requested another one immediately.
    pub(crate) idle_turns: u32,
    /// Its process is stalled until then.
    pub(crate) stalled_until: SimTime,
    pub(crate) incarnation: Option<Incarnation>,
    check_mode: CheckMode,
}

/// The state that a backup restores.
#[derive(Debug)]
struct Backup {
    disk: Disk,
    log: DeferralLog,
    origins: Vec<(Origin, Version)>,
    has_served: bool,
    /// The memory of the process at the time of the backup.
    incarnation: Option<Incarnation>,
    taken_at: SimTime,
}

/// A running process: one incarnation.
#[derive(Clone, Debug)]
pub(crate) struct Incarnation {
    pub(crate) driver: Driver<NodeStore, Reply>,
    pub(crate) inbox: VecDeque<Input>,
    /// `None` if its run has no window.
    pub(crate) deferral: Option<Deferral>,
    /// When the running sync finishes. `None` between syncs.
    sync_ends_at: Option<Monotonic>,
    /// The purge that is running.
    pub(crate) purge: Option<IndexPurge>,
    /// The current connection to each peer.
    pub(crate) connections: BTreeMap<ReplicaId, Connection>,
    /// Time of the next turn. Events for other turns are stale.
    pub(crate) next_turn: Option<SimTime>,
    pub(crate) started: SimTime,
    pub(crate) start_state: StartState,
    /// Whether it has caught up, as of the last turn.
    pub(crate) is_serving: bool,
    /// The descriptor of its cell, as the driver has published it.
    pub(crate) descriptor: CellDescriptor,
    /// When its memory was last restored, which ended the connections of all clients.
    clients_since: SimTime,
    /// Time that the simulation has skipped since it started.
    pub(crate) skipped: Duration,
    version_bounds: VersionBounds,
    floor: Version,
    /// Both clocks at the last turn.
    last_turn: Now,
}

/// Leads from a write back to its client.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    records: Vec<WriteRecord>,
    /// `None` if no client waits.
    response: Option<Response>,
    /// What the writes must survive, even if the response says less.
    promised: DurabilityLevel,
    requested_at: SimTime,
}

/// An input of a node.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    LinkUp {
        peer: ReplicaId,
        origin: Origin,
        region: Region,
        connection: Connection,
    },
    LinkDown {
        peer: ReplicaId,
        connection: Connection,
    },
    Frame {
        from: ReplicaId,
        connection: Connection,
        bytes: Vec<u8>,
        is_corrupt: bool,
    },
    Request(Request),
    Promotion(Promotion),
    /// A request that has waited for the promotion of its profile.
    Promoted(Request),
    /// What a step of a purge has found.
    Suspects(Vec<Suspect>),
}

/// Random faults and limits of a turn.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct TurnFaults {
    pub(crate) crash: Option<CrashPoint>,
    pub(crate) commit_failure: Option<FailedCommit>,
    pub(crate) sync_fails: bool,
    /// Maximum number of messages that the turn sends.
    pub(crate) transmits_max: usize,
    /// How long before it is due a sync runs.
    pub(crate) syncs_early: Duration,
    /// Duration of a sync that starts in this turn. Other turns run meanwhile.
    pub(crate) sync_duration: Duration,
    pub(crate) window: Window,
    /// Whether the log of deferred heartbeats cannot be written.
    pub(crate) log_fails: bool,
    pub(crate) sweep_fails: bool,
}

/// The step of its turn before which a process crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CrashPoint {
    Commit,
    Responses,
    Transmits,
}

/// A frame to send.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) to: ReplicaId,
    pub(crate) connection: Connection,
    pub(crate) lane: Lane,
    pub(crate) bytes: Vec<u8>,
}

/// External effects of a turn.
#[derive(Default, Debug)]
pub(crate) struct TurnOutcome {
    pub(crate) frames: Vec<Frame>,
    pub(crate) responses: Vec<Response>,
    /// The acknowledgements among them with their details, if clients record a history.
    pub(crate) receipts: Vec<(Response, WriteResponse)>,
    pub(crate) answers: Vec<BatchAnswer>,
    /// The heartbeats that it has acknowledged without a commit.
    pub(crate) deferred: Vec<Waiting>,
    pub(crate) closed: Vec<(ReplicaId, Connection)>,
    pub(crate) has_committed: bool,
    /// Whether the process has ended, by a crash or a failure of its store.
    pub(crate) has_ended: bool,
    /// Time of the next turn according to the replica's timers.
    pub(crate) next_turn: Option<SimTime>,
    /// Whether it sent more than statuses and acknowledgements.
    pub(crate) has_sent_data: bool,
}

impl Node {
    pub(crate) fn new(
        index: usize,
        (id, region): (ReplicaId, Region),
        clock: WallClock,
        check_mode: CheckMode,
    ) -> Self {
        let disk = Disk::default();
        let acknowledgements = Acknowledgements::default();
        Self {
            index,
            id,
            region,
            members: BTreeSet::new(),
            disk,
            log: DeferralLog::default(),
            table_bytes_max: None,
            clock,
            rtt: Duration::ZERO,
            acknowledgements,
            origins: Vec::new(),
            boots: 0,
            has_served: false,
            is_initialised_again: false,
            backup: None,
            idle_turns: 0,
            stalled_until: SimTime::default(),
            incarnation: None,
            check_mode,
        }
    }

    /// Starts a process on the disk.
    pub(crate) fn boot(
        &mut self,
        origin: Origin,
        (linger, index_memory_bytes): (Linger, usize),
        (start_mode, solo_timeout): (StartMode, Duration),
        sync_interval: Duration,
        at: SimTime,
    ) -> Result<(), Violation> {
        let id = self.id;
        let region = self.region.clone();
        let options = ReplicaOptions {
            id,
            region,
            origin,
            boot_id: Some(self.boots),
            retain_rule: RETAIN_RULE,
            linger,
            start_mode,
            solo_timeout,
            index_memory_bytes,
        };
        let was_caught_up = self.caught_up_metadata().is_some_and(|value| !value.is_empty());
        let start_state = StartState { start_mode, was_caught_up, has_served: self.has_served };
        let now = Now { wall: self.clock.read(at), mono: Monotonic::default() };
        let vector = self.disk.image().vector();
        let store = self.disk.open();
        self.check_mode.judge(self.disk.check_recovery())?;
        let mut replica = Replica::open(options, store, now).expect("memory can be read");
        let earlier = self.origins.iter().find(|(origin, _)| *origin == replica.origin());
        let floor = earlier.map_or_default(|(_, last_version)| *last_version);
        let mut version_bounds = VersionBounds::new(floor, vector.get(replica.origin()), now.wall);
        for (_, &version) in &vector {
            version_bounds.observe(version, now.wall);
        }
        replica.handle_members(self.members.clone());
        if self.origins.last().is_none_or(|(last, _)| *last != replica.origin()) {
            self.origins.push((replica.origin(), Version::ZERO));
        }
        self.check_mode.judge(readiness::check_start(start_state, replica.readiness()))?;
        let is_serving = replica.readiness().is_caught_up();
        self.incarnation = Some(Incarnation {
            driver: Driver::new(replica, ClockCheck::default(), sync_interval),
            inbox: VecDeque::new(),
            deferral: self.open_deferral(now.mono),
            sync_ends_at: None,
            purge: None,
            connections: BTreeMap::new(),
            next_turn: None,
            started: at,
            start_state,
            is_serving,
            descriptor: self.disk.image().descriptor(),
            clients_since: at,
            skipped: Duration::ZERO,
            version_bounds,
            floor,
            last_turn: now,
        });
        Ok(())
    }

    fn open_deferral(&self, now: Monotonic) -> Option<Deferral> {
        self.table_bytes_max.map(|bytes_max| Deferral::open(&self.log, bytes_max, now))
    }

    /// Whether its process has deferred heartbeats, and has caught up, so that it will promote them.
    pub(crate) fn has_heartbeats_to_promote(&self) -> bool {
        let Some(incarnation) = &self.incarnation else { return false };
        incarnation.is_serving
            && incarnation.deferral.as_ref().is_some_and(|deferral| !deferral.table.is_empty())
    }

    /// Whether the node has written under more than one origin on its current disk.
    pub(crate) fn has_changed_origin(&self) -> bool {
        self.origins.len() > 1
    }

    fn caught_up_metadata(&self) -> Option<Vec<u8>> {
        self.disk.metadata(CAUGHT_UP_KEY).expect("memory can be read")
    }

    /// The origin that the next process continues, unless the machine was down.
    pub(crate) fn saved_origin(&self) -> Option<Origin> {
        let saved = self.disk.metadata(ORIGIN_KEY).expect("memory can be read")?;
        saved.first_chunk().copied().map(Origin::from_bytes)
    }

    /// Skips some time: all clocks advance, and nothing else happens.
    pub(crate) fn skip_time(&mut self, by: Duration) {
        if !self.clock.is_stopped() {
            self.clock.offset_ms += i64::try_from(by.as_millis()).expect("months fit an i64");
        }
        if let Some(incarnation) = &mut self.incarnation {
            incarnation.skipped += by;
        }
    }

    /// The clocks of this machine, as an incarnation reads them.
    pub(crate) fn now(&self, at: SimTime, incarnation: &Incarnation) -> Now {
        Now { wall: self.clock.read(at), mono: incarnation.monotonic_at(at) }
    }

    /// Number of anti-entropy rounds of the current incarnation that found equal data.
    pub(crate) fn equal_rounds(&self) -> u64 {
        self.incarnation
            .as_ref()
            .map_or(0, |incarnation| incarnation.replica().anti_entropy_stats().equal_rounds)
    }

    pub(crate) fn turn(
        &mut self,
        at: SimTime,
        turn_faults: TurnFaults,
        ledger: &mut Ledger,
    ) -> Result<TurnOutcome, Violation> {
        let Some(incarnation) = &mut self.incarnation else {
            return Ok(TurnOutcome::default());
        };
        let now = Now { wall: self.clock.read(at), mono: incarnation.monotonic_at(at) };
        let last_turn = std::mem::replace(&mut incarnation.last_turn, now);
        let host = TurnHost {
            id: self.id,
            disk: &self.disk,
            log: &mut self.log,
            deferral: incarnation.deferral.as_mut(),
            sync_ends_at: &mut incarnation.sync_ends_at,
            rtt: self.rtt,
            acknowledgements: &mut self.acknowledgements,
            origins: &mut self.origins,
            connections: &mut incarnation.connections,
            descriptor: &mut incarnation.descriptor,
            version_bounds: &mut incarnation.version_bounds,
            ledger,
            check_mode: self.check_mode,
            floor: incarnation.floor,
            clients_since: incarnation.clients_since,
            at,
            now,
            faults: turn_faults,
            state: TurnState::default(),
        };
        let mut outcome = host.run(&mut incarnation.driver, &mut incarnation.inbox, last_turn)?;
        if !outcome.has_ended {
            outcome.next_turn = Some(incarnation.next_turn_at(at));
        }
        Ok(outcome)
    }

    /// Cuts the power. The process ends, and the first `keep` unsynced batches survive.
    pub(crate) fn cut_power(&mut self, keep: usize, ledger: &Ledger) -> Result<usize, Violation> {
        self.incarnation = None;
        self.boots += 1;
        let lost = self.disk.cut_power(keep);
        self.check_mode.judge(self.acknowledgements.handle_power_cut(&self.disk.image()))?;
        self.check_disk(ledger)?;
        Ok(lost)
    }

    /// Copies the disk, including unsynced data, and the memory.
    pub(crate) fn back_up(&mut self, taken_at: SimTime) {
        let disk = self.disk.copy();
        let origins = self.origins.clone();
        let incarnation = self.incarnation.clone();
        let log = self.log.clone();
        self.backup = Some(Backup { disk, log, origins, has_served: self.has_served, incarnation, taken_at });
    }

    /// Restores disk and memory from the backup, as with a virtual machine, and the process
    /// continues. Returns the time that the process does not know about.
    pub(crate) fn restore_with_memory(&mut self, at: SimTime, ledger: &mut Ledger) -> Duration {
        let Some(backup) = self.backup.take() else { return Duration::ZERO };
        let Backup { disk, log, origins, has_served, incarnation, taken_at } = backup;
        let lost_time = at.since(taken_at);
        self.has_served = has_served;
        self.disk.restore(&disk);
        self.log = log;
        self.origins = origins;
        self.acknowledgements = Acknowledgements::default();
        // Also if its process did not run: the next one continues the origin.
        if let Some(origin) = self.saved_origin() {
            ledger.restore(origin, self.disk.image().vector().get(origin));
        }
        self.incarnation = incarnation.map(|mut incarnation| {
            incarnation.started = incarnation.started.plus(lost_time);
            incarnation.clients_since = at;
            incarnation.next_turn = None;
            incarnation.inbox.clear();
            incarnation.deferral = self.open_deferral(incarnation.monotonic_at(at));
            incarnation
        });
        lost_time
    }

    /// Restores the disk from the backup, and boots the machine.
    pub(crate) fn restore_disk(&mut self, ledger: &Ledger) -> Result<(), Violation> {
        if let Some(backup) = &self.backup {
            backup.disk.cut_power(usize::MAX);
            self.boots += 1;
        }
        self.roll_back_disk(ledger)
    }

    /// Restores the disk from the backup. Earlier acknowledgements are no longer binding.
    pub(crate) fn roll_back_disk(&mut self, ledger: &Ledger) -> Result<(), Violation> {
        if let Some(Backup { disk, log, origins, has_served, .. }) = self.backup.take() {
            self.has_served = has_served;
            self.disk.restore(&disk);
            self.log = log;
            self.origins = origins;
            self.acknowledgements = Acknowledgements::default();
        }
        self.check_disk(ledger)
    }

    /// Takes the disk of the backup, for another machine.
    pub(crate) fn take_backup_disk(&mut self) -> Option<Disk> {
        self.backup.take().map(|backup| backup.disk)
    }

    /// Fills the disk of a new machine from a backup, as `playmark restore` does.
    pub(crate) fn restore_as_new_replica(
        &mut self,
        backup: Option<&Disk>,
        ledger: &Ledger,
    ) -> Result<(), Violation> {
        let Some(backup) = backup else { return Ok(()) };
        self.disk.restore(backup);
        let mut batch = Batch::default();
        forget_origin(&mut batch);
        mark_restored(&mut batch);
        self.disk.open().commit(&batch, CommitMode::Synced).expect("memory can be written");
        self.check_disk(ledger)
    }

    /// Replaces this machine by a new one.
    pub(crate) fn replace(&mut self, id: ReplicaId) {
        let new = Self::new(self.index, (id, self.region.clone()), self.clock, self.check_mode);
        *self = Self { rtt: self.rtt, table_bytes_max: self.table_bytes_max, ..new };
    }

    /// Checks a disk that lost its tail, and lowers the versions that its machine can still know.
    fn check_disk(&mut self, ledger: &Ledger) -> Result<(), Violation> {
        let image = self.disk.image();
        let vector = image.vector();
        for (origin, last_version) in &mut self.origins {
            *last_version = (*last_version).min(vector.get(*origin));
        }
        self.check_mode.judge(no_holes::check_all(&image, ledger))?;
        match self.check_mode {
            CheckMode::WhiteBox => index_complete::check_all(&image, ledger),
            CheckMode::BlackBox | CheckMode::Clients => Ok(()),
        }
    }
}

impl Incarnation {
    pub(crate) fn replica(&self) -> &Replica<NodeStore> {
        self.driver.replica()
    }

    /// Takes a step of its purge, or of a new one.
    pub(crate) fn step_purge(&mut self, reads_max: usize) -> Vec<Suspect> {
        let replica = self.driver.replica();
        let purge = self.purge.get_or_insert_with(|| replica.begin_index_purge());
        purge.step(replica.store().reader(), reads_max).expect("memory can be read")
    }

    /// Whether it may have deferred heartbeats, now or later.
    pub(crate) fn may_defer(&self) -> bool {
        self.deferral.as_ref().is_some_and(|deferral| !deferral.table.is_drained())
    }

    /// Converts a time to the replica's monotonic time.
    fn monotonic_at(&self, at: SimTime) -> Monotonic {
        Monotonic::since_start(at.since(self.started) + self.skipped)
    }

    /// When the next turn is due.
    fn next_turn_at(&self, at: SimTime) -> SimTime {
        let mut due = self.driver.next_due();
        if let Some(deferral) = &self.deferral {
            due = due.min(deferral.next_sweep);
        }
        if let Some(sync_ends_at) = self.sync_ends_at {
            due = due.min(sync_ends_at);
        }
        if self.inbox.is_empty() { self.sim_time_at(due).max(at) } else { at }
    }

    /// Converts the replica's monotonic time back.
    fn sim_time_at(&self, mono: Monotonic) -> SimTime {
        self.started.plus(mono.since(Monotonic::since_start(self.skipped)))
    }
}
