//! Tiered storage (KIP-405): the records of `__remote_log_metadata`, the object layout of Aiven's
//! plugin, an index of remote segments, and the rules for uploading, trimming and deleting.
//!
//! The crate is sans-IO. `docs/design/tiered-storage.md` states the invariants T1 to T8.

mod cluster_marker;
mod codec;
mod error;
mod manifest;
mod planner;
mod record;
mod segment;
mod segment_index;
mod state;

pub use cluster_marker::{ClusterMarker, MARKER_KEY};
pub use error::FormatError;
pub use manifest::{Chunk, IndexKind, Manifest, SegmentIndexes};
pub use planner::{LocalSegment, Planner, Policy, Replica, Usage};
pub use record::{
    METADATA_TOPIC, MetadataRecord, PartitionDeleteState, SegmentUpdate, adoption_records,
    metadata_partition,
};
pub use segment::{ObjectKind, RemotePartition, RemoteSegment, SegmentState, parse_directory};
pub use segment_index::{Lineage, SegmentIndex, SegmentSpan};
pub use state::{MetadataState, PartitionEntry};

#[cfg(test)]
mod tests;
