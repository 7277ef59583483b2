//! What one node does for the mirrors of all: makes them, lets them grow, carries their options along.

use super::link::Link;
use super::shared::{Shared, marks_of};
use super::source::Source;
use keld_client::{ClientError, ClusterMetadata, ConfigEntry, ConfigResource, ConfigResourceType};
use keld_config::Scope;
use keld_controller::{Command, Reply};
use keld_links::{
    Choice, MIRROR_EPOCH, MIRROR_LINK, MIRROR_SOURCE_ID, Marks, Mirrored, SourceTopic, Step,
    Wanted, is_of_links, plan, stays_home,
};
use keld_metadata::ConfigMap;
use keld_types::{ErrorCode, LeaderEpoch, TopicName};
use keld_wire::Str;
use keld_wire::messages::create_partitions_request::CreatePartitionsTopic;
use keld_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest,
};
use std::collections::BTreeMap;

/// Topics in one request.
const TOPICS_MAX: usize = 100;
/// DescribeConfigs' number for what is set on the topic itself.
const OF_THE_TOPIC: i8 = 1;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// What stands in the way of topics, by their names here.
type Troubles = BTreeMap<TopicName, String>;

/// Looks after the topics of a link once.
pub(super) async fn keep(
    shared: &Shared,
    link: &Link,
    source: &Source,
    metadata: &ClusterMetadata,
    with_options: bool,
) -> Result<(), ClientError> {
    let there: Vec<SourceTopic> = metadata.topics.values().filter_map(source_topic).collect();
    let config = &link.config;
    let topics = Choice::new(&config.topics, &config.topics_exclude);
    let cluster = shared.facts.cluster_id.to_string();
    let wanted =
        Wanted { link: &link.name, cluster: &cluster, topics: &topics, prefix: &config.prefix };
    let here = here(shared, link, &there);
    let plan = plan(&wanted, &there, &here);
    let mut troubles: Troubles =
        plan.troubles.iter().map(|(name, trouble)| (name.clone(), trouble.to_string())).collect();
    let mut new = Vec::new();
    for (name, step) in plan.steps {
        match step {
            Step::Create { source, epoch } => new.push((name, source, epoch)),
            Step::Grow { partitions } => grow(shared, name, partitions, &mut troubles).await,
            Step::Raise { id, epoch } => {
                let changes = vec![
                    (MIRROR_SOURCE_ID, Some(id.to_string())),
                    (MIRROR_EPOCH, Some(epoch.to_string())),
                ];
                alter(shared, vec![(name, owned(changes))], &mut troubles).await;
            }
        }
    }
    for new in new.chunks(TOPICS_MAX) {
        create(shared, link, source, new, &mut troubles).await?;
    }
    if with_options {
        carry_options(shared, link, source, &mut troubles).await?;
    }
    link.set_troubles(troubles);
    Ok(())
}

fn source_topic(topic: &keld_client::TopicMetadata) -> Option<SourceTopic> {
    let is_own = topic.is_internal || stays_home(&topic.name);
    let epochs = topic.partitions.iter().map(|partition| partition.leader_epoch);
    (!is_own && !topic.partitions.is_empty()).then(|| SourceTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.len(),
        leader_epoch: epochs.max().unwrap_or(LeaderEpoch::new(0)),
    })
}

/// The mirrors of a link, and what has the names of others that it may want.
fn here(shared: &Shared, link: &Link, there: &[SourceTopic]) -> BTreeMap<TopicName, Mirrored> {
    let image = shared.facts.image();
    let prefix = &link.config.prefix;
    let names = there.iter().map(|topic| TopicName::new(format!("{prefix}{}", topic.name)));
    let mirrors = shared.mirrors(&link.name).into_keys();
    names
        .chain(mirrors)
        .filter_map(|name| {
            let topic = image.topic(&name)?;
            let Marks { link, source_id, epoch_min } = marks_of(&image, &name);
            let partitions = topic.partitions.len();
            let epochs = topic.partitions.values().map(|partition| partition.leader_epoch);
            let leader_epoch = epochs.max().unwrap_or(epoch_min);
            Some((name, Mirrored { link, source_id, partitions, epoch_min, leader_epoch }))
        })
        .collect()
}

