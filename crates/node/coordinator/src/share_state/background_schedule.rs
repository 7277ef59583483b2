//! The schedule of the share coordinator's background work.

use super::config::ShareStateConfig;
use crate::current_time::Now;
use std::time::Duration;

/// Backoff before the share coordinator retries deleting the state of deleted topics after a failed
/// append.
const DELETION_RETRY: Duration = Duration::from_secs(10);

/// When each of the share coordinator's background tasks is next due, in monotonic time.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// When new snapshots of idle share partitions are next written.
    pub(super) cold: Duration,
    /// When the share partition state of deleted topics is next removed.
    pub(super) deletion: Duration,
}

impl Deadlines {
    pub(super) fn begin(&mut self, config: &ShareStateConfig, now: Now) {
        self.cold = now.monotonic.saturating_add(config.cold_snapshot_interval);
    }

    /// Postpones the share coordinator's background tasks that are due at `now`.
    pub(super) fn postpone(&mut self, config: &ShareStateConfig, now: Now) {
        if self.cold <= now.monotonic {
            self.begin(config, now);
        }
        if self.deletion <= now.monotonic {
            self.deletion = now.monotonic.saturating_add(DELETION_RETRY);
        }
    }

    pub(super) fn earliest(&self, has_states: bool, has_deleted: bool) -> Option<Duration> {
        let deletion = has_deleted.then_some(self.deletion);
        deletion.into_iter().chain(has_states.then_some(self.cold)).min()
    }
}
