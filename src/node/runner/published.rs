//! What the driver tells the other threads about its replica.

use std::sync::Arc;

use parking_lot::Mutex;
use playmark_core::{
    crdt::{Origin, Version},
    membership::ClusterIdentity,
    replica::ScrubPosition,
};
use tokio::sync::watch;

use crate::cell::descriptor::PublishedDescriptor;

/// The state of the replica as of the driver's last turn. It stays readable between incarnations.
#[derive(Debug)]
pub(crate) struct Published {
    /// The origin of the replica's writes.
    pub(crate) origin: Mutex<Origin>,
    /// The version of that origin up to which every linked peer has committed.
    pub(crate) confirmed_by_peers: watch::Sender<Version>,
    /// The identity of the cluster, which the transport and the driver change, and the driver saves.
    pub(crate) cluster: Arc<Mutex<ClusterIdentity>>,
    pub(crate) descriptor: PublishedDescriptor,
    /// Where the scrub last needed the disk.
    pub(crate) scrub_waits_at: watch::Sender<Option<ScrubPosition>>,
}

impl Published {
    pub(crate) fn new(descriptor: PublishedDescriptor) -> Self {
        Self {
            origin: Mutex::default(),
            confirmed_by_peers: watch::Sender::default(),
            cluster: Arc::default(),
            descriptor,
            scrub_waits_at: watch::Sender::default(),
        }
    }
}
