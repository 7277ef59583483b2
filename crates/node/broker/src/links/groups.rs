//! Carries committed offsets of the source's groups along, each by the node that coordinates the group
//! here: never over a group that is active here, never beyond what is mirrored.

use super::link::Link;
use super::shared::Shared;
use super::source::Source;
use crate::controller::OFFSETS_TOPIC;
use keld_client::{ClientError, GroupListing, GroupOffset};
use keld_coordinator::{Reply, RequestContext};
use keld_links::Choice;
use keld_types::{
    BrokerId, ErrorCode, GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::{ListOffsetsRequest, OffsetCommitRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at the source's groups.
const EVERY: Duration = Duration::from_secs(5);
/// The same while this cluster's coordinators are not ready.
const SOON: Duration = Duration::from_millis(500);
/// The version of OffsetCommit that this stands for: a group that is not there yet is made.
const COMMIT_VERSION: i16 = 9;
/// ListOffsets' timestamp of the end of a log.
const LATEST: i64 = -1;

/// What was last written here for a group, so that nothing is written again and again.
type Written = BTreeMap<GroupId, BTreeMap<TopicPartition, GroupOffset>>;

/// Whether every group that is this node's to carry was looked at.
enum Carried {
    All,
    Some,
}

/// Runs until the link ends.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>, source: Source) {
    let source = Source { admin: keld_client::Admin::new(source.client().separate()) };
    let clock = Arc::clone(&shared.facts.env.clock);
    let mut written = Written::new();
    loop {
        let began = clock.monotonic();
        let mut pause = EVERY;
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            carried = carry(&shared, &link, &source, &mut written) => match carried {
                Ok(Carried::All) => link.groups_synced(began, BTreeMap::new()),
                // The coordinator is not ready; soon it will be.
                Ok(Carried::Some) => pause = SOON,
                Err(error) => {
                    tracing::debug!(link = %link.name, %error, "offsets are not carried along");
                }
            }
        }
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            () = clock.sleep_until(began + pause) => {}
        }
    }
}

async fn carry(
    shared: &Shared,
    link: &Link,
    source: &Source,
    written: &mut Written,
) -> Result<Carried, ClientError> {
    let groups = Choice::new(&link.config.groups, &link.config.groups_exclude);
    let mirrors: BTreeSet<TopicName> = shared.mirrors(&link.name).into_keys().collect();
    if link.config.groups.is_empty() {
        return Ok(Carried::All);
    }
    if mirrors.is_empty() {
        return Ok(Carried::Some);
    }
    let offsets = TopicName::new(OFFSETS_TOPIC);
    if shared.facts.image().topic(&offsets).is_none() {
        // No client has asked for a coordinator yet, and the first is to find its offsets.
        shared.topics.create(offsets);
        return Ok(Carried::Some);
    }
    let listed = source.admin.list_groups(&[], &[]).await?;
    let is_meant = |group: &GroupListing| {
        let is_of_consumers = matches!(&*group.group_type, "" | "classic" | "consumer" | "streams");
        let is_connect = !matches!(&*group.protocol_type, "" | "consumer");
        is_of_consumers && !is_connect && groups.has(group.group.as_str())
    };
    let mut carried = Carried::All;
    let mut own = BTreeSet::new();
    for group in listed.into_iter().filter(is_meant).map(|group| group.group) {
        match shared.groups.look_at(group.as_str(), |_| ()) {
            Ok(()) => {
                own.insert(group);
            }
            Err(ErrorCode::NOT_COORDINATOR) => {}
            Err(_loading) => carried = Carried::Some,
        }
    }
    written.retain(|group, _| own.contains(group));
    let prefix = link.config.prefix.as_str();
    for group in own {
        let there = source.admin.list_group_offsets(&group, None).await?;
        let mirrored = there.into_iter().filter_map(|(partition, offset)| {
            let name = TopicName::new(format!("{prefix}{}", partition.topic));
            let is_mirrored = mirrors.contains(&name);
            Some((TopicPartition::new(name, partition.partition), offset.ok()?))
                .filter(|_| is_mirrored)
        });
        let mut offsets: BTreeMap<TopicPartition, GroupOffset> = mirrored.collect();
        bound(shared, &mut offsets).await;
        let before = written.entry(group.clone()).or_default();
        offsets.retain(|partition, offset| before.get(partition) != Some(offset));
        if !offsets.is_empty() && commit(shared, &group, &offsets).await {
            before.extend(offsets);
        }
    }
    Ok(carried)
}

/// Nobody goes on behind what is here. An offset whose partition cannot be asked waits.
async fn bound(shared: &Shared, offsets: &mut BTreeMap<TopicPartition, GroupOffset>) {
    let mut ends = BTreeMap::new();
    let mut elsewhere: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for partition in offsets.keys() {
        let held = shared.partitions.partition(partition.topic.as_str(), partition.partition);
        match held.and_then(|held| held.offsets()) {
            Some(known) => {
                ends.insert(partition.clone(), known.high_watermark);
            }
            None => {
                let image = shared.facts.image();
                if let Some(known) = image.partition_of(&partition.topic, partition.partition) {
                    elsewhere.entry(known.leader).or_default().push(partition.clone());
                }
            }
        }
    }
    for (leader, partitions) in elsewhere {
        ends.extend(ends_at(shared, leader, &partitions).await);
    }
    offsets.retain(|partition, _| ends.contains_key(partition));
    for (partition, offset) in offsets {
        let Some(end) = ends.get(partition).filter(|end| **end < offset.offset) else { continue };
        // The epoch of another record says nothing of this one.
        (offset.offset, offset.leader_epoch) = (*end, LeaderEpoch::NONE);
    }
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

/// Commits as somebody outside of the group: refused while it has members here.
async fn commit(
    shared: &Shared,
    group: &GroupId,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> bool {
    let image = shared.facts.image();
    let mut topics: BTreeMap<&TopicName, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, offset) in offsets {
        topics.entry(&partition.topic).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition.get(),
            committed_offset: offset.offset.get(),
            committed_leader_epoch: offset.leader_epoch.get(),
            committed_metadata: Some(offset.metadata.as_str().into()),
            ..OffsetCommitRequestPartition::default()
        });
    }
    let topics = topics.into_iter().filter_map(|(name, partitions)| {
        let topic_id = image.topic(name)?.id.uuid();
        let name = name.as_str().into();
        Some(OffsetCommitRequestTopic {
            name,
            topic_id,
            partitions,
            ..OffsetCommitRequestTopic::default()
        })
    });
    let request = OffsetCommitRequest {
        group_id: group.as_str().into(),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    };
    let context = RequestContext {
        api_version: COMMIT_VERSION,
        client_id: "keld-link".into(),
        client_host: "".into(),
        random: shared.facts.env.random.bytes16(),
    };
    let asked = shared.groups.ask(group.as_str(), |shard, token, now| {
        shard.commit_offsets(&request, &context, token, now)
    });
    match asked.reply().await {
        Reply::OffsetCommit(response) => {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| partition.error_code.is_none())
        }
        // It has members here, and offsets of its own.
        Reply::Error(ErrorCode::UNKNOWN_MEMBER_ID) => false,
        Reply::Error(error) => {
            tracing::debug!(%group, ?error, "offsets not written");
            false
        }
        _other => false,
    }
}
