//! Reads all titles of a profile, a few at a time.

use playmark_core::{
    crdt::{ContentId, ProfileId, TitleId},
    playback::{ProfileState, TitleState},
};
use playmark_util::fairness::next_slice;

use crate::{ProfileReader, ReadError, ReadMeter};

/// Number of registers in one read: some 70 usual titles, and under 0.2 ms.
///
/// Each read opens an iterator and seeks, which costs as much as ten registers. Keeping the iterator instead would
/// pin obsolete tables while the request waits.
pub const SCAN_REGISTERS: usize = 256;

/// A scan of the titles of a profile, in the order of their ids.
///
/// Each title is read from one committed state, but not the whole profile. Titles that change
/// meanwhile may appear in their old or new state.
///
/// Only a few large scans run at a time. Keep the scan alive for as long as you hold its results.
#[derive(Debug)]
pub struct TitleScan<'a> {
    reader: ProfileReader<'a>,
    profile: &'a ProfileId,
    state: ProfileState,
    after: Option<ContentId>,
    meter: ReadMeter<'a>,
    /// Number of registers so far.
    registers: usize,
}

impl<'a> ProfileReader<'a> {
    /// Begins a scan that hides whatever the profile's erasures cover.
    pub async fn scan(self, profile: &'a ProfileId) -> Result<TitleScan<'a>, ReadError> {
        Ok(TitleScan { state: self.profile_state(profile).await?, ..self.scan_unfiltered(profile) })
    }

    /// Begins a scan that ignores the profile's erasures, and so returns everything still stored.
    pub(crate) fn scan_unfiltered(self, profile: &'a ProfileId) -> TitleScan<'a> {
        let no_erasures = ProfileState::default();
        TitleScan {
            reader: self,
            profile,
            state: no_erasures,
            after: None,
            meter: self.start_read(),
            registers: 0,
        }
    }

    /// Begins to count what a request reads from many titles.
    pub const fn start_read(self) -> ReadMeter<'a> {
        self.large_reads.start_read()
    }
}

impl TitleScan<'_> {
    /// The profile's settings and erasures, as of the start of the scan.
    pub const fn profile_state(&self) -> &ProfileState {
        &self.state
    }

    /// Reads the next titles, or returns `None` after the last.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn next(&mut self) -> Result<Option<Vec<(TitleId, TitleState)>>, ReadError> {
        self.meter.wait_if_large().await;
        self.wait_if_long().await;
        let after = self.after.as_ref();
        let titles = self.reader.titles_with_state(self.profile, after, SCAN_REGISTERS, &self.state).await?;
        for (_, title) in &titles {
            self.meter.add(title);
            self.registers += title.registers.len().max(1);
        }
        let Some((last, _)) = titles.last() else { return Ok(None) };
        self.after = Some(last.content.clone());
        // The caller needs about as long for these titles as the store did.
        self.wait_if_long().await;
        Ok(Some(titles))
    }

    /// Most profiles are small, and waiting for their slices would cost more than reading them.
    async fn wait_if_long(&self) {
        if self.registers > SCAN_REGISTERS / 2 {
            next_slice().await;
        }
    }

    /// Counts memory that the caller is about to use, and waits if that makes the scan a large one.
    pub(super) async fn reserve(&mut self, bytes: usize) {
        self.meter.add_bytes(bytes);
        self.meter.wait_if_large().await;
    }

    /// Lets other large scans run. Call this only after letting go of the results so far.
    pub(crate) fn release(&mut self) {
        self.meter = self.reader.start_read();
    }
}
