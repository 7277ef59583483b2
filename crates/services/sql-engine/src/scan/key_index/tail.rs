//! Fetches the records that an index lacks, with one request per leader for all partitions.
//!
//! The same request shows whether the caller may read the topic, and whether the index is still
//! valid. The client's readers cannot serve here: they hide the offsets of aborted transactions and
//! markers, without which a gap from compaction cannot be recognized.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use keld_client::wire::messages::FetchRequest;
use keld_client::wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_client::wire::messages::fetch_response::PartitionData;
use keld_client::wire::{Records, Str};
use keld_client::{BrokerId, Client, ClientError, ErrorCode, TopicMetadata};
use keld_record::{ControlRecord, EndTxnMarker, Record, RecordBatch, stored_batches};

/// The tagged field that asks a Keld broker for the topic's stamp, whose format the broker describes.
const STAMP_TAG: u32 = 27_503;

/// The last Fetch version that names the topic.
const FETCH_VERSION: i16 = 12;

const RESPONSE_BYTES_MAX: i32 = 4 << 20;
const PARTITION_BYTES_MAX: i32 = 1 << 20;

/// How far an index has read one partition.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub(super) next: i64,
    /// The leader epoch of the last batch, or −1. It shows the leader that its log was truncated.
    epoch: i32,
    /// The end of the partition when the index began. A gap above it may have had a tombstone for a
    /// row that the index has.
    first_end: i64,
}

/// One partition's part of a response.
pub(super) struct Tail {
    pub(super) start: i64,
    pub(super) stable_end: i64,
    pub(super) has_open_transaction: bool,
    bytes: Bytes,
    /// The first offset and the producer of each aborted transaction, the latest first.
    aborted: Vec<(i64, i64)>,
}

/// Why an index has not advanced.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// The index no longer describes the topic, and must be built again.
    Outdated,
    /// The topic cannot have an index now: it is gone or being erased, or its broker has no stamps.
    Unindexable,
    /// The caller's quota is used up for this long.
    Throttled(Duration),
    /// The caller's metadata is stale, or a broker is unavailable.
    Transient,
    /// The caller may not read the topic, or has met another error that a scan will report.
    Failed,
}

impl From<ClientError> for Obstacle {
    fn from(error: ClientError) -> Self {
        match error {
            _ if error.is_topic_denied() => Self::Failed,
            ClientError::Topic { .. } => Self::Unindexable,
            _ if error.is_retriable() => Self::Transient,
            _ => Self::Failed,
        }
    }
}

fn check(code: ErrorCode) -> Result<(), Obstacle> {
    match code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::OFFSET_OUT_OF_RANGE => Err(Obstacle::Outdated),
        _ if code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE => Err(Obstacle::Transient),
        _ => Err(Obstacle::Failed),
    }
}

/// Returns the stamp of `topic`, and the tail of each partition.
pub(super) async fn fetch(
    client: &Client,
    topic: &TopicMetadata,
    positions: &[Position],
) -> Result<(Bytes, Vec<Tail>), Obstacle> {
    let mut wanted: BTreeMap<BrokerId, Vec<FetchPartition>> = BTreeMap::new();
    for (partition, position) in topic.partitions.iter().zip(positions) {
        wanted.entry(partition.leader.ok_or(Obstacle::Transient)?).or_default().push(
            FetchPartition {
                partition: partition.index.get(),
                current_leader_epoch: partition.leader_epoch.get(),
                fetch_offset: position.next,
                last_fetched_epoch: position.epoch,
                partition_max_bytes: PARTITION_BYTES_MAX,
                ..FetchPartition::default()
            },
        );
    }
    let calls = wanted.into_iter().map(|(leader, partitions)| {
        let name = Str::from(topic.name.as_str());
        let mut request = FetchRequest {
            replica_id: -1,
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            isolation_level: 1,
            session_epoch: -1,
            topics: vec![FetchTopic { topic: name, partitions, ..FetchTopic::default() }],
            ..FetchRequest::default()
        };
        request.unknown_tagged_fields.insert(STAMP_TAG, Bytes::new());
        client.call_broker(leader, request, FETCH_VERSION, client.config().request_timeout)
    });
    let calls: Vec<_> = calls.collect();

    let mut stamps = BTreeSet::new();
    let mut tails = BTreeMap::new();
    for response in try_join_all(calls).await? {
        check(response.error_code)?;
        if response.responses.is_empty() && response.throttle_time_ms > 0 {
            let throttle_ms = response.throttle_time_ms.unsigned_abs().into();
            return Err(Obstacle::Throttled(Duration::from_millis(throttle_ms)));
        }
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            tails.insert(data.partition_index, Tail::of(data)?);
        }
        let stamp = response.unknown_tagged_fields.get(STAMP_TAG);
        stamps.insert(stamp.ok_or(Obstacle::Unindexable)?.clone());
    }

    // The brokers learn of a change at different times, and the caller's metadata may lack it.
    let partitions = u32::try_from(topic.partitions.len()).unwrap_or(0).to_be_bytes();
    let expected = [&topic.id.uuid().as_bytes()[..], &partitions].concat();
    match stamps.pop_first() {
        Some(stamp)
            if stamps.is_empty()
                && stamp.starts_with(&expected)
                && tails.len() == positions.len() =>
        {
            Ok((stamp, tails.into_values().collect()))
        }
        _ => Err(Obstacle::Transient),
    }
}

