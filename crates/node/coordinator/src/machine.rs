//! What the driver of a coordinator needs of it, whatever it coordinates.
//!
//! A machine is the state of one partition of an internal topic. It decides without I/O; the driver
//! appends its records, tells it where they stand and how far they are committed, calls it when a
//! deadline has passed, and carries its replies to those who asked.

use crate::now::Now;
use crate::record::CoordinatorRecord;
use crate::step::Step;
use keld_types::{ErrorCode, Offset, ProducerId, TopicId, TopicName};
use std::time::Duration;

/// One partition's coordinator.
///
/// ```text
/// replay* --finish_loading--> serving --give_up--> (drop it)
/// ```
///
/// Of each [`Step`] the driver sends the replies; if it has records it appends them as one batch and
/// then calls [`appended`](Self::appended) or [`append_failed`](Self::append_failed), before any
/// other method.
pub trait Machine: Send + 'static {
    /// What a request is answered with; an error refuses it as a whole.
    type Reply: From<ErrorCode> + Send + 'static;

    /// Replays a record that stands at `offset`; `producer` is the producer of the transaction it
    /// belongs to, if it does.
    fn replay(&mut self, record: &CoordinatorRecord, offset: Offset, producer: Option<ProducerId>);

    /// Replays the marker that ends a producer's transaction.
    fn replay_marker(&mut self, producer: ProducerId, committed: bool);

    /// The log is replayed: deadlines begin, and the machine serves.
    fn finish_loading(&mut self, now: Now) -> Step<Self::Reply>;

    /// Records that were not understood and left alone.
    fn skipped_records(&self) -> u64;

    /// When [`fire`](Self::fire) has to be called, if anything is to happen by itself.
    fn next_deadline(&self) -> Option<Duration>;

    /// Does what one deadline that has passed asks for; `None` when none has.
    fn fire(&mut self, now: Now) -> Option<Step<Self::Reply>>;

    /// The records of the last step stand in the log from `base_offset` on.
    fn appended(&mut self, base_offset: Offset, now: Now) -> Step<Self::Reply>;

    /// The records of the last step could not be appended.
    fn append_failed(&mut self, error: ErrorCode, now: Now) -> Step<Self::Reply>;

    /// All records below `high_watermark` are committed.
    fn committed(&mut self, high_watermark: Offset, now: Now) -> Step<Self::Reply>;

    /// Whether something waits for a commit.
    fn has_uncommitted(&self) -> bool;

    /// These topics were deleted.
    fn topics_deleted(&mut self, topics: Vec<(TopicName, TopicId)>, now: Now) -> Step<Self::Reply>;

    /// The partition is no longer ours: everybody who waits is told to look for the coordinator
    /// again. The machine must not be used after this.
    fn give_up(&mut self, now: Now) -> Step<Self::Reply>;
}
