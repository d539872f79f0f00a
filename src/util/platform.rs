//! The system calls that differ between Linux and macOS.
//!
//! Production runs on Linux only. macOS is for development, so a node there does without the calls that
//! it lacks.

use std::{fs::File, io, net::TcpStream, time::Duration};

use rustix::{
    process::{Resource, Rlimit, getrlimit, setrlimit},
    time::{ClockId, clock_gettime},
};

/// The monotonic clock that keeps running while the machine is suspended.
#[cfg(target_os = "linux")]
const CLOCK_WITH_SUSPENDS: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK_WITH_SUSPENDS: ClockId = ClockId::Monotonic;

/// Highest soft limit of open files that every version of macOS accepts: `OPEN_MAX` in `setrlimit(2)`.
const MACOS_FILES_MAX: u64 = 10_240;

/// The time since the machine booted, including suspends.
pub(crate) fn since_boot() -> Duration {
    clock_gettime(CLOCK_WITH_SUSPENDS).try_into().expect("the uptime is not negative")
}

/// Raises this process's soft limit of open files as far as the system allows.
pub fn raise_files_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    // On macOS, the hard limit is usually infinite, which is not a valid soft limit.
    let highest = limit.maximum.unwrap_or(MACOS_FILES_MAX);
    let current = limit.current.map(|current| current.max(highest));
    Ok(setrlimit(Resource::Nofile, Rlimit { current, ..limit })?)
}

/// Makes the kernel close a connection whose data stays unacknowledged for this long. Linux only.
pub fn set_user_timeout(stream: &TcpStream, timeout_ms: u32) -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, timeout_ms)?),
        _ => {
            let _ = (stream, timeout_ms);
            Err(io::ErrorKind::Unsupported.into())
        }
    }
}

/// Stops the kernel from reading more of this open file than was asked for. Linux only.
pub fn disable_readahead(file: &File) -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random)?),
        _ => {
            let _ = file;
            Err(io::ErrorKind::Unsupported.into())
        }
    }
}

/// Stops the kernel from giving this process transparent huge pages. Linux only.
pub fn disable_huge_pages() -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => Ok(rustix::thread::disable_transparent_huge_pages(true)?),
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}
