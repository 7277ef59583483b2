//! What nodes ask each other: the quorum's own requests, its voters, and what brokers ask of their
//! controller.

pub(crate) mod brokers;
pub(crate) mod describe_quorum;
pub(crate) mod envelope;
pub(crate) mod peers;
pub(crate) mod raft_voters;

use crate::controller::ControllerClient;
use crate::facts::Facts;
use crate::membership::liveness::Liveness;
use keld_quorum::QuorumHandle;
use std::sync::Arc;

/// What these APIs answer from.
#[derive(Debug)]
pub(crate) struct QuorumApi {
    pub(crate) facts: Arc<Facts>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) controller: Arc<ControllerClient>,
    pub(crate) liveness: Arc<Liveness>,
}