async fn create(
    shared: &Shared,
    link: &Link,
    source: &Source,
    new: &[(TopicName, SourceTopic, LeaderEpoch)],
    troubles: &mut Troubles,
) -> Result<(), ClientError> {
    let options = options_there(source, new.iter().map(|(_, topic, _)| &topic.name)).await?;
    let mut topics = Vec::new();
    for (name, topic, epoch) in new {
        let Some(entries) = options.get(&topic.name) else { continue };
        let is_mirror = |entry: &ConfigEntry| {
            entry.name == MIRROR_LINK && entry.value.as_ref().is_some_and(|link| !link.is_empty())
        };
        if !link.config.prefix.is_empty() && entries.iter().any(is_mirror) {
            // With links in both directions each would mirror the other's mirrors, without an end.
            let why = "a mirror itself, which links with a prefix leave out";
            troubles.insert(name.clone(), why.to_owned());
            continue;
        }
        let mut configs = carried(link, entries);
        configs.insert(MIRROR_LINK.to_owned(), link.name.to_string());
        configs.insert(MIRROR_SOURCE_ID.to_owned(), topic.id.to_string());
        configs.insert(MIRROR_EPOCH.to_owned(), epoch.to_string());
        topics.push(CreatableTopic {
            name: name.as_str().into(),
            num_partitions: i32::try_from(topic.partitions).unwrap_or(i32::MAX),
            replication_factor: link.config.replication_factor,
            configs: configs
                .into_iter()
                .map(|(name, value)| CreatableTopicConfig {
                    name: name.into(),
                    value: Some(Str::from(value)),
                    ..CreatableTopicConfig::default()
                })
                .collect(),
            ..CreatableTopic::default()
        });
    }
    if topics.is_empty() {
        return Ok(());
    }
    let timeout_ms = shared.facts.config().limits.request_timeout_ms;
    let request = CreateTopicsRequest { topics, timeout_ms, ..CreateTopicsRequest::default() };
    match shared.controller.decide(Command::CreateTopics(request)).await {
        Reply::CreateTopics(response) => {
            for topic in response.topics {
                let name = TopicName::new(&*topic.name);
                if topic.error_code.is_none() {
                    tracing::info!(link = %link.name, topic = %name, "mirror created");
                } else if topic.error_code != ErrorCode::TOPIC_ALREADY_EXISTS {
                    let why = words(topic.error_code, topic.error_message.as_ref());
                    troubles.insert(name, format!("cannot be created: {why}"));
                }
            }
        }
        reply => tracing::warn!(link = %link.name, ?reply, "no mirrors created"),
    }
    Ok(())
}

async fn grow(shared: &Shared, name: TopicName, partitions: usize, troubles: &mut Troubles) {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: name.as_str().into(),
            count: i32::try_from(partitions).unwrap_or(i32::MAX),
            ..CreatePartitionsTopic::default()
        }],
        timeout_ms: shared.facts.config().limits.request_timeout_ms,
        ..CreatePartitionsRequest::default()
    };
    let refused = match shared.controller.decide(Command::CreatePartitions(request)).await {
        Reply::CreatePartitions(response) => response
            .results
            .into_iter()
            .find(|result| !result.error_code.is_none())
            .map(|result| words(result.error_code, result.error_message.as_ref())),
        Reply::Refused(error) => Some(words(error.code, None)),
        _other => Some(words(ErrorCode::UNKNOWN_SERVER_ERROR, None)),
    };
    if let Some(why) = refused {
        troubles.insert(name, format!("cannot get {partitions} partitions: {why}"));
    }
}

/// Values to set, or to remove.
type Changes = Vec<(String, Option<String>)>;

