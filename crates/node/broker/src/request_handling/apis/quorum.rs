//! Controller APIs: Raft messages, voter changes and requests from brokers to the controller.

pub(crate) mod describe_quorum;
pub(crate) mod envelope;
pub(crate) mod node_requests;
pub(crate) mod raft_rpcs;
pub(crate) mod raft_voters;

use crate::common::log_rate_limit::LogRateLimiter;
use crate::common::node_context::NodeContext;
use crate::controller_client::ControllerClient;
use crate::membership::liveness::Liveness;
use keld_quorum::QuorumHandle;
use std::sync::Arc;

/// The state shared by the handlers of requests to the metadata quorum and its controller.
#[derive(Debug)]
pub(crate) struct QuorumApi {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) controller: Arc<ControllerClient>,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) refusal_log: LogRateLimiter,
}
