//! Files are not merged while a task waits for its state: what comes meanwhile would be merged again and
//! again, on the disk and the processors that bring it.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Unmerged files of a store from which on merges wait no longer: a range is read from all of them.
const FILES_MAX: usize = 64;

/// How long a merge waits for a restore that does not get on.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Whether the merges of a process go on.
#[derive(Debug, Default)]
pub(super) struct Merges {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    holds: usize,
    /// Some store had too many files since the first of these holds.
    is_crowded: bool,
}

/// Merges wait until it is dropped.
#[derive(Debug)]
pub(crate) struct Hold(Arc<Merges>);

impl State {
    fn is_held(&self) -> bool {
        self.holds > 0 && !self.is_crowded
    }
}

impl Merges {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn hold(self: &Arc<Self>) -> Hold {
        let mut state = self.state();
        state.is_crowded &= state.holds > 0;
        state.holds += 1;
        Hold(Arc::clone(self))
    }

    /// A store has so many unmerged files now.
    pub(super) fn note_files(&self, count: usize) {
        if count >= FILES_MAX {
            self.state().is_crowded = true;
            self.changed.notify_all();
        }
    }

    /// Blocks while merges are held.
    pub(super) fn wait(&self) {
        drop(self.changed.wait_timeout_while(self.state(), WAIT_MAX, |state| state.is_held()));
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.state().holds -= 1;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_wait_for_the_last_restore_unless_files_become_too_many() {
        let merges: Arc<Merges> = Arc::default();
        let (first, second) = (merges.hold(), merges.hold());
        drop(first);
        merges.note_files(FILES_MAX - 1);
        assert!(merges.state().is_held());
        merges.note_files(FILES_MAX);
        let third = merges.hold();
        assert!(!merges.state().is_held());
        drop((second, third));
        let later = merges.hold();
        assert!(merges.state().is_held());
        drop(later);
        assert!(!merges.state().is_held());
    }
}
