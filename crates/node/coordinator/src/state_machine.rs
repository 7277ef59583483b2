//! The interface between a coordinator's state machine and the broker code that does its I/O.
//!
//! Each state machine, called a shard, holds the state of one partition of an internal topic. The
//! broker appends the shard's records, reports their offsets and the high watermark, fires its
//! timers and sends its replies.

use crate::current_time::Now;
use crate::record::CoordinatorRecord;
use crate::shard_output::Step;
use keld_types::{ErrorCode, Offset, ProducerId, TopicId, TopicName};
use std::time::Duration;

/// The state machine of a coordinator for one partition of its internal topic.
///
/// ```text
/// replay* --finish_loading--> serving --give_up--> (drop it)
/// ```
///
/// For each [`Step`] the broker sends the replies. If there are records, it appends them as one
/// batch and calls [`appended`](Self::appended) or [`append_failed`](Self::append_failed) before
/// any other method.
pub trait CoordinatorMachine: Send + 'static {
    /// The type of the coordinator's replies to requests. It can be built from an error code that
    /// fails the whole request.
    type Reply: From<ErrorCode> + Send + 'static;

    /// Applies the internal topic's record at `offset` while the coordinator loads its state.
    /// `producer` is set if the record is transactional.
    fn replay(&mut self, record: &CoordinatorRecord, offset: Offset, producer: Option<ProducerId>);

    /// Replays the marker that ends a producer's transaction.
    fn replay_marker(&mut self, producer: ProducerId, committed: bool);

    /// Ends the replay of the log, starts the timers and begins serving requests.
    fn finish_loading(&mut self, now: Now) -> Step<Self::Reply>;

    /// The number of records in the coordinator's internal topic that could not be parsed and were
    /// skipped.
    fn skipped_records(&self) -> u64;

    /// When [`fire`](Self::fire) must next be called, if any timer is set.
    fn next_deadline(&self) -> Option<Duration>;

    /// Keeps idle state, such as committed offsets, for `delay_ms` beyond its configured retention.
    fn delay_expiry(&mut self, _delay_ms: i64) {}

    /// Runs one expired timer. Returns `None` if none has expired.
    fn fire(&mut self, now: Now) -> Option<Step<Self::Reply>>;

    /// Tells the coordinator that the records it last returned were appended to its internal topic
    /// at `base_offset`.
    fn appended(&mut self, base_offset: Offset, now: Now) -> Step<Self::Reply>;

    /// Tells the coordinator that the records it last returned could not be appended to its
    /// internal topic.
    fn append_failed(&mut self, error: ErrorCode, now: Now) -> Step<Self::Reply>;

    /// Tells the coordinator that all records of its internal topic's partition below
    /// `high_watermark` are committed.
    fn committed(&mut self, high_watermark: Offset, now: Now) -> Step<Self::Reply>;

    /// Whether any reply or follow-up action is waiting for appended records to be committed.
    fn has_uncommitted(&self) -> bool;

    /// Tells the coordinator that `topics` were deleted, so that it can remove any state that it
    /// keeps for them.
    fn topics_deleted(&mut self, topics: Vec<(TopicName, TopicId)>, now: Now) -> Step<Self::Reply>;

    /// Unloads the coordinator state when this broker stops leading the internal topic's partition.
    /// Waiting requests fail with `NOT_COORDINATOR`. The value must not be used afterwards.
    fn give_up(&mut self, now: Now) -> Step<Self::Reply>;
}
