//! Events that the quorum driver processes, mostly messages from other nodes.

use bytes::Bytes;
use keld_controller::{Command, Reply};
use keld_env::Address;
use keld_raft::{
    EpochReply, FetchReply, FetchSnapshotReply, ReplicaKey, Request, RequestId, Response, VoteReply,
};
use keld_types::{BrokerId, Offset};
use keld_wire::quorum_records::voters_record::Voter;
use std::sync::Arc;
use tokio::sync::oneshot;

/// An input to the metadata quorum's event loop, such as a Raft request or response. Controller
/// commands arrive separately.
#[derive(Debug)]
pub(crate) enum Event {
    /// A Raft request from another node.
    InboundRequest(InboundRequest),
    /// A response to one of this node's Raft requests.
    Responded {
        /// The node that the request was sent to.
        from: BrokerId,
        /// The ID that the Raft state machine gave the request that was answered.
        request_id: RequestId,
        answer: PeerResponse,
        /// The IDs and network addresses of the quorum nodes that the Raft response mentions.
        located: Vec<(BrokerId, Address)>,
    },
    /// One of this node's Raft requests failed.
    Failed {
        /// The node that the request was sent to.
        to: BrokerId,
        /// The ID that the Raft state machine gave the request that failed.
        request_id: RequestId,
        /// Whether the request failed because the connection was refused, which means that nothing
        /// listens at the node's address.
        is_refused: bool,
    },
    /// A request to change the voter set.
    ChangeVoter(VoterRequest),
    /// This node is about to stop and resigns leadership.
    Resign,
    /// The scrub has found corruption, and waits for a snapshot that replaces all earlier files.
    ReplaceFiles(oneshot::Sender<()>),
}

/// A queued controller command with its reply channel.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) command: Command,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// A Raft request from another node.
#[derive(Debug)]
pub(crate) struct InboundRequest {
    /// The sender's node ID.
    pub(crate) from: BrokerId,
    pub(crate) request: Request,
    /// The sender's address, if the request includes it.
    pub(crate) located: Option<(BrokerId, Address)>,
    pub(crate) pending: PendingResponse,
}

/// The reply channel and response limits of an unanswered Raft request.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    /// The listener that received the request.
    pub(crate) listener: Arc<str>,
    /// Maximum bytes of records or snapshot data in the response.
    pub(crate) bytes_max: usize,
    pub(crate) reply: oneshot::Sender<ServedResponse>,
}

/// This node's response to a Raft request.
#[derive(Debug)]
pub(crate) struct ServedResponse {
    /// The Raft state machine's response.
    pub(crate) response: Response,
    /// The payload of the Raft response: record batches for a Fetch, or a snapshot chunk for a
    /// FetchSnapshot.
    pub(crate) bytes: Bytes,
    /// The leader's address, if known.
    pub(crate) leader_address: Option<Address>,
    /// This node's log start offset.
    pub(crate) log_start: Offset,
}

/// A response from another node to a Raft request. Any record batches in it are not parsed yet.
#[derive(Debug)]
pub(crate) enum PeerResponse {
    Vote(VoteReply),
    BeginQuorumEpoch(EpochReply),
    EndQuorumEpoch(EpochReply),
    Fetch(FetchReply, Bytes),
    FetchSnapshot(FetchSnapshotReply, Bytes),
}

/// A request to add, remove or update one voter.
#[derive(Debug)]
pub(crate) struct VoterRequest {
    pub(crate) change: VoterEdit,
    /// Whether the reply to the voter change request waits until the change is committed, rather
    /// than only appended to the log.
    pub(crate) when_committed: bool,
    /// The channel on which the quorum driver reports whether the voter change succeeded.
    pub(crate) reply: oneshot::Sender<Result<(), keld_controller::ApiError>>,
}

/// A change to the voter set (KIP-853).
#[derive(Clone, Debug)]
pub enum VoterEdit {
    /// Adds a node as a voter.
    Add(Voter),
    /// Removes a voter, which becomes an observer.
    Remove(ReplicaKey),
    /// Updates a voter's endpoints or supported versions.
    Update(Voter),
}
