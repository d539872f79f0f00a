//! Playmark stores watch positions of video viewers.
//!
//! Players send heartbeats as often as once a second, and any device in any region can ask where to
//! resume. Every node accepts writes and replicates them by delta gossip over QUIC. Nodes converge even if messages
//! are lost or reordered. The layers, from the data model to the API: [`playmark_core`] → [`rocks`] →
//! [`transport`] → [`node`] → [`server`] → [`api`], [`admin`].

// These macros panic if their write fails.
#![deny(clippy::print_stdout, clippy::print_stderr)]

/// Version of this build. Releases add the time and the commit, such as `0.1.0+20261222.153042.3b5e1a2c`.
pub const VERSION: &str = match option_env!("PLAYMARK_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

pub use playmark_core::{cells, crdt, membership, playback, replica, store};

pub mod admin;
pub mod api;
mod backoff;
pub mod config;
pub mod durable;
mod fairness;
pub mod file_watch;
pub mod node;
mod pem;
pub mod rocks;
pub mod routes;
mod sdk;
pub mod server;
mod throttle;
mod timeout;
pub mod transport;
