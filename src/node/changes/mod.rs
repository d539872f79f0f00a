//! Subscriptions to the changes of a profile, and cursors to resume them at any node.

mod cursor;
mod subscribers;
mod tail;

pub(super) use cursor::expire_cursors;
pub use cursor::{CURSOR_CHARS_MAX, CURSOR_ORIGINS_MAX, ChangeCursor, CursorStatus, RECENT_HASHES_MAX};
pub(super) use subscribers::Subscribers;
pub use subscribers::{ChangedTitle, Subscription};
pub use tail::TAIL_ENTRIES_MAX;
pub(super) use tail::follow_changes;

use std::{ops::ControlFlow, sync::Arc};

use playmark_core::{
    crdt::{IndexEntry, ProfileId, SHARDS, Span, TitleId, Version, VersionVector},
    playback::SessionId,
    store::{Read, StoreError, TitleRegisters},
};
use tokio::time::timeout;

use crate::{COVERED_TIMEOUT, Handle, ReadError, reads::pool::ReadKind};

/// The part of a node for clients that follow changes.
#[derive(Clone, Copy, Debug)]
pub struct Changes<'a> {
    node: &'a Handle,
    subscribers: &'a Arc<Subscribers>,
}

impl<'a> Changes<'a> {
    pub(crate) const fn new(node: &'a Handle, subscribers: &'a Arc<Subscribers>) -> Self {
        Self { node, subscribers }
    }

    /// The version vector of committed state; during a restart, that of the last incarnation.
    pub fn vector(&self) -> VersionVector {
        self.node.vector()
    }

    /// Subscribes to later changes of a profile, except those that `session` writes.
    pub fn subscribe(&self, profile: ProfileId, session: Option<SessionId>) -> Subscription {
        Subscribers::subscribe(self.subscribers, profile, session)
    }

    /// Creates the cursor of a client that has received all changes up to `delivered`.
    pub fn cursor(
        &self,
        delivered: &VersionVector,
        recent_hashes: impl IntoIterator<Item = u64>,
    ) -> ChangeCursor {
        ChangeCursor::new(
            self.node.name().cluster(),
            delivered,
            &self.node.incarnation().vector.borrow(),
            recent_hashes,
        )
    }

    /// Like [`Self::cursor`], for a caller that appends up to `room` characters.
    pub fn cursor_with_room(&self, delivered: &VersionVector, room: usize) -> ChangeCursor {
        ChangeCursor::with_room(self.node.name().cluster(), delivered, &self.node.vector(), [], room)
    }

    /// Compares a cursor with committed state. Waits for writes that it covers and this node lacks,
    /// at most [`COVERED_TIMEOUT`].
    pub async fn locate(&self, cursor: &ChangeCursor) -> CursorStatus {
        let cluster = self.node.name().cluster();
        let mut vector = self.node.commits();
        let covered =
            vector.wait_for(|vector| matches!(cursor.locate(cluster, vector), CursorStatus::Covered(_)));
        // After a timeout, the current vector decides.
        let _ = timeout(COVERED_TIMEOUT, covered).await;
        cursor.locate(cluster, &self.node.vector())
    }

    /// Returns the titles that follow `after` in the order of the store, with the entries of their profiles, until they
    /// have `registers` registers. Returns none at the end.
    pub async fn titles(
        &self,
        after: Option<TitleId>,
        registers: usize,
    ) -> Result<Vec<TitleRegisters>, ReadError> {
        let read = self.node.read_disk(ReadKind::Scan, move |store| {
            let mut titles = Vec::new();
            let mut count = 0;
            let visited = store.visit_titles(0..SHARDS, after.as_ref(), &mut |title| {
                count += title.registers.len().max(1);
                titles.push(title);
                if count < registers { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            match visited {
                // The caller continues after these titles.
                Err(StoreError::WouldBlock) if !titles.is_empty() => Ok(titles),
                visited => visited.map(|()| titles),
            }
        });
        read.await
    }

    /// Returns the first `limit` changes within a span, from committed state.
    pub async fn within(&self, span: Span, limit: usize) -> Result<Vec<(Version, IndexEntry)>, ReadError> {
        self.node.read(ReadKind::Scan, move |store| store.changes(span, limit)).await
    }
}
