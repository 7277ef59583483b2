//! Segment files that somebody removed: under the running node, or since the clean stop whose
//! manifest the log came from.
//!
//! Where the oldest are gone the log begins at what is left, as if retention had taken them. One in
//! between leaves a gap, which readers step over. Where the newest are gone the log is damaged:
//! their offsets were given to records that others may have, so they are not given again before
//! somebody gives the records up.

use super::{DamagedRange, PartitionLog};
use crate::error::LogError;
use crate::names::{FileMark, SegmentFile};
use crate::segment::Segment;
use keld_env::OpenMode;
use keld_types::Offset;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// A file that could not be used.
#[derive(Debug)]
pub(super) struct Unusable {
    path: PathBuf,
    /// It could not be opened, which may go well by now.
    was_opened: bool,
    reason: String,
}

impl Unusable {
    pub(super) fn new(action: &str, path: &Path, error: &io::Error) -> Self {
        let reason = format!("cannot {action} {}: {}", path.display(), error.kind());
        Self { path: path.to_owned(), was_opened: action == "open", reason }
    }
}

impl PartitionLog {
    /// What keeps the log from being served whole, in words; `None` when nothing does. Looks whether
    /// a file that could not be used can be now.
    pub fn trouble(&mut self) -> Option<String> {
        if self.shared.is_offline() {
            return None;
        }
        if let (Some(first), Some(last)) = (self.damaged.first(), self.damaged.last()) {
            let (from, to, dir) = (first.from, last.to, self.dir.display());
            return Some(format!(
                "records from offset {from} to {to} are damaged or gone in {dir}: they are not \
                 served, and nothing is written"
            ));
        }
        let held = self.unusable.take()?;
        let is_active = held.path == SegmentFile::Log.path(&self.dir, self.active_base());
        let mode = if is_active { OpenMode::Write } else { OpenMode::Read };
        let is_well = held.was_opened && !self.failed;
        if is_well && self.shared.disk.open(&held.path, mode).is_ok() {
            return None;
        }
        Some(self.unusable.insert(held).reason.clone())
    }

    /// Does work, and does it again without the segments whose files turn out to be gone.
    pub(super) fn with_what_is_there<T>(
        &mut self,
        mut work: impl FnMut(&mut Self) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        loop {
            let result = work(self);
            let is_missing = matches!(&result, Err(error) if error.is_missing());
            if !is_missing || !self.forget_missing()? {
                return self.note(result);
            }
        }
    }

    /// Looks which segments have their file, and forgets the others. Returns whether there were any.
    pub(super) fn forget_missing(&mut self) -> Result<bool, LogError> {
        let result = self.find_missing();
        self.note(result)
    }

    fn find_missing(&mut self) -> Result<bool, LogError> {
        // Names that are changing say nothing.
        if !self.is_compaction_settled() {
            return Ok(false);
        }
        let files = self.list_files()?;
        let there: BTreeSet<Offset> = files
            .iter()
            .filter(|(_, kind, mark)| *kind == SegmentFile::Log && *mark == FileMark::None)
            .map(|(base, _, _)| *base)
            .collect();
        let is_missing =
            |segment: &&Segment| segment.size > 0 && !there.contains(&segment.base_offset);
        let missing: Vec<Offset> =
            self.segments.values().filter(is_missing).map(|segment| segment.base_offset).collect();
        let (Some(first), Some(last)) = (missing.first(), missing.last()) else { return Ok(false) };
        self.interrupt_compaction()?;
        tracing::error!(
            partition = %self.partition, count = missing.len(),
            first = %SegmentFile::Log.path(&self.dir, *first).display(),
            last = %SegmentFile::Log.path(&self.dir, *last).display(),
            "segment files are gone: the records in them are lost here"
        );
        let was_active = *last == self.active_base();
        missing.iter().for_each(|base| self.forget_segment(*base));
        if was_active {
            self.lose_end(&missing)?;
        }
        let start = self.segments.first_key_value().map_or(self.log_end, |(base, _)| *base);
        if start > self.log_start && self.damaged.first().is_none_or(|range| range.from >= start) {
            self.log_start = start;
            self.epochs.truncate_from_start(start);
            self.set_high_watermark(self.high_watermark);
        }
        Ok(true)
    }

    /// The newest segments are gone: from the first of them on everything is.
    fn lose_end(&mut self, missing: &[Offset]) -> Result<(), LogError> {
        let kept = self.segments.last_key_value().map(|(base, _)| *base);
        let from = missing.iter().copied().find(|base| kept.is_none_or(|kept| *base > kept));
        let range = DamagedRange { from: from.unwrap_or(self.log_end), to: self.log_end };
        self.damaged.push(range);
        let (end, jitter_ms) = (self.log_end, self.jitter(self.log_end));
        self.segments.insert(end, Segment::alone(end, 0, jitter_ms));
        self.write_damage_mark()
    }
}
