//! Maps partition errors to Kafka error codes.

use keld_log::AppendError;
use keld_metadata::ClusterImage;
use keld_record::{RecordError, ValidateError};
use keld_replication::PartitionError;
use keld_types::{ErrorCode, PartitionIndex, TopicName};

/// Kafka's generic message for `INVALID_REQUEST`.
pub(crate) const INVALID_REQUEST: &str = "This most likely occurs because of a request being malformed by the client library or the message was sent to an incompatible broker. See the broker logs for more details.";

/// The error code for a partition error.
pub(crate) fn error_code(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::NotLeader { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        PartitionError::FencedLeaderEpoch { .. } => ErrorCode::FENCED_LEADER_EPOCH,
        PartitionError::UnknownLeaderEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
        PartitionError::Deleted { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        PartitionError::Offline { .. } => ErrorCode::KAFKA_STORAGE_ERROR,
        PartitionError::NotEnoughReplicas { .. } | PartitionError::StoreStalled { .. } => {
            ErrorCode::NOT_ENOUGH_REPLICAS
        }
        PartitionError::NotEnoughReplicasAfterAppend { .. } => {
            ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        }
        PartitionError::UnknownReplica { names_epoch: true, .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
        PartitionError::UnknownReplica { .. } | PartitionError::StaleReplica { .. } => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        PartitionError::RefusedAnswer { .. } => ErrorCode::UNKNOWN_SERVER_ERROR,
        PartitionError::OffsetNotAvailable { .. } | PartitionError::BeingErased { .. } => {
            ErrorCode::OFFSET_NOT_AVAILABLE
        }
        PartitionError::InvalidOffset { .. } | PartitionError::EndsElsewhere { .. } => {
            ErrorCode::OFFSET_OUT_OF_RANGE
        }
        PartitionError::NotDeletable { .. }
        | PartitionError::Mirror { .. }
        | PartitionError::WriteFenced { .. } => ErrorCode::POLICY_VIOLATION,
        PartitionError::Invalid(error) => validate_code(error),
        PartitionError::Append(error) => append_code(error),
        PartitionError::Log(error) => error.error_code(),
    }
}

/// The error code for a Produce response.
///
/// A producer names no leader epoch, so a fenced one is this broker's own, which changed while the
/// batch was validated. librdkafka would fail the batch for good at `FENCED_LEADER_EPOCH`.
pub(crate) fn produce_error_code(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::FencedLeaderEpoch { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        other => error_code(other),
    }
}

/// The error code for an invalid batch.
pub(crate) fn validate_code(error: &ValidateError) -> ErrorCode {
    match error {
        ValidateError::Corrupt { .. } => ErrorCode::CORRUPT_MESSAGE,
        ValidateError::InvalidBatch { .. }
        | ValidateError::RecordTooLarge { .. }
        | ValidateError::InvalidRecords { .. } => ErrorCode::INVALID_RECORD,
        ValidateError::UnsupportedCompression { .. } => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
        ValidateError::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
        ValidateError::InvalidTimestamps { .. } => ErrorCode::INVALID_TIMESTAMP,
        ValidateError::Undecodable(
            RecordError::UnknownCompression { .. } | RecordError::Decompress { .. },
        )
        | ValidateError::Rewrite(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
        ValidateError::Undecodable(_) => ErrorCode::INVALID_RECORD,
    }
}

fn append_code(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Invalid(error) => validate_code(error),
        AppendError::LargerThanSegment { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
        AppendError::InvalidTxnState { .. } => ErrorCode::INVALID_TXN_STATE,
        AppendError::TransactionCoordinatorFenced { .. } => {
            ErrorCode::TRANSACTION_COORDINATOR_FENCED
        }
        AppendError::UnexpectedOffset { .. } => ErrorCode::UNKNOWN_SERVER_ERROR,
        AppendError::Corrupt { .. } => ErrorCode::CORRUPT_MESSAGE,
        AppendError::StaleLeaderEpoch { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        AppendError::Log(error) => error.error_code(),
    }
}

/// Chooses the error code for a request to a partition that has no replica on this broker. The code
/// says either that this broker is not the leader or that the partition is unknown.
pub(crate) fn missing_partition_code(
    image: &ClusterImage,
    topic: &str,
    partition: PartitionIndex,
) -> ErrorCode {
    if image.partition_of(&TopicName::new(topic), partition).is_some() {
        ErrorCode::NOT_LEADER_OR_FOLLOWER
    } else {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    }
}

#[cfg(test)]
mod tests {
    use keld_types::{LeaderEpoch, TopicPartition};

    use super::*;

    #[test]
    fn a_producer_can_retry_after_a_leader_change_during_its_append() {
        let error = PartitionError::FencedLeaderEpoch {
            partition: TopicPartition::new(TopicName::new("orders"), PartitionIndex::new(0)),
            found: LeaderEpoch::new(1),
            current: LeaderEpoch::new(2),
        };
        assert_eq!(produce_error_code(&error), ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(error_code(&error), ErrorCode::FENCED_LEADER_EPOCH);
    }
}
