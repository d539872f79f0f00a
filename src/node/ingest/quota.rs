//! Keeps profiles within their quota of titles.
//!
//! Counting and erasing the titles of a large profile is slow, so it runs in a separate task, one
//! at a time per profile. A client cannot cancel the task by disconnecting, and a gateway's batch
//! need not wait for it to finish.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use playmark_core::{
    admission::{Fit, Quota, Room},
    crdt::{ContentId, ProfileId, Stamp, TitleId},
    playback::{ProfileState, RejectReason, TitleState, Write, slot::TOMBSTONE},
};
use playmark_util::fairness::{SLICE_REGISTERS, next_slice};
use tokio::time::{Instant, timeout_at};

use super::{Ingest, IngestError, WorkMeter, work::Work};
use crate::{DurabilityLevel, Handle, ReadError, WriteError};

/// Titles that are counted in one slice: about 0.1 ms of work.
const SLICE_TITLE_IDS: usize = 64;

/// Maximum time that a request waits for the quota check. After that its titles are admitted, and
/// the task finishes in the background.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Tracks the remaining quota of each profile that a request writes to.
#[derive(Debug)]
pub(super) struct TitleQuota<'a> {
    ingest: Ingest<'a>,
    rooms: BTreeMap<ProfileId, Room>,
    /// When the request stops waiting. `None` before its first wait.
    deadline: Option<Instant>,
}

/// The task that makes room for one new title.
struct Eviction {
    node: Handle,
    meter: Option<Arc<dyn WorkMeter>>,
    quota: Quota,
    title: TitleId,
    stamp: Stamp,
    needs_count: bool,
}

impl<'a> TitleQuota<'a> {
    pub(super) const fn new(ingest: Ingest<'a>) -> Self {
        Self { ingest, rooms: BTreeMap::new(), deadline: None }
    }

    /// Makes room for writes to a title with this state. If the title is new and its profile is full, this erases
    /// the profile's oldest titles.
    ///
    /// # Errors
    /// The writes are older than all that the profile keeps, or the node has failed.
    pub(super) async fn erase_oldest_if_full(
        &mut self,
        writes: &[Write],
        state: &TitleState,
    ) -> Result<(), IngestError> {
        let Ingest { node, quota, meter, .. } = self.ingest;
        let (Some(quota), Some(&Write { ref key, stamp, .. })) = (quota, writes.last()) else {
            return Ok(());
        };
        // An erased title is new again, because its tombstone does not count.
        let is_new = state.registers.iter().all(|(slot, _)| *slot == TOMBSTONE);
        if !is_new || key.title.is_profile_entry() {
            return Ok(());
        }
        let profile = &key.title.profile;
        let room = self.rooms.entry(profile.clone()).or_insert_with(|| Room::new(quota));
        let needs_count = room.needs_count(&key.title.content, rand::random());
        if !needs_count && room.add(&key.title.content, stamp) == Fit::Fits {
            return Ok(());
        }

        let title = key.title.clone();
        let eviction =
            Eviction { node: node.clone(), meter: meter.cloned(), quota, title, stamp, needs_count };
        let evicting = async {
            let lock = node.shared.context.quota_locks.lock(profile.clone()).await;
            let mut lent = mem::replace(room, Room::new(quota));
            let task = tokio::spawn(async move {
                let result = eviction.run(&mut lent).await;
                drop(lock);
                (lent, result)
            });
            let (returned, result) = task.await.map_err(|_| WriteError::ShuttingDown)?;
            *room = returned;
            result
        };
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
        // Boxed, so that this rare path does not enlarge every request's future.
        Box::pin(timeout_at(deadline, evicting)).await.unwrap_or(Ok(()))
    }

    /// Returns why the tombstone of a profile covers old data.
    pub(super) async fn explain_tombstone(&self, profile: &ProfileId) -> Result<RejectReason, ReadError> {
        let Ingest { node, quota, meter, .. } = self.ingest;
        let Some(quota) = quota else { return Ok(RejectReason::ProfileErased) };
        let _lock = node.shared.context.quota_locks.lock(profile.clone()).await;
        let titles = count_titles(node, profile, quota.titles_max()).await?;
        Work::new(meter, profile).charge_viewer(titles);
        Ok(quota.explain_tombstone(titles))
    }
}

impl Eviction {
    /// Erases the oldest titles if the profile is full. Unless `needs_count` is set, `room` already
    /// includes the new title and is full.
    async fn run(&self, room: &mut Room) -> Result<(), IngestError> {
        let TitleId { profile, content } = &self.title;
        if self.needs_count {
            let titles = count_titles(&self.node, profile, self.quota.titles_max()).await?;
            Work::new(self.meter.as_ref(), profile).charge_viewer(titles);
            room.set_count(titles);
            if room.add(content, self.stamp) == Fit::Fits {
                return Ok(());
            }
        }
        let stored = self.read_latest_stamps().await?;
        let stamps: Vec<_> = stored.values().copied().collect();
        let Some(tombstone) = room.erase_oldest(profile, stored) else { return Ok(()) };
        let is_kept = self.quota.check_kept(self.stamp, tombstone.stamp);
        // Log first, because a write that times out can still take effect.
        tracing::warn!(
            limit = self.quota.0,
            titles = stamps.len(),
            erased = stamps.iter().filter(|&&stamp| stamp <= tombstone.stamp).count(),
            "profile exceeds limits.titles_per_profile: erasing its oldest titles in every region"
        );
        self.node.write(vec![tombstone], DurabilityLevel::Process).await?;
        Ok(is_kept?)
    }

    /// Reads the latest stamp of each stored title, even one that an erasure hides.
    ///
    /// Stamps need little memory, so the scan takes no large-read permit. The viewer may already
    /// hold one.
    async fn read_latest_stamps(&self) -> Result<BTreeMap<ContentId, Stamp>, ReadError> {
        let profile = &self.title.profile;
        let no_erasures = ProfileState::default();
        let mut work = Work::new(self.meter.as_ref(), profile);
        let mut stamps = BTreeMap::new();
        let mut after = None;
        loop {
            next_slice().await;
            let titles = self
                .node
                .profiles()
                .titles_with_state(profile, after.as_ref(), SLICE_REGISTERS, &no_erasures)
                .await?;
            let Some((last, _)) = titles.last() else { return Ok(stamps) };
            after = Some(last.content.clone());
            for (title, state) in titles {
                work.charge_viewer(state.registers.len());
                stamps.extend(state.resume().latest.map(|latest| (title.content, latest)));
            }
        }
    }
}

/// Counts the stored titles of a profile, up to a limit.
async fn count_titles(node: &Handle, profile: &ProfileId, limit: usize) -> Result<usize, ReadError> {
    let mut count = 0;
    let mut after = None;
    loop {
        let titles =
            node.profiles().titles(profile, after.as_ref(), SLICE_TITLE_IDS.min(limit - count)).await?;
        count += titles.len();
        if count == limit || titles.len() < SLICE_TITLE_IDS {
            return Ok(count);
        }
        after = titles.into_iter().next_back().map(|title| title.content);
        next_slice().await;
    }
}
