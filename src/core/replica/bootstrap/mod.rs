//! Bootstrap: fills an empty replica with bulk chunks from several peers.
//!
//! A feed sends index entries one by one, in write order, which is cheapest for a replica that is
//! slightly behind. For an empty replica, both sides would look up every register separately, and
//! only one peer could feed each origin. An empty replica therefore requests *chunks* in storage
//! order from any number of stateless donors, as `docs/design/replication.md` describes.
//!
//! Progress is saved in the same batch as the data, so a bootstrap resumes after a restart.
//!
//! Rejected: a snapshot of one peer's files, because it has a single source and copies its
//! corruption. Also rejected: an index that starts at the time of the copy, because it could not
//! feed peers that lag behind it.

mod donor;
mod merge;
mod queue;

pub use donor::{CHUNK_BYTES_MAX, read_chunk};

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    Chunk, ChunkRange, ChunkRequest, InvalidMessage, Message, Status, Transmit,
    core::{Core, UNCOVERED_ORIGINS_KEY, UNCOVERED_ORIGINS_MAX},
    peers::{Peers, RemoteReplica},
    readiness::{CAUGHT_UP_KEY, Readiness},
    wire::verify_checksums,
};
use crate::{
    crdt::{Monotonic, Origin, ReplicaId, Version, VersionVector, decode, encode},
    store::{Batch, StoreError},
};
use queue::{ChunkQueue, InFlight, Sequence};

/// Metadata key of the remaining work.
const BOOTSTRAP_KEY: &str = "bootstrap";

/// Format version of the value under [`BOOTSTRAP_KEY`].
const FORMAT: u8 = 1;

/// Maximum number of concurrent requests to a donor: 1.3 MB of chunks in flight. A donor queues no
/// more.
pub const CHUNKS_IN_FLIGHT_MAX: usize = 32;

/// Maximum number of concurrent requests to a donor in this region, where the RTT is short. Each
/// request covers a different key range, and the more ranges are written at once, the more often
/// compactions rewrite them.
const LOCAL_CHUNKS_IN_FLIGHT_MAX: usize = 8;

/// Initial number of concurrent requests to a donor. Each chunk adds one (slow start, Jacobson
/// 1988).
const CHUNKS_IN_FLIGHT_INITIAL: usize = 2;

/// Timeout after which other donors are asked instead of a silent one.
pub const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);

/// Time after which data that only a donor had counts as lost. If it returns, feeds deliver it.
const DONOR_LOST_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the bootstrap.
#[derive(Clone, Debug, Default)]
pub(super) struct Bootstrap {
    state: State,
    donors: BTreeMap<ReplicaId, Donor>,
    last_number: u64,
    is_saved: bool,
    phase: Phase,
    /// The only donor of entries, after no peer had everything that several donors did. That would
    /// happen again if these learn of each other's writes only through this replica.
    sole_donor: Option<ReplicaId>,
    /// Requests of peers that are not answered yet.
    requests: VecDeque<(ReplicaId, ChunkRequest)>,
}

/// Whether the linked peers can supply the rest of the copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// A caught-up peer holds everything that is needed, or no peer is linked.
    #[default]
    Normal,
    /// Some peers have caught up, but none holds everything that the earlier donors did.
    DonorLost { since: Monotonic },
    /// None of the linked peers has caught up.
    NoDonor { since: Monotonic },
    /// `NoDonor` timed out. Until a donor appears, peers that are ahead feed all origins.
    Suspended,
}

/// The state needed to resume after a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    origins: BTreeMap<Origin, OriginProgress>,
    queue: ChunkQueue,
}

/// The progress of an origin, until a feed has ended its first span.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct OriginProgress {
    /// Version up to which its entries are copied.
    up_to: Version,
    /// The greatest version of any donor of them. Keys may have moved up to there.
    donor_version: Version,
}

/// The state of a donor.
#[derive(Clone, Debug)]
struct Donor {
    window: usize,
    last_chunk_at: Monotonic,
    is_unresponsive: bool,
}

