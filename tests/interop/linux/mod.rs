//! Faults of the operating system, which strace and unshare cause.

pub(crate) mod fault_injection;
mod firewall;
mod full_disk;
mod overload;
mod read_only;
mod slow_disk;
mod slow_peer;
mod stalled_driver;
mod system_calls;
