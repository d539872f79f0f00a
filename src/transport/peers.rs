//! The table of configured and seen peers, with the link of each.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use playmark_core::{
    crdt::{Origin, ReplicaId},
    membership::{MEMBERS_MAX, MemberUpdate, Members},
};
use playmark_util::throttle::Throttle;
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};
use tracing::field::display;

use crate::{
    CloseReason, Link, LinkId, LinkRejection, NodeName, PeerAddress, PeerHello, TransportOptions,
    health::HealthReport,
};

/// Maximum number of links at a time, and of peers that are dialled.
pub const LINKS_MAX: usize = MEMBERS_MAX;

/// Maximum number of unconfigured peers that stay listed without a link. The one whose link ended
/// first is removed first.
pub const UNCONFIGURED_PEERS_MAX: usize = 64;

/// The status of a peer, for operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerStatus {
    /// The peer's name, proven by its certificate.
    pub name: NodeName,
    /// The address that this node dials, if it has one.
    pub address: Option<String>,
    /// Replica id and origin, as of the last link.
    pub replica: Option<(ReplicaId, Origin)>,
    /// State of the link.
    pub state: PeerState,
    /// Whether this node has no link to it, but another peer has one, and so relays its writes.
    pub is_relayed: bool,
    /// When the last link came up or went down.
    pub since: Instant,
    /// Estimated round-trip time, if a link is up.
    pub rtt: Option<Duration>,
    /// UDP payload sent over all links since the transport started.
    pub bytes_sent: u64,
    /// UDP payload received over all links since the transport started.
    pub bytes_received: u64,
    /// The last error. Cleared when a link comes up.
    pub last_error: Option<String>,
    /// The peer's latest health report on the current link, if it has sent one.
    pub health: Option<Arc<str>>,
}

/// State of the link with a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum PeerState {
    /// A link is up.
    Up,
    /// No link, but a dial is in progress.
    Dialing,
    /// No link.
    Down,
}

impl PeerState {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The side of a pair that selects the connection to keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TieBreaker {
    /// This node. Its replica id is the lower one.
    Local,
    /// The peer. It has already selected this connection.
    Remote,
}

/// Time after which a link counts as accepted. A peer may refuse it right after it has come up.
const ACCEPTED_AFTER: Duration = Duration::from_secs(5);

/// Minimum interval between two warnings about unknown peers.
const UNKNOWN_ERROR_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Peers {
    /// This node.
    pub(super) name: NodeName,
    pub(super) replica: ReplicaId,
    /// Peers with a fixed address.
    pub(super) configured: Vec<PeerAddress>,
    pub(super) members: watch::Sender<Members>,
    /// Each change wakes the tasks that wait for the end of a link.
    pub(super) entries: watch::Sender<Entries>,
    /// Limits the errors of unknown peers in the log. Any host can cause them.
    unknown_error_log: Throttle,
}

pub(super) type Entries = BTreeMap<NodeName, Entry>;

pub(super) struct Entry {
    /// Without the state and the traffic of the current link.
    pub(super) status: PeerStatus,
    resolved: Option<SocketAddr>,
    /// Why the peer has refused this node, or the other way round. A link may come up before that.
    refusal: Option<String>,
    /// Whether the peer's last link ended because it shut down.
    pub(super) has_shut_down: bool,
    pub(super) active_link: Option<ActiveLink>,
}

/// The current link of an entry, from its registration until its `Down` is delivered.
pub(super) struct ActiveLink {
    pub(super) link: Link,
    pub(super) hello: PeerHello,
    /// What the peer has sent last.
    pub(super) update: MemberUpdate,
    health: HealthReport,
    is_open: bool,
    ended: oneshot::Receiver<()>,
}

/// Where the peer of a link is.
pub(super) struct LinkAddress {
    /// The address in its hello.
    pub(super) advertised: Option<String>,
    /// The address from which its packets come.
    pub(super) remote: SocketAddr,
}

impl Peers {
    /// `members` must include this node.
    pub(super) fn new(options: &TransportOptions, members: Members) -> Self {
        let peers = Self {
            name: options.name.clone(),
            replica: options.replica,
            configured: options.peers.clone(),
            members: watch::Sender::new(members),
            entries: watch::Sender::default(),
            unknown_error_log: Throttle::default(),
        };
        peers.update_entries();
        peers
    }

