//! The quorum as DescribeQuorum and ApiVersions show it.

use keld_raft::ReplicaKey;
use keld_types::{BrokerId, DirectoryId, LeaderEpoch, Offset};
use keld_wire::quorum_records::VotersRecord;

/// Leader, epoch, offsets, voters.
#[derive(Clone, PartialEq, Debug)]
pub struct QuorumStatus {
    /// The epoch's leader.
    pub leader: Option<BrokerId>,
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// Everything before it is committed.
    pub high_watermark: Option<Offset>,
    /// The end of this node's metadata log.
    pub log_end: Offset,
    /// This node, and the directory of its metadata log.
    pub local: (BrokerId, DirectoryId),
    /// `kraft.version`: 1 is a dynamic quorum.
    pub kraft_version: i16,
    /// The voters of a dynamic quorum, with their endpoints.
    pub voters: Option<VotersRecord>,
    /// How far each voter is, as the leader knows it.
    pub voter_states: Vec<ReplicaStatus>,
    /// How far each observer is, as the leader knows it.
    pub observer_states: Vec<ReplicaStatus>,
    /// What is kept for metrics only.
    pub tally: Tally,
}

/// What this node has done in the quorum since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// Whom it voted for in this epoch.
    pub vote: Option<BrokerId>,
    /// Of records and snapshots that came from leaders.
    pub fetched_bytes: u64,
    /// Batches that were committed while it led.
    pub commits: u64,
    /// The time from their append to their commit, of all together.
    pub commits_ms: u64,
}

/// How far a replica of the metadata log is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaStatus {
    /// Which one.
    pub key: ReplicaKey,
    /// Its durable end; −1 when it is not known.
    pub log_end: Offset,
    /// When it fetched last, in milliseconds since 1970; −1 when it is not known.
    pub fetched_ms: i64,
    /// When it had all there was; −1 when it is not known.
    pub caught_up_ms: i64,
}
