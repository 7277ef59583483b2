//! A bitmap of the offsets in the dirty range that compaction retains.
//!
//! After the first pass, the offset alone determines whether a dirty record is retained. A batch
//! that keeps none or all of its records is then dropped or copied without decompressing it.

use super::key_map::KeyMap;
use keld_types::Offset;

/// Two bitmaps with one bit per offset in `[first, end)`. One marks the records that compaction
/// retains, and the other marks the tombstones among them.
#[derive(Debug)]
pub(crate) struct RetainedOffsets {
    first: Offset,
    end: Offset,
    newest: Vec<u64>,
    tombstones: Vec<u64>,
}

/// The number of records that compaction retains in an offset range, and whether any is a
/// tombstone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RetainedSummary {
    pub(crate) records: u64,
    pub(crate) has_tombstone: bool,
}

impl RetainedOffsets {
    /// Builds bitmaps of the offsets in `[first, end)` that compaction retains, from its key map.
    /// Returns `None` if they would exceed `bytes_max`.
    pub(crate) fn of(map: &KeyMap, first: Offset, end: Offset, bytes_max: u64) -> Option<Self> {
        let bits = u64::try_from(end - first).ok()?;
        let words = bits.div_ceil(64);
        if words.saturating_mul(16) > bytes_max {
            return None;
        }
        let words = usize::try_from(words).ok()?;
        let mut retained = Self { first, end, newest: vec![0; words], tombstones: vec![0; words] };
        for newest in map.newest() {
            // Skip keys beyond `end`, from a batch that only partly fit in the map.
            let Some((word, bit)) = retained.cursor(newest.offset) else { continue };
            retained.newest[word] |= bit;
            if newest.is_tombstone {
                retained.tombstones[word] |= bit;
            }
        }
        Some(retained)
    }

    fn cursor(&self, offset: Offset) -> Option<(usize, u64)> {
        let within = offset >= self.first && offset < self.end;
        let at = usize::try_from(offset - self.first).ok().filter(|_| within)?;
        Some((at / 64, 1 << (at % 64)))
    }

    /// Whether the bitmaps of retained offsets include the whole range `[from, to]`.
    pub(crate) fn covers(&self, from: Offset, to: Offset) -> bool {
        self.first <= from && from <= to && to < self.end
    }

    /// Whether compaction retains the record at `offset` because it is the newest of its key.
    /// Returns `false` for an offset that the bitmaps do not cover.
    pub(crate) fn has(&self, offset: Offset) -> bool {
        self.cursor(offset).is_some_and(|(word, bit)| self.newest[word] & bit != 0)
    }

    /// Counts the records in `[from, to]` that compaction retains, and reports whether any is a
    /// tombstone. The range must lie within the bitmaps' range.
    pub(crate) fn summary(&self, from: Offset, to: Offset) -> RetainedSummary {
        let (Some((first, _)), Some((last, _))) = (self.cursor(from), self.cursor(to)) else {
            return RetainedSummary { records: 0, has_tombstone: false };
        };
        let low = u64::MAX << ((from - self.first) % 64);
        let high = u64::MAX >> (63 - (to - self.first) % 64);
        let (mut records, mut tombstones) = (0, 0);
        for word in first..=last {
            let mut mask = u64::MAX;
            if word == first {
                mask &= low;
            }
            if word == last {
                mask &= high;
            }
            records += u64::from((self.newest[word] & mask).count_ones());
            tombstones |= self.tombstones[word] & mask;
        }
        RetainedSummary { records, has_tombstone: tombstones != 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::super::key_map::NewestRecord;
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn range_summaries_match_a_naive_count(
            first in 0i64..200,
            offsets in proptest::collection::btree_set(0i64..400, 0..100),
            from in 0i64..300,
            length in 0i64..300,
        ) {
            let mut map = KeyMap::new(1 << 16, 0.9, [1; 16]);
            for offset in &offsets {
                let newest = NewestRecord { offset: Offset::new(*offset), is_tombstone: offset % 7 == 0 };
                map.put(&offset.to_be_bytes(), newest).and_then(|()| map.flush()).unwrap();
            }
            let end = first + 150;
            let retained = RetainedOffsets::of(&map, Offset::new(first), Offset::new(end), 1 << 20).unwrap();
            let to = from + length;
            let covers = first <= from && to < end;
            prop_assert_eq!(retained.covers(Offset::new(from), Offset::new(to)), covers);
            if covers {
                let within: Vec<i64> = offsets.range(from..=to).copied().collect();
                prop_assert_eq!(retained.summary(Offset::new(from), Offset::new(to)), RetainedSummary {
                    records: within.len() as u64,
                    has_tombstone: within.iter().any(|offset| offset % 7 == 0),
                });
                for offset in from..=to {
                    prop_assert_eq!(retained.has(Offset::new(offset)), offsets.contains(&offset));
                }
            }
        }
    }

    #[test]
    fn retained_offsets_are_not_built_above_the_memory_limit() {
        let map = KeyMap::new(1 << 16, 0.9, [1; 16]);
        let of = |bytes| RetainedOffsets::of(&map, Offset::ZERO, Offset::new(6400), bytes);
        assert!(of(1600).is_some());
        assert!(of(1599).is_none());
    }
}
