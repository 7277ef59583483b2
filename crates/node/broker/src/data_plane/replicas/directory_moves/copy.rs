//! The blocking disk work of a replica move: open the copy, copy a chunk, swap the logs.
//!
//! Invariants: the copy is always a prefix of the replica's local records. At the swap, everything that was durable
//! in the replica is durable in the copy.

use keld_env::Env;
use keld_log::{
    AppendError, DirectoryKind, FetchData, LogConfig, LogDirectory, LogError, OpenLog,
    PartitionLog, ReadBounds,
};
use keld_record::{BatchError, BatchHeader};
use keld_replication::Partition;
use keld_types::{ErrorCode, LeaderEpoch, Offset};
use std::sync::Arc;

/// The maximum number of bytes that one step copies when a replica is moved to another log
/// directory.
const CHUNK_BYTES: usize = 1 << 20;

/// The reason why moving a replica to another log directory failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    /// The replica move was cancelled, because another log directory was requested or the node is
    /// shutting down.
    #[error("the move was cancelled")]
    Cancelled,
    /// The replica move ended because the partition was deleted or its log directory failed.
    #[error("the replica is no longer online")]
    Gone,
    /// The controller refused to assign the moving replica to its new log directory.
    #[error("the controller refused the new directory: {0}")]
    NotAssigned(ErrorCode),
    /// A blocking task of the replica move panicked. Holds the task's name.
    #[error("a task of the move failed: {0}")]
    Failed(&'static str),
    /// An operation on the replica's log or on its copy failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Appending a batch to the replica's copy in the new log directory failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// Reading the replica's log in order to copy it to another log directory failed.
    #[error("cannot read the replica: {0}")]
    Read(#[from] std::io::Error),
}

/// The result of one step of copying a replica to another log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CopyProgress {
    pub(crate) bytes: usize,
    /// Whether the replica's copy in the new log directory has caught up with the end of the
    /// original log.
    pub(crate) is_at_end: bool,
}

/// A replica and the directory it is copied to.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaCopy {
    pub(crate) partition: Arc<Partition>,
    pub(crate) target: Arc<LogDirectory>,
    pub(crate) env: Env,
}

impl ReplicaCopy {
    /// Creates an empty future log for the replica in the target directory, after removing any that
    /// an earlier move left there.
    pub(crate) fn open(&self) -> Result<PartitionLog, MoveError> {
        let name = self.partition.topic_partition();
        let is_left = |kind| kind == DirectoryKind::Future;
        for left in self.target.partitions()? {
            if is_left(left.kind) && left.partition == *name {
                self.target.remove(&left)?;
            }
        }
        let open = OpenLog {
            partition: name.clone(),
            kind: DirectoryKind::Future,
            topic_id: Some(self.partition.topic_id()),
            config: self.config(),
            now_ms: self.env.clock.wall_ms(),
        };
        Ok(self.target.open_log(open)?)
    }

    /// The topic's log config with automatic flushing disabled. No replica repairs a future log.
    fn config(&self) -> LogConfig {
        let log = self.partition.settings().log.clone();
        LogConfig { flush_messages: i64::MAX, flush_ms: i64::MAX, replicated: false, ..log }
    }

