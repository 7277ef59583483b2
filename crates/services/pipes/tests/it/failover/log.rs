//! A partition's log, with transactions and compaction.

use std::collections::BTreeSet;
use std::ops::Range;

/// The number of transactional producers.
pub(super) const PRODUCERS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Record {
    pub(super) key: usize,
    pub(super) value: usize,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Entry {
    Plain(Record),
    Data {
        producer: usize,
        record: Record,
    },
    /// The commit of `transaction`, which has so many `markers` in all.
    Commit {
        producer: usize,
        transaction: usize,
        markers: usize,
    },
    Abort {
        producer: usize,
    },
    Compacted,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub(super) struct Log {
    /// Each entry with its leader epoch.
    pub(super) entries: Vec<(usize, Entry)>,
    pub(super) compacted_end: usize,
}

impl Log {
    pub(super) fn end(&self) -> usize {
        self.entries.len()
    }

    /// The last stable offset.
    pub(super) fn stable(&self) -> usize {
        self.open_transactions().into_iter().flatten().min().unwrap_or(self.end())
    }

    /// The records that a `read_committed` consumer gets from `range`, with their offsets.
    pub(super) fn committed(&self, range: Range<usize>) -> Vec<(usize, Record)> {
        let mut is_committed = [false; PRODUCERS];
        let mut records = Vec::new();
        for offset in (range.start..self.end()).rev() {
            match self.entries[offset].1 {
                Entry::Commit { producer, .. } => is_committed[producer] = true,
                Entry::Abort { producer } => is_committed[producer] = false,
                Entry::Data { producer, .. } if !is_committed[producer] => {}
                Entry::Plain(record) | Entry::Data { record, .. } if offset < range.end => {
                    records.push((offset, record));
                }
                _ => {}
            }
        }
        records.reverse();
        records
    }

    pub(super) fn all_committed(&self) -> Vec<(usize, Record)> {
        self.committed(0..self.end())
    }

    /// Keeps only the last committed record of each key below `end`.
    pub(super) fn compact(&mut self, end: usize) {
        let mut keys = BTreeSet::new();
        for (offset, record) in self.committed(0..end).into_iter().rev() {
            if !keys.insert(record.key) {
                self.entries[offset].1 = Entry::Compacted;
            }
        }
        self.compacted_end = end.max(self.compacted_end);
    }

    /// Truncates at the first commit marker from `end` on.
    pub(super) fn end_at(&mut self, end: usize) {
        let is_commit = |offset: &usize| matches!(self.entries[*offset].1, Entry::Commit { .. });
        let marker = (end..self.end()).find(is_commit);
        self.entries.truncate(marker.unwrap_or(self.end()));
    }

    pub(super) fn abort_open_transactions(&mut self, epoch: usize) {
        for (producer, first) in self.open_transactions().into_iter().enumerate() {
            self.entries.extend(first.map(|_| (epoch, Entry::Abort { producer })));
        }
    }

    /// Truncates to the records that `source` has too, as a failback does.
    pub(super) fn follow(&mut self, source: &Self) {
        let pairs = self.entries.iter().zip(&source.entries);
        let common = pairs.take_while(|(own, theirs)| own.0 == theirs.0).count();
        self.entries.truncate(common);

        // A record may have given way to one that is now truncated or aborted.
        if self.compacted_end > self.stable() {
            *self = Self::default();
        }
    }

    /// The first offset of each producer's open transaction.
    fn open_transactions(&self) -> [Option<usize>; PRODUCERS] {
        let mut open = [None; PRODUCERS];
        for (offset, (_, entry)) in self.entries.iter().enumerate() {
            match *entry {
                Entry::Data { producer, .. } if open[producer].is_none() => {
                    open[producer] = Some(offset);
                }
                Entry::Commit { producer, .. } | Entry::Abort { producer } => open[producer] = None,
                _ => {}
            }
        }
        open
    }
}
