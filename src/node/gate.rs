//! Keeps players out of a restored cluster, until its operator has repeated the erasures that no log had.
//!
//! The gate is a register, so one command opens all nodes, and a node that joins empty copies it with the data. Its
//! stamp counts the changes, and is odd while the gate is closed. So all machines of a restore write the same, no
//! clock matters, and a machine that is restored late does not undo the opening.

use playmark_core::{
    crdt::{Key, ProfileId, Slot, Stamp},
    playback::{Write, slot::SETTINGS},
    store::{Read, StoreError},
};

use crate::{DurabilityLevel, Handle, ReadError, WriteError, reads::pool::ReadKind, runner::Commits};

/// The gate of a node's cluster. A node looks at it only before it first admits players.
#[derive(Clone, Copy, Debug)]
pub struct Gate<'a> {
    node: &'a Handle,
}

impl<'a> Gate<'a> {
    pub(crate) const fn new(node: &'a Handle) -> Self {
        Self { node }
    }

    /// Whether players must wait.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn is_closed(&self) -> Result<bool, ReadError> {
        let register = self.node.read(ReadKind::Title, |store| store.register(&key())).await?;
        // The opening can arrive before the erasures that its node has accepted earlier.
        Ok(register.is_some_and(|it| it.stamp.counter % 2 == 1 || !self.node.vector().covers(it.dot)))
    }

    /// Lets players in, at all nodes of the cluster.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn open(&self) -> Result<(), WriteError> {
        let read = async {
            Ok::<_, ReadError>((
                self.is_closed().await?,
                self.node.read(ReadKind::Title, count_changes).await?,
            ))
        };
        if let (true, changes) = read.await.map_err(|_| WriteError::Restarting)? {
            let opening = Commits::One(vec![to_write((changes | 1) + 1)]);
            self.node.write_regardless_of_cell(opening, DurabilityLevel::Synced).await?;
        }
        Ok(())
    }
}

/// The write that closes the gate of a store.
pub(crate) fn closing(store: &dyn Read) -> Result<Write, StoreError> {
    Ok(to_write(count_changes(store)? | 1))
}

fn count_changes(store: &dyn Read) -> Result<u32, StoreError> {
    Ok(store.register(&key())?.map_or(0, |register| register.stamp.counter))
}

fn to_write(changes: u32) -> Write {
    Write { key: key(), stamp: Stamp { counter: changes, ..Stamp::default() }, value: Vec::new().into() }
}

/// Next to the cell's descriptor, where no client can name it and no split copies it.
fn key() -> Key {
    ProfileId::of_cell().profile_entry().key(Slot { id: [1; 16], ..SETTINGS })
}
