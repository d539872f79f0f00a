//! The file in a store that names its cluster.
//!
//! Nodes of different clusters have the same names, and so have their volumes and backups. A node with the data of
//! another cluster would send it to all its peers, and no erasure would reach these copies. With cells, it would
//! also replace their descriptor. So the name is checked before the store is opened, which leaves refused
//! data unchanged.

use std::{fs, io, path::Path};

use playmark_core::{
    cells::CellDescriptor,
    membership::may_open,
    store::{Read, StoreError},
};
use playmark_util::durable;

use crate::Options;

/// The cluster of a node that has no such setting.
pub const DEFAULT_CLUSTER: &str = "local";

const FILE: &str = "CLUSTER";

/// Checks that a store has no name, that of the node's cluster, or the one that the operator replaces.
pub(crate) fn check(options: &Options) -> Result<(), StoreError> {
    let own = options.name.cluster();
    match read(&options.store)? {
        Some(found) if !may_open(&found, own, options.cluster_renamed_from.as_deref()) => {
            Err(StoreError::CannotOpen(format!(
                "{} holds data from cluster {found:?}, but this node belongs to {own:?}: give it a backup \
                 of {own:?} or an empty directory, or correct `cluster`. Set `cluster_renamed_from` only if \
                 you are renaming that whole cluster",
                options.store.display()
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// Gives an open store, which has passed [`check`], the name of the node's cluster.
pub(crate) fn adopt(options: &Options, store: &dyn Read) -> Result<(), StoreError> {
    let own = options.name.cluster();
    match read(&options.store)? {
        Some(found) if found == own => return Ok(()),
        Some(found) if !CellDescriptor::read(store)?.is_whole_service() => {
            return Err(StoreError::CannotOpen(format!(
                "{} holds data from cell {found:?}, and a cell cannot be renamed: use `playmark reshard` to replace it",
                options.store.display()
            )));
        }
        // A single node without configuration can later become the first one of any cluster.
        None if own == DEFAULT_CLUSTER && options.replication.is_none() => return Ok(()),
        Some(_) | None => {}
    }
    write(&options.store, own)
}

/// Names the copy of a store, unless it is that of a node without configuration.
pub(crate) fn name_copy(store: &Path, cluster: &str) -> Result<(), StoreError> {
    if cluster == DEFAULT_CLUSTER { Ok(()) } else { write(store, cluster) }
}

/// Returns the name of a store, if it has one.
pub(crate) fn read(store: &Path) -> Result<Option<String>, StoreError> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    let path = store.join(FILE);
    match fs::read(&path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim_end().to_owned())),
        Err(error) if [NotFound, NotADirectory].contains(&error.kind()) => Ok(None),
        Err(error) if error.kind() == PermissionDenied => {
            Err(StoreError::CannotOpen(format!("{}: {error}", path.display())))
        }
        Err(error) => Err(StoreError::Io(format!("{}: {error}", path.display()))),
    }
}

fn write(store: &Path, cluster: &str) -> Result<(), StoreError> {
    let path = store.join(FILE);
    durable::replace(&path, format!("{cluster}\n").as_bytes())
        .map_err(|error| StoreError::Io(format!("{}: {error}", path.display())))
}
