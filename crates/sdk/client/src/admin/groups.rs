//! Admin calls for consumer groups and their committed offsets.

use super::{Admin, ApiResult, by_topic, check, text};
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use keld_types::{
    BrokerId, ErrorCode, GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use keld_wire::messages::consumer_group_describe_response;
use keld_wire::messages::describe_groups_response::DescribedGroupMember;
use keld_wire::messages::leave_group_request::MemberIdentity;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use keld_wire::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, LeaveGroupRequest,
    ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use keld_wire::{ApiKey, Message, Str};
use std::collections::BTreeMap;

/// A group, as returned by [`Admin::list_groups`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupListing {
    /// The group ID.
    pub group: GroupId,
    /// The group's protocol type, such as `consumer` or `connect`. Empty for groups that only
    /// commit offsets.
    pub protocol_type: String,
    /// The group state, such as `Stable`. Empty from older brokers.
    pub state: String,
    /// The group type: `classic`, `consumer`, `share` or `streams`. Empty from older brokers.
    pub group_type: String,
}

/// A group with its members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDescription {
    /// The group ID.
    pub group: GroupId,
    /// The group state, such as `Stable`.
    pub state: String,
    /// The protocol type: `consumer` for consumer groups.
    pub protocol_type: String,
    /// The name of the partition assignor that the group uses.
    pub protocol: String,
    /// The group coordinator.
    pub coordinator: BrokerId,
    /// The group epoch and the assignment epoch. `None` for classic groups.
    pub epochs: Option<(i32, i32)>,
    /// The group's members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMember {
    /// The member ID.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host that the member connects from.
    pub host: String,
    /// The assigned partitions, if the member is a consumer.
    pub assignment: Vec<TopicPartition>,
    /// The member's epoch, and the partitions that the coordinator wants it to own (its target
    /// assignment). `None` for classic groups.
    pub target: Option<(i32, Vec<TopicPartition>)>,
    /// The member's assignment as encoded in the classic group protocol. Empty for other group
    /// types.
    pub assignment_bytes: Bytes,
    /// Whether the group's rebalance is waiting for this member. For a classic group, this is known
    /// only if the broker reports it.
    pub is_awaited: bool,
}

/// A committed offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupOffset {
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record, or −1.
    pub leader_epoch: LeaderEpoch,
    /// The application's metadata stored with the offset.
    pub metadata: String,
}

impl GroupOffset {
    /// An offset without a leader epoch.
    pub fn new(offset: Offset, metadata: impl Into<String>) -> Self {
        Self { offset, leader_epoch: LeaderEpoch::NONE, metadata: metadata.into() }
    }
}

/// The last version of OffsetFetch and OffsetCommit that names topics; later ones use ids.
pub(crate) const OFFSETS_BY_NAME_VERSION: i16 = 9;

/// The number of groups that one call describes at once.
const CONCURRENT_GROUPS_MAX: usize = 64;

