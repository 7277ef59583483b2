//! Locating the active controller.
//!
//! [`QuorumHandle::active_controller`](crate::QuorumHandle::active_controller) returns it, and
//! [`QuorumHandle::watch_controller`](crate::QuorumHandle::watch_controller) reports changes. A
//! remote controller is reached over the shared connection in the result. Commands for the local
//! one go to [`QuorumHandle::submit`](crate::QuorumHandle::submit).
//!
//! The active controller is the Raft leader, once it has applied everything committed before its
//! epoch. A follower learns of a new leader earlier than that, so the leader may still respond with
//! `NOT_CONTROLLER`. The caller should retry.

use keld_transport::Peer;
use keld_types::{BrokerId, LeaderEpoch};

/// The active controller, as known to this node.
#[derive(Clone, Debug, Default)]
pub enum ActiveController {
    /// This node does not know the quorum leader or the leader's address.
    #[default]
    Unknown,
    /// This node is the active controller in the given epoch and accepts commands.
    Local(LeaderEpoch),
    /// Another node is the quorum leader.
    Remote {
        /// The leader's node ID.
        id: BrokerId,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The connection to the leader's controller listener.
        peer: Peer,
        /// A second connection to the active controller, used for requests that are forwarded from
        /// clients. They cannot share the `peer` connection, because a heartbeat timeout closes it.
        /// A forwarded request that was in flight there would then be applied twice.
        forwarding: Peer,
    },
}

impl ActiveController {
    /// Whether `self` and `other` describe the same active controller. If they do, tasks that watch
    /// for controller changes need not be notified.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, Self::Unknown) => true,
            (Self::Local(one), Self::Local(other)) => one == other,
            (
                Self::Remote { id, epoch, peer, .. },
                Self::Remote { id: other_id, epoch: other_epoch, peer: other_peer, .. },
            ) => id == other_id && epoch == other_epoch && peer.address() == other_peer.address(),
            (Self::Unknown | Self::Local(_) | Self::Remote { .. }, _) => false,
        }
    }
}
