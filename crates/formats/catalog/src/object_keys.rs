//! The catalog's object keys.
//!
//! ```text
//! keld/catalog/clusters/<catalog id>/metadata/<time>.json
//! keld/catalog/clusters/<catalog id>/marks/<time>.json
//! keld/catalog/copies/<topic id>/<partition>/<chunk>.log
//! ```
//!
//! A wiped cluster gets a new catalog id and new topic ids, so it never writes to an old key.

use crate::stored_id::{Id, PartitionKey};

/// The object store directory that has one subdirectory per restore catalog.
pub const CATALOGS: &str = "keld/catalog/clusters";

/// The object store directory that has one subdirectory per topic with backup copies.
pub const COPIES: &str = "keld/catalog/copies";

/// Returns the object store directory that holds a restore catalog's snapshots of the cluster
/// metadata.
pub fn metadata(catalog: Id) -> String {
    format!("{CATALOGS}/{catalog}/metadata")
}

/// Returns the object store directory that holds a restore catalog's marks (offset checkpoints).
pub fn marks(catalog: Id) -> String {
    format!("{CATALOGS}/{catalog}/marks")
}

/// Returns the object store directory that holds the backup copies of a compacted partition.
pub fn copies((topic, partition): PartitionKey) -> String {
    format!("{COPIES}/{topic}/{partition}")
}

/// Returns the object key of the metadata snapshot or offset checkpoint in `directory` that was
/// written at `time_ms`.
pub fn version(directory: &str, time_ms: i64) -> String {
    format!("{directory}/{time_ms:015}.json")
}

/// Parses the write time, in Unix milliseconds, from the file name `<time>.json` of a metadata
/// snapshot or offset checkpoint.
pub fn version_time(name: &str) -> Option<i64> {
    name.strip_suffix(".json")?.parse().ok()
}
