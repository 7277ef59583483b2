//! DescribeShareGroupOffsets: the start offsets and lag of share groups.

use super::GroupsApi;
use crate::coordinators::share_state::StateApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use futures_util::future::join_all;
use keld_coordinator::ShareStateResult;
use keld_types::{
    BrokerId, ErrorCode, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName,
};
use keld_wire::Str;
use keld_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use keld_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::read_share_group_state_summary_request::PartitionData;
use keld_wire::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest,
    ReadShareGroupStateSummaryRequest,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ListOffsets timestamp that requests the latest offset.
const LATEST: i64 = -1;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> Reply {
    let api = Arc::clone(api);
    Reply::later(async move {
        let groups = request.groups.into_iter().map(|group| describe(&api, group));
        DescribeShareGroupOffsetsResponse {
            groups: join_all(groups).await,
            ..DescribeShareGroupOffsetsResponse::default()
        }
    })
}

async fn describe(
    api: &GroupsApi,
    asked: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let mut group = DescribeShareGroupOffsetsResponseGroup {
        group_id: asked.group_id.clone(),
        ..DescribeShareGroupOffsetsResponseGroup::default()
    };
    if !api.groups.serve_share_groups() {
        group.error_code = ErrorCode::UNSUPPORTED_VERSION;
        return group;
    }
    let found =
        api.groups.read_shard(&group.group_id, |shard| shard.shared_topics(&group.group_id));
    let shared = match found {
        Ok(shared) => shared,
        Err(code) => {
            group.error_code = code;
            return group;
        }
    };
    let image = api.node_context.image();
    let mut topics: Vec<(Str, Option<TopicId>, Vec<i32>)> = Vec::new();
    match asked.topics {
        Some(named) => topics.extend(named.into_iter().map(|topic| {
            let known = image.topic(&TopicName::new(&*topic.topic_name)).map(|known| known.id);
            (topic.topic_name, known, topic.partitions)
        })),
        // An unknown group has no topics.
        None => {
            topics.extend(shared.unwrap_or_default().into_iter().map(|(id, name, partitions)| {
                let partitions = partitions.into_iter().map(PartitionIndex::get);
                (Str::from(name.as_str()), Some(id), partitions.collect())
            }))
        }
    }
    let known = topics.iter().filter_map(|(_, id, partitions)| Some(((*id)?, partitions)));
    let partitions: Vec<TopicIdPartition> = known
        .flat_map(|(topic_id, partitions)| {
            let id = move |index: &i32| TopicIdPartition {
                topic_id,
                partition: PartitionIndex::new(*index),
            };
            partitions.iter().map(id)
        })
        .collect();
    let (summaries, ends) =
        tokio::join!(summaries(api, &group.group_id, &partitions), latest(api, &partitions));
    let topics = topics.into_iter().map(|(topic_name, id, partitions)| {
        let partitions = partitions.into_iter().map(|index| {
            let id = id.map(|topic_id| TopicIdPartition {
                topic_id,
                partition: PartitionIndex::new(index),
            });
            let summary = id.and_then(|id| summaries.get(&id));
            described(index, summary, id.and_then(|id| ends.get(&id).copied()))
        });
        DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            partitions: partitions.collect(),
            topic_id: id.unwrap_or(TopicId::ZERO).uuid(),
            ..DescribeShareGroupOffsetsResponseTopic::default()
        }
    });
    group.topics = topics.collect();
    group
}

fn described(
    partition_index: i32,
    summary: Option<&ShareStateResult>,
    end: Option<Offset>,
) -> DescribeShareGroupOffsetsResponsePartition {
    let none = DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: -1,
        lag: -1,
        ..DescribeShareGroupOffsetsResponsePartition::default()
    };
    let Some(summary) = summary else { return none };
    if !summary.error_code.is_none() {
        let (error_code, error_message) = (summary.error_code, summary.error_message.clone());
        return DescribeShareGroupOffsetsResponsePartition { error_code, error_message, ..none };
    }
    let (start, complete) = (summary.start_offset, summary.delivery_complete_count);
    let is_known = start != Offset::NONE && complete >= 0;
    let lag = end.filter(|_| is_known).map(|end| (end - start - i64::from(complete)).max(0));
    DescribeShareGroupOffsetsResponsePartition {
        start_offset: start.get(),
        leader_epoch: summary.leader_epoch,
        lag: lag.unwrap_or(-1),
        ..none
    }
}

async fn summaries(
    api: &GroupsApi,
    group: &Str,
    partitions: &[TopicIdPartition],
) -> BTreeMap<TopicIdPartition, ShareStateResult> {
    if partitions.is_empty() {
        return BTreeMap::new();
    }
    let asked = partitions.iter().map(|id| {
        let partition = id.partition.get();
        (*id, PartitionData { partition, ..PartitionData::default() })
    });
    let request = ReadShareGroupStateSummaryRequest::from_partitions(group, asked.collect());
    let response = api.persister.read_summary(request).await;
    ReadShareGroupStateSummaryRequest::answers(response).into_iter().collect()
}

/// The high watermarks of the partitions whose leaders are reachable.
async fn latest(
    api: &GroupsApi,
    partitions: &[TopicIdPartition],
) -> BTreeMap<TopicIdPartition, Offset> {
    let mut ends = BTreeMap::new();
    let image = api.node_context.image();
    let local = api.node_context.config().node_id;
    let mut elsewhere: BTreeMap<BrokerId, BTreeMap<TopicId, Vec<i32>>> = BTreeMap::new();
    for id in partitions {
        let Some(topic) = image.topic_by_id(id.topic_id) else { continue };
        let Some(registration) = topic.partition(id.partition) else { continue };
        if registration.leader == local {
            let partition = api.partitions.partition_by_id(*id);
            let end = partition.and_then(|it| it.offsets()).map(|offsets| offsets.high_watermark);
            ends.extend(end.map(|end| (*id, end)));
        } else {
            let topics = elsewhere.entry(registration.leader).or_default();
            topics.entry(id.topic_id).or_default().push(id.partition.get());
        }
    }
    let asked = elsewhere.into_iter().map(|(leader, topics)| {
        let topics = topics.into_iter().filter_map(|(id, partitions)| {
            let name = image.topic_by_id(id)?.name.as_str();
            let partitions = partitions.into_iter().map(|partition_index| ListOffsetsPartition {
                partition_index,
                timestamp: LATEST,
                ..ListOffsetsPartition::default()
            });
            Some(ListOffsetsTopic {
                name: Str::from(name),
                partitions: partitions.collect(),
                ..ListOffsetsTopic::default()
            })
        });
        let topics = topics.collect();
        let request =
            ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() };
        api.brokers.call(leader, request)
    });
    for response in join_all(asked).await.into_iter().flatten() {
        for topic in response.topics {
            let Some(known) = image.topic(&TopicName::new(&*topic.name)) else { continue };
            let found = topic.partitions.iter().filter(|it| it.error_code.is_none());
            ends.extend(found.map(|it| {
                let partition = PartitionIndex::new(it.partition_index);
                let id = TopicIdPartition { topic_id: known.id, partition };
                (id, Offset::new(it.offset))
            }));
        }
    }
    ends
}
