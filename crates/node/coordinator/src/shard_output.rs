//! The output of a call to the group coordinator: records to append and replies to send.

use crate::config::CoordinatorConfig;
use crate::current_time::Now;
use crate::record::CoordinatorRecord;
use crate::timers::{TimerAction, TimerKey, Timers};
use bytes::Bytes;
use keld_types::{ErrorCode, Generation, GroupId, MemberId};
use keld_wire::messages::create_topics_request::CreatableTopic;
use keld_wire::messages::delete_groups_response::DeletableGroupResult;
use keld_wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use keld_wire::messages::{
    ConsumerGroupHeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, OffsetCommitResponse,
    OffsetDeleteResponse, StreamsGroupHeartbeatResponse, SyncGroupResponse,
    TxnOffsetCommitResponse,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Identifies a request to a coordinator until its reply is sent. The broker assigns the tokens and
/// never reuses one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplyToken(u64);

impl ReplyToken {
    /// Creates a reply token from a number that the caller never reuses.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number from which this reply token was created.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// The group coordinator's reply to one request.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    /// The JoinGroup response.
    JoinGroup(JoinGroupResponse),
    /// The SyncGroup response.
    SyncGroup(SyncGroupResponse),
    /// The LeaveGroup response.
    LeaveGroup(LeaveGroupResponse),
    /// The OffsetCommit response.
    OffsetCommit(OffsetCommitResponse),
    /// The OffsetFetch result for one group.
    OffsetFetch(OffsetFetchResponseGroup),
    /// The OffsetDelete response.
    OffsetDelete(OffsetDeleteResponse),
    /// The DeleteGroups results for the groups of one `__consumer_offsets` partition.
    DeleteGroups(Vec<DeletableGroupResult>),
    /// The TxnOffsetCommit response.
    TxnOffsetCommit(TxnOffsetCommitResponse),
    /// The ConsumerGroupHeartbeat response.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The StreamsGroupHeartbeat response, with the internal topics to create.
    StreamsGroupHeartbeat(StreamsGroupHeartbeatResponse, Vec<CreatableTopic>),
    /// The request to the group coordinator succeeded, and there is no response data.
    Done,
    /// The whole request to the group coordinator failed with this error. The caller builds the
    /// error response for the request's API and version.
    Error(ErrorCode),
}

impl From<ErrorCode> for Reply {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

/// The replies and log records that one call to a coordinator produces. The broker first sends the
/// replies. It then appends any records as one batch and calls
/// [`appended`](crate::CoordinatorMachine::appended) or [`append_failed`](crate::CoordinatorMachine::append_failed)
/// before anything else.
#[derive(Clone, PartialEq, Debug)]
#[must_use]
pub struct Step<R = Reply> {
    /// The records to append atomically to the coordinator's internal topic.
    pub records: Vec<CoordinatorRecord>,
    /// The replies that the broker must send immediately, each with the token of the request that
    /// it answers.
    pub replies: Vec<(ReplyToken, R)>,
}

impl<R> Default for Step<R> {
    fn default() -> Self {
        Self { records: Vec::new(), replies: Vec::new() }
    }
}

/// Follow-up work that the group coordinator performs when appended records are committed, or when
/// the append fails.
#[derive(Debug)]
pub(crate) enum Action {
    /// Once the record with the group leader's assignment is committed, send each member its
    /// assignment and make the group `Stable`.
    Assignment { group: GroupId, generation: Generation, assignments: BTreeMap<MemberId, Bytes> },
    /// Complete a static member's rejoin once the record with its new member ID is committed, or
    /// roll it back if the append fails.
    StaticMember(StaticMember),
    /// The appended record says that this classic group lost its last member. The append is retried
    /// if it fails.
    EmptyGroup(GroupId),
    /// The appended record creates this group. The group must be dropped from memory if the append
    /// fails.
    NewGroup(GroupId),
    /// The appended records remove this timed-out consumer group member. If the append fails, the
    /// coordinator retries the removal.
    RemovedMember(GroupId, MemberId),
    /// The appended records remove this share group member, whose session timed out. If the append
    /// fails, the coordinator retries the removal.
    RemovedShareMember(GroupId, MemberId),
}

/// The state needed to complete or roll back a static member's rejoin.
#[derive(Debug)]
pub(crate) struct StaticMember {
    pub(crate) group: GroupId,
    pub(crate) instance_id: Arc<str>,
    pub(crate) new_member: MemberId,
    pub(crate) old_member: MemberId,
    pub(crate) old_protocols: Vec<(Arc<str>, Bytes)>,
    pub(crate) old_rebalance_timeout_ms: i32,
    pub(crate) old_session_timeout_ms: i32,
    pub(crate) old_leader: Option<MemberId>,
    pub(crate) skips_assignment: bool,
}

/// Collects the log records, replies and follow-up actions that the current call to the group
/// coordinator produces.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) records: Vec<CoordinatorRecord>,
    pub(crate) replies: Vec<(ReplyToken, Reply)>,
    pub(crate) pending: Pending,
}

/// Replies and follow-up actions that wait for appended records to be committed.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(crate) held: Vec<(ReplyToken, Reply)>,
    pub(crate) actions: Vec<Action>,
}

impl Pending {
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.actions.is_empty()
    }
}

/// The group coordinator's configuration, timers, output buffer and current time, as passed to a
/// classic group's methods.
#[derive(Debug)]
pub(crate) struct ShardContext<'a> {
    pub(crate) config: &'a CoordinatorConfig,
    pub(crate) timers: &'a mut Timers,
    pub(crate) out: &'a mut Outbox,
    pub(crate) now: Now,
}

impl ShardContext<'_> {
    /// Sends a reply immediately.
    pub(crate) fn reply(&mut self, token: ReplyToken, reply: Reply) {
        self.out.replies.push((token, reply));
    }

    /// Holds back `reply` until every record that the coordinator has produced so far is committed
    /// to the log, including records that are not appended yet.
    pub(crate) fn hold(&mut self, token: ReplyToken, reply: Reply) {
        self.out.pending.held.push((token, reply));
    }

    pub(crate) fn record(&mut self, record: CoordinatorRecord) {
        self.out.records.push(record);
    }

    pub(crate) fn then(&mut self, action: Action) {
        self.out.pending.actions.push(action);
    }

    pub(crate) fn schedule(&mut self, key: TimerKey, action: TimerAction, delay: Duration) {
        self.timers.schedule(key, action, self.now.monotonic.saturating_add(delay));
    }

    pub(crate) fn cancel(&mut self, key: &TimerKey) {
        self.timers.cancel(key);
    }
}

/// Converts a request's timeout in milliseconds to a `Duration`. A negative timeout expires
/// immediately.
pub(crate) fn milliseconds(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0))
}

/// Maps a log append error to the error that the client sees.
pub(crate) fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        | ErrorCode::REQUEST_TIMED_OUT => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => {
            ErrorCode::NOT_COORDINATOR
        }
        ErrorCode::MESSAGE_TOO_LARGE
        | ErrorCode::RECORD_LIST_TOO_LARGE
        | ErrorCode::INVALID_FETCH_SIZE => ErrorCode::UNKNOWN_SERVER_ERROR,
        other => other,
    }
}
