//! `.txnindex`: the aborted transactions of a segment, in the order of their markers.
//!
//! | bytes | field |
//! |---|---|
//! | 0–1 | version = 0 |
//! | 2–9 | producer id |
//! | 10–17 | first offset of the transaction |
//! | 18–25 | offset of the abort marker |
//! | 26–33 | last stable offset when the marker was written |

use keld_env::File;
use keld_types::{Offset, ProducerId};
use std::io;

/// Size in bytes of one `.txnindex` entry.
pub(crate) const ENTRY_BYTES: u64 = 34;
pub(crate) const ENTRY_LENGTH: usize = 34;
/// The most bytes of a `.txnindex` that are read. Each entry has a longer marker in its segment.
pub(crate) const BYTES_MAX: u64 = 1 << 30;
/// Number of `.txnindex` entries that are read from the file at a time.
const CHUNK: usize = 64;

/// An aborted transaction, as listed in a Fetch response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    /// The ID of the producer whose transaction was aborted.
    pub producer_id: ProducerId,
    /// The first offset of the transaction.
    pub first_offset: Offset,
}

/// An entry of `.txnindex`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTxn {
    /// The ID of the producer whose transaction was aborted.
    pub producer_id: ProducerId,
    /// The first offset of the transaction.
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset when the marker was written.
    pub last_stable_offset: Offset,
}

/// The length and checksum of a `.txnindex`. The checksum is chained over the entries, so that an
/// append extends it without reading the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TxnIndexSum {
    pub(crate) bytes: u64,
    pub(crate) checksum: u32,
}

impl TxnIndexSum {
    pub(crate) const EMPTY: Self = Self { bytes: 0, checksum: 0 };

    pub(crate) fn of(content: &[u8]) -> Self {
        content.chunks(ENTRY_LENGTH).fold(Self::EMPTY, Self::with)
    }

    pub(crate) fn with(self, entry: &[u8]) -> Self {
        let checksum = keld_record::crc32c_of_parts(&[&self.checksum.to_be_bytes(), entry]);
        Self { bytes: self.bytes + entry.len() as u64, checksum }
    }

    pub(crate) fn is_of_prefix(self, content: &[u8]) -> bool {
        let prefix = usize::try_from(self.bytes).ok().and_then(|length| content.get(..length));
        prefix.is_some_and(|prefix| Self::of(prefix) == self)
    }
}

impl AbortedTxn {
    pub(crate) fn encode(&self) -> [u8; ENTRY_LENGTH] {
        let mut bytes = [0; ENTRY_LENGTH];
        let fields = [
            self.producer_id.get(),
            self.first_offset.get(),
            self.last_offset.get(),
            self.last_stable_offset.get(),
        ];
        for (slot, value) in bytes[2..].as_chunks_mut::<8>().0.iter_mut().zip(fields) {
            *slot = value.to_be_bytes();
        }
        bytes
    }

    /// Decodes one entry of a `.txnindex` file. Returns `None` for an unknown format version.
    pub(crate) fn decode(bytes: &[u8; ENTRY_LENGTH]) -> Option<Self> {
        let (version, rest) = bytes.split_at(2);
        let mut fields = rest.as_chunks::<8>().0.iter().map(|field| i64::from_be_bytes(*field));
        if version != [0, 0] {
            return None;
        }
        Some(Self {
            producer_id: ProducerId::new(fields.next()?),
            first_offset: Offset::new(fields.next()?),
            last_offset: Offset::new(fields.next()?),
            last_stable_offset: Offset::new(fields.next()?),
        })
    }
}

