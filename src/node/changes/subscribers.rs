//! Subscribers by profile, and the changed titles that they have not received yet.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use playmark_core::{
    crdt::{ContentId, EntryKey, EntryKind, ProfileId, Span, VersionVector},
    playback::SessionId,
    store::{Read, StoreError},
};
use tokio::sync::Notify;

/// Maximum number of changed titles that wait for a subscriber: far more than a household plays at
/// the same time.
///
/// Beyond it, the list is dropped, and the subscriber scans for changes since its cursor.
const CHANGED_TITLES_MAX: usize = 64;

/// All subscribers at this node. They outlive incarnations. The caller limits their number.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    inner: Mutex<Inner>,
    closed: AtomicBool,
}

#[derive(Debug, Default)]
struct Inner {
    by_profile: BTreeMap<ProfileId, Vec<Arc<Subscriber>>>,
    /// Subscribers were notified of all changes up to this vector.
    notified: Arc<VersionVector>,
    /// The value of `notified` after the current round.
    round_end: Arc<VersionVector>,
    round: u64,
}

#[derive(Debug)]
struct Subscriber {
    session: Option<SessionId>,
    queue: Mutex<Queue>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    /// The round during which it subscribed. Changes of that round are older.
    subscribed_in_round: u64,
    /// The changed titles, in order of notification.
    changed_titles: Vec<ChangedTitle>,
    /// Set after an overflow. The subscriber must scan for changes since this vector.
    overflow_since: Option<Arc<VersionVector>>,
    /// A register that applies to the whole profile has changed.
    has_profile_change: bool,
}

/// A changed title.
#[derive(Clone, Debug)]
pub struct ChangedTitle {
    /// The title's content.
    pub content: ContentId,
    /// The vector up to which subscribers were notified before this change.
    pub before: Arc<VersionVector>,
}

/// A subscription to the changes of a profile. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Subscription {
    subscribers: Arc<Subscribers>,
    profile: ProfileId,
    subscriber: Arc<Subscriber>,
}

impl Subscribers {
    /// Starts an incarnation whose store covers `vector`.
    ///
    /// Existing subscribers are notified of everything beyond `vector`. That includes writes that a
    /// failed store has lost and that peers send again.
    pub(crate) fn start_incarnation(&self, vector: &VersionVector) {
        let mut inner = self.inner.lock();
        let notified =
            if inner.by_profile.is_empty() { vector.clone() } else { inner.notified.common_with(vector) };
        inner.notified = Arc::new(notified);
        self.closed.store(false, Ordering::Relaxed);
    }

    /// Subscribes to later commits for a profile, except those that `session` writes.
    pub(crate) fn subscribe(
        subscribers: &Arc<Self>,
        profile: ProfileId,
        session: Option<SessionId>,
    ) -> Subscription {
        let mut inner = subscribers.inner.lock();
        let queue = Mutex::new(Queue { subscribed_in_round: inner.round, ..Queue::default() });
        let subscriber = Arc::new(Subscriber { session, queue, wake: Notify::new() });
        inner.by_profile.entry(profile.clone()).or_default().push(Arc::clone(&subscriber));
        drop(inner);
        Subscription { subscribers: Arc::clone(subscribers), profile, subscriber }
    }

    /// Starts a round, and returns the spans to read. Without subscribers there are none.
    pub(crate) fn start_round(&self, round_end: VersionVector) -> Vec<Span> {
        let mut inner = self.inner.lock();
        let spans =
            if inner.by_profile.is_empty() { Vec::new() } else { round_end.missing_in(&inner.notified) };
        inner.round_end = Arc::new(round_end);
        inner.round += 1;
        spans
    }

    /// Notifies subscribers of new index entries.
    pub(crate) fn notify<'a>(
        &self,
        store: &dyn Read,
        keys: impl Iterator<Item = &'a EntryKey>,
    ) -> Result<(), StoreError> {
        let inner = self.inner.lock();
        let followed: Vec<_> = keys.filter(|key| inner.by_profile.contains_key(&key.title.profile)).collect();
        let notified = Arc::clone(&inner.notified);
        // Reading a title may wait for the disk.
        drop(inner);
        for key in followed {
            let writer = find_only_writer(store, key, &notified)?;
            let inner = self.inner.lock();
            for subscriber in inner.by_profile.get(&key.title.profile).into_iter().flatten() {
                if writer.is_none() || subscriber.session != writer {
                    subscriber.notify(key, inner.round, &inner.notified);
                }
            }
        }
        Ok(())
    }

    /// Ends a round: subscribers were notified of everything that its vector covers.
    pub(crate) fn end_round(&self) {
        let mut inner = self.inner.lock();
        inner.notified = Arc::clone(&inner.round_end);
    }

    /// Closes all subscriptions.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
        for subscriber in self.inner.lock().by_profile.values().flatten() {
            subscriber.wake.notify_one();
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }
}

