//! Compares a sealed segment's index files with its batches, as a scrub passes them.

use crate::index::{self, OffsetEntry, TimeEntry};
use keld_env::File;
use keld_record::BatchHeader;
use keld_types::Offset;
use std::collections::VecDeque;
use std::sync::Arc;

/// The most entries that are read from an index, which bounds the memory of a scrub. It is more
/// than the largest segment has at the default `index.interval.bytes`.
const ENTRIES_MAX: u64 = 1 << 20;

/// The index entries that no batch has matched yet. A wrong entry never matches, so it remains.
#[derive(Debug)]
pub(super) struct IndexCheck {
    /// The `.index` and `.timeindex` files until they are read. A missing one is built on demand.
    files: [Option<Arc<dyn File>>; 2],
    offsets: VecDeque<OffsetEntry>,
    times: VecDeque<TimeEntry>,
    max_timestamp: i64,
    is_unreadable: bool,
}

impl IndexCheck {
    pub(super) fn new(files: [Option<Arc<dyn File>>; 2]) -> Self {
        Self {
            files,
            offsets: VecDeque::new(),
            times: VecDeque::new(),
            max_timestamp: -1,
            is_unreadable: false,
        }
    }

    /// Reads the files at the first call. Blocks on I/O.
    pub(super) fn load(&mut self) {
        let [offsets, times] = std::mem::take(&mut self.files);
        match offsets.map(|file| index::read_all::<OffsetEntry>(file.as_ref(), ENTRIES_MAX)) {
            Some(Ok(entries)) => self.offsets = entries.into(),
            Some(Err(_)) => self.is_unreadable = true,
            None => {}
        }
        match times.map(|file| index::read_all::<TimeEntry>(file.as_ref(), ENTRIES_MAX)) {
            Some(Ok(entries)) => self.times = entries.into(),
            Some(Err(_)) => self.is_unreadable = true,
            None => {}
        }
    }

    /// Removes the entries that describe the batch at `position` of the segment at `base`.
    pub(super) fn pass(&mut self, base: Offset, position: u64, header: &BatchHeader) {
        let absolute = |relative: u32| base + i64::from(relative);
        if self.offsets.front().is_some_and(|entry| {
            u64::from(entry.position) == position
                && absolute(entry.relative_offset) == header.last_offset()
        }) {
            self.offsets.pop_front();
        }

        // Kafka may name any record of the batch that first reaches the timestamp.
        let is_newest = header.max_timestamp > self.max_timestamp;
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        if self.times.front().is_some_and(|entry| {
            let offsets = header.base_offset..header.next_offset();
            is_newest
                && entry.timestamp == header.max_timestamp
                && offsets.contains(&absolute(entry.relative_offset))
        }) {
            self.times.pop_front();
        }
    }

    /// Whether every entry was right. Valid once all batches have passed.
    pub(super) fn is_right(&self) -> bool {
        !self.is_unreadable && self.offsets.is_empty() && self.times.is_empty()
    }
}
