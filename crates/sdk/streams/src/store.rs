//! A state store: one operator's keys and values for one partition, as bytes.
//!
//! Changes since the last commit can be rolled back. Expired entries are dropped at commit without
//! a changelog record, because a restore can derive the expiry from the timestamps.
//!
//! A store lives in memory while there is room. If it has a [`Keyspace`], committed entries are
//! written there periodically, and those not recently used can be evicted from memory.

mod compaction;
mod entry;
mod key_layout;
mod memory_entries;
mod resident_ranges;
mod restore_buffer;
mod state_db;
mod watermarks;
mod windows;

pub(crate) use entry::{Entry, Kind, StoreOptions};
pub(crate) use key_layout::{Raw, session_key, session_of, window_key, window_of};
pub(crate) use state_db::{Caches, DiskError, Keyspace, OpenError, Snapshot, StateDb};

use memory_entries::{CommittedEntry, Slot, Slots};
use resident_ranges::ResidentRanges;
use restore_buffer::RestoreBuffer;
use std::collections::BTreeMap;

/// A key that sorts after every real key of a state store, for use as the end of an unbounded range
/// scan. No real key starts with 64 `0xff` bytes.
pub(crate) const KEYS_END: &[u8] = &[u8::MAX; 64];

/// The longest key of `fjall`, without the byte that precedes each key there.
pub(crate) const DISK_KEY_BYTES_MAX: usize = u16::MAX as usize - 1;

/// The approximate bytes of memory that a state store needs per entry, in addition to the heap
/// allocations of its key and value.
const SLOT_BYTES: usize = 144;

/// Store changes that are not on disk yet.
#[derive(Debug)]
pub(crate) enum Changes {
    /// The state store's unsaved changes, sorted by key. `None` in place of an entry means that the
    /// key was deleted.
    Sorted(Vec<(Raw, Option<Entry>)>),
    /// The store's changes as changelog records, in the order in which they were restored.
    RestoreBuffer(RestoreBuffer),
}

impl Changes {
    fn is_empty(&self) -> bool {
        match self {
            Self::Sorted(changes) => changes.is_empty(),
            Self::RestoreBuffer(run) => run.is_empty(),
        }
    }
}

/// A changed key of a state store, with its entry at the last commit and its current entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Changed {
    pub(crate) key: Raw,
    pub(crate) before: Option<Entry>,
    /// The key's current entry, or `None` if the key was deleted.
    pub(crate) now: Option<Entry>,
}

/// A changed key with its new entry, or `None` if it was deleted.
pub(crate) type LoggedChange<'s> = (&'s [u8], Option<&'s Entry>);

/// Whether a state store's entries stay in memory after they are written to disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AfterSave {
    InMemoryToo,
    /// The state store's entries are moved out of memory when they are written to disk. This avoids
    /// copying them, but the store must not be read until the write completes.
    OnDiskOnly,
}

/// The counters that a state store writes to disk together with its entries: the largest timestamps
/// that it has seen and stored, and the last sequence number that it issued.
#[derive(Clone, Copy, Debug)]
struct Counters {
    /// The largest timestamp of any entry written to the state store. Entries expire relative to
    /// this time.
    latest: i64,
    /// The largest record timestamp that the operator owning this state store has seen.
    seen: i64,
    /// The last sequence number that the state store has issued. These numbers distinguish records
    /// with equal key and timestamp.
    number: u32,
    /// The watermark of a window store, if the topology uses watermarks. It replaces `seen`, and
    /// is persisted in a store of its own instead of the snapshot.
    watermark: Option<i64>,
    /// The time beyond which `seen` and `latest` close and expire nothing. It commits with the offsets.
    limit: i64,
}

