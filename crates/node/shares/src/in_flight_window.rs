//! The in-flight window of a share partition, stored as runs of records with equal state.

use crate::delivery_state::{AFTER_EARLIER_KEY, Record, State};
use keld_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, PartialEq, Eq, Debug)]
struct Run {
    end: Offset,
    record: Record,
}

/// The delivery state of a share partition's offsets `start..end`, stored as runs of consecutive
/// offsets with equal state.
///
/// Invariants: the runs cover the range without gaps, no run is empty, and neighbouring runs differ
/// in state.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    start: Offset,
    end: Offset,
    runs: BTreeMap<Offset, Run>,
    /// The number of tracked records that are neither acknowledged nor archived.
    outstanding: i64,
    /// A counter that is incremented whenever records reach a final delivery state or are released
    /// for redelivery.
    freed: u64,
}

impl Window {
    /// Creates a share partition's window of in-flight records. It is empty, and both starts and
    /// ends at offset `at`.
    pub(crate) const fn new(at: Offset) -> Self {
        Self { start: at, end: at, runs: BTreeMap::new(), outstanding: 0, freed: 0 }
    }

    /// The offset of the first record that has not reached a final delivery state, or the end of
    /// the tracked offsets if there is none.
    pub(crate) const fn start(&self) -> Offset {
        self.start
    }

    /// The offset after the share partition's last tracked record. No record from this offset on
    /// has been considered for delivery yet.
    pub(crate) const fn end(&self) -> Offset {
        self.end
    }

    pub(crate) const fn outstanding(&self) -> i64 {
        self.outstanding
    }

    /// Returns a counter that increases whenever records reach a final delivery state or are
    /// released for redelivery. Callers compare two readings to detect such changes.
    pub(crate) const fn freed(&self) -> u64 {
        self.freed
    }

    fn at(&self, offset: Offset) -> Option<&Record> {
        let (_, run) = self.runs.range(..=offset).next_back()?;
        (run.end > offset).then_some(&run.record)
    }

    /// Whether the record at `offset` is tracked and has not reached a final delivery state.
    pub(crate) fn is_outstanding(&self, offset: Offset) -> bool {
        self.at(offset).is_some_and(Record::is_outstanding)
    }

    /// Whether a share group member holds the acquisition lock of the record at `offset`, or its
    /// acknowledgement is still being persisted.
    pub(crate) fn is_locked(&self, offset: Offset) -> bool {
        self.at(offset).is_some_and(Record::is_locked)
    }

    /// Whether the record at `offset` waits for an earlier record of its key.
    pub(crate) fn waits_for_key(&self, offset: Offset) -> bool {
        let waits = |record: &Record| record.state == State::Available { from: AFTER_EARLIER_KEY };
        self.at(offset).is_some_and(waits)
    }

    /// Iterates over the ranges of offsets with equal delivery state, from offset `from` on. The
    /// first range is clipped to start there.
    pub(crate) fn from(&self, from: Offset) -> impl Iterator<Item = (Range<Offset>, &Record)> {
        let first = self.runs.range(..=from).next_back().map_or(from, |(first, _)| *first);
        let runs = self.runs.range(first..).filter(move |(_, run)| run.end > from);
        runs.map(move |(first, run)| ((*first).max(from)..run.end, &run.record))
    }

