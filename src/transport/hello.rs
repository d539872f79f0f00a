//! The hello that opens a connection, and its checks.

use std::{error::Error, time::Duration};

use playmark_core::{
    crdt::{Origin, Region, ReplicaId, Version, decode, encode},
    membership::ClusterIdentity,
};
use serde::{Deserialize, Serialize};

use crate::{LinkRejection, NodeName, ProtocolViolation, is_address};

/// Maximum length of a hello in bytes: three labels, three ids and an address.
pub const HELLO_BYTES_MAX: usize = 1_024;

/// Format of hellos and control messages.
pub(super) const HELLO_VERSION: u8 = 1;

/// What a peer states about itself. Its certificate proves the name only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerHello {
    /// The replica's id.
    pub replica: ReplicaId,
    /// The origin of the replica's writes.
    pub origin: Origin,
    /// The node's name, which its certificate carries.
    pub name: NodeName,
    /// Start of the process, by its own clock. Of two processes with one replica, the later one gets
    /// the links.
    pub started_at: Version,
    /// Time since then, which needs no equal clocks.
    pub uptime: Duration,
    /// The `host:port` at which the peer says that others reach it.
    pub address: Option<String>,
    /// The cluster to which the peer's store belongs.
    pub cluster_identity: ClusterIdentity,
}

/// The encoded hello: a MessagePack array.
#[derive(Serialize, Deserialize)]
struct HelloBody {
    cluster: String,
    region: Region,
    name: String,
    replica: ReplicaId,
    origin: Origin,
    started_at: Version,
    uptime_ms: u64,
    address: Option<String>,
    cluster_identity: ClusterIdentity,
}

impl PeerHello {
    /// Encodes the hello.
    pub fn encode(&self) -> Vec<u8> {
        let body = HelloBody {
            cluster: self.name.cluster().to_owned(),
            region: self.name.region().clone(),
            name: self.name.name().to_owned(),
            replica: self.replica,
            origin: self.origin,
            started_at: self.started_at,
            uptime_ms: u64::try_from(self.uptime.as_millis()).unwrap_or(u64::MAX),
            address: self.address.clone(),
            cluster_identity: self.cluster_identity,
        };
        encode(HELLO_VERSION, &body)
    }

    /// Decodes the hello of a peer.
    ///
    /// # Errors
    /// The message is invalid. Close the connection.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProtocolViolation> {
        Self::parse(bytes).map_err(|error| ProtocolViolation::BadHello(error.to_string()))
    }

    fn parse(bytes: &[u8]) -> Result<Self, Box<dyn Error>> {
        let HelloBody {
            cluster,
            region,
            name,
            replica,
            origin,
            started_at,
            uptime_ms,
            address,
            cluster_identity,
        } = decode(HELLO_VERSION, bytes)?;
        if address.as_deref().is_some_and(|address| !is_address(address)) {
            return Err("the address must be host:port".into());
        }
        let name = NodeName::new(&name, region, &cluster)?;
        let uptime = Duration::from_millis(uptime_ms);
        Ok(Self { replica, origin, name, started_at, uptime, address, cluster_identity })
    }

    /// Checks the hello of a peer whose name is proven against this node's own.
    pub(super) fn check(&self, theirs: &Self) -> Result<(), LinkRejection> {
        if theirs.name.cluster() != self.name.cluster() {
            let ours = self.name.cluster().to_owned();
            let theirs = theirs.name.cluster().to_owned();
            return Err(LinkRejection::Cluster { ours, theirs });
        }
        if theirs.replica == self.replica {
            let is_itself = (theirs.started_at, &theirs.name) == (self.started_at, &self.name);
            return Err(if is_itself { LinkRejection::SelfConnection } else { LinkRejection::SameReplica });
        }
        if theirs.name == self.name {
            return Err(LinkRejection::NameInUse(self.name.clone()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> PeerHello {
        PeerHello {
            replica: ReplicaId::from_random(1),
            origin: Origin::from_random(2),
            name: NodeName::new("eu-1", "eu".parse().unwrap(), "demo").unwrap(),
            started_at: Version::from_u64(258),
            uptime: Duration::from_millis(5),
            address: Some("h:1".to_owned()),
            cluster_identity: ClusterIdentity::default(),
        }
    }

    #[test]
    fn encoding_of_hellos_never_changes() {
        let golden = b"\x01\x99\xa4demo\xa2eu\xa4eu-1\
            \xc4\x10\0\0\0\0\0\0\x40\0\x80\0\0\0\0\0\0\x01\
            \xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x02\
            \xcd\x01\x02\x05\xa3h:1\
            \x92\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xa3new";
        assert_eq!(hello().encode(), golden);
        assert_eq!(PeerHello::decode(golden), Ok(hello()));
    }

    #[test]
    fn invalid_hellos_are_rejected_without_a_panic() {
        let encoded = hello().encode();
        for length in 0..encoded.len() {
            assert!(PeerHello::decode(&encoded[..length]).is_err(), "cut to {length}");
        }
        for (index, bits) in (0..encoded.len()).flat_map(|index| (0..=255).map(move |bits| (index, bits))) {
            let mut corrupt = encoded.clone();
            corrupt[index] ^= bits;
            let _ = PeerHello::decode(&corrupt);
        }
    }
}
