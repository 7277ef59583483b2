//! Decides whether a cluster can spare a node. It performs no I/O.

use keld_config::{NodeConfig, TopicConfig};
use keld_metadata::{ClusterImage, ConfigResource, PartitionRegistration};
use keld_types::{BrokerId, TopicPartition};
use std::collections::BTreeSet;

/// The reason why a node should not stop now.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StopBlocker {
    /// The node's metadata may be outdated.
    #[error("the metadata quorum does not respond: {0}")]
    QuorumUnknown(String),
    /// The quorum needs the node's vote.
    #[error("the metadata quorum would lose its majority; waiting for controllers {0:?}")]
    Majority(Vec<i32>),
    /// Partitions need the node's replicas.
    #[error(
        "{first} and {others} more partitions would have too few in-sync replicas; waiting for \
         brokers {awaited:?}"
    )]
    Replicas {
        /// The first of the partitions by name.
        first: TopicPartition,
        /// The number of further partitions.
        others: usize,
        /// The brokers whose replicas are out of sync, or that stop first.
        awaited: Vec<i32>,
    },
}

/// The voters of the metadata quorum.
#[derive(Clone, Debug, Default)]
pub(super) struct Voters {
    pub(super) all: Vec<BrokerId>,
    pub(super) caught_up: Vec<BrokerId>,
}

/// A node that wants to stop.
#[derive(Debug)]
pub(super) struct Departure<'a> {
    pub(super) node: BrokerId,
    /// The nodes that asked earlier. They count as stopped.
    pub(super) ahead: &'a [BrokerId],
}

impl Departure<'_> {
    pub(super) fn check_quorum(&self, voters: &Voters) -> Result<(), StopBlocker> {
        let awaited = self.awaited(&voters.all, &voters.caught_up, voters.all.len() / 2 + 1);
        if awaited.is_empty() { Ok(()) } else { Err(StopBlocker::Majority(awaited)) }
    }

    pub(super) fn check_partitions(
        &self,
        image: &ClusterImage,
        config: &NodeConfig,
    ) -> Result<(), StopBlocker> {
        let mut first = None;
        let mut count = 0;
        let mut awaited = BTreeSet::new();
        for topic in image.topics_by_name() {
            // Resolving a topic's options is slow, and is not needed while no replica is missing.
            let mut min_isr = None;
            let resolve = || {
                let overrides = image.config(&ConfigResource::topic(topic.name.as_str()));
                let options = TopicConfig::resolve(config, &overrides.cloned().unwrap_or_default());
                usize::try_from(options.min_insync_replicas).unwrap_or(1)
            };
            for (index, partition) in topic.partitions.iter() {
                if self.awaited_replicas(partition, usize::MAX).is_empty() {
                    continue;
                }
                let missing =
                    self.awaited_replicas(partition, *min_isr.get_or_insert_with(resolve));
                if !missing.is_empty() {
                    first.get_or_insert_with(|| TopicPartition::new(topic.name.clone(), *index));
                    count += 1;
                    awaited.extend(missing);
                }
            }
        }

        let Some(first) = first else { return Ok(()) };
        Err(StopBlocker::Replicas { first, others: count - 1, awaited: Vec::from_iter(awaited) })
    }

    fn awaited_replicas(&self, partition: &PartitionRegistration, min_isr: usize) -> Vec<i32> {
        self.awaited(&partition.replicas, &partition.isr, min_isr)
    }

    /// The `members` to wait for, if fewer than `needed` would stay in sync. It is empty if all
    /// others are in sync, as for a single replica, because waiting would gain nothing.
    fn awaited(&self, members: &[BrokerId], in_sync: &[BrokerId], needed: usize) -> Vec<i32> {
        let stays = |id: &BrokerId| in_sync.contains(id) && !self.ahead.contains(id);
        let others = || members.iter().filter(|id| **id != self.node);
        if !in_sync.contains(&self.node) || others().filter(|id| stays(id)).count() >= needed {
            return Vec::new();
        }
        others().filter(|id| !stays(id)).map(|id| id.get()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_only_for_members_that_would_restore_the_minimum() {
        let ids = |text: &str| -> Vec<BrokerId> {
            text.bytes().map(|digit| BrokerId::new(i32::from(digit - b'0'))).collect()
        };
        for (members, in_sync, ahead, needed, expected) in [
            ("123", "123", "", 2, &[][..]),
            ("123", "123", "4", 2, &[]),
            ("123", "123", "3", 2, &[3]),
            ("123", "12", "", 2, &[3]),
            ("123", "12", "", 1, &[]),
            ("123", "1", "", 1, &[2, 3]),
            ("123", "2", "", 2, &[]),
            ("1", "1", "", 2, &[]),
            ("12", "12", "", 2, &[]),
            ("12", "1", "", 2, &[2]),
            ("12345", "1234", "2", 3, &[2, 5]),
        ] {
            let departure = Departure { node: BrokerId::new(1), ahead: &ids(ahead) };
            let awaited = departure.awaited(&ids(members), &ids(in_sync), needed);
            assert_eq!(awaited, expected, "{members} {in_sync} {ahead} {needed}");
        }
    }
}
