//! Lists, creates, grows and deletes topics.

use std::collections::BTreeMap;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use keld_client::{NewTopic, TopicDescription};
use keld_security::acl::AclOperation;
use keld_types::{BrokerId, PartitionIndex, TopicName};
use keld_wire::messages::MetadataRequest;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::response_envelope::{Link, Location, Resource};
use crate::error::{RestError, Result};
use crate::json::{Integer, Scalar};
use crate::request::{Request, no_content, ok};
use crate::topic_lookup;

#[derive(Serialize)]
struct Topic {
    topic_name: String,
    is_internal: bool,
    replication_factor: usize,
    partitions_count: usize,
    partitions: Link,
    configs: Link,
    partition_reassignments: Link,
    authorized_operations: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateRequest {
    topic_name: String,
    partitions_count: Option<Integer<i32>>,
    replication_factor: Option<Integer<i16>>,
    replicas_assignments: Option<ReplicaAssignments>,
    configs: Option<Vec<ConfigValue>>,
    #[serde(rename = "validate_only", alias = "dry_run")]
    _validate_only: Option<IgnoredAny>,
}

/// Broker IDs by partition.
type ReplicaAssignments = BTreeMap<i32, Vec<Integer<i32>>>;

#[derive(Deserialize)]
struct ConfigValue {
    name: String,
    /// The value of the topic config. `None` leaves the config at its default.
    value: Option<Scalar>,
}

#[derive(Deserialize)]
struct UpdateRequest {
    partitions_count: Integer<i32>,
}

impl Topic {
    fn new(request: &Request, name: &TopicName, partitions: usize, replicas: usize) -> Self {
        let location = Location::topic(request, name);
        Self {
            topic_name: name.to_string(),
            is_internal: false,
            replication_factor: replicas,
            partitions_count: partitions,
            partitions: location.path("partitions").link(),
            configs: location.path("configs").link(),
            partition_reassignments: location.path("partitions/-/reassignment").link(),
            authorized_operations: Vec::new(),
        }
    }

    fn existing(request: &Request, topic: &TopicDescription) -> Self {
        let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max();
        let fields = Self::new(request, &topic.name, topic.partitions.len(), replicas.unwrap_or(0));
        Self { is_internal: topic.is_internal, ..fields }
    }

    fn into_resource(self, request: &Request) -> Resource<'_, Self> {
        let location = Location::cluster(request).child("topics", "topic", &self.topic_name);
        location.resource("KafkaTopic", self)
    }
}

/// Converts topics for a response, with the caller's permissions if the query asks for them.
async fn resources<'a>(
    request: &'a Request,
    topics: &[TopicDescription],
) -> Result<Vec<Resource<'a, Topic>>> {
    let parameter = "include_authorized_operations";
    let mut operations = match request.query(parameter).map(str::to_lowercase).as_deref() {
        None | Some("false") => BTreeMap::new(),
        Some("true") => authorized_operations(request).await?,
        Some(_) => {
            return Err(RestError::bad_request(format!("`{parameter}` must be true or false")));
        }
    };
    let resources = topics.iter().map(|topic| {
        let authorized_operations = operations.remove(topic.name.as_str()).unwrap_or_default();
        Topic { authorized_operations, ..Topic::existing(request, topic) }.into_resource(request)
    });
    Ok(resources.collect())
}

/// The operations that the caller may perform, by topic.
async fn authorized_operations(request: &Request) -> Result<BTreeMap<String, Vec<String>>> {
    let client = &request.client;
    let broker = BrokerId::new(request.admin().describe_cluster(false).await?.controller_id);
    let metadata = MetadataRequest {
        topics: None,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let version = <MetadataRequest as keld_wire::Message>::LATEST_STABLE_VERSION;
    let metadata =
        client.call_broker(broker, metadata, version, client.config().request_timeout).await?;
    let topics = metadata.topics.iter().filter_map(|topic| {
        let bits = topic.topic_authorized_operations.cast_unsigned();
        let allowed = AclOperation::WORDS.iter().filter(|operation| bits & operation.bit() != 0);
        Some((topic.name.as_ref()?.to_string(), allowed.map(ToString::to_string).collect()))
    });
    Ok(topics.collect())
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let topics = resources(request, &topic_lookup::all_topics(&request.admin()).await?).await?;
    ok(Location::cluster(request).path("topics").list("KafkaTopic", topics))
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    let topic = topic_lookup::topic(&request.admin(), &request.topic()?).await?;
    ok(resources(request, &[topic]).await?.pop())
}

impl CreateRequest {
    fn into_topic(self) -> Result<NewTopic> {
        let name = self.topic_name.parse().map_err(|error| {
            RestError::bad_request(format!("invalid `topic_name` {}: {error}", self.topic_name))
        })?;
        let mut topic = NewTopic::new(name);
        for (partition, brokers) in self.replicas_assignments.unwrap_or_default() {
            let brokers = brokers.into_iter().map(|Integer(id)| BrokerId::new(id));
            topic.assignments.insert(PartitionIndex::new(partition), brokers.collect());
        }
        // As in Confluent's proxy, an explicit assignment takes precedence over the counts.
        if topic.assignments.is_empty() {
            topic.partitions = self.partitions_count.map(|Integer(count)| count);
            topic.replication_factor = self.replication_factor.map(|Integer(count)| count);
        }
        let configs = self.configs.unwrap_or_default().into_iter();
        topic.configs.extend(configs.filter_map(|config| Some((config.name, config.value?.0))));
        Ok(topic)
    }
}

pub(crate) async fn create(request: &Request) -> Result<Response> {
    let (admin, topic) = (request.admin(), request.json::<CreateRequest>()?.into_topic()?);
    let name = topic.name.clone();
    let created = admin.create_topics(&[topic], request.validate_only).await?.remove(&name);
    let created = created.ok_or_else(RestError::topic_not_found)??;
    let counts = (usize::try_from(created.partitions), usize::try_from(created.replication_factor));
    let topic = match counts {
        (Ok(partitions), Ok(replicas)) => Topic::new(request, &name, partitions, replicas),
        // The controller reports no counts to a user without DESCRIBE_CONFIGS. The topic was
        // accepted, so the request must not fail: like Confluent's proxy, report 0 if unknown.
        _ => match topic_lookup::topic(&admin, &name).await {
            Ok(topic) => Topic::existing(request, &topic),
            Err(_) => Topic::new(request, &name, 0, 0),
        },
    };
    let status = if request.validate_only { StatusCode::OK } else { StatusCode::CREATED };
    let location = [(header::LOCATION, Location::topic(request, &name).url)];
    Ok((status, location, axum::Json(topic.into_resource(request))).into_response())
}

pub(crate) async fn add_partitions(request: &Request) -> Result<Response> {
    let UpdateRequest { partitions_count: Integer(count) } = request.json()?;
    let admin = request.admin();
    let topic = topic_lookup::topic(&admin, &request.topic()?).await?;
    admin.create_partitions(&topic.name, count, None, request.validate_only).await??;
    // A broker may not have the new metadata yet, so the topic is not described again.
    let partitions_count = usize::try_from(count).unwrap_or_default();
    ok(Topic { partitions_count, ..Topic::existing(request, &topic) }.into_resource(request))
}

pub(crate) async fn delete(request: &Request) -> Result<Response> {
    let results = request.admin().delete_topics(&[request.topic()?]).await?;
    results.into_values().try_for_each(|result| result)?;
    no_content()
}
