//! An in-memory map that the crate `reconcile` replicates.

use std::net::IpAddr;

use anyhow::{Context, Result};
use reconcile::{ReplicatedMap, replicated_map::Config};

use super::Backend;

#[derive(Clone)]
pub(super) struct Reconciled(ReplicatedMap<String, i64>);

impl Reconciled {
    /// Takes the common port, its own address and the addresses of peers, separated by commas.
    pub(super) async fn new(addresses: &str) -> Result<Self> {
        let (port, addresses) = addresses.split_once(',').context("a port and addresses")?;
        let addresses: Vec<IpAddr> = addresses.split(',').map(str::parse).collect::<Result<_, _>>()?;
        let (listen, peers) = addresses.split_first().context("an address of its own")?;
        let base = Config::new(port.parse()?).with_listen_addr(*listen).with_insecure_no_key();
        let config = addresses.iter().try_fold(base, |config, address| config.with_net((*address).into()))?;
        let map = ReplicatedMap::new(config).await?;
        for peer in peers {
            map.seed_peer(*peer);
        }
        tokio::spawn(map.clone().run(tokio_util::sync::CancellationToken::new()));
        Ok(Self(map))
    }
}

impl Backend for Reconciled {
    async fn put(&self, key: String, position_ms: i64) -> Result<()> {
        self.0.insert(key, position_ms);
        Ok(())
    }

    async fn find(&self, key: String) -> Result<Option<i64>> {
        Ok(self.0.get_cloned(&key))
    }
}
