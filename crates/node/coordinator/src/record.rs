//! Encodes and parses `__consumer_offsets` records in Kafka's format.
//!
//! Parsing never fails. An unrecognized record becomes [`Parsed::Skipped`], is counted, and stays
//! in the log.
//!
//! ```text
//! key   = type: int16, key message of that type at version 0
//! value = version: int16, value message at that version      (absent: a tombstone)
//! ```

use crate::mirror_offset_origin::{self, OffsetOrigin};
use crate::offsets::CommittedOffset;
use bytes::{Buf, Bytes};
use keld_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};
use keld_wire::coordinator_records::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};
use keld_wire::{Decode, Decoder, Encode, Encoder, Str};
use std::sync::Arc;

/// The key and value of one record in a coordinator's internal topic, such as `__consumer_offsets`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorRecord {
    /// The record key, never empty.
    pub key: Bytes,
    /// The record value, or `None` for a tombstone.
    pub value: Option<Bytes>,
}

impl CoordinatorRecord {
    /// The combined size of the key and value in bytes.
    pub fn length(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The type IDs of the `__consumer_offsets` records that the group coordinator understands, as
/// Kafka 4.4 defines them.
pub(crate) mod kind {
    pub(crate) const LEGACY_OFFSET_COMMIT: i16 = 0;
    pub(crate) const OFFSET_COMMIT: i16 = 1;
    pub(crate) const GROUP_METADATA: i16 = 2;
    pub(crate) const CONSUMER_METADATA: i16 = 3;
    pub(crate) const CONSUMER_PARTITION_METADATA: i16 = 4;
    pub(crate) const CONSUMER_MEMBER: i16 = 5;
    pub(crate) const CONSUMER_TARGET_METADATA: i16 = 6;
    pub(crate) const CONSUMER_TARGET_MEMBER: i16 = 7;
    pub(crate) const CONSUMER_CURRENT_MEMBER: i16 = 8;
    pub(crate) const SHARE_MEMBER: i16 = 10;
    pub(crate) const SHARE_METADATA: i16 = 11;
    pub(crate) const SHARE_TARGET_METADATA: i16 = 12;
    pub(crate) const SHARE_TARGET_MEMBER: i16 = 13;
    pub(crate) const SHARE_CURRENT_MEMBER: i16 = 14;
    pub(crate) const SHARE_STATE_PARTITION: i16 = 15;
    pub(crate) const CONSUMER_REGULAR_EXPRESSION: i16 = 16;
    pub(crate) const STREAMS_METADATA: i16 = 17;
    pub(crate) const STREAMS_MEMBER: i16 = 19;
    pub(crate) const STREAMS_TARGET_METADATA: i16 = 20;
    pub(crate) const STREAMS_TARGET_MEMBER: i16 = 21;
    pub(crate) const STREAMS_CURRENT_MEMBER: i16 = 22;
    pub(crate) const STREAMS_TOPOLOGY: i16 = 23;
}

/// The schema version in which Kafka 4.4 writes the value of a GroupMetadata record.
const GROUP_METADATA_VALUE_VERSION: i16 = 3;
/// The schema version of an OffsetCommit record's value for a commit with an explicit expiry time.
/// This version lacks the fields of later ones.
const OFFSET_COMMIT_VALUE_VERSION_EXPIRING: i16 = 1;
/// The schema version of an OffsetCommit record's value, unless the commit needs the older version
/// with an explicit expiry time.
const OFFSET_COMMIT_VALUE_VERSION: i16 = 4;
/// Enough bytes for the key and value of an ordinary OffsetCommit record, apart from their strings.
const OFFSET_COMMIT_FIXED_BYTES: usize = 64;

/// A parsed `__consumer_offsets` record.
#[derive(Debug)]
pub(crate) enum Parsed {
    /// A record that stores a group's committed offset for one partition, or the tombstone that
    /// deletes it.
    Offset { group: Str, topic: Str, partition: PartitionIndex, value: Option<CommittedOffset> },
    /// A record that stores a classic group's metadata, or the tombstone that deletes the group if
    /// `value` is `None`.
    Group { group: GroupId, value: Option<GroupMetadataValue> },
    /// A `__consumer_offsets` record that belongs to a consumer protocol (KIP-848) group.
    Consumer { group: GroupId },
    /// A `__consumer_offsets` record that belongs to a share group.
    Share { group: GroupId },
    /// A `__consumer_offsets` record that belongs to a streams group.
    Streams { group: GroupId },
    /// A `__consumer_offsets` record that could not be parsed and is skipped. Holds the reason.
    Skipped(String),
}

/// Parses the record at log offset `offset`.
pub(crate) fn parse(record: &CoordinatorRecord, offset: Offset) -> Parsed {
    match try_parse(record, offset) {
        Ok(parsed) => parsed,
        Err(reason) => Parsed::Skipped(reason),
    }
}

fn try_parse(record: &CoordinatorRecord, offset: Offset) -> Result<Parsed, String> {
    let mut key = record.key.clone();
    let record_type = key.try_get_i16().map_err(|_| "key too short".to_owned())?;
    match record_type {
        kind::LEGACY_OFFSET_COMMIT | kind::OFFSET_COMMIT => {
            let key: OffsetCommitKey = decode(key, 0, "offset commit key")?;
            let value =
                record.value.as_ref().map(|value| parse_offset(value, offset)).transpose()?;
            Ok(Parsed::Offset {
                group: key.group,
                topic: key.topic,
                partition: PartitionIndex::new(key.partition),
                value,
            })
        }
        kind::GROUP_METADATA => {
            let key: GroupMetadataKey = decode(key, 0, "group metadata key")?;
            let value = match &record.value {
                None => None,
                Some(value) => {
                    let (version, body) = value_version(value)?;
                    if !(0..=4).contains(&version) {
                        return Err(format!("group metadata value of version {version}"));
                    }
                    Some(decode(body, version, "group metadata value")?)
                }
            };
            Ok(Parsed::Group { group: GroupId::new(&*key.group), value })
        }
        kind::CONSUMER_METADATA..=kind::CONSUMER_CURRENT_MEMBER
        | kind::CONSUMER_REGULAR_EXPRESSION => {
            Ok(Parsed::Consumer { group: GroupId::new(first_string(&mut key)?) })
        }
        kind::SHARE_MEMBER..=kind::SHARE_STATE_PARTITION => {
            Ok(Parsed::Share { group: GroupId::new(first_string(&mut key)?) })
        }
        kind::STREAMS_METADATA | kind::STREAMS_MEMBER..=kind::STREAMS_TOPOLOGY => {
            Ok(Parsed::Streams { group: GroupId::new(first_string(&mut key)?) })
        }
        other => Err(format!("record type {other}")),
    }
}

fn parse_offset(value: &Bytes, offset: Offset) -> Result<CommittedOffset, String> {
    let (version, body) = value_version(value)?;
    if !(0..=4).contains(&version) {
        return Err(format!("offset commit value of version {version}"));
    }
    let value: OffsetCommitValue = decode(body, version, "offset commit value")?;
    let (origin, expiry) = mirror_offset_origin::read(&value.unknown_tagged_fields);
    Ok(CommittedOffset {
        record_offset: offset,
        offset: Offset::new(value.offset),
        leader_epoch: match value.leader_epoch {
            epoch if epoch < 0 => LeaderEpoch::NONE,
            epoch => LeaderEpoch::new(epoch),
        },
        metadata: Arc::from(&*value.metadata),
        commit_timestamp_ms: value.commit_timestamp,
        // -1 means no expiry, not a time in the past (KAFKA-8069).
        expire_timestamp_ms: Some(value.expire_timestamp).filter(|expiry| *expiry >= 0).or(expiry),
        topic_id: TopicId::new(value.topic_id),
        origin,
    })
}

/// Reads the group ID that starts every consumer, share and streams group key.
pub(crate) fn first_string(input: &mut Bytes) -> Result<Arc<str>, String> {
    let length = input.try_get_i16().map_err(|_| "key too short".to_owned())?;
    let length = usize::try_from(length).map_err(|_| "negative length in key".to_owned())?;
    if length > input.len() {
        return Err("key too short".to_owned());
    }
    let text = input.split_to(length);
    std::str::from_utf8(&text).map(Arc::from).map_err(|_| "key is not UTF-8".to_owned())
}

/// Splits the value of a coordinator record into its int16 schema version and the encoded message
/// after it.
pub(crate) fn value_version(value: &Bytes) -> Result<(i16, Bytes), String> {
    let mut body = value.clone();
    let version = body.try_get_i16().map_err(|_| "value too short".to_owned())?;
    Ok((version, body))
}

pub(crate) fn decode<T: Decode>(body: Bytes, version: i16, what: &str) -> Result<T, String> {
    T::decode(&mut Decoder::new(body), version).map_err(|error| format!("{what}: {error}"))
}

/// Encodes a coordinator record's key or value as the int16 `number` followed by `message`. In a
/// key, `number` is the record type. In a value, it is the schema version.
pub(crate) fn encode<T: Encode>(number: i16, message: &T, version: i16) -> Bytes {
    let mut out = Encoder::new();
    put(&mut out, number, message, version);
    finish(out)
}

fn put<T: Encode>(out: &mut Encoder, number: i16, message: &T, version: i16) {
    out.i16(number);
    message
        .encode(out, version)
        .expect("every field is one of this version, and requests with longer strings are refused");
}

fn finish(out: Encoder) -> Bytes {
    out.finish_bytes().expect("a coordinator record has no file ranges")
}

fn offset_key(group: &GroupId, topic: &TopicName, partition: PartitionIndex) -> OffsetCommitKey {
    OffsetCommitKey {
        group: Str::from(group.as_str()),
        topic: Str::from(topic.as_str()),
        partition: partition.get(),
        ..OffsetCommitKey::default()
    }
}

/// Builds an offset commit record for `__consumer_offsets`. The `record_offset` field of the
/// committed offset is not encoded, since the append determines it.
pub(crate) fn offset_commit(
    group: &GroupId,
    topic: &TopicName,
    partition: PartitionIndex,
    offset: &CommittedOffset,
) -> CoordinatorRecord {
    keyed_offset_commit(&offset_key(group, topic, partition), offset)
}

/// Like [`offset_commit`], for a caller that has the key. The key and the value share one buffer.
pub(crate) fn keyed_offset_commit(
    key: &OffsetCommitKey,
    offset: &CommittedOffset,
) -> CoordinatorRecord {
    let mut value = OffsetCommitValue {
        offset: offset.offset.get(),
        metadata: Str::from(&*offset.metadata),
        commit_timestamp: offset.commit_timestamp_ms,
        ..OffsetCommitValue::default()
    };
    let version = match offset.expire_timestamp_ms {
        Some(expiry) if offset.origin == OffsetOrigin::Unmarked => {
            value.expire_timestamp = expiry;
            OFFSET_COMMIT_VALUE_VERSION_EXPIRING
        }
        expiry => {
            value.unknown_tagged_fields = mirror_offset_origin::write(offset.origin, expiry);
            value.leader_epoch = offset.leader_epoch.get();
            value.topic_id = offset.topic_id.uuid();
            OFFSET_COMMIT_VALUE_VERSION
        }
    };

    let string_bytes = key.group.len() + key.topic.len() + offset.metadata.len();
    let mut out = Encoder::with_capacity(OFFSET_COMMIT_FIXED_BYTES + string_bytes);
    put(&mut out, kind::OFFSET_COMMIT, key, 0);
    let key_bytes = out.length();
    put(&mut out, version, &value, version);
    let mut bytes = finish(out);
    let key = bytes.split_to(key_bytes);
    CoordinatorRecord { key, value: Some(bytes) }
}

/// Builds the tombstone of a committed offset.
pub(crate) fn offset_tombstone(
    group: &GroupId,
    topic: &TopicName,
    partition: PartitionIndex,
) -> CoordinatorRecord {
    let key = encode(kind::OFFSET_COMMIT, &offset_key(group, topic, partition), 0);
    CoordinatorRecord { key, value: None }
}

fn group_key(group: &GroupId) -> Bytes {
    let key = GroupMetadataKey { group: Str::from(group.as_str()), ..GroupMetadataKey::default() };
    encode(kind::GROUP_METADATA, &key, 0)
}

/// Builds a classic group's metadata record.
pub(crate) fn group_metadata(group: &GroupId, value: &GroupMetadataValue) -> CoordinatorRecord {
    CoordinatorRecord {
        key: group_key(group),
        value: Some(encode(GROUP_METADATA_VALUE_VERSION, value, GROUP_METADATA_VALUE_VERSION)),
    }
}

/// Builds the tombstone of a classic group.
pub(crate) fn group_tombstone(group: &GroupId) -> CoordinatorRecord {
    CoordinatorRecord { key: group_key(group), value: None }
}
