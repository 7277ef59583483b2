//! Topic configs, broker configs and cluster-wide broker defaults.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use keld_client::{ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType};
use keld_config::describe_configs::ConfigSource;
use keld_config::is_state_option;
use keld_types::{ErrorCode, TopicName};
use serde::{Deserialize, Serialize};

use super::cluster;
use super::response_envelope::{CollectionWriter, Location, Resource};
use crate::error::{RestError, Result};
use crate::json::Scalar;
use crate::request::{Request, no_content, ok};

/// The number of topics whose decoded configs are in memory together while all are listed.
const DESCRIBED_TOPICS_MAX: usize = 200;

/// The resource that a set of configs belongs to, such as a topic or a broker. It serializes as the
/// field that identifies the resource in a response.
#[derive(Clone, Serialize)]
enum Owner {
    #[serde(rename = "topic_name")]
    Topic(String),
    #[serde(rename = "broker_id")]
    Broker(i32),
    /// The configs are the cluster-wide defaults of all brokers. The string is the config type
    /// shown in responses, which is always `BROKER`.
    #[serde(rename = "config_type")]
    Cluster(&'static str),
}

#[derive(Serialize)]
struct Config {
    #[serde(flatten)]
    owner: Owner,
    name: String,
    value: Option<String>,
    is_default: bool,
    is_read_only: bool,
    is_sensitive: bool,
    source: &'static str,
    synonyms: Vec<Synonym>,
}

#[derive(Serialize)]
struct Synonym {
    name: String,
    value: Option<String>,
    source: &'static str,
}

#[derive(Deserialize)]
struct SetRequest {
    value: Scalar,
}

#[derive(Deserialize)]
struct AlterRequest<T> {
    data: Vec<T>,
}

/// One config change in a REST request. Unknown fields are an error. If they were ignored, an entry
/// with a misspelled `value` field would reset the config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Alteration {
    name: String,
    value: Option<Scalar>,
    operation: Option<String>,
}

#[derive(Deserialize)]
struct TopicAlterations {
    topic_name: String,
    configs: Vec<Alteration>,
}

#[derive(Serialize)]
struct TopicFailures {
    failures: Vec<TopicFailure>,
}

#[derive(Serialize)]
struct TopicFailure {
    topic_name: String,
    #[serde(flatten)]
    error: RestError,
}

impl Owner {
    /// Returns the topic, broker or other resource whose configs the request's path addresses.
    async fn from_path(request: &Request) -> Result<Self> {
        Ok(match (request.optional_param("topic"), request.optional_param("broker")) {
            (Some(_), _) => Self::Topic(request.topic()?.to_string()),
            (None, Some(_)) => Self::Broker(cluster::broker_id(request).await?),
            (None, None) => Self::Cluster("BROKER"),
        })
    }

    fn config_resource(&self) -> ConfigResource {
        match self {
            Self::Topic(name) => ConfigResource::new(ConfigResourceType::Topic, name),
            Self::Broker(id) => ConfigResource::new(ConfigResourceType::Broker, id.to_string()),
            Self::Cluster(_) => ConfigResource::new(ConfigResourceType::Broker, ""),
        }
    }

    /// Returns how this resource's configs appear in the v3 API: their `kind` string, the
    /// resource's URL, and the name of the config collection below it.
    fn layout<'a>(&self, request: &'a Request) -> (&'static str, Location<'a>, &'static str) {
        let cluster = Location::cluster(request);
        match self {
            Self::Topic(name) => {
                ("KafkaTopicConfig", cluster.child("topics", "topic", name), "configs")
            }
            Self::Broker(id) => ("KafkaBrokerConfig", Location::broker(request, id), "configs"),
            Self::Cluster(_) => ("KafkaClusterConfig", cluster, "broker-configs"),
        }
    }

    fn resource<'a>(&self, request: &'a Request, mut entry: ConfigEntry) -> Resource<'a, Config> {
        // The broker takes this proxy for one of Keld's tools, but its caller may be a topic manager.
        if entry.source == ConfigSource::Topic.response_id() && is_state_option(&entry.name) {
            entry.source = ConfigSource::Default.response_id();
            entry.is_read_only = true;
            entry.synonyms.clear();
        }

        let (kind, parent, collection) = self.layout(request);
        let location = parent.child(collection, collection.trim_end_matches('s'), &entry.name);
        let source = entry.source_name();
        let is_default = match self {
            Self::Topic(_) => source != "DYNAMIC_TOPIC_CONFIG",
            Self::Broker(_) | Self::Cluster(_) => entry.is_default(),
        };
        let synonyms = entry.synonyms.into_iter().map(|synonym| Synonym {
            source: synonym.source_name(),
            name: synonym.name,
            value: synonym.value,
        });
        let config = Config {
            owner: self.clone(),
            name: entry.name,
            value: entry.value,
            is_default,
            is_read_only: entry.is_read_only,
            is_sensitive: entry.is_sensitive,
            source,
            synonyms: synonyms.collect(),
        };
        location.resource(kind, config)
    }

    async fn describe(&self, request: &Request) -> Result<Vec<ConfigEntry>> {
        let mut entries = Vec::new();
        let resources = [self.config_resource()];
        for result in request.admin().describe_configs(&resources, true, false).await?.into_values()
        {
            entries.extend(result?);
        }
        Ok(entries)
    }
}

