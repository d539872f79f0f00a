//! Reads viewers' data.
//!
//! Reads use the store's committed state. They cost next to nothing if the title is
//! [cached](playmark_core::store::CachedStore). Otherwise they may [wait for the disk](crate::reads).

mod meter;
mod replication;
mod scan;
mod summary;

pub(crate) use meter::LargeReads;
pub use meter::ReadMeter;
pub use replication::ReplicationStatus;
pub use scan::{SCAN_REGISTERS, TitleScan};
pub use summary::ProfileSummary;

use std::time::Duration;

use playmark_core::{
    crdt::{ContentId, ProfileId, TitleId},
    playback::{ProfileState, TitleState},
    store::{Read, SharedRegisters},
};
use playmark_util::timeout::with_timeout;

use crate::{Handle, ReadError, reads::pool::ReadKind};

/// Maximum time that a read waits for a promotion. Players wait a second for a resume point.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The part of a node that reads viewers' data.
#[derive(Clone, Copy, Debug)]
pub struct ProfileReader<'a> {
    node: &'a Handle,
    large_reads: &'a LargeReads,
}

impl<'a> ProfileReader<'a> {
    pub(crate) const fn new(node: &'a Handle, large_reads: &'a LargeReads) -> Self {
        Self { node, large_reads }
    }

    /// Commits the deferred heartbeats of a profile, so that a read sees them. Returns whether it has succeeded.
    ///
    /// The timeout is short, because reads must also work if the driver is overloaded.
    pub async fn promote_for_read(&self, profile: &ProfileId) -> bool {
        with_timeout(READ_TIMEOUT, self.node.deferred().promote_profile(profile)).await == Some(Ok(()))
    }

    /// Reads a title from committed state.
    ///
    /// The profile is read first. A tombstone that is committed between the two reads also removes
    /// what it erases. So the result is a state that existed, or one that lacks only the tombstone.
    pub async fn title(&self, title: &TitleId) -> Result<TitleState, ReadError> {
        self.check_cell(&title.profile)?;
        let id = title.clone();
        let read = move |store: &dyn Read| {
            let profile_entry = store.shared_title(&id.profile.profile_entry())?;
            Ok((profile_entry, store.shared_title(&id)?))
        };
        let (profile_entry, stored) = self.node.read(ReadKind::Title, read).await?;
        Ok(title_state(title, stored, ProfileState::new(profile_entry.as_deref().unwrap_or_default())))
    }

    /// Reads a title. The caller has read the state of its profile before.
    pub async fn title_with_profile(
        &self,
        title: &TitleId,
        profile_state: &ProfileState,
    ) -> Result<TitleState, ReadError> {
        self.check_cell(&title.profile)?;
        let id = title.clone();
        let stored = self.node.read(ReadKind::Title, move |store| store.shared_title(&id)).await?;
        Ok(title_state(title, stored, profile_state.clone()))
    }

    /// Reads the registers that apply to all titles of a profile: tombstones and settings.
    pub async fn profile_state(&self, profile: &ProfileId) -> Result<ProfileState, ReadError> {
        self.check_cell(profile)?;
        let id = profile.profile_entry();
        let registers = self.node.read(ReadKind::Title, move |store| store.shared_title(&id)).await?;
        Ok(ProfileState::new(registers.as_deref().unwrap_or_default()))
    }

    /// Returns up to `limit` titles of a profile, sorted by content, that follow `after`.
    pub async fn titles(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleId>, ReadError> {
        self.check_cell(profile)?;
        let profile = profile.clone();
        let after = after.cloned();
        self.node.read(ReadKind::Scan, move |store| store.titles(&profile, after.as_ref(), limit)).await
    }

    /// Reads the titles that follow `after`, at most until they have `registers` registers. Returns none at the end.
    ///
    /// The caller has read the state of the profile before.
    pub async fn titles_with_state(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        registers: usize,
        profile_state: &ProfileState,
    ) -> Result<Vec<(TitleId, TitleState)>, ReadError> {
        self.check_cell(profile)?;
        let profile = profile.clone();
        let after = after.cloned();
        let read = move |store: &dyn Read| store.titles_with_registers(&profile, after.as_ref(), registers);
        let stored = self.node.read(ReadKind::Scan, read).await?;
        let mut titles = Vec::with_capacity(stored.len());
        for it in stored {
            titles.push((it.title, TitleState::new(it.registers.into(), profile_state.clone())));
        }
        Ok(titles)
    }

    /// Fails unless the profile belongs to this cell. The store would answer that the viewer has watched nothing.
    fn check_cell(self, profile: &ProfileId) -> Result<(), ReadError> {
        if self.node.is_in_cell(profile) { Ok(()) } else { Err(ReadError::ForeignProfile) }
    }
}

fn title_state(title: &TitleId, stored: Option<SharedRegisters>, profile: ProfileState) -> TitleState {
    let registers = stored.unwrap_or_default();
    if title.is_profile_entry() {
        return TitleState { registers, profile, latest_hidden: None };
    }
    TitleState::new(registers, profile)
}