/// A key-value store with commit and rollback, held in memory and optionally spilled to disk.
#[derive(Debug)]
pub(crate) struct Store {
    shape: StoreOptions,
    slots: Slots,
    /// Keys changed since the last commit, in order of first change.
    changed: Vec<Raw>,
    /// An index from timestamps to the keys of the state store's entries. It may still list a key
    /// that has since been deleted or has a new timestamp.
    by_time: BTreeMap<i64, Vec<Raw>>,
    counters: Counters,
    counters_before: Counters,
    /// The approximate memory use of the state store's in-memory entries, in bytes.
    bytes: usize,
    /// The number of entries. It is exact only in a store that stays entirely in memory.
    len: usize,
    keyspace: Option<Keyspace>,
    /// Whether some of the state store's entries are not in memory and exist only on disk.
    is_partly_out: bool,
    /// No entry that is only on disk has a later time, so a scan of later windows needs no disk.
    evicted_until: i64,
    resident: ResidentRanges,
    /// Changelog records that were read during a restore and wait to be written to disk. While all
    /// of the state store's entries are on disk, restored records go here instead of into its
    /// in-memory map.
    run: RestoreBuffer,
}

impl Store {
    pub(crate) fn new(shape: StoreOptions) -> Self {
        let counters =
            Counters { latest: -1, seen: -1, number: 0, watermark: None, limit: i64::MAX };
        Self {
            shape,
            slots: Slots::new(shape.is_sorted),
            changed: Vec::new(),
            by_time: BTreeMap::new(),
            counters,
            counters_before: counters,
            bytes: 0,
            len: 0,
            keyspace: None,
            is_partly_out: false,
            evicted_until: i64::MIN,
            resident: ResidentRanges::default(),
            run: RestoreBuffer::default(),
        }
    }

    /// Returns the state store's on-disk storage if some entries exist only there. Returns `None`
    /// if all entries are in memory.
    fn out(&self) -> Option<&Keyspace> {
        self.keyspace.as_ref().filter(|_| self.is_partly_out)
    }

