//! The division of a remote segment into chunks, and its transaction state.
//!
//! Chunks begin at entries of the offset index, so each holds whole batches and can be downloaded and
//! verified on its own. Only those entries are kept: a few kilobytes for a segment of 1 GiB.

use keld_log::{AbortedTxn, InvalidIndex};
use keld_tiering::{Manifest, RemoteSegment, SegmentIndexes};
use keld_types::{LeaderEpoch, Offset};
use std::ops::Range;
use std::sync::OnceLock;

/// The parts of a remote segment's manifest and indexes that a reader keeps.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) manifest: Manifest,
    /// The segment's metadata as it was uploaded. A topic restored to a point in time may give the
    /// segment a lower end offset.
    uploaded: RemoteSegment,
    chunks: Vec<ChunkStart>,
    /// The transactions whose abort marker is in the segment.
    pub(super) aborted: Vec<AbortedTxn>,
    /// The first offset of the oldest transaction that is open at the segment's end.
    pub(super) first_open: Option<Offset>,
}

#[derive(Debug)]
struct ChunkStart {
    position: u64,
    /// The offset in the offset index entry at which this chunk of the remote segment starts. It is
    /// normally the last offset of the chunk's first batch.
    indexed: Offset,
    /// An upper bound on the record timestamps in all earlier chunks of the segment.
    earlier_timestamps: i64,
    /// The offsets of the chunk's batches, once it has been downloaded.
    offsets: OnceLock<Range<Offset>>,
}

impl Layout {
    /// Divides `segment` into equal chunks of at least `chunk_bytes`, as far as its index allows.
    pub(super) fn new(
        segment: &RemoteSegment,
        manifest: Manifest,
        indexes: &SegmentIndexes,
        chunk_bytes: u64,
    ) -> Result<Self, InvalidIndex> {
        let (base, size) = (segment.start_offset, manifest.size_bytes());
        let target = size.div_ceil((size / chunk_bytes.max(1)).max(1)).max(1);
        let mut times = keld_log::time_index_entries(base, &indexes.time).peekable();
        let mut timestamp = None;
        let start = |position, indexed, earlier_timestamps| ChunkStart {
            position,
            indexed,
            earlier_timestamps,
            offsets: OnceLock::new(),
        };
        let mut chunks = vec![start(0, base, i64::MIN)];
        let (mut last_position, mut last_offset) = (0, base);
        for (offset, position) in keld_log::offset_index_entries(base, &indexes.offset) {
            if position < last_position + target || position >= size || offset <= last_offset {
                continue;
            }
            // A time entry is written with each offset entry for which the largest timestamp grew.
            while let Some((largest, _)) = times.next_if(|(_, at)| *at <= offset) {
                timestamp = timestamp.max(Some(largest));
            }
            chunks.push(start(position, offset, timestamp.unwrap_or(i64::MAX)));
            (last_position, last_offset) = (position, offset);
        }
        let open = keld_log::open_transactions(&indexes.producer_snapshot)?;
        Ok(Self {
            uploaded: manifest.segment().map_or_else(|| segment.clone(), |(_, uploaded)| uploaded),
            manifest,
            chunks,
            aborted: keld_log::decode_aborted(&indexes.transactions)?,
            first_open: open.iter().filter_map(|it| it.current_txn_start_offset).min(),
        })
    }

    /// The end offset (exclusive) of the remote segment as it was uploaded. The segment's producer
    /// snapshot was taken at this offset.
    pub(super) fn end(&self) -> Offset {
        self.uploaded.end_offset.next()
    }

    /// The leader epoch that the segment's metadata gives to `offset`.
    pub(super) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.uploaded.epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }

    pub(super) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// The bytes of the segment that form chunk `index`.
    pub(super) fn range(&self, index: usize) -> Range<u64> {
        let position = |index| self.chunks.get(index).map(|chunk: &ChunkStart| chunk.position);
        let size = self.manifest.size_bytes();
        position(index).unwrap_or(size)..position(index + 1).unwrap_or(size)
    }

    /// The offset at which the segment's offset index places chunk `index`. For the first chunk it
    /// is the base offset.
    pub(super) fn indexed_offset(&self, index: usize) -> Offset {
        self.chunks.get(index).map_or(self.end(), |chunk| chunk.indexed)
    }

    /// Remembers the offsets of a verified chunk, so that it can be skipped after its eviction.
    pub(super) fn learn(&self, index: usize, offsets: Range<Offset>) {
        if let Some(chunk) = self.chunks.get(index) {
            chunk.offsets.get_or_init(|| offsets);
        }
    }

    /// The index of the chunk that should hold the first batch ending at or above `offset`, judging
    /// by the offset index and the chunks verified so far. `None` if the segment has no such batch.
    pub(super) fn chunk_for(&self, offset: Offset) -> Option<usize> {
        let known = |index: usize| self.chunks.get(index).and_then(|chunk| chunk.offsets.get());
        let mut index = self.chunks.partition_point(|it| it.indexed <= offset).saturating_sub(1);
        while index > 0 && known(index).is_some_and(|offsets| offsets.start > offset) {
            index -= 1;
        }
        while known(index).is_some_and(|offsets| offsets.end <= offset) {
            index += 1;
        }
        (index < self.chunks.len()).then_some(index)
    }

    /// The first chunk that can have a timestamp of at least `timestamp`.
    pub(super) fn chunk_for_time(&self, timestamp: i64) -> usize {
        let skipped = self.chunks.iter().skip(1);
        skipped.take_while(|chunk| chunk.earlier_timestamps < timestamp).count()
    }

    /// An estimate of the memory that this value holds.
    pub(super) fn memory_bytes(&self) -> u64 {
        const FIXED_BYTES: usize = 1024;
        (FIXED_BYTES + size_of_val(&self.chunks[..]) + size_of_val(&self.aborted[..])) as u64
    }
}
