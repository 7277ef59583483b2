//! The inputs and effects of the Raft state machine.

use crate::election::ElectionState;
use crate::log_view::{BatchSummary, OffsetAndEpoch};
use crate::message::{EpochReply, FetchReply, Request, Response};
use crate::quorum::{ReplicaKey, RequestId, VoterSet};
use keld_types::{BrokerId, LeaderEpoch, Offset};

/// An event that the driver passes to the Raft state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Time has passed. Send it at [`crate::RaftNode::deadline`].
    Tick,
    /// A request came in.
    Request {
        /// The sending node.
        from: BrokerId,
        /// The ID to use in the reply.
        request_id: RequestId,
        /// The request.
        request: Request,
    },
    /// A response to an [`Effect::Send`] came in.
    Response {
        /// The responding node.
        from: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
        /// The response.
        response: Response,
    },
    /// A request could not be sent or was not answered.
    Failed {
        /// The target node.
        to: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
    },
    /// The connection was refused, which suggests that the peer process is gone. This is only a
    /// hint: it may start an election early and has no other effect.
    Refused {
        /// The target node.
        to: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
    },
    /// The driver of a leader appended a batch of its epoch.
    Appended(BatchSummary),
    /// Everything before this offset is durable.
    Flushed(Offset),
    /// The log was trimmed to this offset, because a snapshot covers everything before it.
    LogStartAdvanced(Offset),
    /// The set of snapshots on disk changed.
    Snapshots {
        /// The earliest snapshot.
        earliest: OffsetAndEpoch,
        /// The latest snapshot.
        latest: OffsetAndEpoch,
    },
    /// [`Effect::InstallSnapshot`] is complete: the log is empty and starts at the snapshot's end.
    SnapshotInstalled {
        /// The snapshot ID.
        snapshot: OffsetAndEpoch,
        /// The voters in the snapshot, or `None` for a static quorum.
        voters: Option<VoterSet>,
    },
    /// The fetched snapshot was incomplete or corrupt and has been discarded.
    SnapshotRefused(OffsetAndEpoch),
    /// A voters record was appended. It takes effect immediately, before it is committed. Send it
    /// after the input for the record's batch.
    Voters {
        /// The offset of the record.
        offset: Offset,
        /// The new voter set.
        voters: VoterSet,
    },
    /// The driver knows this node's endpoint, even if it is not a known voter.
    Located(BrokerId),
    /// Give up leadership.
    Resign,
}

/// An action that the driver must perform. Effects must be performed in order, each after the
/// previous ones are complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Write the election state; it must be durable before the next effect.
    Persist(ElectionState),
    /// Send a request.
    Send {
        /// The target node.
        to: BrokerId,
        /// The ID to pass back in [`Input::Response`], [`Input::Failed`] or [`Input::Refused`].
        request_id: RequestId,
        /// The request.
        request: Request,
    },
    /// Answer a request.
    Reply {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
        /// The response.
        response: Response,
    },
    /// Answer a fetch with the batches in `from..end`, as many as fit, filled into `answer`.
    ReplyRecords {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
        /// The response, without its batches.
        answer: FetchReply,
        /// First offset to read.
        from: Offset,
        /// The offset after the last one to read.
        end: Offset,
    },
    /// Reply with as much of a snapshot as fits, starting at `position`. Reply with
    /// SNAPSHOT_NOT_FOUND or POSITION_OUT_OF_RANGE if that chunk does not exist.
    ReplySnapshot {
        /// The requesting node.
        to: BrokerId,
        /// The ID of the request.
        request_id: RequestId,
        /// The current epoch and leader.
        answer: EpochReply,
        /// The snapshot ID.
        snapshot: OffsetAndEpoch,
        /// The byte position of the chunk.
        position: u64,
    },
    /// Write the snapshot chunk from the FetchSnapshot response `request_id`. Position 0 starts a
    /// new file.
    WriteSnapshot {
        /// The response that brought the bytes.
        request_id: RequestId,
        /// The snapshot ID.
        snapshot: OffsetAndEpoch,
        /// The byte position of the chunk.
        position: u64,
    },
    /// The snapshot is fully fetched. Verify and sync it, restart the log at its end, and report
    /// [`Input::SnapshotInstalled`] or [`Input::SnapshotRefused`].
    InstallSnapshot(OffsetAndEpoch),
    /// This node leads: append the LeaderChange control batch, report [`Input::Appended`], flush,
    /// and report [`Input::Flushed`].
    AppendLeaderChange {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The voters of the quorum.
        voters: Vec<ReplicaKey>,
        /// The voters that voted for this node.
        granting: Vec<ReplicaKey>,
    },
    /// Append these batches of the fetch response `request_id`, flush, and report
    /// [`Input::Flushed`].
    Append {
        /// The response that brought the bytes.
        request_id: RequestId,
        /// The batches to append, which are a prefix of those in the response.
        batches: Vec<BatchSummary>,
    },
    /// Truncate the log to this end offset.
    Truncate(Offset),
    /// Everything before this offset is committed.
    HighWatermark(Offset),
    /// The leader or the epoch changed.
    LeaderChanged {
        /// The leader, if known.
        leader: Option<BrokerId>,
        /// The epoch.
        epoch: LeaderEpoch,
    },
}
