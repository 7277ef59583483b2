//! The transaction coordinator's configuration.

use std::time::Duration;

/// The broker configuration that a [`crate::TransactionShard`] uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// `transactional.id.expiration.ms`: how long the coordinator keeps a transactional ID that is
    /// not used.
    pub id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: how often the coordinator
    /// looks for timed-out transactions to abort.
    pub timeout_check_interval: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: how often the coordinator
    /// looks for expired transactional IDs to remove.
    pub expiration_check_interval: Duration,
    /// The cluster's `transaction.version` level.
    pub level: i16,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            id_expiration_ms: 7 * 24 * 60 * 60 * 1_000,
            timeout_check_interval: Duration::from_secs(10),
            expiration_check_interval: Duration::from_secs(3_600),
            level: 2,
        }
    }
}
