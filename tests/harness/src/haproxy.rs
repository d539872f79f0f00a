//! HAProxy in front of nodes.

use std::{
    fs::{self, File},
    io,
    net::{SocketAddr, TcpListener},
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};

use tokio::process::{Child, Command};

use crate::{HttpClient, playmark, wait_until};

/// A running HAProxy. Dropping it ends the process.
pub struct Haproxy {
    /// The address for players.
    pub address: SocketAddr,
    process: Child,
    log: PathBuf,
}

impl Haproxy {
    /// The socket that HAProxy inherits, so that no other program can take the port before it has started.
    pub const BIND: &str = "fd@3";

    /// Starts it with the configuration that `playmark generate` prints, and waits until it reaches the node.
    pub async fn start(home: &Path, node: SocketAddr) -> io::Result<Self> {
        let generate =
            ["generate", "haproxy", "--keep-user", "--bind", Self::BIND, "--node", &node.to_string()];
        let haproxy = Self::run(home, &playmark(generate).await.expect_success())?;
        let client = HttpClient::new(haproxy.address);
        wait_until(async || client.try_get("/readyz").await.is_some_and(|ready| ready.status().is_success()))
            .await;
        Ok(haproxy)
    }

    /// Starts it with a configuration that binds [`Self::BIND`].
    pub fn run(home: &Path, configuration: &str) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let [file, log] = ["haproxy.cfg", "haproxy.log"].map(|name| home.join(name));
        fs::write(&file, configuration)?;
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"exec haproxy -db -f "$0" 3<&0 </dev/null"#]).arg(file);
        let process =
            shell.stdin(OwnedFd::from(listener)).stderr(File::create(&log)?).kill_on_drop(true).spawn()?;
        Ok(Self { address, process, log })
    }

    /// What HAProxy has logged so far.
    pub fn log(&self) -> io::Result<String> {
        fs::read_to_string(&self.log)
    }

    /// The id of its process.
    pub fn pid(&self) -> u32 {
        self.process.id().expect("nothing waits for its end")
    }

    /// The lines of its log that take a node out of a backend.
    pub fn removals(&self) -> io::Result<Vec<String>> {
        Ok(self.log()?.lines().filter(|line| line.contains(" is DOWN")).map(str::to_owned).collect())
    }
}
