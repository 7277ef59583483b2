//! Produce, Fetch and ListOffsets requests for `__remote_log_metadata`.
//!
//! They are ordinary client requests over inter-broker connections, so they carry the broker's
//! credentials and work with Apache Kafka leaders.

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use keld_record::{BatchBuilder, Compression, batches};
use keld_tiering::{METADATA_TOPIC, MetadataRecord};
use keld_types::{BrokerId, ErrorCode, Offset, PartitionIndex, TopicId};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::fetch_response::PartitionData;
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The size limit in bytes of a fetch from `__remote_log_metadata`. It is small because the records
/// are decoded and applied without yielding.
const FETCH_BYTES: i32 = 256 << 10;

/// The ListOffsets timestamp for the log start.
const EARLIEST: i64 = -2;

/// The ListOffsets timestamp for the high watermark.
const LATEST: i64 = -1;

/// A broker that leads partitions of `__remote_log_metadata`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct MetadataLeader {
    pub(super) topic_id: TopicId,
    pub(super) broker: BrokerId,
}

/// The records that a fetch returned for one partition.
#[derive(Debug)]
pub(super) struct FetchedRecords {
    pub(super) records: Vec<(Offset, MetadataRecord)>,
    /// The offset after the last fetched batch, if there was one.
    pub(super) next_offset: Option<Offset>,
    pub(super) high_watermark: Offset,
}

pub(super) type PartitionResult = (PartitionIndex, Result<FetchedRecords, ErrorCode>);

pub(super) type ListedOffsets = BTreeMap<PartitionIndex, Result<Offset, ErrorCode>>;

#[derive(Debug)]
pub(super) struct MetadataClient {
    brokers: BrokerClient,
}

impl MetadataClient {
    pub(super) fn new(node_context: &Arc<NodeContext>, connections: usize) -> Self {
        Self { brokers: BrokerClient::new(Arc::clone(node_context), "tiering", connections) }
    }

    /// The value of `request.timeout.ms`.
    pub(super) fn timeout(&self) -> Duration {
        self.brokers.timeout()
    }

    /// Appends `records` as one batch, and returns the offset after it once it is committed.
    pub(super) async fn produce(
        &self,
        leader: MetadataLeader,
        partition: PartitionIndex,
        records: &[MetadataRecord],
        now_ms: i64,
    ) -> Result<Offset, ErrorCode> {
        let mut builder = BatchBuilder::new(Compression::None);
        for record in records {
            let appended = builder.append(now_ms, None, Some(&record.encode()), &[]);
            appended.map_err(|_| ErrorCode::MESSAGE_TOO_LARGE)?;
        }
        let count = i64::from(builder.record_count());
        let batch = builder.finish().map_err(|_| ErrorCode::MESSAGE_TOO_LARGE)?;
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: millis(self.timeout()),
            topic_data: vec![TopicProduceData {
                name: METADATA_TOPIC.into(),
                topic_id: leader.topic_id.uuid(),
                partition_data: vec![PartitionProduceData {
                    index: partition.get(),
                    records: Some(batch.into()),
                    ..PartitionProduceData::default()
                }],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let response = self.brokers.call(leader.broker, request).await?;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let result = results.next().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        checked(result.error_code).map(|()| Offset::new(result.base_offset) + count)
    }

    /// Fetches from each partition's position, waiting up to `wait` for a first record.
    pub(super) async fn fetch(
        &self,
        leader: MetadataLeader,
        positions: &[(PartitionIndex, Offset)],
        wait: Duration,
    ) -> Result<Vec<PartitionResult>, ErrorCode> {
        let partitions = positions.iter().map(|(partition, offset)| FetchPartition {
            partition: partition.get(),
            fetch_offset: offset.get(),
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        });
        let request = FetchRequest {
            max_wait_ms: millis(wait),
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            topics: vec![FetchTopic {
                topic: METADATA_TOPIC.into(),
                topic_id: leader.topic_id.uuid(),
                partitions: partitions.collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let response = self.brokers.call(leader.broker, request).await?;
        checked(response.error_code)?;
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let results: Vec<_> = partitions
            .map(|data| (PartitionIndex::new(data.partition_index), decode(&data)))
            .collect();
        // A throttled fetch has no partitions.
        if results.is_empty() { Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED) } else { Ok(results) }
    }

    pub(super) async fn log_start(
        &self,
        leader: MetadataLeader,
        partition: PartitionIndex,
    ) -> Result<Offset, ErrorCode> {
        let mut offsets = self.list_offsets(leader, &[partition], EARLIEST).await?;
        offsets.remove(&partition).unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
    }

    /// Returns for each partition an offset that is above all records committed so far.
    ///
    /// The high watermark in a Fetch response is no such offset: a new leader, or one that
    /// restarted, reports an old value until it has caught up. ListOffsets fails with
    /// `OFFSET_NOT_AVAILABLE` during that time (KIP-207).
    pub(super) async fn committed_ends(
        &self,
        leader: MetadataLeader,
        partitions: &[PartitionIndex],
    ) -> Result<ListedOffsets, ErrorCode> {
        self.list_offsets(leader, partitions, LATEST).await
    }

    /// The result has an entry for each of `partitions`.
    async fn list_offsets(
        &self,
        leader: MetadataLeader,
        partitions: &[PartitionIndex],
        timestamp: i64,
    ) -> Result<ListedOffsets, ErrorCode> {
        let query = |partition: &PartitionIndex| ListOffsetsPartition {
            partition_index: partition.get(),
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: METADATA_TOPIC.into(),
                partitions: partitions.iter().map(query).collect(),
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        let response = self.brokers.call(leader.broker, request).await?;
        let missing = Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        let mut offsets: ListedOffsets = partitions.iter().map(|index| (*index, missing)).collect();
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            if let Some(offset) = offsets.get_mut(&PartitionIndex::new(result.partition_index)) {
                *offset = checked(result.error_code).map(|()| Offset::new(result.offset));
            }
        }
        Ok(offsets)
    }
}

fn decode(data: &PartitionData) -> Result<FetchedRecords, ErrorCode> {
    checked(data.error_code)?;
    let high_watermark = Offset::new(data.high_watermark);
    let mut fetched = FetchedRecords { records: Vec::new(), next_offset: None, high_watermark };
    let bytes = data.records.as_ref().and_then(|records| records.to_bytes()).unwrap_or_default();
    for batch in batches(bytes) {
        let batch = match batch {
            Ok(batch) if batch.verify_crc().is_ok() => batch,
            // The last batch of a response can be cut off. A damaged one comes first next time.
            _ if fetched.next_offset.is_some() => break,
            _ => return Err(ErrorCode::CORRUPT_MESSAGE),
        };
        fetched.next_offset = Some(batch.header().next_offset());
        if batch.header().is_control() {
            continue;
        }
        for record in batch.records().map_err(|_| ErrorCode::CORRUPT_MESSAGE)? {
            let record = record.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            match MetadataRecord::decode(&record.value.unwrap_or_default()) {
                Ok(decoded) => fetched.records.push((record.offset, decoded)),
                // A stray record from a client must not stop tiered storage.
                Err(error) => tracing::warn!(
                    partition = data.partition_index, offset = %record.offset, %error,
                    "skipping an invalid record of __remote_log_metadata"
                ),
            }
        }
    }
    Ok(fetched)
}

fn checked(code: ErrorCode) -> Result<(), ErrorCode> {
    if code.is_none() { Ok(()) } else { Err(code) }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