    /// The addresses of the links that are up.
    pub(super) fn link_addresses(&self) -> Vec<LinkAddress> {
        let mut addresses = Vec::new();
        for ActiveLink { link, hello, .. } in self.entries.borrow().values().filter_map(Entry::current_link) {
            let remote = canonical(link.connection().quic.remote_address());
            addresses.push(LinkAddress { advertised: hello.address.clone(), remote });
        }
        addresses
    }

    /// The known nodes without a link.
    pub(super) fn unlinked(&self) -> Vec<NodeName> {
        let entries = self.entries.borrow();
        entries.keys().filter(|name| !is_up(&entries, name)).cloned().collect()
    }

    /// Returns why a known peer has refused this node, or the other way round.
    pub(super) fn refusal(&self) -> Option<String> {
        for (name, entry) in &*self.entries.borrow() {
            let is_accepted = entry.current_link().is_some() && entry.status.since.elapsed() > ACCEPTED_AFTER;
            if let Some(refusal) = &entry.refusal
                && !is_accepted
            {
                return Some(format!("{name}: {refusal}"));
            }
        }
        None
    }

    /// Registers a link. Returns a receiver if it replaces another link. It resolves after that
    /// link's `Down`, and `Up` must wait for it.
    pub(super) fn register(
        &self,
        hello: &PeerHello,
        link: &Link,
        ended: oneshot::Receiver<()>,
        tie_breaker: TieBreaker,
    ) -> Result<Option<oneshot::Receiver<()>>, LinkRejection> {
        let previous = self.modify(|entries| {
            check_registration(entries, hello, tie_breaker)?;
            let entry = get_or_insert(entries, &hello.name);
            let active_link = ActiveLink {
                link: link.clone(),
                hello: hello.clone(),
                update: MemberUpdate::default(),
                health: HealthReport::default(),
                is_open: true,
                ended,
            };
            let previous = entry.active_link.replace(active_link);
            if let Some(previous) = &previous
                && previous.is_open
            {
                entry.status.add_traffic(&previous.link);
            }
            entry.status.replica = Some((hello.replica, hello.origin));
            entry.status.since = Instant::now();
            entry.status.last_error = None;
            entry.has_shut_down = false;
            Ok(previous)
        })?;
        let Some(previous) = previous else { return Ok(None) };
        previous.link.connection().close(CloseReason::Replaced);
        Ok(Some(previous.ended))
    }

    /// Records that a link has ended. It stays registered until [`Peers::unregister`].
    pub(super) fn mark_closed(&self, name: &NodeName, id: LinkId, reason: &CloseReason) {
        self.modify(|entries| {
            if let Some(Entry { status, refusal, has_shut_down, active_link: Some(active_link), .. }) =
                entries.get_mut(name)
                && active_link.link.id() == id
            {
                active_link.is_open = false;
                status.add_traffic(&active_link.link);
                status.since = Instant::now();
                status.last_error = Some(reason.to_string());
                *refusal = reason.is_refusal().then(|| reason.to_string());
                *has_shut_down = matches!(reason, CloseReason::PeerShutdown(_));
            }
        });
    }

    /// Removes a link after its `Down`.
    pub(super) fn unregister(&self, name: &NodeName, id: LinkId) {
        self.modify(|entries| {
            if let Some(entry) = entries.get_mut(name) {
                entry.active_link.take_if(|active_link| active_link.link.id() == id);
            }
        });
    }

    /// Records what a peer says about its health.
    pub(super) fn receive_health(&self, peer: &PeerHello, health: &str) {
        if let Some(link) = self.entries.borrow().get(&peer.name).and_then(|entry| entry.active_link.as_ref())
            && link.hello.replica == peer.replica
        {
            link.health.replace(health);
        }
    }

