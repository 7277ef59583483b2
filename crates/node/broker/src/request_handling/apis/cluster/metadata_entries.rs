//! Builds the broker and topic entries of a Metadata response.

use crate::common::cluster_view::{ClusterView, plain_ids};
use keld_metadata::{PartitionRegistration, TopicImage};
use keld_types::{BrokerId, ErrorCode, PartitionIndex};
use keld_wire::Str;
use keld_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use std::collections::BTreeSet;

pub(super) const NO_CONTROLLER: i32 = -1;
/// The first Metadata version that reports `LISTENER_NOT_FOUND` for a leader that lacks the
/// client's listener. Earlier versions report `LEADER_NOT_AVAILABLE`.
const LISTENER_NOT_FOUND_SINCE: i16 = 6;

/// Lists the brokers for a Metadata response: the unfenced ones, plus the recently fenced ones in
/// `fenced_ids`.
pub(super) fn brokers(
    view: ClusterView<'_>,
    fenced_ids: &BTreeSet<BrokerId>,
) -> Vec<MetadataResponseBroker> {
    view.brokers()
        .filter(|(broker, _)| !broker.fenced || fenced_ids.contains(&broker.id))
        .map(|(broker, endpoint)| MetadataResponseBroker {
            node_id: broker.id.get(),
            host: Str::from(endpoint.host.as_str()),
            port: endpoint.port.into(),
            rack: broker.rack.as_deref().map(Str::from),
            ..MetadataResponseBroker::default()
        })
        .collect()
}

pub(super) fn describe(
    view: ClusterView<'_>,
    topic: &TopicImage,
    version: i16,
) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter();
    MetadataResponseTopic {
        name: Some(Str::from(topic.name.as_str())),
        topic_id: topic.id.uuid(),
        is_internal: topic.name.is_internal(),
        partitions: partitions
            .map(|(index, partition)| describe_partition(view, *index, partition, version))
            .collect(),
        ..MetadataResponseTopic::default()
    }
}

pub(super) fn describe_partition(
    view: ClusterView<'_>,
    index: PartitionIndex,
    partition: &PartitionRegistration,
    version: i16,
) -> MetadataResponsePartition {
    // Version 0 omits offline replicas and reports an error for them.
    let filtered = |ids: &[BrokerId]| match version {
        0 => ids.iter().filter(|id| view.is_alive(**id)).map(|id| id.get()).collect(),
        _ => plain_ids(ids),
    };
    let replica_nodes: Vec<i32> = filtered(&partition.replicas);
    let isr_nodes: Vec<i32> = filtered(&partition.isr);
    let leader = view.reachable_leader(partition);
    let error_code = if leader.is_none() {
        if view.image.broker(partition.leader).is_some() && version >= LISTENER_NOT_FOUND_SINCE {
            ErrorCode::LISTENER_NOT_FOUND
        } else {
            ErrorCode::LEADER_NOT_AVAILABLE
        }
    } else if replica_nodes.len() < partition.replicas.len()
        || isr_nodes.len() < partition.isr.len()
    {
        ErrorCode::REPLICA_NOT_AVAILABLE
    } else {
        ErrorCode::NONE
    };
    MetadataResponsePartition {
        error_code,
        partition_index: index.get(),
        leader_id: leader.unwrap_or(BrokerId::NONE).get(),
        leader_epoch: partition.leader_epoch.get(),
        replica_nodes,
        isr_nodes,
        offline_replicas: view.offline_replicas(partition),
        ..MetadataResponsePartition::default()
    }
}
