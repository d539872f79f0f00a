//! The background work of a node with cells: it checks the other cells, and informs the members of its own.

use std::{future::pending, time::Duration};

use futures_util::{FutureExt, future::join_all};
use playmark_core::{cells::CellDescriptor, playback::to_ms};
use playmark_node::{Handle, MemberInfo, Readiness, WriteError};
use tokio::time::{Instant, sleep};

use super::{Cells, directory::RemoteCell};
use crate::server::tokens::Tokens;

/// Interval between two updates of the info for the members of the own cell.
const INTERVAL: Duration = Duration::from_secs(1);

impl Cells {
    /// Waits until a cluster that has just been initialised has its descriptor.
    pub(crate) async fn wait_for_descriptor(&self, node: &Handle) {
        while let Err(error) = self.write_first_descriptor(node).await {
            tracing::warn!(%error, "cannot write the new cell's descriptor: retrying");
            sleep(INTERVAL).await;
        }
    }

    /// Writes the descriptor of a cluster that has just been initialised. Does nothing for any other.
    async fn write_first_descriptor(&self, node: &Handle) -> Result<(), WriteError> {
        // The descriptor is the first write of a new cell, so a cluster with writes was whole before it had
        // the file.
        if !node.health().readiness.is_some_and(Readiness::is_caught_up) || !node.cell().is_empty() {
            return Ok(());
        }
        let directory = self.directory();
        if let Some(own) = directory.layout.find(node.name().cluster())
            && let Some(descriptor) = CellDescriptor::for_new_cell(&directory.layout, own)
        {
            node.cell().write_descriptor(&descriptor).await?;
        }
        Ok(())
    }

    /// Checks the addresses of the other cells, and keeps the members of the own one informed. Never returns.
    pub async fn run(&self, node: &Handle, tokens: &Tokens) {
        self.node.get_or_init(|| node.clone());
        tokio::join!(self.check_addresses(node, tokens), self.inform_members(node));
    }

    async fn check_addresses(&self, node: &Handle, tokens: &Tokens) {
        loop {
            let directory = self.directory();
            let others = directory.remotes().filter(|cell| cell.name != node.name().cluster());
            // Each at its own pace, so that a silent address does not delay the checks of the others.
            let mut checks = Vec::new();
            for RemoteCell { name: cell, addresses, .. } in others {
                checks.extend(addresses.iter().map(|address| self.client.watch(address, tokens, cell, node)));
            }
            let checks = join_all(checks).then(|_| pending::<()>());
            tokio::select! {
                () = checks => {}
                () = self.directory.wait_until_replaced(&directory) => {}
            }
        }
    }

    async fn inform_members(&self, node: &Handle) {
        let mut counted_at = Instant::now();
        let mut counted = node.counters().heartbeats.total();
        let mut heartbeats_per_s = 0;
        let mut logged = None;
        loop {
            // The file may have been wrong at first.
            self.wait_for_descriptor(node).await;
            let contradiction = self.contradiction(node);
            if let Some(error) = contradiction.as_ref().filter(|_| contradiction != logged) {
                tracing::error!(%error, "cells_file contradicts this cell's data: rejecting requests");
            }
            logged = contradiction;
            let directory = self.directory();
            node.cell().set_being_replaced(self.has_successors(node));
            let latest = MemberInfo {
                layout: directory.fingerprint,
                heartbeats_per_s,
                driver_percent: node.driver_load_percent(),
                misses_successor: !directory.reaches_successors(node.name().cluster()),
                is_disk_full: node.health().drops_peer_data(),
                may_defer: node.cell().may_defer(),
            };
            // The update fails while the store is being reopened. The next iteration retries.
            let _ = node.cell().set_member_info(latest).await;
            sleep(INTERVAL).await;
            let total = node.counters().heartbeats.total();
            let elapsed_ms = to_ms(counted_at.elapsed());
            heartbeats_per_s = (total - counted) * 1_000 / elapsed_ms.max(1);
            counted = total;
            counted_at = Instant::now();
        }
    }
}
