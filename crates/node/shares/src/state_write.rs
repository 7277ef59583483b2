//! Types for a share partition's state writes.

use crate::record::DeadLetterCause;
use keld_types::Offset;
use std::ops::Range;

/// The persisted state of a range of records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range, inclusive.
    pub last: Offset,
    /// The ID of a [`DeliveryState`](crate::DeliveryState).
    pub state: i8,
    /// The delivery count.
    pub deliveries: i16,
}

/// A state update to persist with the share coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    /// The share partition start offset: the first unfinished record.
    pub start: Offset,
    /// The number of finished records after `start`.
    pub finished: i32,
    /// The changed ranges from `start` on, in offset order.
    pub batches: Vec<StateBatch>,
}

/// Identifies the state write that an acknowledgement waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WriteTicket(pub(crate) u64);

/// A range of failed records to write to the dead-letter queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range, inclusive.
    pub last: Offset,
    /// The delivery count.
    pub deliveries: i16,
    /// The reason the records failed.
    pub cause: DeadLetterCause,
}

/// Tracks the next state write and the one in flight.
#[derive(Clone, Debug)]
pub(crate) struct PendingWrites {
    /// Sequence number of the next write.
    pub(crate) next: u64,
    /// The ranges that changed since the last write began.
    pub(crate) changed: Vec<Range<Offset>>,
    /// Whether the start offset must be written even if no range changed.
    pub(crate) is_start_dirty: bool,
    pub(crate) in_flight: Option<Vec<Range<Offset>>>,
    /// The records that the write in flight marks for the dead-letter queue.
    pub(crate) archiving: Vec<Range<Offset>>,
    /// Dead letters that are ready to send. They are queued after the write of their `Archiving`
    /// state.
    pub(crate) letters: Vec<DeadLetter>,
}

impl Default for PendingWrites {
    fn default() -> Self {
        Self {
            next: 1,
            changed: Vec::new(),
            is_start_dirty: false,
            in_flight: None,
            archiving: Vec::new(),
            letters: Vec::new(),
        }
    }
}

impl PendingWrites {
    /// Marks `range` as changed.
    pub(crate) fn note(&mut self, range: Range<Offset>) {
        match self.changed.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _another => self.changed.push(range),
        }
    }
}
