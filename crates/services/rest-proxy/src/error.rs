//! Error responses, with the status and `error_code` of Confluent's REST Proxy.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use keld_client::{ApiError, ClientError};
use keld_types::ErrorCode;
use serde::Serialize;

/// The result of a handler, or of one of its steps.
pub(crate) type Result<T, E = RestError> = std::result::Result<T, E>;

/// An error response. It serializes as the response body.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct RestError {
    #[serde(skip)]
    status: StatusCode,
    error_code: u32,
    message: String,
}

impl std::fmt::Display for RestError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl RestError {
    /// An error with a specific `error_code`, such as 40401.
    pub fn new(status: StatusCode, error_code: u32, message: impl Into<String>) -> Self {
        Self { status, error_code, message: message.into() }
    }

    /// An error whose `error_code` is its HTTP status.
    pub fn from_status(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status, status.as_u16().into(), message)
    }

    /// Builds the HTTP response. The embedding server adds the challenge to a 401.
    pub fn response(self) -> Response {
        (self.status, axum::Json(&self)).into_response()
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::from_status(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn unprocessable(error_code: u32, message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, error_code, message)
    }

    pub(crate) fn is_unprocessable(&self) -> bool {
        self.status == StatusCode::UNPROCESSABLE_ENTITY
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    pub(crate) fn not_found(error_code: u32, message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, error_code, message)
    }

    pub(crate) fn topic_not_found() -> Self {
        Self::not_found(40401, "Topic not found.")
    }

    pub(crate) fn partition_not_found() -> Self {
        Self::not_found(40402, "Partition not found.")
    }

    pub(crate) fn group_not_found() -> Self {
        Self::not_found(40405, "Consumer group not found.")
    }

    /// Prefixes the message with the part of the request that caused the error.
    pub(crate) fn at(mut self, location: impl std::fmt::Display) -> Self {
        self.message = format!("{location}: {}", self.message);
        self
    }
}

impl From<ApiError> for RestError {
    fn from(error: ApiError) -> Self {
        let (status, error_code) = match error.code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => return Self::topic_not_found(),
            ErrorCode::GROUP_ID_NOT_FOUND => return Self::group_not_found(),
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => (StatusCode::FORBIDDEN, 40301),
            ErrorCode::TOPIC_ALREADY_EXISTS
            | ErrorCode::INVALID_PARTITIONS
            | ErrorCode::INVALID_REPLICATION_FACTOR
            | ErrorCode::INVALID_REPLICA_ASSIGNMENT
            | ErrorCode::INVALID_TOPIC_EXCEPTION
            | ErrorCode::INVALID_CONFIG
            | ErrorCode::INVALID_REQUEST
            | ErrorCode::INVALID_RECORD
            | ErrorCode::INVALID_TIMESTAMP
            | ErrorCode::MESSAGE_TOO_LARGE
            | ErrorCode::SECURITY_DISABLED
            | ErrorCode::POLICY_VIOLATION => (StatusCode::BAD_REQUEST, 40002),
            code if code.is_retriable() => (StatusCode::INTERNAL_SERVER_ERROR, 50003),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, 50002),
        };
        Self::new(status, error_code, error.to_string())
    }
}

impl From<keld_http::access::Rejection> for RestError {
    fn from(rejection: keld_http::access::Rejection) -> Self {
        Self::new(StatusCode::FORBIDDEN, 40301, rejection.to_string())
    }
}

impl From<ClientError> for RestError {
    fn from(error: ClientError) -> Self {
        let (status, error_code) = match error {
            ClientError::Api { error, .. } => return error.into(),
            ClientError::Topic { .. } => (StatusCode::NOT_FOUND, 40401),
            ClientError::Record { .. } => (StatusCode::BAD_REQUEST, 40002),
            ClientError::Misuse(_) => (StatusCode::CONFLICT, 40903),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, 50002),
        };
        Self::new(status, error_code, error.to_string())
    }
}
