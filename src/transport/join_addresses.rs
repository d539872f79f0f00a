//! What [discovery](crate::discovery) has found at each address of the `join` list, for operators.

use std::{collections::BTreeMap, net::SocketAddr};

use parking_lot::Mutex;

use crate::{
    CloseReason,
    peers::{LinkAddress, canonical},
};

/// The outcomes of dialling the `join` list.
pub(super) struct JoinAddresses(Mutex<BTreeMap<String, JoinAddress>>);

/// What is known about an address of the `join` list.
#[derive(Default)]
struct JoinAddress {
    /// What the address last resolved to.
    sockets: Vec<SocketAddr>,
    /// Whether a node has ever answered a dial there.
    has_answered: bool,
    /// The last error, until a node answers.
    error: Option<CloseReason>,
}

impl JoinAddresses {
    pub(super) fn new(addresses: &[String]) -> Self {
        Self(Mutex::new(addresses.iter().map(|address| (address.clone(), JoinAddress::default())).collect()))
    }

    /// Records what an address resolves to.
    pub(super) fn record_resolved(&self, address: &str, sockets: &[SocketAddr]) {
        self.0.lock().entry(address.to_owned()).or_default().sockets =
            sockets.iter().copied().map(canonical).collect();
    }

    /// Records whether a node of the cluster has answered at an address. Logs only the first error,
    /// because a node may be unable to reach its own public address.
    pub(super) fn record_dial(&self, address: &str, error: Option<&CloseReason>) {
        let mut joins = self.0.lock();
        let join = joins.entry(address.to_owned()).or_default();
        match error {
            Some(error) if !error.is_expected() => {
                // Other addresses of the same name may be unreachable, which matters less.
                if join.error.as_ref().is_none_or(|previous| !previous.is_refusal() && error.is_refusal()) {
                    tracing::warn!(address, %error, "cannot join");
                    join.error = Some(error.clone());
                }
            }
            Some(_) | None => {
                join.error = None;
                join.has_answered = true;
            }
        }
    }

    /// The error at each address, except those that one of the `links` disproves.
    pub(super) fn errors(&self, links: &[LinkAddress]) -> BTreeMap<String, CloseReason> {
        let mut errors = BTreeMap::new();
        for (address, join) in &*self.0.lock() {
            let Some(error) = &join.error else { continue };
            let may_be_another_node = error.is_refusal() && join.sockets.len() > 1;
            if may_be_another_node || !join.is_linked(address, links) {
                errors.insert(address.clone(), error.clone());
            }
        }
        errors
    }

    /// The addresses where no node has ever answered, and to which none of the `links` leads.
    pub(super) fn unreached(&self, links: &[LinkAddress]) -> Vec<String> {
        let mut unreached = Vec::new();
        for (address, join) in &*self.0.lock() {
            if !join.has_answered && !join.is_linked(address, links) {
                unreached.push(address.clone());
            }
        }
        unreached
    }
}

impl JoinAddress {
    /// Whether the node at this address has a link, whichever side has dialled.
    fn is_linked(&self, address: &str, links: &[LinkAddress]) -> bool {
        links
            .iter()
            .any(|link| link.advertised.as_deref() == Some(address) || self.sockets.contains(&link.remote))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: &str = "seed.example:7000";

    #[test]
    fn dials_and_links_decide_what_is_reported_of_an_address() {
        let timeout = || Some(CloseReason::ConnectionLost("timeout".into()));
        let refusal = || Some(CloseReason::HandshakeFailed("refusal".into()));
        let from = |host| vec![LinkAddress { advertised: None, remote: socket(host) }];
        let advertising = vec![LinkAddress { advertised: Some(SEED.into()), remote: socket(9) }];
        for (case, hosts, dials, links, error, is_unreached) in [
            ("not dialled yet", 1, vec![], vec![], None, true),
            ("no answer", 1, vec![timeout()], vec![], timeout(), true),
            ("an answer clears the error", 1, vec![timeout(), None], vec![], None, false),
            ("one answer is enough", 1, vec![None, timeout()], vec![], timeout(), false),
            (
                "a refusal outranks a timeout",
                2,
                vec![timeout(), refusal(), timeout()],
                vec![],
                refusal(),
                true,
            ),
            ("the node has dialled in", 1, vec![refusal()], from(1), None, false),
            ("it has dialled in through NAT", 1, vec![timeout()], advertising, None, false),
            ("another node has dialled in", 1, vec![timeout()], from(9), timeout(), true),
            ("one of two nodes is down", 2, vec![timeout()], from(1), None, false),
            ("one of two nodes refuses", 2, vec![refusal()], from(1), refusal(), false),
        ] {
            let joins = JoinAddresses::new(&[SEED.into()]);
            joins.record_resolved(SEED, &(1..=hosts).map(socket).collect::<Vec<_>>());
            for error in dials {
                joins.record_dial(SEED, error.as_ref());
            }
            assert_eq!(joins.errors(&links).remove(SEED), error, "{case}");
            assert_eq!(joins.unreached(&links) == [SEED], is_unreached, "{case}");
        }
    }

    fn socket(host: u8) -> SocketAddr {
        ([192, 0, 2, host], 7_000).into()
    }
}
