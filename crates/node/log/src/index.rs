//! A segment's sparse indexes: offset to position (8-byte entries) and largest timestamp to offset
//! (12-byte entries).
//!
//! | `.index` | | `.timeindex` | |
//! |---|---|---|---|
//! | 0–3 | last offset of the batch, minus the base offset | 0–7 | largest timestamp so far |
//! | 4–7 | position of the batch in `.log` | 8–11 | its offset, minus the base offset |
//!
//! The active segment's newest entries are in memory and are written when it is sealed or the log
//! is closed. Older entries are searched on disk. Indexes have no checksum, so every lookup
//! verifies the entry against the batch it points to, and a wrong index is rebuilt from the log.

use keld_env::File;
use std::io;

/// The number of bytes of a segment's index file that are read or written at a time.
const WRITE_BYTES: usize = 64 << 10;

/// One entry of an index file.
pub(crate) trait IndexEntry: Copy {
    /// The size in bytes of one encoded entry in the index file.
    const SIZE: usize;
    /// Decodes an index entry from exactly `SIZE` bytes. Shorter input reads as zero.
    fn decode(bytes: &[u8]) -> Self;
    /// Appends the encoded index entry to `out`.
    fn encode(&self, out: &mut Vec<u8>);
}

/// An `.index` entry: the file position of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OffsetEntry {
    /// Last offset of the batch, minus the segment's base offset.
    pub(crate) relative_offset: u32,
    /// The byte position at which the batch starts in the `.log` file.
    pub(crate) position: u32,
}

/// A `.timeindex` entry: the largest timestamp in the segment so far, and the offset that carries
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp: i64,
    /// The last offset of the batch that has this entry's timestamp, minus the segment's base
    /// offset.
    pub(crate) relative_offset: u32,
}

fn word<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(|rest| rest.first_chunk::<N>()).copied().unwrap_or([0; N])
}

impl IndexEntry for OffsetEntry {
    const SIZE: usize = 8;

    fn decode(bytes: &[u8]) -> Self {
        Self {
            relative_offset: u32::from_be_bytes(word(bytes, 0)),
            position: u32::from_be_bytes(word(bytes, 4)),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }
}

impl IndexEntry for TimeEntry {
    const SIZE: usize = 12;

