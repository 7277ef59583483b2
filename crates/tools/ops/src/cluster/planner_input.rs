//! Converts what the brokers report into the input of the placement planner.

use std::collections::BTreeMap;

use keld_balancer::placement_plan::{Assignment, Layout, Space};
use keld_client::{Admin, ClientError, ConfigResource, ConfigResourceType};
use keld_types::{BrokerId, TopicName, TopicPartition};
use keld_wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::state_snapshot::{self, ClusterSnapshot};

/// Sums the total and the free disk space of a broker's log directories, except failed and
/// cordoned ones. Returns `None` if the broker does not report their sizes.
pub(super) fn space(directories: &[DescribeLogDirsResult]) -> Option<Space> {
    let mut space = Space { total: 0, usable: 0 };
    for directory in directories.iter().filter(|it| state_snapshot::takes_replicas(it)) {
        space.total = space.total.saturating_add(directory.total_bytes.try_into().ok()?);
        space.usable = space.usable.saturating_add(directory.usable_bytes.try_into().ok()?);
    }
    Some(space)
}

/// Reads `keld.leader.rack` of the topics that set it, as far as the user may describe their configs.
pub(super) async fn leader_racks(
    admin: &Admin,
    snapshot: &ClusterSnapshot,
) -> Result<BTreeMap<TopicName, String>, ClientError> {
    topic_option(admin, snapshot, "keld.leader.rack").await
}

/// Reads the values of the option `name` that are not empty, of the topics that the user may describe.
pub(super) async fn topic_option(
    admin: &Admin,
    snapshot: &ClusterSnapshot,
    name: &str,
) -> Result<BTreeMap<TopicName, String>, ClientError> {
    let resource = |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let topics: Vec<ConfigResource> = snapshot.topics.keys().map(resource).collect();
    let described = admin.describe_config(&topics, name).await?;
    let values = described.into_iter().filter_map(|(topic, entry)| {
        let value = entry.value?.trim().to_owned();
        (!value.is_empty()).then(|| (TopicName::new(topic.name), value))
    });
    Ok(values.collect())
}

/// Builds the cluster's replica layout as it will be once the ongoing reassignments complete.
pub(super) fn layout(
    snapshot: &ClusterSnapshot,
    leader_racks: BTreeMap<TopicName, String>,
) -> Layout {
    let sizes = snapshot.sizes();
    let racks = snapshot.brokers.iter().map(|(id, broker)| (*id, broker.rack.clone()));
    let mut layout = Layout {
        racks: racks.collect(),
        eligible: snapshot.eligible(),
        space: (snapshot.directories.iter())
            .filter_map(|(id, found)| Some((*id, space(found.as_ref().ok()?)?)))
            .collect(),
        partitions: BTreeMap::new(),
        leader_racks,
    };
    for topic in snapshot.topics.values() {
        for found in &topic.partitions {
            let name = TopicPartition::new(topic.name.clone(), found.index);
            let size = |id: &BrokerId| sizes.get(&(name.clone(), *id)).copied();
            let bytes = found.leader.as_ref().and_then(size);
            let bytes = bytes.or_else(|| found.replicas.iter().filter_map(size).max());
            let moving = snapshot.reassignment(&name);
            let placed = Assignment {
                replicas: moving.map_or_else(|| found.replicas.clone(), |moving| moving.target()),
                leader: found.leader,
                in_sync: found.isr.clone(),
                bytes: bytes.unwrap_or(0),
                traffic: 0,
            };
            layout.partitions.insert(name, placed);
        }
    }
    layout
}
