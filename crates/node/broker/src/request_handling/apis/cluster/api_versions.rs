//! ApiVersions: the supported API versions and the cluster's feature levels.

use super::ClusterApi;
use super::get_telemetry_subscriptions::client;
use super::telemetry::is_offered;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_metadata::{ClusterImage, Feature, MetadataVersion};
use keld_net::{ClientSoftware, Session};
use keld_transport::NodeIdentity;
use keld_types::{ErrorCode, Uuid};
use keld_wire::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use keld_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use keld_wire::{ApiKey, Decode as _, DecodeError, Decoder, VersionRange};
use std::sync::Arc;

/// The first ApiVersions version in which a client can name the cluster and node that it expects
/// (KIP-1242). On a mismatch the client bootstraps again.
const CLUSTER_VERSION: i16 = 5;
/// The node id in an ApiVersions request from a client that does not expect to reach any particular
/// node.
const NO_NODE: i32 = -1;

/// Handles an ApiVersions request of any version. An unknown version gets a version 0 response
/// (KIP-511). Stores the client's software name in the connection's session.
pub(crate) fn serve(
    api: &Arc<ClusterApi>,
    context: &mut RequestContext,
    session: &mut Session,
    input: &mut Decoder,
) -> Result<Reply, DecodeError> {
    let own = ApiKey::ApiVersions;
    if !own.versions().contains(context.version) {
        let response = ApiVersionsResponse {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            api_keys: vec![row(own, own.versions())],
            ..ApiVersionsResponse::default()
        };
        return Ok(response.into());
    }
    let request = ApiVersionsRequest::decode(input, context.version)?;
    if let Some(impersonation) = keld_transport::impersonation::requested(&request) {
        return Ok(super::impersonation::handle(api, context, session, impersonation));
    }
    if let Some(claim) = keld_transport::caller_address::CallerAddress::requested(&request) {
        return Ok(super::impersonation::take_address(api, session, &claim));
    }
    if let Some(proxied) = keld_transport::proxy_address::ProxyRequest::of(&request) {
        return Ok(super::proxy_address::handle(api, context, session, proxied));
    }
    if context.version >= 3 && is_valid(&request) {
        let software = ClientSoftware {
            name: request.client_software_name.as_str().into(),
            version: request.client_software_version.as_str().into(),
        };
        session.software = Some(software.clone());
        context.software = Some(software);
    }
    Ok(handle(api, context, request))
}

pub(crate) fn handle(
    api: &Arc<ClusterApi>,
    context: &RequestContext,
    request: ApiVersionsRequest,
) -> Reply {
    if context.version >= 3 && !is_valid(&request) {
        return refused(ErrorCode::INVALID_REQUEST);
    }
    if context.version >= CLUSTER_VERSION {
        match (request.cluster_id.as_deref(), request.node_id) {
            (None, NO_NODE) => {}
            (None, _) | (Some(_), NO_NODE) => return refused(ErrorCode::INVALID_REQUEST),
            (Some(cluster_id), node_id) => {
                let config = api.node_context.config();
                let is_meant = cluster_id == api.node_context.cluster_id.as_str()
                    && node_id == config.node_id.get();
                // Kafka's controllers skip this check.
                if !is_meant && !context.is_controller_listener {
                    return refused(ErrorCode::REBOOTSTRAP_REQUIRED);
                }
            }
        }
    }
    let image = api.node_context.image_now();
    // Before version 3 the client software is unknown, so no subscription can be ruled out.
    let pushes_metrics = context.version < 3 || is_offered(&image, client(context, Uuid::ZERO));
    let mut api_keys = Vec::new();
    for key in api.served.iter().copied() {
        let is_served = if context.is_controller_listener {
            key.is_served_by_controller()
        } else {
            key.is_served_by_broker()
        };
        let is_telemetry = matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry);
        if !is_served || (is_telemetry && !pushes_metrics) {
            continue;
        }
        let mut range = api.node_context.versions_of(key);
        if key == ApiKey::Produce && !context.is_controller_listener {
            // Kafka advertises versions it refuses: librdkafka before 2.0 needs Produce 0 to be
            // there (KAFKA-18659).
            range.min = 0;
        }
        api_keys.push(row(key, range));
    }
    let mut response = ApiVersionsResponse { api_keys, ..ApiVersionsResponse::default() };
    describe_features(&image, &mut response, context.version);
    if NodeIdentity::is_requested(&request) {
        let node = &api.node_context;
        NodeIdentity::new(node.config().node_id, node.cluster_id.as_str()).add_to(&mut response);
    }
    let kraft_version = api.quorum.status().map_or(0, |status| status.kraft_version);
    if kraft_version > 0 {
        // This level is stored in the quorum's control records, not in the metadata image.
        response.finalized_features.push(FinalizedFeatureKey {
            name: Feature::KRAFT_VERSION.into(),
            max_version_level: kraft_version,
            min_version_level: kraft_version,
            ..FinalizedFeatureKey::default()
        });
    }
    response.into()
}

/// Adds to an ApiVersions response the features that this release supports and those that the
/// cluster has finalized.
fn describe_features(image: &ClusterImage, response: &mut ApiVersionsResponse, version: i16) {
    let names = std::iter::once(MetadataVersion::FEATURE_NAME)
        .chain(Feature::production().iter().map(|feature| feature.name));
    for name in names {
        let Some((min_version, max_version)) = Feature::supported(name) else { continue };
        // KAFKA-17492: clients before version 4 cannot read a lowest level of 0.
        if version < 4 && min_version == 0 {
            continue;
        }
        response.supported_features.push(SupportedFeatureKey {
            name: name.into(),
            min_version,
            max_version,
            ..SupportedFeatureKey::default()
        });
    }
    let features = &image.features;
    let own = features.metadata_version.map(|v| (MetadataVersion::FEATURE_NAME, v.level()));
    let others = features.finalized.iter().map(|(name, level)| (name.as_str(), *level));
    for (name, level) in own.into_iter().chain(others).filter(|(_, level)| *level != 0) {
        response.finalized_features.push(FinalizedFeatureKey {
            name: name.into(),
            max_version_level: level,
            min_version_level: level,
            ..FinalizedFeatureKey::default()
        });
    }
    response.finalized_features_epoch = image.provenance.offset.get();
}

fn refused(error_code: ErrorCode) -> Reply {
    ApiVersionsResponse { error_code, ..ApiVersionsResponse::default() }.into()
}

fn row(key: ApiKey, range: VersionRange) -> ApiVersion {
    ApiVersion {
        api_key: key.code(),
        min_version: range.min,
        max_version: range.max,
        ..ApiVersion::default()
    }
}

/// Whether the client's software name and version both match the pattern of KIP-511:
/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`.
fn is_valid(request: &ApiVersionsRequest) -> bool {
    let fits = |text: &str| {
        let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
        ends(text.chars().next())
            && ends(text.chars().last())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.')
    };
    fits(&request.client_software_name) && fits(&request.client_software_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_are_checked_as_kip_511_says() {
        let check = |name: &str, version: &str| {
            is_valid(&ApiVersionsRequest {
                client_software_name: name.into(),
                client_software_version: version.into(),
                ..ApiVersionsRequest::default()
            })
        };
        assert!(check("apache-kafka-java", "4.4.0") && check("a", "1"));
        for bad in ["", "-a", "a-", "a b", "a_b", "ä", "."] {
            assert!(!check(bad, "1") && !check("a", bad), "{bad}");
        }
    }
}
