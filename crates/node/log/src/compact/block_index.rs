//! Indexes the records of large batches by compression block, so that the second pass decompresses
//! only the blocks that hold retained records.
//!
//! A batch of several hundred kilobytes is compressed in independent blocks. The first pass records
//! where each block ends, and marks the first record of each block and the record that reaches its
//! end. The records between two marks are decompressed or skipped as a unit. Both passes visit the
//! batches in the same order.

use super::retained_offsets::RetainedOffsets;
use keld_record::{BatchHeader, Piece};
use keld_types::Offset;
use std::collections::VecDeque;
use std::ops::Range;

/// The position and offset delta of a record at the boundary of a compression block within a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RecordMark {
    /// The byte position at which the record starts in the decompressed batch.
    at: u32,
    offset_delta: i32,
}

/// An index of one compressed record batch: where each of its independently compressed blocks ends,
/// and which records lie at those boundaries. Compaction uses it to decompress only the blocks that
/// it needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BlockIndex {
    base: Offset,
    /// The end position of each compression block, in bytes into the decompressed batch.
    ends: Box<[u32]>,
    /// The positions and offset deltas of the records at the boundaries between a batch's
    /// compression blocks, in increasing offset order.
    marks: Box<[RecordMark]>,
}

/// The indexes of compression blocks for several record batches, oldest batch first. Compaction
/// builds them while it maps keys, and uses them later while it rewrites the segments.
#[derive(Debug, Default)]
pub(crate) struct BlockIndexes {
    held: VecDeque<BlockIndex>,
    bytes_left: usize,
    builder: BlockIndexBuilder,
}

/// Builds the index of compression blocks for the batch that compaction is reading.
#[derive(Debug, Default)]
struct BlockIndexBuilder {
    ends: Vec<u32>,
    marks: Vec<RecordMark>,
    /// The index of the compression block that contains the start of the most recently indexed
    /// record of the batch.
    piece: usize,
    last_delta: i32,
    is_good: bool,
}

/// The byte ranges and compression blocks of a record batch that compaction must decompress to read
/// the records that it retains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SelectedRanges {
    /// The byte ranges of the decompressed batch that compaction must read. Each holds only whole
    /// records, and together they cover all records to retain.
    pub(crate) records: Vec<Range<usize>>,
    /// All compression blocks of the record batch. A flag on each says whether compaction must
    /// decompress it to read the records to retain.
    pub(crate) pieces: Vec<Piece>,
}

impl BlockIndexes {
    /// Creates an empty store for the indexes of record batches' compression blocks. It uses at
    /// most `bytes_max` bytes of memory.
    pub(crate) fn new(bytes_max: u64) -> Self {
        let bytes_left = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        Self { bytes_left, ..Self::default() }
    }

    /// Starts indexing a batch whose compression blocks end at the decompressed byte positions
    /// `ends`.
    pub(crate) fn begin(&mut self, ends: &[usize]) {
        let BlockIndexBuilder { ends: noted, marks, .. } = &mut self.builder;
        noted.clear();
        marks.clear();
        noted.extend(ends.iter().filter_map(|end| u32::try_from(*end).ok()));
        let is_good = noted.len() == ends.len() && ends.len() > 1;
        (self.builder.piece, self.builder.last_delta, self.builder.is_good) = (0, -1, is_good);
    }

    /// Adds the next record of the batch being indexed. `at` is the record's byte range in the
    /// decompressed batch.
    #[inline]
    pub(crate) fn record(&mut self, at: Range<usize>, offset_delta: i32) {
        if self.builder.is_good {
            self.builder.record(at, offset_delta);
        }
    }

    /// Finishes indexing the compression blocks of a record batch. The index is stored if it is
    /// usable and fits the memory limit.
    pub(crate) fn end(&mut self, header: &BatchHeader) {
        let BlockIndexBuilder { ends, marks, is_good, last_delta, .. } = &self.builder;
        let bytes =
            size_of::<BlockIndex>() + ends.len() * 4 + marks.len() * size_of::<RecordMark>();
        let fits = bytes <= self.bytes_left && *last_delta <= header.last_offset_delta;
        if *is_good && fits {
            self.bytes_left -= bytes;
            self.held.push_back(BlockIndex {
                base: header.base_offset,
                ends: ends.as_slice().into(),
                marks: marks.as_slice().into(),
            });
        }
    }

