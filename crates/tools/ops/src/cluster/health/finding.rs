//! A problem that a health check found.

use keld_client::ClientError;
use keld_types::ErrorCode;
use serde::Serialize;

/// The severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Some reads or writes are failing now.
    Critical,
    /// The cluster works, but with reduced fault tolerance.
    Warning,
    /// Informational. The cluster is healthy.
    Note,
}

impl Level {
    /// The level's name, as in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

/// A problem and its suggested fix.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// The severity of the problem that the health check found.
    pub level: Level,
    /// A description of the problem that the health check found.
    pub what: String,
    /// The suggested fix.
    #[serde(rename = "do")]
    pub remedy: String,
    /// The affected partitions.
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

/// The note for a check that the user has no permission to run.
pub(super) fn unauthorized(subject: &str) -> Finding {
    Finding::new(
        Level::Note,
        format!("cannot check {subject}: this user lacks the DESCRIBE permission on the cluster"),
        "have a super user run `keld acl add NAME describe --cluster`",
    )
}
