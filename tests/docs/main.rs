//! Tests of the documentation that need a node and other programs.
//!
//! `tests/run pages` installs them. A plain `cargo test` does not build this target. `tidy.rs` is a target of
//! its own, and `diagrams` is a module of `tests/core`, whose scenarios it draws.

#![cfg(test)]

mod commands;
