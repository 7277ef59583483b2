//! Authorization of APIs that describe the cluster and its topics.

use super::{Guard, May, Might, Verdict, amend, open, take_out, words};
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

const REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The first version of Metadata whose requests may name topics by id.
const TOPIC_IDS_SINCE: i16 = 12;
/// The value of an authorized-operations field that was not requested.
const NOT_ASKED: i32 = i32::MIN;

open! { GetTelemetrySubscriptionsRequest, PushTelemetryRequest }
// These precede authentication.
open! { ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest }

impl Guard for MetadataRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let is_all = match self.topics.as_deref() {
            None => true,
            Some(topics) => topics.is_empty() && may.version() == 0,
        };
        if !is_all && is_wrong(self, may.version()) {
            return Verdict::Whole;
        }
        let mut refused = if is_all { Vec::new() } else { take_refused(self, may) };
        let asks_topics = self.include_topic_authorized_operations;
        let asks_cluster = self.include_cluster_authorized_operations;
        if !(is_all || asks_topics || asks_cluster) && refused.is_empty() {
            return Verdict::Whole;
        }
        // Setting this flag bypasses the cache of encoded responses.
        self.include_topic_authorized_operations = true;
        // In version 0 an empty list would request all topics.
        let nothing_left = !is_all && self.topics.as_ref().is_some_and(Vec::is_empty);
        let might = may.later();
        amend!(Metadata, |answer| {
            if nothing_left {
                answer.topics.clear();
            }
            if is_all {
                answer.topics.retain(|topic| describes(&might, topic.name.as_ref()));
            }
            for topic in &mut answer.topics {
                topic.topic_authorized_operations = match &topic.name {
                    Some(name) if asks_topics => might.operations(ResourceType::Topic, name),
                    _ => NOT_ASKED,
                };
            }
            answer.topics.append(&mut refused);
            if asks_cluster {
                answer.cluster_authorized_operations = might.cluster_operations();
            }
        })
    }
}

fn describes(might: &Might, topic: Option<&Str>) -> bool {
    topic.is_some_and(|name| might.describes(name))
}

/// Whether the handler rejects this Metadata request for any principal.
fn is_wrong(request: &MetadataRequest, version: i16) -> bool {
    let mut topics = request.topics.iter().flatten();
    if version < TOPIC_IDS_SINCE {
        return topics.any(|topic| topic.name.is_none() || has_id(topic));
    }
    !topics.clone().any(has_id) && topics.any(|topic| topic.name.is_none())
}

/// Removes the topics that the principal may not describe or auto-create.
fn take_refused(request: &mut MetadataRequest, may: &May<'_>) -> Vec<MetadataResponseTopic> {
    let image = may.image();
    let creates = request.allow_auto_topic_creation && may.access.creates_topics();
    let topics = request.topics.get_or_insert_default();
    if topics.iter().any(has_id) {
        // If any topic has an id, names are ignored.
        topics.retain(has_id);
        let refused = take_out(topics, |topic| {
            let known = image.topic_by_id(TopicId::new(topic.topic_id));
            known.is_none_or(|topic| may.has(topic.name.as_str()))
        });
        let ids: BTreeSet<Uuid> = refused.iter().map(|topic| topic.topic_id).collect();
        return ids.into_iter().map(|id| refused_topic(None, id)).collect();
    }
    let mut refused = take_out(topics, |topic| may.has(name_of(topic)));
    if creates && !may.might_to_cluster(AclOperation::Create) {
        refused.extend(take_out(topics, |topic| {
            let name = name_of(topic);
            is_known(&image, name) || may.topic(AclOperation::Create, name)
        }));
    }
    let names: BTreeSet<Str> = refused.into_iter().filter_map(|topic| topic.name).collect();
    let might = may.later();
    let topics = names.into_iter().map(|name| {
        // Only a principal with DESCRIBE may learn that a topic is internal.
        let is_internal = TopicName::new(name.as_str()).is_internal() && might.describes(&name);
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
    MetadataResponseTopic {
        error_code: REFUSED,
        name,
        topic_id,
        ..MetadataResponseTopic::default()
    }
}

impl Guard for DescribeTopicPartitionsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let from = self.cursor.as_ref().map(|cursor| cursor.topic_name.clone());
        let from = from.unwrap_or_default();
        let is_all = self.topics.is_empty();
        let is_wrong = self.cursor.as_ref().is_some_and(|cursor| {
            cursor.partition_index < 0
                || (!is_all && !self.topics.iter().any(|topic| topic.name == from))
        });
        if is_wrong {
            return Verdict::Whole;
        }
        let might = may.later();
        let mut refused = Vec::new();
        if is_all {
            // Paginate over the topics that the principal may describe.
            let image = may.image();
            let names = image.topic_ids.keys().filter(|name| name.as_str() >= from.as_str());
            let described = names.filter(|name| might.describes(name.as_str()));
            self.topics = described
                .map(|name| TopicRequest { name: name.as_str().into(), ..TopicRequest::default() })
                .collect();
        } else {
            self.topics.retain(|topic| topic.name >= from);
            let names = take_out(&mut self.topics, |topic| may.has(&topic.name));
            let names: BTreeSet<Str> = names.into_iter().map(|topic| topic.name).collect();
            refused.extend(names.into_iter().map(|name| DescribeTopicPartitionsResponseTopic {
                error_code: REFUSED,
                name: Some(name),
                ..DescribeTopicPartitionsResponseTopic::default()
            }));
        }
        if self.topics.is_empty() {
            let response = DescribeTopicPartitionsResponse {
                topics: refused,
                ..DescribeTopicPartitionsResponse::default()
            };
            return Verdict::refused(response);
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
                topic.topic_authorized_operations = might.operations(ResourceType::Topic, name);
            }
            let next = answer.next_cursor.as_ref().map(|cursor| &cursor.topic_name);
            // Denied topics after the cursor are reported with their own page.
            refused.retain(|topic| next.is_none_or(|next| topic.name.as_ref() < Some(next)));
            answer.topics.append(&mut refused);
        })
    }
}

impl Guard for DescribeClusterRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        // Describing the controllers requires ALTER on the cluster.
        if may.context.is_controller_listener && !may.cluster(AclOperation::Alter) {
            let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            let response = DescribeClusterResponse {
                error_code,
                error_message: words(error_code),
                ..DescribeClusterResponse::default()
            };
            return Verdict::refused(response);
        }
        if !self.include_cluster_authorized_operations {
            return Verdict::Whole;
        }
        let might = may.later();
        amend!(DescribeCluster, |answer| {
            if answer.error_code == ErrorCode::NONE {
                answer.cluster_authorized_operations = might.cluster_operations();
            }
        })
    }
}
