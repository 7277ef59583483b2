//! Creates the output topics of pipes with the configs of their event classes, and checks records
//! against their limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Admin, Client, ClientError, ConfigResource, ConfigResourceType, NewTopic, ProducerRecord,
};
use keld_env::Monotonic;
use keld_pipes::Class;
use keld_security::acl::AclOperation;
use keld_types::{ErrorCode, TopicName};
use parking_lot::Mutex;

use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::OwnerPermissions;

/// Creates a topic. Returns false if it already exists.
pub(crate) async fn create(admin: &Admin, new: NewTopic) -> Result<bool, ClientError> {
    let name = new.name.clone();
    match admin.create_topics(&[new], false).await?.remove(&name) {
        Some(Err(error)) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => Ok(false),
        Some(Err(error)) => Err(ClientError::Api { what: format!("creating topic {name}"), error }),
        _ => Ok(true),
    }
}

/// The maximum size in bytes of a record that a pipe writes, even if the topic allows more. Pipes
/// also create dead-letter topics with this `max.message.bytes`, so that oversized records are
/// stored there untruncated.
pub(crate) const RECORD_BYTES_MAX: usize = 16 << 20;

/// The maximum record size in bytes that is assumed for a topic whose configuration cannot be read:
/// just below Kafka's default.
const DEFAULT_RECORD_BYTES_MAX: usize = 1 << 20;

/// The maximum number of bytes that a single-record batch takes beyond the record's key, value and
/// headers. `HEADER_OVERHEAD` is the same for each header.
const RECORD_OVERHEAD: usize = 100;
const HEADER_OVERHEAD: usize = 10;

/// If a topic's cached limits would reject a record and are older than this, they are read again,
/// in case they were raised.
const LIMITS_AGE_MAX: Duration = Duration::from_secs(1);

pub(crate) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";

/// The topic configs that a topic-to-topic pipe copies from its input topic when it creates its
/// output topic.
const INHERITED_CONFIGS: [&str; 4] =
    ["cleanup.policy", "retention.ms", "min.insync.replicas", MAX_MESSAGE_BYTES];

/// The producer batch size. At most five batches are in flight and each may wait for an fsync, so
/// small batches would limit throughput.
pub(crate) const BATCH_BYTES: usize = 128 << 10;

/// Whether the broker rejected a batch because of a record in it, so that a retry cannot succeed.
pub(crate) fn is_record_rejection(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP | ErrorCode::MESSAGE_TOO_LARGE
        )
    )
}

/// Returns an upper bound on the size in bytes of a batch that contains only `record`.
pub(crate) fn batch_bytes(record: &ProducerRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers =
        record.headers.iter().map(|it| HEADER_OVERHEAD + it.key.len() + length(&it.value));
    RECORD_OVERHEAD + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

/// The topic configs that can make a broker reject a record. A pipe checks them before it sends a
/// record, because one rejected record fails its whole transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicLimits {
    pub(crate) record_bytes_max: usize,
    pub(crate) is_compacted: bool,
    read_at: Monotonic,
}

impl TopicLimits {
    fn violation(&self, record: &ProducerRecord) -> Option<String> {
        let (bytes, bytes_max, topic) = (batch_bytes(record), self.record_bytes_max, &record.topic);
        if bytes > bytes_max {
            return Some(format!(
                "the record has {bytes} bytes, and the limit for topic {topic} is {bytes_max}: raise \
                 its {MAX_MESSAGE_BYTES}, up to {RECORD_BYTES_MAX}"
            ));
        }
        let needs_key = self.is_compacted && record.key.is_none();
        needs_key.then(|| format!("the record has no key, which compacted topic {topic} requires"))
    }
}

/// The kind of data that a pipe writes to a topic, which decides the topic's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TopicRole {
    /// A topic for events.
    Events,
    /// A topic for the changes of a table, whose rows can be large.
    Changes,
    DeadLetters,
}

