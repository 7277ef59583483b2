//! The schedule of the transaction coordinator's background checks.

use super::config::TransactionConfig;
use crate::current_time::Now;
use std::time::Duration;

/// When the next checks for timed-out transactions and expired transactional IDs are due.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    pub(super) timeouts: Duration,
    pub(super) expirations: Duration,
}

impl Deadlines {
    pub(super) fn begin(&mut self, config: &TransactionConfig, now: Now) {
        self.timeouts = now.monotonic.saturating_add(config.timeout_check_interval);
        self.expirations = now.monotonic.saturating_add(config.expiration_check_interval);
    }

    pub(super) fn check_timeouts_at(&mut self, deadline: Duration) {
        self.timeouts = deadline;
    }

    /// Postpones the checks for timed-out transactions and for expired transactional IDs by a full
    /// interval, if they are due.
    pub(super) fn postpone(&mut self, config: &TransactionConfig, now: Now) {
        let now = now.monotonic;
        if self.timeouts <= now {
            self.timeouts = now.saturating_add(config.timeout_check_interval);
        }
        if self.expirations <= now {
            self.expirations = now.saturating_add(config.expiration_check_interval);
        }
    }

    /// Returns the monotonic time of the next periodic check. The check for timed-out transactions
    /// is considered only if there are ongoing transactions (`has_ongoing`). The check for expired
    /// transactional IDs is considered only if any ID exists (`has_any`).
    pub(super) fn earliest(&self, has_ongoing: bool, has_any: bool) -> Option<Duration> {
        let timeouts = has_ongoing.then_some(self.timeouts);
        timeouts.into_iter().chain(has_any.then_some(self.expirations)).min()
    }
}
