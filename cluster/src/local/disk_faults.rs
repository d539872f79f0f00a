//! Disk faults of a running node, injected into its system calls with `strace`.
//!
//! This needs neither root nor a disk for each node. On systems that restrict `ptrace` to child
//! processes, it fails.

use std::{fs, process::Stdio, sync::Arc};

use anyhow::{Context, Result, bail, ensure};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::{LocalCluster, POLL_INTERVAL, ProcessState, node::SHUTDOWN_TIMEOUT, watchdog::Watchdog};

/// What is wrong with a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// Each sync takes a second.
    Slow,
    /// Syncs fail.
    Failing,
    /// No space is free.
    Full,
}

/// A disk fault that lasts until it is stopped or the node exits.
#[derive(Debug)]
pub struct InjectedFault {
    strace: Child,
    watchdog: Arc<Watchdog>,
}

impl DiskFault {
    /// Options of `strace`.
    fn options(self) -> [&'static str; 2] {
        match self {
            Self::Slow => ["--trace=fdatasync,fsync", "--inject=fdatasync,fsync:delay_enter=1s"],
            Self::Failing => ["--trace=fdatasync,fsync", "--inject=fdatasync,fsync:error=EIO"],
            // The first five members of `struct statfs`: type, block size, and the numbers of blocks,
            // of free blocks, and of those that are free for users.
            Self::Full => [
                "--trace=statfs,fstatfs",
                "--inject=statfs,fstatfs:poke_exit=@arg2=\
                 53ef00000000000000100000000000000000100000000000\
                 00000000000000000000000000000000",
            ],
        }
    }
}

impl LocalCluster {
    /// Injects a disk fault into a running node.
    pub async fn inject_disk_fault(&self, name: &str, fault: DiskFault) -> Result<InjectedFault> {
        let node = self.find_single_node(name)?;
        let ProcessState::Running { pid } = node.state() else { bail!("{name} is not running") };
        ensure!(!is_traced(pid), "{name} already has a disk fault");
        let mut strace = Command::new("strace")
            // With `interruptible`, a signal ends strace, and it detaches from the node properly.
            .args(["--interruptible=anywhere", "--follow-forks", "--output=/dev/null"])
            .args(fault.options())
            .arg(format!("--attach={pid}"))
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("cannot start strace")?;
        while !is_traced(pid) {
            if let Some(status) = strace.try_wait()? {
                bail!("strace cannot attach to {name} ({status})");
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(InjectedFault { strace, watchdog: Arc::clone(&self.watchdog) })
    }
}

fn is_traced(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().any(|line| line.starts_with("TracerPid:") && !line.ends_with("\t0"))
}

impl InjectedFault {
    /// Ends the fault.
    pub async fn stop(mut self) -> Result<()> {
        // `None` if the node has exited, and strace with it.
        if let Some(pid) = self.strace.id() {
            self.watchdog.terminate(pid).await?;
            timeout(SHUTDOWN_TIMEOUT, self.strace.wait()).await.context("strace did not exit")??;
        }
        Ok(())
    }
}
