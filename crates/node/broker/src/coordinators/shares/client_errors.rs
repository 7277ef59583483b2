//! Maps share coordinator errors to the error codes that members receive.

use keld_types::ErrorCode;

/// Maps a share coordinator error that must unload the share partition to the error code for
/// clients. Returns `None` for a retriable error.
pub(super) fn final_code(code: ErrorCode) -> Option<ErrorCode> {
    match code {
        ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::FENCED_STATE_EPOCH
        | ErrorCode::UNKNOWN_LEADER_EPOCH
        | ErrorCode::NOT_LEADER_OR_FOLLOWER => Some(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        ErrorCode::GROUP_ID_NOT_FOUND
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        _passing => None,
    }
}

/// Kafka's error code for an acknowledgement whose state write failed.
pub(super) fn acknowledged_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            code
        }
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        _other => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
