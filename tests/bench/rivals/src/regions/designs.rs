//! The designs that are compared, each with its servers in three regions.
//!
//! Their defaults would let some designs wait a minute before they notice the end of a partition. So each gets short
//! timeouts, as its operator would set them after the first one.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use harness::{Authority, binary, playmark};
use load::{Endpoint, Player, Tokens};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::wan::{HOST, Region};
use crate::{
    frontends::{TABLE, connect_to_postgres},
    servers::{
        PAGE_ORIGIN, Server, create_dir, free_address, free_port, postgres_has_setting, wait_until_ready,
    },
};

/// The region of the only primary. It is the nearest one for both others, and is never isolated.
const PRIMARY: Region = Region::Us;

const PGLOGICAL_SETTINGS: [&str; 5] = [
    "wal_level=logical",
    "shared_preload_libraries=pglogical",
    // A subscriber can reconnect only when the sender has given its slot up.
    "wal_sender_timeout=5s",
    "pglogical.conflict_resolution=apply_remote",
    "pglogical.conflict_log_level=debug1",
];

/// Drops a row from another region unless it is newer. pglogical's own rules compare the times of commits, so
/// they would let a late retry win.
const KEEP_NEWEST_ROW: &str = "
    CREATE FUNCTION drop_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    CREATE TRIGGER keep_newest BEFORE UPDATE ON positions
        FOR EACH ROW WHEN (NEW.stamp <= OLD.stamp) EXECUTE FUNCTION drop_row();
    ALTER TABLE positions ENABLE REPLICA TRIGGER keep_newest";

/// A way to store positions in three regions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Playmark,
    PlaymarkFullWindow,
    PlaymarkWithoutPgo,
    RedisLazy,
    RedisEager,
    RedisPrimary,
    Pglogical,
    Queue,
}

