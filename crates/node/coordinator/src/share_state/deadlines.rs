//! When a shard does something by itself.

use super::config::ShareStateConfig;
use crate::now::Now;
use std::time::Duration;

/// How long a removal that the log has refused waits before it is tried again.
const DELETION_RETRY: Duration = Duration::from_secs(10);

/// When to look next.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// For states that stand still.
    pub(super) cold: Duration,
    /// For those of deleted topics.
    pub(super) deletion: Duration,
}

impl Deadlines {
    pub(super) fn begin(&mut self, config: &ShareStateConfig, now: Now) {
        self.cold = now.monotonic.saturating_add(config.cold_snapshot_interval);
    }

    /// What was due is due again after a while.
    pub(super) fn put_off(&mut self, config: &ShareStateConfig, now: Now) {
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
