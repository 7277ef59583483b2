//! The inputs and effects of the Raft state machine.

use crate::election_state::ElectionState;
use crate::log_view::{BatchSummary, OffsetAndEpoch};
use crate::message::{EpochReply, FetchReply, Request, Response};
use crate::quorum::{ReplicaKey, RequestId, VoterSet};
use keld_types::{BrokerId, LeaderEpoch, Offset};

/// An event that is passed to the Raft state machine by its driver, the code that performs its
/// network and disk I/O.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Lets the Raft state machine handle its timeouts. The caller must pass this input at the time
    /// that [`crate::RaftNode::deadline`] returns.
    Tick,
    /// A Raft request arrived from another node.
    Request {
        /// The sending node.
        from: BrokerId,
        /// An ID for the incoming Raft request. The state machine repeats it in the `Effect` that
        /// carries the reply.
        request_id: RequestId,
        /// The Raft request that arrived.
        request: Request,
    },
    /// A response to an [`Effect::Send`] came in.
    Response {
        /// The responding node.
        from: BrokerId,
        /// The ID of the request that this response answers.
        request_id: RequestId,
        /// The Raft response that arrived.
        response: Response,
    },
    /// A request could not be sent or was not answered.
    Failed {
        /// The node that the failed request was sent to.
        to: BrokerId,
        /// The ID of the request that failed.
        request_id: RequestId,
    },
    /// A Raft request failed because the peer refused the connection, which suggests that its
    /// process is gone. This is only a hint: it may start an election early and has no other
    /// effect.
    Refused {
        /// The node that refused the connection.
        to: BrokerId,
        /// The ID of the request that could not be sent.
        request_id: RequestId,
    },
    /// This node is the leader, and its driver appended a batch to the log in the current epoch.
    Appended(BatchSummary),
    /// The local log is synced to disk below this offset.
    Flushed(Offset),
    /// The log start offset has advanced to this offset, because a snapshot covers all earlier
    /// records.
    LogStartAdvanced(Offset),
    /// The set of snapshots on disk changed.
    Snapshots {
        /// The end offset and epoch of the earliest snapshot on disk.
        earliest: OffsetAndEpoch,
        /// The end offset and epoch of the latest snapshot on disk.
        latest: OffsetAndEpoch,
    },
    /// [`Effect::InstallSnapshot`] is complete: the log is empty and starts at the snapshot's end.
    SnapshotInstalled {
        /// The end offset and epoch that identify the installed snapshot.
        snapshot: OffsetAndEpoch,
        /// The voters in the snapshot, or `None` for a static quorum.
        voters: Option<VoterSet>,
    },
    /// The fetched snapshot was incomplete or corrupt and has been discarded.
    SnapshotRefused(OffsetAndEpoch),
    /// Tells the Raft state machine that a record with a new voter set was appended to the log. The
    /// set takes effect immediately, before it is committed. This input must follow the one that
    /// reports the append of the record's batch.
    Voters {
        /// The log offset of the record that holds the new voter set.
        offset: Offset,
        /// The new voter set.
        voters: VoterSet,
    },
    /// Tells the Raft state machine that the network address of the node with this ID is now known.
    /// The node need not be a known voter.
    Located(BrokerId),
    /// Asks this node to give up its leadership of the quorum.
    Resign,
}

/// An action, such as sending a request or writing to disk, that the Raft state machine asks its
/// caller (the driver) to perform. Effects must be performed in order, each after the previous ones
/// are complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The driver must write this election state to disk. It must be durable before the driver
    /// performs the next effect.
    Persist(ElectionState),
    /// The caller must send a Raft request to another node.
    Send {
        /// The node to send the request to.
        to: BrokerId,
        /// The ID to pass back in [`Input::Response`], [`Input::Failed`] or [`Input::Refused`].
        request_id: RequestId,
        /// The Raft request to send.
        request: Request,
    },
    /// The caller must send the response to another node's Raft request.
    Reply {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the request being answered.
        request_id: RequestId,
        /// The Raft response to send.
        response: Response,
    },
    /// The caller must reply to a Raft Fetch request with `answer`. It adds as many of the log's
    /// batches in the offset range `from..end` as fit in the response.
    ReplyRecords {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the Fetch request being answered.
        request_id: RequestId,
        /// The Fetch response, to which the driver adds the record batches.
        answer: FetchReply,
        /// The first log offset whose records the Fetch response must contain.
        from: Offset,
        /// The exclusive end offset of the records to read.
        end: Offset,
    },
    /// The caller must reply to a FetchSnapshot request with as much of the snapshot as fits,
    /// starting at the byte `position`. If that chunk does not exist, it replies with
    /// `SNAPSHOT_NOT_FOUND` or `POSITION_OUT_OF_RANGE`.
    ReplySnapshot {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the FetchSnapshot request being answered.
        request_id: RequestId,
        /// The error code, current epoch and leader to put in the response.
        answer: EpochReply,
        /// The end offset and epoch that identify the requested snapshot.
        snapshot: OffsetAndEpoch,
        /// The byte position in the snapshot at which the chunk to send starts.
        position: u64,
    },
    /// The caller must write to disk the snapshot chunk that arrived in the FetchSnapshot response
    /// for `request_id`. A chunk at position 0 starts a new file.
    WriteSnapshot {
        /// The request ID of the FetchSnapshot response that carries the chunk's bytes.
        request_id: RequestId,
        /// The end offset and epoch that identify the snapshot being fetched.
        snapshot: OffsetAndEpoch,
        /// The byte position in the snapshot file at which to write the chunk.
        position: u64,
    },
    /// This snapshot has been fetched completely. The caller must verify and sync it, restart the
    /// log at the snapshot's end offset, and report [`Input::SnapshotInstalled`] or
    /// [`Input::SnapshotRefused`].
    InstallSnapshot(OffsetAndEpoch),
    /// This node has become the Raft leader. The caller must append a LeaderChange control batch
    /// and report [`Input::Appended`], then flush the log and report [`Input::Flushed`].
    AppendLeaderChange {
        /// The epoch in which this node became the leader.
        epoch: LeaderEpoch,
        /// The voters of the quorum.
        voters: Vec<ReplicaKey>,
        /// The voters that voted for this node.
        granting: Vec<ReplicaKey>,
    },
    /// The driver must append `batches` from the Fetch response with `request_id` to the log, flush
    /// it, and report [`Input::Flushed`].
    Append {
        /// The request ID of the Fetch response that carries the batches' bytes.
        request_id: RequestId,
        /// The fetched batches to append to the log. They are the first batches of the Fetch
        /// response, possibly not all of them.
        batches: Vec<BatchSummary>,
    },
    /// The caller must truncate the Raft log so that it ends at this offset.
    Truncate(Offset),
    /// The high watermark has advanced to this offset: all earlier records of the Raft log are
    /// committed.
    HighWatermark(Offset),
    /// The leader or the epoch changed.
    LeaderChanged {
        /// The leader of the current epoch, if known.
        leader: Option<BrokerId>,
        /// The current leader epoch.
        epoch: LeaderEpoch,
    },
}
