//! Tiered storage (KIP-405): the records of `__remote_log_metadata`, the object layout of Aiven's
//! plugin, an index of remote segments, and the rules for uploading, trimming and deleting.
//!
//! The crate is sans-IO. `docs/design/tiered-storage.md` states the invariants T1 to T8.

mod codec;
mod error;
mod manifest;
mod metadata_record;
mod metadata_rewrite;
mod metadata_state;
mod segment;
mod segment_index;
mod store_claim;
mod store_ownership_marker;
mod upload_and_retention;

pub use error::FormatError;
pub use manifest::{Chunk, IndexKind, Manifest, SegmentIndexes};
pub use metadata_record::{
    METADATA_TOPIC, MetadataRecord, PartitionDeleteState, SegmentUpdate, adoption_records,
    metadata_partition,
};
pub use metadata_rewrite::RewriteItem;
pub use metadata_state::{MetadataState, PartitionEntry};
pub use segment::{ObjectKind, RemotePartition, RemoteSegment, SegmentState, parse_directory};
pub use segment_index::{Lineage, SegmentIndex, SegmentSpan};
pub use store_claim::{ClaimKind, StoreClaim};
pub use store_ownership_marker::{ClusterMarker, MARKER_KEY, MarkerOwner, StoreRole};
pub use upload_and_retention::{Extent, LocalSegment, Planner, Policy, Replica, Usage};

#[cfg(test)]
mod tests;
