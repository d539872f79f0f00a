//! Prevents and detects forks: two runs that write different things under one origin.
//!
//! # A disk that was rolled back
//!
//! A replica cannot tell from its disk whether that is an old snapshot. Suppose that the snapshot ends
//! at version 10, and peers hold writes up to 20. If the replica now wrote version 30, its vector would
//! cover 11 to 20. It would never request them, and no peer could notice, because none claims more
//! than 30.
//!
//! After a start, the origin is therefore *in doubt* until every other member has reported its
//! vector. If a member claims more than the disk has, or the replica must write while one is still
//! silent, it continues under a new origin. The old one is then like any other, and peers feed what
//! it lacks. One member is not enough, because the later writes may have reached only another one.
//!
//! # A machine that was restored with its memory
//!
//! Such a process does not start again. It continues under the old origin, although peers already hold
//! later writes of it. Feeds would then skip writes of both runs. Two comparisons detect it:
//!
//! - A peer claims a later version of this origin than this replica has written.
//! - The system clock jumped ahead of the monotonic clock. A restored machine corrects its clock
//!   this way. Its new versions are then greater than all that peers hold, and the first comparison
//!   would find nothing.
//!
//! In either case, the replica continues under a new origin. It also reissues all writes under the
//! old one that no peer has confirmed, and peers feed it what the other run wrote later.
//!
//! A clock step by a time service looks the same. That costs an entry in the version vector, and
//! another copy of the writes that no peer has confirmed.
//!
//! Two copies of a directory can also run side by side, and the first may find out only at its next start. So
//! a replica saves how far its peers have confirmed its writes.
//!
//! The two runs may have written at the same time by their clocks, in the first seconds after the
//! snapshot. Version vectors cannot tell those writes apart. Anti-entropy repairs them, and also
//! forks that stay undetected.
//!
//! # Rejected alternatives
//!
//! - Checking each claim against a list of recent commits: it costs a search per message, and
//!   misses more forks.
//! - Rolling the vector back: the change index cannot follow, so peers could miss keys.
//! - A write count in each version: it enlarges every index entry.
//! - The hypervisor's generation ID: it is not available everywhere.

use std::{collections::BTreeSet, time::Duration};

use crate::{
    crdt::{Dot, Monotonic, Now, Origin, ReplicaId, Span, Version, decode, encode},
    replica::{Message, core::Core},
    store::StoreError,
};

/// Metadata key: the writes of forked origins that must be reissued, as a list of spans.
const UNCONFIRMED_KEY: &str = "fork-unconfirmed";

/// Metadata key: a write up to which a peer has confirmed the current origin.
const CONFIRMED_KEY: &str = "origin-confirmed";

/// Interval at which the confirmed version is saved, measured by the versions' timestamps. A fork
/// may reissue that much more.
const CONFIRMED_INTERVAL_MS: u64 = 1_000;

/// Format version of the values under [`UNCONFIRMED_KEY`] and [`CONFIRMED_KEY`].
const FORMAT: u8 = 1;

/// Maximum number of writes that are reissued in one turn. The rest follows in the next turns.
const REISSUED_PER_TURN_MAX: usize = 512;

/// A jump of the system clock is a sign of a restored machine if it is longer than this.
///
/// Time services correct smaller differences gradually.
pub const CLOCK_JUMP_MIN: Duration = Duration::from_secs(2);

/// Another process may have written under the origin of this replica.
///
/// Continue with [`Replica::start_origin`](crate::replica::Replica::start_origin).
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ForkDetected {
    /// A peer holds writes that this process never made.
    #[error(
        "{peer} holds this replica's writes up to {claimed}, but it only wrote up to {written}: the machine \
         was restored to an earlier state or is running twice"
    )]
    ByPeer {
        /// The peer.
        peer: ReplicaId,
        /// The version up to which it holds writes.
        claimed: Version,
        /// The last version that this replica has written.
        written: Version,
    },
    /// The system clock jumped ahead.
    #[error("the system clock jumped ahead by {} ms: the machine may have been restored to an earlier state", by.as_millis())]
    ByClock {
        /// The length of the jump.
        by: Duration,
    },
    /// The replica must write, but some members have not reported since its start.
    #[error(
        "{silent} of the other members have not reported since startup and may hold writes missing from this disk"
    )]
    Unverified {
        /// Number of these members.
        silent: usize,
    },
}

