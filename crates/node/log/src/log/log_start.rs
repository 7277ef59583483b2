//! Makes a new log start offset durable at once, so that a crash cannot undo DeleteRecords.
//!
//! A log start inside a segment is also copied to `.keld-log-start` in the partition's directory, so
//! that the loss of the checkpoint file does not bring deleted records back.
//!
//! | bytes | field (big-endian) |
//! |---|---|
//! | 8 | the log start offset |
//! | 4 | CRC-32C of the above |

use super::PartitionLog;
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use keld_record::crc32c;
use keld_types::Offset;
use std::sync::Arc;

const COPY_NAME: &str = ".keld-log-start";
const COPY_BYTES: u64 = 12;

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
    /// Stages the log start offset, without waiting for a checkpoint write in flight.
    pub fn stage_log_start(&self) -> LogStartCheckpoint {
        self.shared.note_log_start(&self.partition, self.log_start);
        if !self.segments.contains_key(&self.log_start) {
            let mut content = self.log_start.get().to_be_bytes().to_vec();
            content.extend(crc32c(&content).to_be_bytes());
            self.shared.write_hint(&self.dir.join(COPY_NAME), &content);
        }
        LogStartCheckpoint(Arc::clone(&self.shared))
    }

    /// Takes the log start offset from its copy, if the checkpoint has none.
    pub(super) fn load_log_start_copy(&mut self) {
        if self.shared.has_log_start(&self.partition) {
            return;
        }
        let content = self.shared.disk.read_file(&self.dir.join(COPY_NAME), COPY_BYTES);
        if let Ok(content) = content
            && let Some((offset, crc)) = content.split_first_chunk::<8>()
            && crc == crc32c(offset).to_be_bytes()
        {
            self.log_start = self.log_start.max(Offset::new(i64::from_be_bytes(*offset)));
            self.local_start = self.log_start;
        }
    }

    /// Removes the copy if a truncation lowers the log start to `start`. The caller syncs the directory.
    pub(super) fn remove_log_start_copy_above(&self, start: Offset) -> Result<(), LogError> {
        if start < self.log_start {
            self.shared.remove_if_there(&self.dir.join(COPY_NAME))?;
        }
        Ok(())
    }
}
