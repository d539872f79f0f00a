//! What the benchmarks share. `tests/bench/README.md` lists them, with the question that each answers.
//!
//! `tests/bench/run NAME` runs one. Their load comes from the crate in `load`.

#![expect(clippy::missing_panics_doc, reason = "a benchmark ends at its first error")]

pub mod cpu_time;
pub mod fixtures;
pub mod ratios;
pub mod titles;
