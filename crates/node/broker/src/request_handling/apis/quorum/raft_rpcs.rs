//! Raft requests on a controller listener. They are passed to `keld-quorum` unchanged.

use super::QuorumApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest, VoteRequest,
};
use std::sync::Arc;

/// Handles a Vote request by passing it to the Raft quorum.
pub(crate) fn vote(api: &Arc<QuorumApi>, context: &RequestContext, request: VoteRequest) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    let listener = Arc::clone(&context.listener);
    Reply::later(async move { quorum.vote(listener, version, request).await })
}

/// Handles a BeginQuorumEpoch request by passing it to the Raft quorum.
pub(crate) fn begin_epoch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: BeginQuorumEpochRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    let listener = Arc::clone(&context.listener);
    Reply::later(async move { quorum.begin_quorum_epoch(listener, version, request).await })
}

/// Handles an EndQuorumEpoch request by passing it to the Raft quorum.
pub(crate) fn end_epoch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: EndQuorumEpochRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    let listener = Arc::clone(&context.listener);
    Reply::later(async move { quorum.end_quorum_epoch(listener, version, request).await })
}

/// Handles a Fetch request for the metadata log by passing it to the Raft quorum.
pub(crate) fn fetch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: FetchRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    let listener = Arc::clone(&context.listener);
    Reply::later(async move { quorum.fetch(listener, version, request).await })
}

/// Handles a FetchSnapshot request by passing it to the Raft quorum.
pub(crate) fn fetch_snapshot(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: FetchSnapshotRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    let listener = Arc::clone(&context.listener);
    Reply::later(async move { quorum.fetch_snapshot(listener, version, request).await })
}
