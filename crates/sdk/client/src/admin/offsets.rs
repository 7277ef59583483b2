//! Admin calls for listing offsets and deleting records.

use super::{Admin, ApiResult};
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use keld_transport::timer;
use keld_types::{
    BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName,
    TopicPartition,
};
use keld_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::messages::{DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use keld_wire::{Message, Str};
use std::collections::{BTreeMap, BTreeSet};

/// Selects the offset to look up in a partition. Each variant lists its ListOffsets timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// The log start offset (ListOffsets timestamp −2).
    Earliest,
    /// The high watermark, or the last stable offset with `read_committed` (ListOffsets timestamp
    /// −1).
    Latest,
    /// The offset of the record with the largest timestamp (ListOffsets timestamp −3).
    MaxTimestamp,
    /// With tiered storage, the first offset that is on the leader's own disk (ListOffsets
    /// timestamp −4).
    EarliestLocal,
    /// The highest offset in remote storage (ListOffsets timestamp −5).
    LatestTiered,
    /// The first offset that is not yet in remote storage (ListOffsets timestamp −6).
    EarliestPendingUpload,
    /// The offset of the first record whose timestamp is at or after the given time, in Unix
    /// milliseconds.
    Timestamp(i64),
}

impl OffsetSpec {
    /// Returns the `timestamp` value that asks for this offset in a ListOffsets request, such as −2
    /// for the earliest offset.
    pub const fn timestamp(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest => -1,
            Self::MaxTimestamp => -3,
            Self::EarliestLocal => -4,
            Self::LatestTiered => -5,
            Self::EarliestPendingUpload => -6,
            Self::Timestamp(timestamp) => timestamp,
        }
    }
}

/// The replica ID of a consumer in ListOffsets.
const CONSUMER: i32 = -1;

/// The replica ID of a debugging tool, which also sees the records above the high watermark.
const DEBUGGING: i32 = -2;

/// The result of an offset lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedOffset {
    /// The offset that ListOffsets found, or −1 if no record matches the query.
    pub offset: Offset,
    /// The record's timestamp in Unix milliseconds, or −1.
    pub timestamp: i64,
    /// The leader epoch of the offset, or −1.
    pub leader_epoch: LeaderEpoch,
}

