//! Consumer configuration and record types.

use crate::admin::GroupOffset;
use crate::assignor::Assignor;
use bytes::Bytes;
use keld_record::{Header, TimestampType};
use keld_types::{GroupId, IsolationLevel, LeaderEpoch, Offset, TopicPartition};
use std::time::Duration;

/// `auto.offset.reset`: where to start if there is no committed offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OffsetReset {
    /// Start at the log start offset.
    Earliest,
    /// Start at the end of the log. The default.
    #[default]
    Latest,
    /// The consumer does not reset its position automatically, and fails with
    /// [`ClientError::NoOffset`](crate::ClientError::NoOffset) instead.
    None,
}

/// `group.protocol`: how a consumer group divides partitions among its members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// One member computes the assignment, and every member takes part in each rebalance. Works
    /// with every broker. The default.
    #[default]
    Classic,
    /// The broker computes the assignment, and a rebalance pauses only the partitions that move
    /// (KIP-848). Requires Keld, or Kafka 4.0 or later.
    Consumer,
}

/// Settings of a consumer, with Kafka's defaults.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// `group.id`. Without it the consumer can only use [`assign`](crate::Consumer::assign) and
    /// cannot commit. Default: none.
    pub group: Option<GroupId>,
    /// `group.instance.id`: enables static membership. Default: none.
    pub instance_id: Option<String>,
    /// `partition.assignment.strategy`, in order of preference. Default: range, cooperative-sticky.
    pub assignors: Vec<Assignor>,
    /// A tag that is appended to the assignor names when the consumer joins its group, so that the
    /// group rejects members with a different tag. Default: none.
    pub kin: Option<String>,
    /// `enable.auto.commit`: commit positions periodically during `poll`. Default: `true`.
    pub auto_commit: bool,
    /// `auto.commit.interval.ms`: the time between automatic commits. Default: 5 s.
    pub auto_commit_interval: Duration,
    /// `auto.offset.reset`: where to start without a committed offset. Default: latest.
    pub offset_reset: OffsetReset,
    /// `isolation.level`: whether uncommitted and aborted records are returned. Default:
    /// `read_uncommitted`.
    pub isolation: IsolationLevel,
    /// `session.timeout.ms`: the coordinator removes a member after this long without a heartbeat.
    /// Default: 45 s.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`: the time between heartbeats to the group coordinator. Must be less
    /// than `session_timeout`. Default: 3 s.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: the consumer leaves the group after this long without a poll.
    /// Default: 5 minutes.
    pub poll_interval_max: Duration,
    /// `max.poll.records`: the maximum number of records per poll. Default: 500.
    pub poll_records_max: usize,
    /// `fetch.min.bytes`: the broker waits for this many bytes before it responds. Default: 1.
    pub fetch_bytes_min: i32,
    /// `fetch.max.bytes`: the size limit of a fetch response, in bytes. Default: 50 MiB.
    pub fetch_bytes_max: i32,
    /// `max.partition.fetch.bytes`: the fetch size limit per partition, in bytes. Default: 1 MiB.
    pub partition_fetch_bytes_max: i32,
    /// `fetch.max.wait.ms`: how long the broker waits for `fetch_bytes_min`. Default: 500 ms.
    pub fetch_wait_max: Duration,
    /// `allow.auto.create.topics`: subscribing may create missing topics. Default: `true`.
    pub create_topics: bool,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            group: None,
            instance_id: None,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            kin: None,
            auto_commit: true,
            auto_commit_interval: Duration::from_secs(5),
            offset_reset: OffsetReset::Latest,
            isolation: IsolationLevel::ReadUncommitted,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            poll_interval_max: Duration::from_secs(300),
            poll_records_max: 500,
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 << 20,
            partition_fetch_bytes_max: 1 << 20,
            fetch_wait_max: Duration::from_millis(500),
            create_topics: true,
        }
    }
}

/// A consumed record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerRecord {
    /// The topic and partition of the record.
    pub partition: TopicPartition,
    /// The record's offset.
    pub offset: Offset,
    /// The leader epoch in which the record was written.
    pub leader_epoch: LeaderEpoch,
    /// The record's timestamp in milliseconds since the Unix epoch, or −1 if it has none.
    pub timestamp: i64,
    /// Whether the producer (`CreateTime`) or the broker (`LogAppendTime`) set the timestamp.
    pub timestamp_type: TimestampType,
    /// The record key.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The record headers.
    pub headers: Vec<Header>,
}

/// An offset to commit, with application metadata. A [`GroupOffset`] also names the leader epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// An arbitrary string stored with the offset.
    pub metadata: String,
}

impl From<OffsetAndMetadata> for GroupOffset {
    fn from(commit: OffsetAndMetadata) -> Self {
        Self::new(commit.offset, commit.metadata)
    }
}

/// A consumer's group identity, which the coordinator checks when a transaction commits offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GroupMetadata {
    /// The ID of the consumer's group (`group.id`).
    pub group: GroupId,
    /// The group generation or member epoch. −1 if the consumer is not a group member.
    pub generation: i32,
    /// The member ID. Empty if the consumer is not a group member.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
}

impl GroupMetadata {
    /// Creates the metadata of a consumer with manually assigned partitions. The coordinator does
    /// not fence such consumers.
    pub fn standalone(group: GroupId) -> Self {
        Self { group, generation: -1, member_id: String::new(), instance_id: None }
    }
}

/// A change to the consumer's assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebalanceEvent {
    /// These partitions were added to the assignment.
    Assigned(Vec<TopicPartition>),
    /// These partitions were revoked. With auto-commit, their positions were committed first.
    Revoked(Vec<TopicPartition>),
    /// These partitions were lost without a revocation. Another member may already own them.
    Lost(Vec<TopicPartition>),
}
