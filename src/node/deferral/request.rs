//! The deferred heartbeats of one request.

use playmark_core::{
    crdt::{Monotonic, ProfileId},
    deferral::{Deferred, Window},
    playback::{TitleState, Write},
};

use super::DeferredHeartbeats;
use crate::WriteError;

/// Size of the record of a usual heartbeat with a next title.
const RECORD_BYTES: usize = 320;

/// Defers the heartbeats of a request. Call [`Self::append_to_log`] before responding.
#[derive(Debug)]
pub(crate) struct Deferral<'a> {
    deferred: DeferredHeartbeats<'a>,
    window: Window,
    now: Monotonic,
    records: Vec<u8>,
}

impl<'a> Deferral<'a> {
    /// Begins a request that has arrived `now`.
    pub(crate) const fn new(deferred: DeferredHeartbeats<'a>, window: Window, now: Monotonic) -> Self {
        Self { deferred, window, now, records: Vec::new() }
    }

    /// Defers a heartbeat's writes if they continue the committed title. On `None`, commit them.
    pub(crate) fn defer(&mut self, writes: &[Write], state: &TitleState) -> Option<Deferred> {
        self.records.reserve(RECORD_BYTES);
        self.deferred.deferrals.table.defer(writes, state, self.window, self.now, &mut self.records)
    }

    /// Makes the deferred heartbeats survive the end of the process. If the log fails, it commits those of these
    /// profiles instead.
    ///
    /// # Errors
    /// The log has failed, and so has the commit that replaces it.
    pub(crate) async fn append_to_log(&self, profiles: &[&ProfileId]) -> Result<(), WriteError> {
        let Self { deferred, records, .. } = self;
        if records.is_empty() || deferred.deferrals.log.append(records, deferred.node.replica()).await.is_ok()
        {
            return Ok(());
        }
        for profile in profiles {
            // The outcome of a failure is unknown, because a sweep may still write the entries.
            deferred.promote_profile(profile).await.map_err(|_| WriteError::OutcomeUnknown)?;
        }
        Ok(())
    }
}
