//! A machine of the simulated cluster: its disk and clock, and the process if it runs.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use playmark_core::{
    crdt::{Key, Monotonic, Now, Region, Register, ReplicaId, Version, WallTime},
    membership::Members,
    playback::{self, Write, slot::TOMBSTONE},
    replica::{INDEX_MEMORY_BYTES, RELEASED, Replica, ReplicaOptions, RetainRule, StartMode},
    store::{MemoryStore, Read},
};
use playmark_node::{LINGER, NodeName, SOLO_TIMEOUT, identity};
use playmark_transport::{PeerAddress, TlsPaths, TransportOptions};

use crate::{network::Network, process::Process, release::Release};

/// Time between two steps of a node. Datagrams arrive, and drivers take turns, at most this much late.
pub(crate) const STEP: Duration = Duration::from_millis(5);

const RETAIN_RULE: RetainRule = RetainRule { select_removed: playback::retain, tombstone: TOMBSTONE };

/// Configured addresses of other nodes.
#[derive(Clone, Default, Debug)]
pub(crate) struct Contacts {
    pub(crate) peers: Vec<PeerAddress>,
    pub(crate) join: Vec<String>,
}

/// A machine.
pub(crate) struct Node {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    identity: TlsPaths,
    contacts: Contacts,
    /// The release of its next process.
    release: Release,
    pub(crate) replica: ReplicaId,
    /// Data at the end of the last process.
    disk: MemoryStore,
    members: Members,
    /// Offset of its system clock.
    pub(crate) clock_offset_ms: i64,
    pub(crate) process: Option<Process>,
    started_at: Duration,
    /// When the next process starts, if none runs.
    pub(crate) starts_at: Duration,
    /// Until when its process is stopped.
    pub(crate) stopped_until: Duration,
    /// Its disk is lost. Another node must remove it before its replacement starts.
    pub(crate) is_lost: bool,
}

impl Node {
    pub(crate) fn new(name: NodeName, address: SocketAddr, identity: TlsPaths, contacts: Contacts) -> Self {
        Self {
            name,
            address,
            identity,
            contacts,
            release: Release::Current,
            replica: ReplicaId::from_random(identity::random()),
            disk: MemoryStore::default(),
            members: Members::default(),
            clock_offset_ms: 0,
            process: None,
            started_at: Duration::ZERO,
            starts_at: Duration::ZERO,
            stopped_until: Duration::ZERO,
            is_lost: false,
        }
    }

    fn region(&self) -> Region {
        self.name.region().clone()
    }

    fn wall(&self, at: Duration) -> WallTime {
        let ms = u64::try_from(at.as_millis()).unwrap();
        WallTime::from_ms(RELEASED.plus_ms(ms).as_ms().saturating_add_signed(self.clock_offset_ms))
    }

    /// Its clocks.
    pub(crate) fn now(&self, at: Duration) -> Now {
        let mono = Monotonic::since_start(at.saturating_sub(self.started_at));
        Now { wall: self.wall(at), mono }
    }

    /// Starts a process.
    pub(crate) fn start(&mut self, start_mode: StartMode, at: Duration, network: &Arc<Network>) {
        self.started_at = at;
        let id = self.replica;
        let now = self.now(at);
        let options = ReplicaOptions {
            id,
            region: self.region(),
            origin: identity::new_origin(),
            boot_id: Some(0),
            retain_rule: RETAIN_RULE,
            linger: LINGER,
            start_mode,
            solo_timeout: SOLO_TIMEOUT,
            index_memory_bytes: INDEX_MEMORY_BYTES,
        };
        let mut replica = Replica::open(options, self.disk.clone(), now).unwrap();
        replica.handle_members(self.members.others(self.name.name(), self.name.region()));
        let identity = self.identity.clone();
        let options = TransportOptions {
            started_at: self.members.next_start(id, Version::new(now.wall, 0)),
            members: self.members.clone(),
            peers: self.contacts.peers.clone(),
            join: self.contacts.join.clone(),
            ..TransportOptions::new(self.address, self.name.clone(), id, replica.origin(), identity)
        };
        network.record(format_args!("{} starts as {id}", self.name));
        self.process = Some(Process::start(options, replica, self.release, network));
    }

    /// Whether a process runs and is not stopped.
    pub(crate) fn is_running(&self, at: Duration) -> bool {
        self.process.is_some() && self.stopped_until <= at
    }

    /// Runs its process until a time, unless that is stopped. Returns the acknowledged writes.
    pub(crate) fn run_until(&mut self, at: Duration) -> Vec<Write> {
        if !self.is_running(at) {
            return Vec::new();
        }
        let now = self.now(at);
        let Some(process) = &mut self.process else { return Vec::new() };
        process.run_until(at.saturating_sub(self.started_at), STEP, now.wall);
        std::mem::take(&mut process.host.acknowledged)
    }

    /// Kills the process. The next one starts at a time.
    pub(crate) fn kill(&mut self, starts_at: Duration, network: &Network) {
        if let Some(process) = self.take_process(starts_at) {
            network.unbind(self.address);
            process.kill();
        }
    }

    /// Shuts the process down. The next one has another release, and starts at a time.
    pub(crate) fn change_release(&mut self, release: Release, starts_at: Duration, network: &Network) {
        self.release = release;
        if let Some(process) = self.take_process(starts_at) {
            process.shut_down();
            network.unbind(self.address);
        }
    }

    /// Takes the process, and keeps its data.
    fn take_process(&mut self, starts_at: Duration) -> Option<Process> {
        self.starts_at = starts_at;
        let process = self.process.take()?;
        self.disk = process.driver.replica().store().clone();
        self.members = process.transport.members().borrow().clone();
        Some(process)
    }

    /// Replaces the machine by an empty one with the same name and address.
    pub(crate) fn replace(&mut self) {
        self.replica = ReplicaId::from_random(identity::random());
        self.disk = MemoryStore::default();
        self.members = Members::default();
        self.is_lost = false;
    }

    /// The data of the process, or on the disk if none runs.
    pub(crate) fn store(&self) -> &MemoryStore {
        self.process.as_ref().map_or(&self.disk, |process| process.driver.replica().store())
    }

    /// Whether it has a write, or a greater one.
    pub(crate) fn has(&self, write: &Write) -> bool {
        let register = register(self.store(), &write.key);
        register.is_some_and(|register| (register.stamp, &register.value) >= (write.stamp, &write.value))
    }
}

fn register(store: &MemoryStore, key: &Key) -> Option<Register> {
    store.register(key).unwrap()
}
