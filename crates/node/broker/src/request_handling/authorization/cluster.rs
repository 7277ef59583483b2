//! Authorization of APIs that describe the cluster and its topics.

use super::{
    Authorize, Decision, Permissions, ResponseFilter, amend, error_text, no_acl_required,
    remove_denied,
};
use keld_metadata::ClusterImage;
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::{ErrorCode, TopicId, TopicName, Uuid};
use keld_wire::Str;
use keld_wire::messages::describe_topic_partitions_request::TopicRequest;
use keld_wire::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::metadata_response::MetadataResponseTopic;
use keld_wire::messages::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, MetadataRequest,
};
use std::collections::BTreeSet;

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The first version of Metadata whose requests may name topics by id.
const TOPIC_IDS_SINCE: i16 = 12;
/// The value of an authorized-operations field that was not requested.
const NOT_REQUESTED: i32 = i32::MIN;

no_acl_required! { GetTelemetrySubscriptionsRequest, PushTelemetryRequest }
// These precede authentication.
no_acl_required! { ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest }

impl Authorize for MetadataRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let is_all = match self.topics.as_deref() {
            None => true,
            Some(topics) => topics.is_empty() && permissions.version() == 0,
        };
        if !is_all && is_invalid(self, permissions.version()) {
            return Decision::Allow;
        }
        let mut refused = if is_all { Vec::new() } else { remove_denied_topics(self, permissions) };
        let asks_topics = self.include_topic_authorized_operations;
        let asks_cluster = self.include_cluster_authorized_operations;
        if !(is_all || asks_topics || asks_cluster) && refused.is_empty() {
            return Decision::Allow;
        }
        // Setting this flag bypasses the cache of encoded responses.
        self.include_topic_authorized_operations = true;
        // In version 0 an empty list would request all topics.
        let nothing_left = !is_all && self.topics.as_ref().is_some_and(Vec::is_empty);
        let response_filter = permissions.for_response();
        amend!(Metadata, |answer| {
            if nothing_left {
                answer.topics.clear();
            }
            if is_all {
                answer.topics.retain(|topic| describes(&response_filter, topic.name.as_ref()));
            }
            for topic in &mut answer.topics {
                topic.topic_authorized_operations = match &topic.name {
                    Some(name) if asks_topics => {
                        response_filter.operations(ResourceType::Topic, name)
                    }
                    _ => NOT_REQUESTED,
                };
            }
            answer.topics.append(&mut refused);
            if asks_cluster {
                answer.cluster_authorized_operations = response_filter.cluster_operations();
            }
        })
    }
}

fn describes(response_filter: &ResponseFilter, topic: Option<&Str>) -> bool {
    topic.is_some_and(|name| response_filter.describes(name))
}

/// Whether a Metadata request is invalid, so that its handler rejects it regardless of the
/// principal's permissions.
fn is_invalid(request: &MetadataRequest, version: i16) -> bool {
    let mut topics = request.topics.iter().flatten();
    if version < TOPIC_IDS_SINCE {
        return topics.any(|topic| topic.name.is_none() || has_id(topic));
    }
    !topics.clone().any(has_id) && topics.any(|topic| topic.name.is_none())
}

/// Removes the topics that the principal may not describe or auto-create.
fn remove_denied_topics(
    request: &mut MetadataRequest,
    permissions: &Permissions<'_>,
) -> Vec<MetadataResponseTopic> {
    let image = permissions.image();
    let creates = request.allow_auto_topic_creation && permissions.access.creates_topics();
    let topics = request.topics.get_or_insert_default();
    if topics.iter().any(has_id) {
        // If any topic has an id, names are ignored.
        topics.retain(has_id);
        let refused = remove_denied(topics, |topic| {
            let known = image.topic_by_id(TopicId::new(topic.topic_id));
            known.is_none_or(|topic| permissions.has(topic.name.as_str()))
        });
        let ids: BTreeSet<Uuid> = refused.iter().map(|topic| topic.topic_id).collect();
        return ids.into_iter().map(|id| refused_topic(None, id)).collect();
    }
    let mut refused = remove_denied(topics, |topic| permissions.has(name_of(topic)));
    if creates && !permissions.permits_cluster(AclOperation::Create) {
        refused.extend(remove_denied(topics, |topic| {
            let name = name_of(topic);
            is_known(&image, name) || permissions.topic(AclOperation::Create, name)
        }));
    }
    let names: BTreeSet<Str> = refused.into_iter().filter_map(|topic| topic.name).collect();
    let response_filter = permissions.for_response();
    let topics = names.into_iter().map(|name| {
        // Only a principal with DESCRIBE may learn that a topic is internal.
        let is_internal =
            TopicName::new(name.as_str()).is_internal() && response_filter.describes(&name);
        MetadataResponseTopic { is_internal, ..refused_topic(Some(name), Uuid::ZERO) }
    });
    topics.collect()
}

