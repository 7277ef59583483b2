//! Raises the replication factor of Keld's own topics: `_schemas`, the audit log, the state of
//! pipes and of SQL, and the metadata of remote segments. Each is created on first use, with at most
//! as many replicas as there are brokers then.
//!
//! A broker that joins adds itself as a replica, up to `keld.internal.topics.min.replicas`. It does
//! so only until a topic has first reached that count, so that it does not undo a later
//! reassignment, such as draining a broker. Kafka's internal topics need none of this: their
//! creation waits for enough brokers.

use super::client::ControllerClient;
use crate::common::node_context::NodeContext;
use keld_controller::{Command, Reply};
use keld_definitions::{DASHBOARDS_TOPIC, PIPE_POSITIONS_TOPIC, PIPES_TOPIC, sql};
use keld_links::MIRROR_LINK;
use keld_metadata::{ClusterImage, ConfigResource, PartitionRegistration};
use keld_tiering::METADATA_TOPIC;
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName};
use keld_wire::messages::AlterPartitionReassignmentsRequest;
use keld_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use keld_links::AUDIT_TOPIC;

/// The replication factor of a new audit topic, if the cluster has that many brokers.
pub const AUDIT_REPLICAS: usize = 3;

/// Keld's own topics. Each has one partition.
const TOPICS: [&str; 7] = [
    AUDIT_TOPIC,
    "_schemas",
    PIPES_TOPIC,
    PIPE_POSITIONS_TOPIC,
    sql::TOPIC,
    sql::STATUS_TOPIC,
    DASHBOARDS_TOPIC,
];

/// How long after this broker joins the cluster another node may still create an internal topic
/// without counting this broker. A topic that appears later is assumed to have a deliberately
/// chosen replication factor.
const CREATION_WINDOW: Duration = Duration::from_secs(60);

/// How long to wait after requesting a partition reassignment, so that the result can reach this
/// broker's metadata.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

enum NextStep {
    /// No reassignment is needed: the internal topic has enough replicas, or this broker must not
    /// add itself as a replica.
    Done,
    Wait,
    Reassign(Vec<(PartitionIndex, Vec<BrokerId>)>),
}

/// Adds this broker as a replica of each of Keld's topics that has too few. Runs until all have
/// enough or the node stops.
pub(crate) async fn replicate_internal_topics(
    node_context: Arc<NodeContext>,
    controller: Arc<ControllerClient>,
) {
    tokio::select! {
        biased;
        () = node_context.stopped() => {}
        () = follow_metadata(&node_context, &controller) => {}
    }
}

async fn follow_metadata(node_context: &NodeContext, controller: &ControllerClient) {
    let clock = &node_context.env.clock;
    let mut published = node_context.watch_published();
    let mut pending = BTreeSet::from(TOPICS.map(TopicName::new));
    let tiering = node_context.config().tiering.as_ref().map(|it| it.metadata_topic);
    if tiering.is_some_and(|topic| topic.replication_factor.is_none()) {
        pending.insert(TopicName::new(METADATA_TOPIC));
    }
    let (mut active_since, mut existing) = (None, BTreeSet::new());
    while !pending.is_empty() {
        let (image, now) = (node_context.image(), clock.monotonic());
        // Until this process is unfenced, its metadata may be outdated.
        let is_active = image.broker(node_context.config().node_id).is_some_and(|broker| {
            broker.is_active() && broker.incarnation_id == node_context.incarnation_id
        });
        active_since = is_active.then(|| active_since.unwrap_or(now));
        let is_late = active_since.is_some_and(|since| now > since + CREATION_WINDOW);
        let mut requests = Vec::new();
        pending.retain(|topic| {
            if !is_active || image.topic(topic).is_none() {
                return true;
            }
            if existing.insert(topic.clone()) && is_late {
                return false;
            }
            match next_step(node_context, &image, topic) {
                NextStep::Done => return false,
                NextStep::Wait => {}
                NextStep::Reassign(replicas) => requests.push((topic.clone(), replicas)),
            }
            true
        });
        drop(image);
        for (topic, replicas) in &requests {
            let error = reassign(controller, topic, replicas).await;
            if error.is_none() {
                tracing::info!(%topic, "adding this broker as a replica of an internal topic");
            } else if !error.is_retriable() {
                tracing::warn!(
                    %topic, %error,
                    "cannot add a replica to an internal topic; reassign its partition manually"
                );
                pending.remove(topic);
            }
        }
        if !requests.is_empty() {
            clock.sleep_until(clock.monotonic() + REQUEST_INTERVAL).await;
        } else if published.changed().await.is_err() {
            return;
        }
    }
}

fn next_step(node_context: &NodeContext, image: &ClusterImage, topic: &TopicName) -> NextStep {
    let config = node_context.config();
    let Some(found) = image.topic(topic) else { return NextStep::Wait };
    let is_moving = |it: &PartitionRegistration| {
        !it.adding_replicas.is_empty() || !it.removing_replicas.is_empty()
    };
    if found.partitions.values().any(|partition| is_moving(partition)) {
        return NextStep::Wait;
    }
    let is_cordoned = config.log_dirs.iter().all(|dir| config.cordoned_log_dirs.contains(dir));
    // A link sets the replication factor of its mirror topics.
    let is_mirror = image
        .config(&ConfigResource::topic(topic.as_str()))
        .is_some_and(|options| options.contains_key(MIRROR_LINK));
    let wanted = usize::try_from(config.topics.internal_replicas_min).unwrap_or(0);
    let wanted = wanted.min(image.brokers.len());
    let short: Vec<_> =
        found.partitions.iter().filter(|(_, it)| it.replicas.len() < wanted).collect();
    if is_cordoned || is_mirror || short.is_empty() {
        return NextStep::Done;
    }

    let without_this = short.into_iter().filter(|(_, it)| !it.replicas.contains(&config.node_id));
    let additions: Vec<_> = without_this
        .map(|(index, it)| (*index, it.replicas.iter().copied().chain([config.node_id]).collect()))
        .collect();
    // Another broker's concurrent reassignment may still remove this one.
    if additions.is_empty() { NextStep::Wait } else { NextStep::Reassign(additions) }
}

async fn reassign(
    controller: &ControllerClient,
    topic: &TopicName,
    replicas: &[(PartitionIndex, Vec<BrokerId>)],
) -> ErrorCode {
    let partitions = replicas.iter().map(|(index, replicas)| ReassignablePartition {
        partition_index: index.get(),
        replicas: Some(replicas.iter().map(|id| id.get()).collect()),
        ..ReassignablePartition::default()
    });
    let request = AlterPartitionReassignmentsRequest {
        topics: vec![ReassignableTopic {
            name: topic.as_str().into(),
            partitions: partitions.collect(),
            ..ReassignableTopic::default()
        }],
        ..AlterPartitionReassignmentsRequest::default()
    };
    match controller.decide(Command::AlterPartitionReassignments(request)).await {
        Reply::AlterPartitionReassignments(response) => {
            let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
            results.next().map_or(response.error_code, |result| result.error_code)
        }
        Reply::Refused(error) => error.code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
