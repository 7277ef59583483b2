//! How many connections each of many has.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Who has none is not in it.
#[derive(Debug)]
pub(crate) struct Counts<K>(Mutex<BTreeMap<K, usize>>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord + Clone> Counts<K> {
    /// Counts one more, unless there are as many as there may be. Returns whether it did.
    pub(crate) fn add(&self, key: &K, limit: usize) -> bool {
        let mut counts = self.lock();
        let count = counts.get(key).copied().unwrap_or(0);
        let has_room = count < limit;
        if has_room {
            counts.insert(key.clone(), count + 1);
        }
        has_room
    }

    /// Counts one less.
    pub(crate) fn remove(&self, key: &K) {
        let mut counts = self.lock();
        if let Some(count) = counts.get_mut(key) {
            *count -= 1;
            if *count == 0 {
                counts.remove(key);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<K, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