    /// Whether a link with `name` is up.
    pub(super) fn is_up(&self, name: &NodeName) -> bool {
        is_up(&self.entries.borrow(), name)
    }

    /// Whether this node dials a peer at the same IP address.
    pub(super) fn is_dialled(&self, address: SocketAddr) -> bool {
        let address = canonical(address).ip();
        self.entries.borrow().values().any(|entry| entry.resolved.is_some_and(|other| other.ip() == address))
    }

    /// Waits until no link with `name` is up.
    pub(super) async fn wait_down(&self, name: &NodeName) {
        // Fails only if the table is dropped, and then nothing waits.
        let _ = self.entries.subscribe().wait_for(|entries| !is_up(entries, name)).await;
    }

    /// Waits until no link is up.
    pub(super) async fn wait_all_down(&self) {
        let mut entries = self.entries.subscribe();
        // The wait fails only if the table is dropped, and then nothing waits.
        let _ =
            entries.wait_for(|entries| entries.values().all(|entry| entry.current_link().is_none())).await;
    }

    /// Records that a dial is in progress, to `address` if it is resolved, or that it has ended.
    pub(super) fn set_state(&self, name: &NodeName, state: PeerState, address: Option<SocketAddr>) {
        self.modify(|entries| {
            if let Some(entry) = entries.get_mut(name) {
                entry.status.state = state;
                if let Some(address) = address {
                    entry.resolved = Some(canonical(address));
                }
            }
        });
    }

    /// Records a connection that did not become a link, under the proven name or else the peer that
    /// is dialled at `address`. Logs each new error once.
    pub(super) fn record_failure(
        &self,
        name: Option<&NodeName>,
        address: Option<SocketAddr>,
        reason: &CloseReason,
    ) {
        // A removed node is no peer.
        let name = name.filter(|&name| !self.is_removed(name));
        // A dial to an old address of the peer can fail long after the peer has reconnected.
        let is_late = reason.is_unreachable() && name.is_some_and(|name| self.is_up(name));
        if is_late || reason.is_expected() {
            let peer = name.map(display);
            let address = address.map(display);
            tracing::debug!(peer, address, %reason, "no link");
            return;
        }
        let name = name.cloned().or_else(|| self.find_dialled(address?));
        let is_repeated = match &name {
            Some(name) => self.modify(|entries| {
                let entry = get_or_insert(entries, name);
                let text = reason.to_string();
                entry.refusal = reason.is_refusal().then(|| text.clone());
                entry.status.last_error.replace(text.clone()) == Some(text)
            }),
            None => !self.unknown_error_log.is_due(UNKNOWN_ERROR_INTERVAL),
        };
        let peer = name.as_ref().map(display);
        let address = address.map(display);
        if is_repeated {
            tracing::debug!(peer, address, %reason, "still no link");
        } else if reason.is_unreachable() && !reason.is_refusal() {
            // A restart, or the node reports soon that it is isolated.
            tracing::info!(peer, address, %reason, "no link");
        } else {
            tracing::warn!(peer, address, %reason, "no link");
        }
    }

    /// The peer that this node dials at an address.
    fn find_dialled(&self, address: SocketAddr) -> Option<NodeName> {
        for (name, entry) in &*self.entries.borrow() {
            if entry.resolved == Some(canonical(address)) {
                return Some(name.clone());
            }
        }
        None
    }

    pub(super) fn close_all(&self, reason: &CloseReason) {
        for entry in self.entries.borrow().values() {
            if let Some(active_link) = &entry.active_link {
                active_link.link.connection().close(reason.clone());
            }
        }
    }

    /// Status of every peer that is configured, has a link, or had one recently.
    pub(super) fn status(&self) -> Vec<PeerStatus> {
        let reachable = self.reachable();
        let mut peers: Vec<_> = self.entries.borrow().values().map(Entry::status).collect();
        let members = self.members.borrow();
        for peer in peers.iter_mut().filter(|peer| peer.state != PeerState::Up) {
            // By the list of members, because this node may never have had a link to it.
            peer.is_relayed = members.iter().any(|(replica, member)| {
                member.has_name(peer.name.name(), peer.name.region()) && reachable.contains(&replica)
            });
        }
        peers
    }

