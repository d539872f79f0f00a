//! Runs `playmark` commands to completion.

use std::{
    env,
    ffi::OsStr,
    path::{self, Path},
    sync::LazyLock,
};

use tokio::process::Command;

use crate::{HttpClient, with_timeout};

/// Exit code and output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    code: Option<i32>,
    output: String,
    errors: String,
}

impl CommandOutput {
    /// Expects success, and returns the standard output.
    pub fn expect_success(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.output
    }

    /// Expects this exit code, and returns the standard output and the standard error.
    pub fn expect_code(self, code: i32) -> [String; 2] {
        assert_eq!(self.code, Some(code), "{self:?}");
        [self.output, self.errors]
    }

    /// The exit code, unless a signal has ended the command.
    pub fn code(&self) -> Option<i32> {
        self.code
    }

    /// The standard output.
    pub fn output(&self) -> &str {
        &self.output
    }

    /// Expects this exit code, and returns all output.
    pub fn expect_failure(self, code: i32) -> String {
        self.expect_code(code).concat()
    }
}

/// Absolute path of the `playmark` binary: `PLAYMARK_BIN`, or the one that cargo has built with this program.
#[expect(clippy::disallowed_methods, reason = "`tests/run` chooses")]
pub fn binary() -> &'static str {
    static BINARY: LazyLock<String> = LazyLock::new(|| {
        let file = if let Some(file) = env::var_os("PLAYMARK_BIN") {
            path::absolute(file).expect("PLAYMARK_BIN is not empty")
        } else {
            let program = env::current_exe().expect("this program is a file");
            // A test is in `build/PACKAGE/HASH/out` below the binaries.
            let mut candidates = program.ancestors().skip(1).take(5).map(|folder| folder.join("playmark"));
            candidates
                .find(|file| file.is_file())
                .expect("cargo has built the node, or PLAYMARK_BIN names one")
        };
        file.to_str().expect("the path is text").to_owned()
    });
    &BINARY
}

/// Runs `playmark` with these arguments.
pub async fn playmark(args: impl IntoIterator<Item: AsRef<OsStr>>) -> CommandOutput {
    playmark_in(Path::new("."), args).await
}

/// Like `playmark`, but in this directory.
pub async fn playmark_in(folder: &Path, args: impl IntoIterator<Item: AsRef<OsStr>>) -> CommandOutput {
    playmark_with(folder, &[], args).await
}

/// Like `playmark_in`, and with these variables.
pub async fn playmark_with(
    folder: &Path,
    variables: &[(&str, &str)],
    args: impl IntoIterator<Item: AsRef<OsStr>>,
) -> CommandOutput {
    let mut command = Command::new(binary());
    remove_test_variables(&mut command);
    run(command.args(args).envs(variables.iter().copied()).current_dir(folder)).await
}

/// Removes variables such as `PLAYMARK_BIN`, of which a node would warn. Those for the key of a section stay.
pub(crate) fn remove_test_variables(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("PLAYMARK_") && !name.contains("__")) {
            command.env_remove(name);
        }
    }
}

async fn run(command: &mut Command) -> CommandOutput {
    let result = with_timeout(command.output()).await.expect("it can be started");
    let [output, errors] =
        [result.stdout, result.stderr].map(|bytes| String::from_utf8(bytes).expect("it is text"));
    CommandOutput { code: result.status.code(), output, errors }
}

impl HttpClient {
    /// Runs a command against this node.
    pub async fn run_command(&self, args: &[&str]) -> CommandOutput {
        playmark([args, &["--admin", &self.admin_address.to_string()]].concat()).await
    }

    /// Runs a script of bash in this directory. Its commands `playmark …` go to this node.
    pub async fn run_script(&self, folder: &Path, script: &str) -> CommandOutput {
        let script = format!("playmark() {{ \"$0\" \"$@\" --admin {}; }}; {script}", self.admin_address);
        run(Command::new("bash").args(["-c", &script, binary()]).current_dir(folder)).await
    }
}

/// Copies a directory, such as the data of a stopped node.
pub async fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").arg(from).arg(to).status().await;
    assert!(copied.expect("every system copies").success());
}
