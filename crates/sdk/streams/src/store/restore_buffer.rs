//! A buffer for the changelog records that are read while a state store is restored. They bypass
//! the store's in-memory map and go straight to disk.
//!
//! The records are never looked up by key, so they are not hashed. Values are packed into chunks in
//! their on-disk format, which avoids an allocation per record. The thread that writes them to disk
//! sorts them.

use super::key_layout::Raw;
use super::size;

/// The size in bytes of each memory block that buffers changelog values during a state restore.
/// Small blocks let the allocator reuse the memory that the state store freed when it evicted its
/// entries.
const CHUNK_BYTES: usize = 32 << 10;

/// The number of restored values that are prefetched into the CPU cache at a time. Prefetching
/// reads one byte from each cache line (`LINE_BYTES`) of a value.
const PREFETCH_COUNT: usize = 16;
const LINE_BYTES: usize = 64;

/// The location of a restored entry's timestamp and value: a chunk of the restore buffer and a byte
/// range in it.
#[derive(Clone, Copy, Debug)]
struct ValueLocation {
    chunk: usize,
    start: usize,
    end: usize,
}

/// An append-only buffer of restored changelog records, sorted only when written to disk.
#[derive(Debug, Default)]
pub(crate) struct RestoreBuffer {
    /// The restored changelog records in arrival order, each as its key and the location of its
    /// value. `None` is a tombstone.
    changes: Vec<(Raw, Option<ValueLocation>)>,
    chunks: Vec<Vec<u8>>,
    bytes: usize,
}

impl RestoreBuffer {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The approximate memory use of the buffered changelog records in bytes, including the
    /// overhead that each would have as an in-memory store entry.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, key: &[u8], entry: Option<(i64, &[u8])>) {
        let place = entry.map(|(time, value)| {
            let length = size_of::<i64>() + value.len();
            if self.chunks.last().is_none_or(|last| last.capacity() - last.len() < length) {
                let capacity = length.max(CHUNK_BYTES);
                self.chunks.push(Vec::with_capacity(capacity));
                self.bytes += capacity;
            }
            let chunk = self.chunks.len() - 1;
            let bytes = &mut self.chunks[chunk];
            let start = bytes.len();
            bytes.extend_from_slice(&time.to_be_bytes());
            bytes.extend_from_slice(value);
            ValueLocation { chunk, start, end: bytes.len() }
        });
        self.bytes += size(key, None);
        self.changes.push((Raw::from(key), place));
    }

    /// Calls `take` with each key and its last restored change, in key order. The change is the
    /// entry's timestamp (8 bytes) followed by its value, or `None` for a deletion.
    pub(super) fn try_for_each_sorted<E>(
        &self,
        mut take: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        let key = |index: usize| &self.changes[index].0[..];
        let entry = |index: usize| {
            let ValueLocation { chunk, start, end } = self.changes[index].1?;
            Some(&self.chunks[chunk][start..end])
        };
        // Compare 16-byte key prefixes as integers first. For equal keys, the latest change sorts
        // first.
        let indexes = 0..self.changes.len();
        let mut order: Vec<(u128, usize)> = indexes.map(|at| (key_prefix(key(at)), at)).collect();
        order.sort_unstable_by(|one, other| {
            let by_key = one.0.cmp(&other.0).then_with(|| key(one.1).cmp(key(other.1)));
            by_key.then(other.1.cmp(&one.1))
        });
        order.dedup_by(|one, other| one.0 == other.0 && key(one.1) == key(other.1));
        for some in order.chunks(PREFETCH_COUNT) {
            // In key order the values are scattered across chunks. These independent reads let the
            // cache misses overlap, whereas the copies below would stall on each one.
            let entries = some.iter().filter_map(|(_, index)| entry(*index));
            let lines = entries.flat_map(|bytes| bytes.iter().step_by(LINE_BYTES));
            std::hint::black_box(lines.fold(0, |sum, byte| sum ^ byte));
            some.iter().try_for_each(|(_, index)| take(key(*index), entry(*index)))?;
        }
        Ok(())
    }

    /// Calls `take` with each buffered changelog record in arrival order, and frees the buffer's
    /// memory as it goes.
    pub(super) fn drain(self, mut take: impl FnMut(&[u8], Option<(i64, &[u8])>)) {
        let Self { changes, mut chunks, .. } = self;
        for (key, place) in changes {
            if let Some(before) = place.and_then(|place| place.chunk.checked_sub(1)) {
                chunks[before] = Vec::new();
            }
            let entry = place.and_then(|ValueLocation { chunk, start, end }| {
                let (time, value) = chunks[chunk][start..end].split_first_chunk()?;
                Some((i64::from_be_bytes(*time), value))
            });
            take(&key, entry);
        }
    }
}

/// The first 16 bytes of a key, as an integer with the same sort order.
fn key_prefix(key: &[u8]) -> u128 {
    let mut bytes = [0; 16];
    let length = key.len().min(bytes.len());
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_last_change_of_each_key_is_returned_sorted_despite_shared_prefixes() {
        let (mut run, mut model) = (RestoreBuffer::default(), BTreeMap::new());
        for time in 0..500_i64 {
            // Some keys share their first 16 bytes, and some differ only in trailing zeros.
            let mut key = vec![u8::from(time % 2 == 0); usize::try_from(time * 7 % 19).unwrap()];
            key.extend((time % 5 > 1).then_some(u8::from(time % 3 == 0)));
            let is_there = time % 11 > 0;
            run.push(&key, is_there.then_some((time, b"v")));
            model.insert(key, is_there.then(|| [&time.to_be_bytes()[..], b"v"].concat()));
        }
        let mut found = Vec::new();
        let taken = run.try_for_each_sorted(|key, entry| {
            found.push((key.to_vec(), entry.map(<[u8]>::to_vec)));
            Ok::<(), ()>(())
        });
        assert_eq!(taken, Ok(()));
        assert_eq!(found, model.into_iter().collect::<Vec<_>>());
    }
}
