//! Playmark stores watch positions of video viewers.
//!
//! Players send heartbeats as often as once a second, and any device in any region can ask where to
//! resume. Every node accepts writes and replicates them by delta gossip over QUIC. Nodes converge even if messages
//! are lost or reordered.
//!
//! The crates, from the data model to the API: [`playmark_core`] → [`playmark_rocks`],
//! [`playmark_transport`] → [`playmark_node`] → [`playmark_http`]. This crate contains the
//! `playmark` binary and its configuration.
//!
//! Only the binary and its tests use this library; players and services use the HTTP API. To add a
//! setting, start with [`Config`](config::Config), which holds all settings, and
//! [`Flags`](config::Flags), which overrides some of them from the command line.

// `println!` and `eprintln!` panic if the write fails.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod config;
