//! The KRaft requests and responses, independent of their wire encoding.

use crate::log_view::{BatchSummary, OffsetAndEpoch};
use crate::quorum::ReplicaKey;
use keld_types::{BrokerId, LeaderEpoch, Offset};

/// The error code of a Raft response. Each variant maps to the Kafka error code of the same name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftCode {
    /// The Raft request succeeded.
    None,
    /// The request's epoch is older than the receiver's.
    FencedLeaderEpoch,
    /// The request's epoch is newer than the receiver's.
    UnknownLeaderEpoch,
    /// The receiver is not the leader.
    NotLeaderOrFollower,
    /// The request was addressed to a different replica than the receiver.
    InvalidVoterKey,
    /// The Raft request is invalid because its fields contradict each other.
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
    /// A request for a vote in a leader election, or for a pre-vote if its `pre_vote` field is set.
    Vote(Vote),
    /// A new leader announces itself to a voter.
    BeginQuorumEpoch(BeginQuorumEpoch),
    /// A leader tells a voter that it resigns.
    EndQuorumEpoch(EndQuorumEpoch),
    /// A replica fetches records from the leader's log.
    Fetch(Fetch),
    /// A replica fetches a chunk of a snapshot.
    FetchSnapshot(FetchSnapshot),
}

/// A Raft Vote request, with which a candidate asks a voter for its vote or pre-vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    /// The candidate's epoch. For a pre-vote it is not yet incremented.
    pub epoch: LeaderEpoch,
    /// The replica that requests the vote.
    pub candidate: ReplicaKey,
    /// The replica whose vote is requested.
    pub voter: ReplicaKey,
    /// The offset below which the candidate's log is synced to disk, with the epoch of the last
    /// synced record.
    pub last: OffsetAndEpoch,
    /// Whether this is a pre-vote, which asks only if the vote would be granted.
    pub pre_vote: bool,
}

/// A BeginQuorumEpoch request, with which a newly elected leader announces itself to a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeginQuorumEpoch {
    /// The node ID of the newly elected leader.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The voter being notified.
    pub voter: ReplicaKey,
}

/// An EndQuorumEpoch request, with which a leader tells a voter that it resigns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndQuorumEpoch {
    /// The leader that resigns.
    pub leader: BrokerId,
    /// The epoch of the resigning leader.
    pub epoch: LeaderEpoch,
    /// The voters that the resigning leader prefers as its successor: all other voters, the most
    /// up-to-date one first.
    pub preferred_successors: Vec<ReplicaKey>,
}

/// A Raft Fetch request. Its fetch offset also tells the leader that the sender has synced all
/// earlier records to disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The current leader epoch, as known to the replica that sends the request.
    pub epoch: LeaderEpoch,
    /// The offset to fetch from. The sender has synced all earlier records to disk.
    pub offset: Offset,
    /// Epoch of the sender's last record.
    pub last_epoch: LeaderEpoch,
    /// The high watermark the sender knows.
    pub high_watermark: Option<Offset>,
    /// How long the leader may hold the request if there is no new data.
    pub wait_max_ms: u64,
}

/// A FetchSnapshot request, with which a replica asks the leader for one chunk of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshot {
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The current leader epoch, as known to the replica that sends the request.
    pub epoch: LeaderEpoch,
    /// The end offset and epoch that identify the snapshot to fetch.
    pub snapshot: OffsetAndEpoch,
    /// The number of snapshot bytes that the sender already has.
    pub position: u64,
}

/// A response to a Raft request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// The response to [`Request::Vote`].
    Vote(VoteReply),
    /// The response to [`Request::BeginQuorumEpoch`].
    BeginQuorumEpoch(EpochReply),
    /// The response to [`Request::EndQuorumEpoch`].
    EndQuorumEpoch(EpochReply),
    /// The response to [`Request::Fetch`].
    Fetch(FetchReply),
    /// The response to [`Request::FetchSnapshot`].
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

/// The response to a Raft Vote request, which says whether the vote was granted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteReply {
    /// The error code, and the epoch and leader that the responder knows.
    pub answer: EpochReply,
    /// Whether the vote was granted.
    pub granted: bool,
}

/// The response to a Raft Fetch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchReply {
    /// The error code, and the epoch and leader that the responder knows.
    pub answer: EpochReply,
    /// The leader's high watermark.
    pub high_watermark: Option<Offset>,
    /// The content of the Raft Fetch response. It is either the fetched batches, the point at which
    /// the follower's log diverges, or a snapshot that the follower must fetch.
    pub outcome: FetchOutcome,
}

/// The response to a FetchSnapshot request. It describes one snapshot chunk, whose bytes are passed
/// separately.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshotReply {
    /// The error code, and the epoch and leader that the responder knows.
    pub answer: EpochReply,
    /// The end offset and epoch that identify the snapshot.
    pub snapshot: OffsetAndEpoch,
    /// The total size of the snapshot in bytes.
    pub size: u64,
    /// The byte position in the snapshot at which the returned chunk starts.
    pub position: u64,
    /// The length in bytes of the returned snapshot chunk.
    pub length: u64,
}

/// The content of a successful Fetch response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FetchOutcome {
    /// The Fetch response has zero or more record batches, starting at the fetch offset. This holds
    /// their offsets and epochs, and their bytes are passed separately.
    Records(Vec<BatchSummary>),
    /// The follower's log diverges from the leader's. Holds the leader's largest epoch that is not
    /// above the follower's last epoch, with that epoch's end offset in the leader's log. The
    /// follower uses them to determine where to truncate.
    Diverging(OffsetAndEpoch),
    /// The follower must fetch this snapshot first.
    Snapshot(OffsetAndEpoch),
}
