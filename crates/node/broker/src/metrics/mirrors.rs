//! How far mirrors are behind their sources.

use crate::links::{FailoverFigures, MirrorFigures};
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

/// By link and topic, of the partitions that this node leads.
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
            "Records that a link's source has and this cluster has not",
            metrics.records.clone(),
        );
        registry.register_with_unit(
            "mirror_lag",
            "Everything older than this is here if the source is lost now; infinite while that is not known",
            Unit::Seconds,
            metrics.time.clone(),
        );
        registry.register(
            "mirror_bytes",
            "Bytes that came from a link's source",
            metrics.bytes.clone(),
        );
        registry.register_with_unit(
            "mirror_failover",
            "How long nobody could write to a topic when it was last taken from its source: from the source's last answer on",
            Unit::Seconds,
            metrics.failover.clone(),
        );
        metrics
    }

    pub(super) fn set(&self, mirrors: &[MirrorFigures], failovers: &[FailoverFigures]) {
        self.failover.clear();
        for FailoverFigures { link, topic, took } in failovers {
            let label = MirrorLabel { link: link.clone(), topic: topic.clone() };
            self.failover.get_or_create(&label).set(took.as_secs_f64());
        }
        self.records.clear();
        self.time.clear();
        for mirror in mirrors {
            let (link, topic) = (mirror.link.to_string(), mirror.topic.clone());
            let label = MirrorLabel { link, topic };
            self.records.get_or_create(&label).set(mirror.records);
            self.time
                .get_or_create(&label)
                .set(mirror.time.map_or(f64::INFINITY, |time| time.as_secs_f64()));
            let bytes = self.bytes.get_or_create(&label);
            bytes.inc_by(mirror.bytes.saturating_sub(bytes.get()));
        }
    }
}
