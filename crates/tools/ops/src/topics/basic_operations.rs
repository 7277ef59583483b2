//! Creates, lists, describes, grows and deletes topics.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, ConfigResource, ConfigResourceType, NewTopic, OffsetSpec};
use keld_types::{BrokerId, ErrorCode, IsolationLevel, TopicName, TopicPartition};
use serde::Serialize;

use super::coverage::{self, TopicCoverage};
use super::tiering::{StoreReports, TieredPartition};
use crate::command_error::{Failure, Outcome};
use crate::config_units::{unit_hint, without_unit};
use crate::kafka_error_messages::kafka_message;
use crate::shared_arguments::{meant, topic_name};
use crate::shared_reports::{Done, Partial};
use crate::start_positions::bounds;
use crate::text_formatting::plural;

/// The time within which a new leader reports that it waits for the object store.
const WAIT_REPORTED_WITHIN: Duration = Duration::from_secs(4);

/// The number of topics per DescribeConfigs request. The response has all their configs.
const DESCRIBED_TOPICS_MAX: usize = 200;

/// Validates topic names.
pub fn names(names: &[String]) -> Result<Vec<TopicName>, Failure> {
    names.iter().map(|name| topic_name(name)).collect()
}

/// A request to create topics with the same settings.
#[derive(Clone, Debug)]
pub struct CreateRequest {
    /// The names of the topics to create.
    pub names: Vec<TopicName>,
    /// The number of partitions of each topic. `None` uses the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// The replication factor of each topic. `None` uses the broker's `default.replication.factor`.
    pub replicas: Option<i16>,
    /// Topic configs as `KEY=VALUE`.
    pub configs: Vec<String>,
    /// Whether to skip topics that already exist.
    pub if_not_exists: bool,
}

/// A topic that was created.
#[derive(Clone, Debug, Serialize)]
pub struct CreatedTopic {
    /// The name of the created topic.
    pub topic: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: i16,
    result: &'static str,
}

/// Creates topics. One topic's failure does not affect the others.
pub async fn create(
    admin: &Admin,
    request: &CreateRequest,
) -> Result<Partial<Vec<CreatedTopic>>, Failure> {
    let mut configs = BTreeMap::new();
    for pair in &request.configs {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| Failure::usage(format!("`{pair}` is not KEY=VALUE")))?;
        configs.insert(key.trim().to_owned(), without_unit(key, value.trim()));
    }
    let topic = |name: &TopicName| {
        let mut topic = NewTopic::new(name.clone());
        topic.partitions = request.partitions;
        topic.replication_factor = request.replicas;
        topic.configs.clone_from(&configs);
        topic
    };
    let topics: Vec<NewTopic> = request.names.iter().map(topic).collect();
    let (mut report, mut outcome) = (Vec::new(), Ok(()));
    for (name, result) in admin.create_topics(&topics, false).await? {
        match result {
            Ok(created) => report.push(CreatedTopic {
                topic: name.to_string(),
                partitions: created.partitions,
                replicas: created.replication_factor,
                result: "created",
            }),
            Err(error)
                if request.if_not_exists && error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
            Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                let failure = Failure::failed(kafka_message(&error));
                outcome = Err(failure.with_hint(grant_hint("create", &name)));
            }
            Err(error) => {
                let pairs = configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                let hint = meant(ConfigResourceType::Topic, pairs.clone())
                    .or_else(|| unit_hint(pairs))
                    .filter(|_| error.code == ErrorCode::INVALID_CONFIG)
                    .or_else(|| error.advice().map(str::to_owned));
                let message = kafka_message(&error);
                outcome = Err(Failure::Failed { message, hint, code: Some(error.code) });
            }
        }
    }
    Ok(Partial { report, outcome })
}

/// A topic in a listing.
#[derive(Clone, Debug, Serialize)]
pub struct TopicSummary {
    /// The topic's name.
    pub topic: String,
    partitions: usize,
    internal: bool,
    id: String,
}

