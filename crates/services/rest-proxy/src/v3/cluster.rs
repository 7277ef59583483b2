//! The cluster and its brokers.

use axum::response::Response;
use serde::Serialize;

use super::response_envelope::{Link, Location, Resource};
use crate::error::{RestError, Result};
use crate::request::{Request, ok};

#[derive(Serialize)]
struct Cluster {
    controller: Link,
    acls: Link,
    brokers: Link,
    broker_configs: Link,
    consumer_groups: Link,
    topics: Link,
    partition_reassignments: Link,
}

#[derive(Serialize)]
struct Broker {
    broker_id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    configs: Link,
    partition_replicas: Link,
}

async fn describe_cluster(request: &Request) -> Result<Resource<'_, Cluster>> {
    let controller_id = request.admin().describe_cluster(false).await?.controller_id;
    let location = Location::cluster(request);
    let cluster = Cluster {
        controller: Location::broker(request, controller_id).link(),
        acls: location.path("acls").link(),
        brokers: location.path("brokers").link(),
        broker_configs: location.path("broker-configs").link(),
        consumer_groups: location.path("consumer-groups").link(),
        topics: location.path("topics").link(),
        partition_reassignments: location.path("topics/-/partitions/-/reassignment").link(),
    };
    Ok(location.resource("KafkaCluster", cluster))
}

/// The available brokers with their IDs.
async fn describe_brokers(request: &Request) -> Result<Vec<(i32, Resource<'_, Broker>)>> {
    let brokers = request.admin().describe_cluster(false).await?.brokers;
    let brokers = brokers.iter().map(|broker| {
        let location = Location::broker(request, broker.broker_id);
        let fields = Broker {
            broker_id: broker.broker_id,
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.as_deref().map(str::to_owned),
            configs: location.path("configs").link(),
            partition_replicas: location.path("partition-replicas").link(),
        };
        (broker.broker_id, location.resource("KafkaBroker", fields))
    });
    Ok(brokers.collect())
}

async fn find_broker(request: &Request) -> Result<(i32, Resource<'_, Broker>)> {
    let id = request.param("broker");
    let mut brokers = describe_brokers(request).await?.into_iter();
    let broker = brokers.find(|(found, _)| id.parse() == Ok(*found));
    broker.ok_or_else(|| RestError::not_found(404, format!("broker {id} not found")))
}

/// The path parameter `broker`. Fails with 404 if that broker is not available.
pub(super) async fn broker_id(request: &Request) -> Result<i32> {
    Ok(find_broker(request).await?.0)
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let mut location = Location::cluster(request);
    location.url = format!("{}/v3/clusters", request.base_url);
    ok(location.list("KafkaCluster", [describe_cluster(request).await?]))
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    ok(describe_cluster(request).await?)
}

pub(crate) async fn brokers(request: &Request) -> Result<Response> {
    let brokers = describe_brokers(request).await?.into_iter().map(|(_, broker)| broker);
    ok(Location::cluster(request).path("brokers").list("KafkaBroker", brokers))
}

pub(crate) async fn broker(request: &Request) -> Result<Response> {
    ok(find_broker(request).await?.1)
}
