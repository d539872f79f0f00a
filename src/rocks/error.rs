//! Converts the errors of RocksDB.

use playmark_core::store::StoreError;
use rocksdb::ErrorKind;

/// Separates damage, which a node salvages, from other failures, after which it opens the store again.
pub(super) fn store_error(error: rocksdb::Error) -> StoreError {
    if error.kind() == ErrorKind::Corruption {
        StoreError::Corrupt(error.into_string())
    } else {
        StoreError::Io(error.into_string())
    }
}
