//! Lists brokers, topics and partitions.

use std::collections::BTreeMap;

use axum::response::Response;
use keld_client::{ConfigResource, ConfigResourceType, PartitionDescription};
use serde::Serialize;

use crate::error::Result;
use crate::request::{Request, ok};
use crate::topic_lookup;

#[derive(Serialize)]
struct BrokerList {
    brokers: Vec<i32>,
}

#[derive(Serialize)]
struct Topic<'a> {
    name: &'a str,
    configs: BTreeMap<String, Option<String>>,
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Partition {
    partition: i32,
    /// The broker ID of the partition's leader, or -1 if the partition is offline.
    leader: i32,
    replicas: Vec<Replica>,
}

#[derive(Serialize)]
struct Replica {
    broker: i32,
    leader: bool,
    in_sync: bool,
}

#[derive(Serialize)]
struct OffsetRange {
    beginning_offset: i64,
    end_offset: i64,
}

impl Partition {
    fn new(partition: &PartitionDescription) -> Self {
        let replicas = partition.replicas.iter().map(|id| Replica {
            broker: id.get(),
            leader: partition.leader == Some(*id),
            in_sync: partition.isr.contains(id),
        });
        Self {
            partition: partition.index.get(),
            leader: partition.leader.map_or(-1, |leader| leader.get()),
            replicas: replicas.collect(),
        }
    }
}

pub(crate) async fn brokers(request: &Request) -> Result<Response> {
    let cluster = request.admin().describe_cluster(false).await?;
    ok(BrokerList { brokers: cluster.brokers.iter().map(|broker| broker.broker_id).collect() })
}

pub(crate) async fn topics(request: &Request) -> Result<Response> {
    let topics = request.admin().list_topics(true).await?;
    ok(topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>())
}

pub(crate) async fn topic(request: &Request) -> Result<Response> {
    let admin = request.admin();
    let topic = topic_lookup::topic(&admin, &request.topic()?).await?;
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic.name.as_str());
    // A user without DESCRIBE_CONFIGS still gets the partitions.
    let configs = admin.describe_configs(&[resource], false, false).await?;
    let configs = configs.into_values().flatten().flatten();
    ok(Topic {
        name: topic.name.as_str(),
        configs: configs.map(|entry| (entry.name, entry.value)).collect(),
        partitions: topic.partitions.iter().map(Partition::new).collect(),
    })
}

pub(crate) async fn partitions(request: &Request) -> Result<Response> {
    let topic = topic_lookup::topic(&request.admin(), &request.topic()?).await?;
    ok(topic.partitions.iter().map(Partition::new).collect::<Vec<_>>())
}

pub(crate) async fn partition(request: &Request) -> Result<Response> {
    ok(Partition::new(&topic_lookup::partition(&request.admin(), &request.partition()?).await?))
}

pub(crate) async fn offsets(request: &Request) -> Result<Response> {
    let (start, end) = topic_lookup::offset_range(&request.admin(), &request.partition()?).await?;
    ok(OffsetRange { beginning_offset: start, end_offset: end })
}
