//! Zeros ahead of an active segment whose writers wait for one small sync after the other.
//!
//! A sync of blocks that were written before changes no extent and no length, and so is shorter.
//! Each byte is then written twice, so only a log earns it that has had the disk to itself
//! for many such syncs in a short time, and only in space that is taken for it anyway (`ahead`).
//!
//! Invariants: zeros stand only behind the last batch of the active segment; they are gone, durably,
//! before a later segment is made and before a stop is clean. Recovery cuts them like
//! any write that was lost.

use super::PartitionLog;
use crate::error::LogError;
use keld_env::File;
use std::io::IoSlice;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// So many syncs are judged together.
const SYNCS: u64 = 64;

/// They must come within so long: a slow disk has no bytes to spare, and a rare sync gains nothing.
const WITHIN_MS: i64 = 250;

/// Bytes of a sync. Less mostly changes no extent anyway; with more it is the bytes that take the time.
const SYNC_BYTES: RangeInclusive<u64> = 2 << 10..=128 << 10;

/// Zeros are written for so many syncs at a time, and are on the disk with the first of them.
const SYNCS_AHEAD: u64 = 24;
const STEP_BYTES: RangeInclusive<u64> = 256 << 10..=2 << 20;

const PAGE_BYTES: u64 = 4096;

static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// What is known of the syncs of one segment.
#[derive(Debug, Default)]
pub(super) struct Zeros {
    /// Those that are not judged yet, and the time and the segment's size at the first of them.
    syncs: u64,
    since: (i64, u64),
    /// Bytes of a sync, if those judged last have earned zeros.
    each: Option<u64>,
    /// Where the file ends if it ends in zeros, else no more than the segment's size.
    until: u64,
    /// It did once: its length on the disk may still be that.
    were_written: bool,
}

impl Zeros {
    /// Whether a file of `size` bytes of batches may be longer.
    pub(super) fn stand_behind(&self, size: u64) -> bool {
        self.until > size
    }

    /// The file was cut behind its last batch.
    pub(super) fn note_cut(&mut self) {
        *self = Self { were_written: self.were_written, ..Self::default() };
    }

    /// Takes note of a sync of `size` bytes; up to where zeros are due before it, at most to `limit`.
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
    /// Tells that the flush that is prepared next is waited for, and is the only one of its disk.
    /// Where many such follow each other, those to come are made shorter.
    pub fn expect_lone_flush(&mut self, now_ms: i64) {
        let base = self.active_base();
        let is_written = self.config.zeros_ahead && self.ahead.is_of(base);
        let Some(file) = self.active_file.get().filter(|_| is_written) else { return };
        if self.check_usable().is_err() || !self.damaged.is_empty() {
            return;
        }
        let (size, limit) = (self.segment_size(base), self.ahead.taken(&self.config));
        let zeros = &mut self.ahead.zeros;
        let Some(until) = zeros.due(size, limit, now_ms) else { return };
        let from = std::mem::replace(&mut zeros.until, until).max(size);
        zeros.were_written = true;
        let length = usize::try_from(until - from).unwrap_or(0);
        let starts = (0..length).step_by(ZEROS.len());
        let pieces = starts.map(|start| ZEROS.get(..length - start).unwrap_or(&ZEROS));
        let mut slices: Vec<_> = pieces.map(IoSlice::new).collect();
        if let Err(error) = file.write_all_at(&mut slices, from) {
            // What is wrong with the disk is told by the sync, or by the next append.
            tracing::debug!(partition = %self.partition, %error, "no zeros are written ahead");
            zeros.each = None;
        }
    }

    /// Cuts the zeros off, if there ever were any, and gives the file that is then to be synced.
    pub(super) fn remove_zeros(&mut self) -> Result<Option<Arc<dyn File>>, LogError> {
        let base = self.active_base();
        if !self.ahead.is_of(base) || !self.ahead.zeros.were_written {
            return Ok(None);
        }
        let file = self.active_log()?;
        self.release_ahead(file.as_ref(), base, self.segment_size(base))?;
        Ok(Some(file))
    }

    /// Whether the active segment's file may end in zeros.
    pub(super) fn has_zeros(&self) -> bool {
        let base = self.active_base();
        self.ahead.is_of(base) && self.ahead.zeros.stand_behind(self.segment_size(base))
    }
}
