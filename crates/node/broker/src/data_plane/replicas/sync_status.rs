//! The tagged field of Fetch with which a follower fetches ahead of its syncs
//! (`docs/design/disk-waits.md`). Apache Kafka and earlier versions of Keld ignore it.
//!
//! | first byte | meaning | further bytes |
//! |---|---|---|
//! | 0 | probe | none |
//! | 1 | unsynced partitions | for each, the topic ID (16) and the big-endian index (4) |
//! | 2 | sync report | none |
//!
//! The response to a probe has the same field.

use bytes::BufMut as _;
use keld_replication::Partition;
use keld_types::{PartitionIndex, TopicId, Uuid};
use keld_wire::TaggedFields;
use std::collections::BTreeSet;

const TAG: u32 = 10_012;
const PROBE: u8 = 0;
const UNSYNCED: u8 = 1;
const REPORT: u8 = 2;
const PARTITION_BYTES: usize = 20;

/// The meaning of the fetch offsets in a follower's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SyncStatus {
    /// All offsets count as the follower's progress. The request has no tagged field.
    Synced,
    /// Like `Synced`, and asks whether the leader knows this field.
    Probe,
    /// The offsets of these partitions must not count, even if only the session has them.
    Unsynced(BTreeSet<(TopicId, PartitionIndex)>),
    /// The offsets are those of earlier fetches, and have become durable. No records are wanted.
    Report,
}

impl SyncStatus {
    /// Returns `None` if the field is malformed.
    pub(crate) fn read(fields: &TaggedFields) -> Option<Self> {
        let Some(field) = fields.get(TAG) else { return Some(Self::Synced) };
        match &field[..] {
            [PROBE] => Some(Self::Probe),
            [REPORT] => Some(Self::Report),
            [UNSYNCED, list @ ..] => {
                let partitions = list.chunks(PARTITION_BYTES).map(read_partition);
                partitions.collect::<Option<BTreeSet<_>>>().map(Self::Unsynced)
            }
            _ => None,
        }
    }

    pub(crate) fn write(&self, fields: &mut TaggedFields) {
        let field = match self {
            Self::Synced => return,
            Self::Probe => vec![PROBE],
            Self::Report => vec![REPORT],
            Self::Unsynced(partitions) => {
                let mut field = vec![UNSYNCED];
                for (topic_id, index) in partitions {
                    field.put_slice(topic_id.uuid().as_bytes());
                    field.put_i32(index.get());
                }
                field
            }
        };
        fields.insert(TAG, field.into());
    }

    pub(crate) fn is_unsynced(&self, partition: &Partition) -> bool {
        let Self::Unsynced(partitions) = self else { return false };
        partitions.contains(&(partition.topic_id(), partition.topic_partition().partition))
    }
}

fn read_partition(bytes: &[u8]) -> Option<(TopicId, PartitionIndex)> {
    let (topic_id, index) = bytes.split_first_chunk::<16>()?;
    let index = i32::from_be_bytes(index.try_into().ok()?);
    Some((TopicId::new(Uuid::from_bytes(*topic_id)), PartitionIndex::new(index)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_status_is_read_back_and_a_truncated_list_is_rejected() {
        let key = (TopicId::new(Uuid::from_parts(1, 2)), PartitionIndex::new(3));
        let unsynced = SyncStatus::Unsynced(BTreeSet::from([key]));
        let mut fields = TaggedFields::default();
        for status in [SyncStatus::Synced, SyncStatus::Probe, SyncStatus::Report, unsynced] {
            status.write(&mut fields);
            assert_eq!(SyncStatus::read(&fields), Some(status));
        }

        let truncated = fields.get(TAG).unwrap().slice(..PARTITION_BYTES);
        fields.insert(TAG, truncated);
        assert_eq!(SyncStatus::read(&fields), None);
    }
}
