//! Finds the input partitions that were added after the application had begun to read their topic.
//!
//! A key's new records in such a partition must not overtake its unread ones in an older partition.
//! Each offset's metadata has the partition count at its first commit, so this needs no other state.

use super::offset_metadata::OffsetMetadata;
use keld_client::{Client, ClientError};
use keld_types::{TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The earlier partition counts of the inputs that have grown.
#[derive(Debug, Default)]
pub(super) struct AddedPartitions(BTreeMap<TopicName, BTreeSet<i32>>);

impl AddedPartitions {
    /// `counts` has the current partition count of each input.
    pub(super) async fn read(
        client: &Client,
        application: &str,
        counts: &BTreeMap<TopicName, i32>,
    ) -> Result<Self, ClientError> {
        let mut added = Self::default();
        for (partition, metadata) in OffsetMetadata::read(client, application, None).await? {
            let Some(before) = metadata.first_partitions else { continue };
            if counts.get(&partition.topic).is_some_and(|now| *now > before) {
                added.0.entry(partition.topic).or_default().insert(before);
            }
        }
        Ok(added)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The partition count of its topic before `partition` was added, if it was.
    pub(super) fn count_before(&self, partition: &TopicPartition) -> Option<i32> {
        self.0.get(&partition.topic)?.range(..=partition.partition.get()).next_back().copied()
    }
}
