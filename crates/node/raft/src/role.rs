//! The Raft roles and the state of each.

use crate::log_view::OffsetAndEpoch;
use crate::quorum::{Millis, ReplicaKey, RequestId, VoterSet};
use keld_types::{BrokerId, LeaderEpoch, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// A node's role in the current epoch.
///
/// ```text
/// Unattached  -> Prospective (election timeout), Follower (leader found)
/// Prospective -> Candidate (majority of pre-votes), Follower or Unattached (lost or timed out)
/// Candidate   -> Leader (majority), Prospective (timed out), Follower (leader found)
/// Leader      -> Resigned (asked to, or no majority fetches)
/// Follower    -> Prospective (fetch timeout)
/// Resigned    -> Unattached of the next epoch (election timeout)
/// any         -> Unattached or Follower of a higher epoch
/// ```
#[derive(Debug)]
pub(crate) enum Role {
    Unattached(Unattached),
    Prospective(Campaign),
    Candidate(Campaign),
    Leader(Leader),
    Follower(Follower),
    Resigned(Resigned),
}

/// The name of a node's Raft role, for log messages and DescribeQuorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleName {
    /// The node knows no leader for the current epoch.
    Unattached,
    /// The node is asking the voters for pre-votes before it starts an election.
    Prospective,
    /// The node has started an election and is asking the voters for their votes.
    Candidate,
    /// The node is the leader of the current epoch.
    Leader,
    /// The node replicates the log from the current epoch's leader.
    Follower,
    /// The node was the leader of the current epoch and has resigned.
    Resigned,
}

#[derive(Debug)]
pub(crate) struct Unattached {
    pub(crate) election_at: Millis,
}

/// A voter's answer in an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ballot {
    Open,
    Granted,
    Rejected,
}

/// The state of a running pre-vote or election.
#[derive(Debug)]
pub(crate) struct Campaign {
    pub(crate) election_at: Millis,
    pub(crate) ballots: BTreeMap<BrokerId, Ballot>,
}

impl Campaign {
    pub(crate) fn new(voters: &VoterSet, local: BrokerId, election_at: Millis) -> Self {
        let ballots = voters
            .iter()
            .map(|voter| (voter.id, if voter.id == local { Ballot::Granted } else { Ballot::Open }))
            .collect();
        Self { election_at, ballots }
    }

    pub(crate) fn count(&self, ballot: Ballot) -> usize {
        self.ballots.values().filter(|known| **known == ballot).count()
    }

    pub(crate) fn is_won(&self) -> bool {
        self.count(Ballot::Granted) > self.ballots.len() / 2
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.ballots.len() - self.count(Ballot::Rejected) <= self.ballots.len() / 2
    }
}

/// The leader's record of a replica's replication progress.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) durable_end: Option<Offset>,
    pub(crate) last_fetch_at: Option<Millis>,
    pub(crate) last_caught_up_at: Option<Millis>,
    pub(crate) leader_end_at_last_fetch: Offset,
}

impl Progress {
    pub(crate) const fn unknown() -> Self {
        Self {
            durable_end: None,
            last_fetch_at: None,
            last_caught_up_at: None,
            leader_end_at_last_fetch: Offset::ZERO,
        }
    }
}

/// A fetch that the leader holds until there is new data.
#[derive(Debug)]
pub(crate) struct WaitingFetch {
    pub(crate) request_id: RequestId,
    pub(crate) offset: Offset,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) until: Millis,
}

#[derive(Debug)]
pub(crate) struct Leader {
    /// The log end offset when this node became the leader. The high watermark advances only once a
    /// majority has replicated past this offset.
    pub(crate) epoch_start: Offset,
    pub(crate) progress: BTreeMap<ReplicaKey, Progress>,
    pub(crate) fetched: BTreeSet<BrokerId>,
    pub(crate) check_quorum_at: Millis,
    pub(crate) begin_epoch_at: Millis,
    pub(crate) to_notify: BTreeSet<BrokerId>,
    pub(crate) waiting: BTreeMap<BrokerId, WaitingFetch>,
}

#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) leader: BrokerId,
    pub(crate) fetch_timeout_at: Millis,
    pub(crate) has_fetched: bool,
    /// The download in progress, if this follower is fetching a snapshot from the leader instead of
    /// log records.
    pub(crate) snapshot: Option<SnapshotFetch>,
}

/// The progress of a snapshot download.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SnapshotFetch {
    pub(crate) id: OffsetAndEpoch,
    pub(crate) position: u64,
    /// Whether the snapshot is fully downloaded from the leader and is now being installed.
    pub(crate) is_complete: bool,
}

#[derive(Debug)]
pub(crate) struct Resigned {
    pub(crate) election_at: Millis,
    pub(crate) to_notify: BTreeSet<BrokerId>,
    pub(crate) successors: Vec<ReplicaKey>,
}

/// The reason why a Raft node cannot send a peer a new request yet: a request is in flight, or the
/// node is backing off after a failure.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Connection {
    InFlight { request_id: RequestId, until: Millis, asked: PendingRequest },
    BackingOff { until: Millis },
}

/// The parameters of a request in flight, needed to interpret its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PendingRequest {
    Vote { epoch: LeaderEpoch, pre_vote: bool },
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch { at: Millis, epoch: LeaderEpoch, offset: Offset },
    FetchSnapshot { epoch: LeaderEpoch, id: OffsetAndEpoch, position: u64 },
}
