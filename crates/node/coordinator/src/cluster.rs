//! What the metadata of the cluster says that groups go by: topics, and options of groups.

use keld_types::{LeaderEpoch, PartitionIndex, TopicId, TopicName};
use std::fmt::Debug;
use twox_hash::XxHash3_64;

/// A topic as a group has to know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// How many partitions it has, counted from 0.
    pub partitions: i32,
}

/// The options of one group, its own and those of the broker; a share group's begin with `share`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupSettings {
    /// `consumer.session.timeout.ms`: a member that is silent for longer is removed.
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`: how often members are told to report.
    pub heartbeat_interval_ms: i32,
    /// `consumer.assignment.interval.ms`: the shortest time between two assignments.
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

/// The options of one streams group, its own and those of the broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsSettings {
    /// `streams.session.timeout.ms`: a member that is silent for longer is removed.
    pub session_timeout_ms: i32,
    /// `streams.heartbeat.interval.ms`: how often members are told to report.
    pub heartbeat_interval_ms: i32,
    /// `streams.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: i32,
    /// `streams.initial.rebalance.delay.ms`: how long the first assignment waits for more members.
    pub initial_delay_ms: i32,
    /// `streams.num.standby.replicas`: spare copies of each task's state.
    pub standby_replicas: usize,
    /// `streams.task.offset.interval.ms`: how often members are to tell how far their copies are.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`: records that a copy may be behind to be as good as the state.
    pub acceptable_recovery_lag: i64,
    /// `group.streams.max.size`: members of one group.
    pub size_max: usize,
    /// `streams.rack.aware.assignment.tags`: members are to have these.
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

/// One state of the cluster's metadata.
pub trait Cluster: Debug + Send + Sync {
    /// The offset of the metadata as of which topics last came, went, grew, or moved to other racks.
    fn topics_version(&self) -> i64;

    /// A topic by name.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// A topic by id.
    fn topic_by_id(&self, id: TopicId) -> Option<Topic>;

    /// The [`topic_hash`] of a topic.
    fn topic_hash(&self, name: &str) -> Option<i64>;

    /// Shows the name of every topic.
    fn see_topics(&self, see: &mut dyn FnMut(&TopicName));

    /// The options of a consumer group.
    fn settings(&self, group: &str) -> GroupSettings;

    /// The options of a share group.
    fn share_settings(&self, group: &str) -> GroupSettings;

    /// The options of a streams group.
    fn streams_settings(&self, group: &str) -> StreamsSettings;

    /// The topic's `keld.mirror.epoch` while a cluster link mirrors it.
    fn mirror_epoch(&self, _topic: &TopicName) -> Option<LeaderEpoch> {
        None
    }
}

/// Before anything is known.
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

/// Kafka's hash of what an assignment goes by: the topic, its partitions, and the racks of each
/// partition's replicas.
///
/// ```text
/// 0: int8, topic id: 2 × int64, name: text, partitions: int32,
/// for each partition: index: int32, for each rack in order: length: int32, rack: text
/// ```
///
/// Numbers are little-endian; a text is its UTF-16 units, then how many they are.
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
        // As Java orders strings.
        racks.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        for rack in racks {
            bytes.extend(utf16_length(rack).to_le_bytes());
            put_text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes).cast_signed()
}

/// Kafka's hash of several topics, from those of each in the order of their names; 0 for none.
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

/// Values that Kafka 4.3.1 computed (`Utils.computeTopicHash`, `computeGroupHash`).
#[cfg(test)]
#[test]
fn hashes_are_kafkas() {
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
