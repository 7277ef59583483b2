//! The on-disk partition log, byte-compatible with Apache Kafka's files.
//!
//! A [`LogDirectory`] is one entry of `log.dirs` and opens a [`PartitionLog`] per partition. A log
//! appends batches checked by `keld_record::validate`, serves reads as file ranges, tracks producer
//! state and leader epochs, flushes, and applies retention. The caller passes in the time, and all
//! I/O goes through `keld_env::Disk`. Replication is out of scope: the caller holds the partition
//! lock, sets the high watermark and decides when to acknowledge.

mod batch_check;
mod checkpoint;
mod cleaner_checkpoint;
mod compact;
mod config;
mod directory;
mod directory_state;
mod epochs;
mod error;
mod error_reporting_file;
mod file_names;
mod free_space;
mod index;
mod journal;
mod log;
mod meta_properties;
mod metadata_files;
mod nonblocking_read;
mod open_files;
mod producers;
mod remote_indexes;
mod segment;
mod segment_scan;
mod shutdown_manifest;
mod txn_index;
mod txn_index_checkpoint;

pub use compact::{
    CompactError, CompactOptions, CompactStats, Compaction, EraseError, ErasedSegment,
    SegmentEraser, Step,
};
pub use config::{AppendRules, LogConfig, SequenceScope};
pub use directory::{LogDirectory, OpenLog, PartitionDirectory, RenamedLog, UndeleteLog};
pub use epochs::EpochEndOffset;
pub use error::{AppendError, InvalidIndex, LogError};
pub use file_names::DirectoryKind;
pub use journal::Journal;
pub use journal::replay::JournalReplay;
pub use journal::write::{FinishedRecord, JournalWrite};
pub use keld_record::AppendOrigin;
pub use log::{
    AppendInfo, AppendPreparation, Compactable, DamagedRange, EndMark, ErasureStart, ExpectedFiles,
    ExpiredSegment, ExportedSegment, FetchData, FileRange, FlushJob, FlushOutcome, JournaledFlush,
    LeaderAppend, LocalSegment, LocalTrim, LogStartCheckpoint, MarkWriter, PartitionLog, Patch,
    PeerBatches, PreparedAppend, PrependedSegment, ReadBounds, RemoteState, ReplicaExtent,
    Retention, ScrubStep, SegmentExport, SegmentRemoval, SegmentRewrite, SegmentScrub, Shutdown,
    Supply, Suspicion, TimestampOffset, TruncatedRecords, TruncationCause,
};
pub use meta_properties::MetaProperties;
pub use nonblocking_read::CacheMiss;
pub use producers::{ProducerInfo, ProducerReplay};
pub use remote_indexes::{
    decode_aborted, decode_leader_epochs, has_transactional_producers, offset_index_entries,
    open_transactions, time_index_entries,
};
pub use txn_index::{AbortedTransaction, AbortedTxn};
