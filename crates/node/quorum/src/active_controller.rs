//! Who the active controller is, and the way to it.
//!
//! [`QuorumHandle::active_controller`](crate::QuorumHandle::active_controller) says who it is, and
//! [`QuorumHandle::watch_controller`](crate::QuorumHandle::watch_controller) tells of changes. Another node is asked over this node's one connection to it, which is in the answer; when
//! this node is the active controller itself, commands are submitted ([`QuorumHandle::submit`](crate::QuorumHandle::submit)).
//!
//! An active controller is a leader of the quorum that has applied all that was committed before its
//! epoch and may decide. This node knows of another's leadership as soon as it follows it; that one
//! may answer NOT_CONTROLLER until it is active, which is to be tried again.

use keld_transport::Peer;
use keld_types::{BrokerId, LeaderEpoch};

/// Who the controller is.
#[derive(Clone, Debug, Default)]
pub enum ActiveController {
    /// No leader is known, or it is not known where it is.
    #[default]
    Unknown,
    /// This node leads in this epoch and may decide: submit commands.
    Local(LeaderEpoch),
    /// Another node leads.
    Remote {
        /// Its node id.
        id: BrokerId,
        /// The epoch it leads.
        epoch: LeaderEpoch,
        /// The connection to its controller listener.
        peer: Peer,
    },
}

impl ActiveController {
    /// Whether nobody needs to be told of the other.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, Self::Unknown) => true,
            (Self::Local(one), Self::Local(other)) => one == other,
            (
                Self::Remote { id, epoch, peer },
                Self::Remote { id: other_id, epoch: other_epoch, peer: other_peer },
            ) => id == other_id && epoch == other_epoch && peer.address() == other_peer.address(),
            (Self::Unknown | Self::Local(_) | Self::Remote { .. }, _) => false,
        }
    }
}
