//! The components that the checks of a rollout use.

use crate::common::node_context::NodeContext;
use crate::controller_client::ControllerClient;
use crate::network::listeners::Listeners;
use keld_quorum::QuorumHandle;
use std::sync::Arc;

/// Decides when a node has joined its cluster, and when it may leave.
#[derive(Clone, Debug)]
pub struct Rollout {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) controller: Arc<ControllerClient>,
}
