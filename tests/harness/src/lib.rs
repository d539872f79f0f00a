//! Test harness that runs `playmark serve` as a process and acts as its clients.
//!
//! - [`ServeCommand`] is a command line, and [`Node`] a running process.
//! - [`playmark`] runs any other command.
//! - [`TokenSigner`] signs session tokens, and [`Issuer`] bearer tokens.
//! - [`expect_problem`] checks error responses.
//! - [`ThreeRegions`] is a cluster, and [`Service`] has several cells.
#![allow(dead_code, unused_imports, reason = "each test target uses a part of it")]

mod authority;
mod certificate;
mod command;
mod corruption;
mod event_stream;
mod http_client;
mod in_process;
mod issuer;
mod load_generator;
mod problem;
mod process;
mod raw_http;
mod service;
mod three_regions;
mod tokens;
mod wrong_cell;

pub(crate) use authority::Authority;
pub(crate) use certificate::{Certificate, trust};
pub(crate) use command::{CommandOutput, copy_directory, playmark, playmark_in};
pub(crate) use corruption::{corrupt_log, corrupt_table};
pub(crate) use event_stream::EventStream;
pub(crate) use http_client::{
    HttpClient, anonymous_heartbeat, percent_encode, resume_point_path, session_heartbeat, title_json,
    title_path,
};
pub(crate) use in_process::{single_node_options, start_in_process};
pub(crate) use issuer::{Issuer, JwksServer, ada_claims};
pub(crate) use load_generator::LoadGenerator;
pub(crate) use problem::{expect_invalid, expect_problem, parse_problem};
pub(crate) use process::{Node, ServeCommand, send_signal};
pub(crate) use raw_http::{RawConnection, raw_request, split_response};
pub(crate) use service::{Cell, Service, cell_entry};
pub(crate) use three_regions::{ThreeRegions, established_links, resume_point_after};
pub(crate) use tokens::{TokenSigner, claims, days_ms};
