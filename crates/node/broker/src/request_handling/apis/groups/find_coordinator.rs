//! FindCoordinator: finds the coordinator of a group, transactional id or share partition.
//!
//! The coordinator's internal topic is created on the first request.

use super::GroupsApi;
use crate::common::error_codes::INVALID_REQUEST;
use crate::controller_client::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::{ErrorCode, TopicName, Uuid};
use keld_wire::Str;
use keld_wire::messages::find_coordinator_response::Coordinator;
use keld_wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use std::sync::Arc;

/// The first FindCoordinator version in which a request can name several keys.
const BATCH_VERSION: i16 = 4;
/// The first FindCoordinator version that supports share coordinators.
const SHARE_VERSION: i16 = 6;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> Reply {
    if context.version >= BATCH_VERSION {
        let keys = request.coordinator_keys.iter();
        let coordinators = keys.map(|key| find(api, context, request.key_type, key)).collect();
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() }
            .into();
    }
    let found = find(api, context, request.key_type, &request.key);
    let message = match found.error_code {
        ErrorCode::NONE => "NONE",
        ErrorCode::COORDINATOR_NOT_AVAILABLE => "The coordinator is not available.",
        ErrorCode::INVALID_REQUEST => INVALID_REQUEST,
        _explained => found.error_message.as_deref().unwrap_or_default(),
    };
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: Some(Str::from(message)),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
    .into()
}

fn find(api: &Arc<GroupsApi>, context: &RequestContext, key_type: i8, key: &Str) -> Coordinator {
    let none = Coordinator { key: key.clone(), node_id: -1, port: -1, ..Coordinator::default() };
    let refuse = |error_code, message: &str| Coordinator {
        error_code,
        error_message: Some(Str::from(message)),
        ..none.clone()
    };
    let (topic_name, index) = match key_type {
        GROUP => (OFFSETS_TOPIC, api.groups.partition_of(key)),
        TRANSACTION => (TRANSACTIONS_TOPIC, api.transactions.partition_of(key)),
        SHARE if context.version >= SHARE_VERSION && is_share_partition(key) => {
            (SHARE_STATE_TOPIC, api.share_states.partition_of(key))
        }
        SHARE => return Coordinator { error_code: ErrorCode::INVALID_REQUEST, ..none },
        _unknown => return refuse(ErrorCode::INVALID_REQUEST, INVALID_REQUEST),
    };
    let not_available =
        Coordinator { error_code: ErrorCode::COORDINATOR_NOT_AVAILABLE, ..none.clone() };
    let image = api.node_context.image();
    let topic_name = TopicName::new(topic_name);
    let Some(topic) = image.topic(&topic_name) else {
        api.topics.create(topic_name);
        return not_available;
    };
    let leader = topic.partition(index).map(|partition| partition.leader);
    let Some(broker) = leader.and_then(|leader| image.broker(leader)).filter(|it| !it.fenced)
    else {
        return not_available;
    };
    let mut endpoints = broker.endpoints.iter();
    match endpoints.find(|endpoint| endpoint.name == *context.listener) {
        Some(endpoint) => Coordinator {
            node_id: broker.id.get(),
            host: Str::from(endpoint.host.as_str()),
            port: i32::from(endpoint.port),
            ..none
        },
        None => not_available,
    }
}

/// Whether a key is `group:topicId:partition`; the group's name may have colons.
fn is_share_partition(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    let partition = parts.next().is_some_and(|it| it.parse::<i32>().is_ok());
    let topic = parts.next().is_some_and(|it| it.parse::<Uuid>().is_ok());
    let group = parts.next().is_some_and(|it| !it.trim().is_empty());
    partition && topic && group
}