impl Bootstrap {
    /// Continues the bootstrap of an earlier process, if it was not finished.
    pub(super) fn open(core: &Core, readiness: Readiness) -> Result<Self, StoreError> {
        let metadata = core.store.reader().metadata(BOOTSTRAP_KEY)?.filter(|_| !readiness.is_caught_up());
        let is_saved = metadata.is_some();
        let state = metadata.and_then(|value| decode(FORMAT, &value).ok()).unwrap_or_default();
        Ok(Self { state, is_saved, ..Self::default() })
    }

    pub(super) fn before_commit(&mut self, core: &mut Core) {
        for &origin in &core.stage.restarted_origins {
            self.discard_origin(origin);
        }
        if self.is_active() && self.phase != Phase::Suspended {
            core.stage.set_bulk();
        }
        if !std::mem::replace(&mut self.is_saved, true) {
            let value = if self.is_started() { encode(FORMAT, &self.state) } else { Vec::new() };
            core.stage.set_metadata(BOOTSTRAP_KEY, value);
        }
    }

    /// Starts to copy everything that a caught-up peer holds, if this replica is empty. Returns
    /// whether it did.
    pub(super) fn handle_status(&mut self, core: &Core, readiness: Readiness, status: &Status) -> bool {
        let needs_data = !self.is_started() && core.vector().is_empty() && !readiness.is_caught_up();
        let has_donor = !status.is_catching_up && !status.vector.is_empty();
        if !needs_data || !has_donor {
            return false;
        }
        self.state.queue.add(Sequence::Titles, Version::ZERO);
        for (&origin, &up_to) in &status.vector {
            self.state.origins.insert(origin, OriginProgress { up_to, donor_version: up_to });
            self.state.queue.add(Sequence::Entries(origin), up_to);
        }
        self.is_saved = false;
        true
    }

    /// Whether a bootstrap has begun, and the vector does not cover its data yet.
    pub(super) fn is_started(&self) -> bool {
        self.is_active() || !self.state.origins.is_empty()
    }

    /// Whether something is left to copy.
    pub(super) fn is_active(&self) -> bool {
        !self.state.queue.is_done()
    }

