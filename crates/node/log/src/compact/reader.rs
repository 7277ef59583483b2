//! Reads the input segments of a compaction sequentially, batch by batch.
//!
//! A batch is read only as far as needed: its header, its raw bytes, all its records or selected
//! compression blocks. The checksum is verified before decompression. Legacy messages are converted
//! to magic 2 batches, so the output contains only that format.

use super::block_index::SelectedRanges;
use super::error::CompactError;
use super::plan::{BatchLocation, CompactionPlan, SourceSegment};
use super::read_buffer::ReadBuffer;
use super::record_parser::take_record;
use super::segment_writer::open;
use crate::file_names::SegmentFile;
use bytes::Bytes;
use keld_env::{File, OpenMode};
use keld_record::{
    BatchError, BatchHeader, CRC_START, Compression, ControlRecordType, DECOMPRESSED_BYTES_MAX,
    HEADER_LENGTH, RecordBatch, TimestampType,
};
use std::sync::Arc;

/// Maximum bytes of legacy messages (magic 0 or 1) that compaction merges into one batch, because
/// such messages are small.
const LEGACY_BYTES: usize = 64 << 10;

/// A sequential batch reader over the input segments of a compaction.
#[derive(Debug)]
pub(crate) struct BatchReader {
    cursor: Cursor,
    /// Decompression buffer: the current batch's records, followed by stale bytes of earlier ones.
    decompressed: Vec<u8>,
    /// The byte position in the decompression buffer at which each compression block of the current
    /// batch ends.
    ends: Vec<usize>,
}

/// The position of the batch that compaction is currently reading: its segment and file position.
#[derive(Debug)]
struct Cursor {
    /// The index of the segment being read, in the compaction plan's list of input segments
    /// (`sources`).
    source: usize,
    position: u64,
    file: Option<Arc<dyn File>>,
    window: ReadBuffer,
    /// Set while the reader is at legacy messages (magic 0 or 1). Holds the record batch that the
    /// messages were converted to, and their original size on disk in bytes.
    legacy: Option<(RecordBatch, usize)>,
}

/// The decompressed records of a batch, with the boundaries of its compression blocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Records<'a> {
    pub(crate) bytes: &'a [u8],
    /// The end positions in `bytes` of the batch's compression blocks, each of which can be
    /// decompressed on its own.
    pub(crate) ends: &'a [usize],
}

impl BatchReader {
    /// Creates a reader that reads `chunk_bytes` at a time, or more for a larger batch.
    pub(crate) fn new(chunk_bytes: usize) -> Self {
        let window = ReadBuffer::new(chunk_bytes);
        let cursor = Cursor { source: 0, position: 0, file: None, window, legacy: None };
        Self { cursor, decompressed: Vec::new(), ends: Vec::new() }
    }

    /// Moves the reader to the first batch of the compaction's input segment with index `source`.
    pub(crate) fn seek(&mut self, source: usize) {
        let cursor = &mut self.cursor;
        (cursor.source, cursor.position, cursor.file) = (source, 0, None);
        cursor.legacy = None;
        cursor.window.reset();
    }

    /// The index of the compaction's input segment that is being read.
    pub(crate) fn source(&self) -> usize {
        self.cursor.source
    }

    /// Advances past the current batch, whose header is `header`.
    pub(crate) fn pass(&mut self, header: &BatchHeader) {
        self.cursor.position += self.cursor.size(header) as u64;
        self.cursor.legacy = None;
    }

    /// The location of the current batch, for error messages.
    pub(crate) fn spot(&self, source: &SourceSegment) -> BatchLocation {
        self.cursor.spot(source)
    }

    /// Whether the current batch, whose header is `header`, is the last one in the segment
    /// `source`.
    pub(crate) fn is_last(&self, source: &SourceSegment, header: &BatchHeader) -> bool {
        self.cursor.position + self.cursor.size(header) as u64 == source.size
    }

    /// Returns the number of bytes read from segment files since the previous call, and resets that
    /// counter.
    pub(crate) fn take_read(&mut self) -> u64 {
        self.cursor.window.take_read()
    }

    /// Returns the current batch's header, or `None` at the end of the segment being read.
    pub(crate) fn header(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
    ) -> Result<Option<BatchHeader>, CompactError> {
        let left = source.size.saturating_sub(self.cursor.position);
        if left == 0 {
            return Ok(None);
        }
        let spot = self.spot(source);
        let raw = self.cursor.bytes(plan, source, HEADER_LENGTH)?;
        let header = match BatchHeader::parse(raw) {
            Err(BatchError::OldMagic { .. }) => self.cursor.read_legacy(plan, source)?,
            parsed => parsed.map_err(|error| plan.corrupt(spot, &error.to_string()))?,
        };
        let fits = self.cursor.size(&header) as u64 <= left;
        if !fits || header.last_offset_delta < 0 || header.record_count < 0 {
            return Err(plan.corrupt(spot, "invalid batch"));
        }
        if header.record_count == 0 {
            // An empty batch is dropped unread, so a corrupt count would lose its records.
            self.cursor.payload(plan, source, &header)?;
        }
        Ok(Some(header))
    }

    /// Returns the raw bytes of the current batch.
    pub(crate) fn batch(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        header: &BatchHeader,
    ) -> Result<&[u8], CompactError> {
        let spot = self.spot(source);
        let batch = self.cursor.bytes(plan, source, header.size())?;
        if batch.len() == header.size() {
            Ok(batch)
        } else {
            Err(plan.corrupt(spot, "truncated batch"))
        }
    }