    pub(super) fn modify<T>(&self, change: impl FnOnce(&mut Entries) -> T) -> T {
        let mut result = None;
        self.entries.send_modify(|entries| result = Some(change(entries)));
        result.expect("the change was made")
    }
}

fn is_up(entries: &Entries, name: &NodeName) -> bool {
    entries.get(name).is_some_and(|entry| entry.current_link().is_some())
}

impl Entry {
    pub(super) fn new(name: &NodeName) -> Self {
        let status = PeerStatus {
            name: name.clone(),
            address: None,
            replica: None,
            state: PeerState::Down,
            is_relayed: false,
            since: Instant::now(),
            rtt: None,
            bytes_sent: 0,
            bytes_received: 0,
            last_error: None,
            health: None,
        };
        Self { status, resolved: None, refusal: None, has_shut_down: false, active_link: None }
    }

    /// The current link, if it has not ended.
    pub(super) fn current_link(&self) -> Option<&ActiveLink> {
        self.active_link.as_ref().filter(|active_link| active_link.is_up())
    }

    fn status(&self) -> PeerStatus {
        let mut status = self.status.clone();
        if let Some(active_link) = &self.active_link
            && active_link.is_open
        {
            status.add_traffic(&active_link.link);
        }
        if let Some(current) = self.current_link() {
            status.state = PeerState::Up;
            status.rtt = Some(current.link.rtt());
            status.health = current.health.latest();
        }
        status
    }
}

impl PeerStatus {
    /// Adds the byte counters of a link.
    fn add_traffic(&mut self, link: &Link) {
        let stats = link.connection().quic.stats();
        self.bytes_sent += stats.udp_tx.bytes;
        self.bytes_received += stats.udp_rx.bytes;
    }
}

impl ActiveLink {
    fn is_up(&self) -> bool {
        self.is_open && !self.link.connection().is_closed()
    }
}

/// Checks whether a peer may have a link, given the existing ones.
fn check_registration(
    entries: &Entries,
    hello: &PeerHello,
    tie_breaker: TieBreaker,
) -> Result<(), LinkRejection> {
    let mut links = 0;
    for (name, entry) in entries {
        let Some(active_link) = &entry.active_link else { continue };
        let same_name = *name == hello.name;
        let same_replica = active_link.link.peer() == hello.replica;
        if same_name && same_replica {
            // Only the decider rejects a second connection, unless the node was restarted. The current
            // link leads to its last process then.
            if tie_breaker == TieBreaker::Local
                && active_link.is_up()
                && active_link.hello.started_at == hello.started_at
            {
                return Err(LinkRejection::Duplicate);
            }
            if active_link.is_up() && hello.started_at < active_link.hello.started_at {
                return Err(LinkRejection::Superseded);
            }
        } else if same_replica || (same_name && active_link.is_up()) {
            return Err(LinkRejection::NameInUse(name.clone()));
        } else {
            links += 1;
        }
    }
    if links < LINKS_MAX { Ok(()) } else { Err(LinkRejection::TooManyLinks(links)) }
}

/// The entry of a proven peer. A new one can displace an old one without address and link.
fn get_or_insert<'a>(entries: &'a mut Entries, name: &NodeName) -> &'a mut Entry {
    if !entries.contains_key(name) {
        make_room(entries);
    }
    entries.entry(name.clone()).or_insert_with(|| Entry::new(name))
}

/// Removes the oldest entry without address and link, if there are [`UNCONFIGURED_PEERS_MAX`].
fn make_room(entries: &mut Entries) {
    let mut removable = BTreeSet::new();
    for (name, entry) in &*entries {
        if entry.status.address.is_none() && entry.active_link.is_none() {
            removable.insert((entry.status.since, name.clone()));
        }
    }
    if removable.len() >= UNCONFIGURED_PEERS_MAX
        && let Some((_, oldest)) = removable.pop_first()
    {
        entries.remove(&oldest);
    }
}

/// Converts IPv4-mapped addresses to IPv4, because an IPv6 socket reports IPv4 peers as mapped.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
