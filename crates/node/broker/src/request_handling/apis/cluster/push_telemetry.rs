//! PushTelemetry (KIP-714): accepts the metrics that a client pushes.

use super::ClusterApi;
use super::get_telemetry_subscriptions::client;
use super::telemetry::Push;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::{PushTelemetryRequest, PushTelemetryResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<ClusterApi>,
    context: &RequestContext,
    request: PushTelemetryRequest,
) -> Reply {
    let push = Push {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        compression: request.compression_type,
        metrics: request.metrics,
    };
    let bytes_max =
        usize::try_from(api.node_context.config().limits.telemetry_max_bytes).unwrap_or(0);
    let client = client(context, request.client_instance_id);
    let taken = api.telemetry.push(
        &api.node_context.image(),
        client,
        push,
        bytes_max,
        api.node_context.env.clock.wall_ms(),
    );
    let error_code = match taken {
        Ok(()) => Default::default(),
        Err(refusal) => {
            tracing::debug!(%refusal, "telemetry push refused");
            refusal.code
        }
    };
    PushTelemetryResponse { error_code, ..PushTelemetryResponse::default() }.into()
}