    fn decode(bytes: &[u8]) -> Self {
        Self {
            timestamp: i64::from_be_bytes(word(bytes, 0)),
            relative_offset: u32::from_be_bytes(word(bytes, 8)),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
    }
}

/// A segment's offset index or time index, which is either held in memory or only on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Index<E> {
    /// A segment's index entries are held in memory, oldest first.
    Memory(Vec<E>),
    /// The index entries are only in the index file on disk.
    File,
}

impl<E> Index<E> {
    /// The entries in memory, unless a search with `below` must use the file, which has `spilled`
    /// older ones.
    #[inline]
    pub(crate) fn covering(&self, spilled: usize, below: impl Fn(&E) -> bool) -> Option<&[E]> {
        match self {
            Self::Memory(entries) if spilled == 0 || entries.first().is_some_and(below) => {
                Some(entries)
            }
            Self::Memory(_) | Self::File => None,
        }
    }
}

/// Returns the last segment index entry for which the predicate `below` returns true. `entries`
/// must be sorted so that all such entries come first, as they are in a valid index.
pub(crate) fn last_where<E: IndexEntry>(entries: &[E], below: impl Fn(&E) -> bool) -> Option<E> {
    entries.partition_point(below).checked_sub(1).and_then(|index| entries.get(index)).copied()
}

/// Returns the last entry of an index file for which `below` returns true, by binary search.
/// Ignores a trailing partial entry.
pub(crate) fn last_where_in_file<E: IndexEntry>(
    file: &dyn File,
    below: impl Fn(&E) -> bool,
) -> io::Result<Option<E>> {
    let (mut low, mut high) = (0, file.len()? / E::SIZE as u64);
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        let entry = entry_at::<E>(file, middle)?;
        if below(&entry) {
            found = Some(entry);
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(found)
}

/// Returns the first entry of an index file for which `below` returns false, by binary search.
pub(crate) fn first_not_where_in_file<E: IndexEntry>(
    file: &dyn File,
    below: impl Fn(&E) -> bool,
) -> io::Result<Option<E>> {
    let entries = file.len()? / E::SIZE as u64;
    let (mut low, mut high) = (0, entries);
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        let entry = entry_at::<E>(file, middle)?;
        if below(&entry) {
            low = middle + 1;
        } else {
            found = Some(entry);
            high = middle;
        }
    }
    Ok(found)
}

/// Returns the last complete entry of an index file.
pub(crate) fn last_in_file<E: IndexEntry>(file: &dyn File) -> io::Result<Option<E>> {
    match (file.len()? / E::SIZE as u64).checked_sub(1) {
        Some(last) => entry_at(file, last).map(Some),
        None => Ok(None),
    }
}

fn entry_at<E: IndexEntry>(file: &dyn File, index: u64) -> io::Result<E> {
    let mut bytes = [0; 16];
    let (bytes, _) = bytes.split_at_mut(E::SIZE);
    file.read_at(bytes, index * E::SIZE as u64)?;
    Ok(E::decode(bytes))
}

/// Reads all entries of an index file, but at most `entries_max`.
pub(crate) fn read_all<E: IndexEntry>(file: &dyn File, entries_max: u64) -> io::Result<Vec<E>> {
    let entries = (file.len()? / E::SIZE as u64).min(entries_max);
    let mut out = Vec::new();
    let mut chunk = vec![0; WRITE_BYTES / E::SIZE * E::SIZE];
    let mut position = 0;
    let end = entries * E::SIZE as u64;
    while position < end {
        let read = file.read_at(&mut chunk, position)?;
        let whole = read / E::SIZE * E::SIZE;
        if whole == 0 {
            break;
        }
        let wanted = usize::try_from(end - position).unwrap_or(usize::MAX).min(whole);
        out.extend(chunk.chunks_exact(E::SIZE).take(wanted / E::SIZE).map(E::decode));
        position += whole as u64;
    }
    Ok(out)
}

/// Writes all `entries` of a segment's offset index or time index to the empty `file`.
pub(crate) fn write_all<E: IndexEntry>(file: &dyn File, entries: &[E]) -> io::Result<()> {
    write_after(file, 0, entries)
}

/// Writes `entries` after the first `kept` entries of an index file.
pub(crate) fn write_after<E: IndexEntry>(
    file: &dyn File,
    kept: usize,
    entries: &[E],
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(WRITE_BYTES.min(entries.len() * E::SIZE));
    let mut position = (kept * E::SIZE) as u64;
    for chunk in entries.chunks(WRITE_BYTES / E::SIZE) {
        bytes.clear();
        chunk.iter().for_each(|entry| entry.encode(&mut bytes));
        file.write_all_at(&mut [io::IoSlice::new(&bytes)], position)?;
        position += bytes.len() as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_env::sim::SimDisk;
    use keld_env::{Disk, OpenMode};
    use proptest::prelude::*;
    use std::path::Path;
    use std::sync::Arc;

    fn file_of(bytes: &[u8]) -> Arc<dyn File> {
        let file = SimDisk::new().open(Path::new("/x"), OpenMode::CreateNew).unwrap();
        file.write_all_at(&mut [io::IoSlice::new(bytes)], 0).unwrap();
        file
    }

    proptest! {
        #[test]
        fn file_and_in_memory_lookups_agree(
            steps in proptest::collection::vec(1u32..50, 0..200),
            target in 0u32..6000,
            cut in 0usize..8,
        ) {
            let mut offset = 0;
            let entries: Vec<_> = steps
                .iter()
                .map(|step| {
                    offset += step;
                    OffsetEntry { relative_offset: offset, position: offset * 7 }
                })
                .collect();
            let mut bytes = Vec::new();
            entries.iter().for_each(|entry| entry.encode(&mut bytes));
            // A trailing partial entry is ignored.
            bytes.resize(bytes.len() + cut, 0xff);
            let file = file_of(&bytes);
            let below = |entry: &OffsetEntry| entry.relative_offset <= target;
            let naive = entries.iter().rev().find(|entry| below(entry)).copied();
            prop_assert_eq!(last_where(&entries, below), naive);
            prop_assert_eq!(last_where_in_file(file.as_ref(), below).unwrap(), naive);
            let after = entries.iter().find(|entry| !below(entry)).copied();
            prop_assert_eq!(first_not_where_in_file(file.as_ref(), below).unwrap(), after);
            prop_assert_eq!(last_in_file(file.as_ref()).unwrap(), entries.last().copied());
            prop_assert_eq!(read_all::<OffsetEntry>(file.as_ref(), u64::MAX).unwrap(), entries);
        }

        #[test]
        fn entries_round_trip(timestamp: i64, relative_offset: u32) {
            let entry = TimeEntry { timestamp, relative_offset };
            let mut bytes = Vec::new();
            entry.encode(&mut bytes);
            prop_assert_eq!(bytes.len(), TimeEntry::SIZE);
            prop_assert_eq!(TimeEntry::decode(&bytes), entry);
        }
    }

    #[test]
    fn a_long_index_is_written_in_pieces_and_reads_back() {
        let entries: Vec<_> = (0..20_000)
            .map(|n| TimeEntry { timestamp: i64::from(n), relative_offset: n })
            .collect();
        let file = file_of(&[]);
        write_all(file.as_ref(), &entries).unwrap();
        assert_eq!(file.len().unwrap(), 240_000);
        assert_eq!(read_all::<TimeEntry>(file.as_ref(), u64::MAX).unwrap(), entries);
        assert_eq!(read_all::<TimeEntry>(file.as_ref(), 3).unwrap().len(), 3);
    }
}
