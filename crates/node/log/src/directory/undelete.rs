//! Undeleting topics: retains the logs of a deleted topic intact, and restores them under a new
//! topic ID.
//!
//! A retained log is in an ordinary `-delete` directory. The unique suffix of that directory's name
//! is the old topic ID.

use super::{LogDirectory, PartitionDirectory, VOLUME_SYNC_MIN};
use crate::error::LogError;
use crate::file_names::{self, DirectoryKind};
use crate::log::PartitionLog;
use crate::metadata_files;
use keld_types::{Offset, TopicId, TopicPartition};

/// The retained log of a deleted partition, to be restored with [`LogDirectory::undelete`].
#[derive(Clone, Debug)]
pub struct UndeleteLog {
    /// The directory that still holds the log of the deleted partition.
    pub kept: PartitionDirectory,
    /// The topic and partition under which the deleted log is restored.
    pub partition: TopicPartition,
    /// The log start offset when the topic was deleted.
    pub log_start: Offset,
    /// The high watermark when the topic was deleted.
    pub high_watermark: Offset,
    /// The log end offset when the topic was deleted. All records below it are synced to disk.
    pub log_end: Offset,
}

impl LogDirectory {
    /// Closes the `logs` of a deleted topic and syncs all their records to disk, so that the topic
    /// can be restored later.
    pub fn sync_for_undelete(
        &self,
        logs: &mut [PartitionLog],
        now_ms: i64,
    ) -> Result<(), LogError> {
        if logs.len() < VOLUME_SYNC_MIN || self.shared.volume.is_none() {
            return logs.iter_mut().try_for_each(|log| log.close(now_ms));
        }
        logs.iter_mut().try_for_each(PartitionLog::prepare_close)?;
        self.shared.sync_volume()?;
        logs.iter_mut().for_each(PartitionLog::complete_close);
        Ok(())
    }

    /// Restores the retained logs of a deleted topic as current replicas of the topic `topic_id`,
    /// ready to be opened. The directories are renamed last, so after a crash the call can be
    /// repeated for the logs that are not restored yet.
    pub fn undelete(&self, topic_id: TopicId, logs: &[UndeleteLog]) -> Result<(), LogError> {
        self.shared.check()?;
        let metadata = metadata_files::encode_partition_metadata(topic_id);
        for log in logs {
            let file = log.kept.path.join(file_names::PARTITION_METADATA);
            self.shared.replace_file(&file, metadata.as_bytes())?;
            let start = Some(log.log_start);
            self.shared.note_offsets(&log.partition, log.log_end, start, log.high_watermark);
        }
        self.shared.write_checkpoints()?;
        for log in logs {
            let name = file_names::directory_name(&log.partition, DirectoryKind::Current, "");
            self.shared.rename(&log.kept.path, &self.path().join(name))?;
        }
        self.shared.sync_dir(self.path())
    }
}