    /// Removes and returns the index of compression blocks for the record batch with `header`, if
    /// one is stored. Discards the indexes of earlier batches.
    pub(crate) fn take(&mut self, header: &BatchHeader) -> Option<BlockIndex> {
        while self.held.front().is_some_and(|block_index| block_index.base < header.base_offset) {
            self.held.pop_front();
        }
        self.held.pop_front_if(|block_index| block_index.base == header.base_offset)
    }
}

impl BlockIndexBuilder {
    fn record(&mut self, at: Range<usize>, offset_delta: i32) {
        // Range lookups need increasing offsets.
        let Ok(start) = u32::try_from(at.start) else { return self.is_good = false };
        if offset_delta <= self.last_delta {
            return self.is_good = false;
        }
        self.last_delta = offset_delta;
        let mut is_first = self.marks.is_empty();
        while self.ends.get(self.piece).is_some_and(|end| *end <= start) {
            self.piece += 1;
            is_first = true;
        }
        let reaches_end = self.ends.get(self.piece).is_some_and(|end| at.end >= *end as usize);
        if is_first || reaches_end {
            self.marks.push(RecordMark { at: start, offset_delta });
        }
    }
}

impl BlockIndex {
    /// Returns the byte ranges and compression blocks of a batch that must be decompressed to read
    /// the records that compaction retains.
    pub(crate) fn ranges(
        &self,
        header: &BatchHeader,
        retained: &RetainedOffsets,
    ) -> SelectedRanges {
        let mut records: Vec<Range<usize>> = Vec::new();
        let length = self.ends.last().map_or(0, |end| *end as usize);
        for (index, mark) in self.marks.iter().enumerate() {
            let next = self.marks.get(index + 1);
            let last_delta = next.map_or(header.last_offset_delta, |next| next.offset_delta - 1);
            let (from, to) = (
                header.base_offset + i64::from(mark.offset_delta),
                header.base_offset + i64::from(last_delta),
            );
            if retained.summary(from, to).records == 0 {
                continue;
            }
            let (start, end) = (mark.at as usize, next.map_or(length, |next| next.at as usize));
            match records.last_mut() {
                Some(range) if range.end == start => range.end = end,
                Some(_) | None => records.push(start..end),
            }
        }
        let (mut start, mut behind) = (0, records.iter().peekable());
        let pieces = self.ends.iter().map(|end| {
            let end = *end as usize;
            while behind.next_if(|range| range.end <= start).is_some() {}
            let is_wanted = behind.peek().is_some_and(|range| range.start < end);
            start = end;
            Piece { end, is_wanted }
        });
        let pieces = pieces.collect();
        SelectedRanges { records, pieces }
    }
}

#[cfg(test)]
mod tests {
    use super::super::key_map::{KeyMap, NewestRecord};
    use super::*;
    use keld_record::{BatchBuilder, Compression};
    use proptest::prelude::*;

