//! Runs `cluster up` and its subcommands, as a user does.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{ExitStatus, Output, Stdio},
    time::Duration,
};

use cluster::local::{self, StateDir};
use tokio::{
    process::{Child, Command},
    time::timeout,
};

/// Timeout of a stop, sufficient for two busy cores.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A running `cluster up`.
pub(crate) struct Tool {
    pub(crate) up: Child,
    pub(crate) dir: PathBuf,
    _state_dir: StateDir,
}

/// The tool, for the cluster in this directory.
pub(crate) fn command(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster"));
    command.env("PLAYMARK_CLUSTER_DIR", dir).stdin(Stdio::null()).kill_on_drop(true);
    command
}

impl Tool {
    /// Starts a cluster from a named topology, and waits until it accepts commands.
    pub(crate) async fn start((name, topology): (&str, &str), arguments: &[&str]) -> Self {
        let state_dir = StateDir::temporary().unwrap();
        let dir = state_dir.path().join("cluster");
        let file = state_dir.path().join(format!("{name}.toml"));
        fs::write(&file, topology).unwrap();
        let mut command = command(&dir);
        command.arg("up").arg(&file).args(arguments);
        command.arg("--binary").arg(local::binary().unwrap());
        let up = command.stdout(Stdio::null()).spawn().unwrap();
        let tool = Self { up, dir, _state_dir: state_dir };
        tool.wait_until_responsive().await;
        tool
    }

    /// Any command waits for a cluster that is starting.
    pub(crate) async fn wait_until_responsive(&self) {
        self.run_successfully(&["status"]).await;
    }

    pub(crate) async fn run(&self, arguments: &[&str]) -> Output {
        command(&self.dir).args(arguments).output().await.unwrap()
    }

    /// Runs a subcommand that must succeed, and returns its output.
    pub(crate) async fn run_successfully(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{arguments:?}: {stdout}");
        stdout
    }

    /// Stops the tool, so that nothing writes to its directory while that is removed.
    pub(crate) async fn stop(mut self) {
        self.stop_with("TERM").await;
    }

    /// Sends a signal, and waits until the tool has exited.
    pub(crate) async fn stop_with(&mut self, signal: &str) -> ExitStatus {
        let pid = self.up.id().unwrap().to_string();
        let sent =
            Command::new("sh").args(["-c", "kill -s \"$1\" \"$2\"", "sh", signal, &pid]).status().await;
        assert!(sent.unwrap().success());
        timeout(TIMEOUT, self.up.wait()).await.unwrap().unwrap()
    }
}
