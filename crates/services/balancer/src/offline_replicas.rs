//! Follows the replicas that are offline although their broker is up, because their disk has
//! failed, hangs or is full.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_types::{BrokerId, TopicPartition};

use super::observation::ClusterView;
use super::stability::{left, remaining};
use crate::text_formatting::plural;

/// The time since which each such replica has been offline.
#[derive(Debug, Default)]
pub(super) struct OfflineReplicas(BTreeMap<(TopicPartition, BrokerId), Duration>);

impl OfflineReplicas {
    pub(super) fn observe(&mut self, cluster: &ClusterView, now: Duration) {
        let before = std::mem::take(&mut self.0);
        for (name, view) in &cluster.partitions {
            for broker in &view.offline {
                let replica = (name.clone(), *broker);
                let since = before.get(&replica).copied().unwrap_or(now);
                self.0.insert(replica, since);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The replicas that have been offline for `timeout`, and must be rebuilt.
    pub(super) fn lost(
        &self,
        now: Duration,
        timeout: Duration,
    ) -> BTreeSet<(TopicPartition, BrokerId)> {
        let lost = self.0.iter().filter(|(_, since)| now >= **since + timeout);
        lost.map(|(replica, _)| replica.clone()).collect()
    }

    /// Describes the replicas that do not count as lost yet, if there are any.
    pub(super) fn describe_waiting(&self, now: Duration, timeout: Duration) -> Option<String> {
        let waiting = self
            .0
            .iter()
            .filter_map(|((_, broker), since)| Some((left(*since + timeout, now)?, *broker)));
        let (soonest, broker) = waiting.clone().min()?;
        let count = waiting.filter(|(_, other)| *other == broker).count();
        Some(format!(
            "broker {broker} has {} on a failed, hung or full disk; a rebuild is due in {}",
            plural(count, "offline replica"),
            remaining(soonest)
        ))
    }
}
