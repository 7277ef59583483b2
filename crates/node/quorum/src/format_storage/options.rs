//! Options for formatting log directories.

use super::voters::InitialControllers;
use keld_metadata::{MetadataVersion, VersionedRecord};

/// The options of a storage format command.
#[derive(Clone, PartialEq, Debug)]
pub struct FormatRequest {
    /// The cluster ID, normally a base64url UUID.
    pub cluster_id: String,
    /// Whether to skip directories that are already formatted.
    pub ignore_formatted: bool,
    /// The `--release-version` option: the metadata version with which to format the cluster.
    pub release: Option<MetadataVersion>,
    /// `--feature`: feature names and levels.
    pub features: Vec<(String, i16)>,
    /// The voters of a dynamic quorum; `None` for a static one.
    pub initial_controllers: Option<InitialControllers>,
    /// `--add-scram`: credential records of the initial users.
    pub users: Vec<VersionedRecord>,
}
