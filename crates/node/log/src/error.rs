//! Errors of logs and log directories, grouped by how the caller should react.

use crate::nonblocking_read::CacheMiss;
use keld_types::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};
use std::io;
use std::path::{Path, PathBuf};

/// A failed operation on a log or log directory.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A read, write or sync failed. The log directory is now offline, and the caller must take its
    /// partitions offline. There is no retry: the disk's content is unknown after a failed sync.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
    /// A partition's file was removed or made inaccessible externally, but the log directory is
    /// healthy. Only this partition is affected, and operations that do not need the file continue.
    #[error("cannot {action} {}: {source}", path.display())]
    Unusable {
        /// The operation that failed.
        action: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
    /// The volume is full. The log is unchanged and works again once space is available.
    #[error("no space left to write {}", path.display())]
    NoSpace {
        /// The file that could not grow.
        path: PathBuf,
    },
    /// The append was rejected to reserve the remaining disk space for metadata. The log is
    /// unchanged and works again once space is available.
    #[error(
        "log directory {} has {usable_bytes} bytes left: free {missing_bytes} more to resume \
         writes", path.display()
    )]
    Full {
        /// The log directory.
        path: PathBuf,
        /// Usable bytes left on the volume.
        usable_bytes: u64,
        /// Bytes that must be freed before appends resume.
        missing_bytes: u64,
    },
    /// The process is out of file descriptors. The log is unchanged and works again once one is
    /// available.
    #[error("cannot {action} {}: too many open files", path.display())]
    NoDescriptor {
        /// The operation that failed.
        action: &'static str,
        /// The affected file or directory.
        path: PathBuf,
    },
    /// The directory went offline earlier.
    #[error("log directory {} is offline after an earlier failure", path.display())]
    Offline {
        /// The log directory.
        path: PathBuf,
    },
    /// The directory is already locked, by this process or another.
    #[error(
        "log directory {} is locked: another process or thread is using it", path.display()
    )]
    Locked {
        /// The log directory.
        path: PathBuf,
    },
    /// A file in the log directory has invalid content.
    #[error("{}: {reason}", path.display())]
    InvalidFile {
        /// The file.
        path: PathBuf,
        /// Why the content is invalid.
        reason: String,
    },
    /// A non-blocking read ([`PartitionLog::read_now`](crate::PartitionLog::read_now)) missed the
    /// page cache.
    #[error("cannot {action} {} without waiting: {spot}", path.display())]
    Cold {
        /// The operation that failed.
        action: &'static str,
        /// The affected file.
        path: PathBuf,
        /// The range to load before retrying.
        spot: CacheMiss,
    },
    /// A segment has no valid batch at the expected position.
    #[error("{} at byte {position}: {reason}", path.display())]
    Corrupt {
        /// The segment.
        path: PathBuf,
        /// The byte position in the segment.
        position: u64,
        /// Why the bytes are invalid.
        reason: String,
    },
    /// Durable data in the log is corrupt. The bytes are kept, but the range is not served and
    /// appends are rejected until an operator or replication repairs it.
    #[error("{partition} is corrupt from offset {from} to {to}: those records are not served")]
    Damaged {
        /// The partition.
        partition: TopicPartition,
        /// The first offset that cannot be trusted.
        from: Offset,
        /// The first good offset after it.
        to: Offset,
    },
    /// The offset is not in the log.
    #[error("offset {offset} of {partition} is out of range: the log has {start} to {end}")]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: Offset,
        /// The log start offset.
        start: Offset,
        /// The log end offset, or the upper bound that applies to the caller.
        end: Offset,
    },
    /// A leader epoch would start after records of a newer epoch, so its leader is stale.
    #[error(
        "leader epoch {epoch} of {partition} cannot begin at {start}: the log has records of epoch \
         {newest}"
    )]
    StaleEpoch {
        /// The partition.
        partition: TopicPartition,
        /// The rejected epoch.
        epoch: LeaderEpoch,
        /// The offset at which the epoch would start.
        start: Offset,
        /// The newest epoch with records before `start`.
        newest: LeaderEpoch,
    },
    /// The directory holds another topic of this name.
    #[error("{partition} has topic id {found} on disk, not {expected}")]
    InconsistentTopicId {
        /// The partition.
        partition: TopicPartition,
        /// The topic ID in the cluster metadata.
        expected: TopicId,
        /// The id in `partition.metadata`.
        found: TopicId,
    },
}

