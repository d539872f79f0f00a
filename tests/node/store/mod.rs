//! The RocksDB store: conformance, crashes, corruption and locking.

mod checkpoints;
mod child;
mod compaction;
mod conformance;
mod consistent_reads;
mod corruption;
mod crash;
mod directory;
pub(crate) mod disk;
mod io_errors;
mod power_cut;
mod workload;
