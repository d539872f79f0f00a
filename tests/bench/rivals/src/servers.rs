//! Servers that can be killed and restarted: the nodes, and the stores of the other designs.
//!
//! The stores come from Debian packages. HTTP servers reach Redis and PostgreSQL over Unix sockets, the
//! fastest connection on one machine.

use std::{
    env, fs,
    io::Write,
    net::TcpListener,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use harness::{Cgroup, ServeCommand, evict_from_page_cache};
use load::{Connection, Endpoint, Request};
use tokio::time::{Instant, sleep};

use crate::{frontends, process::Process};

/// Maximum time until a server is ready.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// Debian's `nobody`, for PostgreSQL, which refuses to run as root.
const NOBODY: u32 = 65_534;

/// The origin of the page with the player.
pub(crate) const PAGE_ORIGIN: &str = "https://tv.example";

/// A server that can be restarted with its data, at the same address.
pub(crate) struct Server {
    command: Command,
    /// What it prints when it is ready.
    ready: &'static str,
    process: Process,
    /// The address for its clients in the same region.
    pub(crate) address: String,
}

impl Server {
    fn start(command: Command, ready: &'static str, address: String) -> Result<Self> {
        let process = Process::start(&command, ready)?;
        Ok(Self { command, ready, process, address })
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    /// An HTTP server, as a page uses it.
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::http(&self.address).with_browser_headers().with_header("Origin", PAGE_ORIGIN)
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }

    /// Ends it as an operator would.
    pub(crate) fn stop(&mut self) {
        self.process.stop();
    }

    /// Kills it, and starts it again in a cgroup, with none of the files in `dir` in the page cache.
    pub(crate) fn restart_cold(&mut self, cgroup: &Cgroup, dir: &Path) -> Result<()> {
        self.kill();
        evict_from_page_cache(dir)?;
        let [program, arguments @ ..] = cgroup.wrapper();
        let mut command = Command::new(program);
        command.args(arguments).arg(self.command.get_program()).args(self.command.get_args());
        self.command = command;
        self.restart()
    }

    /// Starts it again after [`Self::kill`].
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.process = Process::start(&self.command, self.ready)?;
        Ok(())
    }

    /// A node of Playmark.
    pub(crate) fn node(serve: ServeCommand) -> Result<Self> {
        let address = free_address()?;
        let command = serve.replace_flag("--http-listen", &address).command().into_std();
        // It listens for players only when its cluster has been initialised.
        Self::start(command, "admin listens on", address)
    }

    /// The HTTP server of another design. `backend` is a name and addresses, as [`frontends::serve_as`] lists them.
    pub(crate) fn frontend(backend: &[&str]) -> Result<Self> {
        let address = free_address()?;
        let mut command = own_command()?;
        command.args(["http", &address]).args(backend);
        Self::start(command, "http listens on", address)
    }

    /// A forwarder or a worker, which has no clients.
    pub(crate) fn helper(role: &str, local: &str, targets: &[String]) -> Result<Self> {
        let mut command = own_command()?;
        command.args([role, local]).args(targets);
        Self::start(command, frontends::STARTED, String::new())
    }

    /// Redis with an append-only file that is synced every second, and with these further flags.
    pub(crate) fn redis(dir: &Path, port: u16, flags: &[&str]) -> Result<Self> {
        let socket = dir.join("socket");
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--unixsocket"]).arg(&socket);
        command.args(["--save", "", "--appendonly", "yes", "--appendfsync", "everysec", "--dir"]).arg(dir);
        command.args(flags);
        Self::start(command, "eady to accept connections", format!("redis+unix://{}", socket.display()))
    }

    /// PostgreSQL with these further settings. Each client decides whether commits wait for the disk.
    pub(crate) fn postgres(dir: &Path, port: u16, settings: &[&str]) -> Result<Self> {
        let data = dir.join("data");
        let mut init = as_nobody("initdb", dir)?;
        init.args(["--auth", "trust", "--username", "rivals", "--no-sync"]);
        init.args(["--locale", "C", "--encoding", "UTF8", "--pgdata"]).arg(&data);
        run(init)?;
        let mut access = fs::OpenOptions::new().append(true).open(data.join("pg_hba.conf"))?;
        writeln!(access, "host all all samenet trust")?;

        let mut command = as_nobody("postgres", dir)?;
        command.arg("-D").arg(data).arg("-k").arg(dir).args(["-p", &port.to_string()]);
        // Avoids checkpoints during the measurement, and keeps pages in memory.
        let base = ["listen_addresses=", "max_wal_size=8GB", "checkpoint_timeout=1h", "shared_buffers=512MB"];
        for setting in base.iter().chain(settings) {
            command.args(["-c", setting]);
        }
        let address = format!("host={} port={port} user=rivals dbname=postgres", dir.display());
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

fn own_command() -> Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.arg("serve");
    Ok(command)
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

/// An address on loopback with a [`free_port`].
pub(crate) fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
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
    command.args(["--reuid", &nobody, "--regid", &nobody, "--clear-groups"]);
    // A change of the user clears the signal that ends a server with this program.
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    Ok(command)
}

/// Waits until a server is ready. A node that joins others is not until it has caught up.
pub(crate) async fn wait_until_ready(endpoint: &Endpoint) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let mut connection = Connection::new(endpoint.clone());
    while let Err(error) = connection.send(&Request::get("/readyz")).await {
        ensure!(Instant::now() < deadline, "{endpoint} is not ready after {READY_TIMEOUT:?}: {error:#}");
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