impl Admin {
    /// Looks up offsets on the partition leaders.
    pub async fn list_offsets(
        &self,
        wanted: &BTreeMap<TopicPartition, OffsetSpec>,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<ListedOffset>>, ClientError> {
        let list = |leader, part| self.list_offsets_at(leader, part, isolation, CONSUMER);
        self.at_leaders(wanted, list).await
    }

    /// Looks up the offset that the next record of each partition gets. It is above the high
    /// watermark while records are written but not yet replicated or synced.
    pub async fn log_end_offsets(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<ListedOffset>>, ClientError> {
        let wanted = partitions.into_iter().map(|it| (it, OffsetSpec::Latest)).collect();
        let isolation = IsolationLevel::ReadUncommitted;
        let list = |leader, part| self.list_offsets_at(leader, part, isolation, DEBUGGING);
        self.at_leaders(&wanted, list).await
    }

    fn list_offsets_at(
        &self,
        leader: BrokerId,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
        isolation: IsolationLevel,
        replica_id: i32,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, ApiResult<ListedOffset>>, ClientError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
            for (partition, spec) in &wanted {
                topics.entry(partition.topic.as_str()).or_default().push(ListOffsetsPartition {
                    partition_index: partition.partition.get(),
                    timestamp: spec.timestamp(),
                    ..ListOffsetsPartition::default()
                });
            }
            let request = ListOffsetsRequest {
                replica_id,
                isolation_level: match isolation {
                    IsolationLevel::ReadUncommitted => 0,
                    IsolationLevel::ReadCommitted => 1,
                },
                topics: topics
                    .into_iter()
                    .map(|(name, partitions)| ListOffsetsTopic {
                        name: Str::from(name),
                        partitions,
                        ..ListOffsetsTopic::default()
                    })
                    .collect(),
                timeout_ms: self.timeout_ms(),
                ..ListOffsetsRequest::default()
            };
            let timeout = self.client.config().request_timeout;
            let version_max = ListOffsetsRequest::LATEST_STABLE_VERSION;
            let response = self.client.call_broker(leader, request, version_max, timeout).await?;
            let mut listed = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let name = TopicName::new(topic.name.as_str());
                    let index = PartitionIndex::new(partition.partition_index);
                    let offset =
                        ApiError::check(partition.error_code, None).map(|()| ListedOffset {
                            offset: Offset::new(partition.offset),
                            timestamp: partition.timestamp,
                            leader_epoch: LeaderEpoch::new(partition.leader_epoch),
                        });
                    listed.insert(TopicPartition::new(name, index), offset);
                }
            }
            Ok(listed)
        })
    }

    /// Looks up the offset at which the given leader epoch and all earlier ones end in each
    /// partition. It is −1 if the leader does not know.
    pub async fn epoch_end_offsets(
        &self,
        epochs: &BTreeMap<TopicPartition, LeaderEpoch>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<Offset>>, ClientError> {
        self.at_leaders(epochs, |leader, part| self.epoch_end_offsets_at(leader, part)).await
    }

    fn epoch_end_offsets_at(
        &self,
        leader: BrokerId,
        epochs: BTreeMap<TopicPartition, LeaderEpoch>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, ApiResult<Offset>>, ClientError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<&str, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
            for (partition, epoch) in &epochs {
                topics.entry(partition.topic.as_str()).or_default().push(
                    OffsetForLeaderPartition {
                        partition: partition.partition.get(),
                        leader_epoch: epoch.get(),
                        ..OffsetForLeaderPartition::default()
                    },
                );
            }
            let topics = topics.into_iter().map(|(name, partitions)| OffsetForLeaderTopic {
                topic: Str::from(name),
                partitions,
                ..OffsetForLeaderTopic::default()
            });
            let request = OffsetForLeaderEpochRequest {
                replica_id: CONSUMER,
                topics: topics.collect(),
                ..OffsetForLeaderEpochRequest::default()
            };
            let timeout = self.client.config().request_timeout;
            let response = self.client.call_broker(leader, request, i16::MAX, timeout).await?;
            let mut ends = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let name = TopicName::new(topic.topic.as_str());
                    let end = ApiError::check(partition.error_code, None)
                        .map(|()| Offset::new(partition.end_offset));
                    ends.insert(
                        TopicPartition::new(name, PartitionIndex::new(partition.partition)),
                        end,
                    );
                }
            }
            Ok(ends)
        })
    }

    /// Deletes each partition's records below the given offset, or all its records if the offset is
    /// −1. Returns the new log start offsets.
    pub async fn delete_records(
        &self,
        before: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<Offset>>, ClientError> {
        self.at_leaders(before, |leader, part| self.delete_records_at(leader, part)).await
    }

    fn delete_records_at(
        &self,
        leader: BrokerId,
        before: BTreeMap<TopicPartition, Offset>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, ApiResult<Offset>>, ClientError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<&str, Vec<DeleteRecordsPartition>> = BTreeMap::new();
            for (partition, offset) in &before {
                topics.entry(partition.topic.as_str()).or_default().push(DeleteRecordsPartition {
                    partition_index: partition.partition.get(),
                    offset: offset.get(),
                    ..DeleteRecordsPartition::default()
                });
            }
            let request = DeleteRecordsRequest {
                topics: topics
                    .into_iter()
                    .map(|(name, partitions)| DeleteRecordsTopic {
                        name: Str::from(name),
                        partitions,
                        ..DeleteRecordsTopic::default()
                    })
                    .collect(),
                timeout_ms: self.timeout_ms(),
                ..DeleteRecordsRequest::default()
            };
            let timeout = self.client.config().api_timeout;
            let version_max = DeleteRecordsRequest::LATEST_STABLE_VERSION;
            let response = self.client.call_broker(leader, request, version_max, timeout).await?;
            let mut deleted = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let name = TopicName::new(topic.name.as_str());
                    let index = PartitionIndex::new(partition.partition_index);
                    let low = ApiError::check(partition.error_code, None)
                        .map(|()| Offset::new(partition.low_watermark));
                    deleted.insert(TopicPartition::new(name, index), low);
                }
            }
            Ok(deleted)
        })
    }

    /// Groups partitions by their leader and runs `call` to send a request to each leader.
    /// Partitions whose leader has moved or is unknown are retried after a metadata refresh.
    pub(super) async fn at_leaders<W, T, F>(
        &self,
        wanted: &BTreeMap<TopicPartition, W>,
        call: impl Fn(BrokerId, BTreeMap<TopicPartition, W>) -> F,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<T>>, ClientError>
    where
        W: Clone,
        F: Future<Output = Result<BTreeMap<TopicPartition, ApiResult<T>>, ClientError>>,
    {
        let mut answers: BTreeMap<TopicPartition, ApiResult<T>> = BTreeMap::new();
        let clock = &*self.client.env().clock;
        let deadline = clock.monotonic() + self.client.config().api_timeout;
        let mut attempt = 0;
        let mut abandoned = BTreeSet::new();
        loop {
            let open: BTreeMap<TopicPartition, W> = wanted
                .iter()
                .filter(|(partition, _)| match answers.get(*partition) {
                    None => true,
                    Some(Ok(_)) => false,
                    Some(Err(error)) => {
                        is_leader_error(error.code) && !abandoned.contains(*partition)
                    }
                })
                .map(|(partition, what)| (partition.clone(), what.clone()))
                .collect();
            if open.is_empty() {
                return Ok(answers);
            }
            let is_late = clock.monotonic() >= deadline;
            if attempt > 0 {
                if is_late {
                    return Ok(answers);
                }
                attempt += 1;
                let pause = self.client.config().backoff(attempt);
                timer::sleep(clock, pause).await;
            } else {
                attempt = 1;
            }
            let names: BTreeSet<TopicName> = open.keys().map(|p| p.topic.clone()).collect();
            let metadata = self.client.refresh_topics(names, false).await?;
            let mut leaders: BTreeMap<BrokerId, BTreeMap<TopicPartition, W>> = BTreeMap::new();
            for (partition, what) in open {
                let found = metadata.partition(&partition.topic, partition.partition);
                let code = match (found, metadata.refused.get(&partition.topic)) {
                    (_, Some(error)) => error.code,
                    (None, None) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    (Some(found), None) => {
                        if self.client.stops_waiting_for(&partition, found.leader) {
                            abandoned.insert(partition.clone());
                        } else if let Some(leader) = found.leader {
                            leaders.entry(leader).or_default().insert(partition, what);
                            continue;
                        }
                        ErrorCode::LEADER_NOT_AVAILABLE
                    }
                };
                answers.insert(partition, Err(ApiError { code, message: None }));
            }
            // A concurrent refresh would have to copy the cache while the snapshot exists.
            drop(metadata);

            let calls = leaders.into_iter().map(|(leader, part)| call(leader, part));
            for answer in join_all(calls).await {
                match answer {
                    Ok(part) => answers.extend(part),
                    Err(error) if error.is_retriable() && !is_late => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
}

/// Whether `code` is a transient error about a partition's leader, after which the request is
/// retried. An unknown topic is not such an error.
fn is_leader_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::LEADER_NOT_AVAILABLE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::OFFSET_NOT_AVAILABLE
            | ErrorCode::KAFKA_STORAGE_ERROR
    )
}