impl LogError {
    /// Returns a closure that classifies an I/O error and adds the action and path.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| {
            if let Some(spot) = CacheMiss::of(&source) {
                Self::Cold { action, path: path.to_owned(), spot: spot.clone() }
            } else if source.kind() == io::ErrorKind::StorageFull
                || source.kind() == io::ErrorKind::QuotaExceeded
            {
                Self::NoSpace { path: path.to_owned() }
            } else if keld_env::is_out_of_descriptors(&source) {
                Self::NoDescriptor { action, path: path.to_owned() }
            } else {
                Self::Io { action, path: path.to_owned(), source }
            }
        }
    }

    /// The Kafka error code returned to clients.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Io { .. }
            | Self::Unusable { .. }
            | Self::NoSpace { .. }
            | Self::Full { .. }
            | Self::NoDescriptor { .. }
            | Self::Offline { .. }
            | Self::Locked { .. }
            | Self::InvalidFile { .. }
            | Self::Cold { .. }
            | Self::Damaged { .. } => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::Corrupt { .. } => ErrorCode::CORRUPT_MESSAGE,
            Self::OffsetOutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
            Self::StaleEpoch { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::InconsistentTopicId { .. } => ErrorCode::INCONSISTENT_TOPIC_ID,
        }
    }

    /// Whether a single file was removed or made inaccessible externally.
    pub(crate) fn is_unusable(&self) -> bool {
        matches!(self, Self::Unusable { .. })
    }

    /// Whether a file is missing or was replaced by a directory.
    pub(crate) fn is_missing(&self) -> bool {
        let missing = [io::ErrorKind::NotFound, io::ErrorKind::IsADirectory];
        matches!(self, Self::Unusable { source, .. } if missing.contains(&source.kind()))
    }

    /// Whether a modification of the log's files failed halfway. The log is then unusable, although
    /// its log directory stays online.
    pub(crate) fn breaks_log(&self) -> bool {
        let harmless = ["open", "read", "stat", "list"];
        matches!(self, Self::Unusable { action, .. } if !harmless.contains(action))
    }

    /// Whether the whole log directory must be taken offline.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::Offline { .. })
    }
}

/// A rejected append. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch breaks a rule of `keld_record::validate`.
    #[error(transparent)]
    Invalid(#[from] keld_record::ValidateError),
    /// The batch is larger than a segment may be.
    #[error(
        "message batch size is {size} bytes in append to {partition}, which exceeds the maximum \
         configured segment size of {segment_bytes}"
    )]
    LargerThanSegment {
        /// The partition.
        partition: TopicPartition,
        /// Size of the append in bytes.
        size: usize,
        /// `segment.bytes`.
        segment_bytes: u64,
    },
    /// The producer's sequence does not follow the last one.
    #[error(
        "out of order sequence number for producer {producer_id} in {partition}: {found} (incoming \
         seq. number), {last} (current end sequence number)"
    )]
    OutOfOrderSequence {
        /// The partition.
        partition: TopicPartition,
        /// The producer.
        producer_id: keld_types::ProducerId,
        /// The batch's first sequence.
        found: i32,
        /// The last sequence known, −1 for none.
        last: i32,
    },
    /// The producer's epoch is older than one already seen.
    #[error(
        "epoch of producer {producer_id} in {partition} is {found}, which is smaller than the last \
         seen epoch {current}"
    )]
    InvalidProducerEpoch {
        /// The partition.
        partition: TopicPartition,
        /// The producer.
        producer_id: keld_types::ProducerId,
        /// The batch's epoch.
        found: keld_types::ProducerEpoch,
        /// The newest epoch seen.
        current: keld_types::ProducerEpoch,
    },
    /// A transactional producer wrote outside its transaction.
    #[error("invalid transaction state of producer {producer_id} in {partition}: {reason}")]
    InvalidTxnState {
        /// The partition.
        partition: TopicPartition,
        /// The producer.
        producer_id: keld_types::ProducerId,
        /// The rule that was violated.
        reason: &'static str,
    },
    /// The transaction marker comes from a fenced coordinator.
    #[error(
        "invalid coordinator epoch for producer {producer_id} in {partition}: {found} (zombie), \
         {current} (current)"
    )]
    TransactionCoordinatorFenced {
        /// The partition.
        partition: TopicPartition,
        /// The producer.
        producer_id: keld_types::ProducerId,
        /// The marker's coordinator epoch.
        found: i32,
        /// The newest one seen.
        current: i32,
    },
    /// A replicated batch starts below the log end offset, or offsets decrease within the append.
    #[error("unexpected offset {first} in append to {partition}: the next offset is {next}")]
    UnexpectedOffset {
        /// The partition.
        partition: TopicPartition,
        /// First offset of the append.
        first: Offset,
        /// The lowest acceptable offset.
        next: Offset,
    },
    /// A replicated batch has a bad frame, checksum or epoch.
    #[error("record is corrupt in append to {partition}: {reason}")]
    Corrupt {
        /// The partition.
        partition: TopicPartition,
        /// Why the batch is invalid.
        reason: String,
    },
    /// The leader epoch is older than the log's latest.
    #[error("append to {partition} with leader epoch {found}, the log is at {current}")]
    StaleLeaderEpoch {
        /// The partition.
        partition: TopicPartition,
        /// The epoch given.
        found: LeaderEpoch,
        /// The newest one in the epoch cache.
        current: LeaderEpoch,
    },
    /// The log could not be written.
    #[error(transparent)]
    Log(#[from] LogError),
}