    fn header(last_offset_delta: i32) -> BatchHeader {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset::new(1000));
        builder.append(0, None, None, &[]).unwrap();
        BatchHeader { last_offset_delta, ..*builder.finish_batch().unwrap().header() }
    }

    fn winners_at(deltas: impl Iterator<Item = i32>) -> RetainedOffsets {
        let mut map = KeyMap::new(1 << 16, 0.9, [1; 16]);
        for delta in deltas {
            let offset = Offset::new(1000 + i64::from(delta));
            map.put(&delta.to_be_bytes(), NewestRecord { offset, is_tombstone: false }).unwrap();
        }
        map.flush().unwrap();
        RetainedOffsets::of(&map, Offset::new(0), Offset::new(100_000), 1 << 20).unwrap()
    }

    proptest! {
        #[test]
        fn selected_ranges_cover_retained_records_and_wanted_pieces_cover_the_ranges(
            records in proptest::collection::vec((1usize..300, 1i32..4, any::<bool>()), 1..60),
            sparse: bool,
            piece_bytes in 1usize..500,
        ) {
            let (mut at, mut delta) = (0, -1);
            let placed: Vec<(Range<usize>, i32, bool)> = records.iter().enumerate().map(|(n, r)| {
                let range = at..at + r.0;
                (at, delta) = (range.end, delta + r.1);
                (range, delta, r.2 && (!sparse || n % 11 == 3))
            }).collect();
            let ends: Vec<usize> =
                (piece_bytes..at).step_by(piece_bytes).chain([at]).collect();
            let header = header(delta + 2);
            let mut block_indexes = BlockIndexes::new(1 << 20);
            block_indexes.begin(&ends);
            for (range, delta, _) in &placed {
                block_indexes.record(range.clone(), *delta);
            }
            block_indexes.end(&header);
            let block_index = block_indexes.take(&header);
            prop_assert_eq!(block_index.is_some(), ends.len() > 1);
            let Some(block_index) = block_index else { return Ok(()) };
            prop_assert!(block_index.marks.len() <= 2 * ends.len());
            let summary = placed.iter().filter(|(_, _, stays)| *stays);
            let ranges = block_index.ranges(&header, &winners_at(summary.map(|(_, d, _)| *d)));
            let starts: Vec<usize> = placed.iter().map(|(range, ..)| range.start).collect();
            for selected in &ranges.records {
                prop_assert!(starts.contains(&selected.start));
                prop_assert!(selected.end == at || starts.contains(&selected.end));
                let holds_one = placed
                    .iter()
                    .any(|(range, _, stays)| *stays && selected.contains(&range.start));
                prop_assert!(holds_one, "{:?} is of no use", selected);
            }
            for (range, _, stays) in &placed {
                let is_within =
                    ranges.records.iter().any(|i| i.start <= range.start && range.end <= i.end);
                prop_assert!(is_within || !stays, "{:?} is left out", range);
            }
            prop_assert_eq!(ranges.pieces.len(), ends.len());
            let mut start = 0;
            for (piece, end) in ranges.pieces.iter().zip(&ends) {
                let is_wanted = ranges.records.iter().any(|i| i.start < *end && start < i.end);
                prop_assert_eq!((piece.end, piece.is_wanted), (*end, is_wanted));
                start = *end;
            }
        }
    }

    #[test]
    fn a_batch_with_one_piece_or_invalid_offsets_has_no_block_index() {
        let mut block_indexes = BlockIndexes::new(1 << 20);
        block_indexes.begin(&[100]);
        block_indexes.record(0..100, 0);
        block_indexes.end(&header(0));
        assert_eq!(block_indexes.take(&header(0)), None);
        block_indexes.begin(&[100, 200]);
        block_indexes.record(0..150, 5);
        block_indexes.record(150..200, 4);
        block_indexes.end(&header(5));
        assert_eq!(block_indexes.take(&header(5)), None);
        block_indexes.begin(&[100, 200]);
        block_indexes.record(0..200, 6);
        block_indexes.end(&header(5));
        assert_eq!(block_indexes.take(&header(5)), None, "an offset beyond the batch's last");
    }

    #[test]
    fn block_indexes_stay_within_their_memory_limit() {
        let mut block_indexes = BlockIndexes::new(1000);
        let at = |n: i64| BatchHeader { base_offset: Offset::new(n), ..header(9) };
        for n in 0..100 {
            block_indexes.begin(&[100, 200]);
            block_indexes.record(0..150, 0);
            block_indexes.record(150..200, 1);
            block_indexes.end(&at(n));
        }
        let kept = block_indexes.held.len();
        assert!((5..20).contains(&kept), "{kept} kept");
        assert!(block_indexes.take(&at(3)).is_some());
        assert_eq!(block_indexes.take(&at(3)), None, "once");
        assert_eq!(block_indexes.take(&at(99)), None, "there was no room");
        assert_eq!(block_indexes.take(&at(4)), None, "passed by");
    }
}
