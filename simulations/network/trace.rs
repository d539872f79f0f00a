//! All events of a run, in their order.

use std::{fmt, hash::Hasher, time::Duration};

use xxhash_rust::xxh3::Xxh3;

/// Hashes all events, and prints them for the repetition of a seed.
pub(crate) struct Trace {
    hash: Xxh3,
    is_printed: bool,
}

impl Trace {
    pub(crate) fn new(is_printed: bool) -> Self {
        Self { hash: Xxh3::new(), is_printed }
    }

    pub(crate) fn record(&mut self, at: Duration, event: fmt::Arguments<'_>) {
        let line = format!("{:>9.3} {event}", at.as_secs_f64());
        self.hash.write(line.as_bytes());
        if self.is_printed {
            println!("{line}");
        }
    }

    /// Equal runs have equal digests.
    pub(crate) fn digest(&self) -> u64 {
        self.hash.finish()
    }
}
