//! Collects the places at which readers have met damage. The broker verifies them as a scrub does,
//! which starts their repair.
//!
//! A client cannot report a bad checksum, but it gets no further: it stops fetching, or asks for the
//! same records again. So the log remembers each read until another one continues at its end.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names;
use keld_types::Offset;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;

/// The most reads that a log remembers. A lagging reader needs one, and each of its reads searches them.
const READS_MAX: usize = 16;

/// A part of a log that needs verification. The more certain kinds sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Suspicion {
    /// A `.txnindex` is lost, and [`PartitionLog::restore_txn_indexes`] rebuilds it.
    TxnIndex,
    /// A reader has found corruption in the segment with this base offset.
    Segment(Offset),
    /// No read has continued the one at this offset.
    LastRead(Offset),
}

/// The part of a segment that one read has returned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServedRange {
    /// The base offset of the segment.
    pub base: Offset,
    /// The offset in the segment at which the read began.
    pub offset: Offset,
    /// The file positions. The last batch may be incomplete.
    pub bytes: Range<u64>,
}

#[derive(Debug)]
pub(super) struct Suspicions {
    segments: BTreeSet<Offset>,
    reads: Vec<LastRead>,
    /// The log end offset at the last two polls, the earlier first. Later records were validated
    /// moments ago, so readers that keep up with the log are not tracked.
    polled_ends: Cell<[Offset; 2]>,
}

#[derive(Debug)]
struct LastRead {
    range: ServedRange,
    /// A client that prefetches sends its next fetch before it has checked these batches.
    previous: Option<ServedRange>,
}

impl Suspicions {
    pub(super) fn new() -> Self {
        Self {
            segments: BTreeSet::new(),
            reads: Vec::new(),
            polled_ends: Cell::new([Offset::ZERO; 2]),
        }
    }

    /// The records that a log has when it opens are not recent.
    pub(super) fn track_reads_below(&self, log_end: Offset) {
        self.polled_ends.set([log_end; 2]);
    }
}

impl PartitionLog {
    /// Notes that a reader gets `range`, whose first batch has at least `first_batch_bytes`.
    #[inline]
    pub fn note_served(&mut self, range: ServedRange, first_batch_bytes: u64) {
        let [recent_start, _] = self.suspicions.polled_ends.get();
        if range.offset < recent_start {
            self.track_read(range, first_batch_bytes);
        }
    }

    #[inline(never)]
    fn track_read(&mut self, range: ServedRange, first_batch_bytes: u64) {
        let start = range.bytes.start;
        let before = (start == 0).then(|| self.segments.range(..range.base).next_back()).flatten();
        let (base, position) = before.map_or((range.base, start), |(base, it)| (*base, it.size));

        // A reader that has skipped a corrupt batch leaves more than one partial batch unread.
        let ends = position..position + first_batch_bytes;
        let is_continued = |LastRead { range: last, .. }: &LastRead| {
            last.base == base && last.offset < range.offset && ends.contains(&last.bytes.end)
        };
        let reads = &mut self.suspicions.reads;
        let previous = reads.iter().rposition(is_continued).map(|index| reads.remove(index).range);

        if let Some(repeated) = reads.iter_mut().find(|read| read.range.offset == range.offset) {
            repeated.range.bytes.end = repeated.range.bytes.end.max(range.bytes.end);
            repeated.previous = previous.or(repeated.previous.take());
        } else {
            // The oldest reads are the most suspect, so the newest gives way.
            reads.truncate(READS_MAX - 1);
            reads.push(LastRead { range, previous });
        }
    }

    /// Reports that the batch at `offset` is corrupt.
    pub fn report_damage(&mut self, offset: Offset) {
        let base = self.segments.range(..=offset).next_back().map(|(base, _)| *base);
        self.suspicions.segments.extend(base);
    }

    /// Reports the segment that `error` names, if it is about corruption.
    pub fn report_error(&mut self, error: &LogError) {
        if let LogError::Corrupt { path, .. } = error
            && let Some(name) = path.file_name().and_then(|name| name.to_str())
            && let Some((base, ..)) = file_names::parse_file_name(name)
        {
            self.report_damage(base);
        }
    }

    /// The parts of the log that await verification. Call it about once per second, because reads of
    /// a new record are tracked from the second call on.
    pub fn poll_suspicions(&self) -> Vec<Suspicion> {
        let [_, last_end] = self.suspicions.polled_ends.get();
        self.suspicions.polled_ends.set([last_end, self.log_end]);

        let index = self.has_lost_txn_index().then_some(Suspicion::TxnIndex);
        let segments = self.suspicions.segments.iter().copied().map(Suspicion::Segment);
        let reads = self.suspicions.reads.iter().map(|read| Suspicion::LastRead(read.range.offset));
        index.into_iter().chain(segments).chain(reads).collect()
    }

    /// Forgets the report about the segment at `base`, because it is being verified.
    pub fn dismiss_damage(&mut self, base: Offset) {
        self.suspicions.segments.remove(&base);
    }

    /// Forgets the read at `offset`, and returns the ranges in which its reader may have stopped.
    pub fn take_last_read(&mut self, offset: Offset) -> Vec<ServedRange> {
        let reads = &mut self.suspicions.reads;
        let Some(index) = reads.iter().position(|read| read.range.offset == offset) else {
            return Vec::new();
        };
        let LastRead { range, previous } = reads.remove(index);
        reads.shrink_to_fit();
        previous.into_iter().chain([range]).collect()
    }
}
