//! Servers that can be frozen, killed and restarted, such as the stores of the other designs.
//!
//! The stores come from Debian packages. HTTP servers reach Redis and PostgreSQL over Unix sockets, the
//! fastest connection on one machine. All settings that differ from the defaults are chosen for speed.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use load::{Connection, Endpoint, Request};
use tokio::time::{Instant, sleep};

use crate::process::Process;

/// Maximum time until a server is ready.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// Debian's `nobody`, for PostgreSQL, which refuses to run as root.
const NOBODY: u32 = 65_534;

/// The name under which sentinels know the primary and its replicas.
pub(crate) const SENTINEL_GROUP: &str = "positions";

/// A server that can be restarted with its data, at the same address.
pub(crate) struct Server {
    command: Command,
    process: Process,
    /// The address for its clients.
    pub(crate) address: String,
}

impl Server {
    pub(crate) fn start(command: Command, ready: &str, address: String) -> Result<Self> {
        let process = Process::start(&command, ready)?;
        Ok(Self { command, process, address })
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }

    /// Starts it again, and does not wait until it is ready, so that players continue meanwhile.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.process = Process::spawn(&self.command)?.0;
        Ok(())
    }

    /// Redis with an append-only file, synced `everysec` or `always`. Replicas reach it at `port`.
    pub(crate) fn redis(dir: &Path, sync: &str, port: u16) -> Result<Self> {
        Self::start(redis_command(dir, sync, port), "eady to accept connections", redis_socket(dir))
    }

    /// An asynchronous replica of the Redis at `primary_port`, with its own append-only file.
    pub(crate) fn redis_replica(dir: &Path, primary_port: u16) -> Result<Self> {
        let mut command = redis_command(dir, "everysec", free_port()?);
        command.args(["--replicaof", "127.0.0.1", &primary_port.to_string()]);
        Self::start(command, "sync: Finished with success", redis_socket(dir))
    }

    /// One of three sentinels. Two of them promote a replica if the primary is silent for `timeout`.
    pub(crate) fn redis_sentinel(dir: &Path, primary_port: u16, timeout: Duration) -> Result<Self> {
        let port = free_port()?;
        let config = dir.join("sentinel.conf");
        let lines = [
            format!("port {port}"),
            "bind 127.0.0.1".to_owned(),
            format!("sentinel monitor {SENTINEL_GROUP} 127.0.0.1 {primary_port} 2"),
            format!("sentinel down-after-milliseconds {SENTINEL_GROUP} {}", timeout.as_millis()),
            // An election without a winner is repeated after twice this time.
            format!("sentinel failover-timeout {SENTINEL_GROUP} {}", 2 * timeout.as_millis()),
        ];
        fs::write(&config, lines.join("\n"))?;
        let mut command = Command::new("redis-server");
        command.arg(config).arg("--sentinel");
        Self::start(command, "+monitor", format!("redis://127.0.0.1:{port}"))
    }

    /// PostgreSQL. Each client decides whether commits wait for the disk.
    pub(crate) fn postgres(dir: &Path) -> Result<Self> {
        let mut init = as_nobody("initdb", dir)?;
        init.args(["--auth", "trust", "--username", "rivals", "--no-sync"]);
        init.args(["--locale", "C", "--encoding", "UTF8", "--pgdata"]).arg(dir.join("data"));
        run(init)?;
        Self::start_postgres(dir)
    }

    /// An asynchronous standby of the PostgreSQL in `primary_dir`, which also answers reads.
    pub(crate) fn postgres_standby(dir: &Path, primary_dir: &Path) -> Result<Self> {
        let mut copy = as_nobody("pg_basebackup", dir)?;
        copy.args(["--username", "rivals", "--write-recovery-conf", "--checkpoint", "fast", "--no-sync"]);
        copy.arg("--host").arg(primary_dir).arg("--pgdata").arg(dir.join("data"));
        run(copy)?;
        Self::start_postgres(dir)
    }

    fn start_postgres(dir: &Path) -> Result<Self> {
        let mut command = as_nobody("postgres", dir)?;
        command.arg("-D").arg(dir.join("data")).arg("-k").arg(dir);
        // Avoids checkpoints during the measurement, and keeps pages in memory.
        for setting in
            ["listen_addresses=", "max_wal_size=8GB", "checkpoint_timeout=1h", "shared_buffers=512MB"]
        {
            command.args(["-c", setting]);
        }
        let address = format!("host={} user=rivals dbname=postgres", dir.display());
        Self::start(command, "database system is ready to accept", address)
    }

    /// NATS with JetStream, which stores its streams in files and syncs them every two minutes.
    pub(crate) fn nats(dir: &Path) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new("nats-server");
        command
            .args(["--addr", "127.0.0.1", "--port", &port.to_string(), "--jetstream", "--store_dir"])
            .arg(dir);
        Self::start(command, "Server is ready", format!("127.0.0.1:{port}"))
    }
}

fn redis_command(dir: &Path, sync: &str, port: u16) -> Command {
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--repl-diskless-sync-delay", "0"]);
    command.args(["--save", "", "--appendonly", "yes", "--appendfsync", sync, "--dir"]).arg(dir);
    command.arg("--unixsocket").arg(dir.join("socket"));
    command
}

fn redis_socket(dir: &Path) -> String {
    format!("redis+unix://{}", dir.join("socket").display())
}

/// Runs a command that must succeed.
pub(crate) fn run(mut command: Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?} cannot be started"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// A port that is currently free. A server keeps its port when it is restarted.
pub(crate) fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

/// Creates a directory.
pub(crate) fn create_dir(home: &Path, name: &str) -> Result<PathBuf> {
    let dir = home.join(name);
    fs::create_dir(&dir).with_context(|| dir.display().to_string())?;
    Ok(dir)
}

/// Debian installs them outside the path, in a directory for each version.
fn postgres_binaries() -> Result<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql")
        .context("PostgreSQL is missing: Debian's package is postgresql")?;
    let mut binaries: Vec<_> = versions.flatten().map(|path| path.path().join("bin")).collect();
    binaries.retain(|path| path.join("initdb").exists());
    binaries.sort();
    binaries.pop().context("PostgreSQL's initdb is missing: Debian's package is postgresql")
}

/// A command of PostgreSQL that does not run as root, with a directory that it may write to.
fn as_nobody(name: &str, dir: &Path) -> Result<Command> {
    let program = postgres_binaries()?.join(name);
    if !rustix::process::geteuid().is_root() {
        return Ok(Command::new(program));
    }
    let home = dir.parent().context("it is in the home")?;
    fs::set_permissions(home, fs::Permissions::from_mode(0o711))?;
    chown(dir, Some(NOBODY), Some(NOBODY))?;
    let mut command = Command::new("setpriv");
    let nobody = NOBODY.to_string();
    command.args(["--reuid", &nobody, "--regid", &nobody, "--clear-groups", "--"]).arg(program);
    Ok(command)
}

/// Returns the body of a page.
pub(crate) async fn get(address: &str, path: &str) -> Result<String> {
    let mut connection = Connection::new(Endpoint::http(address));
    let response = connection.send(&Request::get(path)).await.with_context(|| path.to_owned())?;
    Ok(response.text().into_owned())
}

/// Waits until a server is ready. A node that joins others is not until it has caught up.
pub(crate) async fn wait_until_ready(address: &str) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while let Err(error) = get(address, "/readyz").await {
        ensure!(Instant::now() < deadline, "{address} is not ready after {READY_TIMEOUT:?}: {error:#}");
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
