//! The designs that are compared, each with its processes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};

use crate::{
    frontends::{FRONTEND, WORKER},
    servers::{Server, create_dir, free_port},
};

/// The most severe failure that an acknowledged heartbeat survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Durability {
    /// The design stores nothing.
    NotStored,
    /// None: it may be lost with the process.
    Volatile,
    /// `kill -9`, but not a power cut.
    Kill,
    /// A power cut: it was synced.
    PowerCut,
}

impl Durability {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::NotStored => "–",
            Self::Volatile => "nothing",
            Self::Kill => "`kill -9`",
            Self::PowerCut => "a power cut",
        }
    }
}

/// A running design. Its HTTP servers end before its stores.
pub(crate) struct Design {
    pub(crate) name: &'static str,
    pub(crate) durability: Durability,
    /// HTTP servers for players. If one does not respond, players use the next.
    pub(crate) frontends: Vec<Server>,
    /// The stores behind them. The first one acknowledges, and the last one is read. Empty if the
    /// HTTP servers store the data themselves.
    stores: Vec<Server>,
}

/// Starts a design in an existing directory.
pub(crate) type Start = fn(&Programs, &Path) -> Result<Design>;

/// This program, which also runs the HTTP servers, and Playmark.
pub(crate) struct Programs {
    pub(crate) own: PathBuf,
    pub(crate) playmark: PathBuf,
}

impl Programs {
    fn frontend(&self, backend: &str, store: &str) -> Result<Server> {
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut command = Command::new(&self.own);
        command.args([FRONTEND, backend, store, &address]);
        Server::start(command, "http listens on", address)
    }
}

impl Design {
    /// CPU time of all its processes.
    pub(crate) fn cpu_time(&self) -> Duration {
        self.frontends.iter().chain(&self.stores).map(Server::cpu_time).sum()
    }

    /// The server that reads come from.
    pub(crate) fn read_from(&mut self) -> &mut Server {
        self.stores.last_mut().unwrap_or(&mut self.frontends[0])
    }

    /// The server that acknowledges.
    pub(crate) fn acknowledges(&mut self) -> &mut Server {
        self.stores.first_mut().unwrap_or(&mut self.frontends[0])
    }
}

pub(crate) fn no_store(programs: &Programs, _: &Path) -> Result<Design> {
    let frontends = vec![programs.frontend("nothing", "")?];
    Ok(Design {
        name: "HTTP server without a store",
        durability: Durability::NotStored,
        frontends,
        stores: Vec::new(),
    })
}

pub(crate) fn redis(programs: &Programs, home: &Path) -> Result<Design> {
    let store = Server::redis(home, "everysec")?;
    let frontends = vec![programs.frontend("redis", &store.address)?];
    Ok(Design {
        name: "Redis, append-only file",
        durability: Durability::Kill,
        frontends,
        stores: vec![store],
    })
}

pub(crate) fn redis_synced(programs: &Programs, home: &Path) -> Result<Design> {
    let store = Server::redis(home, "always")?;
    let frontends = vec![programs.frontend("redis", &store.address)?];
    let name = "Redis, append-only file, `appendfsync always`";
    Ok(Design { name, durability: Durability::PowerCut, frontends, stores: vec![store] })
}

pub(crate) fn postgres(programs: &Programs, home: &Path) -> Result<Design> {
    let store = Server::postgres(home)?;
    let frontends = vec![programs.frontend("postgres-async", &store.address)?];
    let name = "PostgreSQL, `synchronous_commit = off`";
    Ok(Design { name, durability: Durability::Volatile, frontends, stores: vec![store] })
}

pub(crate) fn postgres_synced(programs: &Programs, home: &Path) -> Result<Design> {
    let store = Server::postgres(home)?;
    let frontends = vec![programs.frontend("postgres", &store.address)?];
    Ok(Design { name: "PostgreSQL", durability: Durability::PowerCut, frontends, stores: vec![store] })
}

