//! The log of one partition: its segments, leader epochs, producer state and offsets.
//!
//! Invariants:
//!
//! - `log start ≤ local start ≤ high watermark ≤ log end` and `durable ≤ log end`.
//! - The local start equals the log start unless the log is tiered.
//! - Segments do not overlap. Only the last one, the active segment, is written.
//! - After a failed write or sync, the log rejects all further operations.
//!
//! All methods are called under the partition lock. [`FlushJob::run`](crate::FlushJob::run) is
//! designed to run outside it.

mod aborted_scan;
mod append;
mod append_preparation;
mod boundary_producer_snapshot;
mod checkpoint_files;
mod compact;
mod conditional_append;
mod flush;
mod index_spill;
mod journaling;
mod late_retry;
mod load;
mod log_start;
mod lost_ranges;
mod maintenance_deadlines;
mod manifest_entry;
mod missing_segments;
mod offset_lookup;
mod preallocate;
mod prepend;
mod producer_replay;
mod promote_future_replica;
mod read;
mod recovery;
mod recovery_state;
mod renamed_producers;
mod repair;
mod retention;
mod roll;
mod scrub;
mod segment_export;
mod segment_list;
mod staged_marks;
mod suspicions;
mod tiering;
mod timestamps;
mod truncate;
mod truncated_records;
mod truncated_segments;
mod txn_index_list;
mod unserved_bytes;
mod unsynced_writes;
mod verified_reads;

pub use append::{AppendInfo, LeaderAppend};
pub use append_preparation::{AppendPreparation, PreparedAppend};
pub use compact::{Compactable, ErasureStart};
pub use flush::{FlushJob, FlushOutcome, JournaledFlush};
pub(crate) use load::LogSetup;
pub use load::Shutdown;
pub use log_start::LogStartCheckpoint;
use manifest_entry::LoadOrigin;
pub use prepend::PrependedSegment;
pub use read::{EndMark, FetchData, FileRange, ReadBounds};
pub use repair::{Patch, PeerBatches, ReplicaExtent, SegmentRewrite, Supply};
use retention::PendingDeletions;
pub use retention::{ExpiredSegment, Retention, SegmentRemoval};
pub use scrub::{ScrubStep, SegmentScrub};
pub use segment_export::{ExportedSegment, SegmentExport};
pub use staged_marks::MarkWriter;
pub use suspicions::Suspicion;
pub use tiering::{LocalSegment, LocalTrim, RemoteState};
pub use timestamps::TimestampOffset;
pub use truncated_records::{TruncatedRecords, TruncationCause};
pub use truncated_segments::ExpectedFiles;
use unsynced_writes::{DirEntrySync, MetadataFiles, Unsynced};

use crate::config::LogConfig;
use crate::directory_state::DirectoryState;
use crate::epochs::{EpochEndOffset, LeaderEpochCache};
use crate::error::LogError;
use crate::open_files::ActiveFile;
use crate::producers::{ProducerInfo, Producers};
use crate::segment::Segment;
use keld_env::File;
use keld_types::{LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition};
use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// A range of offsets whose bytes were found damaged: `[from, to)`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DamagedRange {
    /// The first offset of the damaged range.
    pub from: Offset,
    /// The first valid offset after the damaged range.
    pub to: Offset,
}

/// The location of a damaged offset range within a segment file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct DamageLocation {
    /// Base offset of the segment.
    base: Offset,
    range: DamagedRange,
    /// The byte position in the segment file at which the corrupt data starts.
    start: u64,
    /// The byte position in the segment file at which the corrupt data ends and the next valid
    /// batch starts. `None` if the segment has no later valid batch.
    end: Option<u64>,
}

