//! Runs `playmark` commands to completion.

use std::{ffi::OsStr, path::Path};

use tokio::process::Command;

use super::HttpClient;
use crate::wait::with_timeout;

/// Exit code and output of a command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    code: Option<i32>,
    output: String,
    errors: String,
}

impl CommandOutput {
    /// Expects success, and returns the standard output.
    pub(crate) fn expect_success(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.output
    }

    /// Expects this exit code, and returns the standard output and the standard error.
    pub(crate) fn expect_code(self, code: i32) -> [String; 2] {
        assert_eq!(self.code, Some(code), "{self:?}");
        [self.output, self.errors]
    }

    /// Expects this exit code, and returns all output.
    pub(crate) fn expect_failure(self, code: i32) -> String {
        self.expect_code(code).concat()
    }
}

/// Runs `playmark` with these arguments.
pub(crate) async fn playmark(args: impl IntoIterator<Item: AsRef<OsStr>>) -> CommandOutput {
    playmark_in(Path::new("."), args).await
}

/// Like `playmark`, but in this directory.
pub(crate) async fn playmark_in(folder: &Path, args: impl IntoIterator<Item: AsRef<OsStr>>) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_playmark"));
    run(command.args(args).current_dir(folder)).await
}

async fn run(command: &mut Command) -> CommandOutput {
    let result = with_timeout(command.output()).await.expect("it can be started");
    let [output, errors] =
        [result.stdout, result.stderr].map(|bytes| String::from_utf8(bytes).expect("it is text"));
    CommandOutput { code: result.status.code(), output, errors }
}

impl HttpClient {
    /// Runs a command against this node.
    pub(crate) async fn run_command(&self, args: &[&str]) -> CommandOutput {
        playmark([args, &["--http", &self.admin_address.to_string()]].concat()).await
    }

    /// Runs a script of bash in this directory. Its commands `playmark …` go to this node.
    pub(crate) async fn run_script(&self, folder: &Path, script: &str) -> CommandOutput {
        let script = format!("playmark() {{ \"$0\" \"$@\" --http {}; }}; {script}", self.admin_address);
        run(Command::new("bash").args(["-c", &script, env!("CARGO_BIN_EXE_playmark")]).current_dir(folder))
            .await
    }
}

/// Copies a directory, such as the data of a stopped node.
pub(crate) async fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").arg(from).arg(to).status().await;
    assert!(copied.expect("every system copies").success());
}