/// Detects forks, and reissues the writes that peers may have missed because of one.
#[derive(Debug, Clone)]
pub(in crate::replica) struct ForkDetector {
    /// The greatest version of the current origin that a peer holds. If none ever has, the one that was stored
    /// when the process started. Another run can differ only in later writes.
    confirmed: Version,
    /// Whether a peer has said how far it holds this origin.
    has_claim: bool,
    /// The value of `confirmed` that this process has saved for the current origin.
    saved: Option<Version>,
    last_checked: Now,
    /// Writes of forked origins that must be reissued.
    unconfirmed: Vec<Span>,
    /// The members that must still report before this replica may write under the origin of an earlier
    /// process. `None` if the origin is new.
    silent_members: Option<BTreeSet<ReplicaId>>,
}

impl ForkDetector {
    /// `new_origin` is the one that the replica uses unless it continues its last one.
    pub(in crate::replica) fn open(core: &Core, new_origin: Origin, now: Now) -> Result<Self, StoreError> {
        let mut unconfirmed = Vec::new();
        if let Some(saved) = core.store.reader().metadata(UNCONFIRMED_KEY)? {
            unconfirmed = decode(FORMAT, &saved).map_err(|error| StoreError::CannotDecode {
                kind: "list of unconfirmed writes".into(),
                error: error.to_string(),
            })?;
        }
        let origin = core.options.origin;
        let saved = core.store.reader().metadata(CONFIRMED_KEY)?;
        let saved = saved.and_then(|bytes| decode::<Dot>(FORMAT, &bytes).ok());
        let stored = core.vector().get(origin);
        Ok(Self {
            confirmed: saved.filter(|dot| dot.origin == origin).map_or(stored, |dot| dot.version.min(stored)),
            has_claim: false,
            saved: None,
            last_checked: now,
            unconfirmed,
            silent_members: (origin != new_origin).then(BTreeSet::new),
        })
    }

    /// Sets the members that may hold later writes of a continued origin.
    pub(in crate::replica) fn handle_members(&mut self, members: &BTreeSet<ReplicaId>) {
        if let Some(silent) = &mut self.silent_members {
            silent.clone_from(members);
        }
    }

    /// Returns why the replica must not write under its origin, if that is still in doubt.
    pub(in crate::replica) fn doubt(&self) -> Option<ForkDetected> {
        let silent = self.silent_members.as_ref().map_or(0, BTreeSet::len);
        (silent > 0).then_some(ForkDetected::Unverified { silent })
    }

    /// How far the system clock has run ahead of the monotonic clock since the last call.
    fn clock_jump(&mut self, now: Now) -> Duration {
        let last = std::mem::replace(&mut self.last_checked, now);
        Duration::from_millis(now.wall.ms_since(last.wall)).saturating_sub(now.mono.since(last.mono))
    }

    /// Returns whether the system clock has jumped ahead since the last call.
    pub(in crate::replica) fn check_clock(&mut self, now: Now) -> Option<ForkDetected> {
        let by = self.clock_jump(now);
        if by <= CLOCK_JUMP_MIN {
            return None;
        }
        Some(ForkDetected::ByClock { by })
    }

    /// Returns whether a peer claims writes of this replica that it has not made.
    pub(in crate::replica) fn check_claim(
        &mut self,
        core: &Core,
        peer: ReplicaId,
        message: &Message,
    ) -> Option<ForkDetected> {
        let origin = core.options.origin;
        self.has_claim = true;
        let claimed = match message {
            Message::Status(status) => status.vector.get(origin),
            Message::Subscribe(subscribe) => subscribe.after.get(&origin).copied().unwrap_or_default(),
            Message::Ack(ack) => ack.synced.get(origin),
            Message::Part(_) | Message::Comparison(_) | Message::ChunkRequest(_) | Message::Chunk(_) => {
                return None;
            }
        };
        let written = core.vector().get(origin);
        if claimed <= written {
            self.confirmed = self.confirmed.max(claimed);
            // Other messages may leave this origin out.
            if let (Message::Status(_), Some(silent)) = (message, &mut self.silent_members) {
                silent.remove(&peer);
            }
            return None;
        }
        Some(ForkDetected::ByPeer { peer, claimed, written })
    }

