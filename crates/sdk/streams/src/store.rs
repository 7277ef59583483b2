//! The state of one step on one partition: keys and values as bytes.
//!
//! Everything since the last commit can be taken back. What is too old goes at a commit, and is no change:
//! whoever reads the changes knows the times, too.
//!
//! A store is in memory as long as there is room. Where it has a [`Drawer`], what was committed is written
//! there now and then, and what nobody has asked for lately is then left to the disk.

mod entry;
mod keys;
mod merges;
mod run;
mod shelf;
mod slots;

pub(crate) use entry::{Entry, Kind, Shape};
pub(crate) use keys::{Raw, session_key, session_of, window_key, window_of};
pub(crate) use shelf::{DiskError, Drawer, OpenError, Shelf, Snapshot};

use run::Run;
use slots::{Before, Slot, Slots};
use std::collections::BTreeMap;

/// Behind every key: none begins with so many of these bytes.
pub(crate) const KEYS_END: &[u8] = &[u8::MAX; 64];

/// What a key takes in memory beside its bytes, roughly.
const SLOT_BYTES: usize = 144;

/// What the disk lacks of a store.
#[derive(Debug)]
pub(crate) enum Changes {
    /// By key; none where an entry is gone.
    Sorted(Vec<(Raw, Option<Entry>)>),
    /// As they were restored.
    Run(Run),
}

impl Changes {
    fn is_empty(&self) -> bool {
        match self {
            Self::Sorted(changes) => changes.is_empty(),
            Self::Run(run) => run.is_empty(),
        }
    }
}

/// A key whose entry may be another than at the last commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Changed {
    pub(crate) key: Raw,
    pub(crate) before: Option<Entry>,
    /// None where it is gone.
    pub(crate) now: Option<Entry>,
}

/// Where entries are once they are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Afterwards {
    InMemoryToo,
    /// Nothing is copied then, and nobody may ask the store until they are written.
    OnDiskOnly,
}

/// What is counted beside the entries.
#[derive(Clone, Copy, Debug)]
struct Counters {
    /// The latest time that was put, by which entries grow old.
    latest: i64,
    /// The latest time that the step has seen.
    seen: i64,
    /// Of the last record among several of one key and time.
    number: u32,
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Store {
    shape: Shape,
    slots: Slots,
    /// Keys that have changed since the last commit, in the order they did.
    changed: Vec<Raw>,
    /// Keys by time. Some are gone by now, or have another time.
    by_time: BTreeMap<i64, Vec<Raw>>,
    counters: Counters,
    counters_before: Counters,
    /// What all of it takes in memory, roughly.
    bytes: usize,
    drawer: Option<Drawer>,
    /// Whether some entries are on disk only.
    is_partly_out: bool,
    /// What was restored while all entries were on disk.
    run: Run,
}

impl Store {
    pub(crate) fn new(shape: Shape) -> Self {
        let counters = Counters { latest: -1, seen: -1, number: 0 };
        Self {
            shape,
            slots: Slots::new(shape.is_sorted),
            changed: Vec::new(),
            by_time: BTreeMap::new(),
            counters,
            counters_before: counters,
            bytes: 0,
            drawer: None,
            is_partly_out: false,
            run: Run::default(),
        }
    }

    /// Where entries are that memory may not have.
    fn out(&self) -> Option<&Drawer> {
        self.drawer.as_ref().filter(|_| self.is_partly_out)
    }

