//! The journal record format. A record starts at a multiple of 4 KiB and is padded to the next.
//!
//! | bytes | field (big-endian) |
//! |---|---|
//! | 4 | magic, `KJR1` |
//! | 4 | CRC-32C of the next three fields and both tables |
//! | 4 | length of the data |
//! | 4 | length of the entry table |
//! | 4 | length of the copied entry tables |
//! | variable | data: the segment bytes of each entry, in the table's order |
//! | variable | entry table |
//! | variable | copy of the entry tables of the records that became durable since the last copy |
//!
//! The table of a record in flight is never copied. A copy therefore tells a damaged record from a
//! torn one, and names the logs that the damage affects.

use super::entry::{ENTRY_BYTES, Entry};
use bytes::{Buf, Bytes, BytesMut};
use keld_env::DIRECT_BLOCK_BYTES;
use keld_record::{crc32c, crc32c_of_parts};

/// The largest journal record in bytes. It bounds the write buffer and the duration of one write.
pub(super) const RECORD_BYTES_MAX: u64 = 4 << 20;

const MAGIC: &[u8] = b"KJR1";
const HEADER_BYTES: usize = 20;
/// The byte position in a journal record's header at which its three length fields start.
const LENGTHS_AT: usize = 8;

/// Builds journal records in a reusable buffer that is aligned for direct I/O.
#[derive(Debug, Default)]
pub(super) struct RecordBuilder {
    buffer: BytesMut,
    /// The buffer, while the last record is being written from it.
    lent: Option<Bytes>,
    /// The index in `buffer` at which the journal record starts. It is the first byte whose address
    /// is aligned for direct I/O.
    start: usize,
    data_bytes: usize,
    table: Vec<u8>,
    previous_table: Vec<u8>,
}

/// A record of the write-ahead journal that was read from disk. Its lists of entries have passed
/// their checksum, but the segment data that they describe has not been verified yet.
#[derive(Debug)]
pub(super) struct Record<'a> {
    data: &'a [u8],
    table: &'a [u8],
    previous_table: &'a [u8],
}