/// The on-disk log of one partition. All methods must be called under the partition lock.
#[derive(Debug)]
pub struct PartitionLog {
    shared: Arc<DirectoryState>,
    /// ID of this log within its log directory, used as the key of its cached files.
    number: u64,
    partition: TopicPartition,
    dir: Arc<Path>,
    topic_id: Option<TopicId>,
    origin: LoadOrigin,
    /// The recovery point, log start offset and high watermark that were last handed to the log
    /// directory for its checkpoint files.
    noted: Cell<(Offset, Offset, Offset)>,
    config: LogConfig,
    segments: BTreeMap<Offset, Segment>,
    /// The active segment's `.log` file. Opened lazily, and may be closed to free a descriptor.
    active_file: ActiveFile,
    /// Whether nothing has been appended since the last call to `close_idle_file`.
    is_idle: bool,
    log_start: Offset,
    /// The first offset that is read from the segment files. Records from `log_start` up to here
    /// are only in remote storage.
    local_start: Offset,
    high_watermark: Offset,
    log_end: Offset,
    /// All records below this offset are synced to disk, in their segments or in the journal.
    durable: Offset,
    unsynced: Unsynced,
    names: DirEntrySync,
    metadata_files: MetadataFiles,
    epochs: LeaderEpochCache,
    producers: Producers,
    snapshots: BTreeSet<Offset>,
    damaged: Vec<DamagedRange>,
    /// The segment file positions of the log's corrupt offset ranges, which `damaged` lists.
    damage_locations: Vec<DamageLocation>,
    /// Removed segments and files that are pending deletion.
    removed: Arc<Mutex<PendingDeletions>>,
    /// The number of times the log has been truncated. It is used to detect a flush that started
    /// before a truncation, whose result is no longer valid.
    truncations: u64,
    /// The number of other changes to stored batches: repairs, compactions and lost files.
    revision: u64,
    /// The number of segments that repairs have written again.
    rewrites: u64,
    preallocation: preallocate::Preallocation,
    compacting: compact::CompactionState,
    failed: bool,
    /// Whether reads of the log's segment and index files fail on a page cache miss instead of
    /// blocking on the disk.
    no_wait: bool,
    /// The active segment's transaction index, held open while appending an abort marker.
    txn_index: Option<Arc<dyn File>>,
    /// The log's file that was most recently found missing or inaccessible, if any.
    unusable: Option<missing_segments::UnusableFile>,
    /// The offset ranges whose files were removed or truncated externally.
    lost: Vec<lost_ranges::LostRange>,
    /// The end of the listed segments, and the log's revision, when the list was last checked.
    listed_segments: Option<(Offset, u64)>,
    marks: staged_marks::StagedMarks,
    recovery_state: recovery_state::RecoveryStateFile,
    /// Whether another replica's batches were found not to fit the first damaged range.
    is_patch_refused: bool,
    /// The corrupt ranges that a scrub has found.
    scrub_findings: Vec<DamageLocation>,
    suspicions: suspicions::Suspicions,
    txn_indexes: txn_index_list::TxnIndexList,
    /// A log that is restored from the manifest reads `txn_indexes` when it first needs them.
    has_txn_index_list: bool,
    /// Whether a full disk has refused an entry of a transaction index since the last replay began.
    lacks_txn_entry: bool,
    /// Whether tiering has ended. The next start opens such a log as tiered again, so its first
    /// segment does not show its log start offset.
    pub(crate) was_tiered: bool,
    /// See [`Self::protect_from_compaction`].
    protected_after_ms: Option<i64>,
    /// See [`Self::limit_stable_offset`].
    stable_max: Option<Offset>,
}

impl PartitionLog {
    /// The recovery point, log start offset and high watermark that were last handed to the log
    /// directory for its checkpoint files.
    pub(crate) fn noted_offsets(&self) -> &Cell<(Offset, Offset, Offset)> {
        &self.noted
    }

    /// The partition that this log stores.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The log directory that contains this log.
    pub fn log_dir(&self) -> &Path {
        &self.shared.path
    }

    /// The topic's id, if it is known.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The log's configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the log's configuration. The new one applies from the next operation on the log.
    pub fn set_config(&mut self, config: LogConfig) {
        if config.replicated != self.config.replicated {
            // A replicated log always has an entry in the log start offset checkpoint.
            self.noted.set((Offset::NONE, Offset::NONE, Offset::NONE));
        }
        let was_tiered = std::mem::replace(&mut self.config, config).tiered;
        if was_tiered != self.config.tiered {
            self.switch_tiering();
        }
    }

