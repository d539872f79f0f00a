//! Runs a node in a separate process, for benches.

use std::{
    fs,
    io::{BufRead, BufReader, Read},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use load::Endpoint;

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub struct Node {
    process: Child,
    /// The address for players.
    pub address: SocketAddr,
    home: Option<tempfile::TempDir>,
}

impl Node {
    /// Starts a node without data.
    pub fn start() -> Self {
        Self::start_in(tempfile::TempDir::new().expect("a directory can be made"))
    }

    /// Starts a node on the `data` of this directory, which is deleted with the node.
    pub fn start_in(home: tempfile::TempDir) -> Self {
        Self::serve(&node_binary(), home)
    }

    /// Starts another build of the node, without data.
    pub fn start_binary(binary: &Path) -> Self {
        Self::serve(binary, tempfile::TempDir::new().expect("a directory can be made"))
    }

    fn serve(binary: &Path, home: tempfile::TempDir) -> Self {
        let mut command = Command::new(binary);
        command.args(["serve", "--http-listen", "127.0.0.1:0", "--data-dir"]).arg(home.path().join("data"));
        Self::spawn(command, Some(home))
    }

    /// Starts a build of the node that may open 1,024 files and trusts a proxy on loopback.
    pub fn start_behind_proxy(binary: &Path) -> Self {
        let home = tempfile::TempDir::new().expect("a directory can be made");
        let file = home.path().join("playmark.toml");
        fs::write(&file, "[http]\ntrusted_proxies = [\"127.0.0.1\"]\n").expect("a file can be written");
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -n 1024; exec \"$0\" \"$@\""]).arg(binary);
        command.args(["serve", "--http-listen", "127.0.0.1:0", "--config"]).arg(file);
        command.arg("--data-dir").arg(home.path().join("data"));
        Self::spawn(command, Some(home))
    }

    /// Starts this bench again, as a server that does nothing.
    pub fn start_self(arg: &str) -> Self {
        let mut command = Command::new(std::env::current_exe().expect("it runs"));
        command.arg(arg);
        Self::spawn(command, None)
    }

    fn spawn(mut command: Command, home: Option<tempfile::TempDir>) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it can be started");
        let output = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let mut lines = output.map_while(Result::ok);
        let address = lines.find_map(|line| line.strip_prefix("http listens on ")?.parse().ok());
        Self { process, address: address.expect("it says where it listens"), home }
    }

    /// Kills the process. Returns its directory, for a restart.
    pub fn crash(mut self) -> tempfile::TempDir {
        self.process.kill().expect("it runs");
        self.process.wait().expect("it has ended");
        self.home.take().expect("it has a home")
    }

    /// Resident memory in KiB.
    pub fn resident(&self) -> usize {
        self.memory("VmRSS:")
    }

    /// Maximum resident memory in KiB.
    pub fn peak(&self) -> usize {
        self.memory("VmHWM:")
    }

    fn memory(&self, field: &str) -> usize {
        usize::try_from(self.read_proc("status", field)).expect("it fits this machine")
    }

    /// Bytes written to disk: log, files and compactions.
    pub fn written(&self) -> u64 {
        self.read_proc("io", "write_bytes:")
    }

    /// A value from proc(5).
    fn read_proc(&self, file: &str, field: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/{file}", self.process.id())).expect("it runs");
        let line = text.lines().find_map(|line| line.strip_prefix(field)).expect("a line");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    /// CPU time of its threads.
    pub fn cpu_time(&self) -> Duration {
        crate::cpu_time::cpu_time(self.process.id())
    }

    /// The address for players, for the load generator.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint::http(self.address)
    }

    /// Opens a connection to the address for players.
    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("it is not zero");
        stream.set_nodelay(true).expect("it is open");
        stream
    }
}

/// The build that a benchmark measures.
pub fn node_binary() -> PathBuf {
    cluster::local::binary().expect("tests/bench/run has built it")
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended already. The results would show that.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Reads until `expected` arrives.
pub fn read_until(stream: &mut TcpStream, expected: &str) {
    let mut received = Vec::new();
    let mut buffer = [0; 4_096];
    while !String::from_utf8_lossy(&received).contains(expected) {
        let count = stream.read(&mut buffer).expect("it answers");
        assert!(count > 0, "it hung up: {}", String::from_utf8_lossy(&received));
        received.extend_from_slice(&buffer[..count]);
    }
}
