//! Looks up the log offsets that limit which group offsets a cluster link may store on a mirror
//! partition.

use super::eligible_mirrors::MirrorOrigin;
use super::pass_context::Pass;
use crate::links::broker_handles::Shared;
use futures_util::future::join_all;
use keld_types::{BrokerId, Offset, PartitionIndex, TopicName, TopicPartition};
use keld_wire::Message as _;
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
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

/// Returns the offset at which a failback cut partition `at`: from there on, the source cluster's
/// records replaced those of this cluster. `Ok(None)` if the source cluster knows no such offset.
pub(super) async fn takeover_offset(
    pass: &Pass<'_>,
    at: &TopicPartition,
) -> Result<Option<Offset>, String> {
    let Some(mirror) = pass.mirrors.topics.get(&at.topic) else { return Ok(None) };
    let MirrorOrigin::Reversed { takeover } = mirror.history else { return Ok(None) };
    let Some(there) = mirror.source.partitions.iter().find(|it| it.index == at.partition) else {
        return Ok(None);
    };
    let failed = |why: String| {
        format!("cannot find where the source took over {at} ({why}): check its leader there")
    };
    let leader = there.leader.ok_or_else(|| failed("no leader".to_owned()))?;
    let partition = OffsetForLeaderPartition {
        partition: at.partition.get(),
        current_leader_epoch: there.leader_epoch.get(),
        leader_epoch: takeover.get() - 1,
        ..OffsetForLeaderPartition::default()
    };
    let topic = OffsetForLeaderTopic {
        topic: mirror.source.name.as_str().into(),
        partitions: vec![partition],
        ..OffsetForLeaderTopic::default()
    };
    let request =
        OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let (client, version) =
        (pass.source.client(), OffsetForLeaderEpochRequest::LATEST_STABLE_VERSION);
    let response = client.call_broker(leader, request, version, client.config().request_timeout);
    let response = response.await.map_err(|error| failed(error.to_string()))?;
    match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
        Some(found) if found.error_code.is_none() => {
            Ok((found.end_offset >= 0).then(|| Offset::new(found.end_offset)))
        }
        Some(found) => Err(failed(found.error_code.to_string())),
        None => Err(failed("empty response".to_owned())),
    }
}