    /// Iterates over the ranges of offsets with equal delivery state that overlap `range`, clipped
    /// to `range`.
    pub(crate) fn within(
        &self,
        range: &Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, &Record)> + use<'_> {
        let end = range.end;
        let runs = self.from(range.start).take_while(move |(run, _)| run.start < end);
        runs.map(move |(run, record)| (run.start..run.end.min(end), record))
    }

    /// Extends the share partition's window of in-flight records up to offset `to`. The added
    /// offsets get the delivery state `record`.
    pub(crate) fn push(&mut self, to: Offset, record: Record) {
        let first = self.end;
        if to <= first {
            return;
        }
        if record.is_outstanding() {
            self.outstanding += to - first;
        }
        self.end = to;
        self.runs.insert(first, Run { end: to, record });
        self.merge(&(first..to));
    }

    /// Applies `change` to the delivery state of the records in `range`. Offsets that are not
    /// tracked are ignored.
    pub(crate) fn change(&mut self, range: &Range<Offset>, mut change: impl FnMut(&mut Record)) {
        let range = range.start.max(self.start)..range.end.min(self.end);
        if range.start >= range.end {
            return;
        }
        self.split(range.start);
        self.split(range.end);
        for (first, run) in self.runs.range_mut(range.clone()) {
            let length = run.end - *first;
            let (before, was_locked) = (run.record.is_outstanding(), run.record.is_locked());
            change(&mut run.record);
            let is_freed =
                (before && !run.record.is_outstanding()) || (was_locked && !run.record.is_locked());
            self.freed = self.freed.wrapping_add(u64::from(is_freed));
            match (before, run.record.is_outstanding()) {
                (true, false) => self.outstanding -= length,
                (false, true) => self.outstanding += length,
                _same => {}
            }
        }
        self.merge(&range);
    }

    /// Moves the start offset past the records that have reached a final delivery state. Returns
    /// whether the start offset moved.
    pub(crate) fn advance(&mut self) -> bool {
        let before = self.start;
        while let Some(first) = self.runs.first_entry()
            && !first.get().record.is_outstanding()
        {
            self.start = first.remove().end;
        }
        self.start != before
    }

    /// Stops tracking the delivery state of all records below offset `to`, even unfinished ones.
    pub(crate) fn cut_before(&mut self, to: Offset) {
        self.freed = self.freed.wrapping_add(1);
        if to >= self.end {
            *self = Self { freed: self.freed, ..Self::new(to) };
            return;
        }
        self.split(to);
        while let Some(first) = self.runs.first_entry()
            && *first.key() < to
        {
            let (at, run) = first.remove_entry();
            if run.record.is_outstanding() {
                self.outstanding -= run.end - at;
            }
        }
        self.start = self.start.max(to);
    }

    /// Stops tracking the delivery state of all records at or after offset `to`.
    pub(crate) fn cut_from(&mut self, to: Offset) {
        if to >= self.end {
            return;
        }
        self.freed = self.freed.wrapping_add(1);
        if to <= self.start {
            *self = Self { freed: self.freed, ..Self::new(to) };
            return;
        }
        self.split(to);
        for (first, run) in self.runs.split_off(&to) {
            if run.record.is_outstanding() {
                self.outstanding -= run.end - first;
            }
        }
        self.end = to;
    }

    /// Splits the stored run of offsets that contains `at` in two, so that the offsets from `at` on
    /// can get a different delivery state.
    fn split(&mut self, at: Offset) {
        let Some((_, run)) = self.runs.range_mut(..at).next_back() else { return };
        if run.end <= at {
            return;
        }
        let behind = Run { end: run.end, record: run.record.clone() };
        run.end = at;
        self.runs.insert(at, behind);
    }

    /// Merges neighbouring offset ranges that have equal delivery state, within `range` and at its
    /// ends.
    fn merge(&mut self, range: &Range<Offset>) {
        let before = self.runs.range(..range.start).next_back();
        let mut at = before.map_or(range.start, |(first, _)| *first);
        while at < range.end
            && let Some(run) = self.runs.get(&at)
        {
            let next = run.end;
            let is_alike = self.runs.get(&next).is_some_and(|behind| behind.record == run.record);
            if !is_alike {
                at = next;
                continue;
            }
            if let Some(behind) = self.runs.remove(&next)
                && let Some(run) = self.runs.get_mut(&at)
            {
                run.end = behind.end;
            }
        }
    }

    /// Asserts that the stored ranges of delivery states have no gaps, that none is empty, and that
    /// neighbouring ranges differ.
    #[cfg(test)]
    pub(crate) fn check(&self) {
        let mut at = self.start;
        let mut outstanding = 0;
        let mut before: Option<&Record> = None;
        for (first, run) in &self.runs {
            assert_eq!(*first, at, "a hole, or a run twice: {self:?}");
            assert!(run.end > *first, "an empty run: {self:?}");
            assert!(before != Some(&run.record), "neighbours are alike: {self:?}");
            if run.record.is_outstanding() {
                outstanding += run.end - *first;
            }
            (at, before) = (run.end, Some(&run.record));
        }
        assert_eq!((at, outstanding), (self.end, self.outstanding), "{self:?}");
    }
}
