//! The options of the coordinator.

use std::time::Duration;

/// What a [`crate::ShareStateShard`] needs to know of the broker's configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: i32,
    /// `share.coordinator.write.timeout.ms`: how long a request waits until what it wrote is committed.
    pub write_timeout: Duration,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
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
