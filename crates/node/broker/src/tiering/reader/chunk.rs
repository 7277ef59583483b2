//! A verified run of whole batches from a remote segment, and reads of it.

use super::chunk_layout::Layout;
use bytes::Bytes;
use keld_env::File;
use keld_log::{CacheMiss, FetchData, FileRange, ReadBounds};
use keld_record::{BatchHeader, HEADER_LENGTH};
use keld_replication::ListOffsetsResult;
use keld_types::Offset;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The minimum distance in bytes between the starts of two [`Group`]s of batches in a chunk. The
/// first batch that starts at least this far into a group begins the next one.
const GROUP_BYTES: usize = 4 << 10;

/// Where the bytes of a cached chunk of a remote segment are kept.
#[derive(Debug)]
pub(super) enum ChunkData {
    /// A file of the cache.
    File(Arc<dyn File>),
    /// The chunk is read directly from the segment's file, because the object store is a local
    /// directory. Holds that file and the chunk's byte position in it.
    InPlace(Arc<dyn File>, u64),
    /// The chunk is kept in memory, because the disk is short of space or has failed.
    Memory(Bytes),
}

/// The batch positions of a chunk whose checksums match.
#[derive(Debug)]
pub(super) struct BatchTable {
    groups: Vec<Group>,
    offsets: Range<Offset>,
    length: usize,
    has_transactions: bool,
    /// Whether the batches' offsets and leader epochs exactly match the remote segment's offset
    /// index and metadata. No checksum covers those fields. A mismatch does not prove damage,
    /// because compaction and legacy record formats can also cause one.
    pub(super) is_as_predicted: bool,
}

/// One entry of the sparse index of a cached remote segment chunk. It describes a run of
/// consecutive record batches.
#[derive(Clone, Copy, Debug)]
struct Group {
    position: usize,
    base_offset: Offset,
    max_timestamp: i64,
}

/// A chunk of a remote segment in the read cache: a verified run of whole batches.
#[derive(Debug)]
pub(super) struct Chunk {
    table: BatchTable,
    data: ChunkData,
}

/// A failed read of a cached chunk.
#[derive(Debug)]
pub(super) enum ChunkError {
    /// The requested bytes of the chunk's file are not in the page cache.
    Cold(CacheMiss),
    Io(io::Error),
    /// A batch matches its checksum, but its records cannot be decoded.
    Undecodable(String),
}

impl BatchTable {
    /// Creates a batch table for a chunk in which no batch has been verified yet.
    pub(super) fn empty() -> Self {
        Self {
            groups: Vec::new(),
            offsets: Offset::NONE..Offset::NONE,
            length: 0,
            has_transactions: false,
            is_as_predicted: true,
        }
    }

    /// The number of verified bytes.
    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Verifies the checksums and offsets of the batches in `bytes`, the next bytes of chunk
    /// `index` of `layout`, and adds the batches to this table. An incomplete last batch is left
    /// out, and is an error only at the end of the chunk. An error gives the byte position in the
    /// segment.
    pub(super) fn extend(
        &mut self,
        bytes: &[u8],
        layout: &Layout,
        index: usize,
    ) -> Result<(), String> {
        let range = layout.range(index);
        let is_last = range.start + (self.length + bytes.len()) as u64 >= range.end;
        let mut rest = bytes;
        while !rest.is_empty() && (is_last || rest.len() >= HEADER_LENGTH) {
            let position = self.length;
            let fault = |what: &dyn std::fmt::Display| {
                format!("the batch at byte {} {what}", range.start + position as u64)
            };
            let header = BatchHeader::parse_stored(rest)
                .map_err(|error| fault(&format_args!("is invalid: {error}")))?;
            let Some((batch, after)) = rest.split_at_checked(header.size()) else {
                return if is_last { Err(fault(&"is incomplete")) } else { Ok(()) };
            };
            if keld_record::stored_crc(batch) != header.crc {
                return Err(fault(&"does not match its checksum"));
            }
            let lowest = self.offsets.end.max(layout.indexed_offset(0));
            if !(lowest..layout.end()).contains(&header.base_offset) {
                return Err(fault(&format_args!("has the wrong offset {}", header.base_offset)));
            }
            let is_expected = match (position, index) {
                (0, 1..) => header.last_offset() == layout.indexed_offset(index),
                _ => header.base_offset == lowest,
            };
            self.is_as_predicted &= is_expected
                && layout.epoch_at(header.base_offset) == Some(header.partition_leader_epoch);
            self.push(position, &header);
            self.length += batch.len();
            rest = after;
        }
        Ok(())
    }

    fn push(&mut self, position: usize, header: &BatchHeader) {
        let BatchHeader { base_offset, max_timestamp, .. } = *header;
        match self.groups.last_mut().filter(|group| position < group.position + GROUP_BYTES) {
            Some(group) => group.max_timestamp = group.max_timestamp.max(max_timestamp),
            None => self.groups.push(Group { position, base_offset, max_timestamp }),
        }
        if position == 0 {
            self.offsets.start = base_offset;
        }
        self.offsets.end = header.next_offset();
        self.has_transactions |= header.is_transactional();
    }
}

impl Chunk {
    pub(super) fn new(table: BatchTable, data: ChunkData) -> Self {
        Self { table, data }
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        self.table.offsets.clone()
    }

    pub(super) fn has_transactions(&self) -> bool {
        self.table.has_transactions
    }

    pub(super) fn is_in_place(&self) -> bool {
        matches!(self.data, ChunkData::InPlace(..))
    }