impl Admin {
    /// Lists the groups on all brokers, filtered by state and type. An empty filter matches all.
    pub async fn list_groups(
        &self,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<GroupListing>, ClientError> {
        self.list_groups_boxed(states, types).await
    }

    fn list_groups_boxed<'a>(
        &'a self,
        states: &'a [String],
        types: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<GroupListing>, ClientError>> {
        Box::pin(async move {
            let request = ListGroupsRequest {
                states_filter: states.iter().map(Str::from).collect(),
                types_filter: types.iter().map(Str::from).collect(),
                ..ListGroupsRequest::default()
            };
            let responses = self.client.call_every_broker(request, i16::MAX, |broker, response| {
                check(&format!("listing the groups of broker {broker}"), response.error_code, None)
            });

            let mut groups = BTreeMap::new();
            for response in responses.await?.into_values() {
                for group in &response.groups {
                    let listing = GroupListing {
                        group: GroupId::new(group.group_id.as_str()),
                        protocol_type: group.protocol_type.to_string(),
                        state: group.group_state.to_string(),
                        group_type: group.group_type.to_string(),
                    };
                    groups.insert(listing.group.clone(), listing);
                }
            }
            Ok(groups.into_values().collect())
        })
    }

    /// Describes consumer groups of the classic or the KIP-848 protocol.
    pub async fn describe_groups(
        &self,
        groups: &[GroupId],
    ) -> Result<BTreeMap<GroupId, ApiResult<GroupDescription>>, ClientError> {
        let mut described = BTreeMap::new();
        for some in groups.chunks(CONCURRENT_GROUPS_MAX) {
            let mut calls = Vec::new();
            for group in some {
                calls.push(self.describe_group(group));
            }
            let descriptions = join_all(calls).await;
            for (group, description) in some.iter().zip(descriptions) {
                described.insert(group.clone(), description?);
            }
        }
        Ok(described)
    }

    fn describe_group<'a>(
        &'a self,
        group: &'a GroupId,
    ) -> BoxFuture<'a, Result<ApiResult<GroupDescription>, ClientError>> {
        Box::pin(async move {
            match self.describe_consumer_group(group).await? {
                Some(description) => Ok(description),
                None => self.describe_classic_group(group).await,
            }
        })
    }

    /// Describes a group that uses the KIP-848 consumer protocol. Returns `None` for other groups,
    /// or if the broker does not support ConsumerGroupDescribe.
    fn describe_consumer_group<'a>(
        &'a self,
        group: &'a GroupId,
    ) -> BoxFuture<'a, Result<Option<ApiResult<GroupDescription>>, ClientError>> {
        Box::pin(async move {
            let request = ConsumerGroupDescribeRequest {
                group_ids: vec![Str::from(group.as_str())],
                ..ConsumerGroupDescribeRequest::default()
            };
            let version = ConsumerGroupDescribeRequest::LATEST_STABLE_VERSION;
            let response = self
                .at_coordinator(group, request, version, |response| {
                    response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
                })
                .await;
            let response = match response {
                Err(ClientError::Unsupported { .. }) => return Ok(None),
                response => response?,
            };
            let is_other = |code| {
                matches!(code, ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION)
            };
            let found = response.groups.into_iter().next();
            let Some(found) = found.filter(|found| !is_other(found.error_code)) else {
                return Ok(None);
            };
            let coordinator = self.client.coordinator(group).await?;
            let message = text(found.error_message.as_ref());
            let checked = ApiError::check(found.error_code, message.as_deref());
            Ok(Some(checked.map(|()| {
                GroupDescription {
                    group: group.clone(),
                    state: found.group_state.to_string(),
                    protocol_type: "consumer".to_owned(),
                    protocol: found.assignor_name.to_string(),
                    coordinator,
                    epochs: Some((found.group_epoch, found.assignment_epoch)),
                    members: found
                        .members
                        .iter()
                        .map(|member| consumer_group_member(member, found.assignment_epoch))
                        .collect(),
                }
            })))
        })
    }

    fn describe_classic_group<'a>(
        &'a self,
        group: &'a GroupId,
    ) -> BoxFuture<'a, Result<ApiResult<GroupDescription>, ClientError>> {
        Box::pin(async move {
            let request = DescribeGroupsRequest {
                groups: vec![Str::from(group.as_str())],
                ..DescribeGroupsRequest::default()
            };
            let version = DescribeGroupsRequest::LATEST_STABLE_VERSION;
            let response = self
                .at_coordinator(group, request, version, |response| {
                    response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
                })
                .await?;
            let coordinator = self.client.coordinator(group).await?;
            let found = response.groups.into_iter().next().unwrap_or_default();
            let message = text(found.error_message.as_ref());
            let checked = ApiError::check(found.error_code, message.as_deref());
            Ok(checked.map(|()| GroupDescription {
                group: group.clone(),
                state: found.group_state.to_string(),
                protocol_type: found.protocol_type.to_string(),
                protocol: found.protocol_data.to_string(),
                coordinator,
                epochs: None,
                members: found.members.iter().map(classic_group_member).collect(),
            }))
        })
    }

    /// Deletes groups without members, with their offsets.
    pub async fn delete_groups(
        &self,
        groups: &[GroupId],
    ) -> Result<BTreeMap<GroupId, ApiResult<()>>, ClientError> {
        let mut deleted = BTreeMap::new();
        for group in groups {
            let request = DeleteGroupsRequest {
                groups_names: vec![Str::from(group.as_str())],
                ..DeleteGroupsRequest::default()
            };
            let version = DeleteGroupsRequest::LATEST_STABLE_VERSION;
            let response = self
                .at_coordinator(group, request, version, |response| {
                    response.results.first().map_or(ErrorCode::NONE, |result| result.error_code)
                })
                .await?;
            if let Some(result) = response.results.first() {
                deleted.insert(group.clone(), ApiError::check(result.error_code, None));
            }
        }
        Ok(deleted)
    }

    /// Returns a group's committed offsets for `partitions` (all if `None`). Partitions without an
    /// offset are omitted.
    pub async fn list_group_offsets(
        &self,
        group: &GroupId,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<GroupOffset>>, ClientError> {
        fetch_offsets(self, group, partitions, false).await
    }

    /// Commits offsets for a group that has no members.
    pub async fn alter_group_offsets(
        &self,
        group: &GroupId,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        self.alter_group_offsets_boxed(group, offsets).await
    }

    fn alter_group_offsets_boxed<'a>(
        &'a self,
        group: &'a GroupId,
        offsets: &'a BTreeMap<TopicPartition, GroupOffset>,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError>> {
        Box::pin(async move {
            let request = commit_request(group, offsets);
            let response = self
                .at_coordinator(group, request, OFFSETS_BY_NAME_VERSION, |response| {
                    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                    partitions.next().map_or(ErrorCode::NONE, |partition| partition.error_code)
                })
                .await?;
            let mut committed = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let name = TopicName::new(topic.name.as_str());
                    let index = PartitionIndex::new(partition.partition_index);
                    let result = ApiError::check(partition.error_code, None);
                    committed.insert(TopicPartition::new(name, index), result);
                }
            }
            Ok(committed)
        })
    }

    /// Deletes committed offsets of topics that the group is not subscribed to.
    pub async fn delete_group_offsets(
        &self,
        group: &GroupId,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        let request = OffsetDeleteRequest {
            group_id: Str::from(group.as_str()),
            topics: by_topic(partitions)
                .into_iter()
                .map(|(name, partitions)| OffsetDeleteRequestTopic {
                    name: Str::from(name),
                    partitions: partitions
                        .into_iter()
                        .map(|partition_index| OffsetDeleteRequestPartition {
                            partition_index,
                            ..OffsetDeleteRequestPartition::default()
                        })
                        .collect(),
                    ..OffsetDeleteRequestTopic::default()
                })
                .collect(),
            ..OffsetDeleteRequest::default()
        };
        let version = OffsetDeleteRequest::LATEST_STABLE_VERSION;
        let response =
            self.at_coordinator(group, request, version, |response| response.error_code).await?;
        check(&format!("deleting offsets of group {group}"), response.error_code, None)?;
        let mut deleted = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let name = TopicName::new(topic.name.as_str());
                let index = PartitionIndex::new(partition.partition_index);
                let result = ApiError::check(partition.error_code, None);
                deleted.insert(TopicPartition::new(name, index), result);
            }
        }
        Ok(deleted)
    }

    /// Removes members from a group. Each is given as a member ID and, if static, an instance ID.
    pub async fn remove_group_members(
        &self,
        group: &GroupId,
        members: &[(String, Option<String>)],
        reason: Option<&str>,
    ) -> Result<Vec<(String, ApiResult<()>)>, ClientError> {
        let request = LeaveGroupRequest {
            group_id: Str::from(group.as_str()),
            members: members
                .iter()
                .map(|(member_id, instance_id)| MemberIdentity {
                    member_id: Str::from(member_id),
                    group_instance_id: instance_id.as_ref().map(Str::from),
                    reason: reason.map(Str::from),
                    ..MemberIdentity::default()
                })
                .collect(),
            ..LeaveGroupRequest::default()
        };
        let version = LeaveGroupRequest::LATEST_STABLE_VERSION;
        let response =
            self.at_coordinator(group, request, version, |response| response.error_code).await?;
        check(&format!("removing members of group {group}"), response.error_code, None)?;
        Ok(response
            .members
            .iter()
            .map(|member| (member.member_id.to_string(), ApiError::check(member.error_code, None)))
            .collect())
    }

    /// Returns the ID of the group's coordinator.
    pub async fn group_coordinator(&self, group: &GroupId) -> Result<BrokerId, ClientError> {
        self.client.retrying("FindCoordinator", || self.client.coordinator(group)).await
    }

    /// Sends a request to a group's coordinator, retrying while it has moved, is unavailable or is
    /// loading.
    pub(super) async fn at_coordinator<R: keld_wire::Rpc + Clone>(
        &self,
        group: &GroupId,
        request: R,
        version_max: i16,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ClientError> {
        let timeout = self.client.config().request_timeout;
        self.client
            .retrying(R::NAME, || async {
                let response = self
                    .client
                    .call_coordinator(group, request.clone(), version_max, timeout)
                    .await?;
                let code = code(&response);
                if is_coordinator_error(code) {
                    self.client.check_coordinator(group, code);
                    check(&format!("{} of group {group}", R::NAME), code, None)?;
                }
                Ok(response)
            })
            .await
    }
}