    /// Brings a key back to memory, if it is on disk only.
    fn fetch(&mut self, key: &[u8]) -> Result<(), DiskError> {
        if let Some(drawer) = self.out()
            && self.slots.get(key).is_none()
        {
            let entry = drawer.get(key)?;
            self.bytes += size(key, entry.as_ref());
            let slot = Slot { entry, before: None, is_saved: true, is_used: true };
            self.slots.insert(Raw::from_slice(key), slot);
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

    /// What a key had at the last commit.
    pub(crate) fn committed(&mut self, key: &[u8]) -> Result<Option<Entry>, DiskError> {
        match self.slots.get(key).and_then(|slot| slot.before.as_deref()) {
            Some(before) => self.entry_before(before, key),
            None => Ok(self.get(key)?.cloned()),
        }
    }

    fn entry_before(&self, before: &Before, key: &[u8]) -> Result<Option<Entry>, DiskError> {
        match before {
            Before::Known(entry) => Ok(entry.clone()),
            Before::Stored => self.drawer.as_ref().map_or(Ok(None), |drawer| drawer.get(key)),
        }
    }

    /// Keys from one to another, both included, in order; no more than so many.
    pub(crate) fn range(
        &self,
        from: &[u8],
        to: &[u8],
        count_max: usize,
    ) -> Result<Vec<(Raw, Entry)>, DiskError> {
        let here = self.slots.range(from, to);
        let Some(drawer) = self.out() else {
            let there =
                here.into_iter().filter_map(|(key, slot)| Some((key.clone(), slot.entry.clone()?)));
            return Ok(there.take(count_max).collect());
        };
        let mut found = Vec::new();
        let mut here = here.into_iter().peekable();
        let mut stored = drawer.range(from, to).peekable();
        while found.len() < count_max {
            let next_stored = match stored.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(_)) => {
                    return stored.next().map_or(Ok(found), |it| it.map(|_| Vec::new()));
                }
                None => None,
            };
            match (here.peek(), next_stored) {
                (None, None) => break,
                (Some((key, _)), stored_key) if stored_key.is_none_or(|it| *key <= it) => {
                    // What memory has is newer.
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
                _ => found.extend(stored.next().transpose()?),
            }
        }
        Ok(found)
    }

    /// The same as it was at the last commit.
    pub(crate) fn committed_range(
        &mut self,
        from: &[u8],
        to: &[u8],
        count_max: usize,
    ) -> Result<Vec<(Raw, Entry)>, DiskError> {
        // Those that are gone since, or came, may be among the first.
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
        self.set(key, Some(Entry { time, value: Raw::from_slice(value) }), true);
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.set(key, None, true);
    }

    /// Takes in what a commit gave, here or elsewhere. Once all entries were left to the disk it follows
    /// them there, and nobody may ask the store before [`end_restore`](Self::end_restore).
    pub(crate) fn restore(&mut self, key: &[u8], entry: Option<(i64, &[u8])>) {
        if let Some((time, _)) = entry {
            let number = key.last_chunk::<4>().map_or(0, |last| u32::from_be_bytes(*last));
            let counters = &mut self.counters;
            counters.seen = counters.seen.max(time);
            if let Kind::Windows { .. } = self.shape.kind {
                counters.number = counters.number.max(number);
            }
            if let Some(time) = self.shape.kind.time_of(key, time) {
                counters.latest = counters.latest.max(time);
            }
        }
        self.counters_before = self.counters;
        if self.is_partly_out && self.slots.is_empty() {
            self.run.push(key, entry);
        } else {
            self.keep(key, entry);
        }
    }

    /// Keeps in memory what was restored and not written.
    pub(crate) fn end_restore(&mut self) {
        std::mem::take(&mut self.run).drain(|key, entry| self.keep(key, entry));
    }

    fn keep(&mut self, key: &[u8], entry: Option<(i64, &[u8])>) {
        let entry = entry.map(|(time, value)| Entry { time, value: Raw::from_slice(value) });
        self.set(key, entry, false);
    }

    /// Changes an entry. Unless it is a change that can be taken back, it counts as committed.
    fn set(&mut self, key: &[u8], entry: Option<Entry>, is_change: bool) {
        let time = entry.as_ref().and_then(|new| self.shape.kind.time_of(key, new.time));
        let new_size = size(key, entry.as_ref());
        let known = match self.slots.get_mut(key) {
            Some(slot) => {
                let old = std::mem::replace(&mut slot.entry, entry);
                slot.is_used = true;
                self.bytes = self.bytes.saturating_sub(size(key, old.as_ref()));
                let old_time = old.as_ref().map(|old| old.time);
                if !is_change {
                    slot.is_saved = false;
                } else if slot.before.is_none() {
                    slot.before = Some(Box::new(Before::Known(old)));
                    self.changed.push(Raw::from_slice(key));
                }
                old_time
            }
            None => {
                let before = match self.is_partly_out {
                    true => Before::Stored,
                    false => Before::Known(None),
                };
                let before = is_change.then(|| Box::new(before));
                let slot = Slot { entry, before, is_saved: false, is_used: true };
                let key = Raw::from_slice(key);
                if is_change {
                    self.changed.push(key.clone());
                }
                self.slots.insert(key, slot);
                None
            }
        };
        self.bytes += new_size;
        if let Some(time) = time {
            self.counters.latest = self.counters.latest.max(time);
            // A key that lives on is found by its first time, and looked at again then.
            let is_listed = match self.shape.kind {
                Kind::Buffer => known == Some(time),
                Kind::Keys { .. } | Kind::Windows { .. } | Kind::Sessions { .. } => known.is_some(),
            };
            if !is_listed {
                self.by_time.entry(time).or_default().push(Raw::from_slice(key));
            }
        }
    }

    /// The first time that is not too old.
    pub(crate) fn horizon(&self) -> i64 {
        let retention = self.shape.kind.retention();
        retention.map_or(i64::MIN, |retention| self.counters.latest - retention + 1)
    }

    /// Notes a time that the step has seen; gives the latest before and now.
    pub(crate) fn see(&mut self, time: i64) -> (i64, i64) {
        let before = self.counters.seen;
        self.counters.seen = before.max(time);
        (before, self.counters.seen)
    }

    /// A number that tells records of one key and time apart.
    pub(crate) fn next_number(&mut self) -> u32 {
        self.counters.number = self.counters.number.wrapping_add(1);
        self.counters.number
    }

    /// What was put for a key's windows that start between two times, both included, by their starts.
    pub(crate) fn windows(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, Entry)>, DiskError> {
        let from = from.max(self.horizon()).max(0);
        if from > to {
            return Ok(Vec::new());
        }
        let (first, last) = (window_key(key, from, 0), window_key(key, to, u32::MAX));
        let found = self.range(&first, &last, usize::MAX)?.into_iter();
        // Windows of longer and shorter keys may lie between.
        let of_key = found.filter(|(found, _)| found.len() == first.len());
        Ok(of_key.filter_map(|(at, entry)| Some((window_of(&at)?.1, entry))).collect())
    }

    /// All entries whose time lies between two, both included, by time and then by key. Only for a store
    /// that was made for it.
    pub(crate) fn between(&mut self, from: i64, to: i64) -> Vec<(Raw, Entry)> {
        debug_assert!(self.shape.is_timed, "it may have left entries to the disk");
        let mut found = Vec::new();
        if from > to {
            return found;
        }
        for (time, keys) in self.by_time.range_mut(from..=to) {
            keys.sort_unstable();
            keys.dedup();
            // What is gone or has moved is looked at once; taking back lists it again.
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

    pub(crate) fn is_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// What has changed since the last commit, in the order it first did.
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

    /// Makes the changes last, and drops what is too old.
    pub(crate) fn commit(&mut self) {
        let mut changed = std::mem::take(&mut self.changed);
        for key in changed.drain(..) {
            let Some(slot) = self.slots.get_mut(&key) else { continue };
            slot.before = None;
            slot.is_saved = false;
            // The disk has yet to hear that it is gone.
            if slot.entry.is_none() && self.drawer.is_none() {
                self.forget(&key);
            }
        }
        self.changed = changed;
        self.counters_before = self.counters;
        // What ends its time now may still be told of by the next record.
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
        if let Some(drawer) = &self.drawer {
            drawer.set_horizon(horizon);
        }
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some(slot) = self.slots.remove(key) {
            self.bytes = self.bytes.saturating_sub(size(key, slot.entry.as_ref()));
        }
    }

    /// Takes back everything since the last commit.
    pub(crate) fn roll_back(&mut self) {
        for key in std::mem::take(&mut self.changed) {
            let Some(slot) = self.slots.get_mut(&key) else { continue };
            match slot.before.take().map(|before| *before) {
                Some(Before::Known(before)) => {
                    let (is_saved, is_gone) = (slot.is_saved, before.is_none());
                    self.set(&key, before, false);
                    if let Some(slot) = self.slots.get_mut(&key) {
                        slot.is_saved = is_saved;
                    }
                    if is_gone && self.drawer.is_none() {
                        self.forget(&key);
                    }
                }
                Some(Before::Stored) => self.forget(&key),
                None => {}
            }
        }
        self.counters = self.counters_before;
    }

    /// What it takes in memory, roughly.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.run.bytes()
    }

    /// Gives the store its place on disk. What the snapshot has is brought to memory while it takes no more
    /// than so much; the rest stays where it is.
    pub(crate) fn open(
        &mut self,
        drawer: Drawer,
        snapshot: Option<&Snapshot>,
        bytes_max: usize,
    ) -> Result<(), DiskError> {
        if let Some(snapshot) = snapshot {
            let [latest, seen, number] = snapshot.counters;
            let number = u32::try_from(number).unwrap_or_default();
            for found in drawer.range(&[], KEYS_END) {
                let (key, entry) = found?;
                let is_too_much = self.bytes > bytes_max && !self.shape.is_timed;
                if is_too_much {
                    self.is_partly_out = true;
                    break;
                }
                self.set(&key, Some(entry), false);
                if let Some(slot) = self.slots.get_mut(&key) {
                    slot.is_saved = true;
                }
            }
            self.counters = Counters { latest, seen, number };
            self.counters_before = self.counters;
        }
        self.drawer = Some(drawer);
        Ok(())
    }

    /// What the disk does not have yet, which counts as written from here on. Only right after a commit.
    pub(crate) fn unsaved(
        &mut self,
        afterwards: Afterwards,
    ) -> Option<(Drawer, Changes, [i64; 3])> {
        let drawer = self.drawer.clone()?;
        debug_assert!(self.changed.is_empty(), "only what is committed goes to the disk");
        let Counters { latest, seen, number } = self.counters;
        let counters = [latest, seen, i64::from(number)];
        if !self.run.is_empty() {
            return Some((drawer, Changes::Run(std::mem::take(&mut self.run)), counters));
        }
        let is_left = afterwards == Afterwards::OnDiskOnly && !self.shape.is_timed;
        let mut changes = Vec::new();
        self.slots.for_each(|key, slot| {
            self.is_partly_out |= is_left && slot.entry.is_some();
            if !std::mem::replace(&mut slot.is_saved, true) {
                let entry = if is_left { slot.entry.take() } else { slot.entry.clone() };
                changes.push((key.clone(), entry));
            }
        });
        if is_left {
            self.slots = Slots::new(self.shape.is_sorted);
            self.by_time.clear();
            self.bytes = 0;
        } else if afterwards == Afterwards::OnDiskOnly {
            self.shrink();
        }
        changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Some((drawer, Changes::Sorted(changes), counters))
    }

    /// Leaves to the disk what it has and nobody has asked for since the last call.
    pub(crate) fn shrink(&mut self) {
        if self.drawer.is_none() {
            return;
        }
        let (may_go, mut bytes, mut is_out) = (!self.shape.is_timed, 0, false);
        self.slots.retain(|key, slot| {
            let is_needed = !slot.is_saved || slot.before.is_some();
            let is_used = std::mem::take(&mut slot.is_used);
            // That the disk has nothing, too, need not be remembered.
            let stays = is_needed || (slot.entry.is_some() && (is_used || !may_go));
            if stays {
                bytes += size(key, slot.entry.as_ref());
            } else {
                is_out |= slot.entry.is_some();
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

/// What a key and its entry take, roughly: what is short stands in the slot.
fn size(key: &[u8], entry: Option<&Entry>) -> usize {
    let heap = |length: usize| if length > 23 { length + 16 } else { 0 };
    SLOT_BYTES + heap(key.len()) + entry.map_or(0, |entry| heap(entry.value.len()))
}

#[cfg(test)]
mod tests;