/// Calls `each` with every complete entry of a `.txnindex` file and the entry's position, until
/// `each` returns false. An entry of an unknown version is an error of kind `InvalidData`.
pub(crate) fn for_each(
    file: &dyn File,
    mut each: impl FnMut(u64, AbortedTxn) -> bool,
) -> io::Result<()> {
    let mut chunk = [0; ENTRY_LENGTH * CHUNK];
    let mut position = 0;
    loop {
        let read = file.read_at(&mut chunk, position)?;
        let whole = chunk.get(..read).unwrap_or_default();
        let mut entries = 0;
        for bytes in whole.as_chunks::<ENTRY_LENGTH>().0 {
            let Some(entry) = AbortedTxn::decode(bytes) else {
                let reason = format!("unknown version of the entry at byte {position}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            };
            if !each(position, entry) {
                return Ok(());
            }
            position += ENTRY_BYTES;
            entries += 1;
        }
        if entries < CHUNK {
            return Ok(());
        }
    }
}

/// Adds to `out` the aborted transactions in a `.txnindex` file that overlap the offsets
/// `[fetch, upper)`. Returns true if the file shows that all transactions that began below `upper`
/// have ended, so that later segments can be skipped.
pub(crate) fn collect(
    file: &dyn File,
    fetch: Offset,
    upper: Offset,
    out: &mut Vec<AbortedTransaction>,
) -> io::Result<bool> {
    let mut complete = false;
    for_each(file, |_, entry| {
        if entry.last_offset >= fetch && entry.first_offset < upper {
            let AbortedTxn { producer_id, first_offset, .. } = entry;
            out.push(AbortedTransaction { producer_id, first_offset });
        }
        complete = entry.last_stable_offset >= upper;
        !complete
    })?;
    Ok(complete)
}

pub(crate) fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut content = vec![0; usize::try_from(file.len()?.min(BYTES_MAX)).unwrap_or(0)];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

/// Returns the leading entries of a `.txnindex` whose abort marker is below the offset `end`.
pub(crate) fn entries_below(content: &[u8], end: Offset) -> &[u8] {
    let is_below = |entry: &&_| AbortedTxn::decode(entry).is_some_and(|it| it.last_offset < end);
    let count = content.as_chunks::<ENTRY_LENGTH>().0.iter().take_while(is_below).count();
    content.get(..count * ENTRY_LENGTH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_env::sim::SimDisk;
    use keld_env::{Disk, OpenMode};
    use std::path::Path;

    fn entry(producer: i64, first: i64, last: i64, stable: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: ProducerId::new(producer),
            first_offset: Offset::new(first),
            last_offset: Offset::new(last),
            last_stable_offset: Offset::new(stable),
        }
    }

    #[test]
    fn collects_the_aborted_transactions_that_overlap_the_fetch_range() {
        let file = SimDisk::new().open(Path::new("/x"), OpenMode::CreateNew).unwrap();
        let entries =
            [entry(0, 0, 10, 2), entry(1, 5, 15, 16), entry(2, 18, 35, 25), entry(3, 32, 50, 40)];
        let bytes: Vec<u8> = entries.iter().flat_map(AbortedTxn::encode).collect();
        file.write_all_at(&mut [io::IoSlice::new(&bytes)], 0).unwrap();
        let found = |fetch, upper| {
            let mut out = Vec::new();
            let done = collect(file.as_ref(), Offset::new(fetch), Offset::new(upper), &mut out);
            (out.iter().map(|t| t.producer_id.get()).collect::<Vec<_>>(), done.unwrap())
        };
        assert_eq!(found(0, 100), (vec![0, 1, 2, 3], false));
        assert_eq!(found(0, 32), (vec![0, 1, 2], true));
        assert_eq!(found(0, 35), (vec![0, 1, 2, 3], true));
        assert_eq!(found(10, 35), (vec![0, 1, 2, 3], true));
        assert_eq!(found(11, 35), (vec![1, 2, 3], true));
        assert_eq!(found(20, 41), (vec![2, 3], false));
        assert_eq!(entries_below(&bytes, Offset::new(35)).len(), 2 * ENTRY_LENGTH);
        assert_eq!(entries_below(&bytes, Offset::new(0)).len(), 0);
    }

    #[test]
    fn an_unknown_version_is_an_error() {
        let file = SimDisk::new().open(Path::new("/x"), OpenMode::CreateNew).unwrap();
        file.write_all_at(&mut [io::IoSlice::new(&[1; 34])], 0).unwrap();
        let error = for_each(file.as_ref(), |_, _| true).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
