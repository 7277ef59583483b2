//! Admin calls for describing streams groups: their topologies, members and tasks.

use super::{Admin, ApiResult, GroupDescription, GroupMember, text};
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use keld_types::{BrokerId, ErrorCode, GroupId, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::StreamsGroupDescribeRequest;
use keld_wire::messages::streams_group_describe_response as response;
use keld_wire::{Message, Str};
use std::collections::BTreeMap;

/// A streams group with its application's topology and members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDescription {
    /// The group ID (`application.id`).
    pub group: GroupId,
    /// The group state, such as `Stable`.
    pub state: String,
    /// The group coordinator.
    pub coordinator: BrokerId,
    /// The assignor's name, if the broker reports it.
    pub assignor: Option<String>,
    /// The group epoch and the assignment epoch.
    pub epochs: (i32, i32),
    /// The topology epoch, or −1 if the group has no topology.
    pub topology_epoch: i32,
    /// The application's subtopologies.
    pub subtopologies: Vec<Subtopology>,
    /// The members of the streams group, one per stream thread of the application.
    pub members: Vec<StreamsGroupMember>,
}

/// A subtopology of a streams application. It has one task per input partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subtopology {
    /// The subtopology ID.
    pub id: String,
    /// The topics that the subtopology reads, other than the application's internal topics.
    pub source_topics: Vec<TopicName>,
    /// The repartition topics that this subtopology reads and another subtopology writes.
    pub repartition_topics: Vec<TopicName>,
    /// The changelog topics of the subtopology's state stores.
    pub changelog_topics: Vec<TopicName>,
}

impl Subtopology {
    /// Returns all input topics: source topics, then repartition topics.
    pub fn inputs(&self) -> impl Iterator<Item = &TopicName> {
        self.source_topics.iter().chain(&self.repartition_topics)
    }
}

/// A set of tasks, as pairs of subtopology ID and partition indexes.
pub type TaskIds = Vec<(String, Vec<i32>)>;

/// The tasks assigned to a streams group member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StreamsTasks {
    /// Active tasks, which process records.
    pub active: TaskIds,
    /// Standby tasks, which replicate the state of tasks that are active elsewhere.
    pub standby: TaskIds,
    /// Warm-up tasks, which restore state before an active task moves to this member.
    pub warmup: TaskIds,
}

/// A member of a streams group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupMember {
    /// The member ID.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host that the member connects from.
    pub host: String,
    /// The ID of the process that runs the member.
    pub process_id: String,
    /// The member epoch.
    pub epoch: i32,
    /// Whether the member uses the classic group protocol.
    pub is_classic: bool,
    /// The tasks that are currently assigned to the streams group member.
    pub assignment: StreamsTasks,
    /// The tasks that the coordinator wants the streams group member to have once the group has
    /// reconciled.
    pub target: StreamsTasks,
}

impl Admin {
    /// Describes streams groups.
    pub async fn describe_streams_groups(
        &self,
        groups: &[GroupId],
    ) -> Result<BTreeMap<GroupId, ApiResult<StreamsGroupDescription>>, ClientError> {
        let mut described = BTreeMap::new();
        for group in groups {
            let request = StreamsGroupDescribeRequest {
                group_ids: vec![Str::from(group.as_str())],
                ..StreamsGroupDescribeRequest::default()
            };
            let version = StreamsGroupDescribeRequest::LATEST_STABLE_VERSION;
            let response = self
                .at_coordinator(group, request, version, |response| {
                    response.groups.first().map_or(ErrorCode::NONE, |group| group.error_code)
                })
                .await?;
            let coordinator = self.client.coordinator(group).await?;
            let found = response.groups.into_iter().next().unwrap_or_default();
            let message = text(found.error_message.as_ref());
            let checked = ApiError::check(found.error_code, message.as_deref());
            described.insert(group.clone(), checked.map(|()| description(&found, coordinator)));
        }
        Ok(described)
    }
}

fn description(found: &response::DescribedGroup, coordinator: BrokerId) -> StreamsGroupDescription {
    let topology = found.topology.as_ref();
    let subtopologies =
        topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    StreamsGroupDescription {
        group: GroupId::new(found.group_id.as_str()),
        state: found.group_state.to_string(),
        coordinator,
        assignor: text(found.assignor_name.as_ref()),
        epochs: (found.group_epoch, found.assignment_epoch),
        topology_epoch: topology.map_or(-1, |topology| topology.epoch),
        subtopologies: subtopologies.map(subtopology).collect(),
        members: found.members.iter().map(member).collect(),
    }
}

fn subtopology(found: &response::Subtopology) -> Subtopology {
    let names = |topics: &[response::TopicInfo]| {
        topics.iter().map(|topic| TopicName::new(topic.name.as_str())).collect()
    };
    Subtopology {
        id: found.subtopology_id.to_string(),
        source_topics: found.source_topics.iter().map(|it| TopicName::new(it.as_str())).collect(),
        repartition_topics: names(&found.repartition_source_topics),
        changelog_topics: names(&found.state_changelog_topics),
    }
}

fn member(found: &response::Member) -> StreamsGroupMember {
    let ids = |tasks: &[response::TaskIds]| {
        tasks.iter().map(|it| (it.subtopology_id.to_string(), it.partitions.clone())).collect()
    };
    let tasks = |assignment: &response::Assignment| StreamsTasks {
        active: ids(&assignment.active_tasks),
        standby: ids(&assignment.standby_tasks),
        warmup: ids(&assignment.warmup_tasks),
    };
    StreamsGroupMember {
        member_id: found.member_id.to_string(),
        instance_id: text(found.instance_id.as_ref()),
        client_id: found.client_id.to_string(),
        host: found.client_host.to_string(),
        process_id: found.process_id.to_string(),
        epoch: found.member_epoch,
        is_classic: found.is_classic,
        assignment: tasks(&found.assignment),
        target: tasks(&found.target_assignment),
    }
}

impl StreamsGroupDescription {
    /// Returns the input partitions of `tasks`.
    pub fn partitions(&self, tasks: &TaskIds) -> Vec<TopicPartition> {
        let mut partitions = Vec::new();
        for (id, indexes) in tasks {
            let read = self.subtopologies.iter().filter(|it| it.id == *id);
            for topic in read.flat_map(Subtopology::inputs) {
                partitions.extend(
                    indexes.iter().map(|index| {
                        TopicPartition::new(topic.clone(), PartitionIndex::new(*index))
                    }),
                );
            }
        }
        partitions
    }

    /// Converts the streams group's description to a consumer group description, in which each
    /// member owns the input partitions of its active tasks.
    pub fn as_consumers(&self) -> GroupDescription {
        let members = self.members.iter().map(|member| GroupMember {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            assignment: self.partitions(&member.assignment.active),
            target: Some((member.epoch, self.partitions(&member.target.active))),
            assignment_bytes: Bytes::new(),
            // The member has not yet revoked the tasks that move to others.
            is_awaited: member.epoch < self.epochs.1,
        });
        GroupDescription {
            group: self.group.clone(),
            state: self.state.clone(),
            protocol_type: "streams".to_owned(),
            protocol: self.assignor.clone().unwrap_or_default(),
            coordinator: self.coordinator,
            epochs: Some(self.epochs),
            members: members.collect(),
        }
    }
}