/// Creates a pipe's output topics on demand, and caches the record limits of the topics that are
/// known to exist.
#[derive(Debug)]
pub(crate) struct Topics {
    admin: Admin,
    permissions: Arc<OwnerPermissions>,
    known: Mutex<BTreeMap<String, TopicLimits>>,
}

impl Topics {
    pub(crate) fn new(client: &Client, permissions: &Arc<OwnerPermissions>) -> Self {
        Self {
            admin: Admin::new(client.clone()),
            permissions: Arc::clone(permissions),
            known: Mutex::default(),
        }
    }

    /// Returns the cached limits that a topic's configs put on records, or `None` if `ensure` has
    /// not yet succeeded for the topic.
    pub(crate) fn limits(&self, name: &str) -> Option<TopicLimits> {
        self.known.lock().get(name).copied()
    }

    /// Clears the cache of existing output topics and their record limits. Called after a broker
    /// has rejected a record that the cached limits allowed.
    pub(crate) fn forget(&self) {
        self.known.lock().clear();
    }

    /// Completes once a cached topic among `names` is gone. A transaction would retry it for minutes,
    /// and hold up the readers of all source positions.
    pub(crate) async fn until_deleted(&self, names: &[String]) -> PipeError {
        const INTERVAL: Duration = Duration::from_secs(3);
        let client = self.admin.client();
        let clock = &*client.env().clock;
        let mut suspect = None;
        loop {
            clock.sleep_until(clock.monotonic() + INTERVAL).await;
            let mut topics: Vec<TopicName> =
                names.iter().map(|it| TopicName::new(it.as_str())).collect();
            topics.retain(|topic| self.limits(topic.as_str()).is_some());
            if topics.is_empty() {
                continue;
            }

            // The metadata may lack a new topic for a moment.
            let Ok(metadata) = client.refresh_topics(topics.clone(), false).await else { continue };
            let missing = topics.into_iter().find(|topic| !metadata.topics.contains_key(topic));
            if let Some(topic) = &missing
                && missing == suspect
            {
                return PipeError::unavailable(format!(
                    "topic {topic} was deleted or renamed: creating it again"
                ));
            }
            suspect = missing;
        }
    }

    /// The reason why the broker would reject a record, if there is one.
    pub(crate) async fn violation(
        &self,
        limits: TopicLimits,
        record: &ProducerRecord,
    ) -> Option<String> {
        let reason = limits.violation(record)?;
        if self.admin.client().env().clock.monotonic() < limits.read_at + LIMITS_AGE_MAX {
            return Some(reason);
        }
        self.read_limits(record.topic.as_str(), limits.record_bytes_max).await.violation(record)
    }

    /// Creates a topic with the configs of `class` if it is missing.
    pub(crate) async fn ensure(
        &self,
        name: &str,
        class: &Class,
        role: TopicRole,
    ) -> Result<TopicLimits, PipeError> {
        let brokers = self.admin.describe_cluster(false).await?.brokers.len();
        let mut configs = class.of_topic(brokers);
        if role != TopicRole::Events {
            configs.insert(MAX_MESSAGE_BYTES.to_owned(), RECORD_BYTES_MAX.to_string());
        }
        // One replica more than `min.insync.replicas`, to tolerate one failed broker.
        let replicas = match class.replicas_min {
            ..2 => None,
            least => i16::try_from(brokers.min(usize::from(least) + 1)).ok(),
        };
        let new = NewTopic {
            replication_factor: replicas,
            configs,
            ..NewTopic::new(TopicName::new(name))
        };
        let is_new = self.create_as_owner(new).await?;
        let is_large = is_new && role != TopicRole::Events;
        Ok(self
            .read_limits(name, if is_large { RECORD_BYTES_MAX } else { DEFAULT_RECORD_BYTES_MAX })
            .await)
    }

