//! Settings and records of a share consumer.

use crate::consumer::ConsumerRecord;
use keld_types::{BrokerId, GroupId, TopicIdPartition};
use std::time::Duration;

/// What became of a record (KIP-932, KIP-1222).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// It was handled.
    Accept,
    /// Somebody is to have it again.
    Release,
    /// Nobody is to have it again.
    Reject,
    /// It is being handled: it stays with this consumer for another `share.record.lock.duration.ms`.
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
    /// `group.id`.
    pub group: GroupId,
    /// `client.rack`.
    pub rack: Option<String>,
    /// `share.acknowledgement.mode`: what nothing was said of is accepted by the next poll or commit.
    /// Else it stays with this consumer until its lock ends.
    pub accepts_by_itself: bool,
    /// `share.acquire.mode=record_limit`: not one record more than `poll_records_max`. Else batches of
    /// the log are given whole, which is cheaper.
    pub is_strict: bool,
    /// `max.poll.records`, about.
    pub poll_records_max: i32,
    /// `fetch.min.bytes`.
    pub fetch_bytes_min: i32,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: i32,
    /// `fetch.max.wait.ms`.
    pub fetch_wait_max: Duration,
}

impl ShareConsumerConfig {
    /// The defaults for a group.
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

/// A record that is this consumer's for a while.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumerRecord,
    /// How often it was delivered, with this time.
    pub deliveries: i16,
    /// Who gave it.
    pub(super) broker: BrokerId,
    pub(super) place: TopicIdPartition,
}
