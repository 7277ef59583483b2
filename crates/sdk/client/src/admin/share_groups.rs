//! Admin calls for share groups and their offsets.

use super::{Admin, ApiResult, GroupDescription, GroupMember, by_topic, check, text};
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use keld_types::{ErrorCode, GroupId, Offset, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use keld_wire::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::share_group_describe_response;
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};
use keld_wire::{ApiKey, Message, Str};
use std::collections::BTreeMap;

/// A share group's progress in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareGroupOffset {
    /// The share-partition start offset: all earlier records are acknowledged or archived.
    pub start_offset: Offset,
    /// The partition's leader epoch, as recorded in the share group's persisted state.
    pub leader_epoch: i32,
    /// The number of records in the partition that the share group has yet to finish processing, if
    /// the broker reports it.
    pub lag: Option<i64>,
}

/// A share group's offset in each partition, or the partition's error.
type OffsetsByPartition = BTreeMap<TopicPartition, ApiResult<Option<ShareGroupOffset>>>;

impl Admin {
    /// Describes share groups.
    pub async fn describe_share_groups(
        &self,
        groups: &[GroupId],
    ) -> Result<BTreeMap<GroupId, ApiResult<GroupDescription>>, ClientError> {
        self.describe_share_groups_boxed(groups).await
    }

