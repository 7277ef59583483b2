//! Log compaction: keeps only the newest record of each key.
//!
//! [`PartitionLog::compactable`](crate::PartitionLog::compactable) reports how much of a log is
//! dirty, [`PartitionLog::start_compaction`](crate::PartitionLog::start_compaction) starts a round,
//! and a [`Compaction`] runs it in steps outside the partition lock. Pure modules (`batch_retention`,
//! `transactions`, `key_map`, `retained`, `block_index`, `group`) decide which records to keep. `job`,
//! `reader` and `output` do the I/O.

mod batch_retention;
mod block_index;
mod erase;
mod error;
mod hash;
mod job;
mod key_map;
mod options;
mod plan;
mod read_buffer;
mod reader;
mod record_parser;
mod retained_offsets;
mod segment_groups;
mod segment_writer;
mod swap;
mod transactions;

pub(crate) use batch_retention::LastOfProducer;
pub(crate) use erase::encode_index;
pub use erase::{EraseError, ErasedSegment, SegmentEraser};
pub use error::CompactError;
pub use job::Compaction;
pub use options::{CompactOptions, CompactStats, Step};
pub(crate) use plan::{CompactionPlan, SourceSegment};
pub(crate) use segment_writer::suffixed_path;
pub(crate) use swap::{CleanedSegment, SwapStep};
