//! The log cleaner's Prometheus metrics.

use keld_log::CompactStats;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// Metrics over all of a node's compactions.
#[derive(Debug, Default)]
pub(crate) struct CleanerMetrics {
    compactions: Counter,
    read: Counter,
    written: Counter,
    removed: Counter,
    seconds: Counter<f64, AtomicU64>,
    max_dirty_percent: Gauge,
    max_delay_seconds: Gauge,
    buffer_percent: Gauge,
    uncleanable: Gauge,
}

impl CleanerMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let mut counter = |name: &str, help: &str, counter: &Counter| {
            registry.register(name, help, counter.clone());
        };
        counter("cleaner_compactions", "Completed compactions", &metrics.compactions);
        counter("cleaner_read_bytes", "Bytes read by compactions", &metrics.read);
        counter("cleaner_written_bytes", "Bytes written by compactions", &metrics.written);
        counter("cleaner_removed_bytes", "Bytes removed by compactions", &metrics.removed);
        registry.register_with_unit(
            "cleaner",
            "Time spent compacting",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        let mut gauge = |name: &str, help: &str, gauge: &Gauge| {
            registry.register(name, help, gauge.clone());
        };
        gauge(
            "cleaner_max_dirty_percent",
            "Highest dirty ratio of a compactable log at the last check, in percent",
            &metrics.max_dirty_percent,
        );
        gauge(
            "cleaner_max_delay_seconds",
            "Longest time by which a log exceeded max.compaction.lag.ms at the last check",
            &metrics.max_delay_seconds,
        );
        gauge(
            "cleaner_buffer_percent",
            "Usage of the deduplication buffer in the last compaction, in percent",
            &metrics.buffer_percent,
        );
        gauge(
            "cleaner_uncleanable_partitions",
            "Partitions that the cleaner skips because they cannot be compacted",
            &metrics.uncleanable,
        );
        metrics
    }

    /// Records the highest dirty ratio and the longest compaction delay found in a scan of all
    /// logs.
    pub(crate) fn looked(&self, max_ratio: f64, max_delay_ms: i64) {
        self.max_dirty_percent.set(percent(max_ratio));
        self.max_delay_seconds.set(max_delay_ms / 1000);
    }

    /// Records a completed compaction.
    pub(crate) fn compacted(&self, stats: &CompactStats, took: Duration) {
        self.compactions.inc();
        self.read.inc_by(stats.bytes_read);
        self.written.inc_by(stats.bytes_written);
        self.removed.inc_by(stats.bytes_before.saturating_sub(stats.bytes_after));
        self.seconds.inc_by(took.as_secs_f64());
        self.buffer_percent.set(percent(stats.map_utilization));
    }

    pub(crate) fn set_uncleanable(&self, partitions: usize) {
        self.uncleanable.set(i64::try_from(partitions).unwrap_or(i64::MAX));
    }
}

fn percent(ratio: f64) -> i64 {
    // Converts through `Duration` to avoid a lossy cast.
    let hundredths = Duration::try_from_secs_f64((ratio * 100.0).clamp(0.0, 100.0));
    hundredths.map_or(0, |share| i64::try_from(share.as_secs()).unwrap_or(0))
}
