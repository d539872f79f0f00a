//! Stages the data of chunks.

use std::ops::{ControlFlow, Range};

use super::Bootstrap;
use crate::{
    crdt::{Dot, TitleId},
    replica::{Chunk, ChunkRange, Item, core::Core, stage::Presence},
    store::StoreError,
};

impl Bootstrap {
    /// Stages a chunk of this range: index entries above the vector, where they claim nothing, or
    /// titles.
    pub(in crate::replica) fn merge_chunk(
        &self,
        core: &mut Core,
        range: ChunkRange,
        chunk: &Chunk,
    ) -> Result<(), StoreError> {
        match range {
            ChunkRange::Entries { origin, .. } => {
                // If no peer can end their span, these entries are reissued.
                core.add_uncovered_origin(origin);
                for item in &chunk.items {
                    // Titles are copied after the index, so there is nothing to read yet.
                    core.stage.log(Dot { origin, version: item.version }, item.entry(), &[]);
                }
                Ok(())
            }
            ChunkRange::Titles { first, end, after } => {
                self.merge_titles(core, first..end, after.as_ref(), &chunk.items)
            }
        }
    }

    fn merge_titles(
        &self,
        core: &mut Core,
        shards: Range<u16>,
        after: Option<&TitleId>,
        items: &[Item],
    ) -> Result<(), StoreError> {
        // If an earlier chunk ended inside a profile, that profile's own registers come first. They
        // and some of its titles may be stored already.
        let partial_profile = after.map(|after| &after.profile);
        let mut titles = items;
        if let [first, rest @ ..] = items
            && first.key.title.is_profile_entry()
            && Some(&first.key.title.profile) == partial_profile
        {
            self.merge_title(core, first, Presence::MaybeStored)?;
            titles = rest;
        }
        let Some(last) = titles.last() else { return Ok(()) };
        let mut is_vacant = true;
        core.store.reader().visit_titles(shards, after, &mut |first| {
            let stored = &first.title;
            let copied = &last.key.title;
            is_vacant = (stored.profile.shard(), stored) > (copied.profile.shard(), copied);
            ControlFlow::Break(())
        })?;
        for item in titles {
            // A profile's tombstone deletes titles that may lie outside of the vacant range.
            let presence = if is_vacant && !item.key.title.is_profile_entry() {
                Presence::Vacant { partial_profile }
            } else {
                Presence::MaybeStored
            };
            self.merge_title(core, item, presence)?;
        }
        Ok(())
    }

    /// Merges a title into the stored one, if there is one.
    fn merge_title(&self, core: &mut Core, item: &Item, presence: Presence<'_>) -> Result<(), StoreError> {
        core.merge_item(item, presence, |dot| dot.version <= self.copied_up_to(dot.origin))?;
        Ok(())
    }
}
