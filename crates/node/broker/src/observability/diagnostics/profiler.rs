//! A sampling profiler for client waits. It inspects a topic's partitions 50 times per second and
//! counts how often a request was waiting, and for what.

use super::Diagnostics;
use crate::network::quotas::QuotaOwner;
use keld_diagnostics::Subject;
use keld_replication::{Partition, PartitionStats};
use keld_types::BrokerId;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const PROFILE_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum duration of a profile.
const PROFILE_MS_MAX: u32 = 10_000;

/// Maximum partitions sampled per topic. The rest are assumed to be similar.
const PARTITIONS_MAX: usize = 1_000;

/// Quotas used at least this much are reported.
const QUOTA_RATIO_MIN: f64 = 0.5;

/// The samples of one partition.
#[derive(Debug)]
struct PartitionProfile {
    partition: Arc<Partition>,
    first: PartitionStats,
    last: PartitionStats,
    looks: u32,
    awaited: u32,
    disk: u32,
    replicas: BTreeMap<BrokerId, u32>,
}

impl PartitionProfile {
    fn new(partition: &Arc<Partition>) -> Option<Self> {
        let first = partition.glance()?;
        let last = first.clone();
        let partition = Arc::clone(partition);
        let (looks, awaited, disk, replicas) = (0, 0, 0, BTreeMap::new());
        Some(Self { partition, first, last, looks, awaited, disk, replicas })
    }

    fn sample(&mut self) {
        let Some(glance) = self.partition.glance() else { return };
        self.looks += 1;
        if let Some(awaited) = &glance.awaited {
            self.awaited += 1;
            self.disk += u32::from(awaited.is_disk);
            for id in &awaited.replicas {
                *self.replicas.entry(*id).or_default() += 1;
            }
        }
        self.last = glance;
    }

    fn to_json(&self) -> Value {
        let Self { first, last, looks, awaited, disk, replicas, .. } = self;
        let replicas = replicas.iter().map(|(id, looks)| (id.to_string(), json!(looks)));
        let behind = last.out_of_sync.iter().map(|(id, ms)| (id.to_string(), json!(ms)));
        json!({
            "partition": self.partition.topic_partition().partition.get(),
            "written": last.log_end - first.log_end,
            "end": last.log_end.get(),
            "committed": last.high_watermark.get(),
            "stable": last.last_stable.get(),
            "looks": looks,
            "awaited": awaited,
            "disk": disk,
            "replicas": replicas.collect::<Map<_, _>>(),
            "out_of_sync": behind.collect::<Map<_, _>>(),
        })
    }
}

impl Diagnostics {
    /// Samples for `ms` milliseconds and returns one JSON object per line.
    pub(super) async fn watch(&self, about: Subject, ms: u32) -> Vec<String> {
        let clock = &self.parts.node_context.env.clock;
        let mut profiles: Vec<PartitionProfile> = match &about {
            Subject::Topic(name) => {
                let topic = self.parts.partitions.topic(name);
                let partitions = topic.iter().flat_map(|topic| topic.partitions.values());
                partitions.take(PARTITIONS_MAX).filter_map(PartitionProfile::new).collect()
            }
            Subject::Cluster | Subject::Group(_) | Subject::Client(_) => Vec::new(),
        };
        let sampling = self.parts.quotas.watch(about.clone());
        let began = clock.monotonic();
        let until = began + Duration::from_millis(ms.min(PROFILE_MS_MAX).into());
        loop {
            profiles.iter_mut().for_each(PartitionProfile::sample);
            let now = clock.monotonic();
            if now >= until || self.parts.node_context.is_stopping() {
                break;
            }
            clock.sleep_until(until.min(now + PROFILE_INTERVAL)).await;
        }
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let mut lines = vec![json!({ "watched_ms": ms(clock.monotonic() - began) })];
        lines.extend(profiles.iter().map(PartitionProfile::to_json));
        for (kind, sum) in sampling.sampler.seen() {
            lines.push(json!({
                "client": kind.client,
                "user": kind.user,
                "host": kind.host,
                "api": kind.api,
                "topic": kind.topic.as_ref().map(|topic| topic.as_str()),
                "requests": sum.requests,
                "bytes": sum.bytes,
                "took_ms": ms(sum.took),
                "longest_ms": ms(sum.longest),
                "paused_ms": ms(sum.paused),
                "quota": sum.pause.quota,
                "limit": sum.pause.limit,
            }));
        }
        drop(sampling);
        for (directory, round) in self.parts.committers.rounds() {
            let round_us = u64::try_from(round.as_micros()).unwrap_or(u64::MAX);
            lines.push(json!({ "disk": directory.display().to_string(), "round_us": round_us }));
        }
        let quotas = self.parts.quotas.stats().into_iter();
        for figure in quotas.filter(|figure| figure.used_ratio >= QUOTA_RATIO_MIN) {
            let (user, client) = match &figure.owner {
                QuotaOwner::Client(user, client) => (&**user, &**client),
                QuotaOwner::Topic(_) | QuotaOwner::Address(_) => ("", ""),
            };
            let topic = match &figure.owner {
                QuotaOwner::Topic(topic) => Some(topic),
                QuotaOwner::Client(..) | QuotaOwner::Address(_) => None,
            };
            lines.push(json!({
                "quota": figure.quota, "user": user, "of_client": client, "of_topic": topic,
                "limit": figure.limit, "percent": (figure.used_ratio * 100.0).round(),
            }));
        }
        lines.iter().map(Value::to_string).collect()
    }
}
