//! A write-back cache in front of the tables of a store.
//!
//! A session's next heartbeat replaces its register and its index entry within seconds. Writing
//! both to sorted tables and deleting the old entry would take more than half of the time per
//! heartbeat. Instead, a commit appends one record to the [`journal`] and keeps both in memory,
//! where they are *dirty*: not yet in the tables. A [`flush`] later writes out whatever has stayed
//! unchanged for a while.
//!
//! ```text
//!            one atomic write
//! commit ──┬──▶ journal: number → all changes
//!          ├──▶ tables: titles that gain or lose a register; a flush step ◀───┐
//!          └──▶ memory: titles and index entries ───── what stays unchanged ──┘
//! ```
//!
//! A heartbeat's title is read for admission, for the merge and for the response, so the same
//! memory doubles as a read cache. Reads fill it, and only clean titles are evicted.
//!
//! Journaling would make a bootstrap write everything twice, so its batches bypass the journal as
//! long as the journal is empty.
//!
//! # Invariants
//!
//! 1. **The journal contains every dirty change.** Applying its records to the tables in order
//!    gives the latest state. A record is removed one flush after the flush that wrote its changes.
//!    Normally they have long been synced by then. While a sync hangs, only the order of the
//!    write-ahead log protects them: a power cut that loses the changes also loses the removal.
//!    `docs/evidence/guarantees.md` describes the disks that can break this order.
//! 2. **The tables contain every key.** Only register values can be newer in memory, so lists find
//!    their titles in the tables, and the cache need not be sorted.
//! 3. **A title in memory is whole and current.** It has all its registers, as of the last commit.
//! 4. **A dirty title stays in memory** until it has been written to the tables. A scan that began
//!    before that write learns of it from [`Memory::cleanings`].
//! 5. **Durable before visible.** Memory changes only after the write to the tables and the journal.
//! 6. **A register and its index entry appear together.** A reader that sees one also sees the
//!    other.
//! 7. **A profile's summary lists each of its dirty titles as changed.** See [`summaries`].
//!
//! # Locks
//!
//! There is one writer and any number of readers. Each takes the locks in this order:
//!
//! | lock | shared | exclusive |
//! |---|---|---|
//! | 1. `entries` | to read the index | by the writer, while it changes memory (invariant 6) |
//! | 2. a title, within `titles` | to read it | to change it, or to load it from the tables |
//!
//! A scan holds no lock while it reads the tables, so the writer never waits for one. But a title
//! stays locked while it loads, and the writer can load one while it holds `entries`. A reader that
//! [may not block](crate::store::Read::may_block) therefore waits for neither lock.
//!
//! # Memory
//!
//! A title takes between 200 bytes and 60 kB, so each part is limited in bytes:
//!
//! | part | share | if it is full |
//! |---|---|---|
//! | dirty titles | 50 % | changes go to the tables at once |
//! | dirty index entries | 20 % | entries go to the table at once |
//! | clean titles | 30 % | the least used ones are evicted |

mod dirty_entries;
mod dirty_titles;
mod flush;
mod journal;
mod reader;
mod shard_events;
mod summaries;
#[cfg(test)]
mod tests;
mod titles;
mod writer;

pub use journal::{decode_record, encode_record, recover};
pub use reader::CachedReader;
pub use summaries::SummaryDraft;
pub use writer::CachedStore;

use std::sync::Arc;

use parking_lot::RwLock;

use dirty_entries::DirtyEntries;
use shard_events::ShardEvents;
use titles::Titles;

/// Default size of the cache in bytes: enough for about 45,000 viewers.
pub const TITLE_CACHE_BYTES: u64 = 64 * 1024 * 1024;

/// State shared by the readers and the writer. The fields are in lock order.
#[derive(Debug)]
struct Memory {
    entries: RwLock<DirtyEntries>,
    titles: Titles,
    /// Titles that were marked as clean, counted after they are in the tables and before readers see them as clean.
    ///
    /// A scan may take its snapshot while a title is dirty, and then wait for the disk. If a flush writes the title
    /// meanwhile, neither the snapshot nor a dirty copy has its changes, so the scan must read it again.
    cleanings: ShardEvents,
    /// Titles that were written to the tables, or became dirty.
    table_writes: ShardEvents,
}

impl Memory {
    fn new(entries: DirtyEntries, titles: Titles) -> Arc<Self> {
        let [cleanings, table_writes] = Default::default();
        Arc::new(Self { entries: RwLock::new(entries), titles, cleanings, table_writes })
    }
}