impl RecordBuilder {
    /// Starts a record, and takes the tables that it copies out of `durable_tables`.
    pub(super) fn begin(&mut self, durable_tables: &mut Vec<u8>) {
        self.previous_table.append(durable_tables);
        if let Some(lent) = self.lent.take() {
            self.buffer = lent.try_into_mut().unwrap_or_default();
            self.start = aligned_start(&self.buffer);
        }
        self.data_bytes = 0;
        self.table.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the size that the journal record would have on disk if `length` more bytes of
    /// segment data were added as a new entry. If `length` is 0, returns the current size.
    pub(super) fn size_with(&self, length: u32) -> u64 {
        let added = if length == 0 { 0 } else { length as usize + ENTRY_BYTES };
        let tables = self.table.len() + self.previous_table.len();
        (HEADER_BYTES + self.data_bytes + tables + added).next_multiple_of(DIRECT_BLOCK_BYTES)
            as u64
    }

    /// Adds `entry` to the journal record, with the bytes that `fill` supplies. Returns `false` if
    /// `fill` does.
    pub(super) fn add(&mut self, entry: Entry, fill: impl FnOnce(&mut [u8]) -> bool) -> bool {
        self.reserve(self.size_with(entry.length) as usize);
        let (from, length) = (self.start + HEADER_BYTES + self.data_bytes, entry.length as usize);
        let data = &mut self.buffer[from..from + length];
        if !fill(data) {
            return false;
        }
        Entry { crc: crc32c(data), ..entry }.encode(&mut self.table);
        self.data_bytes += length;
        true
    }

    /// Finishes the journal record and returns its encoded bytes, padded for direct I/O, and its
    /// entry table. The record must have at least one entry.
    pub(super) fn finish(&mut self) -> (Bytes, Bytes) {
        let size = self.size_with(0) as usize;
        let (header, body) = self.buffer[self.start..self.start + size].split_at_mut(HEADER_BYTES);
        let (table, rest) = body[self.data_bytes..].split_at_mut(self.table.len());
        let (previous_table, padding) = rest.split_at_mut(self.previous_table.len());
        table.copy_from_slice(&self.table);
        previous_table.copy_from_slice(&self.previous_table);
        padding.fill(0);
        let lengths = [self.data_bytes, table.len(), previous_table.len()];
        for (field, length) in header[LENGTHS_AT..].as_chunks_mut::<4>().0.iter_mut().zip(lengths) {
            *field = (length as u32).to_be_bytes();
        }
        let crc = crc32c_of_parts(&[&header[LENGTHS_AT..], table, previous_table]);
        header[..MAGIC.len()].copy_from_slice(MAGIC);
        header[MAGIC.len()..LENGTHS_AT].copy_from_slice(&crc.to_be_bytes());
        self.previous_table.clear();

        let lent = self.lent.insert(std::mem::take(&mut self.buffer).freeze());
        let table_start = self.start + HEADER_BYTES + self.data_bytes;
        let table = lent.slice(table_start..table_start + self.table.len());
        (lent.slice(self.start..self.start + size), table)
    }

    /// Grows the buffer to hold a journal record of `size` bytes, keeping the data added so far.
    fn reserve(&mut self, size: usize) {
        if self.start + size <= self.buffer.len() {
            return;
        }
        // A split buffer keeps its reference count when it is lent, instead of allocating one.
        let mut buffer = BytesMut::zeroed(size.next_power_of_two() + DIRECT_BLOCK_BYTES).split();
        let start = aligned_start(&buffer);
        let used = HEADER_BYTES + self.data_bytes;
        if let Some(old) = self.buffer.get(self.start..self.start + used) {
            buffer[start..start + used].copy_from_slice(old);
        }
        (self.buffer, self.start) = (buffer, start);
    }
}

/// The index of the first byte of `buffer` whose address is aligned for direct I/O.
fn aligned_start(buffer: &[u8]) -> usize {
    let address = buffer.as_ptr().addr();
    address.next_multiple_of(DIRECT_BLOCK_BYTES) - address
}

impl<'a> Record<'a> {
    /// Finds all valid journal records in `content`, the bytes of a journal file. The scan
    /// continues past a damaged record. Journal files are overwritten in place, so it also finds
    /// old records that have not been overwritten yet.
    pub(super) fn scan(content: &'a [u8]) -> impl Iterator<Item = Self> {
        let starts = (0..content.len()).step_by(DIRECT_BLOCK_BYTES);
        starts.filter_map(|start| Self::parse(content.get(start..)?))
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
        let mut fields = header.strip_prefix(MAGIC)?;
        let crc = fields.get_u32();
        let lengths = fields;
        let (data, rest) = body.split_at_checked(fields.get_u32() as usize)?;
        let (table, rest) = rest.split_at_checked(fields.get_u32() as usize)?;
        let previous_table = rest.get(..fields.get_u32() as usize)?;
        let is_small = (table.len() + previous_table.len()) as u64 <= RECORD_BYTES_MAX;
        (is_small && crc32c_of_parts(&[lengths, table, previous_table]) == crc).then_some(Self {
            data,
            table,
            previous_table,
        })
    }

    /// Returns the entries of this journal record whose data passes its checksum. Each entry
    /// describes a byte range of a segment, and is paired with the copy of those bytes.
    pub(super) fn intact_entries(&self) -> impl Iterator<Item = (Entry, &'a [u8])> + use<'a> {
        let mut rest = self.data;
        Entry::decode_all(self.table).filter_map(move |entry| {
            let data;
            (data, rest) = rest.split_at_checked(entry.length as usize)?;
            (crc32c(data) == entry.crc).then_some((entry, data))
        })
    }

    /// Returns the copied entries of earlier records, which were durable before this one began.
    pub(super) fn previous_entries(&self) -> impl Iterator<Item = Entry> + use<'a> {
        Entry::decode_all(self.previous_table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::lease::LeaseId;
    use keld_types::Offset;

    fn build(builder: &mut RecordBuilder, byte: u8) -> Bytes {
        let offset = Offset::ZERO;
        let entry =
            Entry { lease: LeaseId(1), base: offset, position: 0, end: offset, length: 3, crc: 0 };
        builder.begin(&mut Vec::new());
        assert!(builder.add(entry, |data| {
            data.fill(byte);
            true
        }));
        builder.finish().0
    }

    #[test]
    fn the_buffer_is_reused_unless_its_record_is_in_flight() {
        let mut builder = RecordBuilder::default();
        let address = build(&mut builder, 1).as_ptr();
        builder.begin(&mut Vec::new());
        assert!(!builder.buffer.is_empty());

        let in_flight = build(&mut builder, 2);
        assert_eq!(in_flight.as_ptr(), address);

        let next = build(&mut builder, 3);
        assert_eq!((in_flight[HEADER_BYTES], next[HEADER_BYTES]), (2, 3));
    }
}
