//! The IDs of a node: a replica ID and a cluster ID that stay with its data, new origins, and the boot ID.

use std::{collections::BTreeMap, fs};

use playmark_core::{
    crdt::{Origin, ReplicaId, WallTime, decode, encode},
    membership::{ClusterId, ClusterIdentity, Standing},
    replica::{forget_origin, mark_restored},
    store::{Batch, CommitMode, Read, Store, StoreError},
};
use rand::{TryRng, rngs::SysRng};
use uuid::Uuid;

/// Metadata key of the replica ID.
const REPLICA_ID_KEY: &str = "replica-id";

/// Metadata key of the cluster identity, and the format version of its value.
const CLUSTER_KEY: &str = "cluster";
const CLUSTER_FORMAT: u8 = 1;

/// Reads the replica ID from the store, or creates one if the store is new.
///
/// # Errors
/// An invalid ID is an error. It is not replaced, because the owner of the data is then unknown.
pub fn load_replica_id(store: &mut impl Store) -> Result<ReplicaId, StoreError> {
    if let Some(value) = store.reader().metadata(REPLICA_ID_KEY)? {
        if let Ok(text) = String::from_utf8(value)
            && let Ok(id) = text.parse()
        {
            return Ok(id);
        }
        return Err(StoreError::CannotDecode { kind: "the replica id".into(), error: "not a UUID".into() });
    }
    let id = ReplicaId::from_random(random());
    store.commit(&Batch { metadata: replica_id_metadata(id), ..Batch::default() }, CommitMode::Synced)?;
    Ok(id)
}

/// Gives a copied store a new replica ID, because the original replica may still run.
///
/// Unless this is the last copy, the new replica must catch up before it serves requests.
pub(crate) fn replace_replica_id(store: &mut impl Store, is_last: bool) -> Result<(), StoreError> {
    let id = ReplicaId::from_random(random());
    let mut batch = Batch { metadata: replica_id_metadata(id), ..Batch::default() };
    forget_origin(&mut batch);
    if !is_last {
        mark_restored(&mut batch);
    }
    store.commit(&batch, CommitMode::Synced)
}

fn replica_id_metadata(id: ReplicaId) -> BTreeMap<String, Vec<u8>> {
    [(REPLICA_ID_KEY.to_owned(), id.to_string().into_bytes())].into()
}

/// Reads the cluster identity from the store, or creates one if the store is new.
pub(crate) fn load_cluster(store: &mut impl Store, now: WallTime) -> Result<ClusterIdentity, StoreError> {
    if store.reader().metadata(CLUSTER_KEY)?.is_none() {
        save_cluster(
            store,
            ClusterIdentity { id: ClusterId::new(now, &rand::random()), standing: Standing::New },
        )?;
    }
    read_cluster(store.reader())
}

/// Reads the cluster identity of a store that a node has opened.
pub(crate) fn read_cluster(store: &dyn Read) -> Result<ClusterIdentity, StoreError> {
    decode(CLUSTER_FORMAT, &store.metadata(CLUSTER_KEY)?.unwrap_or_default())
        .map_err(|error| StoreError::CannotDecode { kind: "the cluster ID".into(), error: error.to_string() })
}

/// Saves the cluster identity without a sync. A power cut that loses it loses all later commits too.
pub(crate) fn save_cluster(store: &mut impl Store, cluster: ClusterIdentity) -> Result<(), StoreError> {
    let metadata = [(CLUSTER_KEY.to_owned(), encode(CLUSTER_FORMAT, &cluster))].into();
    store.commit(&Batch { metadata, ..Batch::default() }, CommitMode::Buffered)
}

/// Draws an origin for a replica that cannot continue its last one.
///
/// # Panics
/// See [`random`].
pub fn new_origin() -> Origin {
    Origin::from_random(random())
}

/// Identifies the run of the operating system, which keeps unsynced writes of earlier processes.
/// Only Linux has it (`random(4)`).
pub(crate) fn boot_id() -> Option<u128> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Uuid::parse_str(text.trim()).ok().map(|id| id.as_u128())
}

/// Draws 128 random bits from the operating system.
///
/// # Panics
/// Panics if the system has no randomness, because IDs might then not be unique.
pub fn random() -> u128 {
    let mut bits = [0; 16];
    SysRng.try_fill_bytes(&mut bits).expect("the system gives random bytes");
    u128::from_be_bytes(bits)
}

#[cfg(test)]
mod tests {
    use playmark_core::store::MemoryStore;

    use super::*;

    fn metadata(value: &[u8]) -> BTreeMap<String, Vec<u8>> {
        [("replica-id".to_owned(), value.to_vec())].into()
    }

    #[test]
    fn replica_id_stays_with_the_store_and_keeps_its_encoding() {
        let mut store = MemoryStore::default();
        let id = load_replica_id(&mut store).unwrap();
        assert_eq!(load_replica_id(&mut store).unwrap(), id);
        let golden = metadata(b"00000000-0000-4000-8000-000000000001");
        assert_eq!(replica_id_metadata(ReplicaId::from_random(1)), golden);
    }

    #[test]
    fn cluster_identity_keeps_its_encoding() {
        let mut store = MemoryStore::default();
        let id = ClusterId::new(WallTime::from_ms(258), &[0; 10]);
        for (standing, name) in [
            (Standing::New, &b"\xa3new"[..]),
            (Standing::Solo, b"\xa4solo"),
            (Standing::Copy, b"\xa4copy"),
            (Standing::Member, b"\xa6member"),
        ] {
            save_cluster(&mut store, ClusterIdentity { id, standing }).unwrap();
            let golden = [b"\x01\x92\xc4\x10\0\0\0\0\x01\x02\x70\0\x80\0\0\0\0\0\0\0", name].concat();
            assert_eq!(store.reader().metadata("cluster").unwrap(), Some(golden));
        }
    }

    #[test]
    fn invalid_replica_id_is_an_error_and_not_replaced() {
        let mut store = MemoryStore::default();
        let batch = Batch { metadata: metadata(b"eu-1"), ..Batch::default() };
        store.commit(&batch, CommitMode::Synced).unwrap();
        assert!(load_replica_id(&mut store).is_err());
        let stored = store.reader().metadata(REPLICA_ID_KEY).unwrap();
        assert_eq!(stored.as_deref(), Some(&b"eu-1"[..]));
    }
}
