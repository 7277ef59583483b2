//! Compaction options, step results and statistics.

/// Resource limits and inputs of a compaction.
#[derive(Clone, Copy, Debug)]
pub struct CompactOptions {
    /// Memory for the key map: this thread's share of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes_max: u64,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// This thread's share of `log.cleaner.io.buffer.size`.
    pub buffer_bytes: usize,
    /// Bytes that a step reads and writes before returning to the caller.
    pub step_bytes: u64,
    /// A random hash key, which prevents producers from constructing key collisions.
    pub secret: [u8; 16],
    /// Wall-clock time in milliseconds.
    pub now_ms: i64,
}

/// The result of one compaction step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The step made progress, and more steps follow.
    Worked {
        /// Bytes read and written by the step.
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
    /// Bytes read from segments in both passes.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// Records examined individually in the second pass.
    pub records_read: u64,
    /// The number of `records_read` that were retained.
    pub records_kept: u64,
    /// Records without a key, which were dropped.
    pub keyless_records: u64,
    /// Distinct keys in the dirty range.
    pub keys: u64,
    /// Utilization of the key map, from 0 to 1.
    pub map_utilization: f64,
}
