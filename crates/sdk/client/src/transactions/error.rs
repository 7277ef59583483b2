//! Errors of the transactional producer, classified by how to recover.

use crate::error::ClientError;
use keld_types::ErrorCode;

/// A failed call of a [`TransactionalProducer`](super::TransactionalProducer).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransactionError {
    /// A newer producer has taken the transactional ID, or the coordinator aborted the transaction
    /// after its timeout. Drop the producer. The open transaction is not committed.
    #[error("this producer was fenced: {0}")]
    Fenced(ClientError),
    /// The producer is unusable. Drop it and, if appropriate, create a new one.
    #[error("this producer failed permanently: {0}")]
    Fatal(ClientError),
    /// The transaction cannot be committed. Abort it, then begin the next one.
    #[error("the transaction must be aborted: {0}")]
    Abortable(ClientError),
    /// It is unknown whether the transactional producer's call took effect. Repeat the same call to
    /// find out.
    #[error("the outcome is unknown, so repeat the call: {0}")]
    Unanswered(ClientError),
    /// The call is not valid in the producer's current state, which is unchanged.
    #[error("{0}")]
    Misuse(String),
}

impl TransactionError {
    /// Returns the underlying client error, if there is one.
    pub fn cause(&self) -> Option<&ClientError> {
        match self {
            Self::Fenced(error)
            | Self::Fatal(error)
            | Self::Abortable(error)
            | Self::Unanswered(error) => Some(error),
            Self::Misuse(_) => None,
        }
    }

    /// Whether the error makes the producer unusable.
    pub(super) const fn is_final(&self) -> bool {
        matches!(self, Self::Fenced(_) | Self::Fatal(_))
    }

    /// Converts an error from creating a transactional producer into the matching
    /// `TransactionError`.
    pub(super) fn of_start(error: ClientError) -> Self {
        match error {
            ClientError::Misuse(what) => Self::Misuse(what),
            error => Self::Fatal(error),
        }
    }

    /// Converts the error of a request to the transaction coordinator into the matching
    /// `TransactionError`.
    pub(super) fn of_coordinator(error: ClientError) -> Self {
        match error.code() {
            // Coordinators before Kafka 2.8 return `INVALID_PRODUCER_EPOCH`.
            Some(ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_EPOCH) => {
                Self::Fenced(error)
            }
            Some(
                ErrorCode::TRANSACTION_ABORTABLE
                | ErrorCode::UNKNOWN_PRODUCER_ID
                | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                | ErrorCode::OPERATION_NOT_ATTEMPTED
                | ErrorCode::TOPIC_AUTHORIZATION_FAILED
                | ErrorCode::GROUP_AUTHORIZATION_FAILED
                | ErrorCode::FENCED_INSTANCE_ID
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::ILLEGAL_GENERATION
                | ErrorCode::STALE_MEMBER_EPOCH,
            ) => Self::Abortable(error),
            _ if error.is_retriable() => Self::Unanswered(error),
            _ => Self::Fatal(error),
        }
    }

    /// Converts a record's delivery failure into the matching `TransactionError`.
    /// `INVALID_PRODUCER_EPOCH` from a partition leader only requires an abort. The coordinator
    /// decides whether the producer is fenced when it handles that abort.
    pub(super) fn of_record(error: ClientError) -> Self {
        match error.code() {
            Some(ErrorCode::PRODUCER_FENCED) => Self::Fenced(error),
            Some(
                ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::UNSUPPORTED_VERSION,
            ) => Self::Fatal(error),
            _ => Self::Abortable(error),
        }
    }
}
