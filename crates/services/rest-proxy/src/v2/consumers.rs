//! The routes of consumer instances. An instance lives on the node that created it (`base_uri`) and
//! ends after five minutes without a request, or when its creator's password changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use keld_client::{ConsumerConfig, OffsetAndMetadata, OffsetReset, OffsetSpec};
use keld_env::{Env, Monotonic};
use keld_http::access::{AclOperation, Action, Identity, ResourceType};
use keld_types::{
    GroupId, Offset, PartitionIndex, Principal, TopicName, TopicPartition, percent_encode,
};
use parking_lot::{Mutex, MutexGuard};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex as AsyncMutex, OwnedMappedMutexGuard, OwnedMutexGuard};

use super::consumer_instance::Instance;
use super::fetch::{PollLimits, TIMEOUT_DEFAULT};
use crate::embedded_format::Format;
use crate::error::{RestError, Result};
use crate::json::{Integer, Scalar, Timestamp};
use crate::password_revocation::is_revoked;
use crate::request::{Request, no_content, ok};
use crate::topic_lookup;

const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Maximum number of consumer instances on a node.
const INSTANCES_MAX: usize = 1_000;

/// The consumer instances on this node, by user, group and instance name.
#[derive(Debug, Default)]
pub(crate) struct Consumers(Mutex<BTreeMap<InstanceKey, Entry>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct InstanceKey {
    owner: Principal,
    /// The user groups in the token of the consumer instance's creator. The consumer runs with
    /// those groups' permissions, so a token with different groups must not be able to use it.
    owner_groups: Vec<String>,
    group: String,
    name: String,
}

#[derive(Debug)]
struct Entry {
    /// The consumer instance, locked so that it serves one request at a time. `None` once it is
    /// closed.
    instance: Arc<AsyncMutex<Option<Instance>>>,
    creator: Identity,
    last_used: Monotonic,
}

type InstanceGuard = OwnedMappedMutexGuard<Option<Instance>, Instance>;

/// The body of a request to create a consumer instance. Unknown fields are an error, because a
/// misspelled `auto.commit.enable` would leave auto-commit on.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateRequest {
    name: Option<Scalar>,
    id: Option<Scalar>,
    format: Option<String>,
    #[serde(rename = "auto.offset.reset")]
    offset_reset: Option<String>,
    #[serde(rename = "auto.commit.enable", alias = "enable.auto.commit")]
    auto_commit: Option<Scalar>,
    #[serde(rename = "fetch.min.bytes", alias = "responseMinBytes")]
    fetch_bytes_min: Option<Integer<i32>>,
    #[serde(rename = "consumer.request.timeout.ms", alias = "requestWaitMs")]
    timeout_ms: Option<Integer<i64>>,
    #[serde(rename = "validate_only", alias = "dry_run")]
    _validate_only: Option<IgnoredAny>,
}

#[derive(Serialize)]
struct CreateResponse {
    instance_id: String,
    base_uri: String,
}

#[derive(Deserialize)]
struct SubscribeRequest {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

#[derive(Serialize)]
struct Subscription<'a> {
    topics: Vec<&'a str>,
}

#[derive(Deserialize)]
struct PartitionsRequest {
    partitions: Vec<RequestedPartition>,
}

#[derive(Deserialize)]
struct RequestedPartition {
    topic: String,
    partition: Integer<i32>,
}

#[derive(Serialize)]
struct Assignment<'a> {
    partitions: Vec<AssignedPartition<'a>>,
}

#[derive(Serialize)]
struct AssignedPartition<'a> {
    topic: &'a str,
    partition: i32,
}

/// The body of a REST request to commit offsets. Unknown fields are an error. If they were ignored,
/// a request with a misspelled `offsets` field would commit all records returned so far.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CommitRequest {
    offsets: Option<Vec<RequestedOffset>>,
    #[serde(rename = "validate_only", alias = "dry_run")]
    _validate_only: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct SeekRequest {
    offsets: Option<Vec<RequestedOffset>>,
    timestamps: Option<Vec<RequestedTimestamp>>,
}

#[derive(Deserialize)]
struct RequestedOffset {
    topic: String,
    partition: Integer<i32>,
    offset: Integer<i64>,
    metadata: Option<String>,
}

#[derive(Deserialize)]
struct RequestedTimestamp {
    topic: String,
    partition: Integer<i32>,
    timestamp: Timestamp,
}

#[derive(Serialize)]
struct CommittedOffsets {
    offsets: Vec<CommittedOffset>,
}

#[derive(Serialize)]
struct CommittedOffset {
    topic: String,
    partition: i32,
    offset: i64,
    metadata: String,
}

