//! Deferred heartbeats: during uninterrupted playback, only one in ten becomes a replicated write.
//!
//! A `playing` heartbeat that merely continues the stored position replaces its session's [`Entry`]
//! in a [`Table`] in front of the driver. The node appends the entry to the deferral log and
//! responds. A periodic sweep *promotes* the entries that are due: it writes them as if they were
//! heartbeats delayed by the network, so deferral is invisible to replication.
//!
//! ```text
//! heartbeat:  admission → Table::defer → append the record to the log → answer
//! promotion:  Table::due or Table::of_profile → Entry::to_writes → commit → Table::remove
//! log:        Generations::may_delete → delete the earlier files → start new files → Generations::advance
//! start:      Replay::read → catch up with the peers → promotion
//! ```
//!
//! # Invariants
//!
//! 1. Whether a heartbeat [`continues`] depends only on the heartbeat and the committed title, so
//!    nodes that share a session agree.
//! 2. A promotion replaces a register but never creates one, so it cannot resurrect erased data.
//! 3. An entry leaves the table only after its commit, and only if it has not changed meanwhile.
//! 4. An acknowledged entry is in the log. A file is deleted only after a complete sweep in which all its
//!    entries were due.
//! 5. While a player keeps reporting, other nodes lag it by at most one [`Window`]. Every entry is
//!    due within [`WAIT_MAX`].
//! 6. If the table is full or the log fails, heartbeats are written at once.
//!
//! # Rejected alternatives
//!
//! - No log: `kill -9` would lose acknowledged heartbeats.
//! - Showing entries to reads without promoting them: a viewer would see a stamp that no other node
//!   can get.
//! - Promoting a session after two or three missed intervals: behind a load balancer, a node often
//!   misses three reports in a row, so traffic between nodes would double.
//! - Batching changes for longer before sending them: the node's own driver would still commit every
//!   heartbeat.
//! - Asking the other node for its entry: a new message and a timeout, for a few seconds of film.
//! - Extrapolating the position: the viewer would skip scenes if her TV has died.

mod backpressure;
mod continuation;
mod entry;
mod generations;
mod log;
mod table;
#[cfg(test)]
mod tests;
mod window;

pub use backpressure::{BACKPRESSURE_PERIOD, Backpressure};
pub use continuation::{Lead, continues};
pub use entry::Entry;
pub use generations::Generations;
pub use log::Replay;
pub use table::{Deferred, Table};
pub use window::{SWEEP_INTERVAL, WAIT_MAX, Window};
