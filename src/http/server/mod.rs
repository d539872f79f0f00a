//! The HTTP server: what all requests have in common, whatever their endpoint.
//!
//! Clients are TVs, phones and scripts on networks that lose and repeat requests. Each request gets
//! one clear response at a limited cost:
//!
//! 1. [`serve()`] accepts the connection. One worker thread serves it until it closes.
//! 2. [`RequestGuard`] checks the rate limits, the listener, the host, the origin and the credential.
//! 3. The handler has a timeout. It reads a body of limited size, and responds or returns a [`Problem`].
//!
//! [`Problem`] has a constant for each type of error (RFC 9457). It is the lowest module, and [`App`] is
//! one of the highest: its parts do not know it, or each other.
//!
//! The endpoints are in [`api`](crate::api), [`admin`](crate::admin) and `sdk`. This module uses none
//! of them. It includes session tokens, because they authorize heartbeats.
//!
//! We rejected the default limits of libraries. They do not limit the number of connections, or the
//! size and duration of a request head.

mod app;
pub mod auth;
pub(crate) mod body;
pub(crate) mod budget;
pub mod cells;
mod client_network;
pub(crate) mod connections;
pub mod cors;
pub(crate) mod etag;
pub(crate) mod guard;
pub mod limits;
pub(crate) mod metrics;
pub(crate) mod middleware;
pub(crate) mod openapi;
pub(crate) mod places;
pub(crate) mod problems;
mod request_log;
mod serve;
mod socket;
pub(crate) mod streams;
pub mod tls;
mod tokens;
mod unread;
mod unsent;
mod workers;

pub use app::{App, AppState};
pub use body::BODY_BYTES_MAX;
pub use budget::MemoryBudget;
pub use connections::{CLOSING_MAX, CONNECTIONS_MAX, Connections};
pub use guard::{HttpOptions, Listener, RequestGuard};
pub use problems::{PROBLEMS, Problem, markdown as problems};
pub use serve::{HEAD_BYTES_MAX, HEADERS_MAX, Respond, serve};
pub use streams::{STREAMS_MAX, Streams};
pub use tokens::Tokens;
pub use workers::Workers;
