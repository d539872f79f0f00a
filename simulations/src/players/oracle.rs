//! Computes the expected resume points from what the viewers really did.

use playmark_core::{
    crdt::{Stamp, TitleId},
    playback::SessionId,
};

use super::{DeliveryState, PlayerSample, PlayerSession, Players};
use crate::time::SimTime;

/// The expected resume point of a title.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ExpectedResumePoint {
    pub(crate) session: SessionId,
    pub(crate) stamp: Stamp,
    pub(crate) position_ms: u64,
    /// Whether this was really the last activity, and the clocks were accurate enough to tell.
    pub(crate) is_certain: bool,
}

/// The greatest sample of a session.
#[derive(Clone, Copy, Debug)]
struct LastActivity {
    /// Whether it counts. Otherwise, it is near the start of the title.
    counts: bool,
    stamp: Stamp,
    session: SessionId,
    position_ms: u64,
    moved_at: SimTime,
}

impl Players {
    /// The resume point of each title that every node must return at rest. `None` if there is none.
    ///
    /// Left out are titles with an erasure, or with a sample that was given up. So are those whose greatest sample is
    /// not synced, if `may_lack_unsynced` says that the title can have lost it.
    ///
    /// `skew_ms` is the maximum difference between two nodes' clocks. `None` if they jumped.
    pub(crate) fn expected(
        &self,
        skew_ms: Option<u64>,
        may_lack_unsynced: impl Fn(&TitleId) -> bool,
    ) -> Vec<(TitleId, Result<Option<ExpectedResumePoint>, String>)> {
        let titles = self.sessions_left.keys().filter(|&title| {
            let may_be_lost = self.ends_unsynced(title) && may_lack_unsynced(title);
            !may_be_lost && !self.erased.contains(title) && !self.has_given_up(title)
        });
        titles.map(|title| (title.clone(), self.expected_resume_point(title, skew_ms))).collect()
    }

    fn has_given_up(&self, title: &TitleId) -> bool {
        self.sessions_of(title)
            .any(|session| session.samples.iter().any(|sample| sample.delivery == DeliveryState::GivenUp))
    }

    /// Whether a session's greatest sample is not synced. It is not always the last
    /// one: a session that was renewed at a node behind the others continues with lower stamps.
    fn ends_unsynced(&self, title: &TitleId) -> bool {
        self.sessions_of(title).any(|session| {
            let latest = stored(session).max_by_key(|sample| session.stamp(sample));
            greatest(session).into_iter().chain(latest).any(|sample| !sample.is_synced())
        })
    }

    fn expected_resume_point(
        &self,
        title: &TitleId,
        skew_ms: Option<u64>,
    ) -> Result<Option<ExpectedResumePoint>, String> {
        let activities: Vec<_> = self.sessions_of(title).filter_map(last_activity).collect();
        let Some(winner) = activities.iter().max_by_key(|activity| (activity.counts, activity.stamp)) else {
            return Ok(None);
        };
        let counting: Vec<_> = activities.iter().filter(|activity| activity.counts).collect();
        let is_certain = match (counting.iter().max_by_key(|activity| activity.moved_at), skew_ms) {
            (Some(last), Some(skew_ms)) => {
                let margin_ms = skew_ms + self.slowest_opening_ms(title) + 2;
                let is_clear = counting.iter().all(|activity| {
                    let distance_ms = last.moved_at.as_ms().abs_diff(activity.moved_at.as_ms());
                    activity.session == last.session || distance_ms > margin_ms
                });
                if is_clear && last.session != winner.session {
                    return Err(format!(
                        "{last:?} was the last activity, but {winner:?} has the greatest stamp"
                    ));
                }
                is_clear
            }
            _ => false,
        };
        let start = self.latest_start(title).filter(|start| start.stamp > winner.stamp);
        let carries_on = start.filter(|start| winner.counts && start.position_ms >= winner.position_ms);
        let LastActivity { session, stamp, position_ms, .. } = carries_on.unwrap_or(*winner);
        Ok(Some(ExpectedResumePoint { session, stamp, position_ms, is_certain }))
    }

    /// The latest stored sample of a title that does not count by itself.
    fn latest_start(&self, title: &TitleId) -> Option<LastActivity> {
        let starts = self.sessions_of(title).flat_map(|session| {
            stored(session).filter(|sample| !counts(sample)).map(|sample| LastActivity::new(session, sample))
        });
        starts.max_by_key(|start| start.stamp)
    }

    /// Maximum time from the request of a token to its anchor.
    fn slowest_opening_ms(&self, title: &TitleId) -> u64 {
        let tokens = self.sessions_of(title).flat_map(|session| &session.tokens);
        tokens.map(|token| token.delay_ms).max().unwrap_or_default()
    }
}

/// The greatest sample of a session, or of those that count. `None` if it has stored no position.
fn greatest(session: &PlayerSession) -> Option<&PlayerSample> {
    stored(session).max_by_key(|sample| (counts(sample), session.stamp(sample)))
}

fn stored(session: &PlayerSession) -> impl Iterator<Item = &PlayerSample> {
    session.samples.iter().filter(|sample| sample.is_chosen() || sample.played_ms >= 3_000)
}

fn counts(sample: &PlayerSample) -> bool {
    sample.is_chosen() || sample.position_ms >= 90_000
}

fn last_activity(session: &PlayerSession) -> Option<LastActivity> {
    Some(LastActivity::new(session, greatest(session)?))
}

impl LastActivity {
    fn new(session: &PlayerSession, sample: &PlayerSample) -> Self {
        Self {
            counts: counts(sample),
            stamp: session.stamp(sample),
            session: session.id,
            position_ms: sample.position_ms,
            moved_at: sample.moved_at,
        }
    }
}
