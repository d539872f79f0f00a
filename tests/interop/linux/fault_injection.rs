//! Fault injection: system calls of a node that fail or take long.

use std::{fs, process::Stdio};

use harness::{Node, send_signal, wait_until, with_timeout};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};

/// Injects faults into the system calls of one node with `strace`.
pub(crate) struct FaultInjection {
    strace: Child,
}

impl FaultInjection {
    /// Injects a fault into these comma-separated system calls. Examples for `fault` are `error=EIO`,
    /// and `delay_enter=1000000` with a delay in microseconds.
    pub(crate) async fn start(node: &Node, calls: &str, fault: &str) -> Self {
        Self::attach(&[node.pid().to_string()], &["--follow-forks"], calls, fault).await
    }

    /// Like `start`, but only for the threads whose names begin with `prefix`.
    pub(crate) async fn start_in_threads(node: &Node, prefix: &str, calls: &str, fault: &str) -> Self {
        let mut threads = Vec::new();
        for thread in fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten() {
            if fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.starts_with(prefix)) {
                threads.push(thread.file_name().into_string().unwrap());
            }
        }
        Self::attach(&threads, &[], calls, fault).await
    }

    async fn attach(ids: &[String], options: &[&str], calls: &str, fault: &str) -> Self {
        let messages = NamedTempFile::new().unwrap();
        let mut command = Command::new("strace");
        // So that a signal ends strace, and it detaches from the node properly.
        command.args(["--interruptible=anywhere", "--output=/dev/null"]).args(options);
        command.arg(format!("--trace={calls}")).arg(format!("--inject={calls}:{fault}"));
        command.arg(format!("--attach={}", ids.join(",")));
        command.stdin(Stdio::null()).stderr(messages.reopen().unwrap()).kill_on_drop(true);
        let strace = command.spawn().expect("strace is installed");
        // `TracerPid` in /proc changes earlier, before strace stops the thread.
        wait_until(async || fs::read_to_string(&messages).unwrap().matches(" attached").count() >= ids.len())
            .await;
        Self { strace }
    }

    /// Ends the fault injection.
    pub(crate) async fn stop(mut self) {
        send_signal("TERM", self.strace.id().unwrap()).await;
        with_timeout(self.strace.wait()).await.unwrap();
    }
}