fn consumer_group_member(
    member: &consumer_group_describe_response::Member,
    assignment_epoch: i32,
) -> GroupMember {
    let partitions = |assignment: &consumer_group_describe_response::Assignment| {
        let topics = assignment.topic_partitions.iter().flat_map(|topic| {
            let name = TopicName::new(topic.topic_name.as_str());
            let partitions = topic.partitions.iter().copied().map(PartitionIndex::new);
            partitions.map(move |partition| TopicPartition::new(name.clone(), partition))
        });
        topics.collect()
    };
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: text(member.instance_id.as_ref()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: partitions(&member.assignment),
        target: Some((member.member_epoch, partitions(&member.target_assignment))),
        assignment_bytes: Bytes::new(),
        // The member has not yet revoked the partitions that move to others.
        is_awaited: member.member_epoch < assignment_epoch,
    }
}

fn classic_group_member(member: &DescribedGroupMember) -> GroupMember {
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: text(member.group_instance_id.as_ref()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: crate::assignor::read_assignment(&member.member_assignment).unwrap_or_default(),
        target: None,
        assignment_bytes: member.member_assignment.clone(),
        is_awaited: member.is_awaited(),
    }
}

/// Whether `code` means that the coordinator has moved, is unavailable or is still loading.
pub(crate) fn is_coordinator_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
    )
}

