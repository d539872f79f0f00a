//! Profiles whose tombstone is committed, but has not deleted all registers yet.
//!
//! A tombstone usually deletes in its own batch, but a profile can hold 11,000 titles of 293
//! registers, whose keys alone take over a gigabyte. Every node would run out of memory, and do so
//! again after each restart when a peer resent the tombstone. Even reading them would stall the
//! driver for seconds, so each commit examines only about a thousand registers.
//!
//! Meanwhile:
//!
//! - Readers must leave out what a profile's tombstone deletes.
//! - The replica compares no digests, because its peers may be at another point.
//! - Feeds and chunks may contain deleted registers. Their receiver gets the tombstone, too.
//!
//! The profiles are stored with the batch, so a crash leaves no deleted register behind.

use std::collections::BTreeMap;

use crate::{
    crdt::{ContentId, ProfileId, decode, encode},
    store::{Batch, Read, StoreError},
};

/// Metadata key of the list of profiles.
const UNPRUNED_KEY: &str = "unpruned-profiles";

/// Format version of the stored list.
const FORMAT: u8 = 1;

/// The profiles, each with the last title that was pruned. The driver commits each full batch before it stages
/// more, so one message or request adds few of them.
#[derive(Debug, Default, Clone)]
pub(super) struct UnprunedProfiles {
    profiles: BTreeMap<ProfileId, Option<ContentId>>,
    is_changed: bool,
}

impl UnprunedProfiles {
    /// Reads the profiles that an earlier process has left. Each starts again at its first title.
    pub(super) fn read(store: &dyn Read) -> Result<Self, StoreError> {
        let Some(value) = store.metadata(UNPRUNED_KEY)? else { return Ok(Self::default()) };
        let profiles: Vec<ProfileId> = decode(FORMAT, &value).map_err(|error| StoreError::CannotDecode {
            kind: "the list of unpruned profiles".into(),
            error: error.to_string(),
        })?;
        Ok(Self {
            profiles: profiles.into_iter().map(|profile| (profile, None)).collect(),
            is_changed: false,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.profiles.is_empty()
    }

    /// The profile to continue with, and its last pruned title.
    pub(super) fn first(&self) -> Option<(ProfileId, Option<ContentId>)> {
        self.profiles.first_key_value().map(|(profile, after)| (profile.clone(), after.clone()))
    }

    pub(super) fn insert(&mut self, profile: &ProfileId, after: Option<ContentId>) {
        self.is_changed |= self.profiles.insert(profile.clone(), after).is_none();
    }

    pub(super) fn remove(&mut self, profile: &ProfileId) {
        self.is_changed |= self.profiles.remove(profile).is_some();
    }

    /// Adds the list to a batch, if it has changed.
    pub(super) fn save(&mut self, batch: &mut Batch) {
        if std::mem::take(&mut self.is_changed) {
            let profiles: Vec<_> = self.profiles.keys().collect();
            batch.metadata.insert(UNPRUNED_KEY.into(), encode(FORMAT, &profiles));
        }
    }
}
