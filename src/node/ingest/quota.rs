//! Counts profiles, and refuses the new titles of full ones.
//!
//! Counting reads the whole profile, so a node counts for a random few of the new titles. Once a profile
//! turns out to be large, the node remembers the count, adds each title that it admits, and counts again
//! from time to time to see the writes of its peers.
//!
//! A count runs in a separate task, one at a time per profile. A client cannot cancel the task by
//! disconnecting, and a gateway's batch need not wait for it to finish.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use playmark_core::{
    admission::Usage,
    crdt::{ContentId, ProfileId, Stamp, TitleId},
    playback::{TitleState, Write},
};
use tokio::time::{Instant, timeout_at};

use super::{Ingest, IngestError};
use crate::{Handle, ReadError};

/// Maximum time that a request waits for counts. After that it goes by the last count, if there is one.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Applies the quota to the writes of one request.
#[derive(Debug)]
pub(super) struct TitleQuota<'a> {
    ingest: Ingest<'a>,
    /// What the request adds to each title. No count sees that before the commit.
    added: BTreeMap<ProfileId, BTreeMap<ContentId, Usage>>,
    /// When the request stops waiting. `None` before its first wait.
    deadline: Option<Instant>,
}

impl<'a> TitleQuota<'a> {
    pub(super) const fn new(ingest: Ingest<'a>) -> Self {
        Self { ingest, added: BTreeMap::new(), deadline: None }
    }

    /// Admits writes to a title with this state, unless they add it to a full profile.
    ///
    /// # Errors
    /// The profile is full, or the node cannot read it.
    pub(super) async fn admit(&mut self, writes: &[Write], state: &TitleState) -> Result<(), IngestError> {
        let Ingest { node, quota, large_profiles: large, .. } = self.ingest;
        let added = Usage::added_by(writes, state);
        let Some(write) = writes.last().filter(|_| added != Usage::default()) else { return Ok(()) };
        let TitleId { profile, content } = &write.key.title;
        if self.added.get(profile).is_some_and(|titles| titles.contains_key(content)) {
            return Ok(());
        }
        let latest_erasure = state.profile.latest_erasure();
        let is_current = large.is_current(profile, latest_erasure, node.now().mono);
        if is_current.map_or_else(|| quota.is_sampled(rand::random()), |is_current| !is_current) {
            // Boxed, so that this rare path does not enlarge every request's future.
            Box::pin(self.count(profile, latest_erasure)).await?;
        }
        large.add(profile, added, quota).inspect_err(|_| {
            node.counters().titles_refused.add(1);
            tracing::debug!(target: "audit", profile = profile.as_str(), "profile is full");
        })?;
        self.added.entry(profile.clone()).or_default().insert(content.clone(), added);
        Ok(())
    }

    /// Counts a profile, and remembers it if it is large.
    async fn count(&mut self, profile: &ProfileId, latest_erasure: Option<Stamp>) -> Result<(), ReadError> {
        let Ingest { node, quota, large_profiles: large, .. } = self.ingest;
        let own = self.added.get(profile).into_iter().flat_map(BTreeMap::values);
        let uncommitted = own.fold(Usage::default(), |sum, added| sum + *added);
        let counting = async {
            let lock = large.counting.lock(profile.clone()).await;
            // Another request may have counted meanwhile.
            if large.is_current(profile, latest_erasure, node.now().mono) == Some(true) {
                return Ok(());
            }
            let node = node.clone();
            let large = Arc::clone(large);
            let profile = profile.clone();
            let task = tokio::spawn(async move {
                let _lock = lock;
                let usage = uncommitted + read_usage(&node, &profile).await?;
                if quota.is_large(usage) {
                    large.remember(profile, usage, latest_erasure, node.now().mono);
                } else {
                    large.forget(&profile);
                }
                Ok(())
            });
            task.await.map_err(|_| ReadError::Restarting)?
        };
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
        timeout_at(deadline, counting).await.unwrap_or(Ok(()))
    }
}

async fn read_usage(node: &Handle, profile: &ProfileId) -> Result<Usage, ReadError> {
    let mut scan = node.profiles().scan(profile).await?;
    let mut usage = Usage::default();
    while let Some(titles) = scan.next().await? {
        usage = titles.iter().fold(usage, |sum, (_, title)| sum + Usage::of_title(title));
        // The count keeps no titles, so it needs no permit for a large read.
        scan.release();
    }
    Ok(usage)
}
