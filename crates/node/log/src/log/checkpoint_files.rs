//! A log's metadata files: the leader epoch checkpoint, producer snapshots and the topic ID.

use super::PartitionLog;
use crate::checkpoint;
use crate::epochs::LeaderEpochCache;
use crate::error::LogError;
use crate::file_names::{self, SegmentFile};
use crate::metadata_files;
use crate::producers::{self, Producers};
use keld_env::{File, OpenMode};
use keld_types::{LeaderEpoch, Offset};
use smallvec::SmallVec;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Sector size in bytes: the unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

impl PartitionLog {
    /// Records that leader epoch `epoch` starts at the offset `start`. This is done even if the
    /// epoch never gets a record, so that a follower with records of an abandoned epoch learns
    /// where to truncate (KAFKA-10706). Fails if records before `start` have a newer epoch, because
    /// they would be left without one.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) -> Result<(), LogError> {
        self.check_usable()?;
        if let Some(newest) = self.epochs.newer_before(epoch, start) {
            let partition = self.partition.clone();
            return Err(LogError::StaleEpoch { partition, epoch, start, newest });
        }
        if self.epochs.assign(epoch, start) {
            self.metadata_files.lacks_epochs = true;
        }
        Ok(())
    }

    /// Removes the epochs that a failed append has left beyond the log end. They would make the log
    /// refuse the same batches when they are fetched again.
    pub(super) fn forget_unwritten_epochs(&mut self) {
        let newest = self.epochs.latest().map(|(epoch, _)| epoch);
        if self.epochs.truncate_from_end(self.log_end.next()) {
            self.metadata_files.lacks_epochs = true;
            self.metadata_files.stale_epoch = self.metadata_files.stale_epoch.max(newest);
        }
    }

    /// Writes the leader epoch cache to `leader-epoch-checkpoint`. The file is durable when this
    /// returns.
    pub(super) fn write_epochs(&mut self) -> Result<(), LogError> {
        let text = checkpoint::encode_epochs(self.epochs.entries());
        self.shared.replace_file(&self.dir.join(file_names::LEADER_EPOCHS), text.as_bytes())?;
        self.metadata_files.lacks_epochs = false;
        self.metadata_files.stale_epoch = None;
        Ok(())
    }

    /// Writes the leader epochs after a truncation, which cannot stop halfway. On a full disk, the next
    /// append writes them before its records.
    pub(super) fn write_truncated_epochs(&mut self) -> Result<(), LogError> {
        match self.write_epochs() {
            Err(LogError::NoSpace { .. }) => {
                self.metadata_files.lacks_epochs = true;
                self.metadata_files.stale_epoch = Some(LeaderEpoch::new(i32::MAX));
                Ok(())
            }
            result => result,
        }
    }

    /// Brings `leader-epoch-checkpoint`, which had the entries `saved`, in line with a log that was
    /// just loaded. A later recovery reads only the batches after the recovery point, so the file
    /// must be durable before that point passes an epoch's start. `has_synced_segments` tells
    /// whether this load has moved the recovery point.
    pub(super) fn save_recovered_epochs(
        &mut self,
        mut saved: LeaderEpochCache,
        has_synced_segments: bool,
    ) -> Result<(), LogError> {
        let newest = saved.latest().map(|(epoch, _)| epoch);
        // Kafka leaves such an entry in every idle partition, so its removal waits for an append.
        self.metadata_files.stale_epoch = newest.filter(|_| saved.truncate_from_end(self.log_end));
        if saved == self.epochs && !has_synced_segments {
            return Ok(());
        }
        match self.write_epochs() {
            // The next append writes the file.
            Err(LogError::NoSpace { .. }) => {
                self.metadata_files.lacks_epochs = true;
                Ok(())
            }
            // A file that cannot be read is rebuilt at every load.
            Err(LogError::Unusable { .. }) => Ok(()),
            result => result,
        }
    }

    /// Durably removes entries without records from `leader-epoch-checkpoint`, if they would claim
    /// the records of `epoch` that are about to be appended. Recovery replaces such an entry only
    /// with a newer epoch.
    pub(super) fn remove_stale_epochs(&mut self, epoch: LeaderEpoch) -> Result<(), LogError> {
        if self.metadata_files.stale_epoch.is_some_and(|stale| epoch <= stale) {
            return self.write_epochs();
        }
        self.metadata_files.stale_epoch = None;
        Ok(())
    }

    /// Writes `leader-epoch-checkpoint` if it is out of date, without syncing it. The next flush
    /// makes it durable. Until then, recovery can rebuild it from the batches after the recovery
    /// point.
    pub(super) fn write_new_epochs(&mut self) -> Result<(), LogError> {
        if !self.metadata_files.lacks_epochs {
            return Ok(());
        }
        let text = checkpoint::encode_epochs(self.epochs.entries());
        let path = self.dir.join(file_names::LEADER_EPOCHS);
        if text.len() <= SECTOR_BYTES && self.overwrite_small(&path, text.as_bytes())? {
            self.metadata_files.lacks_epochs = false;
            return Ok(());
        }
        let temporary = path.with_added_extension("tmp");
        self.write_small(&temporary, text.as_bytes())?;
        self.shared.rename(&temporary, &path)?;
        self.metadata_files.lacks_epochs = false;
        Ok(())
    }

    /// Writes a small file without syncing it. The log's next flush makes it durable.
    fn write_small(&mut self, path: &Path, content: &[u8]) -> Result<(), LogError> {
        let file = self.shared.open(path, OpenMode::Truncate)?;
        file.write_all_at(&mut [IoSlice::new(content)], 0)
            .map_err(|error| self.shared.failure("write", path, error))?;
        self.metadata_files.writes.made += 1;
        self.names.inside.made += 1;
        Ok(())
    }

    /// Overwrites in place a metadata file that fits in one disk sector. Returns `false` if the
    /// existing file is longer than `content`. After a power loss the file holds the old content,
    /// the new content or a truncated version. A leader epoch checkpoint that is left with a wrong
    /// entry count is rebuilt from the batches.
    fn overwrite_small(&mut self, path: &Path, content: &[u8]) -> Result<bool, LogError> {
        let file = match self.shared.open(path, OpenMode::Create) {
            // The caller can still replace the file by renaming.
            Err(LogError::Unusable { .. }) => return Ok(false),
            opened => opened?,
        };
        let length = file.len().map_err(|error| self.shared.failure("stat", path, error))?;
        if length > content.len() as u64 {
            return Ok(false);
        }
        file.write_all_at(&mut [IoSlice::new(content)], 0)
            .map_err(|error| self.shared.failure("write", path, error))?;
        self.metadata_files.writes.made += 1;
        self.names.inside.made += u64::from(length == 0);
        Ok(true)
    }

    /// Returns the paths of the log's `partition.metadata` and `leader-epoch-checkpoint` files, if
    /// they need a sync.
    pub(super) fn unsynced_small_files(&self) -> SmallVec<PathBuf, 2> {
        if self.metadata_files.writes.are_synced() {
            return SmallVec::new();
        }
        let names = [file_names::PARTITION_METADATA, file_names::LEADER_EPOCHS];
        names.into_iter().map(|name| self.dir.join(name)).collect()
    }

    /// Writes `partition.metadata` unless it is already written. Called before the log's first
    /// record and at a clean shutdown. The next flush makes the file durable.
    #[inline]
    pub(super) fn write_partition_metadata(&mut self) -> Result<(), LogError> {
        if self.metadata_files.has_topic_id { Ok(()) } else { self.write_topic_id() }
    }

    #[cold]
    fn write_topic_id(&mut self) -> Result<(), LogError> {
        if let Some(id) = self.topic_id {
            let text = metadata_files::encode_partition_metadata(id);
            let path = self.dir.join(file_names::PARTITION_METADATA);
            self.write_small(&path, text.as_bytes())?;
            self.metadata_files.has_topic_id = true;
        }
        Ok(())
    }

    /// Writes the producer state to the `.snapshot` file for `offset`, and returns that file for
    /// the caller to sync. If the disk is full the snapshot is skipped, which only means that more
    /// of the log must be replayed later.
    pub(super) fn write_snapshot(
        &mut self,
        offset: Offset,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        if self.snapshots.last().is_some_and(|last| *last >= offset) {
            return Ok(None);
        }
        let bytes = producers::encode(self.producers.entries().iter());
        let written = self.open_truncated(SegmentFile::Snapshot, offset).and_then(|file| {
            file.write_all_at(&mut [IoSlice::new(&bytes)], 0)
                .map_err(|error| self.write_failure(SegmentFile::Snapshot, offset, error))?;
            Ok(file)
        });
        match written {
            Ok(file) => {
                self.snapshots.insert(offset);
                self.names.inside.made += 1;
                Ok(Some(file))
            }
            Err(LogError::NoSpace { path }) => {
                tracing::warn!(
                    path = %path.display(), "disk full: cannot write the producer snapshot"
                );
                self.shared.remove_if_there(&path)?;
                Ok(None)
            }
            Err(LogError::Unusable { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes the producer snapshots for whose offsets `gone` returns true. Returns whether there
    /// were any.
    pub(super) fn remove_snapshots(
        &mut self,
        gone: impl Fn(Offset) -> bool,
    ) -> Result<bool, LogError> {
        let offsets: Vec<Offset> =
            self.snapshots.iter().copied().filter(|offset| gone(*offset)).collect();
        for offset in &offsets {
            match self.shared.remove_if_there(&SegmentFile::Snapshot.path(&self.dir, *offset)) {
                // A file that cannot be removed is ignored from now on.
                Ok(_) | Err(LogError::Unusable { .. }) => {}
                Err(error) => return Err(error),
            }
            self.snapshots.remove(offset);
            self.names.inside.made += 1;
        }
        Ok(!offsets.is_empty())
    }

    /// Loads the producer state from the newest valid snapshot whose offset is above the log start
    /// offset and at most `end`. Corrupt snapshots are removed. Returns the offset from which the
    /// log must be replayed.
    pub(super) fn load_snapshot(&mut self, end: Offset, now_ms: i64) -> Result<Offset, LogError> {
        self.producers = Producers::default();
        let (log_start, start) = (self.log_start, self.local_start);
        // The snapshot at a tiered log's local start holds the producers of its remote records.
        self.remove_snapshots(|offset| offset > end || offset <= log_start || offset < start)?;
        while let Some(offset) = self.snapshots.last().copied() {
            let path = SegmentFile::Snapshot.path(&self.dir, offset);
            let decoded = match self.shared.read_small(&path, producers::BYTES_MAX) {
                Ok(Some(bytes)) => producers::decode(&bytes),
                Ok(None) => Err("the file is missing".to_owned()),
                Err(LogError::InvalidFile { reason, .. }) => Err(reason),
                Err(error) if error.is_unusable() => Err(error.to_string()),
                Err(error) => return Err(error),
            };
            match decoded {
                Ok(entries) => {
                    let expiration_ms = self.config.producer_id_expiration_ms;
                    self.producers = Producers::from_entries(entries, now_ms, expiration_ms);
                    return Ok(offset);
                }
                Err(reason) => {
                    tracing::warn!(
                        path = %path.display(), reason, "deleting a corrupt producer snapshot"
                    );
                    self.remove_snapshots(|other| other == offset)?;
                }
            }
        }
        Ok(start)
    }
}