fn name_of(topic: &MetadataRequestTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

fn has_id(topic: &MetadataRequestTopic) -> bool {
    topic.topic_id != Uuid::ZERO
}

fn is_known(image: &ClusterImage, topic: &str) -> bool {
    image.topic_ids.contains_key(topic)
}

fn refused_topic(name: Option<Str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic { error_code: DENIED, name, topic_id, ..MetadataResponseTopic::default() }
}

/// Whether `name` asks if the principal may describe all topics, and it may not. A wildcard ACL
/// does not show that, because another ACL can deny a topic.
fn is_failed_probe(permissions: &Permissions<'_>, name: &str) -> bool {
    if name != TopicName::ACCESS_PROBE {
        return false;
    }
    let response_filter = permissions.for_response();
    !permissions.image().topic_ids.keys().all(|topic| response_filter.describes(topic.as_str()))
}

impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let from = self.cursor.as_ref().map(|cursor| cursor.topic_name.clone());
        let from = from.unwrap_or_default();
        let is_all = self.topics.is_empty();
        let is_invalid = self.cursor.as_ref().is_some_and(|cursor| {
            cursor.partition_index < 0
                || (!is_all && !self.topics.iter().any(|topic| topic.name == from))
        });
        if is_invalid {
            return Decision::Allow;
        }
        let response_filter = permissions.for_response();
        let mut refused = Vec::new();
        if is_all {
            // Paginate over the topics that the principal may describe.
            let image = permissions.image();
            let names = image.topic_ids.keys().filter(|name| name.as_str() >= from.as_str());
            let described = names.filter(|name| response_filter.describes(name.as_str()));
            self.topics = described
                .map(|name| TopicRequest { name: name.as_str().into(), ..TopicRequest::default() })
                .collect();
        } else {
            self.topics.retain(|topic| topic.name >= from);
            let names = remove_denied(&mut self.topics, |topic| {
                permissions.has(&topic.name) && !is_failed_probe(permissions, &topic.name)
            });
            let names: BTreeSet<Str> = names.into_iter().map(|topic| topic.name).collect();
            refused.extend(names.into_iter().map(|name| DescribeTopicPartitionsResponseTopic {
                error_code: DENIED,
                name: Some(name),
                ..DescribeTopicPartitionsResponseTopic::default()
            }));
        }
        if self.topics.is_empty() {
            let response = DescribeTopicPartitionsResponse {
                topics: refused,
                ..DescribeTopicPartitionsResponse::default()
            };
            return Decision::refused(response);
        }
        if !self.topics.iter().any(|topic| topic.name == from) {
            self.cursor = None;
        }
        amend!(DescribeTopicPartitions, |answer| {
            if is_all {
                // Drop topics that were deleted meanwhile.
                answer.topics.retain(|topic| topic.error_code == ErrorCode::NONE);
            }
            for topic in &mut answer.topics {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.topic_authorized_operations =
                    response_filter.operations(ResourceType::Topic, name);
            }
            let next = answer.next_cursor.as_ref().map(|cursor| &cursor.topic_name);
            // Denied topics after the cursor are reported with their own page.
            refused.retain(|topic| next.is_none_or(|next| topic.name.as_ref() < Some(next)));
            answer.topics.append(&mut refused);
        })
    }
}

impl Authorize for DescribeClusterRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        // Describing the controllers requires ALTER on the cluster.
        if permissions.context.is_controller_listener && !permissions.cluster(AclOperation::Alter) {
            let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            let response = DescribeClusterResponse {
                error_code,
                error_message: error_text(error_code),
                ..DescribeClusterResponse::default()
            };
            return Decision::refused(response);
        }
        if !self.include_cluster_authorized_operations {
            return Decision::Allow;
        }
        let response_filter = permissions.for_response();
        amend!(DescribeCluster, |answer| {
            if answer.error_code == ErrorCode::NONE {
                answer.cluster_authorized_operations = response_filter.cluster_operations();
            }
        })
    }
}
