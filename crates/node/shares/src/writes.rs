//! What is written of a share partition, and what is to be written next.

use crate::record::Cause;
use keld_types::Offset;
use std::ops::Range;

/// Records that are alike, as they stand written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// The number of a [`DeliveryState`](crate::DeliveryState).
    pub state: i8,
    /// How often they were delivered.
    pub deliveries: i16,
}

/// What is to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    /// The first record of which something may still become.
    pub start: Offset,
    /// Records behind it that are finished.
    pub finished: i32,
    /// What changed behind it, in the order of the offsets.
    pub batches: Vec<StateBatch>,
}

/// What waits for a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub(crate) u64);

/// Records that are given up, and that somebody wants to look at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// How often they were delivered.
    pub deliveries: i16,
    /// Why they are given up.
    pub cause: Cause,
}

/// What is to be written next, and what is being written.
#[derive(Clone, Debug)]
pub(crate) struct Writes {
    /// The number of the next one.
    pub(crate) next: u64,
    /// What it has to tell of.
    pub(crate) changed: Vec<Range<Offset>>,
    /// It has to tell of the start, if of nothing else.
    pub(crate) is_start_news: bool,
    pub(crate) under_way: Option<Vec<Range<Offset>>>,
    /// The records that the write in flight marks for the dead-letter topic.
    pub(crate) archiving: Vec<Range<Offset>>,
    /// Dead letters that are to be written: that they are stands written.
    pub(crate) letters: Vec<DeadLetter>,
}

impl Default for Writes {
    fn default() -> Self {
        Self {
            next: 1,
            changed: Vec::new(),
            is_start_news: false,
            under_way: None,
            archiving: Vec::new(),
            letters: Vec::new(),
        }
    }
}

impl Writes {
    /// Records changed.
    pub(crate) fn note(&mut self, range: Range<Offset>) {
        match self.changed.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _another => self.changed.push(range),
        }
    }
}
