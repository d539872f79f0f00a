//! Reads viewers' data.
//!
//! Reads use the store's committed state on the caller's thread. A title has a few hundred contiguous registers at
//! most. So a read costs nothing if the title is [cached](playmark_core::store::CachedStore), and one disk access at
//! worst.

mod meter;
mod replication;
mod scan;

pub(crate) use meter::LargeReads;
pub use meter::ReadMeter;
pub use replication::ReplicationStatus;
pub use scan::TitleScan;

use std::time::Duration;

use playmark_core::{
    crdt::{ContentId, Key, ProfileId, Register, TitleId},
    playback::{ProfileState, TitleState},
    store::{CachedReader, Read, StoreError},
};
use playmark_rocks::RocksReader;
use playmark_util::timeout::with_timeout;

use crate::{Handle, ReadError};

/// Maximum time that a read waits for a promotion. Players wait a second for a resume point.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The part of a node that reads viewers' data.
#[derive(Clone, Copy, Debug)]
pub struct ProfileReader<'a> {
    node: &'a Handle,
}

impl Handle {
    /// Reads viewers' data.
    pub const fn profiles(&self) -> ProfileReader<'_> {
        ProfileReader { node: self }
    }
}

impl ProfileReader<'_> {
    /// Commits the deferred heartbeats of a profile, so that a read sees them. Returns whether it has succeeded.
    ///
    /// The timeout is short, because reads must also work if the driver is overloaded.
    pub async fn promote_for_read(&self, profile: &ProfileId) -> bool {
        with_timeout(READ_TIMEOUT, self.node.promote_profile(profile)).await == Some(Ok(()))
    }

    /// Reads a title from committed state.
    ///
    /// The profile is read first. A tombstone that is committed between the two reads also removes
    /// what it erases. So the result is a state that existed, or one that lacks only the tombstone.
    pub fn title(&self, title: &TitleId) -> Result<TitleState, ReadError> {
        self.title_with_profile(title, &self.profile_state(&title.profile)?)
    }

    /// Reads a title. The caller has read the state of its profile before.
    pub fn title_with_profile(
        &self,
        title: &TitleId,
        profile_state: &ProfileState,
    ) -> Result<TitleState, ReadError> {
        let stored =
            self.read_profile(&title.profile, |store| store.shared_title(title))?.unwrap_or_default();
        let profile = profile_state.clone();
        if title.is_profile_entry() {
            return Ok(TitleState { registers: stored, profile, latest_blanked: None });
        }
        Ok(TitleState::new(stored, profile))
    }

    /// Reads the registers that apply to all titles of a profile: tombstones and settings.
    pub fn profile_state(&self, profile: &ProfileId) -> Result<ProfileState, ReadError> {
        let registers = self.read_profile(profile, |store| store.shared_title(&profile.profile_entry()))?;
        Ok(ProfileState::new(registers.as_deref().unwrap_or_default()))
    }

    /// Returns up to `limit` titles of a profile, sorted by content, that follow `after`.
    pub fn titles(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        limit: usize,
    ) -> Result<Vec<TitleId>, ReadError> {
        self.read_profile(profile, |store| store.titles(profile, after, limit))
    }

    /// Reads the titles that follow `after`, until they have `registers` registers. Returns none at the end.
    ///
    /// The caller has read the state of the profile before.
    pub fn titles_with_state(
        &self,
        profile: &ProfileId,
        after: Option<&ContentId>,
        registers: usize,
        profile_state: &ProfileState,
    ) -> Result<Vec<(TitleId, TitleState)>, ReadError> {
        let stored =
            self.read_profile(profile, |store| store.titles_with_registers(profile, after, registers))?;
        let mut titles = Vec::with_capacity(stored.len());
        for it in stored {
            titles.push((it.title, TitleState::new(it.registers.into(), profile_state.clone())));
        }
        Ok(titles)
    }

    /// Reads one register from committed state.
    pub fn register(&self, key: &Key) -> Result<Option<Register>, ReadError> {
        self.read_profile(&key.title.profile, |store| store.register(key))
    }

    /// Reads committed state of a profile, which must belong to this cell.
    fn read_profile<T>(
        self,
        profile: &ProfileId,
        read: impl FnOnce(&CachedReader<RocksReader>) -> Result<T, StoreError>,
    ) -> Result<T, ReadError> {
        // The store would answer that the viewer has watched nothing.
        if !self.node.shared.context.descriptor.has_profile(profile) {
            return Err(ReadError::ForeignProfile);
        }
        self.node.read(read)
    }
}