    /// The first offset that consumers and followers can read.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start
    }

    /// The first offset that is stored on local disk. It is above the log start offset only in a
    /// tiered log.
    pub fn local_start_offset(&self) -> Offset {
        self.local_start
    }

    /// The offset that the next appended record will get.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end
    }

    /// The offset below which records are committed, as the leader or this follower knows it.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset below which every record is synced to disk and survives a power loss.
    pub fn durable_offset(&self) -> Offset {
        self.durable
    }

    /// Sets the high watermark, clamped to the log's range, and returns the new value.
    pub fn set_high_watermark(&mut self, offset: Offset) -> Offset {
        self.high_watermark = offset.max(self.local_start).min(self.log_end);
        self.producers.forget_completed_below(self.high_watermark);
        self.high_watermark
    }

    /// The first offset of the oldest transaction that has no marker below the high watermark.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.producers.first_unstable_offset().map(|first| first.max(self.log_start))
    }

    /// The last stable offset (LSO): the read limit for `read_committed` consumers.
    pub fn last_stable_offset(&self) -> Offset {
        let stable = self
            .first_unstable_offset()
            .map_or(self.high_watermark, |o| o.min(self.high_watermark));
        self.stable_max.map_or(stable, |max| stable.min(max.max(self.log_start)))
    }

    /// Keeps the last stable offset at or below `offset`, and with it compaction and uploads.
    pub fn limit_stable_offset(&mut self, offset: Option<Offset>) {
        self.stable_max = offset;
    }

    /// Total size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.size).sum()
    }

    /// The number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The base offsets of the segments, oldest first.
    pub fn segment_base_offsets(&self) -> impl Iterator<Item = Offset> + '_ {
        self.segments.keys().copied()
    }

    /// The offset ranges in which recovery found the log to be corrupt. The log rejects appends
    /// while any exist.
    pub fn damaged(&self) -> &[DamagedRange] {
        &self.damaged
    }

    /// Whether the log has failed or its log directory is offline.
    pub fn is_failed(&self) -> bool {
        self.failed || self.shared.is_offline()
    }

    /// The newest leader epoch, [`LeaderEpoch::NONE`] before the first.
    pub fn latest_epoch(&self) -> LeaderEpoch {
        self.epochs.latest().map_or(LeaderEpoch::NONE, |(epoch, _)| epoch)
    }

    /// Leader epochs and their start offsets, oldest first.
    pub fn epoch_entries(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    /// Returns the leader epoch of the record at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_for_offset(offset)
    }

    /// The epoch of the log start offset, for ListOffsets(earliest).
    pub fn earliest_epoch(&self) -> Option<LeaderEpoch> {
        let (epoch, start) = self.epochs.earliest()?;
        (start <= self.log_start).then_some(epoch)
    }

    /// Returns the end offset of leader epoch `epoch`, or `None` if unknown.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        self.epochs.end_offset_for(epoch, self.log_end)
    }

    /// The state of all known producers, ordered by producer ID.
    pub fn producers(&self) -> Vec<ProducerInfo> {
        self.producers.infos().collect()
    }

    /// The number of known producers.
    pub fn producer_count(&self) -> usize {
        self.producers.entries().len()
    }

    /// The state of one producer, if known.
    pub fn producer(&self, id: ProducerId) -> Option<ProducerInfo> {
        self.producers.info(id)
    }

    /// Expires producers that have been idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now_ms: i64) {
        self.producers.expire(now_ms, self.config.producer_id_expiration_ms);
    }

    /// Returns an error if the log has failed or its directory is offline.
    fn check_usable(&self) -> Result<(), LogError> {
        if self.failed {
            return Err(LogError::Offline { path: self.shared.path.clone() });
        }
        self.shared.check()
    }

    /// Returns an error if the log has a damaged range.
    fn check_undamaged(&self) -> Result<(), LogError> {
        match self.damaged.first() {
            Some(range) => Err(self.damaged_error(*range)),
            None => Ok(()),
        }
    }

    fn damaged_error(&self, range: DamagedRange) -> LogError {
        let DamagedRange { from, to } = range;
        LogError::Damaged { partition: self.partition.clone(), from, to }
    }

    fn out_of_range(&self, offset: Offset, end: Offset) -> LogError {
        let partition = self.partition.clone();
        LogError::OffsetOutOfRange { partition, offset, start: self.log_start, end }
    }

    /// Returns the error for a read of an offset that is not on local disk: either the offset is
    /// only in remote storage, or it is out of range.
    #[cold]
    fn not_local(&self, offset: Offset) -> LogError {
        if (self.log_start..self.local_start).contains(&offset) {
            let partition = self.partition.clone();
            return LogError::Remote { partition, offset, local_start: self.local_start };
        }
        self.out_of_range(offset, self.log_end)
    }

    /// Advances the first offset that is read from local disk to `offset`. Unless the log is
    /// tiered, the log start offset advances with it.
    fn raise_local_start(&mut self, offset: Offset) {
        self.local_start = self.local_start.max(offset);
        if !self.config.tiered {
            self.log_start = self.local_start;
        }
    }

    fn active_base(&self) -> Offset {
        self.segments.last_key_value().map_or(self.log_end, |(base, _)| *base)
    }

    /// Returns `result` unchanged, and marks the log as failed if it is an unrecoverable error.
    #[inline]
    fn note<T>(&mut self, result: Result<T, LogError>) -> Result<T, LogError> {
        result.map_err(|error| self.note_error(error))
    }

    #[cold]
    fn note_error(&mut self, error: LogError) -> LogError {
        if error.is_fatal() || error.breaks_log() {
            self.failed = true;
        }
        self.report_error(&error);
        if let LogError::Unusable { action, path, source } = &error {
            self.unusable = Some(missing_segments::UnusableFile::new(action, path, source));
        }
        error
    }
}
