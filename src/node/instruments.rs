//! How the threads of a node tell the time, and report how they are doing.

use std::sync::Arc;

use playmark_util::clock::Clock;

use crate::{Counters, health::Health, jobs::pacer::Pacer};

/// The clock, and the three places to which a thread reports. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Instruments {
    pub(crate) clock: Clock,
    pub(crate) counters: Arc<Counters>,
    pub(crate) health: Arc<Health>,
    pub(crate) pacer: Arc<Pacer>,
}

impl Instruments {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, counters: Arc::default(), health: Arc::default(), pacer: Arc::new(Pacer::new(clock)) }
    }
}
