//! The election state that survives a restart: Kafka's `quorum-state` file.

use crate::quorum::ReplicaKey;
use keld_types::{BrokerId, LeaderEpoch};

/// The durable election state. Invariant: within one epoch, `voted` and `leader` are each set at
/// most once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ElectionState {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The epoch's leader, once known.
    pub leader: Option<BrokerId>,
    /// The candidate that this node voted for in the epoch.
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// The state of an epoch with no known leader and no vote.
    pub const fn unknown(epoch: LeaderEpoch) -> Self {
        Self { epoch, leader: None, voted: None }
    }
}
