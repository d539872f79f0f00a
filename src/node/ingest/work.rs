//! Meters the reads that a write causes, so that they count against the viewer's rate limit.
//!
//! A write to a title with hundreds of ends costs every node several times as much as a usual one. An erasure or a
//! full quota reads the whole profile. Neither shows in the size of the request.

use std::{fmt::Debug, sync::Arc};

use playmark_core::crdt::ProfileId;

/// Reading this many registers takes about as much CPU time as writing a new title.
const REGISTERS_PER_ITEM: usize = 100;

/// Accounts for the extra work that a viewer's writes cause.
pub trait WorkMeter: Debug + Send + Sync {
    /// Charges a profile for work equivalent to writing `items` items.
    fn charge(&self, profile: &ProfileId, items: usize);
}

/// The reads for one write. They are charged as they happen, so a client that hangs up pays too.
pub(super) struct Work<'a> {
    meter: Option<&'a Arc<dyn WorkMeter>>,
    profile: &'a ProfileId,
    uncharged_registers: usize,
}

impl<'a> Work<'a> {
    pub(super) const fn new(meter: Option<&'a Arc<dyn WorkMeter>>, profile: &'a ProfileId) -> Self {
        Self { meter, profile, uncharged_registers: 0 }
    }

    pub(super) fn add(&mut self, registers: usize) {
        self.uncharged_registers += registers;
        if let Some(meter) = self.meter
            && self.uncharged_registers >= REGISTERS_PER_ITEM
        {
            meter.charge(self.profile, self.uncharged_registers / REGISTERS_PER_ITEM);
            self.uncharged_registers %= REGISTERS_PER_ITEM;
        }
    }
}