fn invalid(message: impl Into<String>) -> RestError {
    RestError::unprocessable(422, message)
}

fn instance_not_found() -> RestError {
    RestError::not_found(40403, "Consumer instance not found.")
}

fn instance_key(request: &Request, name: &str) -> InstanceKey {
    let owner = request.identity.principal().clone();
    let mut owner_groups = owner.groups().to_vec();
    owner_groups.sort();
    let (group, name) = (request.param("group").to_owned(), name.to_owned());
    InstanceKey { owner, owner_groups, group, name }
}

fn topic_name(name: &str) -> Result<TopicName> {
    name.parse().map_err(|_| invalid(format!("`{name}` is not a valid topic name")))
}

fn topic_partition(topic: &str, Integer(index): Integer<i32>) -> Result<TopicPartition> {
    if index < 0 {
        return Err(invalid(format!("partition {index} of topic {topic} is negative")));
    }
    Ok(TopicPartition::new(topic_name(topic)?, PartitionIndex::new(index)))
}

fn requested_partitions(request: &Request) -> Result<Vec<TopicPartition>> {
    let PartitionsRequest { partitions } = request.json_v2(422)?;
    partitions.iter().map(|entry| topic_partition(&entry.topic, entry.partition)).collect()
}

impl Entry {
    /// Closes a REST consumer instance, after waiting for any request that is using it to finish.
    async fn close(self) -> Result<()> {
        let instance = self.instance.lock().await.take();
        instance.ok_or_else(instance_not_found)?.close().await
    }
}

impl Consumers {
    /// Removes the consumer instances that have been idle for too long or whose creator's password
    /// has changed, and closes them in the background. Only instances that `is_selected` accepts
    /// are considered.
    pub(crate) fn close_ended(&self, env: &Env, is_selected: impl Fn(&InstanceKey) -> bool) {
        let now = env.clock.monotonic();
        let has_ended = |entry: &Entry| {
            now.saturating_sub(entry.last_used) >= IDLE_TIMEOUT || is_revoked(&entry.creator)
        };
        let mut entries = self.0.lock();
        for (_, entry) in entries.extract_if(.., |key, entry| is_selected(key) && has_ended(entry))
        {
            let close = async move {
                if let Err(error) = entry.close().await {
                    tracing::debug!(%error, "cannot close an ended REST consumer");
                }
            };
            env.spawn.spawn("close ended consumer", Box::pin(close));
        }
    }

    /// Locks and returns the map of consumer instances. First removes the instance `key` if it has
    /// been idle for too long or its creator's password has changed.
    fn entries(
        &self,
        env: &Env,
        key: &InstanceKey,
    ) -> MutexGuard<'_, BTreeMap<InstanceKey, Entry>> {
        self.close_ended(env, |other| other == key);
        self.0.lock()
    }

    /// Waits for exclusive access to the consumer instance that the REST request's path names.
    async fn acquire(&self, request: &Request) -> Result<InstanceGuard> {
        let instance = {
            let env = request.client.env();
            let key = instance_key(request, request.param("instance"));
            let mut entries = self.entries(env, &key);
            let entry = entries.get_mut(&key).ok_or_else(instance_not_found)?;
            // The instance's connections have the address of the client that created it.
            if entry.creator.host() != request.identity.host() {
                let name = request.param("group");
                let (operation, resource_type) = (AclOperation::Read, ResourceType::Group);
                request.identity.require(Action { operation, resource_type, name })?;
            }
            entry.last_used = env.clock.monotonic();
            Arc::clone(&entry.instance)
        };
        OwnedMutexGuard::try_map(instance.lock_owned().await, Option::as_mut)
            .map_err(|_| instance_not_found())
    }
}

impl CreateRequest {
    fn into_instance(self, request: &Request) -> Result<Instance> {
        let invalid = |name: &str, value: &str, allowed: &str| {
            let message =
                format!("Invalid consumer configuration: `{name}` must be {allowed}, not {value}");
            RestError::unprocessable(42204, message)
        };
        let format = self.format.as_deref().unwrap_or("binary");
        let format = Format::from_v2_name(format).ok_or_else(|| {
            invalid("format", format, "binary, json, avro, jsonschema or protobuf")
        })?;
        let offset_reset = match self.offset_reset.map(|text| text.to_lowercase()).as_deref() {
            None | Some("latest") => OffsetReset::Latest,
            Some("earliest") => OffsetReset::Earliest,
            Some("none") => OffsetReset::None,
            Some(other) => {
                return Err(invalid("auto.offset.reset", other, "earliest, latest or none"));
            }
        };
        let auto_commit = match self.auto_commit.map(|text| text.0.to_lowercase()).as_deref() {
            None | Some("true") => true,
            Some("false") => false,
            Some(other) => return Err(invalid("auto.commit.enable", other, "true or false")),
        };
        let config = ConsumerConfig {
            group: Some(GroupId::new(request.param("group"))),
            offset_reset,
            auto_commit,
            // Confluent's default is -1, which means no minimum.
            fetch_bytes_min: self.fetch_bytes_min.map_or(1, |Integer(bytes)| bytes.max(1)),
            create_topics: false,
            ..ConsumerConfig::default()
        };
        let timeout = self.timeout_ms.and_then(|Integer(ms)| u64::try_from(ms).ok());
        let timeout = timeout.map_or(TIMEOUT_DEFAULT, Duration::from_millis);
        Instance::new(&request.client, config, format, timeout)
    }
}