    /// The origins that have no feed yet, because they are being copied.
    pub(super) fn deferred_origins(&self) -> impl Iterator<Item = Origin> + '_ {
        let is_deferred = self.is_active() && self.phase != Phase::Suspended;
        self.state.origins.keys().copied().filter(move |_| is_deferred)
    }

    /// Version up to which the entries of an origin are copied, or will be.
    pub(super) fn copied_up_to(&self, origin: Origin) -> Version {
        self.state.origins.get(&origin).map_or(Version::ZERO, |it| it.up_to)
    }

    /// Version up to which an origin is copied completely, as if a feed had sent that much of a
    /// span.
    pub(super) fn completed_up_to(&self, origin: Origin) -> Version {
        if self.is_active() { Version::ZERO } else { self.copied_up_to(origin) }
    }

    /// Handles the end of an origin's span. Returns whether the vector may advance to it.
    ///
    /// The vector must wait if a donor's version was beyond `up_to`, because a key whose entry had
    /// moved there is missing from the span. The feed then continues to the end of another span.
    pub(super) fn handle_span_end(&mut self, origin: Origin, up_to: Version) -> bool {
        let is_copied = !self.is_active();
        let Some(progress) = self.state.origins.get_mut(&origin) else { return true };
        if is_copied && up_to < progress.donor_version {
            progress.up_to = progress.up_to.max(up_to);
            self.is_saved = false;
            return false;
        }
        self.discard_origin(origin);
        true
    }

    /// Discards the progress of an origin, which is then fed from its start.
    fn discard_origin(&mut self, origin: Origin) {
        if self.state.origins.remove(&origin).is_some() {
            self.state.queue.remove_sequence(Sequence::Entries(origin));
            self.is_saved = false;
        }
    }

    /// Removes a donor. Others are asked for its chunks.
    pub(super) fn peer_down(&mut self, peer: ReplicaId) {
        self.donors.remove(&peer);
        self.sole_donor.take_if(|it| *it == peer);
        for active_range in &mut self.state.queue.active_ranges {
            active_range.request.take_if(|in_flight| in_flight.donor == peer);
        }
        self.requests.retain(|&(requester, _)| requester != peer);
    }

    /// Queues the request of a peer. Ignores more than [`CHUNKS_IN_FLIGHT_MAX`].
    pub(super) fn handle_request(&mut self, from: ReplicaId, request: ChunkRequest) {
        let waiting = self.requests.iter().filter(|(peer, _)| *peer == from).count();
        if waiting < CHUNKS_IN_FLIGHT_MAX {
            self.requests.push_back((from, request));
        }
    }

    pub(super) fn poll_chunk(&mut self, core: &Core) -> Result<Option<Transmit>, StoreError> {
        let Some((to, request)) = self.requests.pop_front() else { return Ok(None) };
        Ok(Some(Transmit { to, message: Message::Chunk(read_chunk(core.store.reader(), &request)?) }))
    }

    pub(super) fn poll_request(&mut self, core: &Core, peers: &Peers, now: Monotonic) -> Option<Transmit> {
        let sequence = self.state.queue.next_range()?.sequence;
        let donor = self.select_donor(core, peers, sequence)?;
        let window = CHUNKS_IN_FLIGHT_INITIAL;
        self.donors.entry(donor).or_insert(Donor { window, last_chunk_at: now, is_unresponsive: false });
        self.last_number += 1;
        let active_range = self.state.queue.next_range()?;
        active_range.request = Some(InFlight { donor, number: self.last_number, sent_at: now });
        let request = ChunkRequest { number: self.last_number, range: active_range.remaining() };
        Some(Transmit { to: donor, message: Message::ChunkRequest(request) })
    }

    /// Selects the peer to ask for a part of a sequence: one that responds, in the same region if
    /// possible, and with the fewest requests. `None` if all such peers are busy.
    fn select_donor(&self, core: &Core, peers: &Peers, sequence: Sequence) -> Option<ReplicaId> {
        let mut candidates = Vec::new();
        for (&peer, view) in peers {
            if view.is_catching_up || !self.can_serve(peer, view, sequence) {
                continue;
            }
            let is_unresponsive = self.donors.get(&peer).is_some_and(|donor| donor.is_unresponsive);
            let rank = (is_unresponsive, !view.is_in_region(&core.options.region));
            candidates.push((rank, self.state.queue.requests_to(peer), peer));
        }
        // Only the best ones share the work, so no chunk crosses regions if a local peer can send it.
        let best = candidates.iter().map(|(rank, ..)| *rank).min()?;
        candidates.retain(|&(rank, requests, peer)| {
            let window = self.donors.get(&peer).map_or(CHUNKS_IN_FLIGHT_INITIAL, |donor| donor.window);
            let (_, is_remote) = rank;
            rank == best && requests < window && (is_remote || requests < LOCAL_CHUNKS_IN_FLIGHT_MAX)
        });
        candidates.into_iter().min().map(|(.., peer)| peer)
    }

    /// Whether a peer has everything that a sequence needs.
    fn can_serve(&self, peer: ReplicaId, view: &RemoteReplica, sequence: Sequence) -> bool {
        match sequence {
            Sequence::Entries(origin) => {
                view.vector.get(origin) >= self.copied_up_to(origin)
                    && self.sole_donor.is_none_or(|sole_donor| sole_donor == peer)
            }
            Sequence::Titles => covers_all_donors(view, &self.state.origins),
        }
    }

    /// Records that a donor responds.
    pub(super) fn record_answer(&mut self, from: ReplicaId, now: Monotonic) {
        if let Some(donor) = self.donors.get_mut(&from) {
            donor.window = CHUNKS_IN_FLIGHT_MAX.min(donor.window + 1);
            donor.last_chunk_at = now;
            donor.is_unresponsive = false;
        }
    }

    /// Handles a chunk. Returns the range that it starts, if that was requested.
    pub(super) fn handle_chunk(
        &mut self,
        from: ReplicaId,
        peer: &mut RemoteReplica,
        chunk: &Chunk,
        now: Monotonic,
    ) -> Result<Option<ChunkRange>, InvalidMessage> {
        verify_checksums(peer.origin, &chunk.items)?;
        self.record_answer(from, now);
        let Some(range) = self.state.queue.handle_chunk(from, chunk) else { return Ok(None) };
        if let ChunkRange::Entries { origin, .. } = range {
            // The donor holds at least what it has just sent, even if its last status was earlier.
            peer.vector.advance(origin, chunk.donor_version);
            if let Some(progress) = self.state.origins.get_mut(&origin) {
                progress.donor_version = progress.donor_version.max(chunk.donor_version);
            }
        }
        self.is_saved = false;
        Ok(Some(range))
    }

    /// Asks other donors if one is silent, and requests less if no peer holds as much any more.
    pub(super) fn handle_timeout(&mut self, peers: &Peers, now: Monotonic) {
        for active_range in &mut self.state.queue.active_ranges {
            let Some(in_flight) = active_range.request else { continue };
            let Some(donor) = self.donors.get_mut(&in_flight.donor) else { continue };
            if now.since(in_flight.sent_at.max(donor.last_chunk_at)) >= CHUNK_TIMEOUT {
                active_range.request = None;
                donor.window = CHUNKS_IN_FLIGHT_INITIAL;
                donor.is_unresponsive = true;
            }
        }
        let caught_up = peers.iter().filter(|(_, view)| !view.is_catching_up);
        let best_donor = caught_up.max_by_key(|(_, view)| self.count_complete_origins(view));
        self.phase = match best_donor {
            Some((_, view)) if covers_all_donors(view, &self.state.origins) => Phase::Normal,
            Some((&peer, view)) => match self.phase {
                Phase::DonorLost { since } if now.since(since) >= DONOR_LOST_TIMEOUT => {
                    self.sole_donor = Some(peer);
                    self.recopy_lost_origins(&view.vector);
                    Phase::Normal
                }
                Phase::DonorLost { .. } => self.phase,
                Phase::Normal | Phase::NoDonor { .. } | Phase::Suspended => Phase::DonorLost { since: now },
            },
            None if peers.is_empty() => Phase::Normal,
            None => match self.phase {
                Phase::NoDonor { since } if now.since(since) >= DONOR_LOST_TIMEOUT => Phase::Suspended,
                Phase::NoDonor { .. } | Phase::Suspended => self.phase,
                Phase::Normal | Phase::DonorLost { .. } => Phase::NoDonor { since: now },
            },
        };
    }

    /// Number of origins in which a peer holds as much as the donors did.
    fn count_complete_origins(&self, view: &RemoteReplica) -> usize {
        let origins = self.state.origins.iter();
        origins.filter(|&(&origin, progress)| view.vector.get(origin) >= progress.donor_version).count()
    }

    /// Copies the entries of those origins again of which a donor held more than any peer does now.
    ///
    /// A key that had moved there is back at its earlier version. Titles stay.
    fn recopy_lost_origins(&mut self, vector: &VersionVector) {
        let mut lost = Vec::new();
        for (&origin, progress) in &self.state.origins {
            let version = vector.get(origin);
            if version < progress.donor_version {
                lost.push((origin, progress.up_to.min(version)));
            }
        }
        for (origin, up_to) in lost {
            self.discard_origin(origin);
            if up_to > Version::ZERO {
                self.state.origins.insert(origin, OriginProgress { up_to, donor_version: up_to });
                self.state.queue.add(Sequence::Entries(origin), up_to);
            }
        }
    }
}

