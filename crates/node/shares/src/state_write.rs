//! Types for a share partition's state writes.

use crate::delivery_state::DeadLetterCause;
use keld_types::Offset;
use std::ops::Range;

/// The delivery state and delivery count of a range of offsets, as the share coordinator persists
/// them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range, inclusive.
    pub last: Offset,
    /// The delivery state of the records in the range, as the numeric ID of a
    /// [`DeliveryState`](crate::DeliveryState).
    pub state: i8,
    /// The number of times that each record in the range has been delivered.
    pub deliveries: i16,
}

/// A state update to persist with the share coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    /// The share partition start offset: the offset of the first record that is neither
    /// acknowledged nor archived.
    pub start: Offset,
    /// The number of acknowledged or archived records above the share partition's start offset.
    pub finished: i32,
    /// The offset ranges whose delivery state changed, from the share partition's start offset on,
    /// in offset order.
    pub batches: Vec<StateBatch>,
}

/// Identifies a write of share partition state to the share coordinator, so that an acknowledgement
/// can wait for it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WriteTicket(pub(crate) u64);

/// A range of failed records to write to the dead-letter queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range, inclusive.
    pub last: Offset,
    /// The number of times that each of the failed records was delivered.
    pub deliveries: i16,
    /// Why the records go to the dead-letter queue: a member rejected them, or they reached the
    /// delivery limit.
    pub cause: DeadLetterCause,
}

/// Tracks a share partition's next state write to the share coordinator, and the write in flight.
#[derive(Clone, Debug)]
pub(crate) struct PendingWrites {
    /// The sequence number of the next state write to the share coordinator.
    pub(crate) next: u64,
    /// The offset ranges whose delivery state changed since the last write to the share coordinator
    /// began.
    pub(crate) changed: Vec<Range<Offset>>,
    /// Whether the share partition's start offset must be persisted even if no record's delivery
    /// state changed.
    pub(crate) is_start_dirty: bool,
    pub(crate) in_flight: Option<Vec<Range<Offset>>>,
    /// The offset ranges that the in-flight write to the share coordinator persists as `Archiving`,
    /// which means that they are bound for the dead-letter queue.
    pub(crate) archiving: Vec<Range<Offset>>,
    /// The ranges of failed records that are ready to be written to the dead-letter queue. A range
    /// is added only after the attempt to persist its `Archiving` state with the share coordinator
    /// has ended.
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
    /// Marks the delivery state of the offsets in `range` as changed, so that the next write to the
    /// share coordinator includes it.
    pub(crate) fn note(&mut self, range: Range<Offset>) {
        match self.changed.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _another => self.changed.push(range),
        }
    }
}
