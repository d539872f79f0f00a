//! One version of the cells file, with what the node has learned about each cell's addresses.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU8, Ordering::Relaxed},
};

use axum::http::Uri;
use playmark_core::cells::{CellDescriptor, CellRouter, Contradiction, Layout};
use playmark_node::{Counter, Handle};
use rand::seq::SliceRandom;
use thread_local::ThreadLocal;
use tokio::sync::Semaphore;

use super::{CellsFile, FORWARDS_MAX, client::Pool};

/// The cells with their addresses.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) layout: Layout,
    /// The fingerprint of `layout`.
    pub(crate) fingerprint: u64,
    remotes: BTreeMap<String, RemoteCell>,
}

/// A cell as the target of requests.
#[derive(Debug)]
pub(crate) struct RemoteCell {
    pub(crate) name: String,
    pub(super) addresses: Vec<Address>,
    /// One for each request that waits for its response.
    pub(super) permits: Semaphore,
    /// Requests of clients that the cell has answered with a status below 500.
    pub(crate) answered: Counter,
    /// Requests of clients that got no answer, or a server error.
    pub(crate) failed: Counter,
}

/// An address of a cell.
#[derive(Debug)]
pub(super) struct Address {
    pub(super) url: Uri,
    health: AtomicU8,
    /// A connection runs on the thread that has opened it. With a shared pool, most requests would wake a second
    /// thread twice.
    pub(super) pools: ThreadLocal<Pool>,
}

/// The result of the last health check. Requests prefer the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::FromRepr)]
#[repr(u8)]
pub(super) enum AddressHealth {
    /// A node in this region is ready.
    Ready,
    /// The file is new.
    Unchecked,
    /// A node in another region is ready.
    ReadyElsewhere,
    /// A node of the cell has answered that it is not ready. It may still serve some requests.
    NotReady,
    /// The connection failed. Such a failure is immediate, so a request may try the address again.
    Unreachable,
    /// Something has answered without the proof that it is the cell.
    Stranger,
    /// The address did not respond, so a request to it would only wait.
    Silent,
}

impl AddressHealth {
    /// Whether the address has proven its cell, and may get the requests of viewers.
    pub(super) fn is_proven(self) -> bool {
        self.is_ready() || self == Self::NotReady
    }

    /// Whether the address has passed its health check, in any region.
    pub(super) fn is_ready(self) -> bool {
        matches!(self, Self::Ready | Self::ReadyElsewhere)
    }
}

impl Directory {
    pub(super) fn new(file: CellsFile) -> anyhow::Result<Self> {
        let layout = file.layout()?;
        let mut remotes = BTreeMap::new();
        for entry in file.cells {
            let urls = entry.parse_urls()?.into_iter();
            let remote = RemoteCell {
                name: entry.name.clone(),
                addresses: urls.map(Address::new).collect(),
                permits: Semaphore::new(FORWARDS_MAX),
                answered: Counter::default(),
                failed: Counter::default(),
            };
            remotes.insert(entry.name, remote);
        }
        Ok(Self { fingerprint: layout.fingerprint(), layout, remotes })
    }

    /// Creates the router of a node with this descriptor.
    pub(crate) fn router<'a>(
        &'a self,
        node: &Handle,
        descriptor: &'a CellDescriptor,
    ) -> Result<CellRouter<'a>, Contradiction> {
        let router = CellRouter::new(&self.layout, node.name().cluster(), descriptor)?;
        // A new cell with all shards has the default descriptor. If it is listed first by mistake, that
        // descriptor fits.
        if self.layout.successors(router.own()).next().is_some() && node.cell().is_empty() {
            return Err(Contradiction::NewBeforeOld);
        }
        Ok(router)
    }

    /// A cell of the layout.
    pub(crate) fn remote(&self, name: &str) -> &RemoteCell {
        self.remotes.get(name).expect("each cell of the layout has addresses")
    }

    /// Whether all cells that replace this one have passed their last health check.
    pub(super) fn reaches_successors(&self, name: &str) -> bool {
        let Some(cell) = self.layout.find(name) else { return false };
        self.layout.successors(cell).all(|successor| self.remote(&successor.name).is_ready())
    }

    /// All cells, by name.
    pub(crate) fn remotes(&self) -> impl Iterator<Item = &RemoteCell> {
        self.remotes.values()
    }
}

impl RemoteCell {
    /// The addresses that a request tries, in order.
    pub(super) fn choose(&self) -> Vec<&Address> {
        // Read once. An address whose health changed between two of the passes below would be in none.
        let healths: Vec<_> = self.addresses.iter().map(|address| (address, address.health())).collect();
        let with_health =
            |wanted| healths.iter().filter(move |(_, health)| *health == wanted).map(|&(address, _)| address);
        let mut chosen: Vec<_> = with_health(AddressHealth::Ready).collect();
        // Shuffle, because with round-robin a client that cycles through its requests could always
        // reach the same node with one of them.
        chosen.shuffle(&mut rand::rng());
        // The others keep the order of the file, which lists the nearest first.
        for health in [
            AddressHealth::Unchecked,
            AddressHealth::ReadyElsewhere,
            AddressHealth::NotReady,
            AddressHealth::Unreachable,
            AddressHealth::Stranger,
        ] {
            chosen.extend(with_health(health));
        }
        chosen
    }

    /// Whether an address has passed its last health check.
    pub(crate) fn is_ready(&self) -> bool {
        self.addresses.iter().any(|address| address.health().is_ready())
    }

    pub(super) fn count(&self, is_answered: bool) {
        let counter = if is_answered { &self.answered } else { &self.failed };
        counter.add(1);
    }
}

impl Address {
    pub(super) fn new(url: Uri) -> Self {
        Self { url, health: (AddressHealth::Unchecked as u8).into(), pools: ThreadLocal::new() }
    }

    pub(super) fn health(&self) -> AddressHealth {
        AddressHealth::from_repr(self.health.load(Relaxed)).expect("only `set_health` writes it")
    }

    pub(super) fn set_health(&self, health: AddressHealth) {
        self.health.store(health as u8, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::AtomicBool, thread};

    use super::*;

    #[test]
    fn address_is_chosen_while_a_check_changes_its_health() {
        let cell = RemoteCell {
            name: "a".into(),
            addresses: vec![Address::new(Uri::from_static("http://127.0.0.1:1"))],
            permits: Semaphore::new(1),
            answered: Counter::default(),
            failed: Counter::default(),
        };
        let is_done = AtomicBool::new(false);
        let missed = thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    cell.addresses[0].set_health(AddressHealth::Unchecked);
                    cell.addresses[0].set_health(AddressHealth::Ready);
                }
            });
            let missed = (0..20_000).filter(|_| cell.choose().len() != 1).count();
            is_done.store(true, Relaxed);
            missed
        });
        assert_eq!(missed, 0);
    }
}
