//! The section `replication`: how this node and its peers reach each other.

use std::{collections::BTreeSet, fmt::Display, net::SocketAddr, str::FromStr};

use figment::value::Value;
use playmark_core::crdt::Region;
use playmark_transport::{Advertise, NodeName, PeerAddress, TlsPaths, is_address};
use serde::{Deserialize, Deserializer, de::Error};

use crate::config::reader::{Reader, string_from};

/// An entry of `replication.peers`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Peer {
    #[serde(deserialize_with = "parse_field")]
    name: String,
    #[serde(deserialize_with = "parse_field")]
    region: Region,
    address: String,
}

/// Parses a string. Accepts numbers too, as for the node's own name.
fn parse_field<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(deserializer: D) -> Result<T, D::Error> {
    match string_from(&<Value as Deserialize>::deserialize(deserializer)?) {
        Some(text) => text.parse().map_err(D::Error::custom),
        None => Err(D::Error::custom("must be a string")),
    }
}

/// Maximum number of configured peers. More than any cluster has full copies.
const PEERS_MAX: usize = 64;

/// Value of `replication.advertise` for a node that cannot be dialled.
const ADVERTISE_NONE: &str = "none";

/// Maximum number of addresses in `replication.join`.
const JOIN_MAX: usize = 16;

pub(super) fn read(
    reader: &mut Reader<'_>,
    identity: Option<TlsPaths>,
    name: Option<&NodeName>,
) -> Option<playmark_node::Replication> {
    let listen = reader.address("replication.listen", SocketAddr::from(([127, 0, 0, 1], 7090)));
    let peers = read_peers(reader, name.map_or(playmark_node::DEFAULT_CLUSTER, NodeName::cluster));
    if let (Some(name), Some(peers)) = (name, &peers) {
        check_peers(reader, name, peers);
    }
    let advertise = match reader.string("replication.advertise") {
        None => Advertise::Listen,
        Some(text) if text == ADVERTISE_NONE => Advertise::Disabled,
        Some(text) => Advertise::Address(text),
    };
    let join = reader.strings("replication.join");
    check_addresses(reader, listen, &advertise, &join);
    if let (Some(listen), Some(peers)) = (listen, &peers) {
        check_reachable(reader, listen, &advertise, &join, peers);
    }
    Some(playmark_node::Replication {
        listen: listen?,
        identity: identity?,
        advertise,
        peers: peers?,
        join,
        solo_timeout: playmark_node::SOLO_TIMEOUT,
    })
}

/// Checks the addresses to advertise and to join.
fn check_addresses(
    reader: &mut Reader<'_>,
    listen: Option<SocketAddr>,
    advertise: &Advertise,
    join: &[String],
) {
    if let Advertise::Address(address) = advertise
        && !is_address(address)
    {
        reader.add_problem(
            "replication.advertise",
            &format!("\"{address}\" must be host:port, or {ADVERTISE_NONE}"),
        );
    }
    if let Advertise::Address(address) = advertise
        && address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
    {
        let fix = format!("peers cannot dial {address}: set it to this machine's address");
        reader.add_problem("replication.advertise", &fix);
    }
    for address in join {
        if !is_address(address) {
            reader.add_problem("replication.join", &format!("\"{address}\" must be host:port"));
        }
    }
    if join.len() > JOIN_MAX {
        let found = join.len();
        let fix =
            format!("lists {found} addresses, but the maximum is {JOIN_MAX}: use a single DNS name instead");
        reader.add_problem("replication.join", &fix);
    }
    let is_unspecified = listen.is_some_and(|listen| listen.ip().is_unspecified());
    if !join.is_empty() && *advertise == Advertise::Listen && is_unspecified {
        reader.add_problem(
            "replication.advertise",
            "is required if the node joins others and listens on all addresses: set it to the host:port \
             that peers should dial, or to none",
        );
    }
}

/// Warns if the node listens on loopback, which is the default, although it names other machines.
fn check_reachable(
    reader: &mut Reader<'_>,
    listen: SocketAddr,
    advertise: &Advertise,
    join: &[String],
    peers: &[PeerAddress],
) {
    let mut addresses: Vec<_> = join.iter().chain(peers.iter().map(|peer| &peer.address)).collect();
    if let Advertise::Address(address) = advertise {
        addresses.push(address);
    }
    if listen.ip().is_loopback()
        && let Some(address) = addresses.into_iter().find(|address| !is_loopback(address))
    {
        let fix = format!(
            "{listen} is on loopback, but {address} is not: set it to an address that peers can reach"
        );
        reader.add_warning("replication.listen", &fix);
    }
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

fn read_peers(reader: &mut Reader<'_>, cluster: &str) -> Option<Vec<PeerAddress>> {
    const KEY: &str = "replication.peers";
    let Some(value) = reader.value(KEY) else { return Some(Vec::new()) };
    let Some(values) = value.as_array() else {
        reader.add_problem(KEY, "must be a list: one [[replication.peers]] table per peer");
        return None;
    };
    if values.len() > PEERS_MAX {
        let found = values.len();
        reader.add_problem(KEY, &format!("lists {found} peers, but the maximum is {PEERS_MAX}"));
        return None;
    }
    let mut peers = Vec::new();
    for (index, value) in values.iter().enumerate() {
        match parse_peer(value, cluster) {
            Ok(peer) => peers.push(peer),
            Err(error) => reader.add_problem(KEY, &format!("entry {}: {error}", index + 1)),
        }
    }
    Some(peers)
}

fn parse_peer(value: &Value, cluster: &str) -> Result<PeerAddress, String> {
    let Peer { name, region, address } = value.deserialize().map_err(|error: figment::Error| {
        let field = if error.path.is_empty() { String::new() } else { error.path.join(": ") + ": " };
        format!("{field}{}", error.kind)
    })?;
    let name = NodeName::new(&name, region, cluster).map_err(|error| error.to_string())?;
    if is_address(&address) {
        Ok(PeerAddress { name, address })
    } else {
        Err(format!("the address \"{address}\" must be host:port"))
    }
}

fn check_peers(reader: &mut Reader<'_>, own: &NodeName, peers: &[PeerAddress]) {
    let mut seen = BTreeSet::new();
    for peer in peers {
        if peer.name == *own {
            reader.add_problem("replication.peers", &format!("{own} is the local node: remove it"));
        } else if !seen.insert(&peer.name) {
            reader.add_problem(
                "replication.peers",
                &format!("{} is listed twice: remove one of them", peer.name),
            );
        }
    }
}