    fn replica<T>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> Result<T, MoveError>,
    ) -> Result<T, MoveError> {
        self.partition.with_log(work).unwrap_or(Err(MoveError::Gone))
    }

    /// Copies up to `bytes_max` bytes of a moving replica to its new log directory, but at least
    /// one batch. Flushes the copy once it has caught up with the replica.
    pub(crate) fn step(
        &self,
        copy: &mut PartitionLog,
        bytes_max: usize,
    ) -> Result<CopyProgress, MoveError> {
        let (chunk, local_start) = self.replica(|log| {
            let from = truncate_to_match(log, copy, self.env.clock.wall_ms())?;
            Ok((read(log, from, bytes_max)?, log.local_start_offset()))
        })?;
        // The bytes are read without the lock.
        let bytes = self.append(copy, &chunk, local_start)?;
        let is_at_end = bytes == 0;
        if is_at_end {
            copy.flush(self.env.clock.wall_ms())?;
        }
        Ok(CopyProgress { bytes, is_at_end })
    }

    fn append(
        &self,
        copy: &mut PartitionLog,
        chunk: &FetchData,
        local_start: Offset,
    ) -> Result<usize, MoveError> {
        let now_ms = self.env.clock.wall_ms();
        let bytes = chunk.read_all()?;
        let first = match BatchHeader::parse_stored(&bytes) {
            Ok(header) => Some(header.base_offset),
            Err(BatchError::Incomplete { .. }) => None,
            Err(error) => return Err(MoveError::Read(std::io::Error::other(error))),
        };
        if copy.log_end_offset() < local_start {
            // The copy is new or behind the log start. The first batch may begin below it.
            let start = first.map_or(local_start, |first| first.min(local_start));
            copy.truncate_fully_and_start_at(start, now_ms)?;
        }
        if first.is_none() {
            return Ok(0);
        }
        let is_large = bytes.len() as u64 > copy.config().segment_bytes;
        if is_large {
            // `segment.bytes` was reduced below the size of an existing batch.
            let segment_bytes = bytes.len() as u64;
            copy.set_config(LogConfig { segment_bytes, ..self.config() });
        }
        let appended = copy.append_as_follower(&bytes, LeaderEpoch::new(i32::MAX), now_ms);
        if is_large {
            copy.set_config(self.config());
        }
        Ok(appended?.bytes)
    }

    /// Finishes a move between log directories. Under the partition's lock, appends the remaining
    /// records to `copy` and swaps it with the replica's log, so that `copy` then holds the old
    /// log. Returns `false` if more than `rest_bytes_max` bytes remained to be copied.
    pub(crate) fn exchange(
        &self,
        copy: &mut PartitionLog,
        rest_bytes_max: usize,
    ) -> Result<bool, MoveError> {
        let flushes_each_append = self.partition.settings().log.flush_messages != i64::MAX;
        let exchanged = self.partition.exchange_log(|log| {
            let now_ms = self.env.clock.wall_ms();
            if log.is_failed() {
                return Err(MoveError::Gone);
            }
            let mut copied: usize = 0;
            loop {
                let from = truncate_to_match(log, copy, now_ms)?;
                let chunk = read(log, from, CHUNK_BYTES)?;
                let bytes = self.append(copy, &chunk, log.local_start_offset())?;
                if bytes == 0 {
                    break;
                }
                copied = copied.saturating_add(bytes);
                if copied > rest_bytes_max {
                    return Ok(false);
                }
            }
            // Copy leader epochs that have no records yet.
            let latest = copy.latest_epoch();
            for (epoch, start) in log.epoch_entries() {
                if *epoch > latest {
                    copy.assign_epoch(*epoch, *start)?;
                }
            }
            copy.set_config(log.config().clone());
            copy.set_high_watermark(log.high_watermark());
            copy.increment_log_start_offset(log.log_start_offset())?;
            copy.inherit_losses(log)?;
            // Preserve durability. Most data was flushed before the lock was taken.
            if flushes_each_append || log.durable_offset() > copy.durable_offset() {
                copy.flush(now_ms)?;
            }
            copy.promote()?;
            std::mem::swap(log, copy);
            Ok(true)
        });
        exchanged.unwrap_or(Err(MoveError::Gone))
    }
}

/// Truncates the copy in the new log directory so that it matches the moving replica's log, and
/// returns the next offset to copy. A copy that ends below a tiered log's local start continues there.
fn truncate_to_match(
    log: &PartitionLog,
    copy: &mut PartitionLog,
    now_ms: i64,
) -> Result<Offset, MoveError> {
    copy.restart_if_repaired(log, now_ms)?;
    let epoch = copy.latest_epoch();
    if epoch != LeaderEpoch::NONE
        && let Some(found) = log.end_offset_for_epoch(epoch)
        && found.end_offset < copy.log_end_offset()
    {
        copy.truncate_to(found.end_offset, now_ms)?;
    }
    if copy.log_end_offset() > log.log_end_offset() {
        copy.truncate_to(log.log_end_offset(), now_ms)?;
    }
    if copy.config().tiered != log.config().tiered {
        copy.set_config(LogConfig { tiered: log.config().tiered, ..copy.config().clone() });
    }
    // The replica has fetched remote records back since the copy began.
    if copy.local_start_offset() > log.local_start_offset() {
        copy.truncate_fully_and_start_at(Offset::ZERO, now_ms)?;
    }
    // A copy that starts too late would drop the remote records before it.
    let is_apart = copy.log_end_offset() < log.local_start_offset()
        || copy.log_start_offset() > log.log_start_offset();
    if is_apart && let Some(remote) = log.remote_state()? {
        copy.reset_to_remote(&remote, now_ms)?;
    }
    Ok(copy.log_end_offset().max(log.local_start_offset()))
}

fn read(log: &mut PartitionLog, from: Offset, bytes_max: usize) -> Result<FetchData, MoveError> {
    let segment_bytes = usize::try_from(log.config().segment_bytes).unwrap_or(CHUNK_BYTES);
    let bounds = ReadBounds {
        offset_max: log.log_end_offset(),
        bytes_max: CHUNK_BYTES.min(segment_bytes).min(bytes_max),
        min_one_batch: true,
        with_aborted: false,
    };
    Ok(log.read(from, &bounds)?)
}