/// Lists the topics that the user may describe.
pub async fn list(admin: &Admin, include_internal: bool) -> Result<Vec<TopicSummary>, Failure> {
    let topics = admin.list_topics(include_internal).await?.into_iter().map(|topic| TopicSummary {
        topic: topic.name.to_string(),
        partitions: topic.partitions,
        internal: topic.is_internal,
        id: topic.id.to_string(),
    });
    Ok(topics.collect())
}

/// A partition's leader, replicas and offsets.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionInfo {
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: i32,
    leader: Option<i32>,
    epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// The partition's log start offset. `None` if its leader is unavailable.
    start: Option<i64>,
    end: Option<i64>,
    /// The local and remote size, if the topic is tiered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiering: Option<TieredPartition>,
    /// Whether the whole topic is covered, if it has `keld.durability=object`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<TopicCoverage>,
}

/// Describes all partitions of the topics.
pub async fn describe(admin: &Admin, topics: &[TopicName]) -> Result<Vec<PartitionInfo>, Failure> {
    let mut partitions = Vec::new();
    for (name, result) in admin.describe_topics(topics).await? {
        let topic = result.map_err(|error| Failure::of_topic(&name, &error))?;
        let named = topic.partitions.into_iter();
        partitions.extend(named.map(|it| (TopicPartition::new(name.clone(), it.index), it)));
    }
    let leaders: Vec<_> = partitions.iter().map(|(name, it)| (name.clone(), it.leader)).collect();
    let clock = &admin.client().env().clock;
    let mut is_first = true;
    let (stored, (starts, ends)) = loop {
        // A waiting leader would be asked until the timeout.
        let stored = StoreReports::read(admin, &leaders).await.with_coordinators(admin).await;
        let waiting = stored.waiting_leaders();
        let served = partitions.iter().filter(|(name, _)| !waiting.contains(name));
        let all = |spec| served.clone().map(|(name, _)| (name.clone(), spec)).collect();
        let level = IsolationLevel::ReadUncommitted;
        let list = async {
            let starts = admin.list_offsets(&all(OffsetSpec::Earliest), level).await?;
            Ok::<_, Failure>((starts, admin.list_offsets(&all(OffsetSpec::Latest), level).await?))
        };

        let may_wait = std::mem::take(&mut is_first) && !stored.statuses.is_empty();
        tokio::select! {
            biased;
            offsets = Box::pin(list) => break (stored, offsets?),
            () = clock.sleep_until(clock.monotonic() + WAIT_REPORTED_WITHIN), if may_wait => {}
        }
    };
    let mut tiered = stored.tiered_partitions(&leaders);
    let mut coverages = BTreeMap::new();
    for topic in &stored.object {
        let own = leaders.iter().filter(|(name, _)| name.topic.as_str() == topic);
        let own: Vec<_> = own.map(|(_, leader)| *leader).collect();
        coverages.insert(topic.as_str(), coverage::of_topic(topic, &own, &stored.statuses));
    }

    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
    let described = partitions.iter().map(|(name, partition)| {
        let [start, end] =
            [&starts, &ends].map(|listed| Some(listed.get(name)?.as_ref().ok()?.offset.get()));
        PartitionInfo {
            topic: name.topic.to_string(),
            partition: partition.index.get(),
            leader: partition.leader.map(BrokerId::get),
            epoch: partition.leader_epoch.get(),
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            start,
            end,
            tiering: tiered.remove(name),
            coverage: coverages.get(name.topic.as_str()).cloned(),
        }
    });
    Ok(described.collect())
}

/// A topic's config overrides. The value of a sensitive config is `None`.
type Overrides = BTreeMap<String, Option<String>>;

