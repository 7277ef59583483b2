//! What is asked of formatting.

use super::voters::InitialControllers;
use keld_metadata::{MetadataVersion, VersionedRecord};

/// How to format.
#[derive(Clone, PartialEq, Debug)]
pub struct FormatRequest {
    /// The cluster's id, a base64url UUID in practice.
    pub cluster_id: String,
    /// Pass over directories that are formatted already.
    pub ignore_formatted: bool,
    /// `--release-version`.
    pub release: Option<MetadataVersion>,
    /// `--feature`, by name.
    pub features: Vec<(String, i16)>,
    /// The voters of a dynamic quorum; `None` for a static one.
    pub initial_controllers: Option<InitialControllers>,
    /// `--add-scram`: records of users that may log in.
    pub users: Vec<VersionedRecord>,
}