impl Kind {
    /// The name in tables.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Playmark => "Playmark, default window",
            Self::PlaymarkFullWindow => "Playmark, window set to 10 s",
            Self::PlaymarkWithoutPgo => "Playmark, 10 s, without PGO",
            Self::RedisLazy => "Redis, lazy forwarder",
            Self::RedisEager => "Redis, eager forwarder",
            Self::RedisPrimary => "Redis, one primary",
            Self::Pglogical => "PostgreSQL, pglogical",
            Self::Queue => "Queue, lazy workers, PostgreSQL",
        }
    }

    pub(super) fn player(self) -> Player {
        match self {
            Self::Playmark | Self::PlaymarkFullWindow | Self::PlaymarkWithoutPgo => Player::SDK,
            _ => Player { tokens: Tokens::Plain, ..Player::SDK },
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
            Kind::Playmark => design.start_playmark(binary().as_ref(), None).await?,
            Kind::PlaymarkFullWindow => design.start_playmark(binary().as_ref(), Some(10)).await?,
            Kind::PlaymarkWithoutPgo => {
                // Cargo builds it beside this program, with the same settings as the other designs' HTTP server.
                design.start_playmark(&env::current_exe()?.with_file_name("playmark"), Some(10)).await?;
            }
            Kind::RedisLazy => design.start_forwarders("redis-lazy")?,
            Kind::RedisEager => design.start_forwarders("redis-eager")?,
            Kind::RedisPrimary => design.start_primary()?,
            Kind::Pglogical => design.start_pglogical().await?,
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
    async fn start_playmark(&mut self, binary: &Path, window_s: Option<u64>) -> Result<()> {
        let authority = Authority::create().await;
        let mut admin_address = String::new();
        for region in Region::ALL {
            let peers = region
                .others()
                .map(|peer| (peer.name(), (region.route_to(peer), self.site(peer).port).into()));
            admin_address = free_address()?;
            let mut serve = (authority.prepare_node(region.name(), &peers).await)
                .with_binary(binary.to_owned())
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

    fn start_forwarders(&mut self, backend: &str) -> Result<()> {
        for region in Region::ALL {
            let local = self.add_redis(region, &[])?;
            self.add_frontend(region, Server::frontend(&[backend, &local])?);
            let peers = region.others().map(|peer| self.redis_url(region, peer));
            self.add(region, Server::helper("forwarder", &local, &peers)?);
        }
        Ok(())
    }

    /// The other regions write to the primary, and read from their replicas.
    fn start_primary(&mut self) -> Result<()> {
        // The backlog holds the long partition, so that a replica need not copy everything.
        let flags = "--repl-timeout 3 --repl-ping-replica-period 1 --repl-diskless-sync-delay 0 --repl-backlog-size 256mb";
        let flags: Vec<_> = flags.split(' ').collect();
        let primary = self.add_redis(PRIMARY, &flags)?;
        self.add_frontend(PRIMARY, Server::frontend(&["redis", &primary])?);
        let port = self.site(PRIMARY).port.to_string();
        for region in PRIMARY.others() {
            let host = region.route_to(PRIMARY).to_string();
            let replica = self.add_redis(region, &[&flags[..], &["--replicaof", &host, &port]].concat())?;
            let primary = self.redis_url(region, PRIMARY);
            self.add_frontend(region, Server::frontend(&["redis", &primary, &replica])?);
        }
        Ok(())
    }

    /// Each database subscribes to both others.
    async fn start_pglogical(&mut self) -> Result<()> {
        let mut settings = PGLOGICAL_SETTINGS.to_vec();
        // Only recent versions restrict the plugins.
        if postgres_has_setting("output_plugin_libraries")? {
            settings.push("output_plugin_libraries=pglogical_output");
        }
        let mut subscribers = Vec::new();
        for region in Region::ALL {
            let local = self.add_postgres(region, &settings)?;
            let database = connect_to_postgres(&local).await?;
            let name = region.name();
            let create_node = format!("SELECT pglogical.create_node('{name}', '{local}')");
            let publish = "SELECT pglogical.replication_set_add_table('default', 'positions')";
            for statement in [TABLE, KEEP_NEWEST_ROW, "CREATE EXTENSION pglogical", &create_node, publish] {
                database.batch_execute(statement).await?;
            }
            self.add_frontend(region, Server::frontend(&["postgres", &local])?);
            subscribers.push((region, database));
        }
        for (region, database) in &subscribers {
            for peer in region.others() {
                let name = format!("{}_from_{}", region.name(), peer.name());
                // pglogical overrides all other timeouts. Without this one, TCP needed 45 s after a partition.
                let provider = self.postgres_address(*region, peer) + " tcp_user_timeout=3000";
                // Without `forward_origins`, each row would also arrive by the third region, and return.
                let subscribe = format!(
                    "SELECT pglogical.create_subscription('{name}', '{provider}',
                        synchronize_data := false, forward_origins := '{{}}')"
                );
                database.batch_execute(&subscribe).await?;
            }
        }
        for (_, database) in &subscribers {
            // A subscription lacks what was written before its slot.
            let wait =
                "SELECT pglogical.wait_for_subscription_sync_complete(sub_name) FROM pglogical.subscription";
            database.batch_execute(wait).await?;
        }
        Ok(())
    }

    fn start_queues(&mut self) -> Result<()> {
        for region in Region::ALL {
            let database = self.add_postgres(region, &[])?;
            let queue = self.add(region, Server::nats(&self.dir(region, "nats")?)?);
            self.add_frontend(region, Server::frontend(&["queue", &queue, &database])?);
            let mut databases = vec![database];
            databases.extend(region.others().map(|peer| self.postgres_address(region, peer)));
            self.add(region, Server::helper("worker", &queue, &databases)?);
        }
        Ok(())
    }

    fn add_redis(&mut self, region: Region, flags: &[&str]) -> Result<String> {
        let host = HOST.to_string();
        let flags = [&["--bind", &host, "--protected-mode", "no"], flags].concat();
        Ok(self.add(region, Server::redis(&self.dir(region, "redis")?, self.site(region).port, &flags)?))
    }

    fn add_postgres(&mut self, region: Region, settings: &[&str]) -> Result<String> {
        let listen = format!("listen_addresses={HOST}");
        let settings = [&[listen.as_str()], settings].concat();
        Ok(self.add(
            region,
            Server::postgres(&self.dir(region, "postgres")?, self.site(region).port, &settings)?,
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
