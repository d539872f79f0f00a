//! Runs a test again in a child process that the parent can kill.
//!
//! The child runs the same test. An environment variable tells it that it is the child. It prints
//! the number of each acknowledged batch.
#![expect(clippy::disallowed_methods, reason = "the environment passes the directory to a child process")]

use std::{
    env,
    ffi::OsStr,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, ExitStatus, Stdio},
};

/// Environment variable with the child's store directory.
const STORE_DIR_VARIABLE: &str = "PLAYMARK_IT_STORE";

/// The store directory, if this process is a child.
pub(super) fn directory() -> Option<PathBuf> {
    env::var_os(STORE_DIR_VARIABLE).map(Into::into)
}

/// Prints the number in one write, so that a kill cannot truncate it.
pub(super) fn acknowledge(number: u64) {
    std::io::stdout().write_all(format!("acknowledged {number}\n").as_bytes()).unwrap();
}

/// A running child, and the last batch it acknowledged.
pub(super) struct RunningChild {
    process: Child,
    output: BufReader<ChildStdout>,
    acknowledged: Option<u64>,
}

impl RunningChild {
    /// Runs one test of this binary as a child. `test` is its full name.
    pub(super) fn start(test: &str, directory: &Path) -> Self {
        Self::start_under(&[], test, directory)
    }

    /// Like `start`, but runs the child under another program.
    pub(super) fn start_under(wrapper: &[&str], test: &str, directory: &Path) -> Self {
        let binary = env::current_exe().unwrap();
        let test_args = ["--include-ignored", "--exact", test, "--nocapture", "--test-threads=1"];
        let mut args =
            wrapper.iter().map(OsStr::new).chain([binary.as_os_str()]).chain(test_args.map(OsStr::new));
        let mut command = Command::new(args.next().unwrap());
        command.args(args).env(STORE_DIR_VARIABLE, directory).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Self { process, output, acknowledged: None }
    }

    /// Kills the child once it has acknowledged enough. Returns the last acknowledged number.
    pub(super) fn kill_after_acks(&mut self, is_enough: impl Fn(u64) -> bool) -> Option<u64> {
        self.read_until(is_enough);
        self.kill()
    }

    /// Kills the child when the condition holds or the child has exited.
    pub(super) fn kill_when(&mut self, condition: impl Fn() -> bool) -> Option<u64> {
        while !condition() && self.process.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
        self.kill()
    }

    /// Waits until the child exits.
    pub(super) fn wait(&mut self) -> ExitStatus {
        self.process.wait().unwrap()
    }

    /// Kills the child, and returns the last acknowledged number.
    pub(super) fn kill(&mut self) -> Option<u64> {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        self.read_until(|_| false)
    }

    /// Reads until the child has acknowledged enough, or exits.
    pub(super) fn read_until(&mut self, is_enough: impl Fn(u64) -> bool) -> Option<u64> {
        while !self.acknowledged.is_some_and(&is_enough) {
            let mut line = String::new();
            if self.output.read_line(&mut line).unwrap() == 0 {
                break;
            }
            // The first one is on the line with the name of the test.
            if let Some((_, number)) = line.trim_end().split_once("acknowledged ") {
                self.acknowledged = Some(number.parse().unwrap());
            }
        }
        self.acknowledged
    }
}

impl Drop for RunningChild {
    fn drop(&mut self) {
        // The child may still run after a failed assertion.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
