//! GetTelemetrySubscriptions (KIP-714): tells a client which metrics to push and how often.

use super::ClusterApi;
use super::telemetry::{ACCEPTED_COMPRESSION, Client};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::Uuid;
use keld_wire::Str;
use keld_wire::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<ClusterApi>,
    context: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply {
    let instance = match request.client_instance_id {
        id if id.is_zero() => api.node_context.env.random.uuid(),
        id => id,
    };
    let now_ms = api.node_context.env.clock.wall_ms();
    let asked =
        api.telemetry.subscribe(&api.node_context.image(), client(context, instance), now_ms);
    match asked {
        Ok(subscription) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: subscription.id,
            accepted_compression_types: ACCEPTED_COMPRESSION.to_vec(),
            push_interval_ms: subscription.interval_ms,
            telemetry_max_bytes: api.node_context.config().limits.telemetry_max_bytes,
            delta_temporality: true,
            requested_metrics: subscription.metrics.into_iter().map(Str::from).collect(),
            ..GetTelemetrySubscriptionsResponse::default()
        },
        Err(refusal) => {
            tracing::debug!(%refusal, "telemetry subscription refused");
            GetTelemetrySubscriptionsResponse {
                error_code: refusal.code,
                ..GetTelemetrySubscriptionsResponse::default()
            }
        }
    }
    .into()
}

/// Collects the client's properties, such as its client id and address, against which client
/// metrics subscriptions are matched.
pub(crate) fn client(context: &RequestContext, instance: Uuid) -> Client<'_> {
    let software = context.software.as_ref();
    Client {
        instance,
        client_id: context.client_id(),
        software_name: software.map_or("", |software| &software.name),
        software_version: software.map_or("", |software| &software.version),
        peer: context.peer,
    }
}
