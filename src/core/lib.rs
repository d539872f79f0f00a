//! The core of Playmark: decides which playback position wins, and makes replicas converge.
//!
//! Both the node and the simulator run this crate, which defines the playback rules and the
//! replication protocol. Start with [`Register`](crdt::Register), which holds and merges a
//! position, and [`Replica`](replica::Replica), which replicates registers. For a runnable example,
//! see `docs/examples/two_replicas.rs`.
//!
//! The crate is sans-I/O: it uses no runtime, sockets, files or clocks. Callers pass in time and
//! randomness, so the simulator can run it in virtual time.
//!
//! From the bottom up, the layers are [`crdt`] → [`playback`] → [`store`] → [`replica`] → [`cells`]
//! → [`driver`]. In front of the driver, [`admission`] decides what a request stores, and
//! [`deferral`] coalesces the heartbeats of uninterrupted playback.

pub mod admission;
pub mod cells;
pub mod crdt;
pub mod deferral;
pub mod driver;
pub mod membership;
pub mod playback;
pub mod replica;
pub mod store;
