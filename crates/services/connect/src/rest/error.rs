//! The errors of the Connect REST API.

use std::fmt::Display;

use axum::http::StatusCode;
use keld_client::ClientError;
use keld_http::BodyError;
use keld_http::access::Rejection;
use serde_json::Value;

use crate::pipe_error::PipeError;

/// The reason for an error response. Its text is the response's `message`.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestError {
    #[error("{0}")]
    Invalid(String),
    /// The caller may use the route, but not on this connector.
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    NotFound(String),
    #[error("Connector {0} already exists")]
    AlreadyExists(String),
    #[error("{0}")]
    Internal(String),
    #[error("{0}")]
    Access(Rejection),
    #[error("{0}")]
    Body(BodyError),
}

/// The status and JSON body of a response. `Null` stands for no body.
pub(super) type RestResult = Result<(StatusCode, Value), RestError>;

impl RestError {
    pub(super) fn missing(name: &str) -> Self {
        Self::NotFound(format!("Connector {name} not found"))
    }

    pub(super) fn invalid(reason: impl Display) -> Self {
        Self::Invalid(reason.to_string())
    }

    pub(super) fn internal(reason: impl Display) -> Self {
        Self::Internal(reason.to_string())
    }

    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::AlreadyExists(_) => StatusCode::CONFLICT,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Access(rejection) => rejection.status(),
            Self::Body(error) => error.status(),
        }
    }
}

impl From<ClientError> for RestError {
    fn from(error: ClientError) -> Self {
        Self::internal(error)
    }
}

/// For failures of the node's own client, which the caller cannot correct.
impl From<PipeError> for RestError {
    fn from(error: PipeError) -> Self {
        Self::internal(error)
    }
}
