//! Metrics of tiered storage. A broker that does not use it has no samples.

use super::object_topics::ObjectTopicMetrics;
use keld_diagnostics::TieringStatus;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::collections::BTreeSet;

type Labels = Vec<(&'static str, String)>;
type Gauges = Family<Labels, Gauge>;
type Counters = Family<Labels, Counter>;

#[derive(Debug, Default)]
pub(super) struct TieringMetrics {
    local_bytes: Gauges,
    stored_bytes: Gauges,
    segments: Gauges,
    lag_bytes: Gauges,
    lag_segments: Gauges,
    cache_bytes: Gauges,
    faults: Gauges,
    restorable: Gauges,
    requests: Counters,
    errors: Counters,
    uploaded: Counters,
    downloaded: Counters,
    cache_hits: Counters,
    cache_misses: Counters,
    object_topics: ObjectTopicMetrics,
}

impl TieringMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let all = Self { object_topics: ObjectTopicMetrics::register(registry), ..Self::default() };
        for (name, help, family) in [
            ("remote_local", "Size of this broker's replicas of a tiered topic", &all.local_bytes),
            (
                "remote_stored",
                "Remote size of the partitions that this broker leads",
                &all.stored_bytes,
            ),
            (
                "remote_upload_lag",
                "Size of the sealed segments that await their upload by this broker",
                &all.lag_bytes,
            ),
            ("remote_cache", "Size of the disk cache of remote segments", &all.cache_bytes),
        ] {
            registry.register_with_unit(name, help, Unit::Bytes, family.clone());
        }
        for (name, help, family) in [
            (
                "remote_segments",
                "Remote segments of the partitions that this broker leads",
                &all.segments,
            ),
            (
                "remote_upload_lag_segments",
                "Sealed segments that await their upload by this broker",
                &all.lag_segments,
            ),
            (
                "remote_faults",
                "Current faults of the object store and of tiered partitions",
                &all.faults,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
        for (name, help, family) in [
            ("remote_uploaded", "Bytes written to the object store", &all.uploaded),
            ("remote_downloaded", "Bytes read from the object store", &all.downloaded),
        ] {
            registry.register_with_unit(name, help, Unit::Bytes, family.clone());
        }
        for (name, help, family) in [
            ("remote_requests", "Requests to the object store", &all.requests),
            ("remote_request_errors", "Requests to the object store that failed", &all.errors),
            ("remote_cache_hits", "Remote reads that the disk cache served", &all.cache_hits),
            ("remote_cache_misses", "Remote reads that waited for a download", &all.cache_misses),
        ] {
            registry.register(name, help, family.clone());
        }
        registry.register_with_unit(
            "remote_restorable_timestamp",
            "Time up to which the object store has all tiered and copied topics",
            Unit::Seconds,
            all.restorable.clone(),
        );
        all
    }

    pub(super) fn set(&self, status: &TieringStatus) {
        self.object_topics.set(status);

        let by_leader = [&self.stored_bytes, &self.segments, &self.lag_bytes, &self.lag_segments];
        for family in
            by_leader.into_iter().chain([&self.local_bytes, &self.faults, &self.restorable])
        {
            family.clear();
        }
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        // A sum that lacks a partition would pass for the whole.
        let loading = status.partitions.iter().filter(|one| one.is_leader && one.remote.is_none());
        let loading: BTreeSet<_> = loading.map(|one| &one.topic).collect();
        for partition in &status.partitions {
            let topic = vec![("topic", partition.topic.clone())];
            self.local_bytes.get_or_create(&topic).inc_by(signed(partition.local_bytes));
            let is_counted = partition.is_leader && !loading.contains(&partition.topic);
            let Some(usage) = partition.remote.filter(|_| is_counted) else { continue };
            let values =
                [usage.bytes, usage.segments, usage.upload_lag_bytes, usage.upload_lag_segments];
            for (family, value) in by_leader.into_iter().zip(values) {
                family.get_or_create(&topic).inc_by(signed(value));
            }
        }
        let of_store = status.store.iter().map(|store| &store.fault);
        for fault in of_store.chain(status.partitions.iter().map(|one| &one.fault)).flatten() {
            self.faults.get_or_create(&vec![("kind", fault.kind.name().to_owned())]).inc();
        }
        let Some(store) = &status.store else { return };
        let location = || vec![("store", store.location.clone())];
        let restorable_ms = store.restore_point.as_ref().and_then(|point| point.time_ms);
        let is_intact = !status.has_lost_objects() && !status.has_unlisted_objects();
        if let Some(time_ms) = restorable_ms.filter(|_| is_intact) {
            self.restorable.get_or_create(&location()).set(time_ms / 1000);
        }

        let operation = |name: &str| vec![("operation", name.to_owned())];
        self.cache_bytes.get_or_create(&location()).set(signed(store.cache_bytes));
        for (family, labels, total) in [
            (&self.requests, operation("get"), store.requests.get),
            (&self.requests, operation("put"), store.requests.put),
            (&self.requests, operation("list"), store.requests.list),
            (&self.requests, operation("delete"), store.requests.delete),
            (&self.errors, location(), store.requests.failed),
            (&self.uploaded, location(), store.uploaded_bytes),
            (&self.downloaded, location(), store.downloaded_bytes),
            (&self.cache_hits, location(), store.cache_hits),
            (&self.cache_misses, location(), store.cache_misses),
        ] {
            let counter = family.get_or_create(&labels);
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }
}
