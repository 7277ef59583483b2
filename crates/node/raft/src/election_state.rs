//! The election state that survives a restart: Kafka's `quorum-state` file.

use crate::quorum::ReplicaKey;
use keld_types::{BrokerId, LeaderEpoch};

/// The election state that a Raft node stores on disk: its epoch, its vote and the known leader.
/// Within one epoch, `voted` and `leader` are each set at most once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ElectionState {
    /// The latest leader epoch that this node knows.
    pub epoch: LeaderEpoch,
    /// The epoch's leader, once known.
    pub leader: Option<BrokerId>,
    /// The candidate that this node voted for in the epoch.
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// Creates the election state of an epoch in which no leader is known and this node has not
    /// voted.
    pub const fn unknown(epoch: LeaderEpoch) -> Self {
        Self { epoch, leader: None, voted: None }
    }
}
