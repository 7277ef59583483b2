//! The metadata records that Kafka's `kafka-storage format` puts into the snapshot at offset 0.
//!
//! A controller loads them, but no node fetches that snapshot. So the first active controller also
//! appends them to the log, like those of `bootstrap.checkpoint`.

use crate::error::QuorumError;
use crate::snapshot_files::SnapshotFiles;
use keld_metadata::snapshot::SnapshotId;
use keld_metadata::{ClusterDelta, ClusterImage, VersionedRecord};

/// Returns the records of the snapshot at offset 0 if they are all that `image` holds. Once anything
/// has changed it returns none, because appending them could undo that change.
pub(crate) fn unpublished_records(
    files: &SnapshotFiles,
    image: &ClusterImage,
) -> Result<Vec<VersionedRecord>, QuorumError> {
    if !image.brokers.is_empty() || !files.list()?.contains(&SnapshotId::BOOTSTRAP) {
        return Ok(Vec::new());
    }

    let records = files.read(SnapshotId::BOOTSTRAP)?.records;
    let mut formatted = ClusterDelta::new(&ClusterImage::empty());
    for known in &records {
        formatted.replay(&known.record)?;
    }
    let is_unchanged = formatted.image().to_records() == image.to_records();
    Ok(if is_unchanged { records } else { Vec::new() })
}
