//! Integration tests with RocksDB, QUIC, sockets and processes, in one binary.
//!
//! They need only what the build needs. Those with other programs are in `tests/programs` and `tests/browser`.

mod cells;
mod cells_view;
mod flaky;
#[path = "../harness/mod.rs"]
mod harness;
mod http;
mod node;
mod regions;
mod store;
mod transport;
#[path = "../harness/wait.rs"]
mod wait;