    /// Continues under a new origin.
    pub(in crate::replica) fn start_origin(&mut self, core: &mut Core, origin: Origin) {
        let forked = core.options.origin;
        let up_to = core.version(forked);
        if up_to > self.confirmed {
            self.unconfirmed.push(Span { origin: forked, after: self.confirmed, up_to });
            self.save_unconfirmed(core);
        }
        self.confirmed = Version::ZERO;
        self.saved = None;
        self.silent_members = None;
        core.start_origin(origin);
    }

    pub(in crate::replica) fn next_timeout(&self) -> Option<Monotonic> {
        if self.unconfirmed.is_empty() { None } else { Some(Monotonic::default()) }
    }

    /// Reissues some of the unconfirmed writes.
    pub(in crate::replica) fn before_commit(&mut self, core: &mut Core, now: Now) -> Result<(), StoreError> {
        self.save_confirmed(core);
        let Some(span) = self.unconfirmed.last_mut() else { return Ok(()) };
        if core.vector().get(span.origin) < span.up_to {
            // The old origin's last writes reach the change index only with this commit.
            return Ok(());
        }
        let entries = core.store.reader().changes(*span, REISSUED_PER_TURN_MAX)?;
        match entries.last() {
            Some(&(last, _)) if entries.len() == REISSUED_PER_TURN_MAX => span.after = last,
            Some(_) | None => {
                self.unconfirmed.pop();
            }
        }
        let keys: BTreeSet<_> = entries.into_iter().map(|(_, entry)| entry.key).collect();
        for key in &keys {
            core.reissue(key, now)?;
        }
        self.save_unconfirmed(core);
        Ok(())
    }

    fn save_confirmed(&mut self, core: &mut Core) {
        let is_due = self
            .saved
            .is_none_or(|saved| self.confirmed.wall().ms_since(saved.wall()) >= CONFIRMED_INTERVAL_MS);
        // Piggyback on other changes, so that saving never costs an extra commit.
        if self.has_claim && is_due && !core.stage.is_empty() {
            let dot = Dot { origin: core.options.origin, version: self.confirmed };
            core.stage.set_metadata(CONFIRMED_KEY, encode(FORMAT, &dot));
            self.saved = Some(self.confirmed);
        }
    }

    fn save_unconfirmed(&self, core: &mut Core) {
        core.stage.set_metadata(UNCONFIRMED_KEY, encode(FORMAT, &self.unconfirmed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crdt::WallTime;

    #[test]
    fn clock_jump_is_measured_between_two_calls() {
        let mut detector = ForkDetector {
            confirmed: Version::ZERO,
            has_claim: false,
            saved: None,
            last_checked: at(10_000, 0),
            unconfirmed: Vec::new(),
            silent_members: None,
        };
        assert_eq!(detector.clock_jump(at(11_000, 1_000)), Duration::ZERO, "both advance alike");
        assert_eq!(detector.clock_jump(at(71_500, 1_500)), Duration::from_mins(1), "ahead by a minute");
        assert_eq!(detector.clock_jump(at(71_600, 1_600)), Duration::ZERO, "the same jump counts once");
        assert_eq!(detector.clock_jump(at(5_000, 1_700)), Duration::ZERO, "back");
        assert_eq!(detector.clock_jump(at(5_100, 3_601_700)), Duration::ZERO, "the system clock has stopped");
    }

    fn at(wall_ms: u64, mono_ms: u64) -> Now {
        Now { wall: WallTime::from_ms(wall_ms), mono: Monotonic::since_start(Duration::from_millis(mono_ms)) }
    }
}
