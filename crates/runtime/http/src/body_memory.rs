//! The memory budget for the request bodies of all HTTP listeners of a node.
//!
//! A body is charged as it arrives, and until its handler has returned. A request that does not fit
//! is refused instead of waiting, so partly read bodies cannot deadlock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bodies up to this size may use the whole budget. Larger ones stop at half of it, so they cannot
/// lock out logins and small changes.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// The bytes of request bodies that are held.
#[derive(Debug, Default)]
pub(crate) struct BodyMemory(AtomicUsize);

/// One request's share of a [`BodyMemory`], which is returned when this is dropped.
#[derive(Debug)]
pub(crate) struct BodyLease {
    memory: Arc<BodyMemory>,
    budget_bytes: usize,
    held_bytes: AtomicUsize,
}

impl BodyLease {
    pub(crate) const fn new(memory: Arc<BodyMemory>, budget_bytes: usize) -> Self {
        Self { memory, budget_bytes, held_bytes: AtomicUsize::new(0) }
    }

    /// Charges `bytes` more, and returns whether they fit. A large body always fits while the others
    /// hold at most a quarter of the budget, so that the budget does not lower an endpoint's size
    /// limit.
    pub(crate) fn try_grow(&self, bytes: usize) -> bool {
        let total = self.memory.0.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let own = self.held_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;

        let has_fit = if own <= SMALL_BYTES_MAX {
            total <= self.budget_bytes
        } else {
            total <= self.budget_bytes / 2 || total.saturating_sub(own) <= self.budget_bytes / 4
        };
        if !has_fit {
            self.release();
        }
        has_fit
    }

    /// Returns everything that the request holds.
    pub(crate) fn release(&self) {
        self.memory.0.fetch_sub(self.held_bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for BodyLease {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn large_bodies_leave_room_for_small_ones_and_one_alone_always_fits() {
        let memory = Arc::<BodyMemory>::default();
        let lease = || BodyLease::new(Arc::clone(&memory), 8 * MIB);
        assert!(lease().try_grow(20 * MIB));

        let [first, second] = [lease(), lease()];
        assert!(first.try_grow(3 * MIB) && second.try_grow(MIB));
        assert!(!second.try_grow(1));
        assert_eq!(memory.0.load(Ordering::Relaxed), 3 * MIB, "a refused body holds nothing");

        let small: Vec<_> = (0..100).map(|_| lease()).collect();
        assert_eq!(small.iter().filter(|it| it.try_grow(SMALL_BYTES_MAX)).count(), 5 * 16);
        drop((first, small));
        assert_eq!(memory.0.load(Ordering::Relaxed), 0);
    }
}
