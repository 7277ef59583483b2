//! The compaction key map: the newest offset of each key in the dirty range.
//!
//! Short keys are stored inline and compared exactly. Longer keys are stored as a keyed hash (see
//! [`hash`](super::hash) for the collision risk). An entry takes 24 bytes, as in Kafka. The table
//! is split into shards that grow independently, so memory tracks the number of keys and stays
//! within the limit even during a resize.

use super::hash::{KeyId, Secret, id_of, slot_hash};
use keld_types::Offset;

/// Size in bytes of one entry of compaction's key map: 16 for the key's identifier and 8 for the
/// offset.
pub(crate) const ENTRY_BYTES: u64 = 24;
/// The number of inserts that compaction's key-to-offset hash map buffers and then applies
/// together, so that their CPU cache misses overlap.
const INSERT_BATCH: usize = 16;
/// Initial number of slots in each shard of compaction's key map.
const SHARD_SLOTS_MIN: usize = 64;
/// Base-2 logarithm of the number of shards (separate hash tables) into which compaction splits a
/// large key-to-offset map.
const SHARD_BITS: u32 = 6;
/// Minimum capacity, in hash table slots, at which compaction's key-to-offset map is split into
/// shards. A smaller map has a single shard.
const SHARDED_SLOTS_MIN: u64 = 1 << 17;

/// The offset of a key's newest record, and whether that record is a tombstone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NewestRecord {
    pub(crate) offset: Offset,
    pub(crate) is_tombstone: bool,
}

/// The error returned when compaction's key-to-offset map has no room for another key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MapFull;

/// An insert into compaction's key-to-offset map that is buffered and not yet applied.
#[derive(Clone, Copy, Debug)]
struct PendingInsert {
    id: KeyId,
    cursor: u64,
    newest: NewestRecord,
}

/// A memory-bounded hash map from record key to the key's newest offset.
#[derive(Debug)]
pub(crate) struct KeyMap {
    secret: Secret,
    pending: Vec<PendingInsert>,
    shards: Vec<Shard>,
    load_factor: f64,
    /// The number of shards in the key map, equal to `shards.len()`.
    shards_count: u64,
    slots: u64,
    slots_max: u64,
    keys: u64,
}

#[derive(Debug, Default)]
struct Shard {
    /// The hash table's slots. Each holds a [`KeyId`] and a nonzero encoding of [`NewestRecord`],
    /// or zeros if it is free. They are plain integer arrays so that the allocator can return
    /// untouched zero pages.
    slots: Vec<[u64; 3]>,
    keys: usize,
}

impl NewestRecord {
    fn to_word(self) -> u64 {
        (self.offset.get().cast_unsigned() << 1 | u64::from(self.is_tombstone)) + 1
    }

    fn from_word(word: u64) -> Self {
        let word = word - 1;
        Self { offset: Offset::new((word >> 1).cast_signed()), is_tombstone: word & 1 == 1 }
    }
}

impl Shard {
    /// The index of the first hash table slot to probe for a key whose hash is `cursor`.
    #[inline]
    fn start(&self, cursor: u64) -> usize {
        // The high half of the product is uniformly distributed over the slots.
        let start = (u128::from(cursor) * self.slots.len() as u128) >> 64;
        usize::try_from(start).unwrap_or(0)
    }

    /// Returns the index of the hash table slot that holds the key `id`, or else of the free slot
    /// where it belongs. Returns `None` if the key is absent and the table is full.
    #[inline]
    fn find(&self, id: KeyId, cursor: u64) -> Option<usize> {
        let length = self.slots.len();
        let start = self.start(cursor);
        let matches = |slot: &&[u64; 3]| slot[2] == 0 || (slot[0] == id[0] && slot[1] == id[1]);
        let (before, after) = self.slots.split_at(start.min(length));
        let distance = after.iter().chain(before).position(|slot| matches(&slot))?;
        let found = start + distance;
        Some(if found < length { found } else { found - length })
    }

    fn grow(&mut self, slots: usize, secret: &Secret) {
        let old = std::mem::replace(&mut self.slots, vec![[0; 3]; slots]);
        for entry in old.into_iter().filter(|entry| entry[2] != 0) {
            let id = [entry[0], entry[1]];
            if let Some(slot) = self.find(id, slot_hash(secret, id))
                && let Some(free) = self.slots.get_mut(slot)
            {
                *free = entry;
            }
        }
    }
}

