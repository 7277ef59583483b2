//! Looks up the high watermarks of mirror partitions, on this broker and on others.

use super::broker_handles::Shared;
use futures_util::future::join_all;
use keld_types::{BrokerId, Offset, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::ListOffsetsRequest;
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::BTreeMap;

/// The ListOffsets timestamp that selects the end of a log.
const LATEST: i64 = -1;

/// The high watermarks of mirror partitions. A partition without a reachable leader is left out.
pub(super) async fn mirror_ends(
    shared: &Shared,
    partitions: Vec<TopicPartition>,
) -> BTreeMap<TopicPartition, Offset> {
    let image = shared.node_context.image();
    let mut ends = BTreeMap::new();
    let mut elsewhere: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for at in partitions {
        let Some(known) = image.partition_of(&at.topic, at.partition) else { continue };
        if known.leader == shared.node_context.config().node_id {
            let held = shared.partitions.partition(at.topic.as_str(), at.partition);
            ends.extend(held.and_then(|held| held.offsets()).map(|it| (at, it.high_watermark)));
        } else {
            elsewhere.entry(known.leader).or_default().push(at);
        }
    }
    let asked = elsewhere.iter().map(|(leader, partitions)| ends_at(shared, *leader, partitions));
    ends.extend(join_all(asked).await.into_iter().flatten());
    ends
}

async fn ends_at(
    shared: &Shared,
    leader: BrokerId,
    partitions: &[TopicPartition],
) -> Vec<(TopicPartition, Offset)> {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(ListOffsetsPartition {
            partition_index: partition.partition.get(),
            current_leader_epoch: -1,
            timestamp: LATEST,
            ..ListOffsetsPartition::default()
        });
    }
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: topics
            .into_iter()
            .map(|(name, partitions)| ListOffsetsTopic {
                name: name.into(),
                partitions,
                ..ListOffsetsTopic::default()
            })
            .collect(),
        ..ListOffsetsRequest::default()
    };
    let Ok(response) = shared.brokers.call(leader, request).await else { return Vec::new() };
    let topics = response.topics.into_iter().flat_map(|topic| {
        let name = TopicName::new(&*topic.name);
        topic.partitions.into_iter().map(move |found| (name.clone(), found))
    });
    topics
        .filter(|(_, found)| found.error_code.is_none())
        .map(|(name, found)| {
            let index = PartitionIndex::new(found.partition_index);
            (TopicPartition::new(name, index), Offset::new(found.offset))
        })
        .collect()
}
