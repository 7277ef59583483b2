//! Metrics of cluster links: mirror lag, bytes fetched and failover downtime.

use crate::links::{FailoverStats, MirrorStats};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::AtomicU64;

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct MirrorLabel {
    link: String,
    topic: String,
}

/// The Prometheus metrics of mirror topics, labelled by cluster link and topic. They cover the
/// partitions that this broker leads.
#[derive(Debug, Default)]
pub(super) struct MirrorMetrics {
    records: Family<MirrorLabel, Gauge>,
    time: Family<MirrorLabel, Gauge<f64, AtomicU64>>,
    bytes: Family<MirrorLabel, Counter>,
    failover: Family<MirrorLabel, Gauge<f64, AtomicU64>>,
}

impl MirrorMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "mirror_lag_records",
            "Records at the link's source that are not committed here; absent if unknown",
            metrics.records.clone(),
        );
        registry.register_with_unit(
            "mirror_lag",
            "Mirror lag: every record that the source acknowledged longer ago is committed here; \
             infinite if unknown",
            Unit::Seconds,
            metrics.time.clone(),
        );
        registry.register(
            "mirror_bytes",
            "Bytes fetched from the link's source",
            metrics.bytes.clone(),
        );
        registry.register_with_unit(
            "mirror_failover",
            "Time from the source's last response until the topic was promoted or failed over",
            Unit::Seconds,
            metrics.failover.clone(),
        );
        metrics
    }

    pub(super) fn set(&self, mirrors: &[MirrorStats], failovers: &[FailoverStats]) {
        self.failover.clear();
        for FailoverStats { link, topic, downtime } in failovers {
            let label = MirrorLabel { link: link.clone(), topic: topic.clone() };
            self.failover.get_or_create(&label).set(downtime.as_secs_f64());
        }
        self.records.clear();
        self.time.clear();
        for mirror in mirrors {
            let (link, topic) = (mirror.link.clone(), mirror.topic.clone());
            let label = MirrorLabel { link, topic };
            if let Some(records) = mirror.lag.records {
                self.records.get_or_create(&label).set(records);
            }
            self.time
                .get_or_create(&label)
                .set(mirror.lag.time.map_or(f64::INFINITY, |time| time.as_secs_f64()));
            let bytes = self.bytes.get_or_create(&label);
            bytes.inc_by(mirror.bytes.saturating_sub(bytes.get()));
        }
    }
}
