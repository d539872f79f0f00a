//! An asynchronous mutex for each key, so that one viewer's requests run one at a time.

use std::{collections::HashMap, hash::Hash, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// A fair mutex for each key. A key takes memory only while a task holds or awaits its lock.
#[derive(Debug)]
pub struct KeyedMutex<K>(Arc<Mutex<HashMap<K, Entry>>>);

#[derive(Debug, Default)]
struct Entry {
    mutex: Arc<AsyncMutex<()>>,
    /// Number of guards, including those that still wait.
    guards: usize,
}

/// The lock of one key. Dropping it lets the next task continue.
#[derive(Debug)]
#[must_use]
pub struct KeyGuard<K: Eq + Hash> {
    entries: Arc<Mutex<HashMap<K, Entry>>>,
    key: K,
    lock: Option<OwnedMutexGuard<()>>,
}

impl<K> Default for KeyedMutex<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Clone + Eq + Hash> KeyedMutex<K> {
    /// Waits until all earlier guards of the key are dropped.
    pub async fn lock(&self, key: K) -> KeyGuard<K> {
        let mutex = {
            let mut entries = self.0.lock();
            let entry = entries.entry(key.clone()).or_default();
            entry.guards += 1;
            Arc::clone(&entry.mutex)
        };
        // The guard exists before the wait, so that a cancelled wait cleans up too.
        let mut guard = KeyGuard { entries: Arc::clone(&self.0), key, lock: None };
        guard.lock = Some(mutex.lock_owned().await);
        guard
    }
}

impl<K: Eq + Hash> Drop for KeyGuard<K> {
    fn drop(&mut self) {
        let mut entries = self.entries.lock();
        let entry = entries.get_mut(&self.key).expect("each guard is counted");
        entry.guards -= 1;
        if entry.guards == 0 {
            entries.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_the_same_key_waits_and_unused_keys_are_forgotten() {
        let mutex = KeyedMutex::default();
        let held = mutex.lock("eve").now_or_never().unwrap();
        assert!(mutex.lock("eve").now_or_never().is_none());
        assert!(mutex.lock("ada").now_or_never().is_some());
        drop(held);
        assert!(mutex.0.lock().is_empty());
    }
}