/// Fails unless the caller is authorized for the consumer group in the request's path. This keeps
/// unauthorized callers from using up the node's limited number of consumer instances.
async fn authorize_group(request: &Request) -> Result<()> {
    let name = request.param("group");
    let action =
        Action { operation: AclOperation::Describe, resource_type: ResourceType::Group, name };
    if !request.identity.allows(action) {
        // The brokers have the last word, because they may already know a newer ACL.
        request.admin().group_coordinator(&GroupId::new(name)).await?;
    }
    Ok(())
}

pub(crate) async fn create(request: &Request, consumers: &Consumers) -> Result<Response> {
    authorize_group(request).await?;
    let env = request.client.env();
    let mut body: CreateRequest = request.json_v2(42204)?;
    let name = match body.name.take().or(body.id.take()) {
        Some(Scalar(name)) if !name.is_empty() => name,
        _ => format!("rest-{}", env.random.uuid()),
    };
    let instance = Arc::new(AsyncMutex::new(Some(body.into_instance(request)?)));
    let key = instance_key(request, &name);
    let mut entries = consumers.entries(env, &key);
    if entries.contains_key(&key) {
        let message =
            "Consumer with specified consumer ID already exists in the specified consumer group.";
        return Err(RestError::new(StatusCode::CONFLICT, 40902, message));
    }
    if entries.len() >= INSTANCES_MAX {
        let message = format!(
            "this node has reached its limit of {INSTANCES_MAX} consumer instances: delete unused \
             instances, or use another node"
        );
        return Err(RestError::new(StatusCode::SERVICE_UNAVAILABLE, 50301, message));
    }
    let creator = request.identity.clone();
    entries.insert(key, Entry { instance, creator, last_used: env.clock.monotonic() });
    let (group, instance) = (percent_encode(request.param("group")), percent_encode(&name));
    let base_uri = format!("{}/consumers/{group}/instances/{instance}", request.base_url);
    ok(CreateResponse { instance_id: name, base_uri })
}

pub(crate) async fn delete(request: &Request, consumers: &Consumers) -> Result<Response> {
    let key = instance_key(request, request.param("instance"));
    let entry = consumers.entries(request.client.env(), &key).remove(&key);
    entry.ok_or_else(instance_not_found)?.close().await?;
    no_content()
}

pub(crate) async fn subscribe(request: &Request, consumers: &Consumers) -> Result<Response> {
    let mut instance = consumers.acquire(request).await?;
    let SubscribeRequest { topics, topic_pattern } = request.json_v2(422)?;
    match (topics, topic_pattern) {
        (topics, Some(pattern)) if topics.as_ref().is_none_or(Vec::is_empty) => {
            instance.subscribe_to_pattern(&pattern)?;
        }
        (Some(topics), None) => {
            instance
                .subscribe(topics.iter().map(|name| topic_name(name)).collect::<Result<_>>()?)?;
        }
        (None, None) => return Err(invalid("`topics` or `topic_pattern` is required")),
        (_, Some(_)) => {
            let message = "Illegal state: `topics` and `topic_pattern` are mutually exclusive";
            return Err(RestError::new(StatusCode::CONFLICT, 40903, message));
        }
    }
    no_content()
}

pub(crate) async fn subscription(request: &Request, consumers: &Consumers) -> Result<Response> {
    let topics = consumers.acquire(request).await?.topics();
    ok(Subscription { topics: topics.iter().map(TopicName::as_str).collect() })
}

pub(crate) async fn unsubscribe(request: &Request, consumers: &Consumers) -> Result<Response> {
    consumers.acquire(request).await?.unsubscribe(&request.client).await?;
    no_content()
}

