//! Share consumer configuration and record types.

use crate::consumer::ConsumerRecord;
use keld_types::{BrokerId, GroupId, TopicIdPartition};
use std::time::Duration;

/// How a share consumer acknowledges a record (KIP-932, KIP-1222).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// The record was processed successfully.
    Accept,
    /// The record is released for redelivery.
    Release,
    /// The record cannot be processed and is not redelivered.
    Reject,
    /// Processing continues: extend the record's lock by `share.record.lock.duration.ms`.
    Renew,
}

impl AcknowledgeType {
    pub(super) const fn id(self) -> i8 {
        match self {
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
            Self::Renew => 4,
        }
    }
}

/// Settings of a share consumer, with Kafka's defaults.
#[derive(Clone, Debug)]
pub struct ShareConsumerConfig {
    /// The ID of the share group (`group.id`).
    pub group: GroupId,
    /// `client.rack`: the consumer's rack, which the broker's assignor may use. Default: none.
    pub rack: Option<String>,
    /// If `true` (`share.acknowledgement.mode=implicit`), the next poll or commit accepts all
    /// unacknowledged records. If `false`, those records stay locked until their locks expire.
    /// Default: `true`.
    pub accepts_by_itself: bool,
    /// `share.acquire.mode=record_limit`: never acquire more than `poll_records_max` records. If
    /// `false`, whole batches are acquired, which is cheaper. Default: `false`.
    pub is_strict: bool,
    /// `max.poll.records`: the number of records to acquire per fetch. Unless `is_strict` is set,
    /// the broker may exceed it to acquire whole batches. Default: 500.
    pub poll_records_max: i32,
    /// `fetch.min.bytes`: the broker waits for this many bytes before it responds. Default: 1.
    pub fetch_bytes_min: i32,
    /// `fetch.max.bytes`: the size limit of a fetch response, in bytes. Default: 50 MiB.
    pub fetch_bytes_max: i32,
    /// `fetch.max.wait.ms`: how long the broker waits for `fetch_bytes_min`. Default: 500 ms.
    pub fetch_wait_max: Duration,
}

impl ShareConsumerConfig {
    /// Creates the default configuration for `group`.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            rack: None,
            accepts_by_itself: true,
            is_strict: false,
            poll_records_max: 500,
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 << 20,
            fetch_wait_max: Duration::from_millis(500),
        }
    }
}

/// A record acquired by a share consumer, locked to it until acknowledged or timed out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The consumed record.
    pub record: ConsumerRecord,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
    /// The broker whose share session holds the record's lock.
    pub(super) broker: BrokerId,
    pub(super) place: TopicIdPartition,
}