    /// Creates the topic `name` if it is missing. It copies the partition count, replication factor
    /// and retention configs from the topic `model`.
    pub(crate) async fn ensure_like(
        &self,
        name: &str,
        model: &TopicName,
    ) -> Result<TopicLimits, PipeError> {
        let metadata = self.admin.client().refresh_topics([model.clone()], false).await;
        let metadata = metadata?;
        let partitions = metadata.topics.get(model).map(|topic| &topic.partitions);
        let replicas = partitions.and_then(|all| all.iter().map(|it| it.replicas.len()).min());
        let resource = ConfigResource::new(ConfigResourceType::Topic, model.as_str());
        let configs = self.configs(&resource).await?.into_iter();
        let configs = configs.filter(|(name, _)| INHERITED_CONFIGS.contains(&name.as_str()));
        let new = NewTopic {
            partitions: partitions.and_then(|all| i32::try_from(all.len()).ok()),
            replication_factor: replicas.and_then(|count| i16::try_from(count).ok()),
            configs: configs.filter_map(|(name, value)| Some((name, value?))).collect(),
            ..NewTopic::new(TopicName::new(name))
        };
        self.create_as_owner(new).await?;
        Ok(self.read_limits(name, DEFAULT_RECORD_BYTES_MAX).await)
    }

    /// Returns the record limits of the dead-letter topic `name`. If the topic is missing, first
    /// creates it with the configs of the event class `class`.
    pub(crate) async fn dead_letter_limits(
        &self,
        name: &str,
        class: &Class,
    ) -> Result<TopicLimits, PipeError> {
        self.permissions.check(AclOperation::Write, name)?;
        match self.limits(name) {
            Some(limits) => Ok(limits),
            None => self.ensure(name, class, TopicRole::DeadLetters).await,
        }
    }

    /// Creates the topic `new` after checking that the pipe's owner has `WRITE` and `CREATE` on it.
    /// Returns false if the topic already exists, in which case only `WRITE` is checked.
    async fn create_as_owner(&self, new: NewTopic) -> Result<bool, PipeError> {
        let (client, topic) = (self.admin.client(), new.name.clone());
        self.permissions.check_new_output(topic.as_str())?;
        let known = client.refresh_topics([topic.clone()], false).await?;
        if known.topics.contains_key(&topic) {
            return Ok(false);
        }
        self.permissions.check(AclOperation::Create, topic.as_str())?;
        let is_new = create(&self.admin, new).await?;
        // Wait until the topic appears in the metadata.
        client.topic(&topic, true).await?;
        Ok(is_new)
    }

    /// Reads the limits that a topic's configs put on records, and caches them. If the read fails,
    /// for example without the `DESCRIBE_CONFIGS` permission, the size limit is taken to be
    /// `assumed_bytes_max`.
    async fn read_limits(&self, name: &str, assumed_bytes_max: usize) -> TopicLimits {
        let topic = ConfigResource::new(ConfigResourceType::Topic, name);
        let configs = self.configs(&topic).await.unwrap_or_default();
        let config = |name: &str| configs.get(name)?.as_deref();
        let bytes_max = config(MAX_MESSAGE_BYTES).and_then(|text| text.parse().ok());
        let limits = TopicLimits {
            record_bytes_max: bytes_max.unwrap_or(assumed_bytes_max).min(RECORD_BYTES_MAX),
            is_compacted: config("cleanup.policy").is_some_and(|it| it.contains("compact")),
            read_at: self.admin.client().env().clock.monotonic(),
        };
        self.known.lock().insert(name.to_owned(), limits);
        limits
    }

    async fn configs(
        &self,
        topic: &ConfigResource,
    ) -> Result<BTreeMap<String, Option<String>>, ClientError> {
        let described =
            self.admin.describe_configs(std::slice::from_ref(topic), false, false).await?;
        Ok(described
            .into_values()
            .flatten()
            .flatten()
            .map(|entry| (entry.name, entry.value))
            .collect())
    }
}
