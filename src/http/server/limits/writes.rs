//! Limits what a viewer writes, however it arrives.
//!
//! An *item* is a heartbeat, a command, an erasure, an offline session or an imported row. It counts for its profile,
//! because a session token names no subject. It also counts for the subject of a viewer's credential, so that all
//! profiles of an account share one rate.

use std::{collections::BTreeMap, time::Duration};

use playmark_core::crdt::ProfileId;
use playmark_node::WorkMeter;

use super::limiter::{Burst, Key, Limiter, Periods};
use crate::{auth::RequestAuth, problems::Problem};

/// Items that a viewer may write in a window, for each request of `limits.subject_requests_per_s`: by default
/// 30 a second. A player sends one a second, and each can leave about 180 bytes on every node's disk.
const ITEMS_PER_REQUEST: u32 = 3;

/// The default burst is 6,000 items, which fits a full offline queue of the SDK.
const PERIODS: Periods = Periods { window: Duration::from_secs(10), burst: Duration::from_secs(200) };

/// The per-viewer write limit. The default is unlimited.
#[derive(Debug, Default)]
pub(crate) struct WriteLimit(Option<Limiter>);

/// The items of one request. They are in flight until this is dropped.
///
/// The decision on a viewer's first item applies to all that follow, so a player's request is never
/// partially admitted.
#[must_use]
pub(crate) struct AdmittedItems<'a> {
    limiter: Option<&'a Limiter>,
    auth: &'a RequestAuth,
    /// The number of items of each profile or subject, or why it may write none.
    decisions: BTreeMap<Key, Result<usize, Box<Problem>>>,
}

impl WriteLimit {
    pub(super) fn new(requests_per_s: u32) -> Self {
        let limiter = Limiter::new("writes", requests_per_s.saturating_mul(ITEMS_PER_REQUEST), "item");
        Self(limiter.map(|limiter| limiter.with_periods(PERIODS)))
    }

    /// Begins a request whose items can belong to several profiles.
    pub(crate) fn begin<'a>(&'a self, auth: &'a RequestAuth) -> AdmittedItems<'a> {
        AdmittedItems { limiter: self.0.as_ref(), auth, decisions: BTreeMap::new() }
    }

    /// Admits a request that writes `items` items to one profile.
    pub(crate) fn admit<'a>(
        &'a self,
        auth: &'a RequestAuth,
        profile: &ProfileId,
        items: usize,
    ) -> Result<AdmittedItems<'a>, Problem> {
        let mut admitted = self.begin(auth);
        admitted.add(profile, items, Burst::Full)?;
        Ok(admitted)
    }
}

impl WorkMeter for WriteLimit {
    fn charge(&self, profile: &ProfileId, items: usize) {
        if let Some(limiter) = &self.0 {
            limiter.charge(limiter.key(profile), items);
        }
    }
}

impl AdmittedItems<'_> {
    /// Counts items, unless their viewer is over the limit. The caller has verified that they may write the profile.
    pub(crate) fn add(&mut self, profile: &ProfileId, items: usize, burst: Burst) -> Result<(), Problem> {
        let Some(limiter) = self.limiter.filter(|_| items > 0) else { return Ok(()) };
        // A gateway may pass on one viewer's credential with the session tokens of many.
        let subject = self.auth.viewer().filter(|_| self.auth.may_access(profile));
        let keys = [Some(limiter.key(profile)), subject.map(|subject| limiter.key(subject))];
        for &key in keys.iter().flatten() {
            let decide = || limiter.check(key, burst).map(|()| 0).map_err(Box::new);
            if let Err(problem) = self.decisions.entry(key).or_insert_with(decide) {
                return Err(Problem::clone(problem));
            }
        }
        for key in keys.iter().flatten() {
            if let Some(Ok(count)) = self.decisions.get_mut(key) {
                *count += items;
                limiter.begin(*key, items);
            }
        }
        Ok(())
    }
}

impl Drop for AdmittedItems<'_> {
    fn drop(&mut self) {
        for (key, decision) in &self.decisions {
            if let (Some(limiter), Ok(items)) = (self.limiter, decision) {
                limiter.end(*key, *items);
            }
        }
    }
}
