//! What a client should know before it trusts a read.

use std::collections::BTreeMap;

use playmark_core::playback::ProfileState;
use playmark_node::UnreachableRegion;
use serde::Serialize;

use crate::server::{App, ignored::IgnoredNames, promotion::Promotion};

/// Warnings about a read, normally absent.
#[derive(Clone, Hash, Serialize, Default, utoipa::ToSchema)]
pub(super) struct Warnings {
    /// Whether this node may be missing recent writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) stale: bool,
    /// Regions this node cannot reach, which may hold newer positions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreachable: Vec<UnreachableView>,
    /// False while the viewer has paused recording. Devices should then remember no progress either.
    #[serde(skip_serializing_if = "Option::is_none")]
    recording: Option<bool>,
    /// Ignored request fields and parameters, each with a suggested fix.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    ignored: BTreeMap<String, String>,
}

/// A region the node cannot reach.
#[derive(Clone, Hash, Serialize, utoipa::ToSchema)]
#[schema(as = UnreachableRegion)]
struct UnreachableView {
    /// The region's name.
    region: String,
    /// The region's writes may be missing from this time on, in milliseconds since 1970.
    since_ms: u64,
}

impl Warnings {
    /// Collects the warnings. Call it before the read: the node may catch up before it responds.
    pub(super) fn new(app: &App, promotion: Promotion, ignored: &IgnoredNames) -> Self {
        let mut unreachable = Vec::new();
        for UnreachableRegion { region, since } in app.node.unreachable_regions().iter() {
            unreachable.push(UnreachableView { region: region.to_string(), since_ms: since.as_ms() });
        }
        Self { stale: promotion.is_stale(app), unreachable, recording: None, ignored: ignored.reasons() }
    }

    /// Adds what a player must know of the profile's settings.
    pub(super) fn add_settings(&mut self, profile: &ProfileState) {
        self.recording = profile.settings.paused.then_some(false);
    }

    /// Returns the part that each resume point of a response repeats.
    pub(super) fn only_stale(&self) -> Self {
        Self { stale: self.stale, ..Self::default() }
    }
}
