//! The quorum's status, as reported by DescribeQuorum and ApiVersions.

use keld_raft::ReplicaKey;
use keld_types::{BrokerId, DirectoryId, LeaderEpoch, Offset};
use keld_wire::quorum_records::VotersRecord;

/// This node's view of the quorum: leader, epoch, offsets and voters.
#[derive(Clone, PartialEq, Debug)]
pub struct QuorumStatus {
    /// The leader of the current epoch, if known.
    pub leader: Option<BrokerId>,
    /// The current leader epoch.
    pub epoch: LeaderEpoch,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// Whether this node leads, or its fetches reach the leader.
    pub has_working_leader: bool,
    /// The offset below which all records are committed, if known.
    pub high_watermark: Option<Offset>,
    /// The end offset of this node's metadata log.
    pub log_end: Offset,
    /// This node's ID and the ID of its metadata directory.
    pub local: (BrokerId, DirectoryId),
    /// The `kraft.version` feature level: 0 for a static quorum, and 1 for a dynamic quorum, whose
    /// voters are stored in the log.
    pub kraft_version: i16,
    /// The voters of a dynamic quorum, with their endpoints.
    pub voters: Option<VotersRecord>,
    /// Replication progress of each voter, as known to the leader.
    pub voter_states: Vec<ReplicaStatus>,
    /// Replication progress of each observer, as known to the leader.
    pub observer_states: Vec<ReplicaStatus>,
    /// This node's quorum counters, such as fetched bytes and commits, which are tracked only for
    /// metrics.
    pub tally: QuorumMetrics,
}

/// This node's quorum metrics since startup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QuorumMetrics {
    /// The candidate this node voted for in the current epoch.
    pub vote: Option<BrokerId>,
    /// Bytes of records and snapshots fetched from leaders.
    pub fetched_bytes: u64,
    /// Batches committed while this node was the active controller.
    pub commits: u64,
    /// The sum of the append-to-commit latencies, in milliseconds, of the batches counted in
    /// `commits`.
    pub commits_ms: u64,
}

/// Replication progress of one replica of the metadata log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaStatus {
    /// The replica's node and directory IDs.
    pub key: ReplicaKey,
    /// The replica's durable log end offset, or -1 if unknown.
    pub log_end: Offset,
    /// Time of the replica's last fetch in Unix milliseconds, or -1 if unknown.
    pub fetched_ms: i64,
    /// When the replica was last caught up, in Unix milliseconds, or -1 if unknown.
    pub caught_up_ms: i64,
}
