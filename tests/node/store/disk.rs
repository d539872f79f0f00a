//! A disk that fails under a child process, as `disk.c` describes.

use std::{fs, path::PathBuf, process::Command};

use tempfile::TempDir;

use crate::store::child::RunningChild;

pub(crate) struct Disk {
    home: TempDir,
    library: PathBuf,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("saved")).unwrap();
        let library = home.path().join("disk.so");
        let mut compiler = Command::new("cc");
        // The declarations of the C library say that no path is null, and the compiler believes it.
        compiler.args(["-shared", "-fPIC", "-O1", "-fno-delete-null-pointer-checks"]);
        compiler.args(["tests/node/store/disk.c", "-ldl", "-o"]).arg(&library);
        assert!(compiler.status().expect("there is a C compiler").success(), "disk.c compiles");
        Self { home, library }
    }

    /// The directory of the store.
    pub(super) fn store(&self) -> PathBuf {
        self.home.path().join("store")
    }

    /// Runs a test as a child, until it ends or the power fails. Returns the last acknowledged batch.
    pub(super) fn run(&self, test: &str, faults: &[String]) -> Option<u64> {
        let owned = self.wrapper(faults);
        let wrapper: Vec<_> = owned.iter().map(String::as_str).collect();
        let mut child = RunningChild::start_under(&wrapper, test, &self.store());
        let acknowledged = child.read_until(|_| false);
        assert!(child.wait().success(), "the child failed under {faults:?}");
        acknowledged
    }

    /// Makes each sync take a second from now on.
    pub(crate) fn slow_down(&self) {
        fs::write(self.home.path().join("slow"), []).unwrap();
    }

    /// The file that makes syncs hang for as long as it exists.
    pub(crate) fn hang_switch(&self) -> PathBuf {
        self.home.path().join("hang")
    }

    /// The file that makes reads of tables hang for as long as it exists. It lists the threads that wait.
    pub(crate) fn stuck_switch(&self) -> PathBuf {
        self.home.path().join("stuck")
    }

    /// The file that makes the driver's writes hang for as long as it exists.
    pub(crate) fn stall_switch(&self) -> PathBuf {
        self.home.path().join("stall")
    }

    /// Cuts the power at the next operation. Everything that is not synced is lost.
    pub(crate) fn cut_power(&self) {
        fs::write(self.home.path().join("cut"), []).unwrap();
    }

    /// The command under which a process has these faults.
    #[expect(clippy::disallowed_methods, reason = "`tests/run races` preloads a library, too")]
    pub(crate) fn wrapper(&self, faults: &[String]) -> Vec<String> {
        let others = std::env::var("LD_PRELOAD").unwrap_or_default();
        let preload = format!("LD_PRELOAD={} {others}", self.library.display());
        let mut wrapper = vec!["env".to_owned(), preload];
        for (variable, name) in [("CUT_SAVED", "saved"), ("CUT_SWITCH", "cut"), ("SLOW_SWITCH", "slow")] {
            wrapper.push(format!("{variable}={}", self.home.path().join(name).display()));
        }
        wrapper.push(format!("HANG_SWITCH={}", self.hang_switch().display()));
        wrapper.push(format!("STUCK_SWITCH={}", self.stuck_switch().display()));
        wrapper.push(format!("STALL_SWITCH={}", self.stall_switch().display()));
        wrapper.extend_from_slice(faults);
        wrapper
    }
}
