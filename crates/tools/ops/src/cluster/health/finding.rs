//! A problem that a health check found.

use keld_client::ClientError;
use keld_types::ErrorCode;
use serde::Serialize;

/// The severity of a problem that the cluster health check found.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// A cluster health problem that is making some reads or writes fail now.
    Critical,
    /// A cluster health problem that reduces fault tolerance, although the cluster still works.
    Warning,
    /// An informational result of the health check. It does not make the cluster count as
    /// unhealthy.
    Note,
}

impl Level {
    /// Returns the name of this severity level, as it appears in JSON output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

/// A problem that the cluster health check found, and its suggested fix.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// The severity of the problem that the health check found.
    pub level: Level,
    /// A description of the problem that the health check found.
    pub what: String,
    /// The suggested fix for the problem that the health check found.
    #[serde(rename = "do")]
    pub remedy: String,
    /// The names of the partitions that the health problem affects.
    pub partitions: Vec<String>,
}

impl Finding {
    pub(super) fn new(level: Level, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { level, what: what.into(), remedy: remedy.into(), partitions: Vec::new() }
    }

    pub(super) fn about(mut self, partitions: Vec<String>) -> Self {
        self.partitions = partitions;
        self
    }
}

/// Whether the request failed on authorization, which says nothing about the cluster's health.
pub(super) fn is_unauthorized(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
}

/// Builds the note that says a health check was skipped because the user lacks the permission to
/// run it.
pub(super) fn unauthorized(subject: &str) -> Finding {
    Finding::new(
        Level::Note,
        format!("cannot check {subject}: this user lacks the DESCRIBE permission on the cluster"),
        "have a super user run `keld acl add NAME describe --cluster`",
    )
}
