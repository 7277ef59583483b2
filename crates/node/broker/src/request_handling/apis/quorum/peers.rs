//! Raft requests on a controller listener. They are passed to `keld-quorum` unchanged.

use super::QuorumApi;
use crate::network::context::RequestContext;
use crate::network::reply::Reply;
use keld_wire::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest, VoteRequest,
};
use std::sync::Arc;

/// Vote.
pub(crate) fn vote(api: &Arc<QuorumApi>, context: &RequestContext, request: VoteRequest) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    Reply::later(async move { quorum.vote(version, request).await })
}

/// BeginQuorumEpoch.
pub(crate) fn begin_epoch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: BeginQuorumEpochRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    Reply::later(async move { quorum.begin_quorum_epoch(version, request).await })
}

/// EndQuorumEpoch.
pub(crate) fn end_epoch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: EndQuorumEpochRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    Reply::later(async move { quorum.end_quorum_epoch(version, request).await })
}

/// Fetch of the metadata log.
pub(crate) fn fetch(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: FetchRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    Reply::later(async move { quorum.fetch(version, request).await })
}

/// FetchSnapshot.
pub(crate) fn fetch_snapshot(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: FetchSnapshotRequest,
) -> Reply {
    let (quorum, version) = (api.quorum.clone(), context.version);
    Reply::later(async move { quorum.fetch_snapshot(version, request).await })
}
