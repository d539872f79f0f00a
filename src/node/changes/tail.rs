//! Follows the change index, and notifies subscribers of changed titles.
//!
//! Many thousand devices follow the titles of their profiles, whichever region writes them. They
//! can continue at another node without missing a change. The node keeps no event queue for them. A
//! single **tail** follows the committed vector and reads the new entries of the change index. It
//! adds the *names* of changed titles to the subscribers of their profile (see `subscribers`). The
//! state of a title is read when it is sent. So a title that changed a hundred times is sent once,
//! with its current state.
//!
//! # Cursors
//!
//! A cursor is a version vector `C`. It means: *the client has received the state of every title as
//! of all writes that `C` covers, or later.* Origins are independent of each other, and need no
//! order.
//!
//! **No loss.** The tail reads every entry between two vectors before the later one becomes a
//! cursor. If an entry is missing, a later write of the same origin and key has replaced it. The
//! new entry lies in the same span or after it. So the tail reads to the end of the index, not only
//! to the vector. It then finds an entry that moves during the read at its old or its new version.
//! The change is sent even if its origin loses the later write in a power cut. A waiting title
//! holds the cursor back at the vector from before its change.
//!
//! **Other nodes.** Another node looks for titles with a register that `C` does not cover. Every
//! change has one, because only a register removes others (a tombstone or a greater register). The
//! node first waits until it holds everything that `C` covers. If that takes too long, it starts
//! from the minimum of both vectors, and says so. Late writes may revert states that it has sent
//! meanwhile, so everything beyond that minimum counts as unsent.
//!
//! **No repetition.** A node does not send a state that equals the last one, or a title whose
//! registers are all covered by `C`. So a retry that changes nothing causes no event. But a state
//! may include registers before the vector covers them. Titles that are sent early can also be
//! ahead of a cursor that another title holds back. So a cursor carries hashes of the last few
//! states sent. Older states may be sent twice, which is harmless to clients that keep the latest
//! state of each title.
//!
//! Rejected alternatives:
//!
//! - An event queue per device: it grows with the slowest one, and old states are useless.
//! - A broadcast of every change: ten thousand devices wake up for one.
//! - Sequence numbers per node: no other node understands them.

use std::{io, sync::Arc, time::Duration};

use playmark_core::{
    crdt::{Span, Version, VersionVector},
    store::{Read, StoreError},
};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

use super::subscribers::Subscribers;

/// Maximum number of index entries in one read: under 1 ms of work.
pub const TAIL_ENTRIES_MAX: usize = 256;

/// How long changes are collected before a round. Viewers do not notice it, and at a thousand turns
/// a second it saves most rounds.
const TAIL_LINGER: Duration = Duration::from_millis(10);

/// Pause after a failed read.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Follows the vector until the driver ends or the node shuts down. Subscribers stay for the next
/// incarnation.
pub(crate) async fn follow_changes<S: Read + Clone + Send + 'static>(
    subscribers: Arc<Subscribers>,
    store: S,
    mut vector: watch::Receiver<VersionVector>,
) {
    'rounds: while vector.changed().await.is_ok() && !subscribers.is_closed() {
        let up_to = vector.borrow_and_update().clone();
        for span in subscribers.start_round(up_to) {
            if let Err(error) = notify_subscribers(&subscribers, &store, span).await {
                if !matches!(error, StoreError::Io(_)) {
                    tracing::error!(%error, "cannot read change index: subscriptions closed");
                    return subscribers.close();
                }
                tracing::error!(%error, "cannot read change index: retrying");
                vector.mark_changed();
                sleep(RETRY_INTERVAL).await;
                continue 'rounds;
            }
        }
        subscribers.end_round();
        sleep(TAIL_LINGER).await;
    }
}

/// Notifies subscribers of all changes from the start of a span to the end of the index.
async fn notify_subscribers<S: Read + Clone + Send + 'static>(
    subscribers: &Arc<Subscribers>,
    store: &S,
    span: Span,
) -> Result<(), StoreError> {
    let mut rest = Some(Span { up_to: Version::from_u64(u64::MAX), ..span });
    while let Some(span) = rest {
        let subscribers = Arc::clone(subscribers);
        let store = store.clone();
        // The runtime's own threads accept connections, so they must not wait for the disk.
        let step = spawn_blocking(move || notify_of_next_entries(&subscribers, &store, span));
        // The step fails only if the runtime shuts down.
        rest = step.await.map_err(io::Error::from)??;
    }
    Ok(())
}

/// Notifies subscribers of the first changes in a span. Returns the rest of the span, if it may have more.
fn notify_of_next_entries(
    subscribers: &Subscribers,
    store: &dyn Read,
    span: Span,
) -> Result<Option<Span>, StoreError> {
    let entries = store.changes(span, TAIL_ENTRIES_MAX)?;
    subscribers.notify(store, entries.iter().map(|(_, entry)| &entry.key))?;
    let last = entries.last().filter(|_| entries.len() == TAIL_ENTRIES_MAX);
    Ok(last.map(|&(after, _)| Span { after, ..span }))
}

#[cfg(test)]
mod tests {
    use playmark_core::{
        crdt::{Dot, Key, Origin, Register, Stamp, TitleId},
        playback::{SessionId, slot},
        store::{Batch, CommitMode, MemoryStore, Store},
    };

    use super::*;
    use crate::{Subscription, options::RETAIN_RULE};

    /// A store with its subscribers, in place of a driver.
    struct Fixture {
        store: MemoryStore,
        batch: Batch,
        subscribers: Arc<Subscribers>,
    }

    impl Fixture {
        fn new() -> Self {
            Self { store: MemoryStore::default(), batch: Batch::default(), subscribers: Arc::default() }
        }

