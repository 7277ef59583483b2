//! Tracks the partitions that a read continues without. Unlike a broker, such a partition stays
//! abandoned, so that a long read waits for it only once.

use super::Client;
use crate::outage_policy::OutagePolicy;
use keld_types::{BrokerId, TopicPartition};

impl Client {
    /// Whether reads continue without `partition`. See [`OutagePolicy::with_partial_reads`].
    pub fn has_abandoned_partition(&self, partition: &TopicPartition) -> bool {
        let partitions = self.outage_policy().and_then(OutagePolicy::partitions);
        partitions.is_some_and(|partitions| partitions.abandoned.contains_key(partition))
    }

    /// Adds `partition` to [`OutagePolicy::omitted_partitions`] and returns `true` if reads continue
    /// without it.
    pub fn omit_if_abandoned(&self, partition: &TopicPartition) -> bool {
        let partitions = self.outage_policy().and_then(OutagePolicy::partitions);
        let Some(mut partitions) = partitions else { return false };
        let Some(brokers) = partitions.abandoned.get(partition).cloned() else { return false };
        partitions.omitted.insert(partition.clone(), brokers);
        true
    }

    /// Whether the wait for `leader`, which current metadata names for `partition`, is abandoned.
    /// A missing leader begins or continues that wait.
    pub(crate) fn stops_waiting_for(
        &self,
        partition: &TopicPartition,
        leader: Option<BrokerId>,
    ) -> bool {
        if self.has_abandoned_partition(partition) {
            return true;
        }
        let error = match leader {
            Some(leader) => self.abandoned_broker(leader),
            None => self.wait_for_leader(partition),
        };
        if error.is_some() {
            self.abandon_partition(partition);
        }
        error.is_some()
    }

    /// Has reads continue without `partition`, if the policy allows that.
    pub(crate) fn abandon_partition(&self, partition: &TopicPartition) {
        let brokers = self.brokers_of(partition);
        if let Some(mut partitions) = self.outage_policy().and_then(OutagePolicy::partitions) {
            partitions.abandoned.entry(partition.clone()).or_insert(brokers);
        }
    }
}
