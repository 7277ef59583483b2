//! Reads a state store by time: the windows of one key, or the entries of all keys in a time range.

use super::{DiskError, Entry, Raw, Store, window_key, window_of};

impl Store {
    /// Returns a sequence number that distinguishes records with equal key and timestamp.
    pub(crate) fn next_number(&mut self) -> u32 {
        self.counters.number = self.counters.number.wrapping_add(1);
        self.counters.number
    }

    /// Returns the windows of `key` that start in `from..=to`, ordered by start.
    pub(crate) fn windows(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, Entry)>, DiskError> {
        let found = self.numbered_windows(key, from, to)?.into_iter();
        Ok(found.map(|(start, _, entry)| (start, entry)).collect())
    }

    /// Like [`windows`](Self::windows), with the sequence number of each entry after its start.
    pub(crate) fn numbered_windows(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, u32, Entry)>, DiskError> {
        let from = from.max(self.horizon()).max(0);
        if from > to {
            return Ok(Vec::new());
        }
        let (first, last) = (window_key(key, from, 0), window_key(key, to, u32::MAX));
        let found = if from > self.evicted_until {
            let slots = self.slots.range(&first, &last);
            slots.filter_map(|(key, slot)| Some((key.clone(), slot.entry.clone()?))).collect()
        } else {
            self.range(&first, &last, usize::MAX)?
        };
        // The range can include windows of longer or shorter keys.
        let of_key = found.into_iter().filter(|(found, _)| found.len() == first.len());
        let numbered = |(at, entry): (Raw, Entry)| {
            Some((window_of(&at)?.1, u32::from_be_bytes(*at.last_chunk()?), entry))
        };
        Ok(of_key.filter_map(numbered).collect())
    }

    /// Returns the state store's entries with timestamps in `from..=to`, ordered by timestamp and
    /// then key. The store must have been created for scans by time (`StoreOptions::is_timed`).
    pub(crate) fn between(&mut self, from: i64, to: i64) -> Vec<(Raw, Entry)> {
        debug_assert!(self.shape.is_timed, "entries may have spilled to disk");
        let mut found = Vec::new();
        if from > to {
            return found;
        }
        for (time, keys) in self.by_time.range_mut(from..=to) {
            keys.sort_unstable();
            keys.dedup();
            // Remove stale index entries. A rollback adds them again.
            keys.retain(|key| {
                let slot = self.slots.get(key);
                let entry = slot
                    .and_then(|slot| slot.entry.as_ref())
                    .filter(|entry| self.shape.kind.time_of(key, entry.time) == Some(*time));
                found.extend(entry.map(|entry| (key.clone(), entry.clone())));
                entry.is_some()
            });
        }
        self.by_time.retain(|time, keys| !keys.is_empty() || !(from..=to).contains(time));
        found
    }

    /// Returns the earliest entry of a store that is scanned by time, if the store has more than
    /// `len_max` entries.
    pub(crate) fn earliest_beyond(&mut self, len_max: usize) -> Option<(Raw, Entry)> {
        while self.len > len_max {
            let time = *self.by_time.first_key_value()?.0;
            // This also drops the index entries of `time` that are stale.
            if let Some(earliest) = self.between(time, time).into_iter().next() {
                return Some(earliest);
            }
        }
        None
    }
}
