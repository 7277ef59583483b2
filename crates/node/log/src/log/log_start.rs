//! Makes a new log start offset durable at once, so that a crash cannot undo DeleteRecords.

use super::PartitionLog;
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use std::sync::Arc;

/// A log start offset that is staged in its log directory's checkpoint, but not written yet.
#[derive(Debug)]
#[must_use = "the log start offset is durable only after `write`"]
pub struct LogStartCheckpoint(Arc<DirectoryState>);

impl LogStartCheckpoint {
    /// Writes the checkpoint, unless another write has covered it. Blocks, and needs no partition
    /// lock.
    pub fn write(self) -> Result<(), LogError> {
        self.0.check()?;
        self.0.write_checkpoints()
    }
}

impl PartitionLog {
    /// Stages the log start offset. Blocks while the checkpoint is being written.
    pub fn stage_log_start(&self) -> LogStartCheckpoint {
        self.shared.note_log_start(&self.partition, self.log_start);
        LogStartCheckpoint(Arc::clone(&self.shared))
    }
}
