//! Kills the nodes if this process is killed.
//!
//! If this process ends normally, it shuts down the nodes. If it is killed, the kernel closes its
//! end of a pipe, and a shell at the other end kills the remaining nodes. The shell also sends the
//! other signals, such as SIGTERM, for which the standard library has no function.

use std::process::Stdio;

use anyhow::{Context, Result};
use tokio::{
    io::AsyncWriteExt,
    process::{Child, ChildStdin, Command},
    sync::Mutex,
};

const SCRIPT: &str = r#"
trap '' INT TERM HUP
pids=
while read -r verb pid; do
  case $verb in
    add) pids="$pids $pid" ;;
    gone)
      rest=
      for other in $pids; do [ "$other" = "$pid" ] || rest="$rest $other"; done
      pids=$rest ;;
    terminate) kill -TERM "$pid" ;;
    pause) kill -STOP "$pid" ;;
    resume) kill -CONT "$pid" ;;
  esac
done
for pid in $pids; do kill -KILL "$pid"; done
"#;

/// A shell that keeps a list of the running nodes.
#[derive(Debug)]
pub(super) struct Watchdog {
    stdin: Mutex<ChildStdin>,
    // Not killed with this process, because it must still kill the nodes.
    _shell: Child,
}

impl Watchdog {
    pub(super) fn start() -> Result<Self> {
        let mut shell = Command::new("/bin/sh")
            .args(["-c", SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Ctrl-C in the terminal must reach only this process.
            .process_group(0)
            .spawn()
            .context("cannot start /bin/sh")?;
        let stdin = Mutex::new(shell.stdin.take().expect("its standard input is a pipe"));
        Ok(Self { stdin, _shell: shell })
    }

    /// Adds a process that must be killed if this one ends first.
    pub(super) async fn add(&self, pid: u32) -> Result<()> {
        self.send("add", pid).await
    }

    /// Removes a process that has exited, because another process may get its id.
    pub(super) async fn remove(&self, pid: u32) -> Result<()> {
        self.send("gone", pid).await
    }

    /// Sends SIGTERM to a process.
    pub(super) async fn terminate(&self, pid: u32) -> Result<()> {
        self.send("terminate", pid).await
    }

    /// Pauses a process with SIGSTOP.
    pub(super) async fn pause(&self, pid: u32) -> Result<()> {
        self.send("pause", pid).await
    }

    /// Continues a paused process with SIGCONT.
    pub(super) async fn resume(&self, pid: u32) -> Result<()> {
        self.send("resume", pid).await
    }

    async fn send(&self, verb: &str, pid: u32) -> Result<()> {
        let line = format!("{verb} {pid}\n");
        self.stdin.lock().await.write_all(line.as_bytes()).await.context("the watchdog has exited")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

    fn sleeper() -> Child {
        Command::new("sleep").arg("600").kill_on_drop(true).spawn().unwrap()
    }

    async fn exits(child: &mut Child) -> bool {
        timeout(EXIT_TIMEOUT, child.wait()).await.is_ok()
    }

    #[tokio::test]
    async fn kills_only_watched_processes_when_its_owner_exits() {
        let mut watched = sleeper();
        let mut removed = sleeper();
        let watchdog = Watchdog::start().unwrap();
        for child in [&watched, &removed] {
            watchdog.add(child.id().unwrap()).await.unwrap();
        }
        watchdog.remove(removed.id().unwrap()).await.unwrap();
        drop(watchdog);
        assert!(exits(&mut watched).await);
        assert!(removed.try_wait().unwrap().is_none());
    }

    #[tokio::test]
    async fn terminates_a_process() {
        let mut child = sleeper();
        let watchdog = Watchdog::start().unwrap();
        watchdog.terminate(child.id().unwrap()).await.unwrap();
        assert!(exits(&mut child).await);
    }
}