impl Position {
    pub(super) fn new(start: i64, end: i64) -> Self {
        Self { next: start, epoch: -1, first_end: end }
    }

    /// Passes offsets up to `next` that have no record.
    pub(super) fn skip_to(&mut self, next: i64) -> Result<(), Obstacle> {
        if next > self.next.max(self.first_end) {
            return Err(Obstacle::Outdated);
        }
        self.next = self.next.max(next);
        Ok(())
    }
}

impl Tail {
    fn of(data: PartitionData) -> Result<Self, Obstacle> {
        check(data.error_code)?;
        if data.diverging_epoch.end_offset >= 0 {
            return Err(Obstacle::Outdated);
        }

        let aborted = data.aborted_transactions.iter().flatten();
        let mut aborted: Vec<_> = aborted.map(|it| (it.first_offset, it.producer_id)).collect();
        aborted.sort_unstable_by(|one, other| other.cmp(one));
        Ok(Self {
            start: data.log_start_offset,
            stable_end: data.last_stable_offset,
            has_open_transaction: data.last_stable_offset < data.high_watermark,
            bytes: data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default(),
            aborted,
        })
    }

    /// The batches below `end`, each with whether its records are committed.
    pub(super) fn batches(mut self, end: i64) -> Result<Vec<(RecordBatch, bool)>, Obstacle> {
        let mut aborting = BTreeSet::new();
        let mut batches = Vec::new();
        for batch in stored_batches(self.bytes) {
            let batch = batch.map_err(|_| Obstacle::Failed)?;
            let header = batch.header();
            if header.base_offset.get() >= end {
                break;
            }
            batch.verify_crc().map_err(|_| Obstacle::Failed)?;

            while let Some((_, producer)) =
                self.aborted.pop_if(|(first, _)| *first <= header.last_offset().get())
            {
                aborting.insert(producer);
            }
            let producer = header.producer_id.get();
            if header.is_control() && is_abort(&batch) {
                aborting.remove(&producer);
            }
            let is_hidden =
                header.is_control() || header.is_transactional() && aborting.contains(&producer);
            batches.push((batch, !is_hidden));
        }
        Ok(batches)
    }
}

fn is_abort(batch: &RecordBatch) -> bool {
    let marker = || {
        let control = ControlRecord::from_record(&batch.records().ok()?.next()?.ok()?).ok()?;
        EndTxnMarker::from_control_record(&control).ok()?
    };
    marker().is_some_and(|marker| !marker.committed)
}

/// Returns the records of `batch` from `position` on, and the position after them.
pub(super) fn records(
    batch: &RecordBatch,
    is_committed: bool,
    position: &Position,
) -> Result<(Vec<Record>, Position), Obstacle> {
    let header = batch.header();
    let mut after = position.clone();
    after.skip_to(header.base_offset.get())?;

    let mut records = Vec::new();
    if is_committed {
        for record in batch.records().map_err(|_| Obstacle::Failed)? {
            let record = record.map_err(|_| Obstacle::Failed)?;
            if record.offset.get() >= position.next {
                after.skip_to(record.offset.get())?;
                after.next += 1;
                records.push(record);
            }
        }
        after.skip_to(header.next_offset().get())?;
    }
    after.next = after.next.max(header.next_offset().get());
    after.epoch = header.partition_leader_epoch.get();
    Ok((records, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gap_among_the_first_records_keeps_the_index_valid() {
        let mut position = Position::new(2, 10);
        assert!(position.skip_to(7).is_ok() && position.skip_to(10).is_ok());
        assert!(matches!(position.skip_to(11), Err(Obstacle::Outdated)));

        position.next = 20;
        assert!(position.skip_to(15).is_ok() && position.skip_to(20).is_ok());
        assert!(matches!(position.skip_to(21), Err(Obstacle::Outdated)));
    }
}