impl KeyMap {
    /// Creates an empty key map that uses up to `bytes_max` bytes of memory and fills its slots up
    /// to `load_factor`.
    pub(crate) fn new(bytes_max: u64, load_factor: f64, secret: Secret) -> Self {
        let slots_max = (bytes_max / ENTRY_BYTES).max(1);
        let bits = if slots_max >= SHARDED_SLOTS_MIN { SHARD_BITS } else { 0 };
        let mut shards = Vec::new();
        shards.resize_with(1 << bits, Shard::default);
        // Probing degenerates in a completely full table.
        let load_factor = if load_factor > 0.0 && load_factor < 1.0 { load_factor } else { 0.9 };
        let pending = Vec::with_capacity(INSERT_BATCH);
        let shards_count = 1 << bits;
        Self { secret, pending, shards, load_factor, shards_count, slots: 0, slots_max, keys: 0 }
    }

    /// Records `newest` as the newest record of `key`. The insert is buffered, and is applied no
    /// later than the next [`flush`](Self::flush). Offsets must be inserted in increasing order.
    pub(crate) fn put(&mut self, key: &[u8], newest: NewestRecord) -> Result<(), MapFull> {
        let id = id_of(&self.secret, key);
        self.pending.push(PendingInsert { id, cursor: slot_hash(&self.secret, id), newest });
        if self.pending.len() < INSERT_BATCH { Ok(()) } else { self.flush() }
    }

    /// Applies the buffered inserts to compaction's key-to-offset map. On [`MapFull`], only some of
    /// them have been applied.
    pub(crate) fn flush(&mut self) -> Result<(), MapFull> {
        let mut pending = std::mem::take(&mut self.pending);
        // Prefetch the slots. These loads run in parallel, but the probes below would stall one by
        // one.
        let touched = pending.iter().fold(0, |sum, PendingInsert { cursor, .. }| {
            let shard = self.shards.get(self.shard_of(*cursor));
            let slot = shard.and_then(|shard| shard.slots.get(shard.start(*cursor)));
            sum ^ slot.map_or(0, |slot| slot[2])
        });
        std::hint::black_box(touched);
        let settled = pending.drain(..).try_for_each(|pending| self.put_one(pending));
        self.pending = pending;
        settled
    }

    fn put_one(&mut self, pending: PendingInsert) -> Result<(), MapFull> {
        let PendingInsert { id, cursor, newest } = pending;
        let index = self.shard_of(cursor);
        let load_factor = self.load_factor;
        let Some(shard) = self.shards.get_mut(index) else { return Err(MapFull) };
        let has_room = (shard.keys + 1) as f64 <= shard.slots.len() as f64 * load_factor;
        if let Some(slot) = shard.find(id, cursor).and_then(|slot| shard.slots.get_mut(slot)) {
            let is_known = slot[2] != 0;
            if is_known || has_room {
                *slot = [id[0], id[1], newest.to_word()];
                shard.keys += usize::from(!is_known);
                self.keys += u64::from(!is_known);
                return Ok(());
            }
        }
        self.grow(index)?;
        self.put_one(pending)
    }

    /// Returns the offset and tombstone flag of the newest record with `key`. Inserts that are
    /// still buffered are not seen.
    pub(crate) fn get(&self, key: &[u8]) -> Option<NewestRecord> {
        let id = id_of(&self.secret, key);
        let cursor = slot_hash(&self.secret, id);
        let shard = self.shards.get(self.shard_of(cursor))?;
        let slot = shard.slots.get(shard.find(id, cursor)?)?;
        (slot[2] != 0).then(|| NewestRecord::from_word(slot[2]))
    }

