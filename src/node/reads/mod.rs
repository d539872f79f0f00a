//! Reads the store without blocking the caller's thread.
//!
//! An HTTP worker serves thousands of connections, and a network volume takes a millisecond per read. A worker that
//! read a table would delay all its heartbeats by that much. So a read first tries memory on the caller's thread:
//! the title cache, RocksDB's write buffers and its block cache. Only if the data is not there, it runs again on a
//! [reader thread](pool), while the caller serves others.
//!
//! # Invariant
//!
//! **No function lends a blocking reader to its caller's thread.** [`Handle::read`](crate::Handle::read) for requests
//! and [`Handle::run_blocking`](crate::Handle::run_blocking) for jobs take closures, and decide where they run. So does
//! the [store of a long job](crate::Handle::job_store).
//!
//! Rejected alternatives:
//!
//! - More workers: heartbeats still wait behind each read of their own worker.
//! - Every read on a reader thread: cached data would pay for two thread switches.
//! - A thread per waiting read: each has its own heap, so memory grows just when the disk is slow.

pub(crate) mod pool;
pub(crate) mod scrub;
