//! Preallocates disk space for a fast-growing active segment in large steps, so that appends do not
//! allocate blocks. The file length does not change.
//!
//! A segment qualifies by the bytes that this process has appended to it, so idle partitions hold
//! no extra space. Unused space is released when the segment is sealed, even after a crash.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use keld_env::File;
use keld_types::Offset;

/// Bytes that must be appended to a segment before preallocation starts.
const THRESHOLD_BYTES: u64 = 8 << 20;

/// Bytes of disk space that are preallocated for the active segment at a time.
const STEP_BYTES: u64 = 16 << 20;

/// The preallocation state of the active segment.
#[derive(Debug, Default)]
pub(super) struct Preallocation {
    base: Option<Offset>,
    /// The number of bytes that this process has appended to the active segment. It is reset when
    /// preallocation fails or its space is released.
    appended: u64,
    /// The file position up to which disk space is preallocated, or 0 if none is.
    until: u64,
}

impl Preallocation {
    /// Whether this process has appended to the log.
    pub(super) fn has_appends(&self) -> bool {
        self.base.is_some()
    }

    /// Whether disk space preallocation is being tracked for the segment at `base`. If so, this
    /// process has appended to that segment.
    fn is_of(&self, base: Offset) -> bool {
        self.base == Some(base)
    }
}

impl PartitionLog {
    /// Preallocates space for an append of `bytes` at `position` and for later appends.
    pub(super) fn preallocate(&mut self, file: &dyn File, base: Offset, position: u64, bytes: u64) {
        if !self.preallocation.is_of(base) {
            self.preallocation = Preallocation { base: Some(base), ..Preallocation::default() };
        }
        self.preallocation.appended += bytes;
        let is_there = position + bytes <= self.preallocation.until;
        if is_there || self.preallocation.appended < THRESHOLD_BYTES || self.config.preallocate {
            return;
        }
        let until = (position + bytes + STEP_BYTES).min(self.config.segment_bytes);
        // On failure, the append allocates its own blocks or reports a full disk.
        if until > position && file.reserve(position, until - position).is_ok() {
            self.preallocation.until = until;
        } else {
            self.preallocation.appended = 0;
        }
    }

    /// Releases the disk space that was preallocated beyond the first `size` bytes of a segment
    /// file.
    pub(super) fn release_preallocated(
        &mut self,
        file: &dyn File,
        base: Offset,
        size: u64,
    ) -> Result<(), LogError> {
        if self.preallocation.is_of(base) && self.preallocation.until > size {
            file.truncate(size).map_err(|error| {
                self.shared.failure("truncate", &SegmentFile::Log.path(&self.dir, base), error)
            })?;
            (self.preallocation.appended, self.preallocation.until) = (0, 0);
        }
        Ok(())
    }
}