    fn describe_share_groups_boxed<'a>(
        &'a self,
        groups: &'a [GroupId],
    ) -> BoxFuture<'a, Result<BTreeMap<GroupId, ApiResult<GroupDescription>>, ClientError>> {
        Box::pin(async move {
            let mut described = BTreeMap::new();
            for group in groups {
                let request = ShareGroupDescribeRequest {
                    group_ids: vec![Str::from(group.as_str())],
                    ..ShareGroupDescribeRequest::default()
                };
                let version = ShareGroupDescribeRequest::LATEST_STABLE_VERSION;
                let response = self
                    .at_coordinator(group, request, version, |response| {
                        response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
                    })
                    .await?;
                let coordinator = self.client.coordinator(group).await?;
                let found = response.groups.into_iter().next().unwrap_or_default();
                let message = text(found.error_message.as_ref());
                let checked = ApiError::check(found.error_code, message.as_deref());
                let description = checked.map(|()| GroupDescription {
                    group: group.clone(),
                    state: found.group_state.to_string(),
                    protocol_type: "share".to_owned(),
                    protocol: found.assignor_name.to_string(),
                    coordinator,
                    epochs: Some((found.group_epoch, found.assignment_epoch)),
                    members: found.members.iter().map(share_group_member).collect(),
                });
                described.insert(group.clone(), description);
            }
            Ok(described)
        })
    }

    /// Returns a share group's progress in `partitions`, or in all that it has consumed if `None`.
    /// A partition's value is `None` if the group has not started it.
    pub async fn list_share_group_offsets(
        &self,
        group: &GroupId,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<Option<ShareGroupOffset>>>, ClientError> {
        self.list_share_group_offsets_boxed(group, partitions).await
    }

    fn list_share_group_offsets_boxed<'a>(
        &'a self,
        group: &'a GroupId,
        partitions: Option<&'a [TopicPartition]>,
    ) -> BoxFuture<'a, Result<OffsetsByPartition, ClientError>> {
        Box::pin(async move {
            let topics = partitions.map(|partitions| {
                let topics = by_topic(partitions).into_iter();
                let topics =
                    topics.map(|(name, partitions)| DescribeShareGroupOffsetsRequestTopic {
                        topic_name: Str::from(name),
                        partitions,
                        ..DescribeShareGroupOffsetsRequestTopic::default()
                    });
                topics.collect()
            });
            let request = DescribeShareGroupOffsetsRequest {
                groups: vec![DescribeShareGroupOffsetsRequestGroup {
                    group_id: Str::from(group.as_str()),
                    topics,
                    ..DescribeShareGroupOffsetsRequestGroup::default()
                }],
                ..DescribeShareGroupOffsetsRequest::default()
            };
            let version = DescribeShareGroupOffsetsRequest::LATEST_STABLE_VERSION;
            let what = format!("listing offsets of share group {group}");

            // The coordinator asks the share coordinators and the partitions' leaders.
            let admin = Self::new(self.client.pool_for(ApiKey::DescribeShareGroupOffsets));
            let call = admin.at_coordinator(group, request, version, |response| {
                response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
            });
            let response = tokio::select! {
                biased;
                response = call => response?,
                error = self.client.watch_all_brokers(&what) => return Err(error),
            };

            let found = response.groups.into_iter().next().unwrap_or_default();
            check(&what, found.error_code, found.error_message.as_ref())?;
            let mut offsets = BTreeMap::new();
            for topic in found.topics {
                for it in topic.partitions {
                    let message = text(it.error_message.as_ref());
                    let checked = ApiError::check(it.error_code, message.as_deref());
                    let offset = checked.map(|()| {
                        (it.start_offset >= 0).then(|| ShareGroupOffset {
                            start_offset: Offset::new(it.start_offset),
                            leader_epoch: it.leader_epoch,
                            lag: Some(it.lag).filter(|lag| *lag >= 0),
                        })
                    });
                    offsets.insert(partition(&topic.topic_name, it.partition_index), offset);
                }
            }
            Ok(offsets)
        })
    }

    /// Resets the start offsets of a share group that has no members.
    pub async fn alter_share_group_offsets(
        &self,
        group: &GroupId,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        self.alter_share_group_offsets_boxed(group, offsets).await
    }

    fn alter_share_group_offsets_boxed<'a>(
        &'a self,
        group: &'a GroupId,
        offsets: &'a BTreeMap<TopicPartition, Offset>,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> =
                BTreeMap::new();
            for (partition, offset) in offsets {
                let partitions = topics.entry(partition.topic.as_str()).or_default();
                partitions.push(AlterShareGroupOffsetsRequestPartition {
                    partition_index: partition.partition.get(),
                    start_offset: offset.get(),
                    ..AlterShareGroupOffsetsRequestPartition::default()
                });
            }
            let topics =
                topics.into_iter().map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
                    topic_name: Str::from(name),
                    partitions,
                    ..AlterShareGroupOffsetsRequestTopic::default()
                });
            let request = AlterShareGroupOffsetsRequest {
                group_id: Str::from(group.as_str()),
                topics: topics.collect(),
                ..AlterShareGroupOffsetsRequest::default()
            };
            let version = AlterShareGroupOffsetsRequest::LATEST_STABLE_VERSION;
            let response = self
                .at_coordinator(group, request, version, |response| response.error_code)
                .await?;
            let what = format!("setting offsets of share group {group}");
            check(&what, response.error_code, response.error_message.as_ref())?;
            let mut altered = BTreeMap::new();
            for topic in response.responses {
                for it in topic.partitions {
                    let message = text(it.error_message.as_ref());
                    let result = ApiError::check(it.error_code, message.as_deref());
                    altered.insert(partition(&topic.topic_name, it.partition_index), result);
                }
            }
            Ok(altered)
        })
    }

    /// Deletes the offsets for `topics` of a share group that has no members.
    pub async fn delete_share_group_offsets(
        &self,
        group: &GroupId,
        topics: &[TopicName],
    ) -> Result<BTreeMap<TopicName, ApiResult<()>>, ClientError> {
        let topics = topics.iter().map(|topic| DeleteShareGroupOffsetsRequestTopic {
            topic_name: Str::from(topic.as_str()),
            ..DeleteShareGroupOffsetsRequestTopic::default()
        });
        let request = DeleteShareGroupOffsetsRequest {
            group_id: Str::from(group.as_str()),
            topics: topics.collect(),
            ..DeleteShareGroupOffsetsRequest::default()
        };
        let version = DeleteShareGroupOffsetsRequest::LATEST_STABLE_VERSION;
        let response =
            self.at_coordinator(group, request, version, |response| response.error_code).await?;
        let what = format!("deleting offsets of share group {group}");
        check(&what, response.error_code, response.error_message.as_ref())?;
        let deleted = response.responses.into_iter().map(|topic| {
            let message = text(topic.error_message.as_ref());
            let result = ApiError::check(topic.error_code, message.as_deref());
            (TopicName::new(topic.topic_name.as_str()), result)
        });
        Ok(deleted.collect())
    }
}

fn partition(topic: &Str, index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic.as_str()), PartitionIndex::new(index))
}

fn share_group_member(member: &share_group_describe_response::Member) -> GroupMember {
    let topics = member.assignment.topic_partitions.iter();
    let assignment: Vec<TopicPartition> = topics
        .flat_map(|topic| topic.partitions.iter().map(|index| partition(&topic.topic_name, *index)))
        .collect();
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        target: Some((member.member_epoch, assignment.clone())),
        assignment,
        assignment_bytes: Bytes::new(),
        is_awaited: false,
    }
}
