//! Integration tests with RocksDB, QUIC, sockets and processes, in one binary.
//!
//! They need only what the build needs. Those with other programs are in `tests/interop` and `tests/clients`.

#![cfg(test)]
// Some helpers serve only the tests that need Linux.
#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, unused_imports, reason = "their tests are compiled out")
)]

mod cells;
mod cells_view;
mod deferral;
mod flaky;
mod formats;
mod http;
mod process;
mod regions;
mod store;
mod transport;