fn owned(changes: Vec<(&str, Option<String>)>) -> Changes {
    changes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

async fn alter(shared: &Shared, topics: Vec<(TopicName, Changes)>, troubles: &mut Troubles) {
    let resources = topics.into_iter().map(|(topic, changes)| AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.id(),
        resource_name: topic.as_str().into(),
        configs: changes
            .into_iter()
            .map(|(name, value)| AlterableConfig {
                name: name.into(),
                config_operation: if value.is_some() { SET } else { DELETE },
                value: value.map(Str::from),
                ..AlterableConfig::default()
            })
            .collect(),
        ..AlterConfigsResource::default()
    });
    let request = IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        ..IncrementalAlterConfigsRequest::default()
    };
    match shared.controller.decide(Command::IncrementalAlterConfigs(request)).await {
        Reply::IncrementalAlterConfigs(response) => {
            for refused in response.responses.iter().filter(|it| !it.error_code.is_none()) {
                let why = words(refused.error_code, refused.error_message.as_ref());
                let name = TopicName::new(&*refused.resource_name);
                troubles.insert(name, format!("options are not carried along: {why}"));
            }
        }
        reply => tracing::warn!(?reply, "options of mirrors not changed"),
    }
}

/// The options of topics at the source.
async fn options_there(
    source: &Source,
    names: impl Iterator<Item = &TopicName>,
) -> Result<BTreeMap<TopicName, Vec<ConfigEntry>>, ClientError> {
    let topic = |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let resources: Vec<_> = names.map(topic).collect();
    let described = source.admin.describe_configs(&resources, false, false).await?;
    let described = described
        .into_iter()
        .filter_map(|(resource, entries)| Some((TopicName::new(resource.name), entries.ok()?)));
    Ok(described.collect())
}

/// What of a topic's options goes with it: what is set there, known here, and not left out.
fn carried(link: &Link, entries: &[ConfigEntry]) -> ConfigMap {
    let goes = |entry: &&ConfigEntry| entry.source == OF_THE_TOPIC && is_carried(link, &entry.name);
    let options = entries.iter().filter(goes);
    options.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

fn is_carried(link: &Link, name: &str) -> bool {
    keld_config::definition(Scope::Topic, name).is_some()
        && !is_of_links(name)
        && !link.config.configs_exclude.iter().any(|left_out| left_out == name)
}

/// Makes the options of mirrors those of their sources. Keld's own that are set here stay, because the
/// source may not know them.
async fn carry_options(
    shared: &Shared,
    link: &Link,
    source: &Source,
    troubles: &mut Troubles,
) -> Result<(), ClientError> {
    let prefix = link.config.prefix.as_str();
    let mirrors: Vec<TopicName> = shared.mirrors(&link.name).into_keys().collect();
    let image = shared.facts.image();
    for mirrors in mirrors.chunks(TOPICS_MAX) {
        let there = |name: &TopicName| name.as_str().strip_prefix(prefix).map(TopicName::new);
        let names: Vec<TopicName> = mirrors.iter().filter_map(there).collect();
        let options = options_there(source, names.iter()).await?;
        let mut changed = Vec::new();
        for (name, entries) in options {
            let name = TopicName::new(format!("{prefix}{name}"));
            let resource = keld_metadata::ConfigResource::topic(name.as_str());
            let own = image.config(&resource).map(|own| (**own).clone()).unwrap_or_default();
            let wanted = carried(link, &entries);
            let set = wanted.iter().filter(|(name, value)| own.get(*name) != Some(*value));
            let set = set.map(|(name, value)| (name.clone(), Some(value.clone())));
            let gone = own.keys().filter(|name| {
                is_carried(link, name) && !name.starts_with("keld.") && !wanted.contains_key(*name)
            });
            let changes: Changes = set.chain(gone.map(|name| (name.clone(), None))).collect();
            if !changes.is_empty() {
                changed.push((name, changes));
            }
        }
        if !changed.is_empty() {
            alter(shared, changed, troubles).await;
        }
    }
    Ok(())
}

pub(super) fn words(code: ErrorCode, message: Option<&Str>) -> String {
    message.map_or_else(|| code.to_string(), ToString::to_string)
}