/// Builds an OffsetCommit request for a group, leaving the member ID and generation unset.
pub(crate) fn commit_request(
    group: &GroupId,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> OffsetCommitRequest {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, offset) in offsets {
        topics.entry(partition.topic.as_str()).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition.get(),
            committed_offset: offset.offset.get(),
            committed_leader_epoch: offset.leader_epoch.get(),
            committed_metadata: Some(Str::from(&offset.metadata)),
            ..OffsetCommitRequestPartition::default()
        });
    }
    OffsetCommitRequest {
        group_id: Str::from(group.as_str()),
        topics: topics
            .into_iter()
            .map(|(name, partitions)| OffsetCommitRequestTopic {
                name: Str::from(name),
                partitions,
                ..OffsetCommitRequestTopic::default()
            })
            .collect(),
        ..OffsetCommitRequest::default()
    }
}

/// Fetches a group's committed offsets. If `stable` is set and an open transaction has pending
/// offset commits for the group, waits until that transaction ends.
pub(crate) fn fetch_offsets<'a>(
    admin: &'a Admin,
    group: &'a GroupId,
    partitions: Option<&'a [TopicPartition]>,
    stable: bool,
) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, ApiResult<GroupOffset>>, ClientError>> {
    Box::pin(async move {
        let client = &admin.client;
        let timeout = client.config().request_timeout;
        let topics = partitions.map(by_topic);
        let old = OffsetFetchRequest {
            group_id: Str::from(group.as_str()),
            topics: topics.as_ref().map(|topics| {
                topics
                    .iter()
                    .map(|(name, partitions)| OffsetFetchRequestTopic {
                        name: Str::from(*name),
                        partition_indexes: partitions.clone(),
                        ..OffsetFetchRequestTopic::default()
                    })
                    .collect()
            }),
            ..OffsetFetchRequest::default()
        };
        let new = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: Str::from(group.as_str()),
                topics: topics.map(|topics| {
                    topics
                        .into_iter()
                        .map(|(name, partition_indexes)| OffsetFetchRequestTopics {
                            name: Str::from(name),
                            partition_indexes,
                            ..OffsetFetchRequestTopics::default()
                        })
                        .collect()
                }),
                ..OffsetFetchRequestGroup::default()
            }],
            require_stable: stable,
            ..OffsetFetchRequest::default()
        };
        client
            .retrying("OffsetFetch", || async {
                let is_old =
                    !client.coordinator_versions(group, ApiKey::OffsetFetch).await?.contains(8);
                let (request, version_max) =
                    if is_old { (old.clone(), 7) } else { (new.clone(), OFFSETS_BY_NAME_VERSION) };
                let response = client.call_coordinator(group, request, version_max, timeout).await?;
                let mut offsets = BTreeMap::new();
                let mut add =
                    |topic: &Str, index: i32, offset: i64, epoch: i32, metadata: Option<&Str>, code| {
                        let partition = TopicPartition::new(
                            TopicName::new(topic.as_str()),
                            PartitionIndex::new(index),
                        );
                        let result = ApiError::check(code, None).map(|()| GroupOffset {
                            offset: Offset::new(offset),
                            leader_epoch: LeaderEpoch::new(epoch),
                            metadata: metadata.map(Str::to_string).unwrap_or_default(),
                        });
                        // Offset −1 means that nothing is committed.
                        if offset >= 0 || result.is_err() {
                            offsets.insert(partition, result);
                        }
                    };
                let mut code = response.error_code;
                for topic in &response.topics {
                    for p in &topic.partitions {
                        let metadata = p.metadata.as_ref();
                        add(
                            &topic.name,
                            p.partition_index,
                            p.committed_offset,
                            p.committed_leader_epoch,
                            metadata,
                            p.error_code,
                        );
                    }
                }
                for found in &response.groups {
                    code = found.error_code;
                    for topic in &found.topics {
                        for p in &topic.partitions {
                            let metadata = p.metadata.as_ref();
                            add(
                                &topic.name,
                                p.partition_index,
                                p.committed_offset,
                                p.committed_leader_epoch,
                                metadata,
                                p.error_code,
                            );
                        }
                    }
                }
                client.check_coordinator(group, code);
                check(&format!("fetching offsets of group {group}"), code, None)?;
                if let Some(Err(error)) = offsets.values().find(
                    |result| matches!(result, Err(e) if e.code == ErrorCode::UNSTABLE_OFFSET_COMMIT),
                ) {
                    let what = format!("fetching offsets of group {group}");
                    return Err(ClientError::Api { what, error: error.clone() });
                }
                Ok(offsets)
            })
            .await
    })
}
