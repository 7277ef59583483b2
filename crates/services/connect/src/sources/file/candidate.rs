//! A file that a scan has found, and whose generation is not known yet.

use super::catalog::{GenerationId, LogKey};
use super::patterns::Entry;
use super::rotated_names::is_rotated_name;

/// How much earlier than a log's last line its copy may have been completed, in nanoseconds.
pub(super) const COPY_AGE_MAX_NS: i64 = 3_600_000_000_000;

/// A file that needs to be identified.
pub(super) struct Candidate {
    pub(super) entry: Entry,
    pub(super) log: LogKey,
    /// The path for the file's records, which matches a pattern.
    pub(super) path: String,
    pub(super) role: Role,
    /// Whether the file's path is like that of another rotated file of the log.
    pub(super) fits_scheme: bool,
    /// The generation that the file had while it was empty.
    pub(super) blank: Option<GenerationId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// The file matches a pattern.
    Named,
    /// The file was rotated from a log while the pipe followed that log.
    Rotated,
    /// The file is read only if it continues a known generation.
    Relative,
}

impl Candidate {
    pub(super) fn name(&self) -> String {
        self.entry.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(super) fn is_rotation(&self) -> bool {
        self.role == Role::Rotated || is_rotated_name(&self.name())
    }
}
