//! The cluster metadata that the group coordinator needs: topics and group configs.

use keld_types::{LeaderEpoch, PartitionIndex, TopicId, TopicName};
use std::fmt::Debug;
use twox_hash::XxHash3_64;

/// A topic's metadata as the group coordinator needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// The topic ID.
    pub id: TopicId,
    /// The topic name.
    pub name: TopicName,
    /// The number of partitions.
    pub partitions: i32,
}

/// The effective configs of a consumer group or share group. For a share group, the option names
/// begin with `share.` instead of `consumer.`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupSettings {
    /// `consumer.session.timeout.ms`: a member without a heartbeat for this long is removed.
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`: the heartbeat interval given to members.
    pub heartbeat_interval_ms: i32,
    /// `consumer.assignment.interval.ms`: the minimum time between two computations of the group's
    /// target assignment.
    pub assignment_interval_ms: i32,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
        }
    }
}

/// The effective configs of a streams group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsSettings {
    /// `streams.session.timeout.ms`: a member without a heartbeat for this long is removed.
    pub session_timeout_ms: i32,
    /// `streams.heartbeat.interval.ms`: the heartbeat interval given to members.
    pub heartbeat_interval_ms: i32,
    /// `streams.assignment.interval.ms`: the minimum time between two computations of the group's
    /// target assignment.
    pub assignment_interval_ms: i32,
    /// `streams.initial.rebalance.delay.ms`: how long the first assignment waits for more members.
    pub initial_delay_ms: i32,
    /// `streams.num.standby.replicas`: standby replicas per task.
    pub standby_replicas: usize,
    /// `streams.task.offset.interval.ms`: how often members report their task offsets.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`: the lag in records up to which a standby counts as caught
    /// up.
    pub acceptable_recovery_lag: i64,
    /// `group.streams.max.size`: maximum members per group.
    pub size_max: usize,
    /// `streams.rack.aware.assignment.tags`: client tags that members are expected to set.
    pub tags: Vec<String>,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            initial_delay_ms: 3_000,
            standby_replicas: 0,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            size_max: 2_147_483_647,
            tags: Vec::new(),
        }
    }
}

/// A read-only view of one version of the cluster metadata.
pub trait Cluster: Debug + Send + Sync {
    /// A version number for the cluster's topics: the metadata log offset at which any topic was
    /// last created, deleted, given more partitions or moved to other racks.
    fn topics_version(&self) -> i64;

    /// Looks up a topic by name.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// Looks up a topic by ID.
    fn topic_by_id(&self, id: TopicId) -> Option<Topic>;

    /// The name and ID that the topic `id` has after a rename. It reads the newest metadata, because
    /// a deletion arrives without a new view.
    fn renamed_topic(&self, _id: TopicId) -> Option<(TopicName, TopicId)> {
        None
    }

    /// Whether the committed offsets of `group` never expire.
    fn keeps_offsets(&self, _group: &str) -> bool {
        false
    }

    /// The [`topic_hash`] of the topic `name`: a hash of the metadata that affects assignment.
    /// `None` if the topic does not exist.
    fn topic_hash(&self, name: &str) -> Option<i64>;

    /// Calls `see` with the name of every topic.
    fn see_topics(&self, see: &mut dyn FnMut(&TopicName));

    /// The effective configs of a consumer group.
    fn settings(&self, group: &str) -> GroupSettings;

    /// The effective configs of a share group.
    fn share_settings(&self, group: &str) -> GroupSettings;

    /// The effective configs of a streams group.
    fn streams_settings(&self, group: &str) -> StreamsSettings;

    /// The minimum leader epoch (`keld.mirror.epoch`) of a topic that a cluster link is mirroring
    /// from another cluster. `None` for any other topic.
    fn mirror_epoch(&self, _topic: &str) -> Option<LeaderEpoch> {
        None
    }
}

/// Empty cluster metadata, used until the first update arrives.
#[derive(Debug)]
pub(crate) struct NoCluster;

impl Cluster for NoCluster {
    fn topics_version(&self) -> i64 {
        -1
    }

    fn topic(&self, _name: &str) -> Option<Topic> {
        None
    }

    fn topic_by_id(&self, _id: TopicId) -> Option<Topic> {
        None
    }

    fn topic_hash(&self, _name: &str) -> Option<i64> {
        None
    }

    fn see_topics(&self, _see: &mut dyn FnMut(&TopicName)) {}

    fn settings(&self, _group: &str) -> GroupSettings {
        GroupSettings::default()
    }

    fn share_settings(&self, _group: &str) -> GroupSettings {
        GroupSettings::default()
    }

    fn streams_settings(&self, _group: &str) -> StreamsSettings {
        StreamsSettings::default()
    }
}

/// Kafka's hash of the topic metadata that affects assignment: ID, name, partitions and the racks
/// of each partition's replicas.
///
/// ```text
/// 0: int8, topic id: 2 × int64, name: text, partitions: int32,
/// for each partition: index: int32, for each rack in order: length: int32, rack: text
/// ```
///
/// Numbers are little-endian. A text is its UTF-16 code units followed by their count.
pub fn topic_hash<'a>(topic: &Topic, racks: impl Fn(PartitionIndex) -> Vec<&'a str>) -> i64 {
    let id = topic.id.uuid();
    let mut bytes = vec![0];
    bytes.extend(id.most_significant().to_le_bytes());
    bytes.extend(id.least_significant().to_le_bytes());
    put_text(&mut bytes, topic.name.as_str());
    bytes.extend(topic.partitions.to_le_bytes());
    for index in 0..topic.partitions {
        bytes.extend(index.to_le_bytes());
        let mut racks = racks(PartitionIndex::new(index));
        // Sort like Java strings, by UTF-16 code units.
        racks.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        for rack in racks {
            bytes.extend(utf16_length(rack).to_le_bytes());
            put_text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes).cast_signed()
}

/// Combines the metadata hashes of several topics into one hash, as Kafka does. `hashes` must be in
/// topic name order. Returns 0 if there are none.
pub(crate) fn topics_hash(hashes: impl Iterator<Item = i64>) -> i64 {
    let bytes: Vec<u8> = hashes.flat_map(i64::to_le_bytes).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes).cast_signed() }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    out.extend(utf16_length(text).to_le_bytes());
}

fn utf16_length(text: &str) -> i32 {
    i32::try_from(text.encode_utf16().count()).unwrap_or(i32::MAX)
}

/// Tests that topic and group metadata hashes match Kafka's. The expected values were computed by
/// Kafka 4.3.1 (`Utils.computeTopicHash`, `computeGroupHash`).
#[cfg(test)]
#[test]
fn topic_and_group_hashes_match_kafka() {
    use keld_types::Uuid;
    let topic = |name, id, partitions| Topic {
        id: TopicId::new(id),
        name: TopicName::new(name),
        partitions,
    };
    let orders = Uuid::from_parts(0x0102_0304_0506_0708, 0x1112_1314_1516_1718);
    let racks = |index: PartitionIndex| match index.get() {
        0 => vec!["b", "a"],
        1 => vec![],
        _last => vec!["ü-1"],
    };
    let orders = topic_hash(&topic("orders", orders, 3), racks);
    let other = topic_hash(&topic("t", Uuid::ONE, 1), |_| Vec::new());
    assert_eq!([orders, other], [-7_728_924_572_348_858_026, 2_691_076_892_010_405_785]);
    assert_eq!(topics_hash([orders, other].into_iter()), -387_067_652_710_676_986);
    assert_eq!(topics_hash([other].into_iter()), 7_015_004_935_473_188_851);
    assert_eq!(topics_hash(std::iter::empty()), 0);
}
