//! Consumer groups, their consumers and their assignments.

use std::collections::BTreeMap;

use axum::response::Response;
use futures_util::future::join_all;
use keld_client::{GroupDescription, GroupMember};
use keld_types::{ErrorCode, GroupId, TopicPartition};
use serde::Serialize;

use super::partitions::PartitionId;
use super::response_envelope::{Link, Location, Resource};
use crate::error::{RestError, Result};
use crate::request::{Request, ok};

/// The most groups that a list describes at the same time.
const DESCRIPTIONS_IN_FLIGHT_MAX: usize = 32;

#[derive(Serialize)]
struct Group {
    consumer_group_id: String,
    state: String,
    #[serde(rename = "type")]
    group_type: String,
    /// The details of the consumer group. Absent for a listed group that cannot be described as a
    /// consumer group.
    #[serde(flatten)]
    details: Option<GroupDetails>,
    consumers: Link,
    lag_summary: Link,
}

#[derive(Serialize)]
struct GroupDetails {
    is_simple: bool,
    partition_assignor: String,
    /// Whether the group has members of both the classic and the KIP-848 protocol. `None` for
    /// KIP-848 groups, because the admin client does not report each member's protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_mixed_consumer_group: Option<bool>,
    coordinator: Link,
}

#[derive(Serialize)]
struct Consumer<'a> {
    consumer_group_id: &'a str,
    consumer_id: &'a str,
    instance_id: Option<&'a str>,
    client_id: &'a str,
    assignments: Link,
}

#[derive(Serialize)]
struct Assignment<'a> {
    consumer_group_id: &'a str,
    consumer_id: &'a str,
    #[serde(flatten)]
    id: PartitionId,
    partition: Link,
    lag: Link,
}

/// Describes the consumer group that the request's URL path names.
pub(super) async fn describe(request: &Request) -> Result<GroupDescription> {
    let id = GroupId::new(request.param("group"));
    let group = request.admin().describe_groups(std::slice::from_ref(&id)).await?.remove(&id);
    Ok(group.ok_or_else(RestError::group_not_found)??)
}

/// Returns the URL of `member` within the group that the request's path names.
pub(super) fn consumer_location<'a>(request: &'a Request, member: &GroupMember) -> Location<'a> {
    Location::group(request, request.param("group")).child(
        "consumers",
        "consumer",
        &member.member_id,
    )
}

/// Returns the URL of the lag of partition `id` for the group that the request's path names.
pub(super) fn lag_location<'a>(request: &'a Request, id: &TopicPartition) -> Location<'a> {
    let topic = Location::group(request, request.param("group")).child("lags", "lag", &id.topic);
    topic.child("partitions", "partition", id.partition)
}

fn group_resource<'a>(
    request: &'a Request,
    id: &GroupId,
    (state, group_type): (&str, &str),
    description: Option<&GroupDescription>,
) -> Resource<'a, Group> {
    let location = Location::group(request, id.as_str());
    let details = description.map(|group| GroupDetails {
        is_simple: group.protocol_type.is_empty(),
        partition_assignor: group.protocol.clone(),
        is_mixed_consumer_group: group.epochs.is_none().then_some(false),
        coordinator: Location::broker(request, group.coordinator).link(),
    });
    let group = Group {
        consumer_group_id: id.as_str().to_owned(),
        state: state.to_uppercase(),
        group_type: group_type.to_owned(),
        details,
        consumers: location.path("consumers").link(),
        lag_summary: location.path("lag-summary").link(),
    };
    location.resource("KafkaConsumerGroup", group)
}

fn consumer_resource<'a>(
    request: &'a Request,
    member: &'a GroupMember,
) -> Resource<'a, Consumer<'a>> {
    let location = consumer_location(request, member);
    let consumer = Consumer {
        consumer_group_id: request.param("group"),
        consumer_id: &member.member_id,
        instance_id: member.instance_id.as_deref(),
        client_id: &member.client_id,
        assignments: location.path("assignments").link(),
    };
    location.resource("KafkaConsumer", consumer)
}

fn assignment_resource<'a>(
    request: &'a Request,
    member: &'a GroupMember,
    id: &TopicPartition,
) -> Resource<'a, Assignment<'a>> {
    let assignment = Assignment {
        consumer_group_id: request.param("group"),
        consumer_id: &member.member_id,
        id: id.into(),
        partition: Location::partition(request, id).link(),
        lag: lag_location(request, id).link(),
    };
    let topic = consumer_location(request, member).child("assignments", "assignment", &id.topic);
    topic
        .child("partitions", "partition", id.partition)
        .resource("KafkaConsumerAssignment", assignment)
}

/// Describes the group member that the request's URL path names.
async fn describe_member(request: &Request) -> Result<GroupMember> {
    let (group, id) = (describe(request).await?, request.param("consumer"));
    let member = group.members.into_iter().find(|member| member.member_id == id);
    member.ok_or_else(|| {
        RestError::not_found(404, format!("consumer {id} is not a member of group {}", group.group))
    })
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let admin = request.admin();
    let listed = admin.list_groups(&[], &[]).await?;

    // DESCRIBE on the cluster also lists the groups that the user may not describe.
    let mut described = BTreeMap::new();
    for batch in listed.chunks(DESCRIPTIONS_IN_FLIGHT_MAX) {
        let mut calls = Vec::new();
        for group in batch {
            calls.push(admin.describe_groups(std::slice::from_ref(&group.group)));
        }
        for result in join_all(calls).await {
            match result {
                Ok(found) => described.extend(found),
                Err(error) if error.code() == Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    let groups = listed.iter().map(|group| {
        let description = described.get(&group.group).and_then(|result| result.as_ref().ok());
        group_resource(request, &group.group, (&group.state, &group.group_type), description)
    });
    ok(Location::cluster(request).path("consumer-groups").list("KafkaConsumerGroup", groups))
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    let group = describe(request).await?;
    let group_type = if group.epochs.is_some() { "consumer" } else { "classic" };
    ok(group_resource(request, &group.group, (&group.state, group_type), Some(&group)))
}

pub(crate) async fn consumers(request: &Request) -> Result<Response> {
    let group = describe(request).await?;
    let consumers = group.members.iter().map(|member| consumer_resource(request, member));
    let location = Location::group(request, group.group.as_str()).path("consumers");
    ok(location.list("KafkaConsumer", consumers))
}

pub(crate) async fn consumer(request: &Request) -> Result<Response> {
    ok(consumer_resource(request, &describe_member(request).await?))
}

pub(crate) async fn assignments(request: &Request) -> Result<Response> {
    let member = describe_member(request).await?;
    let assignments = member.assignment.iter().map(|id| assignment_resource(request, &member, id));
    let location = consumer_location(request, &member).path("assignments");
    ok(location.list("KafkaConsumerAssignment", assignments))
}

pub(crate) async fn assignment(request: &Request) -> Result<Response> {
    let (member, id) = (describe_member(request).await?, request.partition()?);
    if !member.assignment.contains(&id) {
        let message = format!("{id} is not assigned to consumer {}", member.member_id);
        return Err(RestError::not_found(404, message));
    }
    ok(assignment_resource(request, &member, &id))
}
