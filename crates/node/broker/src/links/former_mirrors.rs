//! Checks whether the source has records beyond the point at which a former mirror became writable.
//!
//! A promotion, a failover and the removal of `keld.mirror.link` leave the same metadata, so only
//! the logs show whether the topic lacks anything.

use super::broker_handles::Shared;
use super::link::Link;
use crate::data_plane::replicas::fetchers::session::by_topic;
use futures_util::future::join_all;
use keld_client::{ClientError, ClusterMetadata, OffsetSpec};
use keld_links::Loss;
use keld_types::{
    BrokerId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use keld_wire::messages::OffsetForLeaderEpochRequest;
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use std::collections::BTreeMap;

/// Returns a loss for each of the former mirrors `names` that lacks records, or cannot be checked.
pub(super) async fn losses(
    shared: &Shared,
    link: &Link,
    metadata: &ClusterMetadata,
    names: &[TopicName],
) -> Result<Vec<Loss>, ClientError> {
    let image = shared.node_context.image();
    let mut sources = BTreeMap::new();
    let mut by_leader: BTreeMap<BrokerId, Vec<(TopicPartition, LeaderEpoch)>> = BTreeMap::new();
    let mut ends = BTreeMap::new();
    for name in names {
        let Some(topic) = link.source_name(name).and_then(|it| metadata.topics.get(&it)) else {
            continue;
        };
        for there in &topic.partitions {
            let at = TopicPartition::new(name.clone(), there.index);
            // Without a leader, the request would wait for its timeout.
            let source = there.leader.map(|_| TopicPartition::new(topic.name.clone(), there.index));
            sources.insert(at.clone(), source);
            match image.partition_of(name, there.index) {
                Some(here) => {
                    by_leader.entry(here.leader).or_default().push((at, there.leader_epoch));
                }
                None => drop(ends.insert(at, Offset::ZERO)),
            }
        }
    }
    if sources.is_empty() {
        return Ok(Vec::new());
    }

    by_leader.remove(&BrokerId::NONE);
    let asked = by_leader.iter().map(|(leader, epochs)| mirrored_ends(shared, *leader, epochs));
    ends.extend(join_all(asked).await.into_iter().flatten());
    let query = sources.values().flatten().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    let listed = link.source.admin.list_offsets(&query, IsolationLevel::ReadUncommitted).await?;

    let mut messages = BTreeMap::new();
    for (at, source) in &sources {
        let source_end = source.as_ref().and_then(|it| listed.get(it)?.as_ref().ok());
        let message = match (ends.get(at), source_end.map(|it| it.offset)) {
            (Some(end), Some(source_end)) if source_end <= *end => continue,
            (Some(end), Some(source_end)) => format!(
                "{at} is no longer mirrored, and lacks the source's offsets {end} to {}",
                source_end + -1
            ),
            _ => format!("{at} is no longer mirrored, and cannot be compared with the source now"),
        };
        messages.entry(&at.topic).or_insert(message);
    }
    let loss = |(topic, message): (&TopicName, String)| Loss {
        topics: [topic.to_string()].into(),
        message,
    };
    Ok(messages.into_iter().map(loss).collect())
}

/// Asks a `leader` of this cluster where the source's `epochs` end in its logs.
async fn mirrored_ends(
    shared: &Shared,
    leader: BrokerId,
    epochs: &[(TopicPartition, LeaderEpoch)],
) -> Vec<(TopicPartition, Offset)> {
    let partitions = epochs.iter().map(|(at, epoch)| {
        let partition = OffsetForLeaderPartition {
            partition: at.partition.get(),
            current_leader_epoch: -1,
            leader_epoch: epoch.get(),
            ..OffsetForLeaderPartition::default()
        };
        (&at.topic, partition)
    });
    let topics = by_topic(partitions).map(|(name, partitions)| OffsetForLeaderTopic {
        topic: name.as_str().into(),
        partitions,
        ..OffsetForLeaderTopic::default()
    });
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.collect(),
        ..Default::default()
    };
    let Ok(response) = shared.brokers.call(leader, request).await else { return Vec::new() };

    let mut ends = Vec::new();
    for topic in &response.topics {
        let known =
            topic.partitions.iter().filter(|it| it.error_code.is_none() && it.end_offset >= 0);
        ends.extend(known.map(|it| {
            let index = PartitionIndex::new(it.partition);
            (TopicPartition::new(TopicName::new(&*topic.topic), index), Offset::new(it.end_offset))
        }));
    }
    ends
}
