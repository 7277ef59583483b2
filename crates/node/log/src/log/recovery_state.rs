//! `.keld-recovery`: the active segment's indexes and producer state at intervals, so that recovery
//! need not reread the segment from its start.
//!
//! The file is a sequence of chunks, each with the index entries that were added since the one
//! before. It is never synced and never trusted: recovery uses a chunk only if its checksum holds,
//! it ends at or below the recovery point, and the segment still has the batch that it names.
//!
//! | bytes | field (big-endian) |
//! |---|---|
//! | 4 | CRC-32C of the body |
//! | 4 | length of the body, which is the rest |
//! | 8 | size of the segment |
//! | 8 | log end offset |
//! | 8 | timestamp of the segment's first batch |
//! | 16 | largest timestamp and its offset |
//! | 8 | position of the last batch |
//! | 61 | header of the last batch |
//! | 4 + variable | length and new entries of the offset index |
//! | 4 + variable | length and new entries of the time index |
//! | variable | producer snapshot |

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::{Index, IndexEntry};
use crate::producers::{self, Producers};
use crate::segment::{MaxTimestamp, Segment};
use crate::segment_scan::{HeaderScan, LOOKUP_WINDOW};
use bytes::{Buf, BufMut};
use keld_env::{File, OpenMode};
use keld_record::{HEADER_LENGTH, crc32c};
use keld_types::Offset;
use std::io::IoSlice;

/// The least growth of the active segment between two chunks. Recovery rereads about this much
/// below the recovery point.
pub(super) const INTERVAL_BYTES: u64 = 8 << 20;
/// The segment also grows by this multiple of a chunk's producer snapshot before the next chunk, so
/// that many producers do not multiply the bytes written.
const SNAPSHOT_FACTOR: u64 = 64;
/// A larger file is ignored. That of a 2 GiB segment has at most 42 MiB with default settings.
const FILE_BYTES_MAX: u64 = 256 << 20;
const FILE_NAME: &str = ".keld-recovery";

/// How much of the active segment this process has described in the file.
#[derive(Debug, Default)]
pub(super) struct RecoveryStateFile {
    /// The segment's base offset and the log's truncation count. The file restarts if one changes.
    subject: Option<(Offset, u64)>,
    /// The segment size from which the next chunk is due.
    due_size: u64,
    length: u64,
    offset_entries: usize,
    time_entries: usize,
}

/// The producer state at the offset `end`.
#[derive(Debug)]
pub(super) struct SavedProducers {
    pub(super) end: Offset,
    pub(super) producers: Producers,
}

struct Chunk<'a> {
    size: u64,
    end: Offset,
    first_timestamp: i64,
    max_timestamp: MaxTimestamp,
    last_position: u64,
    last_header: &'a [u8],
    offsets: &'a [u8],
    times: &'a [u8],
    producers: &'a [u8],
}

impl PartitionLog {
    /// Appends a chunk if one is due. A failure only makes the next recovery slower.
    pub(super) fn save_recovery_state(&mut self) {
        let base = self.active_base();
        let subject = Some((base, self.truncations));
        let size = self.segment_size(base);
        if self.recovery_state.subject != subject {
            self.recovery_state = RecoveryStateFile { subject, ..RecoveryStateFile::default() };
        }
        if size < self.recovery_state.due_size.max(INTERVAL_BYTES) {
            return;
        }

        let snapshot = producers::encode(self.producers.entries().iter());
        let interval = INTERVAL_BYTES.max(snapshot.len() as u64 * SNAPSHOT_FACTOR);
        self.recovery_state.due_size = size + interval;
        if self.append_chunk(&snapshot).is_none() {
            tracing::debug!(partition = %self.partition, "cannot save the recovery state");
        }
    }

    #[cold]
    fn append_chunk(&mut self, snapshot: &[u8]) -> Option<()> {
        let (_, segment) =
            self.segments.last_key_value().filter(|_| self.damage_locations.is_empty())?;
        let (Index::Memory(offsets), Index::Memory(times)) = (&segment.offsets, &segment.times)
        else {
            return None;
        };
        let state = &self.recovery_state;
        let max_timestamp = segment.max_timestamp?;
        let indexed = offsets.last().map_or(0, |entry| entry.position.into());
        let (last_position, last_header) =
            last_batch(self.active_file.get()?.as_ref(), indexed, segment.size)?;

        let mut body = Vec::new();
        body.put_u64(segment.size);
        body.put_i64(self.log_end.get());
        body.put_i64(segment.first_timestamp?);
        body.put_i64(max_timestamp.timestamp);
        body.put_i64(max_timestamp.offset.get());
        body.put_u64(last_position);
        body.put_slice(&last_header);
        let Segment { base_offset: base, spilled_offsets, spilled_times, .. } = *segment;
        let new_offsets = self.entries_from(
            SegmentFile::OffsetIndex,
            base,
            (spilled_offsets, &offsets[..]),
            state.offset_entries,
        )?;
        let new_times = self.entries_from(
            SegmentFile::TimeIndex,
            base,
            (spilled_times, &times[..]),
            state.time_entries,
        )?;
        put_entries(&mut body, &new_offsets)?;
        put_entries(&mut body, &new_times)?;
        body.put_slice(snapshot);
        let head = [crc32c(&body), u32::try_from(body.len()).ok()?].map(u32::to_be_bytes).concat();

        let mode = if state.length == 0 { OpenMode::Truncate } else { OpenMode::Write };
        let file = self.shared.disk.open(&self.dir.join(FILE_NAME), mode).ok()?;
        file.write_all_at(&mut [IoSlice::new(&head), IoSlice::new(&body)], state.length).ok()?;

        let state = &mut self.recovery_state;
        state.length += (head.len() + body.len()) as u64;
        state.offset_entries = spilled_offsets + offsets.len();
        state.time_entries = spilled_times + times.len();
        Some(())
    }

