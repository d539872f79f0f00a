//! The designs that are compared, each with its servers in three regions.
//!
//! Their defaults would let some designs wait a minute before they notice the end of a partition. So each gets short
//! timeouts, as its operator would set them after the first one.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use harness::{Authority, playmark};
use load::{Endpoint, Player, Tokens};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::wan::{HOST, Region};
use crate::servers::{PAGE_ORIGIN, Server, create_dir, free_address, free_port, wait_until_ready};

/// A way to store positions in three regions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Playmark,
    PlaymarkFullWindow,
    Redis,
    Queue,
}

impl Kind {
    /// The name in tables.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Playmark => "Playmark, defaults",
            Self::PlaymarkFullWindow => "Playmark, 10 s window",
            Self::Redis => "Redis, forwarder",
            Self::Queue => "NATS, PostgreSQL",
        }
    }

    pub(super) fn player(self) -> Player {
        match self {
            Self::Playmark | Self::PlaymarkFullWindow => Player::SDK,
            Self::Redis | Self::Queue => Player { tokens: Tokens::Plain, ..Player::SDK },
        }
    }
}

/// A running design.
pub(super) struct Design {
    pub(super) kind: Kind,
    /// By region.
    sites: [Site; 3],
    /// Has the certificates and the data of Playmark's nodes.
    authority: Option<Authority>,
    home: TempDir,
}

/// The servers of a region.
struct Site {
    /// In the order of their start.
    servers: Vec<Server>,
    /// Where players send their requests. `None` until that server runs.
    endpoint: Option<Endpoint>,
    /// The port at which other regions reach the store.
    port: u16,
}

impl Design {
    /// Starts a design with empty stores, and waits until its HTTP servers are ready.
    pub(super) async fn start(kind: Kind) -> Result<Self> {
        let site = || anyhow::Ok(Site { servers: Vec::new(), endpoint: None, port: free_port()? });
        let sites = [site()?, site()?, site()?];
        let mut design = Self { kind, sites, authority: None, home: tempfile::tempdir()? };
        match kind {
            Kind::Playmark => design.start_playmark(None).await?,
            Kind::PlaymarkFullWindow => design.start_playmark(Some(10)).await?,
            Kind::Redis => design.start_forwarders()?,
            Kind::Queue => design.start_queues()?,
        }
        for region in Region::ALL {
            wait_until_ready(design.endpoint(region)).await?;
        }
        Ok(design)
    }

    /// Where the players of a region send their requests.
    pub(super) fn endpoint(&self, region: Region) -> &Endpoint {
        self.site(region).endpoint.as_ref().expect("each design starts an HTTP server in each region")
    }

    /// CPU time of all its processes.
    pub(super) fn cpu_time(&self) -> Duration {
        self.servers().map(|server| server.process().cpu_time()).sum()
    }

    /// Memory of all its processes, in bytes.
    pub(super) fn memory(&self) -> u64 {
        self.servers().map(|server| server.process().memory()).sum()
    }

    /// Ends all processes of a region with `kill -9`, and starts them again with their files.
    pub(super) fn crash(&mut self, region: Region) -> Result<()> {
        let servers = &mut self.sites[region as usize].servers;
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().try_for_each(Server::restart)
    }

    /// Without a window, each node chooses one by its load.
    async fn start_playmark(&mut self, window_s: Option<u64>) -> Result<()> {
        let authority = Authority::create().await;
        let mut admin_address = String::new();
        for region in Region::ALL {
            let peers = region
                .others()
                .map(|peer| (peer.name(), (region.route_to(peer), self.site(peer).port).into()));
            admin_address = free_address()?;
            let mut serve = (authority.prepare_node(region.name(), &peers).await)
                .with_lines(&format!("memory_mb = 2048\nhttp.cors_origins = ['{PAGE_ORIGIN}']\n"))
                .with_replication_address((HOST, self.site(region).port).into())
                // That address would bypass the links.
                .with_setting("replication.advertise", "none")
                .with_setting("admin.listen", &admin_address);
            if let Some(seconds) = window_s {
                serve = serve.with_deferral_window_s(seconds);
            }
            self.add_frontend(region, Server::node(serve)?);
        }
        playmark(["init", "--force", "--admin", &admin_address]).await.expect_success();
        self.authority = Some(authority);
        Ok(())
    }

    fn start_forwarders(&mut self) -> Result<()> {
        for region in Region::ALL {
            let local = self.add_redis(region)?;
            self.add_frontend(region, Server::frontend(&["redis", &local])?);
            let peers = region.others().map(|peer| self.redis_url(region, peer));
            self.add(region, Server::helper("forwarder", &local, &peers)?);
        }
        Ok(())
    }

    fn start_queues(&mut self) -> Result<()> {
        for region in Region::ALL {
            let database = self.add_postgres(region)?;
            let queue = self.add(region, Server::nats(&self.dir(region, "nats")?)?);
            self.add_frontend(region, Server::frontend(&["queue", &queue, &database])?);
            let mut databases = vec![database];
            databases.extend(region.others().map(|peer| self.postgres_address(region, peer)));
            self.add(region, Server::helper("worker", &queue, &databases)?);
        }
        Ok(())
    }

    fn add_redis(&mut self, region: Region) -> Result<String> {
        let host = HOST.to_string();
        let flags = ["--bind", &host, "--protected-mode", "no"];
        Ok(self.add(region, Server::redis(&self.dir(region, "redis")?, self.site(region).port, &flags)?))
    }

    fn add_postgres(&mut self, region: Region) -> Result<String> {
        let listen = format!("listen_addresses={HOST}");
        Ok(self.add(
            region,
            Server::postgres(&self.dir(region, "postgres")?, self.site(region).port, &[&listen])?,
        ))
    }

    fn add_frontend(&mut self, region: Region, server: Server) {
        self.sites[region as usize].endpoint = Some(server.endpoint());
        self.add(region, server);
    }

    /// Returns the address of the server.
    fn add(&mut self, region: Region, server: Server) -> String {
        let address = server.address.clone();
        self.sites[region as usize].servers.push(server);
        address
    }

    fn redis_url(&self, from: Region, to: Region) -> String {
        format!("redis://{}:{}", from.route_to(to), self.site(to).port)
    }

    fn postgres_address(&self, from: Region, to: Region) -> String {
        format!(
            "host={} port={} user=rivals dbname=postgres sslmode=disable",
            from.route_to(to),
            self.site(to).port
        )
    }

    fn dir(&self, region: Region, name: &str) -> Result<PathBuf> {
        create_dir(self.home.path(), &format!("{}-{name}", region.name()))
    }

    fn site(&self, region: Region) -> &Site {
        &self.sites[region as usize]
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.sites.iter().flat_map(|site| &site.servers)
    }
}
