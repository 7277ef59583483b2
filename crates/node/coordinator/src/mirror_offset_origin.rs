//! Records whether a client or a cluster link committed a consumer offset on a mirror topic. A
//! mirror topic is one that a cluster link copies from another cluster.
//!
//! This origin is a tagged field of `OffsetCommitValue` version 4, so it is written atomically with
//! the offset. Apache Kafka skips tags that it does not know. Offsets of ordinary topics have no
//! tag.

use bytes::Bytes;
use keld_types::{LeaderEpoch, Offset};
use keld_wire::TaggedFields;

/// The tag number of the offset commit record's tagged field that says who committed the offset.
/// The field is an int32. It holds the topic's `keld.mirror.epoch` config if a client committed, or
/// [`COPIED`] if a cluster link copied the offset. The tag number is far above Kafka's own tags.
const ORIGIN_TAG: u32 = 10_000;
/// The tag number of the tagged field in an offset commit record that holds the offset's expiry
/// time as an int64. Old clients can request such a time, but version 4 of the record has no field
/// for it.
const EXPIRY_TAG: u32 = 10_001;
/// The tag number of an int64 with the last offset that the link had copied before a client's commit.
const LAST_COPIED_TAG: u32 = 10_002;
const COPIED: i32 = -1;

/// Whether a group's offset was committed by a client or copied by a cluster link, which mirrors
/// topics from another cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetOrigin {
    /// The committed offset has no recorded origin. Either no cluster link mirrored the topic at
    /// the time of the commit, or its record has no origin.
    Unmarked,
    /// A cluster link copied the offset from the source cluster.
    Copied,
    /// A client committed the offset while the topic was a mirror of another cluster's topic. Holds
    /// the mirror's minimum leader epoch (`keld.mirror.epoch`) at that time, and the last offset that
    /// the link had copied, or −1.
    OnMirror(LeaderEpoch, Offset),
}

/// Builds the tagged fields of an offset commit record that store who committed the offset
/// (`origin`) and its `expiry` in Unix milliseconds.
pub(crate) fn write(origin: OffsetOrigin, expiry: Option<i64>) -> TaggedFields {
    let mut fields = TaggedFields::default();
    let number = match origin {
        OffsetOrigin::Unmarked => return fields,
        OffsetOrigin::Copied => COPIED,
        OffsetOrigin::OnMirror(epoch, _) => epoch.get(),
    };
    fields.insert(ORIGIN_TAG, Bytes::copy_from_slice(&number.to_be_bytes()));
    if let Some(expiry) = expiry {
        fields.insert(EXPIRY_TAG, Bytes::copy_from_slice(&expiry.to_be_bytes()));
    }
    if let OffsetOrigin::OnMirror(_, copied) = origin {
        fields.insert(LAST_COPIED_TAG, Bytes::copy_from_slice(&copied.get().to_be_bytes()));
    }
    fields
}

/// Reads who committed an offset, and its expiry time, from the tagged fields that [`write`]
/// builds.
pub(crate) fn read(fields: &TaggedFields) -> (OffsetOrigin, Option<i64>) {
    let origin = match array(fields, ORIGIN_TAG).map(i32::from_be_bytes) {
        None => OffsetOrigin::Unmarked,
        Some(COPIED) => OffsetOrigin::Copied,
        Some(epoch) => {
            let copied = array(fields, LAST_COPIED_TAG).map_or(-1, i64::from_be_bytes);
            OffsetOrigin::OnMirror(LeaderEpoch::new(epoch), Offset::new(copied))
        }
    };
    (origin, array(fields, EXPIRY_TAG).map(i64::from_be_bytes).filter(|expiry| *expiry >= 0))
}

fn array<const N: usize>(fields: &TaggedFields, tag: u32) -> Option<[u8; N]> {
    fields.get(tag)?[..].try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::CommittedOffset;
    use crate::record::{Parsed, offset_commit, offset_tombstone, parse};
    use keld_types::{GroupId, PartitionIndex, TopicId, TopicName};

    #[test]
    fn origin_and_expiry_survive_a_replay() {
        let on_mirror = OffsetOrigin::OnMirror(LeaderEpoch::new(1_042_000), Offset::new(40));
        for origin in [OffsetOrigin::Unmarked, OffsetOrigin::Copied, on_mirror] {
            for expire_timestamp_ms in [None, Some(9_000)] {
                let written = CommittedOffset {
                    record_offset: Offset::new(3),
                    offset: Offset::new(70),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: "the client's own".into(),
                    commit_timestamp_ms: 5_000,
                    expire_timestamp_ms,
                    topic_id: TopicId::ZERO,
                    origin,
                };
                let (group, topic) = (GroupId::new("billing"), TopicName::new("orders"));
                let record = offset_commit(&group, &topic, PartitionIndex::new(0), &written);
                let tombstone = offset_tombstone(&group, &topic, PartitionIndex::new(0));
                assert_eq!(record.key, tombstone.key, "compaction needs equal keys");
                let Parsed::Offset { value, .. } = parse(&record, Offset::new(3)) else {
                    panic!("not an offset: {record:?}");
                };
                assert_eq!(value, Some(written));
            }
        }
        assert!(write(OffsetOrigin::Unmarked, None).is_empty(), "ordinary commits have no tag");
    }
}
