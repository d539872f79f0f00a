//! The threads that wait for the disk on behalf of requests.
//!
//! Single titles and scans have separate threads and queues, so that no session waits behind home screens. A scan
//! queues one short read at a time, so scans take turns.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
};

use crossbeam_channel::{Receiver, Sender, bounded};
use playmark_core::crdt::Monotonic;
use playmark_util::clock::Clock;
use tokio::sync::oneshot;

use crate::instruments::Instruments;

/// Maximum number of queued reads of each kind. Further ones are rejected.
///
/// A volume with 3,000 IOPS works them off in about a second, which is as long as players wait.
pub const READS_QUEUED_MAX: usize = 1_024;

/// Threads of each kind per core. A scan waits about as long for a network volume as it computes.
const THREADS_PER_CORE: usize = 2;

/// Limits of the threads of each kind. At 1 ms per read, four reach 4,000 IOPS. Each thread has its own heap.
const THREADS_MIN: usize = 4;
const THREADS_MAX: usize = 32;

/// The queue in which a read waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadKind {
    /// One title, with the entry of its profile.
    Title,
    /// The next few titles of a profile or a shard, or entries of the change index.
    Scan,
}

/// The reader threads of a node. After it is dropped, they finish the queued reads and end.
#[derive(Debug)]
pub(crate) struct ReaderPool {
    titles: Sender<QueuedRead>,
    scans: Sender<QueuedRead>,
    clock: Clock,
}

struct QueuedRead {
    queued_at: Monotonic,
    /// Returns whether it has read anything.
    run: Box<dyn FnOnce() -> bool + Send>,
}

impl ReaderPool {
    /// Starts the threads, which report how long their reads take.
    ///
    /// # Errors
    /// The system cannot create a thread.
    pub(crate) fn start(cores: usize, instruments: &Instruments) -> io::Result<Self> {
        let start_threads = |kind, name: &str| {
            let (sender, queue) = bounded(READS_QUEUED_MAX);
            for _ in 0..(THREADS_PER_CORE * cores).clamp(THREADS_MIN, THREADS_MAX) {
                let queue = queue.clone();
                let instruments = instruments.clone();
                thread::Builder::new()
                    .name(name.into())
                    .spawn(move || run_reads(kind, &queue, &instruments))?;
            }
            io::Result::Ok(sender)
        };
        Ok(Self {
            titles: start_threads(ReadKind::Title, "title_reader")?,
            scans: start_threads(ReadKind::Scan, "scan_reader")?,
            clock: instruments.clock,
        })
    }

    /// Queues a read, and returns the receiver of its result. Returns `None` if the queue is full.
    pub(crate) fn submit<T: Send + 'static>(
        &self,
        kind: ReadKind,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<oneshot::Receiver<T>> {
        let (sender, result) = oneshot::channel();
        let run = Box::new(move || {
            // A disk that is behind must not work for requests that have given up.
            let is_wanted = !sender.is_closed();
            if is_wanted {
                let _ = sender.send(read());
            }
            is_wanted
        });
        let read = QueuedRead { queued_at: self.clock.now().mono, run };
        self.queue(kind).try_send(read).is_ok().then_some(result)
    }

    /// Number of reads that wait for a thread.
    pub(crate) fn queued(&self, kind: ReadKind) -> usize {
        self.queue(kind).len()
    }

    const fn queue(&self, kind: ReadKind) -> &Sender<QueuedRead> {
        match kind {
            ReadKind::Title => &self.titles,
            ReadKind::Scan => &self.scans,
        }
    }
}

/// Runs the reads of one thread, until the pool is dropped.
fn run_reads(kind: ReadKind, queue: &Receiver<QueuedRead>, instruments: &Instruments) {
    let Instruments { clock, health, counters, .. } = instruments;
    let durations = match kind {
        ReadKind::Title => &counters.title_reads,
        ReadKind::Scan => &counters.scan_reads,
    };
    for QueuedRead { queued_at, run } in queue {
        let began_at = clock.now().mono;
        health.read_timers.start(began_at);
        // A panic fails its request, but must not cost the pool a thread.
        let has_read = catch_unwind(AssertUnwindSafe(run)).unwrap_or(false);
        health.read_timers.stop();
        let now = clock.now().mono;
        if has_read {
            health.reads.record_run(kind, now.since(began_at), now);
        }
        durations.record(now.since(queued_at));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use parking_lot::Mutex;

    use super::*;
    use crate::STALL_TIMEOUT;

    /// A read that runs until this is dropped.
    struct HeldRead {
        started: oneshot::Receiver<()>,
        _release: mpsc::SyncSender<()>,
        _result: oneshot::Receiver<()>,
    }

    fn hold(pool: &ReaderPool, kind: ReadKind) -> Option<HeldRead> {
        let (start, started) = oneshot::channel();
        let (release, released) = mpsc::sync_channel(0);
        let read = move || {
            let _ = start.send(());
            let _ = released.recv();
        };
        Some(HeldRead { started, _release: release, _result: pool.submit(kind, read)? })
    }

    async fn hold_all_threads(pool: &ReaderPool, kind: ReadKind) -> Vec<HeldRead> {
        let mut running = Vec::new();
        for _ in 0..THREADS_MIN {
            let mut read = hold(pool, kind).unwrap();
            (&mut read.started).await.unwrap();
            running.push(read);
        }
        running
    }

    #[tokio::test]
    async fn full_queue_of_scans_rejects_scans_and_delays_no_title() {
        let pool = ReaderPool::start(1, &Instruments::new(Clock::start())).unwrap();
        let running = hold_all_threads(&pool, ReadKind::Scan).await;
        let abandoned = Arc::new(Mutex::new(0));
        for _ in 0..READS_QUEUED_MAX - 1 {
            let abandoned = Arc::clone(&abandoned);
            pool.submit(ReadKind::Scan, move || *abandoned.lock() += 1).unwrap();
        }
        let last = pool.submit(ReadKind::Scan, || "scan").unwrap();
        assert!(hold(&pool, ReadKind::Scan).is_none());
        assert_eq!(pool.submit(ReadKind::Title, || "title").unwrap().await, Ok("title"));
        drop(running);
        assert_eq!(last.await, Ok("scan"));
        assert_eq!(*abandoned.lock(), 0);
    }

    #[tokio::test]
    async fn only_a_running_read_can_stall_however_long_it_was_queued() {
        let instruments = Instruments::new(Clock::start());
        let pool = ReaderPool::start(1, &instruments).unwrap();
        let Instruments { clock, health, .. } = instruments;
        let running = hold_all_threads(&pool, ReadKind::Title).await;
        let mut queued = hold(&pool, ReadKind::Title).unwrap();
        let deadline = clock.now().mono.plus(STALL_TIMEOUT);
        assert!(health.stall(deadline).is_some());
        drop(running);
        (&mut queued.started).await.unwrap();
        // The other threads may still be ending their reads.
        let recovered = async {
            while health.stall(deadline).is_some() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(12 * STALL_TIMEOUT, recovered).await.unwrap();
        assert!(health.stall(clock.now().mono.plus(STALL_TIMEOUT)).is_some());
    }

    #[tokio::test]
    async fn threads_survive_panics() {
        let pool = ReaderPool::start(1, &Instruments::new(Clock::start())).unwrap();
        for _ in 0..=THREADS_MIN {
            assert!(pool.submit(ReadKind::Title, || panic!("on purpose")).unwrap().await.is_err());
        }
    }
}
