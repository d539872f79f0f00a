//! QUIC links between real endpoints on the loopback.

mod certs;
pub(crate) mod fixtures;
mod links;
mod partitions;
pub(crate) mod raw_client;
mod rejections;
pub(crate) mod wan_emulator;
