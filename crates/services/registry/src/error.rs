//! Registry API errors, with the error codes that Schema Registry clients expect.
//!
//! Clients also match on the first words of some messages, so those are Confluent's.

use keld_http::access::Rejection;
use std::fmt;

/// The kind of a registry API error, which determines its error code and HTTP status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RegistryErrorKind {
    /// The request is malformed.
    BadRequest,
    /// The request is a cross-origin browser request.
    ForeignPage,
    /// The request has no valid credentials.
    Unauthenticated,
    /// The ACLs do not allow the request.
    Forbidden,
    /// The caller may describe none of the subjects that use a schema.
    ForbiddenSchema,
    /// Too many authentication attempts are waiting.
    TooManyAttempts,
    /// The Schema Registry API has no endpoint at the request's path.
    NoSuchPath,
    /// The subject does not exist.
    NoSubject,
    /// The subject has no such version.
    NoVersion,
    /// The schema does not exist.
    NoSchema,
    /// The subject is already soft-deleted.
    SubjectDeleted,
    /// The subject must be soft-deleted before it is permanently deleted.
    SubjectNotDeleted,
    /// The version is already soft-deleted.
    VersionDeleted,
    /// The version must be soft-deleted before it is permanently deleted.
    VersionNotDeleted,
    /// The subject has no subject-level config.
    NoConfig,
    /// The subject has no registry mode of its own, such as `READONLY`.
    NoMode,
    /// The schema is incompatible with earlier versions.
    Incompatible,
    /// The schema is invalid, or one of its references does not exist.
    InvalidSchema,
    /// The version is neither a positive integer nor `latest`.
    InvalidVersion,
    /// The request names an unknown compatibility level or compatibility policy.
    InvalidCompatibility,
    /// The request names an unknown registry mode.
    InvalidMode,
    /// The registry mode, such as `READONLY` or `IMPORT`, does not allow the requested change.
    NotPermitted,
    /// The schema version cannot be deleted, because other schemas reference it.
    Referenced,
    /// The subject name is invalid.
    InvalidSubject,
    /// The schema is too large to store in one record of the `_schemas` topic.
    TooLarge,
    /// The request body exceeds the size limit.
    BodyTooLarge,
    /// The node has no memory for the request body at the moment.
    Overloaded,
    /// The schema's data contract rule set is invalid.
    InvalidRules,
    /// The schema context cannot be deleted, because it still has subjects.
    ContextNotEmpty,
    /// The `_schemas` topic cannot be written or read.
    Store,
    /// Access to `_schemas` timed out. The change may or may not have been applied.
    Timeout,
}

impl RegistryErrorKind {
    /// Returns the response's `error_code`. Its first three digits are the HTTP status.
    pub fn code(self) -> u32 {
        match self {
            Self::BadRequest => 400,
            Self::ForeignPage => 403,
            Self::Unauthenticated => 401,
            Self::Forbidden | Self::ForbiddenSchema => 40301,
            Self::TooManyAttempts => 429,
            Self::NoSuchPath => 404,
            Self::BodyTooLarge => 413,
            Self::Overloaded => 503,
            Self::NoSubject => 40401,
            Self::NoVersion => 40402,
            Self::NoSchema => 40403,
            Self::SubjectDeleted => 40404,
            Self::SubjectNotDeleted => 40405,
            Self::VersionDeleted => 40406,
            Self::VersionNotDeleted => 40407,
            Self::NoConfig => 40408,
            Self::NoMode => 40409,
            // Older servers and some clients know only this code.
            Self::Incompatible => 409,
            Self::InvalidSchema => 42201,
            Self::InvalidVersion => 42202,
            Self::InvalidCompatibility => 42203,
            Self::InvalidMode => 42204,
            Self::NotPermitted => 42205,
            Self::Referenced => 42206,
            Self::InvalidSubject => 42208,
            Self::TooLarge => 42209,
            Self::InvalidRules => 42210,
            Self::ContextNotEmpty => 42211,
            Self::Store => 50001,
            Self::Timeout => 50002,
        }
    }

    /// Whether this error could be caused by stale registry state, so that the request might
    /// succeed once newer `_schemas` records are applied.
    pub(crate) fn depends_on_state(self) -> bool {
        !matches!(
            self,
            Self::BadRequest
                | Self::ForeignPage
                | Self::Unauthenticated
                | Self::Forbidden
                | Self::NoSuchPath
                | Self::InvalidVersion
                | Self::InvalidCompatibility
                | Self::InvalidMode
                | Self::InvalidSubject
                | Self::InvalidRules
        )
    }

    /// Returns the HTTP status.
    pub fn status(self) -> u16 {
        let code = self.code();
        let status = if code < 1000 { code } else { code / 100 };
        u16::try_from(status).unwrap_or(500)
    }
}

/// A registry API error: its kind and message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegistryError {
    /// The kind of error.
    pub reason: RegistryErrorKind,
    /// The human-readable message.
    pub message: String,
}

impl RegistryError {
    pub(crate) fn new(reason: RegistryErrorKind, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    pub(crate) fn no_subject(subject: impl fmt::Display) -> Self {
        Self::new(RegistryErrorKind::NoSubject, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(subject: impl fmt::Display, version: impl fmt::Display) -> Self {
        Self::new(
            RegistryErrorKind::NoVersion,
            format!("Version {version} not found. List the versions of subject '{subject}'."),
        )
    }

    /// Creates the error for a schema that does not exist. `id` is the requested schema ID or GUID.
    pub(crate) fn no_schema(id: &str) -> Self {
        Self::new(RegistryErrorKind::NoSchema, format!("Schema {id} not found"))
    }

    pub(crate) fn invalid_schema(reason: impl fmt::Display) -> Self {
        Self::new(RegistryErrorKind::InvalidSchema, format!("Invalid schema: {reason}"))
    }

    pub(crate) fn invalid_subject(name: &str, reason: &str) -> Self {
        Self::new(
            RegistryErrorKind::InvalidSubject,
            format!("The specified subject '{}' is not valid: {reason}", name.escape_debug()),
        )
    }
}

impl From<Rejection> for RegistryError {
    fn from(rejection: Rejection) -> Self {
        let kind = match rejection {
            Rejection::CrossSite | Rejection::UnknownHost(_) => RegistryErrorKind::ForeignPage,
            Rejection::MissingCredentials(_) | Rejection::InvalidCredentials(_) => {
                RegistryErrorKind::Unauthenticated
            }
            Rejection::Forbidden { .. } => RegistryErrorKind::Forbidden,
            Rejection::TooManyAttempts => RegistryErrorKind::TooManyAttempts,
        };
        Self::new(kind, rejection.to_string())
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for RegistryError {}