/// Whether a peer holds everything that the donors of entries did.
fn covers_all_donors(view: &RemoteReplica, origins: &BTreeMap<Origin, OriginProgress>) -> bool {
    origins.iter().all(|(&origin, progress)| view.vector.get(origin) >= progress.donor_version)
}

/// Makes a store claim none of its registers, which are logged under their own dots.
///
/// A replica on it bootstraps from its peers, and reissues the registers that no peer has. `vector`
/// has the greatest version of each origin among the registers.
pub fn mark_all_uncovered(batch: &mut Batch, vector: &VersionVector) {
    let mut origins: Vec<_> = vector.iter().map(|(&origin, &version)| (version, origin)).collect();
    // The latest first: peers have the registers of origins that ended long ago.
    origins.sort_unstable_by(|a, b| b.cmp(a));
    let uncovered =
        origins.iter().take(UNCOVERED_ORIGINS_MAX).flat_map(|(_, origin)| *origin.as_bytes()).collect();
    batch.metadata.insert(UNCOVERED_ORIGINS_KEY.to_owned(), uncovered);
    batch.metadata.insert(BOOTSTRAP_KEY.to_owned(), Vec::new());
    // Even if this entry was lost, the replica is not new: it must not initialise a cluster.
    batch.metadata.entry(CAUGHT_UP_KEY.to_owned()).or_default();
}
