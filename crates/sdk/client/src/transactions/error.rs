//! Why a call of a transactional producer failed, by what to do next.

use crate::error::ClientError;
use keld_types::ErrorCode;

/// A failed call of a [`TransactionalProducer`](super::TransactionalProducer).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransactionError {
    /// A newer producer has this one's transactional id, or the transaction took too long and the
    /// coordinator has aborted it. Drop the producer; nothing of what was open is committed.
    #[error("this producer was fenced: {0}")]
    Fenced(ClientError),
    /// The producer can do nothing more. Drop it, and start another where that makes sense.
    #[error("this producer cannot go on: {0}")]
    Fatal(ClientError),
    /// The transaction cannot be committed. Abort it; the producer goes on with the next one.
    #[error("the transaction has to be aborted: {0}")]
    Abortable(ClientError),
    /// Nobody has said yet what became of the call. Make the same one again.
    #[error("nobody has answered; the same call may be made again: {0}")]
    Unanswered(ClientError),
    /// The call does not fit what the producer does. Nothing has changed.
    #[error("{0}")]
    Misuse(String),
}

impl TransactionError {
    /// What went wrong underneath.
    pub fn cause(&self) -> Option<&ClientError> {
        match self {
            Self::Fenced(error)
            | Self::Fatal(error)
            | Self::Abortable(error)
            | Self::Unanswered(error) => Some(error),
            Self::Misuse(_) => None,
        }
    }

    /// Whether the producer is of no more use.
    pub(super) const fn is_final(&self) -> bool {
        matches!(self, Self::Fenced(_) | Self::Fatal(_))
    }

    /// What a producer could not even begin with.
    pub(super) fn of_start(error: ClientError) -> Self {
        match error {
            ClientError::Misuse(what) => Self::Misuse(what),
            error => Self::Fatal(error),
        }
    }

    /// What a coordinator's answer, or the lack of one, means for a transaction.
    pub(super) fn of_coordinator(error: ClientError) -> Self {
        match error.code() {
            // Coordinators before Kafka 2.8 say the latter.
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

    /// What a record that was not written means for its transaction. A partition's leader that knows
    /// a newer epoch does not decide who is fenced: the coordinator says so when it is asked to
    /// abort.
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