    /// Loads the state store's entry for `key` into memory, if the entry is only on disk.
    fn fetch(&mut self, key: &[u8]) -> Result<(), DiskError> {
        if let Some(keyspace) = self.out()
            && self.slots.get(key).is_none()
        {
            let entry = keyspace.get(key)?;
            self.bytes += size(key, entry.as_ref());
            let may_be_on_disk = entry.is_some();
            let slot = Slot { entry, before: None, is_saved: true, may_be_on_disk, is_used: true };
            self.slots.insert(Raw::from(key), slot);
        }
        Ok(())
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<&Entry>, DiskError> {
        if self.is_partly_out {
            self.fetch(key)?;
        }
        let horizon = self.horizon();
        let Some(slot) = self.slots.get_mut(key) else { return Ok(None) };
        slot.is_used = true;
        let is_young = |entry: &&Entry| match self.shape.kind {
            Kind::Keys { kept: Some(_) } => entry.time >= horizon,
            _ => true,
        };
        Ok(slot.entry.as_ref().filter(is_young))
    }

    /// Returns the entry of `key` as of the last commit.
    pub(crate) fn committed(&mut self, key: &[u8]) -> Result<Option<Entry>, DiskError> {
        match self.slots.get(key).and_then(|slot| slot.before.as_deref()) {
            Some(before) => self.entry_before(before, key),
            None => Ok(self.get(key)?.cloned()),
        }
    }

    fn entry_before(
        &self,
        before: &CommittedEntry,
        key: &[u8],
    ) -> Result<Option<Entry>, DiskError> {
        match before {
            CommittedEntry::Known(entry) => Ok(entry.clone()),
            CommittedEntry::Stored => {
                self.keyspace.as_ref().map_or(Ok(None), |keyspace| keyspace.get(key))
            }
        }
    }

    /// Returns up to `count_max` entries with keys in `from..=to`, in key order.
    pub(crate) fn range(
        &self,
        from: &[u8],
        to: &[u8],
        count_max: usize,
    ) -> Result<Vec<(Raw, Entry)>, DiskError> {
        let here = self.slots.range(from, to);
        let Some(keyspace) = self.out().filter(|_| !self.resident.contains(from, to)) else {
            let there = here.filter_map(|(key, slot)| {
                let entry = slot.entry.clone()?;
                Some((key.clone(), entry))
            });
            return Ok(there.take(count_max).collect());
        };
        let mut found = Vec::new();
        let mut is_resident = true;
        let mut here = here.peekable();
        let mut stored = keyspace.range(from, to).peekable();
        while found.len() < count_max {
            let next_stored = match stored.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(_)) => {
                    return stored.next().map_or(Ok(found), |it| it.map(|_| Vec::new()));
                }
                None => None,
            };
            match (here.peek(), next_stored) {
                (None, None) => {
                    if is_resident {
                        self.resident.insert(from, to);
                    }
                    break;
                }
                (Some((key, _)), stored_key) if stored_key.is_none_or(|it| *key <= it) => {
                    // The entry in memory is newer than the one on disk.
                    let is_both = stored_key == Some(*key);
                    if let Some((key, slot)) = here.next()
                        && let Some(entry) = &slot.entry
                    {
                        found.push((key.clone(), entry.clone()));
                    }
                    if is_both {
                        stored.next();
                    }
                }
                _ => {
                    is_resident = false;
                    found.extend(stored.next().transpose()?);
                }
            }
        }
        Ok(found)
    }

    /// Returns up to `count_max` entries with keys in `from..=to`, like `range`, but ignores the
    /// changes since the last commit.
    pub(crate) fn committed_range(
        &mut self,
        from: &[u8],
        to: &[u8],
        count_max: usize,
    ) -> Result<Vec<(Raw, Entry)>, DiskError> {
        // Read extra entries, because uncommitted changes can alter which ones come first.
        let found = self.range(from, to, count_max.saturating_add(self.changed.len()))?;
        let mut found: BTreeMap<Raw, Entry> = found.into_iter().collect();
        for key in self.changed.clone() {
            if !(from..=to).contains(&&key[..]) {
                continue;
            }
            match self.committed(&key)? {
                Some(entry) => drop(found.insert(key, entry)),
                None => drop(found.remove(&key)),
            }
        }
        Ok(found.into_iter().take(count_max).collect())
    }

    pub(crate) fn put(&mut self, key: &[u8], time: i64, value: &[u8]) {
        self.set(key, Some(Entry { time, value: Raw::from(value) }), true);
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.set(key, None, true);
    }

    /// Applies a changelog record to the state store. If all of the store's entries are on disk,
    /// the record is only buffered for the next disk write, and the store must not be read before
    /// [`end_restore`](Self::end_restore).
    pub(crate) fn restore(&mut self, key: &[u8], entry: Option<(i64, &[u8])>) {
        if let Some((time, value)) = entry {
            let number = key.last_chunk::<4>().map_or(0, |last| u32::from_be_bytes(*last));
            let counters = &mut self.counters;
            counters.seen = counters.seen.max(self.shape.kind.record_time(time, value));
            if let Kind::Windows { .. } = self.shape.kind {
                counters.number = counters.number.max(number);
            }
            if let Some(time) = self.shape.kind.time_of(key, time) {
                counters.latest = counters.latest.max(time);
                if let Some(keyspace) = &self.keyspace {
                    keyspace.note_restored(time);
                }
            }
        }
        self.counters_before = self.counters;
        if self.is_partly_out && self.slots.is_empty() {
            self.run.push(key, entry);
        } else {
            self.keep(key, entry);
        }
    }

    /// Ends the state store's restore: moves the buffered changelog records that have not been
    /// written to disk into the in-memory map, where reads find them.
    pub(crate) fn end_restore(&mut self) {
        std::mem::take(&mut self.run).drain(|key, entry| self.keep(key, entry));
    }

    fn keep(&mut self, key: &[u8], entry: Option<(i64, &[u8])>) {
        let entry = entry.map(|(time, value)| Entry { time, value: Raw::from(value) });
        self.set(key, entry, false);
    }

    /// Sets the state store's entry for `key`, or deletes it if `entry` is `None`. If `is_change`
    /// is false, the update counts as already committed, so a rollback does not undo it.
    fn set(&mut self, key: &[u8], entry: Option<Entry>, is_change: bool) {
        let time = entry.as_ref().and_then(|new| self.shape.kind.time_of(key, new.time));
        let new_size = size(key, entry.as_ref());
        self.len += usize::from(entry.is_some());
        let known = match self.slots.get_mut(key) {
            Some(slot) => {
                let old = std::mem::replace(&mut slot.entry, entry);
                slot.is_used = true;
                self.bytes = self.bytes.saturating_sub(size(key, old.as_ref()));
                let old_time = old.as_ref().map(|old| old.time);
                if !is_change {
                    slot.is_saved = false;
                } else if slot.before.is_none() {
                    slot.before = Some(Box::new(CommittedEntry::Known(old)));
                    self.changed.push(Raw::from(key));
                }
                old_time
            }
            None => {
                let before = match self.is_partly_out {
                    true => CommittedEntry::Stored,
                    false => CommittedEntry::Known(None),
                };
                let before = is_change.then(|| Box::new(before));
                let may_be_on_disk = self.is_partly_out;
                let slot = Slot { entry, before, is_saved: false, may_be_on_disk, is_used: true };
                let key = Raw::from(key);
                if is_change {
                    self.changed.push(key.clone());
                }
                self.slots.insert(key, slot);
                None
            }
        };
        self.bytes += new_size;
        self.len = self.len.saturating_sub(usize::from(known.is_some()));
        if let Some(time) = time {
            self.counters.latest = self.counters.latest.max(time);
            // An updated key stays indexed under its first timestamp and is rechecked when that
            // expires.
            let is_listed = match self.shape.kind {
                Kind::Buffer => known == Some(time),
                Kind::Keys { .. } | Kind::Windows { .. } | Kind::Sessions { .. } => known.is_some(),
            };
            if !is_listed {
                self.by_time.entry(time).or_default().push(Raw::from(key));
            }
        }
    }

    /// Returns the oldest timestamp that the state store still retains. Entries with earlier
    /// timestamps have expired.
    pub(crate) fn horizon(&self) -> i64 {
        let retention = self.shape.kind.retention();
        let Counters { latest, watermark, limit, .. } = self.counters;
        let now = watermark.unwrap_or(limit).min(latest);
        retention.map_or(i64::MIN, |retention| now - retention + 1)
    }

    /// Whether the store can hold `key`. The files on disk limit the length of keys.
    pub(crate) fn accepts_key(&self, key: &[u8]) -> bool {
        key.len() <= DISK_KEY_BYTES_MAX || self.keyspace.is_none()
    }

    pub(crate) fn is_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changes since the last commit, in order of first change.
    pub(crate) fn changes(&self) -> Result<Vec<Changed>, DiskError> {
        let mut changes = Vec::with_capacity(self.changed.len());
        for key in &self.changed {
            let Some(slot) = self.slots.get(key) else { continue };
            let Some(before) = slot.before.as_deref() else { continue };
            let before = self.entry_before(before, key)?;
            if slot.entry != before {
                changes.push(Changed { key: key.clone(), before, now: slot.entry.clone() });
            }
        }
        Ok(changes)
    }

    /// Like [`changes`](Self::changes), with only what the changelog needs. A new value of a key
    /// that is not in memory counts as a change, which saves reading the old one from disk.
    /// Windows that have both opened and closed are left out, because a restore would drop them.
    pub(crate) fn changelog(&self) -> Result<Vec<LoggedChange<'_>>, DiskError> {
        let mut changes = Vec::with_capacity(self.changed.len());
        for key in &self.changed {
            let Some(Slot { entry, before: Some(before), .. }) = self.slots.get(key) else {
                continue;
            };
            let is_changed = match &**before {
                CommittedEntry::Known(None) => entry.is_some() && !self.is_closed_window(key),
                CommittedEntry::Known(before) => entry != before,
                CommittedEntry::Stored => {
                    entry.is_some() || self.entry_before(before, key)?.is_some()
                }
            };
            if is_changed {
                changes.push((&key[..], entry.as_ref()));
            }
        }
        Ok(changes)
    }

    /// Commits the state store's changes, so that a rollback no longer undoes them, and drops
    /// expired entries.
    pub(crate) fn commit(&mut self) {
        let mut changed = std::mem::take(&mut self.changed);
        for key in changed.drain(..) {
            let Some(slot) = self.slots.get_mut(&key) else { continue };
            slot.before = None;
            slot.is_saved = false;
            // A tombstone must stay until it is written over the key's value on disk, which can
            // also be an expired one. Any other would only slow down the scans of its range.
            let may_be_on_disk = slot.may_be_on_disk || self.shape.kind.retention().is_some();
            if slot.entry.is_none() && !(may_be_on_disk && self.keyspace.is_some()) {
                self.forget(&key);
            }
        }
        self.changed = changed;
        self.counters_before = self.counters;
        // Keep entries that expire right now: the next record may still emit them.
        let horizon = self.horizon().saturating_sub(1);
        while let Some(first) = self.by_time.first_entry()
            && *first.key() < horizon
        {
            for key in first.remove() {
                let slot = self.slots.get(&key);
                let entry = slot.and_then(|slot| slot.entry.as_ref());
                let time = entry.and_then(|entry| self.shape.kind.time_of(&key, entry.time));
                match time {
                    Some(time) if time >= horizon => {
                        self.by_time.entry(time).or_default().push(key)
                    }
                    Some(_) => self.forget(&key),
                    None => {}
                }
            }
        }
        if let Some(keyspace) = &self.keyspace {
            keyspace.set_horizon(horizon);
        }
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some(slot) = self.slots.remove(key) {
            self.bytes = self.bytes.saturating_sub(size(key, slot.entry.as_ref()));
            self.len = self.len.saturating_sub(usize::from(slot.entry.is_some()));
        }
    }

    /// Undoes all changes since the last commit.
    pub(crate) fn roll_back(&mut self) {
        self.resident.clear();
        for key in std::mem::take(&mut self.changed) {
            let Some(slot) = self.slots.get_mut(&key) else { continue };
            match slot.before.take().map(|before| *before) {
                Some(CommittedEntry::Known(before)) => {
                    let (is_saved, is_gone) = (slot.is_saved, before.is_none());
                    self.set(&key, before, false);
                    if let Some(slot) = self.slots.get_mut(&key) {
                        slot.is_saved = is_saved;
                    }
                    if is_gone && self.keyspace.is_none() {
                        self.forget(&key);
                    }
                }
                Some(CommittedEntry::Stored) => self.forget(&key),
                None => {}
            }
        }
        self.counters = self.counters_before;
    }

    /// The approximate memory use of the state store, in bytes, including buffered changelog
    /// records.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.run.bytes()
    }

    /// Attaches the state store to its storage on disk, and loads up to `bytes_max` bytes of the
    /// entries saved there into memory.
    pub(crate) fn open(
        &mut self,
        keyspace: Keyspace,
        snapshot: Option<&Snapshot>,
        bytes_max: usize,
    ) -> Result<(), DiskError> {
        if let Some(snapshot) = snapshot {
            let [latest, seen, number] = snapshot.counters;
            let number = u32::try_from(number).unwrap_or_default();
            for found in keyspace.range(&[], KEYS_END) {
                let (key, entry) = found?;
                let is_too_much = self.bytes > bytes_max && !self.shape.is_timed;
                if is_too_much {
                    self.is_partly_out = true;
                    self.evicted_until = latest;
                    break;
                }
                self.set(&key, Some(entry), false);
                if let Some(slot) = self.slots.get_mut(&key) {
                    slot.is_saved = true;
                    slot.may_be_on_disk = true;
                }
            }
            self.counters = Counters { latest, seen, number, watermark: None, limit: i64::MAX };
            self.counters_before = self.counters;
        }
        self.keyspace = Some(keyspace);
        Ok(())
    }

    /// Returns the state store's changes that are not on disk yet, for the caller to write, and
    /// marks them as saved. Call only right after a commit.
    pub(crate) fn unsaved(
        &mut self,
        afterwards: AfterSave,
    ) -> Option<(Keyspace, Changes, [i64; 3])> {
        let keyspace = self.keyspace.clone()?;
        self.resident.clear();
        debug_assert!(self.changed.is_empty(), "only committed changes are written to disk");
        let Counters { latest, seen, number, .. } = self.counters;
        let counters = [latest, seen, i64::from(number)];
        if afterwards == AfterSave::OnDiskOnly || !self.run.is_empty() {
            self.evicted_until = latest;
        }
        if !self.run.is_empty() {
            return Some((
                keyspace,
                Changes::RestoreBuffer(std::mem::take(&mut self.run)),
                counters,
            ));
        }
        let is_left = afterwards == AfterSave::OnDiskOnly && !self.shape.is_timed;
        let mut changes = Vec::new();
        self.slots.for_each(|key, slot| {
            self.is_partly_out |= is_left && slot.entry.is_some();
            if !std::mem::replace(&mut slot.is_saved, true) {
                slot.may_be_on_disk = true;
                let entry = if is_left { slot.entry.take() } else { slot.entry.clone() };
                changes.push((key.clone(), entry));
            }
        });
        if is_left {
            self.slots = Slots::new(self.shape.is_sorted);
            self.by_time.clear();
            self.bytes = 0;
        } else if afterwards == AfterSave::OnDiskOnly {
            self.shrink();
        }
        changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Some((keyspace, Changes::Sorted(changes), counters))
    }

    /// Evicts the state store's idle entries from memory. An entry is idle if it is saved on disk
    /// and has not been used since the previous call.
    pub(crate) fn shrink(&mut self) {
        if self.keyspace.is_none() {
            return;
        }
        self.resident.clear();
        let (may_go, mut bytes, mut is_out) = (!self.shape.is_timed, 0, false);
        let (kind, evicted_until) = (self.shape.kind, &mut self.evicted_until);
        self.slots.retain(|key, slot| {
            let is_needed = !slot.is_saved || slot.before.is_some();
            let is_used = std::mem::take(&mut slot.is_used);
            // Saved tombstones and cached misses need not stay in memory.
            let stays = is_needed || (slot.entry.is_some() && (is_used || !may_go));
            if stays {
                bytes += size(key, slot.entry.as_ref());
            } else if let Some(entry) = &slot.entry {
                is_out = true;
                let time = kind.time_of(key, entry.time).unwrap_or(i64::MAX);
                *evicted_until = time.max(*evicted_until);
            }
            stays
        });
        self.bytes = bytes;
        self.is_partly_out |= is_out;
        if is_out {
            for keys in self.by_time.values_mut() {
                keys.retain(|key| self.slots.get(key).is_some());
            }
            self.by_time.retain(|_, keys| !keys.is_empty());
        }
    }
}

/// Estimates the bytes of memory that a state store uses for one key and its entry. A key or value
/// of up to 23 bytes is stored inline and needs no heap allocation.
fn size(key: &[u8], entry: Option<&Entry>) -> usize {
    let heap = |length: usize| if length > 23 { length + 16 } else { 0 };
    SLOT_BYTES + heap(key.len()) + entry.map_or(0, |entry| heap(entry.value.len()))
}

#[cfg(test)]
mod tests;
