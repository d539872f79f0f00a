//! Per-thread state, which avoids contention between cores.
//!
//! A lock or counter that all threads write bounces its cache line between cores. With many cores,
//! that limits the throughput of the whole node.

use std::{ops::Deref, sync::Arc};

use parking_lot::Mutex;
use thread_local::ThreadLocal;

/// One value for each thread, which other threads can read. It outlives its thread, and passes to a new one.
#[derive(Debug, Default)]
pub struct PerThread<T: Send>(ThreadLocal<Aligned<T>>);

/// Two values never share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Aligned<T>(T);

impl<T: Default + Send + Sync> PerThread<T> {
    /// The value of this thread.
    pub fn local(&self) -> &T {
        &self.0.get_or_default().0
    }

    /// The values of all threads that have used theirs.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|aligned| &aligned.0)
    }
}

/// A reference to a shared value, whose clones change only a count of their own.
#[derive(Debug)]
#[expect(clippy::redundant_allocation, reason = "the outer one has the separate count")]
pub struct LocalRef<T>(Arc<Arc<T>>);

impl<T> LocalRef<T> {
    /// Adds one to the shared count, for this reference and all its clones.
    pub fn new(shared: &Arc<T>) -> Self {
        Self(Arc::new(Arc::clone(shared)))
    }
}

impl<T> Clone for LocalRef<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for LocalRef<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Shares a value that seldom changes, with a reference count for each thread.
///
/// A thread keeps an old value alive until it asks for a newer one.
#[derive(Debug)]
pub struct LocalRefs<T: Send + Sync>(PerThread<Mutex<Option<LocalRef<T>>>>);

impl<T: Send + Sync> Default for LocalRefs<T> {
    fn default() -> Self {
        Self(PerThread::default())
    }
}

impl<T: Send + Sync> LocalRefs<T> {
    /// Returns a reference to `current`, which changes only this thread's count.
    pub fn share(&self, current: &Arc<T>) -> LocalRef<T> {
        let mut local = self.0.local().lock();
        local.take_if(|known| !Arc::ptr_eq(&*known.0, current));
        local.get_or_insert_with(|| LocalRef::new(current)).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_counts_once_and_follows_a_new_value() {
        let refs = LocalRefs::default();
        let first = Arc::new(1);
        let shared = [refs.share(&first), refs.share(&first)];
        assert_eq!(Arc::strong_count(&first), 2);
        drop(shared);
        assert_eq!(*refs.share(&Arc::new(2)), 2);
        assert_eq!(Arc::strong_count(&first), 1);
    }
}
