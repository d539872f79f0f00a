//! Accepts connections, and limits what each may cost. It knows no route.
//!
//! [`serve()`] accepts a connection. One worker thread serves it until it closes.
//!
//! We rejected the default limits of libraries. They do not limit the number of connections, or the
//! size and duration of a request head.

pub(crate) mod client_network;
pub(crate) mod connections;
mod serve;
mod socket;
pub mod tls;
mod unread;
mod unsent;
pub(crate) mod workers;

pub use connections::{CLOSING_MAX, CONNECTIONS_MAX, Connections};
pub use serve::{HEAD_BYTES_MAX, HEADERS_MAX, Respond, serve};
pub use workers::Workers;

/// Maximum size of a body: what browsers let a page send while it closes.
pub const BODY_BYTES_MAX: usize = 64 * 1024;

/// Marks the response to a request that another node has signed, as an extension.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ToNode;
