//! Connections on which nothing happens, and which of them gives way when the process runs short of
//! descriptors: the one that was quiet for the longest time.
//!
//! A connection enters when it gives its read buffer back, and leaves with its next byte, so that a
//! busy one never comes here. Those in their handshake stand in a list of their own.

use keld_env::Monotonic;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Since when, and which connection.
type Key = (Monotonic, u64);

/// See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct QuietConnections(Mutex<BTreeMap<Key, Arc<AtomicBool>>>);

/// A quiet connection's place among the others.
#[derive(Debug)]
pub(crate) struct Quiet {
    key: Key,
    must_end: Arc<AtomicBool>,
}

impl Quiet {
    /// What becomes true when the connection is to give way.
    pub(crate) fn signal(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.must_end)
    }

    /// Whether the connection was asked to give way.
    pub(crate) fn must_end(&self) -> bool {
        self.must_end.load(Ordering::Acquire)
    }
}

impl QuietConnections {
    fn held(&self) -> MutexGuard<'_, BTreeMap<Key, Arc<AtomicBool>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn enter(&self, since: Monotonic, connection: u64) -> Quiet {
        let quiet = Quiet { key: (since, connection), must_end: Arc::default() };
        self.held().insert(quiet.key, Arc::clone(&quiet.must_end));
        quiet
    }

    pub(crate) fn leave(&self, quiet: &Quiet) {
        self.held().remove(&quiet.key);
    }

    /// Makes room for another where there are `max`: the first ends, if it came before `until`. Gives
    /// the one that ends; an error where there is no room.
    pub(crate) fn make_room(&self, max: usize, until: Monotonic) -> Result<Option<u64>, ()> {
        let mut held = self.held();
        if held.len() < max {
            return Ok(None);
        }
        let first = held.first_entry().filter(|first| first.key().0 < until).ok_or(())?;
        let ((_, connection), must_end) = first.remove_entry();
        must_end.store(true, Ordering::Release);
        Ok(Some(connection))
    }

    /// Asks the connection that was quiet for the longest time to end; which one that is.
    pub(crate) fn end_longest(&self) -> Option<u64> {
        let ((_, connection), must_end) = self.held().pop_first()?;
        must_end.store(true, Ordering::Release);
        Some(connection)
    }
}
