//! The node's write path for viewers' data: heartbeats, commands, imports and erasures.
//!
//! [`playmark_core::admission`] decides what each request stores. This module reads the state that
//! the decision needs, promotes or logs deferred heartbeats, and queues the writes for the driver.

mod commands;
mod erasures;
mod group;
mod heartbeats;
mod imports;
mod items;
mod large_profiles;
mod quota;
mod work;

pub use commands::CommandReceipt;
pub use erasures::{ErasureReceipt, PendingErasure};
pub use group::WriteGroup;
pub use heartbeats::{HeartbeatIngest, HeartbeatReceipt, HeartbeatStatus, PendingHeartbeat};
pub use imports::{ImportLine, Importer, RowOutcome};
pub(crate) use large_profiles::LargeProfiles;
pub use work::WorkMeter;

use std::sync::Arc;

use playmark_core::{
    admission::Quota,
    crdt::{ProfileId, TitleId},
    playback::{Policy, RejectReason, TitleState},
};

use self::work::Work;
use crate::{Handle, ReadError, Reservation, WriteError, health::arrivals::Arrivals};

/// The part of a node that stores what players and services send.
#[derive(Clone, Copy, Debug)]
pub struct Ingest<'a> {
    node: &'a Handle,
    large_profiles: &'a Arc<LargeProfiles>,
    arrivals: &'a Arrivals,
    policy: &'a Policy,
    quota: Quota,
    meter: Option<&'a Arc<dyn WorkMeter>>,
}

/// Why something was not stored.
#[derive(Debug, thiserror::Error)]
pub enum IngestError {
    /// The item was rejected. The other items in the request are unaffected.
    #[error(transparent)]
    Rejected(#[from] RejectReason),
    /// The node cannot read its store, so the whole request fails.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The node cannot write, so the whole request fails.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl<'a> Ingest<'a> {
    pub(crate) const fn new(
        node: &'a Handle,
        large_profiles: &'a Arc<LargeProfiles>,
        arrivals: &'a Arrivals,
        policy: &'a Policy,
        quota: Quota,
    ) -> Self {
        Self { node, large_profiles, arrivals, policy, quota, meter: None }
    }

    /// Charges the reads and the growth that each write causes to `meter`.
    #[must_use]
    pub const fn with_meter(self, meter: &'a Arc<dyn WorkMeter>) -> Self {
        Self { meter: Some(meter), ..self }
    }

    /// Checks that the driver's queue has capacity for this many writes, without keeping any. An overloaded node thus
    /// rejects a list before it parses the items.
    ///
    /// # Errors
    /// [`WriteError::Full`].
    pub fn check_capacity(&self, writes: usize) -> Result<(), WriteError> {
        self.node.reserve(writes).map(drop)
    }

    /// Reserves capacity in the driver's queue for an estimated number of writes.
    ///
    /// Call it before reading any title, so that an overloaded node rejects a request cheaply.
    ///
    /// # Errors
    /// [`WriteError::Full`].
    pub fn reserve(&self, writes: usize) -> Result<Reservation, WriteError> {
        self.node.reserve(writes)
    }

    /// Commits the deferred heartbeats of a profile, so that the command or erasure that follows sees them.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn promote(&self, profile: &ProfileId) -> Result<(), WriteError> {
        self.node.deferred().promote_profile(profile).await
    }

    /// Reads the title that an item writes, and charges its viewer if that title is large.
    async fn read_title(&self, title: &TitleId) -> Result<TitleState, ReadError> {
        let state = self.node.profiles().title(title).await?;
        Work::new(self.meter, &title.profile).charge_viewer(state.registers.len());
        Ok(state)
    }
}
