//! Reads and writes the subscriptions and assignments of the classic consumer protocol.

use super::member::OwnedPartitions;
use crate::assignor::Assignment;
use crate::cluster_metadata::Cluster;
use crate::record::{decode, encode, value_version};
use bytes::Bytes;
use keld_types::PartitionIndex;
use keld_wire::Str;
use keld_wire::consumer_protocol::consumer_protocol_assignment::TopicPartition;
use keld_wire::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use keld_wire::{Decode, Message};

/// The protocol type of classic consumer groups.
pub(super) const CONSUMER: &str = "consumer";

fn read<T: Decode + Message>(bytes: &Bytes) -> Result<T, String> {
    let (version, body) = value_version(bytes)?;
    // Newer versions only add fields at the end.
    decode(body, version.min(T::VALID_VERSIONS.max), T::NAME)
}

pub(super) fn read_subscription(bytes: &Bytes) -> Result<ConsumerProtocolSubscription, String> {
    read(bytes)
}

/// The client-side assignors whose assignment user data the coordinator may safely discard. With
/// these assignors, librdkafka only copies the member's own subscription user data into the
/// assignment.
const BUILT_IN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// Parses a classic consumer protocol assignment, keeping only the topics that exist. Fails if the
/// assignment has user data from a custom assignor.
pub(super) fn read_assignment(
    bytes: &Bytes,
    assignor: &str,
    cluster: &dyn Cluster,
) -> Result<Assignment, String> {
    if bytes.is_empty() {
        return Ok(Assignment::new());
    }
    let assignment: ConsumerProtocolAssignment = read(bytes)?;
    if !BUILT_IN_ASSIGNORS.contains(&assignor)
        && assignment.user_data.is_some_and(|data| !data.is_empty())
    {
        return Err("the assignment has user data of a custom assignor".to_owned());
    }
    let topics = assignment.assigned_partitions.iter();
    Ok(by_id(topics.map(|topic| (&topic.topic, &topic.partitions[..])), cluster))
}

/// Converts partitions that are listed by topic name to an assignment keyed by topic ID. Unknown
/// topics are omitted.
pub(super) fn by_id<'a>(
    topics: impl Iterator<Item = (&'a Str, &'a [i32])>,
    cluster: &dyn Cluster,
) -> Assignment {
    let mut found = Assignment::new();
    for (name, partitions) in topics {
        let Some(topic) = cluster.topic(name).filter(|_| !partitions.is_empty()) else { continue };
        let partitions = partitions.iter().copied().map(PartitionIndex::new);
        found.entry(topic.id).or_default().extend(partitions);
    }
    found
}

/// Encodes an assignment for a classic-protocol member, in the same consumer protocol version as
/// the member's subscription.
pub(super) fn write_assignment(
    subscription: &Bytes,
    holding: &OwnedPartitions,
    cluster: &dyn Cluster,
) -> Bytes {
    let version = value_version(subscription).map_or(0, |(version, _)| version);
    let version = version.clamp(0, ConsumerProtocolAssignment::VALID_VERSIONS.max);
    let topics = holding.iter().filter_map(|(id, partitions)| {
        let topic = cluster.topic_by_id(*id)?;
        Some(TopicPartition {
            topic: Str::from(topic.name.as_str()),
            partitions: partitions.keys().map(|partition| partition.get()).collect(),
            ..TopicPartition::default()
        })
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        ..ConsumerProtocolAssignment::default()
    };
    encode(version, &assignment, version)
}
