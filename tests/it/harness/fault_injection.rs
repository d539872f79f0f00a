//! Fault injection: system calls of a node that fail or take long.

use std::{fs, process::Stdio};

use tokio::process::{Child, Command};

use super::{Node, process::send_signal};
use crate::wait::{wait_until, with_timeout};

/// Injects faults into the system calls of one node with `strace`.
pub(crate) struct FaultInjection {
    strace: Child,
}

impl FaultInjection {
    /// Injects a fault into these comma-separated system calls. Examples for `fault` are `error=EIO`,
    /// and `delay_enter=1000000` with a delay in microseconds.
    pub(crate) async fn start(node: &Node, calls: &str, fault: &str) -> Self {
        let mut strace = Command::new("strace");
        // So that a signal ends strace, and it detaches from the node properly.
        strace.args(["--interruptible=anywhere", "--follow-forks", "--output=/dev/null"]);
        strace.arg(format!("--trace={calls}")).arg(format!("--inject={calls}:{fault}"));
        strace.arg(format!("--attach={}", node.pid()));
        let strace = strace.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn();
        let faults = Self { strace: strace.expect("strace is installed") };
        let threads = format!("/proc/{}/task", node.pid());
        let is_traced = |thread: &fs::DirEntry| {
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            status.lines().any(|line| line.starts_with("TracerPid:") && !line.ends_with("\t0"))
        };
        wait_until(async || {
            let mut threads = fs::read_dir(&threads).expect("the node runs").flatten();
            threads.all(|thread| is_traced(&thread))
        })
        .await;
        faults
    }

    /// Ends the fault injection.
    pub(crate) async fn stop(mut self) {
        send_signal("TERM", self.strace.id().expect("it runs")).await;
        with_timeout(self.strace.wait()).await.expect("it is our child");
    }
}
