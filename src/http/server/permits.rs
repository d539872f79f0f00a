//! Permits for the resources that a node holds open. Each viewer gets only a share.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use playmark_core::crdt::ProfileId;

use crate::{
    auth::{RequestAuth, Subject},
    listener::client_network::ClientNetwork,
};

/// The permits that are taken.
#[derive(Debug, Default)]
pub(crate) struct Permits(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    /// The amount held by each viewer with a permit, so at most `total` entries.
    by_viewer: HashMap<Viewer, u32>,
}

/// Whose share a permit counts against.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Viewer {
    /// The subject of a credential for some profiles, whichever of them it uses.
    Subject(Subject),
    /// The profile, if the node does not know the viewer: behind a gateway, or without authentication.
    ///
    /// Each service has its own share, so that a consumer of the change feed never waits for a gateway's viewer.
    Profile { profile: ProfileId, service: Option<Subject> },
    /// The address, if the request has no credential, and its profile is not known yet.
    Address(ClientNetwork),
}

/// A permit, released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    counts: Arc<Mutex<Counts>>,
    viewer: Viewer,
    amount: u32,
}

/// Whose limit was reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Full {
    Viewer,
    Node,
}

impl Viewer {
    /// The viewer behind a request about a profile.
    pub(crate) fn new(auth: &RequestAuth, profile: &ProfileId) -> Self {
        match auth.viewer() {
            Some(subject) => Self::Subject(subject.clone()),
            None => Self::Profile { profile: profile.clone(), service: auth.subject().cloned() },
        }
    }

    /// The viewer behind any request. `None` for a service or a proxy, which acts for many.
    pub(crate) fn of_request(auth: &RequestAuth) -> Option<Self> {
        match auth.subject() {
            Some(_) => auth.viewer().cloned().map(Self::Subject),
            None => auth.network.map(Self::Address),
        }
    }
}

impl Permits {
    /// Takes a permit, unless the viewer or the node has the maximum number. A `viewer_max` of 0 is no limit.
    pub(crate) fn acquire(&self, viewer: Viewer, viewer_max: u32, max: usize) -> Result<Permit, Full> {
        self.acquire_weighted(viewer, 1, viewer_max, max)
    }

    /// Takes a permit that counts `amount` against `viewer_max`. A viewer's only permit may exceed that.
    pub(crate) fn acquire_weighted(
        &self,
        viewer: Viewer,
        amount: u32,
        viewer_max: u32,
        max: usize,
    ) -> Result<Permit, Full> {
        let mut counts = self.0.lock();
        if viewer_max > 0
            && counts.by_viewer.get(&viewer).is_some_and(|count| count.saturating_add(amount) > viewer_max)
        {
            return Err(Full::Viewer);
        }
        if counts.total >= max {
            return Err(Full::Node);
        }
        counts.total += 1;
        *counts.by_viewer.entry(viewer.clone()).or_default() += amount;
        Ok(Permit { counts: Arc::clone(&self.0), viewer, amount })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.total -= 1;
        let count = counts.by_viewer.get_mut(&self.viewer).expect("each permit is counted");
        *count -= self.amount;
        if *count == 0 {
            counts.by_viewer.remove(&self.viewer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewer_without_a_permit_is_forgotten() {
        let permits = Permits::default();
        drop(permits.acquire(Viewer::Subject(Subject::Token("ada".into())), 1, 1).unwrap());
        assert!(permits.0.lock().by_viewer.is_empty());
    }
}
