//! The share coordinator's configuration.

use std::time::Duration;

/// The broker configuration that a [`crate::ShareStateShard`] uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`: the number of update records
    /// written for a share partition between two snapshots.
    pub updates_per_snapshot: i32,
    /// `share.coordinator.write.timeout.ms`: how long a request waits for its records to be
    /// committed.
    pub write_timeout: Duration,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: the age at which an idle share
    /// partition's snapshot is rewritten, so that older log records can be deleted.
    pub cold_snapshot_interval: Duration,
}

impl Default for ShareStateConfig {
    fn default() -> Self {
        Self {
            updates_per_snapshot: 500,
            write_timeout: Duration::from_secs(5),
            cold_snapshot_interval: Duration::from_secs(300),
        }
    }
}