    /// Returns the segment at `base` and the producer state as they were at the latest saved offset
    /// up to `end_max`, if there is one.
    pub(super) fn load_recovery_state(
        &mut self,
        base: Offset,
        end_max: Offset,
        now_ms: i64,
    ) -> Result<Option<(Segment, SavedProducers)>, LogError> {
        let size = self.segment_size(base);
        if size < INTERVAL_BYTES {
            return Ok(None);
        }
        let content = self.shared.disk.read_file(&self.dir.join(FILE_NAME), FILE_BYTES_MAX);
        let content = content.unwrap_or_default();
        let mut rest = &content[..];
        let chunks: Vec<_> = std::iter::from_fn(|| Chunk::take(&mut rest))
            .take_while(|chunk| chunk.end <= end_max && chunk.size <= size)
            .collect();
        let Some(last) = chunks.last() else { return Ok(None) };

        // Equal offset, leader epoch and checksum at one position imply equal batches before it.
        let found = header_at(self.log_file(base)?.as_ref(), last.last_position);
        let is_same_log = found.is_some_and(|header| header == last.last_header);
        let (true, Ok(entries), Some(old)) =
            (is_same_log, producers::decode(last.producers), self.segments.get(&base))
        else {
            return Ok(None);
        };

        let segment = Segment {
            size: last.size,
            offsets: decode_entries(chunks.iter().map(|chunk| chunk.offsets)),
            times: decode_entries(chunks.iter().map(|chunk| chunk.times)),
            first_timestamp: Some(last.first_timestamp),
            max_timestamp: Some(last.max_timestamp),
            // The next batch gets an index entry.
            bytes_since_entry: u64::MAX / 2,
            ..Segment::empty(base, old.created_ms, old.jitter_ms)
        };
        let expiration_ms = self.config.producer_id_expiration_ms;
        let producers = Producers::from_entries(entries, now_ms, expiration_ms);
        Ok(Some((segment, SavedProducers { end: last.end, producers })))
    }
}

impl<'a> Chunk<'a> {
    /// Takes the first chunk off `rest`. Returns `None` if it is incomplete or corrupt.
    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let crc = rest.try_get_u32().ok()?;
        let mut body = take_sized(rest).filter(|body| crc32c(body) == crc)?;
        Some(Self {
            size: body.try_get_u64().ok()?,
            end: Offset::new(body.try_get_i64().ok()?),
            first_timestamp: body.try_get_i64().ok()?,
            max_timestamp: MaxTimestamp {
                timestamp: body.try_get_i64().ok()?,
                offset: Offset::new(body.try_get_i64().ok()?),
            },
            last_position: body.try_get_u64().ok()?,
            last_header: body.split_off(..HEADER_LENGTH)?,
            offsets: take_sized(&mut body)?,
            times: take_sized(&mut body)?,
            producers: body,
        })
    }
}

fn take_sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_u32().ok()?).ok()?;
    rest.split_off(..length)
}

fn put_entries<E: IndexEntry>(out: &mut Vec<u8>, entries: &[E]) -> Option<()> {
    out.put_u32(u32::try_from(entries.len() * E::SIZE).ok()?);
    entries.iter().for_each(|entry| entry.encode(out));
    Some(())
}

fn decode_entries<'a, E: IndexEntry>(parts: impl Iterator<Item = &'a [u8]>) -> Index<E> {
    Index::Memory(parts.flat_map(|part| part.chunks_exact(E::SIZE)).map(E::decode).collect())
}

/// The position and header of the last batch between the positions `start` and `end`.
fn last_batch(file: &dyn File, start: u64, end: u64) -> Option<(u64, [u8; HEADER_LENGTH])> {
    let mut window = [0; LOOKUP_WINDOW];
    let mut scan = HeaderScan::new(file, start, end, &mut window);
    let mut last = None;
    while let Some((position, _)) = scan.next().ok()? {
        last = Some(position);
    }
    Some((last?, header_at(file, last?)?))
}

fn header_at(file: &dyn File, position: u64) -> Option<[u8; HEADER_LENGTH]> {
    let mut header = [0; HEADER_LENGTH];
    (file.read_at(&mut header, position).ok()? == HEADER_LENGTH).then_some(header)
}
