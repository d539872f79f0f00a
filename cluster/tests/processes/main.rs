//! End-to-end tests with real processes, a real disk and a simulated WAN that fails.
//!
//! The tests need the `playmark` binary from `cargo build`, or its path in `PLAYMARK_BIN`.

#![cfg(test)]

mod commands;
mod harness;
mod operators;
mod regions;
mod tool;
mod unreachable;
mod verdicts;
mod watching;