pub(crate) fn queue(programs: &Programs, home: &Path) -> Result<Design> {
    let (queue, database) = (Server::nats(home)?, Server::postgres(home)?);
    let addresses = format!("{},{}", queue.address, database.address);
    let frontends = vec![programs.frontend("queue", &addresses)?];
    let mut worker = Command::new(&programs.own);
    worker.args([WORKER, &addresses]);
    let worker = Server::start(worker, "the worker is ready", String::new())?;
    let name = "NATS JetStream, a worker, PostgreSQL";
    Ok(Design { name, durability: Durability::Kill, frontends, stores: vec![queue, worker, database] })
}

pub(crate) fn reconcile(programs: &Programs, _: &Path) -> Result<Design> {
    // All use the same port, at different addresses.
    let port = free_port()?;
    let pairs = ["127.0.0.1,127.0.0.2", "127.0.0.2,127.0.0.1"].into_iter();
    let started = pairs.map(|addresses| programs.frontend("reconcile", &format!("{port},{addresses}")));
    let frontends = started.collect::<Result<_>>()?;
    Ok(Design {
        name: "`reconcile`, two replicas",
        durability: Durability::Volatile,
        frontends,
        stores: Vec::new(),
    })
}

pub(crate) fn playmark(programs: &Programs, home: &Path) -> Result<Design> {
    let frontends = vec![node(programs, &create_dir(home, "playmark")?, &[])?];
    Ok(Design { name: "Playmark, one node", durability: Durability::Kill, frontends, stores: Vec::new() })
}

/// One node, with events that are synced before their acknowledgement.
pub(crate) fn playmark_synced(programs: &Programs, home: &Path) -> Result<Design> {
    let frontends = playmark(programs, home)?.frontends;
    let name = "Playmark, one node, `seeked` heartbeats";
    Ok(Design { name, durability: Durability::PowerCut, frontends, stores: Vec::new() })
}

/// Three nodes of a region. Players use the first one.
pub(crate) fn playmark_with_peers(programs: &Programs, home: &Path) -> Result<Design> {
    let home = create_dir(home, "playmarks")?;
    let certs = home.join("certs").display().to_string();
    certify(programs, &["ca", "--cluster", "rivals", "--out", &certs])?;
    let (ca, secret) = (format!("{certs}/ca.crt"), format!("{certs}/cluster.secret"));
    let first = format!("127.0.0.1:{}", free_port()?);
    let mut frontends = Vec::new();
    for number in 1..=3 {
        let name = format!("node-{number}");
        certify(programs, &["node", "--ca", &certs, "--name", &name, "--region", "eu", "--out", &certs])?;
        let listen = if number == 1 { first.clone() } else { format!("127.0.0.1:{}", free_port()?) };
        let (own, key) = (format!("{certs}/{name}.crt"), format!("{certs}/{name}.key"));
        let mut args =
            vec!["--name", &name, "--region", "eu", "--cluster", "rivals", "--replication-listen", &listen];
        args.extend(["--replication-join", &first, "--replication-ca", &ca, "--tokens-secret-file", &secret]);
        args.extend(["--replication-certificate", &own, "--replication-key", &key]);
        args.extend((number == 1).then_some("--init-cluster"));
        frontends.push(node(programs, &create_dir(&home, &name)?, &args)?);
    }
    Ok(Design {
        name: "Playmark, with two peers",
        durability: Durability::Kill,
        frontends,
        stores: Vec::new(),
    })
}

/// Runs `playmark certs`.
fn certify(programs: &Programs, args: &[&str]) -> Result<()> {
    let output = Command::new(&programs.playmark).arg("certs").args(args).output()?;
    ensure!(output.status.success(), "playmark certs: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn node(programs: &Programs, home: &Path, args: &[&str]) -> Result<Server> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let mut command = Command::new(&programs.playmark);
    command.args(["serve", "--http-listen", &address, "--admin-listen", "127.0.0.1:0", "--data-dir"]);
    command.arg(home.join("data")).args(args);
    Server::start(command, "http listens on", address)
}

/// Starts a design in a new directory.
pub(crate) fn start(start: Start, programs: &Programs, home: &Path, number: usize) -> Result<Design> {
    let home = home.join(number.to_string());
    fs::create_dir(&home).with_context(|| home.display().to_string())?;
    let design = start(programs, &home)?;
    for frontend in &design.frontends {
        crate::player::wait_until_ready(&frontend.address)?;
    }
    Ok(design)
}
