//! Tests of the local cluster that need other programs: HAProxy for cells, strace for disk faults, and those that
//! pack a release.

#![cfg(test)]

mod cells;
#[expect(dead_code, reason = "the tests in `processes` use the rest")]
#[path = "../processes/harness.rs"]
mod harness;
mod release;
mod soak;
#[path = "../processes/tool.rs"]
mod tool;