        /// Stages a write of `profile` to `content`.
        fn write(&mut self, origin: u128, version: u64, profile: &str, content: &str) {
            let session = SessionId::from_bytes([u8::try_from(version % 2).unwrap(); 16]);
            let title = TitleId::parse(profile, content).unwrap();
            self.write_key(origin, version, &title.key(slot::session(session)));
        }

        fn write_key(&mut self, origin: u128, version: u64, key: &Key) {
            let dot = Dot { origin: Origin::from_random(origin), version: Version::from_u64(version) };
            let register = Register::new(
                key,
                Stamp { writer: key.slot.id, ..Stamp::default() },
                dot,
                [].as_slice().into(),
            );
            self.batch.changes.push((dot, Some(RETAIN_RULE.entry(&key.title, key.slot, register.stamp))));
            self.batch.registers.insert(key.clone(), Some(register));
            self.batch.vector.advance(dot.origin, dot.version);
        }

        /// Commits the staged writes, and returns the vector.
        fn commit(&mut self) -> VersionVector {
            let batch = std::mem::take(&mut self.batch);
            self.store.commit(&batch, CommitMode::Buffered).unwrap();
            self.store.vector().unwrap()
        }

        async fn round(&self, up_to: VersionVector) {
            for span in self.subscribers.start_round(up_to) {
                notify_subscribers(&self.subscribers, &self.store, span).await.unwrap();
            }
            self.subscribers.end_round();
        }

        async fn committed_round(&mut self) -> VersionVector {
            let vector = self.commit();
            self.round(vector.clone()).await;
            vector
        }

        fn subscribe(&self, profile: &str) -> Subscription {
            Subscribers::subscribe(
                &self.subscribers,
                playmark_core::crdt::ProfileId::parse(profile).unwrap(),
                None,
            )
        }
    }

    fn names(subscription: &Subscription) -> Vec<String> {
        std::iter::from_fn(|| subscription.take_title(|_| true))
            .map(|title| title.content.as_str().to_owned())
            .collect()
    }

    #[tokio::test]
    async fn subscriber_gets_each_later_change_of_its_profile_once() {
        let mut fixture = Fixture::new();
        fixture.write(2, 1, "ann", "earlier film");
        fixture.committed_round().await;
        let ann = fixture.subscribe("ann");
        let bob = fixture.subscribe("bob");
        for version in 1..=1_000 {
            fixture.write(1, version, "ann", "film");
        }
        fixture.write(2, 7, "ann", "other film");
        let entry = TitleId::parse("ann", "film").unwrap().profile.profile_entry();
        fixture.write_key(2, 8, &entry.key(slot::TOMBSTONE));
        fixture.committed_round().await;
        assert_eq!(names(&ann), ["film", "other film"]);
        assert!(ann.take_profile_change());
        assert!(!ann.take_profile_change());
        assert_eq!([names(&ann), names(&bob)], [[""; 0]; 2]);
    }

    #[tokio::test]
    async fn pending_title_holds_the_cursor_before_its_change() {
        let mut fixture = Fixture::new();
        let ann = fixture.subscribe("ann");
        fixture.write(1, 1, "bob", "film");
        let before = fixture.committed_round().await;
        assert_eq!(*ann.delivered(), before);
        fixture.write(1, 2, "ann", "film");
        fixture.committed_round().await;
        fixture.write(1, 3, "ann", "other film");
        let after = fixture.committed_round().await;
        assert_eq!(*ann.delivered(), before);
        assert_eq!(names(&ann), ["film", "other film"]);
        assert_eq!(*ann.delivered(), after);
    }

    #[tokio::test]
    async fn entry_that_moves_past_the_vector_during_a_read_is_reported() {
        let mut fixture = Fixture::new();
        let ann = fixture.subscribe("ann");
        fixture.write(1, 1, "ann", "film");
        let published = fixture.commit();
        // The key is written again before the tail reads the published change.
        fixture.write(1, 3, "ann", "film");
        fixture
            .batch
            .changes
            .push((Dot { origin: Origin::from_random(1), version: Version::from_u64(1) }, None));
        fixture.commit();
        fixture.round(published.clone()).await;
        assert_eq!(names(&ann), ["film"]);
        assert_eq!(*ann.delivered(), published);
    }

    #[tokio::test]
    async fn overflow_returns_the_cursor_from_before_the_changes() {
        let mut fixture = Fixture::new();
        let ann = fixture.subscribe("ann");
        fixture.write(1, 1, "bob", "film");
        let before = fixture.committed_round().await;
        for version in 2..200 {
            fixture.write(1, version, "ann", &format!("film {version}"));
        }
        fixture.committed_round().await;
        assert!(ann.take_title(|_| true).is_none());
        assert_eq!(*ann.delivered(), before);
        assert_eq!(ann.take_overflow().as_deref(), Some(&before));
        assert_eq!(ann.take_overflow(), None);
        fixture.write(1, 200, "ann", "film");
        fixture.committed_round().await;
        assert_eq!(names(&ann), ["film"]);
    }

    #[tokio::test]
    async fn next_incarnation_reports_writes_that_the_last_one_lost() {
        let mut fixture = Fixture::new();
        let ann = fixture.subscribe("ann");
        fixture.write(1, 1, "ann", "film");
        let saved = fixture.committed_round().await;
        let earlier_store = fixture.store.clone();
        fixture.write(1, 2, "ann", "other film");
        fixture.committed_round().await;
        assert_eq!(names(&ann), ["film", "other film"]);

        fixture.store = earlier_store;
        fixture.subscribers.start_incarnation(&saved);
        assert_eq!(*ann.delivered(), saved);
        fixture.write(1, 2, "ann", "other film");
        fixture.committed_round().await;
        assert_eq!(names(&ann), ["other film"], "a peer sends the lost write again");
    }
}
