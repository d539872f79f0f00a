//! Known bugs that the simulator can plant, to prove that it finds them.
//!
//! The core has none of them. `simulations/planted` adds `core.patch` to a copy of it.

use std::{cell::Cell, env};

use strum::{EnumString, VariantArray};

/// A bug that this project or another one has had.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, EnumString, VariantArray)]
#[strum(ascii_case_insensitive)]
pub enum Bug {
    /// Every node subscribes to other regions itself, not through its region's bridgehead.
    BridgeheadBypassed,
    /// A replica merges a part after a gap, and advances its vector past the gap.
    VectorPastGap,
    /// The vector advances with the first part of a span, not with the last.
    VectorAdvancesOnFirstPart,
    /// Versions of other replicas do not advance the clock.
    ClockNotMerged,
    /// A new incarnation starts its clock from system time, not above the last version of its origin.
    ClockFloorIgnored,
    /// Of two values with equal stamps, the first to arrive wins.
    TiesByArrival,
    /// A replica sends staged changes before it commits them.
    SentBeforeCommit,
    /// A feed sends a filtered entry only with registers of the entry's origin.
    OverwrittenSkipped,
    /// A feed skips an entry if its register was pruned.
    PrunedSkipped,
    /// A feed omits a title's registers below the last entry that it has sent.
    FilteredByProgress,
    /// A feed omits what a peer covered during an earlier link.
    VectorSurvivesLink,
    /// A title's uncovered registers get an entry only if they are of the span's origin.
    OtherOriginsNotLogged,
    /// A title is reissued only if it still has the register with its entry's dot.
    OnlyLatestWriteReissued,
    /// No replica feeds origins that have ended, so lost writes are never recovered.
    OldOriginsNotFed,
    /// A replica logs a received write only if the merge changed something.
    OnlyChangesLogged,
    /// A feed omits a register that is written again while its span is being sent.
    RewrittenRegisterOmitted,
    /// A replica continues an unfinished span with another sender.
    SpanResumedAtOtherSender,
    /// An overwritten entry is deleted although the vector does not cover its successor yet.
    EntryDroppedAboveVector,
    /// An entry is deleted because another origin has overwritten its register.
    ForeignEntryDropped,
    /// A replica forgets an entry if another origin overwrites its register, and so never removes it.
    DisplacedEntryForgotten,
    /// A tombstone that precedes a pruned title in a part counts as the key of that index entry.
    TombstoneTakenForEntry,
    /// A purge removes a filtered entry whose own write was pruned or overwritten.
    PrunedEntriesPurged,
    /// An index entry gets the day of its version, not that of its write's stamp.
    DayFromVersion,
    /// A replica continues to write under the same origin after a failed commit.
    WritesAfterFailedCommit,
    /// A replica merges registers without verifying their checksums.
    CorruptRegisterMerged,
    /// An acknowledgement reports committed writes as synced.
    UnsyncedReportedAsSynced,
    /// A finished sync answers clients whose writes were committed after it began.
    LateCommitAcknowledged,
    /// A finished sync tells peers about writes that were committed after it began.
    LateCommitReportedAsSynced,
    /// A relay re-encodes values and drops fields that it does not know.
    UnknownFieldsDropped,
    /// A feed that is busy with one origin counts as stalled for another.
    BusyFeedCountsAsStalled,
    /// A replica does not log uncovered writes, so peers never get those that the writer lost.
    UncoveredWritesNotLogged,
    /// A new incarnation does not know which origins have uncovered writes.
    UncoveredOriginsNotSaved,
    /// A replica trusts what a peer had synced before it reconnected.
    StaleSyncedVectorTrusted,
    /// A new or later tombstone does not delete the registers in its scope.
    TombstoneDeletesNothing,
    /// A replica merges registers that a profile's tombstone has deleted.
    ProfileTombstoneIgnored,
    /// A feed omits the profile's tombstone for an entry that the tombstone has deleted.
    ProfileTombstoneNotSent,
    /// A title stores more registers than it may keep.
    TitleNotPruned,
    /// A session's timeline starts at the node's system time, even below stamps that were shown.
    AnchorFromSystemClock,
    /// A heartbeat without movement has a new time, not the time of the last movement.
    NewStampWithoutMovement,
    /// A node raises the stamps of old heartbeats to its own time.
    StampClampedToNow,
    /// Players send queued samples with their newest token.
    NewestTokenOnOldSamples,
    /// A node acknowledges writes before it commits them.
    AcknowledgedBeforeCommit,
    /// Admission decides that a pause needs no sync.
    PauseNotSynced,
    /// A feed has more parts in flight than its window allows.
    WindowIgnored,
    /// A feed never sends the rest of a pruned title again, even if the title has changed.
    PrunedTitleSentOnce,
    /// Each new subscription starts with a full window, even if parts are still in flight.
    WindowStartsAtMaximum,
    /// Coalescing keeps only the greatest write of a session, even if the slots differ.
    CoalescedAcrossSlots,
    /// A new replica serves requests immediately, even if peers have more data.
    ServesWhileEmpty,
    /// A replica catches up with a peer that has not caught up itself.
    CaughtUpWithStalePeer,
    /// A power cut can erase the record that a replica has caught up.
    CaughtUpRecordNotSynced,
    /// A replica considers itself caught up once it holds the peer's own writes.
    CaughtUpWithOneOrigin,
    /// Bootstrap copies titles from donors that lack writes of the copied index.
    BootstrapFromStaleDonor,
    /// The vector covers a span although the copied index lacks some of its entries.
    IncompleteIndexTrusted,
    /// Anti-entropy compares shards that have writes in flight.
    InFlightShardsCompared,
    /// Digests still include registers that were pruned.
    DigestsIncludePruned,
    /// A write is acknowledged but not stored if its stamp and its version are months apart.
    AcknowledgedUnstored,
    /// A replica ignores a peer that claims later writes of its origin than it has written.
    ForkClaimIgnored,
    /// A replica ignores that its system clock jumps ahead, as after restoring a virtual machine.
    ClockJumpIgnored,
    /// A replica writes under the origin of its last process before any member has confirmed it.
    RollbackUnnoticed,
    /// One member is enough to confirm the origin of the last process.
    OriginConfirmedByOnePeer,
    /// A removed replica is no member even if it connects, so its writes never arrive.
    RemovalIsFinal,
    /// A single peer with a different clock is enough to consider the local clock wrong.
    SinglePeerClockTrusted,
    /// Two peers whose clocks agree are not enough to consider the local clock wrong.
    TwoPeerClocksIgnored,
    /// A node forgets what its journal has before it is in the tables.
    JournalRemovedEarly,
    /// The journal does not record the titles from which a commit deletes.
    DeletionNotRecorded,
    /// A scan returns what the tables have, although memory has something newer.
    ScanWithoutMemory,
    /// A session that has an entry stays deferred, even if another device has written its title since.
    ContinuationRemembered,
    /// A promotion writes a position whose register was erased.
    PromotionCreatesRegister,
    /// A promotion removes the entry of its session, even if a later heartbeat has replaced it.
    ChangedEntryRemoved,
    /// A file of the log is deleted before all of its entries were due.
    LogDeletedEarly,
    /// A heartbeat that is a whole window ahead still waits for a later one.
    FullWindowNotDue,
    /// A node acknowledges a heartbeat for which its table has no room, and does not write it.
    FullTableDropsHeartbeat,
    /// A cell whose shards begin at 0 takes every profile for its own.
    FirstCellHasAllProfiles,
    /// A node serves with a layout that gives its cell other shards.
    OtherShardsAccepted,
    /// A node of a filling cell serves with a layout that lacks the old cell.
    MissingPredecessorAccepted,
    /// The driver answers the writes of a commit before it publishes the descriptor of that commit.
    DescriptorPublishedAfterAnswers,
    /// The driver does not publish that a cell with a descriptor is retired.
    RetirementNotPublished,
    /// A filling cell handles the requests of clients itself, even before the switch.
    FillingCellServesClients,
    /// A member without a link counts as drained.
    IsolatedMemberDrained,
    /// A member counts as drained by a vector from before the descriptor.
    DrainedByOldVector,
    /// A member counts as drained although its vector does not cover all of its registers.
    DrainedWithUncoveredWrites,
    /// A member counts as drained although it has no layout.
    DrainedWithoutLayout,
    /// A member counts as drained although it still has deferred heartbeats.
    DrainedWithDeferredHeartbeats,
    /// New cells serve without the last pass.
    LastPassSkipped,
    /// New cells serve before all of their nodes have the copy.
    ServesBeforeCopyArrives,
    /// The copy of a cell leaves out tombstones.
    TombstonesNotCopied,
    /// A node forwards a request again that has reached a filling cell too early.
    MisroutedRequestForwarded,
    /// Resharding waits until all new nodes have writes that a power cut can lose.
    UnsyncedWritesAwaited,
    /// A node starts with the backup of another cell.
    ForeignDataOpened,
    /// Resharding does not name the nodes that an old cell has given up.
    GivenUpMembersIgnored,
    /// Resharding copies nothing into cells that already serve.
    LateWritesNotCopied,
}

impl Bug {
    /// All bugs.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Whether only a service of several cells shows it. These bugs are the last of the list.
    pub fn needs_cells(self) -> bool {
        self >= Self::FirstCellHasAllProfiles
    }
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = Cell::new(bug_of_process());
}

/// The bug that `PLANTED_BUG` names. It is planted in all threads of a node.
#[expect(clippy::disallowed_methods, reason = "only copies of the node with planted bugs read this variable")]
fn bug_of_process() -> Option<Bug> {
    let name = env::var("PLANTED_BUG").ok()?;
    Some(name.parse().expect("PLANTED_BUG names a bug"))
}

/// Plants a bug in this thread, or removes it (`None`).
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Returns whether a bug is planted in this thread.
pub fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}