impl Alteration {
    /// Converts this entry of a REST request to a config name and the operation to apply to it. An
    /// entry with neither `operation` nor `value` resets the config to its default.
    fn into_change(self) -> Result<(String, ConfigOperation)> {
        let operation =
            match (self.operation.map(|name| name.to_uppercase()).as_deref(), self.value) {
                (Some("DELETE"), _) | (None, None) => ConfigOperation::Delete,
                (None | Some("SET"), Some(Scalar(value))) => ConfigOperation::Set(value),
                _ => {
                    let message = "`operation` must be SET, with a `value`, or DELETE";
                    return Err(RestError::bad_request(message).at(self.name));
                }
            };
        Ok((self.name, operation))
    }
}

/// Returns the config name from the request's URL path. The routes for topics and for brokers use
/// different parameter names for it.
fn config_name(request: &Request) -> &str {
    request.optional_param("name").unwrap_or_else(|| request.param("option"))
}

async fn apply(request: &Request, changes: Vec<(String, ConfigOperation)>) -> Result<Response> {
    let changes = [(Owner::from_path(request).await?.config_resource(), changes)].into();
    let results = request.admin().alter_configs(&changes, request.validate_only).await?;
    results.into_values().try_for_each(|result| result)?;
    no_content()
}

pub(crate) async fn list(request: &Request) -> Result<Response> {
    let owner = Owner::from_path(request).await?;
    let entries = owner.describe(request).await?.into_iter();
    let (kind, parent, collection) = owner.layout(request);
    ok(parent.path(collection).list(kind, entries.map(|entry| owner.resource(request, entry))))
}

pub(crate) async fn get(request: &Request) -> Result<Response> {
    let (owner, name) = (Owner::from_path(request).await?, config_name(request));
    let entry = owner.describe(request).await?.into_iter().find(|entry| entry.name == name);
    let missing = || RestError::not_found(404, format!("config {name} not found"));
    ok(owner.resource(request, entry.ok_or_else(missing)?))
}

pub(crate) async fn set(request: &Request) -> Result<Response> {
    let SetRequest { value: Scalar(value) } = request.json()?;
    apply(request, vec![(config_name(request).to_owned(), ConfigOperation::Set(value))]).await
}

pub(crate) async fn reset(request: &Request) -> Result<Response> {
    apply(request, vec![(config_name(request).to_owned(), ConfigOperation::Delete)]).await
}

pub(crate) async fn alter(request: &Request) -> Result<Response> {
    let AlterRequest { data } = request.json()?;
    apply(request, data.into_iter().map(Alteration::into_change).collect::<Result<_>>()?).await
}

/// Handles a REST request that alters the configs of several topics. The changes to each topic
/// succeed or fail together.
pub(crate) async fn alter_topics(request: &Request) -> Result<Response> {
    let mut changes: BTreeMap<ConfigResource, Vec<_>> = BTreeMap::new();
    for topic in request.json::<AlterRequest<TopicAlterations>>()?.data {
        if let Err(error) = topic.topic_name.parse::<TopicName>() {
            return Err(RestError::bad_request(format!("invalid `topic_name`: {error}")));
        }
        let own = changes.entry(Owner::Topic(topic.topic_name).config_resource()).or_default();
        for alteration in topic.configs {
            own.push(alteration.into_change()?);
        }
    }
    let results = request.admin().alter_configs(&changes, request.validate_only).await?;
    let failures = results.into_iter().filter_map(|(resource, result)| {
        Some(TopicFailure { topic_name: resource.name, error: result.err()?.into() })
    });
    let failures: Vec<_> = failures.collect();
    if failures.is_empty() {
        return no_content();
    }
    Ok((StatusCode::MULTI_STATUS, axum::Json(TopicFailures { failures })).into_response())
}

pub(crate) async fn list_for_all_brokers(request: &Request) -> Result<Response> {
    let mut configs = Vec::new();
    for broker in request.admin().describe_cluster(false).await?.brokers {
        let owner = Owner::Broker(broker.broker_id);
        let entries = owner.describe(request).await?.into_iter();
        configs.extend(entries.map(|entry| owner.resource(request, entry)));
    }
    ok(Location::cluster(request).path("brokers/-/configs").list("KafkaBrokerConfig", configs))
}

pub(crate) async fn list_for_all_topics(request: &Request) -> Result<Response> {
    let admin = request.admin();
    let topics = admin.list_topics(true).await?.into_iter();
    let mut resources: Vec<_> =
        topics.map(|topic| Owner::Topic(topic.name.to_string()).config_resource()).collect();
    resources.sort_unstable();

    let location = Location::cluster(request).path("topics/-/configs");
    let mut configs = CollectionWriter::new(location, "KafkaTopicConfig");
    for chunk in resources.chunks(DESCRIBED_TOPICS_MAX) {
        for (resource, result) in admin.describe_configs(chunk, true, false).await? {
            let entries = match result {
                Ok(entries) => entries,
                // The topic was deleted after it was listed.
                Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => continue,
                Err(error) => return Err(RestError::from(error).at(&resource.name)),
            };
            let owner = Owner::Topic(resource.name);
            configs.extend(entries.into_iter().map(|entry| owner.resource(request, entry)));
        }
    }
    Ok(configs.finish())
}
