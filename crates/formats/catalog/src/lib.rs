//! The restore catalog and the planning of a restore from it (`docs/design/restore.md`). The
//! catalog is the metadata and offsets that a cluster keeps in its object store, so that it can be
//! rebuilt from the store alone.
//!
//! The crate is sans-IO. The broker does the I/O (`crates/node/broker/src/catalog`) and makes the
//! [`Plan`], which `keld restore` applies.

mod compacted_copies;
mod envelope;
mod id;
pub mod keys;
mod mark;
mod mark_builder;
mod metadata;
mod plan;
mod query;
mod segment_chain;
mod transaction_cut;

pub use compacted_copies::{Chunk, Generation, generation_for, generations};
pub use envelope::{DecodeError, decode, encode};
pub use id::{Id, PartitionKey};
pub use mark::{Commit, CommittedOffset, GroupOffsets, Mark, PartitionMark, PartitionMarks};
pub use mark_builder::{CommitsReport, JournalPosition, MarkBuilder, OffsetsReport, Round};
pub use metadata::{
    AclEntry, Configs, DeletedTopic, Metadata, Quota, Settings, Storage, TopicEntry,
};
pub use plan::{PartitionPlan, Plan, PlanRequest, Source, Target, TopicPlan};
pub use query::{AdoptionState, AdoptionStatus, CatalogQuery, CatalogResponse, Problem};
pub use segment_chain::{StoredSegment, gaps, segment_chain};
pub use transaction_cut::{Cut, Limit, cut};
