//! A node's HTTP server: the API for players and services, and the endpoints for operators.
//!
//! The `playmark` binary uses this crate to serve a node. To add or change an endpoint, start with
//! [`Routes`](routes::Routes), which responds to each request, and [`App`](server::App), the state
//! that all handlers share.
//!
//! A request passes through these modules in order:
//!
//! 1. [`listener`] accepts the connection, and knows nothing of Playmark's routes.
//! 2. [`routes`] finds its route in the list of all routes, which also says who may use it.
//! 3. [`server`] admits, runs and records it. [`auth`] checks its credential.
//! 4. A handler in [`api`], [`admin`] or `sdk` responds, or returns one of the [`problems`].

// `println!` and `eprintln!` panic if the write fails.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod admin;
pub mod api;
pub mod auth;
mod client_tls;
pub mod listener;
pub mod problems;
pub mod routes;
mod sdk;
pub mod server;

pub use client_tls::client_tls;
