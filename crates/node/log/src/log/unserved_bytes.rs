//! Finds the bytes in a log's files that no read returns, and that an erasure therefore cannot search.
//!
//! They are removed only if no record can be recovered from them, or if they were deleted already.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use keld_env::OpenMode;
use keld_types::Offset;

impl PartitionLog {
    /// Durably removes deleted segments, and the incomplete batch at the end of each truncated one.
    /// Describes the other bytes that the log does not serve. Blocks on I/O.
    pub fn erase_unserved_bytes(&mut self) -> Result<Vec<String>, LogError> {
        self.check_usable()?;
        let result = self.sweep_segment_files();
        let mut copies = self.note(result)?;

        let unreadable = self.lost.iter().filter(|lost| lost.unreadable.is_some());
        let ranges =
            unreadable.map(|it| it.range).chain(self.scrub_findings.iter().map(|it| it.range));
        copies.extend(ranges.filter(|range| range.to > self.local_start).map(|range| {
            format!(
                "the damaged records from offset {} to {} in {} cannot be searched; see \
                 `keld cluster health`",
                range.from,
                range.to,
                self.dir.display()
            )
        }));
        Ok(copies)
    }

    fn sweep_segment_files(&mut self) -> Result<Vec<String>, LogError> {
        // Until both are done, the log's own files can look like unknown ones.
        if !self.is_compaction_settled() {
            self.interrupt_compaction()?;
        }
        self.removal().run()?;

        let mut copies = Vec::new();
        for (base, kind, mark) in self.list_files()? {
            let path = self.dir.join(format!("{}{}", kind.name(base), mark.suffix()));
            if (kind, mark) == (SegmentFile::Log, FileMark::Deleted) {
                self.shared.remove_if_there(&path)?;
                self.shared.sync_dir(&self.dir)?;
            } else if (kind, mark) == (SegmentFile::Log, FileMark::None)
                && !self.erase_tail(base)?
            {
                self.omit_from_manifest();
                copies.push(format!(
                    "{} has records that the broker has not loaded; restart the broker",
                    path.display()
                ));
            }
        }
        Ok(copies)
    }

    /// Cuts the file of the segment at `base` to the size that the log serves. Returns false, and
    /// keeps the file, if the rest may have a complete batch.
    fn erase_tail(&mut self, base: Offset) -> Result<bool, LogError> {
        let path = SegmentFile::Log.path(&self.dir, base);
        let length = self.file_length(&path)?.unwrap_or(0);
        if length < self.segment_size(base) {
            self.forget_truncated(&path, 0)?;
            if let Some(range) = self.damaged.first() {
                return Err(self.damaged_error(*range));
            }
        }
        let size = self.segment_size(base);
        if length <= size || self.file_length(&path)?.is_none() {
            return Ok(true);
        }
        if base == self.active_base() || !self.segments.contains_key(&base) {
            return Ok(false);
        }

        let file = self.shared.open(&path, OpenMode::Write)?;
        let (scanned, _) = self.scan_complete_batches(base, file.as_ref(), size..length)?;
        if scanned.size > size
            || self.find_batch_after(base, size, file.as_ref(), length)?.is_some()
        {
            return Ok(false);
        }

        file.truncate(size).map_err(|error| self.shared.failure("truncate", &path, error))?;
        file.sync_data().map_err(|error| self.shared.failure("sync", &path, error))?;
        Ok(true)
    }
}
