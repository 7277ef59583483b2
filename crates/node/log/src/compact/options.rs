//! Compaction options, step results and statistics.

/// Resource limits and inputs of a compaction.
#[derive(Clone, Copy, Debug)]
pub struct CompactOptions {
    /// Memory limit in bytes for compaction's map from key to newest offset: this cleaner thread's
    /// share of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes_max: u64,
    /// `log.cleaner.io.buffer.load.factor`: the fraction of the slots in its key-to-offset hash map
    /// that compaction may fill.
    pub load_factor: f64,
    /// Size in bytes of compaction's read buffer: this cleaner thread's share of
    /// `log.cleaner.io.buffer.size`.
    pub buffer_bytes: usize,
    /// Bytes that one compaction step reads and writes before returning to the caller.
    pub step_bytes: u64,
    /// A random secret with which compaction hashes record keys, so that producers cannot construct
    /// colliding keys.
    pub secret: [u8; 16],
    /// The current time in Unix milliseconds.
    pub now_ms: i64,
    /// The latest time, in Unix milliseconds, at which every replica is known to have had all
    /// committed records. Only tombstones and transaction markers that had expired by then are
    /// removed, because a replica that missed one would keep the record that it cancels.
    pub replicated_as_of_ms: i64,
}

/// The result of one compaction step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The compaction made progress but is not finished, so the caller must run another step.
    Worked {
        /// The number of bytes that this compaction step read and wrote.
        bytes: u64,
    },
    /// The caller must now call `PartitionLog::commit_compaction` to rename files.
    Commit,
    /// The compaction is complete.
    Done,
}

/// Statistics of a compaction, for logging and metrics.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct CompactStats {
    /// Size of the rewritten segments before compaction, in bytes.
    pub bytes_before: u64,
    /// Size of the rewritten segments after compaction, in bytes.
    pub bytes_after: u64,
    /// Bytes read from segments while building the key map and while rewriting the segments.
    pub bytes_read: u64,
    /// Bytes that the compaction wrote to new segments.
    pub bytes_written: u64,
    /// The number of records that compaction examined individually while rewriting segments.
    pub records_read: u64,
    /// The number of individually examined records (`records_read`) that compaction retained.
    pub records_kept: u64,
    /// The number of records that compaction dropped because they have no key.
    pub keyless_records: u64,
    /// The offset of the last expired tombstone that was kept for a reader.
    pub last_unread_tombstone: Option<keld_types::Offset>,
    /// The offset of the last such tombstone that is overdue.
    pub last_overdue_tombstone: Option<keld_types::Offset>,
    /// The number of distinct keys in the dirty (not yet compacted) range of the log.
    pub keys: u64,
    /// How full compaction's map from key to newest offset became, from 0 to 1.
    pub map_utilization: f64,
}
