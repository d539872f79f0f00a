//! Tests of nodes with programs that others wrote: HAProxy, nginx, Prometheus, curl, strace and unshare.
//!
//! `tests/run interop` installs them. A plain `cargo test` does not build this target. Each folder with a
//! script `run` is a step of its own.

#![cfg(test)]

mod curl;
mod incidents;
mod linux;
mod prometheus;
mod proxies;