    /// Returns the decompressed records of the current batch.
    pub(crate) fn records(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        header: &BatchHeader,
    ) -> Result<Records<'_>, CompactError> {
        let spot = self.spot(source);
        let (payload, codec) = self.cursor.payload(plan, source, header)?;
        if codec == Compression::None {
            return Ok(Records { bytes: payload, ends: &[] });
        }
        let (scratch, ends) = (&mut self.decompressed, &mut self.ends);
        let length = codec
            .decompress_over_in_pieces(payload, scratch, DECOMPRESSED_BYTES_MAX, ends)
            .map_err(|error| plan.corrupt(spot, &error.to_string()))?;
        Ok(Records { bytes: scratch.get(..length).unwrap_or_default(), ends })
    }

    /// Decompresses only some compression blocks of the record batch being read, as selected by the
    /// caller. In the result, the bytes outside those blocks are unspecified.
    pub(crate) fn ranges(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        header: &BatchHeader,
        ranges: &SelectedRanges,
    ) -> Result<&[u8], CompactError> {
        let spot = self.spot(source);
        let (payload, codec) = self.cursor.payload(plan, source, header)?;
        codec
            .decompress_pieces_over(payload, &mut self.decompressed, ranges.pieces.iter().copied())
            .map_err(|error| plan.corrupt(spot, &error.to_string()))?;
        Ok(&self.decompressed)
    }

    /// Returns the type of the current control batch's first record, or `None` if it is empty.
    pub(crate) fn control_kind(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        header: &BatchHeader,
    ) -> Result<Option<ControlRecordType>, CompactError> {
        if header.record_count == 0 {
            return Ok(None);
        }
        let spot = self.spot(source);
        let mut records = self.records(plan, source, header)?.bytes;
        let record = take_record(&mut records).map_err(|_| plan.bad_records(spot))?;
        let kind = ControlRecordType::parse_key(record.key.unwrap_or_default());
        kind.map(Some).map_err(|_| plan.bad_records(spot))
    }
}

impl Cursor {
    fn spot(&self, source: &SourceSegment) -> BatchLocation {
        BatchLocation { base: source.base, position: self.position }
    }

    /// The size in bytes that the current batch has on disk. For legacy messages (magic 0 or 1),
    /// this is their size before conversion to a batch.
    fn size(&self, header: &BatchHeader) -> usize {
        self.legacy.as_ref().map_or_else(|| header.size(), |(_, size)| *size)
    }

    /// Converts the legacy messages (magic 0 or 1) at the reader's position to a record batch. The
    /// conversion is deterministic, so both passes of a compaction see the same batch.
    fn read_legacy(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
    ) -> Result<BatchHeader, CompactError> {
        let spot = self.spot(source);
        let corrupt = |error: BatchError| plan.corrupt(spot, &error.to_string());
        let raw = self.bytes(plan, source, HEADER_LENGTH)?;
        let first = BatchHeader::parse_stored(raw).map_err(corrupt)?;
        let is_alone = first.compression() != Some(Compression::None)
            || first.timestamp_type() == TimestampType::LogAppendTime;
        let length = if is_alone { first.size() } else { first.size().max(LEGACY_BYTES) };
        let raw = self.bytes(plan, source, length)?;
        let made =
            keld_record::convert_legacy(&Bytes::copy_from_slice(raw), true).map_err(corrupt)?;
        let header = *made.0.header();
        self.legacy = Some(made);
        Ok(header)
    }

    /// Returns up to `length` bytes of the current batch.
    fn bytes(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        length: usize,
    ) -> Result<&[u8], CompactError> {
        if let Some((batch, _)) = &self.legacy {
            return Ok(batch.bytes().get(..length).unwrap_or(batch.bytes()));
        }
        let file = match &self.file {
            Some(file) => file,
            None => {
                let path = SegmentFile::Log.path(&plan.dir, source.base);
                let file = open(&plan.shared, &path, OpenMode::Read)?;
                let file = file.ok_or_else(|| plan.aborted())?;
                // If another log of the same name now owned the directory, the compaction would
                // already be cancelled.
                plan.check()?;
                &*self.file.insert(file)
            }
        };
        self.window
            .get(file.as_ref(), self.position, length, source.size)
            .map_err(|error| plan.read_failure(source.base, error))
    }

    /// Verifies the checksum of the record batch being read and returns the bytes after its header.
    /// Without this check, compaction could rewrite corrupt data with a valid checksum.
    fn payload(
        &mut self,
        plan: &CompactionPlan,
        source: &SourceSegment,
        header: &BatchHeader,
    ) -> Result<(&[u8], Compression), CompactError> {
        let spot = self.spot(source);
        let batch = self.bytes(plan, source, header.size())?;
        let covered = batch.get(CRC_START..).unwrap_or_default();
        if batch.len() != header.size() || keld_record::crc32c(covered) != header.crc {
            return Err(plan.corrupt(spot, "checksum mismatch"));
        }
        let codec =
            header.compression().ok_or_else(|| plan.corrupt(spot, "unknown compression"))?;
        Ok((batch.get(HEADER_LENGTH..).unwrap_or_default(), codec))
    }
}
