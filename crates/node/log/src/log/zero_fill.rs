//! Zero-fills the space after the active segment to speed up frequent small fsyncs.
//!
//! Syncing blocks that were already written changes no extent or file length, so it is faster.
//! Every byte is then written twice, so a log qualifies only after many small syncs in a short time
//! during which no other log used the disk. Only preallocated space is filled (see `preallocate`).
//!
//! Invariants: zeros exist only after the last batch of the active segment, and are durably removed
//! before a roll or a clean shutdown. Recovery truncates them like a lost write.

use super::PartitionLog;
use crate::error::LogError;
use keld_env::File;
use std::io::IoSlice;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The number of fsyncs over which a log measures its sync rate and size. After that many, it
/// decides whether to write zeros to the segment file ahead of its appends, which speeds up small
/// fsyncs.
const SYNCS: u64 = 64;

/// A log writes zeros ahead of its appends only if a series of `SYNCS` consecutive fsyncs completes
/// within this many milliseconds. A slow disk has no bandwidth to spare, and rare fsyncs gain
/// nothing.
const WITHIN_MS: i64 = 250;

/// A log writes zeros ahead of its appends only if the average number of bytes per fsync is in this
/// range. Smaller syncs rarely change a file system extent, and larger ones are dominated by the
/// data transfer.
const SYNC_BYTES: RangeInclusive<u64> = 2 << 10..=128 << 10;

/// When a log writes zeros ahead of its appends, it covers the data that it expects for this many
/// future fsyncs. The zeros reach the disk with the first of those fsyncs.
const SYNCS_AHEAD: u64 = 24;
const STEP_BYTES: RangeInclusive<u64> = 256 << 10..=2 << 20;

const PAGE_BYTES: u64 = 4096;

static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// Tracks the zeros that a log writes to a segment file ahead of its appends to speed up small
/// fsyncs. Also holds the fsync statistics that decide whether to write them.
#[derive(Debug, Default)]
pub(super) struct ZeroFill {
    /// The number of fsyncs counted since the log last decided whether to write zeros ahead of its
    /// appends. The `since` field holds the time and the segment size when counting began.
    syncs: u64,
    since: (i64, u64),
    /// The average number of bytes appended per fsync, as last measured. `None` if the measurement
    /// showed that the log should not write zeros ahead of its appends.
    each: Option<u64>,
    /// The position in the segment file up to which zeros were written ahead of the appends. Once
    /// appends have overwritten all the zeros, it is no greater than the segment's size.
    until: u64,
    /// Whether zeros were ever written after the segment's last batch, in which case the file's
    /// length on disk may still include them.
    were_written: bool,
}

impl ZeroFill {
    /// Whether the segment file may contain preallocated zeros after its first `size` bytes.
    pub(super) fn extends_past(&self, size: u64) -> bool {
        self.until > size
    }

    /// Records that the segment file was truncated after its last batch, which removed any
    /// preallocated zeros.
    pub(super) fn note_cut(&mut self) {
        *self = Self { were_written: self.were_written, ..Self::default() };
    }

    /// Counts an upcoming fsync of a segment that holds `size` bytes, and decides whether to write
    /// zeros ahead of the appends first. If so, returns the file position up to which to write
    /// them, at most `limit`.
    fn due(&mut self, size: u64, limit: u64, now_ms: i64) -> Option<u64> {
        if self.syncs == SYNCS {
            let (since_ms, before) = self.since;
            let is_busy = (0..=WITHIN_MS).contains(&(now_ms - since_ms));
            let each = size.saturating_sub(before) / SYNCS;
            self.each = (is_busy && SYNC_BYTES.contains(&each)).then_some(each);
            self.syncs = 0;
        }
        if self.syncs == 0 {
            self.since = (now_ms, size);
        }
        self.syncs += 1;
        let each = self.each.filter(|each| self.until < size + 2 * each)?;
        let step = (each * SYNCS_AHEAD).clamp(*STEP_BYTES.start(), *STEP_BYTES.end());
        let until = (size + step).next_multiple_of(PAGE_BYTES).min(limit);
        (until > self.until.max(size)).then_some(until)
    }
}

impl PartitionLog {
    /// Hints that a client waits for the next flush and that no other log on the disk is being
    /// flushed. After many such flushes in a row, the log writes zeros ahead of its appends, which
    /// makes later flushes faster.
    pub fn hint_exclusive_flush(&mut self, now_ms: i64) {
        let base = self.active_base();
        let is_written = self.config.zeros_ahead && self.preallocation.is_of(base);
        let Some(file) = self.active_file.get().filter(|_| is_written) else { return };
        if self.check_usable().is_err() || !self.damaged.is_empty() {
            return;
        }
        let (size, limit) = (self.segment_size(base), self.preallocation.taken(&self.config));
        let zeros = &mut self.preallocation.zeros;
        let Some(until) = zeros.due(size, limit, now_ms) else { return };
        let from = std::mem::replace(&mut zeros.until, until).max(size);
        zeros.were_written = true;
        let length = usize::try_from(until - from).unwrap_or(0);
        let starts = (0..length).step_by(ZEROS.len());
        let pieces = starts.map(|start| ZEROS.get(..length - start).unwrap_or(&ZEROS));
        let mut slices: Vec<_> = pieces.map(IoSlice::new).collect();
        if let Err(error) = file.write_all_at(&mut slices, from) {
            // The sync or the next append will report a real disk error.
            tracing::debug!(partition = %self.partition, %error, "cannot zero-fill the segment");
            zeros.each = None;
        }
    }

    /// Truncates the zeros that were written after the active segment's last batch, and returns the
    /// file to sync. Returns `None` if no zeros were ever written.
    pub(super) fn remove_zeros(&mut self) -> Result<Option<Arc<dyn File>>, LogError> {
        let base = self.active_base();
        if !self.preallocation.is_of(base) || !self.preallocation.zeros.were_written {
            return Ok(None);
        }
        let file = self.active_log()?;
        self.release_preallocated(file.as_ref(), base, self.segment_size(base))?;
        Ok(Some(file))
    }

    /// Whether the active segment's file may end in zeros that the log wrote ahead of its appends.
    pub(super) fn has_zeros(&self) -> bool {
        let base = self.active_base();
        self.preallocation.is_of(base)
            && self.preallocation.zeros.extends_past(self.segment_size(base))
    }
}