pub(crate) async fn poll(request: &Request, consumers: &Consumers) -> Result<Response> {
    let mut instance = consumers.acquire(request).await?;
    let accepted: Vec<Format> = Format::named_in(request.header("accept")).collect();
    if !accepted.is_empty() && !accepted.contains(&instance.format) {
        let message = "The requested embedded data format does not match the deserializer for \
                       this consumer instance";
        return Err(RestError::new(StatusCode::NOT_ACCEPTABLE, 40601, message));
    }
    let limits = PollLimits::parse(request, instance.default_timeout)?;
    let key = instance_key(request, request.param("instance"));
    let creator_host = consumers.0.lock().get(&key).map(|entry| entry.creator.host());
    let is_elsewhere = creator_host != Some(request.identity.host());
    ok(instance.poll(limits, &request.identity, is_elsewhere, &request.schemas).await?)
}

pub(crate) async fn commit(request: &Request, consumers: &Consumers) -> Result<Response> {
    let mut instance = consumers.acquire(request).await?;
    let CommitRequest { offsets, .. } = request.json_v2(422)?;
    let Some(offsets) = offsets else {
        instance.rewound()?.commit().await?;
        return no_content();
    };
    let mut commits = BTreeMap::new();
    for entry in offsets {
        // The request has the last processed offset, and Kafka stores the next one.
        let next = entry.offset.0.checked_add(1).filter(|next| *next >= 0);
        let next = next.ok_or_else(|| invalid(format!("invalid offset {}", entry.offset.0)))?;
        let metadata = entry.metadata.unwrap_or_default();
        let commit = OffsetAndMetadata { offset: Offset::new(next), metadata };
        commits.insert(topic_partition(&entry.topic, entry.partition)?, commit);
    }
    instance.commit_offsets(&commits).await?;
    no_content()
}

pub(crate) async fn committed(request: &Request, consumers: &Consumers) -> Result<Response> {
    let instance = consumers.acquire(request).await?;
    let partitions = requested_partitions(request)?;
    let mut offsets = Vec::new();
    for (partition, committed) in instance.consumer().committed(&partitions).await? {
        let committed = committed?;
        offsets.push(CommittedOffset {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            offset: committed.offset.get(),
            metadata: committed.metadata,
        });
    }
    ok(CommittedOffsets { offsets })
}

pub(crate) async fn assign(request: &Request, consumers: &Consumers) -> Result<Response> {
    consumers.acquire(request).await?.rewound()?.assign(requested_partitions(request)?)?;
    no_content()
}

pub(crate) async fn assignment(request: &Request, consumers: &Consumers) -> Result<Response> {
    let assigned = consumers.acquire(request).await?.consumer().assignment();
    let partitions = assigned
        .iter()
        .map(|id| AssignedPartition { topic: id.topic.as_str(), partition: id.partition.get() });
    ok(Assignment { partitions: partitions.collect() })
}

pub(crate) async fn seek(request: &Request, consumers: &Consumers) -> Result<Response> {
    let mut instance = consumers.acquire(request).await?;
    let SeekRequest { offsets, timestamps } = request.json_v2(422)?;
    if offsets.is_none() && timestamps.is_none() {
        return Err(invalid("`offsets` or `timestamps` is required"));
    }
    let mut positions = Vec::new();
    for entry in offsets.unwrap_or_default() {
        if entry.offset.0 < 0 {
            return Err(invalid(format!("invalid offset {}", entry.offset.0)));
        }
        positions.push((topic_partition(&entry.topic, entry.partition)?, entry.offset.0));
    }
    let admin = request.admin();
    for entry in timestamps.unwrap_or_default() {
        let partition = topic_partition(&entry.topic, entry.partition)?;
        // The end is read first, so that a record produced between the two lookups is not skipped.
        let end = topic_lookup::offset(&admin, &partition, OffsetSpec::Latest).await?;
        let spec = OffsetSpec::Timestamp(entry.timestamp.0);
        let offset = topic_lookup::offset(&admin, &partition, spec).await?;
        positions.push((partition, if offset < 0 { end } else { offset }));
    }
    let consumer = instance.rewound()?;
    for (partition, offset) in positions {
        consumer.seek(&partition, Offset::new(offset))?;
    }
    no_content()
}

pub(crate) async fn seek_to_beginning(
    request: &Request,
    consumers: &Consumers,
) -> Result<Response> {
    seek_to(request, consumers, OffsetSpec::Earliest).await
}

pub(crate) async fn seek_to_end(request: &Request, consumers: &Consumers) -> Result<Response> {
    seek_to(request, consumers, OffsetSpec::Latest).await
}

async fn seek_to(request: &Request, consumers: &Consumers, spec: OffsetSpec) -> Result<Response> {
    let mut instance = consumers.acquire(request).await?;
    let consumer = instance.rewound()?;
    for partition in requested_partitions(request)? {
        consumer.seek_to(&partition, spec)?;
    }
    no_content()
}
