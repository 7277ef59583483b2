//! The KRaft requests and responses, independent of their wire encoding.

use crate::log_view::{BatchSummary, OffsetAndEpoch};
use crate::quorum::ReplicaKey;
use keld_types::{BrokerId, LeaderEpoch, Offset};

/// The error code of a Raft response. The driver maps it to the Kafka code of the same name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftCode {
    /// Success.
    None,
    /// The request's epoch is older than the receiver's.
    FencedLeaderEpoch,
    /// The request's epoch is newer than the receiver's.
    UnknownLeaderEpoch,
    /// The receiver is not the leader.
    NotLeaderOrFollower,
    /// The request was addressed to a different replica than the receiver.
    InvalidVoterKey,
    /// The request's fields are inconsistent.
    InvalidRequest,
    /// The fetch offset is below the leader's log start, and no snapshot replaces it.
    OffsetOutOfRange,
    /// The requested snapshot does not exist.
    SnapshotNotFound,
    /// The requested position is beyond the end of the snapshot.
    PositionOutOfRange,
}

/// A request to another node of the quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// A request for a vote, or with `pre_vote` for a pre-vote.
    Vote(Vote),
    /// A new leader announces itself to a voter.
    BeginQuorumEpoch(BeginQuorumEpoch),
    /// A leader tells a voter that it resigns.
    EndQuorumEpoch(EndQuorumEpoch),
    /// A replica pulls the log.
    Fetch(Fetch),
    /// A replica fetches a chunk of a snapshot.
    FetchSnapshot(FetchSnapshot),
}

/// Vote request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    /// The candidate's epoch. For a pre-vote it is not yet incremented.
    pub epoch: LeaderEpoch,
    /// The replica that requests the vote.
    pub candidate: ReplicaKey,
    /// The replica whose vote is requested.
    pub voter: ReplicaKey,
    /// The durable end of the candidate's log.
    pub last: OffsetAndEpoch,
    /// Whether this is a pre-vote, which asks only if the vote would be granted.
    pub pre_vote: bool,
}

/// BeginQuorumEpoch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeginQuorumEpoch {
    /// The leader.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The voter being notified.
    pub voter: ReplicaKey,
}

/// EndQuorumEpoch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndQuorumEpoch {
    /// The leader that resigns.
    pub leader: BrokerId,
    /// The epoch that ends.
    pub epoch: LeaderEpoch,
    /// The other voters, most up-to-date first.
    pub preferred_successors: Vec<ReplicaKey>,
}

/// Fetch request. Its offset says that everything before it is durable at the sender.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The epoch the sender knows.
    pub epoch: LeaderEpoch,
    /// The sender's durable end.
    pub offset: Offset,
    /// Epoch of the sender's last record.
    pub last_epoch: LeaderEpoch,
    /// The high watermark the sender knows.
    pub high_watermark: Option<Offset>,
    /// How long the leader may hold the request if there is no new data.
    pub wait_max_ms: u64,
}

/// FetchSnapshot request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshot {
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The epoch the sender knows.
    pub epoch: LeaderEpoch,
    /// The snapshot ID.
    pub snapshot: OffsetAndEpoch,
    /// The number of snapshot bytes that the sender already has.
    pub position: u64,
}

/// A response to one of the requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// To [`Request::Vote`].
    Vote(VoteReply),
    /// To [`Request::BeginQuorumEpoch`].
    BeginQuorumEpoch(EpochReply),
    /// To [`Request::EndQuorumEpoch`].
    EndQuorumEpoch(EpochReply),
    /// To [`Request::Fetch`].
    Fetch(FetchReply),
    /// To [`Request::FetchSnapshot`].
    FetchSnapshot(FetchSnapshotReply),
}

/// The fields common to all responses: an error code and the responder's epoch and leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochReply {
    /// The error, or [`RaftCode::None`].
    pub code: RaftCode,
    /// The responder's epoch.
    pub epoch: LeaderEpoch,
    /// The leader known to the responder.
    pub leader: Option<BrokerId>,
}

/// Vote response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteReply {
    /// The error code, epoch and leader.
    pub answer: EpochReply,
    /// Whether the vote was granted.
    pub granted: bool,
}

/// Fetch response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchReply {
    /// The error code, epoch and leader.
    pub answer: EpochReply,
    /// The leader's high watermark.
    pub high_watermark: Option<Offset>,
    /// The records, or a diverging epoch or snapshot instead.
    pub outcome: FetchOutcome,
}

/// FetchSnapshot response. The driver passes the chunk's bytes separately.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshotReply {
    /// The error code, epoch and leader.
    pub answer: EpochReply,
    /// The snapshot ID.
    pub snapshot: OffsetAndEpoch,
    /// The total size of the snapshot in bytes.
    pub size: u64,
    /// The byte position of the chunk.
    pub position: u64,
    /// The length of the chunk in bytes.
    pub length: u64,
}

/// The content of a successful Fetch response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FetchOutcome {
    /// Batches from the fetch offset on, possibly none. The driver passes their bytes separately.
    Records(Vec<BatchSummary>),
    /// The logs diverge. Holds the leader's largest epoch not above the follower's, and its end
    /// offset.
    Diverging(OffsetAndEpoch),
    /// The follower must fetch this snapshot first.
    Snapshot(OffsetAndEpoch),
}
