//! Appends a shard's records to its partition as one batch.

use crate::common::error_codes::error_code;
use keld_coordinator::CoordinatorRecord;
use keld_record::{BatchBuilder, BuildError, Compression, HEADER_LENGTH, RecordBatch};
use keld_replication::{Append, Appended, Partition, PartitionError};
use keld_types::{ErrorCode, LeaderEpoch, RequiredAcks};
use std::sync::Arc;

/// The most bytes that a batch needs for a coordinator record besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 23;

/// The error code and reason for a failed append to a coordinator's internal topic.
#[derive(Debug)]
pub(super) struct AppendFailure {
    pub(super) code: ErrorCode,
    pub(super) reason: String,
}

/// Appends coordinator records to `partition` atomically, as one batch.
pub(super) fn append(
    partition: &Arc<Partition>,
    leader_epoch: LeaderEpoch,
    records: &[CoordinatorRecord],
    wall_ms: i64,
    compression: Compression,
) -> Result<Appended, AppendFailure> {
    let batch = batch(BatchBuilder::new(compression), records, wall_ms)?;
    let append = Append {
        batch: &batch,
        origin: keld_record::AppendOrigin::Coordinator,
        acks: RequiredAcks::AllInSync,
        leader_epoch: Some(leader_epoch),
        must_begin_at_zero: false,
    };
    let appended = partition.append(&append)?;
    partition.prepare_roll();
    Ok(appended)
}

impl From<PartitionError> for AppendFailure {
    fn from(error: PartitionError) -> Self {
        let code = match &error {
            // This shard's leader epoch is stale.
            PartitionError::FencedLeaderEpoch { .. }
            | PartitionError::UnknownLeaderEpoch { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            error => error_code(error),
        };
        Self { code, reason: error.to_string() }
    }
}

/// Adds the records to `builder` and finishes the batch.
pub(super) fn batch(
    builder: BatchBuilder,
    records: &[CoordinatorRecord],
    wall_ms: i64,
) -> Result<RecordBatch, AppendFailure> {
    let refused = |error: BuildError| AppendFailure {
        code: ErrorCode::RECORD_LIST_TOO_LARGE,
        reason: format!("cannot encode the records as a batch: {error}"),
    };
    let bytes: usize = records.iter().map(|record| RECORD_OVERHEAD_BYTES + record.length()).sum();
    let mut builder = builder.capacity(HEADER_LENGTH + bytes);
    for record in records {
        let value = record.value.as_deref();
        builder.append(wall_ms, Some(&record.key), value, &[]).map_err(refused)?;
    }
    builder.finish_batch().map_err(refused)
}

/// Converts a numeric compression codec id from the configuration to a `Compression`.
pub(crate) fn compression_of(codec: i32) -> Compression {
    match codec {
        1 => Compression::Gzip,
        2 => Compression::Snappy,
        3 => Compression::Lz4,
        4 => Compression::Zstd,
        _none => Compression::None,
    }
}
