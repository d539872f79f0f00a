//! Runs `playmark serve` as a process and acts as its clients, for tests and benchmarks.
//!
//! - [`ServeCommand`] is a command line, and [`Node`] a running process.
//! - [`playmark()`] runs any other command.
//! - [`TokenSigner`] signs session tokens, and [`Issuer`] bearer tokens.
//! - [`expect_problem`] checks error responses.
//! - [`ThreeRegions`] is a cluster, and [`Service`] has several cells.
//! - [`wait_until`] polls, and [`with_timeout`] limits any other wait.
//!
//! Scripts use the program `with-node`. The local cluster starts its nodes without this crate, so that one
//! bug cannot blind all tests.
#![expect(clippy::missing_panics_doc, reason = "a panic fails the test, as it should")]
#![expect(clippy::return_self_not_must_use, reason = "a command that is not used starts no node")]
#![expect(missing_debug_implementations, reason = "a failed test prints the logs of its nodes instead")]

// Only selects its features: see Cargo.toml.
#[cfg(feature = "default")]
use proptest as _;

mod authority;
#[cfg(feature = "browser")]
mod browser;
mod bucket;
mod certificate;
mod command;
mod corruption;
mod event_stream;
mod full_batch;
mod haproxy;
mod http_client;
mod in_process;
mod issuer;
mod key_file;
mod load_generator;
mod problem;
mod process;
mod raw_http;
mod service;
mod small_machine;
mod three_regions;
mod tokens;
mod wait;
#[cfg(feature = "browser")]
mod web_driver;
mod wrong_cell;

pub use authority::Authority;
#[cfg(feature = "browser")]
pub use browser::{Browser, Network};
pub use certificate::{Certificate, trust};
pub use command::{CommandOutput, binary, copy_directory, playmark, playmark_in, playmark_with};
pub use corruption::{corrupt_log, corrupt_table, largest_table};
pub use event_stream::{EventStream, ReceivedEvent};
pub use full_batch::{expect_full_batch_stored, full_batch};
pub use haproxy::Haproxy;
pub use http_client::{
    HttpClient, anonymous_heartbeat, client_builder, direct_client, percent_encode, resume_point_path,
    session_heartbeat, title_json, title_path,
};
pub use in_process::{single_node_options, start_in_process};
pub use issuer::{Issuer, JwksServer, ada_claims};
pub use key_file::KeyFile;
pub use load_generator::{LoadGenerator, RunningLoad};
pub use problem::{expect_invalid, expect_problem, parse_problem};
pub use process::{Node, ServeCommand, send_signal};
pub use raw_http::{RawConnection, raw_request, split_response};
pub use service::{Cell, NO_URL, Service, cell_entry};
pub use small_machine::{Cgroup, copy_cold_store, evict_from_page_cache};
pub use three_regions::{ThreeRegions, established_links, resume_point_after};
pub use tokens::{TokenSigner, claims, days_ms};
pub use wait::{TEST_TIMEOUT, wait_for, wait_until, with_timeout};
#[cfg(feature = "browser")]
pub use web_driver::Engine;
