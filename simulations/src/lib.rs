//! Deterministic simulation testing: the real replica in virtual time, with faults and planted
//! bugs.
//!
//! `cargo sim` and its tests use this crate. You need it to add a fault or an invariant. Start with
//! [`Scenario`], which [`run()`] takes, and [`RunOutcome`], which it returns.
//!
//! `simulations/README.md` explains how to use it and how to read a failure.

pub mod accuracy;
mod cells;
mod disk;
mod invariants;
mod ledger;
mod members;
mod model;
mod network;
mod node;
mod params;
mod players;
mod report;
mod request;
mod run;
pub mod search;
mod simulation;
pub mod suite;
mod time;
mod trace;
pub mod transcript;
mod writers;

/// Version of the scenarios. Increase it with every change to what a seed means.
pub const VERSION: u32 = 14;

pub use invariants::{CheckMode, Violation};
pub use params::RunKind;
pub use run::{RunOutcome, Scenario, run};
pub use simulation::Stats;
pub use trace::TraceMode;
