//! Checks that no write stays in the runner's queue, however the threads interleave.
//!
//! This compiles the node's own `combiner.rs` with the locks and atomics of `loom`. Loom runs each test once
//! for each order of the threads' steps, and lets relaxed loads return old values. The owner has no timer
//! here, so a lost wake-up is a deadlock, which loom reports.

#[path = "../../src/node/runner/combiner.rs"]
mod combiner;

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use combiner::{Backlog, Combiner, InlineTurn};
use loom::thread;

/// The types that `combiner.rs` uses.
mod sync {
    pub(crate) use loom::sync::{
        Mutex, MutexGuard,
        atomic::{AtomicUsize, Ordering, fence},
    };

    /// Loom's notification, with the name that tokio's has for its method.
    pub(crate) struct Notify(pub(crate) loom::sync::Notify);

    impl Notify {
        pub(crate) fn new() -> Self {
            Self(loom::sync::Notify::new())
        }

        pub(crate) fn notify_one(&self) {
            self.0.notify();
        }
    }
}

/// Maximum number of times that loom interrupts a thread which could continue. Each one more takes about ten
/// times as long.
const PREEMPTIONS_MAX: usize = 3;

#[test]
fn write_is_committed_while_the_owner_goes_to_sleep() {
    check(&[Writer::Inline]);
}

#[test]
fn write_is_committed_while_another_writer_has_the_lock() {
    check(&[Writer::Inline, Writer::Inline]);
}

#[test]
fn write_for_the_owner_is_committed_beside_an_inline_one() {
    check(&[Writer::Inline, Writer::LeavesItToTheOwner]);
}

#[derive(Clone, Copy)]
enum Writer {
    /// Tries to commit its write, as for a heartbeat of a playing film.
    Inline,
    /// Only wakes the owner, as for a write that needs a sync.
    LeavesItToTheOwner,
}

/// A queue and its combiner.
struct Model {
    /// The state is the number of committed writes.
    combiner: Combiner<usize>,
    /// The length of the queue. Loom does not see it, so it orders nothing that the combiner fails to order.
    queue: std::sync::atomic::AtomicUsize,
    writes: usize,
}

/// Runs the writers beside an owner, which ends when all writes are committed.
fn check(writers: &'static [Writer]) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(PREEMPTIONS_MAX);
    builder.check(move || {
        let model = Arc::new(Model { combiner: Combiner::new(0), queue: 0.into(), writes: writers.len() });
        let mut threads = Vec::new();
        for &writer in writers {
            let model = Arc::clone(&model);
            threads.push(thread::spawn(move || model.write(writer)));
        }
        model.run_owner();
        for thread in threads {
            thread.join().expect("no writer panics");
        }
    });
}

impl Model {
    /// The steps of `Inbox::enqueue` and `Queued`, with a limit of one inline turn.
    fn write(&self, writer: Writer) {
        let Ok(()) = self.combiner.enqueue(|| {
            self.queue.fetch_add(1, SeqCst);
            Ok::<_, Infallible>(())
        });
        let backlog = match writer {
            Writer::Inline => self.combiner.try_turn(|committed| {
                let taken = self.commit(committed);
                // Only the last write wakes the owner, so no wake-up hides a write that was left behind.
                InlineTurn { taken, needs_owner: *committed == self.writes }
            }),
            Writer::LeavesItToTheOwner => Backlog::Waiting,
        };
        if backlog == Backlog::Waiting {
            self.combiner.wake_owner();
        }
    }

    /// The steps of `SharedRunner::run_until_shutdown`.
    fn run_owner(&self) {
        loop {
            let is_done = self.combiner.plan_sleep(|committed| {
                // Loom switches threads only at its own operations. Without one, no writer finds this lock taken.
                thread::yield_now();
                *committed == self.writes
            });
            match is_done {
                Some(true) => return,
                Some(false) => self.combiner.wake_signal().0.wait(),
                // A writer may have counted its command, and not enqueued it yet.
                None => thread::yield_now(),
            }
            let mut committed = self.combiner.lock();
            self.combiner.record_taken(self.commit(&mut committed));
        }
    }

    /// Commits the whole queue, and returns its length.
    fn commit(&self, committed: &mut usize) -> usize {
        let taken = self.queue.swap(0, SeqCst);
        *committed += taken;
        taken
    }
}