    /// Iterates over the newest record of every key in the map, in arbitrary order.
    pub(crate) fn newest(&self) -> impl Iterator<Item = NewestRecord> + '_ {
        let slots = self.shards.iter().flat_map(|shard| &shard.slots);
        slots.filter(|slot| slot[2] != 0).map(|slot| NewestRecord::from_word(slot[2]))
    }

    /// The number of distinct record keys in the map.
    pub(crate) fn keys(&self) -> u64 {
        self.keys
    }

    /// How full the key map is, from 0 to 1: the number of keys divided by the maximum number of
    /// slots.
    pub(crate) fn utilization(&self) -> f64 {
        self.keys as f64 / self.slots_max as f64
    }

    /// The unused part of the key map's memory limit, in bytes.
    pub(crate) fn bytes_left(&self) -> u64 {
        (self.slots_max - self.slots.min(self.slots_max)) * ENTRY_BYTES
    }

    #[inline]
    fn shard_of(&self, cursor: u64) -> usize {
        // The shard count is a power of two. The low bits select the shard and the high bits the
        // slot.
        usize::try_from(cursor & 0xffff).unwrap_or(0) & (self.shards.len() - 1)
    }

    fn grow(&mut self, index: usize) -> Result<(), MapFull> {
        let Some(shard) = self.shards.get_mut(index) else { return Err(MapFull) };
        let held = shard.slots.len();
        let shards = self.shards_count;
        // A resize holds the old and new slots at once, so reserve room for one extra shard. A
        // single-shard table allocates its full size immediately.
        let fair = if shards == 1 { self.slots_max } else { self.slots_max / (shards + 1) };
        let fair = usize::try_from(fair).unwrap_or(usize::MAX);
        if held >= fair {
            return Err(MapFull);
        }
        let slots = if shards == 1 { fair } else { (held * 2).max(SHARD_SLOTS_MIN).min(fair) };
        shard.grow(slots, &self.secret);
        self.slots += (slots - held) as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn newest(offset: i64) -> NewestRecord {
        NewestRecord { offset: Offset::new(offset), is_tombstone: offset % 3 == 0 }
    }

    /// Derives a test key from `number`. Some keys are short and some are long.
    fn key_of(number: u16) -> Vec<u8> {
        let bytes = number.to_be_bytes();
        if number.is_multiple_of(2) { bytes.to_vec() } else { bytes.repeat(9) }
    }

    proptest! {
        #[test]
        fn matches_a_btree_map_model(keys in proptest::collection::vec(0u16..500, 0..2000)) {
            let mut map = KeyMap::new(1 << 20, 0.9, [7; 16]);
            let mut model = BTreeMap::new();
            for (offset, key) in keys.iter().enumerate() {
                let newest = newest(offset as i64);
                map.put(&key_of(*key), newest).unwrap();
                model.insert(*key, newest);
            }
            map.flush().unwrap();
            prop_assert_eq!(map.keys(), model.len() as u64);
            for key in 0u16..600 {
                prop_assert_eq!(map.get(&key_of(key)), model.get(&key).copied());
            }
            let mut all: Vec<i64> = map.newest().map(|newest| newest.offset.get()).collect();
            all.sort_unstable();
            let mut expected: Vec<i64> = model.values().map(|n| n.offset.get()).collect();
            expected.sort_unstable();
            prop_assert_eq!(all, expected);
        }
    }

    #[test]
    fn a_full_map_stays_within_its_memory_limit_and_still_updates_known_keys() {
        for bytes in [48, 24 * 100, 24 * 5000, 1 << 20, 3 << 20] {
            let mut map = KeyMap::new(bytes, 0.9, [3; 16]);
            let mut offset = 0i64;
            let put = |map: &mut KeyMap, offset: i64| {
                map.put(&offset.to_be_bytes(), newest(offset)).and_then(|()| map.flush())
            };
            while put(&mut map, offset).is_ok() {
                offset += 1;
                let held: usize = map.shards.iter().map(|shard| shard.slots.len()).sum();
                assert!(held as u64 * ENTRY_BYTES <= bytes, "{held} slots of {bytes} bytes");
            }
            let slots = bytes / ENTRY_BYTES;
            let least = slots * 8 / 10;
            assert!(map.keys() >= least.max(1), "{} keys in {slots} slots", map.keys());
            assert_eq!(map.get(&0i64.to_be_bytes()), Some(newest(0)));
            map.put(&0i64.to_be_bytes(), newest(offset)).and_then(|()| map.flush()).unwrap();
            assert_eq!(map.get(&0i64.to_be_bytes()), Some(newest(offset)));
        }
    }
}