    pub(super) fn is_in_memory(&self) -> bool {
        matches!(self.data, ChunkData::Memory(_))
    }

    /// Returns the whole batches from `offset` on that fit `bounds`, and the offset after them.
    /// Returns `None` if the chunk has no such batch below `bounds.offset_max`.
    pub(super) fn read(
        &self,
        offset: Offset,
        bounds: &ReadBounds,
    ) -> Result<Option<(FetchData, Offset)>, ChunkError> {
        let found = self.locate(offset)?;
        let Some((start, first)) = found.filter(|(_, it)| it.last_offset() < bounds.offset_max)
        else {
            return Ok(None);
        };
        let mut data = FetchData::empty(offset, bounds);
        data.has_more = true;
        if first.size() > bounds.bytes_max && !bounds.min_one_batch {
            return Ok(Some((data, offset)));
        }
        let mut end = match self.locate(bounds.offset_max)? {
            Some((position, _)) => (position, bounds.offset_max),
            None => (self.table.length, self.table.offsets.end),
        };
        let limit = start.saturating_add(bounds.bytes_max);
        if end.0 > limit {
            let within = self.table.groups.partition_point(|group| group.position <= limit);
            let last = within.checked_sub(1).and_then(|index| self.table.groups.get(index));
            end = (start + first.size(), first.next_offset());
            end = last.map_or(end, |group| end.max((group.position, group.base_offset)));
        }
        data.length = end.0 - start;
        let length = data.length;
        let range = |file: &Arc<dyn File>, base: u64| FileRange {
            file: Arc::clone(file),
            position: base + start as u64,
            length,
        };
        match &self.data {
            ChunkData::File(file) => data.ranges.push(range(file, 0)),
            ChunkData::InPlace(file, base) => data.ranges.push(range(file, *base)),
            ChunkData::Memory(bytes) => data.bytes = Some(bytes.slice(start..end.0)),
        }
        Ok(Some((data, end.1)))
    }

    /// The position and header of the first batch that ends at or above `offset`.
    fn locate(&self, offset: Offset) -> Result<Option<(usize, BatchHeader)>, ChunkError> {
        if offset >= self.table.offsets.end {
            return Ok(None);
        }
        for index in self.group_for(offset)..self.table.groups.len() {
            let range = self.group_range(index);
            let headers = range.start..range.end.min(range.start + GROUP_BYTES + HEADER_LENGTH);
            let (window, mut at) = (self.bytes(headers)?, 0);
            while range.start + at < range.end {
                let header = BatchHeader::parse_stored(window.get(at..).unwrap_or_default());
                let header = header.map_err(|error| ChunkError::Io(io::Error::other(error)))?;
                if header.last_offset() >= offset {
                    return Ok(Some((range.start + at, header)));
                }
                at += header.size();
            }
        }
        Ok(None)
    }

    fn group_for(&self, offset: Offset) -> usize {
        self.table.groups.partition_point(|group| group.base_offset <= offset).saturating_sub(1)
    }

    fn group_range(&self, index: usize) -> Range<usize> {
        let position = |index| self.table.groups.get(index).map(|group: &Group| group.position);
        let length = self.table.length;
        position(index).unwrap_or(length)..position(index + 1).unwrap_or(length)
    }

    /// The first record within `offsets` whose timestamp is at least `timestamp`.
    pub(super) fn find_timestamp(
        &self,
        timestamp: i64,
        offsets: Range<Offset>,
    ) -> Result<Option<ListOffsetsResult>, ChunkError> {
        let undecodable =
            |error: &dyn std::fmt::Display| ChunkError::Undecodable(error.to_string());
        let groups = self.table.groups.iter().enumerate().skip(self.group_for(offsets.start));
        for (index, _) in groups.filter(|(_, group)| group.max_timestamp >= timestamp) {
            for batch in keld_record::stored_batches(self.bytes(self.group_range(index))?) {
                let batch = batch.map_err(|error| undecodable(&error))?;
                let BatchHeader { max_timestamp, partition_leader_epoch, .. } = *batch.header();
                if max_timestamp < timestamp {
                    continue;
                }
                for record in batch.records().map_err(|error| undecodable(&error))? {
                    let record = record.map_err(|error| undecodable(&error))?;
                    if record.offset >= offsets.end {
                        return Ok(None);
                    }
                    if record.offset >= offsets.start && record.timestamp >= timestamp {
                        return Ok(Some(ListOffsetsResult {
                            timestamp: record.timestamp,
                            offset: record.offset,
                            leader_epoch: partition_leader_epoch,
                        }));
                    }
                }
            }
        }
        Ok(None)
    }

    /// All bytes of the chunk.
    pub(super) fn read_all(&self) -> Result<Bytes, ChunkError> {
        self.bytes(0..self.table.length)
    }

    /// Reads a range into memory without blocking on the disk.
    fn bytes(&self, range: Range<usize>) -> Result<Bytes, ChunkError> {
        let (file, base) = match &self.data {
            ChunkData::File(file) => (file, 0),
            ChunkData::InPlace(file, base) => (file, *base),
            ChunkData::Memory(bytes) => return Ok(bytes.slice(range)),
        };
        let (position, length) = (base + range.start as u64, range.len());
        let mut bytes = vec![0; length];
        match file.read_at_now(&mut bytes, position) {
            Ok(read) if read == length => Ok(bytes.into()),
            Ok(_) => Err(ChunkError::Io(io::ErrorKind::UnexpectedEof.into())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(ChunkError::Cold(CacheMiss { file: Arc::clone(file), position, length }))
            }
            Err(error) => Err(ChunkError::Io(error)),
        }
    }
}
