//! Partitions, with their offsets, replicas and reassignments.

use axum::response::Response;
use keld_client::PartitionDescription;
use keld_types::{BrokerId, TopicName, TopicPartition};
use serde::Serialize;

use super::cluster;
use super::partial_response::{Checked, is_partial};
use super::response_envelope::{Link, Location, Resource};
use crate::error::{RestError, Result};
use crate::request::{Request, ok};
use crate::topic_lookup;

/// The fields that identify a partition in a response.
#[derive(Serialize)]
pub(super) struct PartitionId {
    topic_name: String,
    partition_id: i32,
}

#[derive(Serialize)]
struct Partition {
    #[serde(flatten)]
    id: PartitionId,
    leader: Option<Link>,
    /// The broker IDs of the partition's replicas. Confluent's REST Proxy returns a link here. Keld
    /// keeps the IDs for compatibility with its earlier releases.
    replicas: Vec<i32>,
    isr: Vec<i32>,
    reassignment: Link,
}

#[derive(Serialize)]
struct Offsets {
    #[serde(flatten)]
    id: PartitionId,
    earliest_offset: i64,
    latest_offset: i64,
}

#[derive(Serialize)]
struct Replica {
    #[serde(flatten)]
    id: PartitionId,
    broker_id: i32,
    is_leader: bool,
    is_in_sync: bool,
    broker: Link,
}

#[derive(Serialize)]
struct Reassignment {
    #[serde(flatten)]
    id: PartitionId,
    adding_replicas: Vec<i32>,
    removing_replicas: Vec<i32>,
    replicas: Link,
}

impl From<&TopicPartition> for PartitionId {
    fn from(id: &TopicPartition) -> Self {
        Self { topic_name: id.topic.to_string(), partition_id: id.partition.get() }
    }
}

fn broker_ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.get()).collect()
}

fn partition_resource<'a>(
    request: &'a Request,
    topic: &TopicName,
    partition: &PartitionDescription,
) -> Resource<'a, Partition> {
    let id = TopicPartition::new(topic.clone(), partition.index);
    let location = Location::partition(request, &id);
    let fields = Partition {
        id: (&id).into(),
        leader: partition.leader.map(|leader| Location::broker(request, leader).link()),
        replicas: broker_ids(&partition.replicas),
        isr: broker_ids(&partition.isr),
        reassignment: location.path("reassignment").link(),
    };
    location.resource("KafkaPartition", fields)
}

/// The partition's replica on `broker`, if it has one.
fn replica_resource<'a>(
    request: &'a Request,
    topic: &TopicName,
    partition: &PartitionDescription,
    broker: BrokerId,
) -> Option<Resource<'a, Replica>> {
    partition.replicas.contains(&broker).then(|| {
        let id = TopicPartition::new(topic.clone(), partition.index);
        let fields = Replica {
            id: (&id).into(),
            broker_id: broker.get(),
            is_leader: partition.leader == Some(broker),
            is_in_sync: partition.isr.contains(&broker),
            broker: Location::broker(request, broker).link(),
        };
        let location = Location::partition(request, &id).child("replicas", "replica", broker);
        location.resource("KafkaReplica", fields)
    })
}

fn reassignment_resource<'a>(
    request: &'a Request,
    id: &TopicPartition,
    reassignment: &keld_client::Reassignment,
) -> Resource<'a, Reassignment> {
    let partition = Location::partition(request, id);
    let fields = Reassignment {
        id: id.into(),
        adding_replicas: broker_ids(&reassignment.adding),
        removing_replicas: broker_ids(&reassignment.removing),
        replicas: partition.path("replicas").link(),
    };
    partition.singleton("reassignment").resource("KafkaReassignment", fields)
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let topic = topic_lookup::topic(&request.admin(), &request.topic()?).await?;
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| partition_resource(request, &topic.name, partition));
    ok(Location::topic(request, &topic.name).path("partitions").list("KafkaPartition", partitions))
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    let id = request.partition()?;
    ok(partition_resource(
        request,
        &id.topic,
        &topic_lookup::partition(&request.admin(), &id).await?,
    ))
}

pub(crate) async fn offsets(request: &Request) -> Result<Response> {
    if request.query("offset_type").is_some_and(|kind| kind != "earliest_and_latest") {
        return Err(RestError::bad_request("`offset_type` must be earliest_and_latest"));
    }
    let id = request.partition()?;
    let (earliest_offset, latest_offset) =
        topic_lookup::offset_range(&request.admin(), &id).await?;
    let fields = Offsets { id: (&id).into(), earliest_offset, latest_offset };
    let location = Location::partition(request, &id).singleton("offset");
    ok(location.resource("KafkaPartitionWithOffsets", fields))
}

pub(crate) async fn replicas(request: &Request) -> Result<Response> {
    let id = request.partition()?;
    let partition = topic_lookup::partition(&request.admin(), &id).await?;
    let brokers = partition.replicas.iter();
    let replicas = brokers.filter_map(|on| replica_resource(request, &id.topic, &partition, *on));
    ok(Location::partition(request, &id).path("replicas").list("KafkaReplica", replicas))
}

pub(crate) async fn replica(request: &Request) -> Result<Response> {
    let (id, broker) = (request.partition()?, request.param("broker"));
    let partition = topic_lookup::partition(&request.admin(), &id).await?;
    let broker_id = broker.parse().ok().map(BrokerId::new);
    let replica = broker_id.and_then(|on| replica_resource(request, &id.topic, &partition, on));
    let missing = || RestError::not_found(404, format!("{id} has no replica on broker {broker}"));
    ok(replica.ok_or_else(missing)?)
}

pub(crate) async fn broker_replicas(request: &Request) -> Result<Response> {
    let broker = BrokerId::new(cluster::broker_id(request).await?);
    let partial = is_partial(request).await?;
    let topics = topic_lookup::all_topics(&request.admin()).await?;
    let replicas = topics.iter().flat_map(|topic| {
        let replica = move |partition| replica_resource(request, &topic.name, partition, broker);
        topic.partitions.iter().filter_map(replica)
    });
    let location = Location::broker(request, broker).path("partition-replicas");
    ok(Checked { response: location.list("KafkaReplica", replicas), partial })
}

/// Lists the reassignments of the topic in the path, or of all topics.
pub(crate) async fn reassignments(request: &Request) -> Result<Response> {
    let admin = request.admin();
    let mut reassignments = admin.list_reassignments(None).await?;
    let mut parent = Location::cluster(request).path("topics/-");
    if request.optional_param("topic").is_some() {
        let topic = topic_lookup::topic(&admin, &request.topic()?).await?.name;
        reassignments.retain(|id, _| id.topic == topic);
        parent = Location::topic(request, &topic);
    }
    let data = reassignments.iter().map(|(id, found)| reassignment_resource(request, id, found));
    ok(parent.path("partitions/-/reassignment").list("KafkaReassignment", data))
}

pub(crate) async fn reassignment(request: &Request) -> Result<Response> {
    let (admin, id) = (request.admin(), request.partition()?);
    topic_lookup::partition(&admin, &id).await?;
    let reassignment = admin.list_reassignments(Some(std::slice::from_ref(&id))).await?.remove(&id);
    let missing = || RestError::not_found(404, format!("{id} is not being reassigned"));
    ok(reassignment_resource(request, &id, &reassignment.ok_or_else(missing)?))
}