/// The session that has written all of a title's registers beyond `notified`, if there is one.
fn find_only_writer(
    store: &dyn Read,
    key: &EntryKey,
    notified: &VersionVector,
) -> Result<Option<SessionId>, StoreError> {
    if key.kind != EntryKind::FilteredTitle {
        return Ok(None);
    }
    let registers = store.shared_title(&key.title)?.unwrap_or_default();
    let new = registers.iter().filter(|(_, register)| !notified.covers(register.dot));
    let mut writers = new.map(|(_, register)| SessionId::from_bytes(register.stamp.writer));
    Ok(writers.next().filter(|&first| writers.all(|other| other == first)))
}

impl Subscriber {
    fn notify(&self, key: &EntryKey, round: u64, before: &Arc<VersionVector>) {
        let mut queue = self.queue.lock();
        let content = &key.title.content;
        if round <= queue.subscribed_in_round {
            return;
        }
        if key.title.is_profile_entry() {
            queue.has_profile_change = true;
        } else if queue.overflow_since.is_some()
            || queue.changed_titles.iter().any(|title| title.content == *content)
        {
            return;
        } else if queue.changed_titles.len() < CHANGED_TITLES_MAX {
            queue.changed_titles.push(ChangedTitle { content: content.clone(), before: Arc::clone(before) });
        } else {
            queue.overflow_since = queue.changed_titles.first().map(|first| Arc::clone(&first.before));
            queue.changed_titles = Vec::new();
        }
        drop(queue);
        self.wake.notify_one();
    }
}

impl Subscription {
    /// Removes and returns the first waiting title that is due.
    ///
    /// Read its state after this call, so that a concurrent change causes a new notification.
    pub fn take_title(&self, is_due: impl Fn(&ContentId) -> bool) -> Option<ChangedTitle> {
        let mut queue = self.subscriber.queue.lock();
        let index = queue.changed_titles.iter().position(|title| is_due(&title.content))?;
        Some(queue.changed_titles.remove(index))
    }

    /// The changed titles that wait.
    pub fn changed_titles(&self) -> Vec<ContentId> {
        self.subscriber.queue.lock().changed_titles.iter().map(|title| title.content.clone()).collect()
    }

    /// The vector up to which the subscriber has taken all changes.
    pub fn delivered(&self) -> Arc<VersionVector> {
        let inner = self.subscribers.inner.lock();
        let queue = self.subscriber.queue.lock();
        let held_back =
            queue.overflow_since.as_ref().or(queue.changed_titles.first().map(|first| &first.before));
        Arc::clone(held_back.unwrap_or(&inner.notified))
    }

    /// After an overflow, subscribes again. Returns the vector since which the caller must scan for
    /// changes.
    pub fn take_overflow(&self) -> Option<Arc<VersionVector>> {
        let inner = self.subscribers.inner.lock();
        let mut queue = self.subscriber.queue.lock();
        if queue.overflow_since.is_some() {
            queue.subscribed_in_round = inner.round;
        }
        queue.overflow_since.take()
    }

    /// Whether a register that applies to the whole profile has changed since the last call.
    pub fn take_profile_change(&self) -> bool {
        std::mem::take(&mut self.subscriber.queue.lock().has_profile_change)
    }

    /// Whether the subscription is closed: the node shuts down, or cannot read the change index.
    pub fn is_closed(&self) -> bool {
        self.subscribers.is_closed()
    }

    /// Waits for a change, or until the subscription is closed.
    pub async fn changed(&self) {
        self.subscriber.wake.notified().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut inner = self.subscribers.inner.lock();
        let Some(subscribers) = inner.by_profile.get_mut(&self.profile) else { return };
        subscribers.retain(|subscriber| !Arc::ptr_eq(subscriber, &self.subscriber));
        if subscribers.is_empty() {
            inner.by_profile.remove(&self.profile);
        }
    }
}
