//! Background work of the transaction coordinator: aborts timed-out transactions and expires idle
//! transactional IDs.

use super::replies::TransactionStep;
use super::shard::TransactionShard;
use super::transaction::{TransactionStatus, TransactionVersion, is_exhausted};
use crate::current_time::Now;
use keld_types::TransactionalId;

/// Maximum bytes of records that a periodic check appends at once, well below any likely batch size
/// limit. The check continues with the rest in its next run.
const RECORDS_LENGTH_MAX: usize = 256 * 1024;

impl TransactionShard {
    /// Runs one due periodic check, for timed-out transactions or for expired transactional IDs.
    /// Returns `None` if neither is due.
    pub(super) fn sweep(&mut self, now: Now) -> Option<TransactionStep> {
        self.assert_may_act();
        if !self.ongoing.is_empty() && self.deadlines.timeouts <= now.monotonic {
            let is_done = self.abort_overdue(now);
            if is_done {
                let next = now.monotonic.saturating_add(self.config.timeout_check_interval);
                self.deadlines.timeouts = next;
            }
            return Some(self.step());
        }
        if !self.transactions.is_empty() && self.deadlines.expirations <= now.monotonic {
            let is_done = self.remove_expired(now);
            if is_done {
                let next = now.monotonic.saturating_add(self.config.expiration_check_interval);
                self.deadlines.expirations = next;
            }
            return Some(self.step());
        }
        None
    }

    /// Aborts timed-out transactions, as many as fit in one log append. Returns `false` if more
    /// remain.
    fn abort_overdue(&mut self, now: Now) -> bool {
        let is_overdue = |id: &&TransactionalId| {
            self.transactions.get(*id).is_some_and(|it| {
                it.started_ms.saturating_add(i64::from(it.timeout_ms)) < now.wall_ms
            })
        };
        let overdue: Vec<TransactionalId> =
            self.ongoing.iter().filter(is_overdue).cloned().collect();
        for id in overdue {
            if self.writing.length() > RECORDS_LENGTH_MAX {
                return false;
            }
            let Some(current) = self.transactions.get(&id) else { continue };
            let needs_id =
                self.version() == TransactionVersion::V2 && is_exhausted(current.producer.epoch);
            let fresh = if needs_id { self.spare_producer_id.take() } else { None };
            match current.fence(self.version(), fresh, now.wall_ms) {
                Some(next) => self.write(&id, &next),
                // It is aborted once the driver supplies a producer ID.
                None => self.ask_for_producer_id(),
            }
        }
        true
    }

    /// Deletes expired transactional IDs, as many as fit in one log append. Returns `false` if more
    /// remain.
    fn remove_expired(&mut self, now: Now) -> bool {
        let idle_ms = self.config.id_expiration_ms.saturating_add(self.expiry_delay_ms);
        let newest_ms = now.wall_ms.saturating_sub(idle_ms);
        let is_expired = |status, updated_ms| {
            let is_silent = !matches!(
                status,
                TransactionStatus::Ongoing
                    | TransactionStatus::PrepareCommit
                    | TransactionStatus::PrepareAbort
            );
            is_silent && updated_ms <= newest_ms
        };
        let expired = self.transactions.iter();
        let expired = expired.filter(|(_, it)| is_expired(it.status, it.updated_ms));
        let expired: Vec<TransactionalId> = expired.map(|(id, _)| id.clone()).collect();
        for id in expired {
            if self.writing.length() > RECORDS_LENGTH_MAX {
                return false;
            }
            self.forget(&id);
        }
        true
    }
}
