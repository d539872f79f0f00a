//! Migration from another store: imports its positions, and compares the two stores.
//!
//! All commands read a file in the same steps, one record at a time:
//!
//! ```text
//! input ──▶ table ──▶ rows ──▶ import, dry_run or compare
//! bytes     records   rows of POST /v1/import
//! ```
//!
//! A wrong row is hard to undo, because it keeps its event time and the latest one wins. So nothing
//! here guesses. A value that cannot be right rejects its row. Evidence that other rows are misread
//! too, such as a stray quote or a mangled id, fails the whole file. Some of it appears only in the
//! `survey` of all rows, so `import` reads its input twice: once to check it, and once to send it.

mod batch;
mod columns;
mod compare;
mod dates;
mod dry_run;
mod export;
mod ids;
mod import;
mod input;
mod numbers;
mod quoting;
mod rejected;
mod rows;
mod survey;
mod table;
mod times;
mod values;

pub(super) use batch::{Batch, check_access};
pub(super) use compare::{CompareFlags, run as compare};
pub(super) use export::{ExportLine, Register, Slot};
pub(super) use import::{ImportFlags, run as import};

/// Number of requests that are sent at the same time. More do not help a node on two cores.
const CONCURRENT_REQUESTS: usize = 4;
