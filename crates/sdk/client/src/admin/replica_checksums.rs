//! Reads batch checksums from individual replicas, to verify that they match.

use super::{Admin, ApiResult};
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use keld_record::BatchHeader;
use keld_types::{BrokerId, Offset, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::FetchRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::{Records, Str};
use std::collections::BTreeMap;
use std::time::Duration;

/// The last Fetch version that uses topic names instead of IDs.
const VERSION: i16 = 12;

/// The maximum size of a Fetch response, in bytes. The broker still returns a single record batch
/// that is larger.
const RESPONSE_BYTES_MAX: i32 = 50 << 20;

/// The last offset and checksum of a record batch in a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredBatch {
    /// The offset of the batch's last record.
    pub last_offset: Offset,
    /// The batch's CRC.
    pub crc: u32,
}

/// The offsets and checksums of consecutive record batches that were read from one replica of a
/// partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaPart {
    /// The last offset and checksum of each complete record batch that was read. The first batch
    /// contains or follows the requested offset.
    pub batches: Vec<StoredBatch>,
    /// The replica's high watermark.
    pub high_watermark: Offset,
}

impl Admin {
    /// Reads record batch checksums from the replicas on `broker`, whether they are leaders or
    /// followers. `from` lists the partitions and the offset at which to start in each.
    ///
    /// `bytes_max` limits the bytes per partition, and the broker waits up to `wait` for data.
    pub async fn read_replicas(
        &self,
        broker: BrokerId,
        from: &BTreeMap<TopicPartition, Offset>,
        bytes_max: i32,
        wait: Duration,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<ReplicaPart>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
        for (partition, offset) in from {
            topics.entry(partition.topic.as_str()).or_default().push(FetchPartition {
                partition: partition.partition.get(),
                fetch_offset: offset.get(),
                partition_max_bytes: bytes_max,
                ..FetchPartition::default()
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| FetchTopic {
            topic: Str::from(name),
            partitions,
            ..FetchTopic::default()
        });
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: in_ms(wait),
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            session_epoch: -1,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        let timeout = self.client.config().request_timeout + wait;
        let mut response =
            self.client.call_broker(broker, request.clone(), VERSION, timeout).await?;

        // A replica outside the ISR refuses to wait at its end, but its lag must be reported.
        let is_refused =
            response.responses.iter().flat_map(|topic| &topic.partitions).any(|partition| {
                partition.error_code == keld_types::ErrorCode::NOT_LEADER_OR_FOLLOWER
            });
        if is_refused && !wait.is_zero() {
            keld_transport::timer::sleep(
                &*self.client.env().clock,
                self.client.config().retry_backoff,
            )
            .await;
            let request = FetchRequest { max_wait_ms: 0, ..request };
            response = self.client.call_broker(broker, request, VERSION, timeout).await?;
        }

        let mut parts = BTreeMap::new();
        for topic in response.responses {
            for data in topic.partitions {
                let name = TopicName::new(topic.topic.as_str());
                let place = TopicPartition::new(name, PartitionIndex::new(data.partition_index));
                let bytes = data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default();
                let part = ApiError::check(data.error_code, None).map(|()| ReplicaPart {
                    batches: batches(&bytes),
                    high_watermark: Offset::new(data.high_watermark),
                });
                parts.insert(place, part);
            }
        }
        Ok(parts)
    }
}

/// Returns the last offset and CRC of each complete record batch in `bytes`. A truncated last batch
/// is skipped, because the next fetch returns it.
fn batches(mut bytes: &[u8]) -> Vec<StoredBatch> {
    let mut batches = Vec::new();
    while let Ok(header) = BatchHeader::parse_stored(bytes) {
        let Some(rest) = bytes.get(header.size()..) else { break };
        batches.push(StoredBatch { last_offset: header.last_offset(), crc: header.crc });
        bytes = rest;
    }
    batches
}
