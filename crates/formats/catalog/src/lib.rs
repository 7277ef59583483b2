//! The restore catalog and the planning of a restore from it (`docs/design/restore.md`). The
//! catalog is the metadata and offsets that a cluster keeps in its object store, so that it can be
//! rebuilt from the store alone.
//!
//! The crate is sans-IO. The broker does the I/O (`crates/node/broker/src/restore_catalog`) and makes the
//! [`Plan`], which `keld restore` applies.

mod checkpoint_builder;
mod checksummed_json;
mod commit_note;
mod compacted_topic_backup;
mod cut_group_offsets;
mod cut_units;
mod history_choice;
mod link_cut;
mod metadata_snapshot;
mod mirrored_transactions;
mod noted_cut;
pub mod object_keys;
mod offset_checkpoint;
mod query;
mod restore_end_offsets;
mod restore_plan;
mod restore_point;
mod restored_tail;
mod round;
mod round_recovery;
mod round_sweep;
mod segment_selection;
mod stored_id;
mod version_order;

pub use checkpoint_builder::{CommitsReport, JournalPosition, MarkBuilder, OffsetsReport, Round};
pub use checksummed_json::{DecodeError, decode, encode};
pub use commit_note::{CommitNote, OpenTransaction};
pub use compacted_topic_backup::{Chunk, Generation, generation_for, generations, history_at};
pub use cut_units::Limit;
pub use history_choice::{History, current_histories};
pub use link_cut::{CutFinder, Holdup, LinkCut, PartitionCut, SourceOffsets};
pub use metadata_snapshot::{
    AclEntry, Configs, DeletedTopic, Metadata, Quota, Settings, Storage, TopicEntry,
};
pub use mirrored_transactions::torn_mirrors;
pub use noted_cut::{NotedCut, cut_with_notes};
pub use offset_checkpoint::{
    Commit, CommittedOffset, GroupOffsets, Mark, PartitionMark, PartitionMarks,
};
pub use query::{
    AdoptionState, AdoptionStatus, AuditReport, CatalogQuery, CatalogResponse, DirectoryVersions,
    NextOffset, Problem, UploadReport,
};
pub use restore_end_offsets::{Cut, cut};
pub use restore_plan::{
    PartitionPlan, Plan, PlanRequest, Source, Target, TopicPlan, TransactionLoss,
};
pub use restore_point::{Coverage, RestorePointTracker};
pub use restored_tail::Tail;
pub use round::{ROUNDS, RoundHeader, RoundName, RoundRange};
pub use round_recovery::{Piece, RoundHistory, StoredRange};
pub use round_sweep::{EndsQuery, EndsReport, PartitionEnds, SweepObstacle, SweepTargets};
pub use segment_selection::{StoredSegment, gaps, segment_chain};
pub use stored_id::{Id, PartitionKey};
pub use version_order::Version;