/// The config overrides of each of `topics`, by topic name.
pub async fn overrides(
    admin: &Admin,
    topics: &[TopicName],
) -> Result<BTreeMap<TopicName, Result<Overrides, Failure>>, Failure> {
    let mut overrides = BTreeMap::new();
    for some in topics.chunks(DESCRIBED_TOPICS_MAX) {
        let resources: Vec<ConfigResource> = some
            .iter()
            .map(|it| ConfigResource::new(ConfigResourceType::Topic, it.as_str()))
            .collect();
        for (described, entries) in admin.describe_configs(&resources, false, false).await? {
            let topic = TopicName::new(described.name);
            let own = entries.map_err(|error| Failure::of_topic(&topic, &error)).map(|entries| {
                let own = entries.into_iter().filter(keld_client::ConfigEntry::is_topic_override);
                own.map(|entry| (entry.name, entry.value)).collect::<Overrides>()
            });
            overrides.insert(topic, own);
        }
    }
    Ok(overrides)
}

/// Fails if more partitions would corrupt the records of `topic`. An Apache Kafka controller does not
/// refuse that, and a Keld controller only for the brokers' own state.
pub(crate) async fn check_growth(
    admin: &Admin,
    topic: &TopicName,
    allows_compacted: bool,
) -> Outcome {
    let has_state = topic.is_internal() || topic.as_str() == "__remote_log_metadata";
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic.as_str());
    let policies = admin.describe_config(&[resource], "cleanup.policy").await?;
    let is_compacted =
        policies.into_values().filter_map(|it| it.value).any(|it| it.contains("compact"));
    if !has_state && (allows_compacted || !is_compacted) {
        return Ok(());
    }

    // A partition without a leader may have records too.
    let bounds = bounds(admin, topic).await?;
    let count = admin.client().metadata().topics.get(topic).map_or(0, |it| it.partitions.len());
    if bounds.len() >= count && bounds.values().all(|(start, end)| start == end) {
        return Ok(());
    }
    Err(match has_state {
        true => Failure::failed(format!(
            "brokers find their state in {topic} by its partition count, so with more partitions \
             they would lose it"
        ))
        .with_hint("to spread its load, run `keld cluster rebalance`"),
        false => Failure::failed(format!(
            "topic {topic} is compacted and has records; with more partitions, the old values of \
             many keys would never be replaced or deleted"
        ))
        .with_hint(format!(
            "run `keld topic copy {topic} {topic}-new --partitions N --cutover --retire-as {topic}-old`"
        )),
    })
}

/// Increases a topic's partition count to `partitions`, unless that would corrupt its records.
pub async fn grow(
    admin: &Admin,
    topic: &TopicName,
    partitions: i32,
    allows_compacted: bool,
) -> Result<Done, Failure> {
    Box::pin(check_growth(admin, topic, allows_compacted)).await?;
    let result = admin.create_partitions(topic, partitions, None, false).await?;
    result.map_err(|error| Failure::of_topic(topic, &error))?;
    Ok(Done::new(format!("topic {topic} has {}", plural(partitions, "partition"))))
}

/// A topic that was deleted.
#[derive(Clone, Debug, Serialize)]
pub struct DeletedTopic {
    /// The name of the deleted topic.
    pub topic: String,
    result: &'static str,
}

impl DeletedTopic {
    pub(super) fn of(name: &TopicName) -> Self {
        Self { topic: name.to_string(), result: "deleted" }
    }
}

/// Deletes topics with all their records. With `if_exists`, unknown topics are skipped.
pub async fn delete(
    admin: &Admin,
    topics: &[TopicName],
    if_exists: bool,
) -> Result<Partial<Vec<DeletedTopic>>, Failure> {
    let (mut report, mut outcome) = (Vec::new(), Ok(()));
    for (name, result) in admin.delete_topics(topics).await? {
        match result {
            Ok(()) => report.push(DeletedTopic::of(&name)),
            Err(error) if if_exists && error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                let failure = Failure::of_topic(&name, &error);
                outcome = Err(failure.with_hint(grant_hint("delete", &name)));
            }
            Err(error) => outcome = Err(Failure::of_topic(&name, &error)),
        }
    }
    Ok(Partial { report, outcome })
}

/// The hint for a user who lacks the permission for `operation` on `topic`.
fn grant_hint(operation: &str, topic: &TopicName) -> String {
    format!("grant the user the `{operation}` permission on topic {topic}: see `keld acl --help`")
}
