//! Tests of nodes with programs that others wrote: HAProxy, Prometheus, curl, Python, strace and unshare.
//!
//! `tests/run programs` installs them. A plain `cargo test` does not build this target.

mod curl;
mod documentation;
mod fault_injection;
mod firewall;
mod full_disk;
#[path = "../harness/mod.rs"]
mod harness;
mod load_balancer;
mod monitoring;
mod overload;
mod routing_hint;
mod slow_disk;
mod slow_peer;
mod system_calls;
#[path = "../harness/wait.rs"]
mod wait;
