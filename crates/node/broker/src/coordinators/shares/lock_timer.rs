//! A timer for the earliest acquisition lock expiry over all share partitions.

use keld_env::{Clock, Monotonic};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The deadline value which means that the timer for acquisition locks is not set.
const NEVER: u64 = u64::MAX;

/// A timer that fires when the earliest acquisition lock of any share partition expires. It is set
/// when a member acquires records, and one background task waits for it.
#[derive(Debug)]
pub(super) struct LockTimer {
    /// The timer's deadline, in nanoseconds of the monotonic clock.
    at: AtomicU64,
    sooner: Notify,
}

impl Default for LockTimer {
    fn default() -> Self {
        Self { at: AtomicU64::new(NEVER), sooner: Notify::new() }
    }
}

impl LockTimer {
    /// Moves the timer's deadline to `at`, if `at` is earlier than the current deadline.
    pub(super) fn set(&self, at: Option<Monotonic>) {
        let Some(at) = at else { return };
        let at = u64::try_from(at.as_nanos()).unwrap_or(NEVER);
        if self.at.fetch_min(at, Ordering::AcqRel) > at {
            self.sooner.notify_one();
        }
    }

    /// Clears the timer's deadline. The caller must then check all share partitions for expired
    /// locks and set the next deadline.
    pub(super) fn clear(&self) {
        self.at.store(NEVER, Ordering::Release);
    }

    /// Waits until the timer's deadline, which is the earliest expiry of a share group's
    /// acquisition lock.
    pub(super) async fn ring(&self, clock: &dyn Clock) {
        loop {
            let at = Duration::from_nanos(self.at.load(Ordering::Acquire));
            if at <= clock.monotonic() {
                return;
            }
            tokio::select! {
                biased;
                () = self.sooner.notified() => {}
                () = clock.sleep_until(at) => return,
            }
        }
    }
}
