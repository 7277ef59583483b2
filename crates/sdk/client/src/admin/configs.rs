//! Admin calls for topic, broker and group configs.

use super::{Admin, ApiResult, check, text};
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use keld_types::{BrokerId, ConfigResourceType};
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use keld_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use keld_wire::{Message, Str};
use std::collections::BTreeMap;

/// The maximum number of resources per DescribeConfigs request in `describe_named_configs`.
const DESCRIBE_RESOURCES_MAX: usize = 1_000;

/// A resource that has configs, such as a topic or a broker.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConfigResource {
    /// The resource type.
    pub resource_type: ConfigResourceType,
    /// The resource name, or the broker ID in decimal.
    pub name: String,
}

impl ConfigResource {
    /// Creates a resource from its type and name.
    pub fn new(resource_type: ConfigResourceType, name: impl Into<String>) -> Self {
        Self { resource_type, name: name.into() }
    }

    /// Returns the broker to which config requests for this resource must go, or `None` if any
    /// broker can serve them. Only a broker itself knows its own configuration.
    fn broker(&self) -> Option<BrokerId> {
        match self.resource_type {
            ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
                self.name.parse().ok().map(BrokerId::new)
            }
            ConfigResourceType::Topic
            | ConfigResourceType::ClientMetrics
            | ConfigResourceType::Group
            | ConfigResourceType::Unknown(_) => None,
        }
    }
}

/// One config of a topic, broker or other resource: its effective value, and the level at which
/// that value is set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigEntry {
    /// The config name.
    pub name: String,
    /// The config's value, or `None` if it is unset or sensitive.
    pub value: Option<String>,
    /// Whether the config cannot be changed at runtime.
    pub is_read_only: bool,
    /// Whether the config is a secret, such as a password, whose value the broker does not return.
    pub is_sensitive: bool,
    /// Where the config's value is set: 1 topic, 2 dynamic broker, 3 cluster-wide default, 4 static
    /// broker config, 5 built-in default, 6 logger, 7 client metrics, 8 group, −1 unknown.
    pub source: i8,
    /// The value's type: 1 boolean, 2 string, 3 int, 4 short, 5 long, 6 double, 7 list, 8 class, 9
    /// password, 0 unknown.
    pub config_type: i8,
    /// The config's description, if documentation was requested.
    pub documentation: Option<String>,
    /// The values that the config has at each level (topic, broker, default and so on), in order of
    /// precedence. Filled only if the request asked for synonyms.
    pub synonyms: Vec<ConfigSynonym>,
}

impl ConfigEntry {
    /// Returns the name of the config value's source, such as a topic config or the default, as
    /// Kafka's tools print it.
    pub const fn source_name(&self) -> &'static str {
        source_name(self.source)
    }

    /// Whether the value is the built-in default.
    pub const fn is_default(&self) -> bool {
        self.source == 5
    }

    /// Whether the value is set on the topic itself.
    pub const fn is_topic_override(&self) -> bool {
        self.source == 1
    }
}

/// The value that a config has at one level, such as the topic, the broker or the default. It
/// applies if no level of higher precedence sets the config.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigSynonym {
    /// The config's name at this level of precedence. For example, a topic config can have a
    /// different name in the broker's configuration.
    pub name: String,
    /// The config's value at this level of precedence, such as the topic, the broker or the
    /// default.
    pub value: Option<String>,
    /// Where this config value is set, as a numeric code. [`ConfigEntry::source`] lists the codes.
    pub source: i8,
}

impl ConfigSynonym {
    /// Returns the name of the config value's source, such as a topic config or the default, as
    /// Kafka's tools print it.
    pub const fn source_name(&self) -> &'static str {
        source_name(self.source)
    }
}

const fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

/// The configs of each requested resource.
pub type DescribedConfigs = BTreeMap<ConfigResource, ApiResult<Vec<ConfigEntry>>>;

/// An incremental change to one config.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigOperation {
    /// Sets the config to the given value.
    Set(String),
    /// Removes the config's value, so that the value of the next lower precedence, such as the
    /// default, applies.
    Delete,
    /// Appends items to a list config.
    Append(String),
    /// Removes items from a list config.
    Subtract(String),
}

impl Admin {
    /// Returns all configs of `resources`, optionally with synonyms and documentation.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
        synonyms: bool,
        documentation: bool,
    ) -> Result<DescribedConfigs, ClientError> {
        self.describe_configs_boxed(resources, synonyms, documentation).await
    }

    fn describe_configs_boxed<'a>(
        &'a self,
        resources: &'a [ConfigResource],
        synonyms: bool,
        documentation: bool,
    ) -> BoxFuture<'a, Result<DescribedConfigs, ClientError>> {
        Box::pin(async move {
            let mut described = DescribedConfigs::new();
            for (broker, resources) in by_broker(resources.iter()) {
                let request = DescribeConfigsRequest {
                    resources: resources
                        .into_iter()
                        .map(|resource| DescribeConfigsResource {
                            resource_type: resource.resource_type.id(),
                            resource_name: Str::from(&resource.name),
                            configuration_keys: None,
                            ..DescribeConfigsResource::default()
                        })
                        .collect(),
                    include_synonyms: synonyms,
                    include_documentation: documentation,
                    ..DescribeConfigsRequest::default()
                };
                let response = self.call_any_or_broker(broker, request).await?;
                for result in &response.results {
                    let resource = ConfigResource::new(
                        ConfigResourceType::from_id(result.resource_type),
                        result.resource_name.as_str(),
                    );
                    let entries =
                        ApiError::check(result.error_code, result.error_message.as_deref())
                            .map(|()| result.configs.iter().map(entry).collect());
                    described.insert(resource, entries);
                }
            }
            Ok(described)
        })
    }

    /// Returns the config `name` of each resource. Resources that fail or lack it are omitted.
    pub async fn describe_config(
        &self,
        resources: &[ConfigResource],
        name: &str,
    ) -> Result<BTreeMap<ConfigResource, ConfigEntry>, ClientError> {
        let described = self.describe_named_configs(resources, &[name]).await?.into_iter();
        Ok(described
            .filter_map(|(resource, entries)| Some((resource, entries.into_iter().next()?)))
            .collect())
    }

    /// Returns the configs `names` of each resource. Resources that fail or lack them all are
    /// omitted. If `names` is empty, brokers return all configs.
    pub async fn describe_named_configs(
        &self,
        resources: &[ConfigResource],
        names: &[&str],
    ) -> Result<BTreeMap<ConfigResource, Vec<ConfigEntry>>, ClientError> {
        let keys: Vec<Str> = names.iter().map(|name| Str::from(*name)).collect();
        self.describe_named_configs_boxed(resources, keys).await
    }

    fn describe_named_configs_boxed<'a>(
        &'a self,
        resources: &'a [ConfigResource],
        keys: Vec<Str>,
    ) -> BoxFuture<'a, Result<BTreeMap<ConfigResource, Vec<ConfigEntry>>, ClientError>> {
        Box::pin(async move {
            let mut described = BTreeMap::new();
            for (broker, resources) in by_broker(resources.iter()) {
                for resources in resources.chunks(DESCRIBE_RESOURCES_MAX) {
                    let request = DescribeConfigsRequest {
                        resources: resources
                            .iter()
                            .map(|resource| DescribeConfigsResource {
                                resource_type: resource.resource_type.id(),
                                resource_name: Str::from(&resource.name),
                                configuration_keys: Some(keys.clone()),
                                ..DescribeConfigsResource::default()
                            })
                            .collect(),
                        ..DescribeConfigsRequest::default()
                    };
                    let response = self.call_any_or_broker(broker, request).await?;
                    for result in &response.results {
                        let resource = ConfigResource::new(
                            ConfigResourceType::from_id(result.resource_type),
                            result.resource_name.as_str(),
                        );
                        // A resource that was deleted in the meantime has no configs.
                        if !result.configs.is_empty() {
                            let entries: Vec<ConfigEntry> =
                                result.configs.iter().map(entry).collect();
                            described.insert(resource, entries);
                        }
                    }
                }
            }
            Ok(described)
        })
    }

    /// Alters configs incrementally. With `validate_only`, only checks the changes.
    pub async fn alter_configs(
        &self,
        changes: &BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>,
        validate_only: bool,
    ) -> Result<BTreeMap<ConfigResource, ApiResult<()>>, ClientError> {
        self.alter_configs_boxed(changes, validate_only).await
    }

    fn alter_configs_boxed<'a>(
        &'a self,
        changes: &'a BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>,
        validate_only: bool,
    ) -> BoxFuture<'a, Result<BTreeMap<ConfigResource, ApiResult<()>>, ClientError>> {
        Box::pin(async move {
            let mut altered = BTreeMap::new();
            for (broker, resources) in by_broker(changes.keys()) {
                let request = IncrementalAlterConfigsRequest {
                    resources: resources
                        .into_iter()
                        .map(|resource| AlterConfigsResource {
                            resource_type: resource.resource_type.id(),
                            resource_name: Str::from(&resource.name),
                            configs: changes[resource].iter().map(alterable).collect(),
                            ..AlterConfigsResource::default()
                        })
                        .collect(),
                    validate_only,
                    ..IncrementalAlterConfigsRequest::default()
                };
                let response = self.call_any_or_broker(broker, request).await?;
                for result in &response.responses {
                    let resource = ConfigResource::new(
                        ConfigResourceType::from_id(result.resource_type),
                        result.resource_name.as_str(),
                    );
                    let message = text(result.error_message.as_ref());
                    altered
                        .insert(resource, ApiError::check(result.error_code, message.as_deref()));
                }
            }
            Ok(altered)
        })
    }

    /// Lists the config resources of the given types, or of all types if `types` is empty.
    pub async fn list_config_resources(
        &self,
        types: &[ConfigResourceType],
    ) -> Result<Vec<ConfigResource>, ClientError> {
        let request = ListConfigResourcesRequest {
            resource_types: types.iter().map(|kind| kind.id()).collect(),
            ..ListConfigResourcesRequest::default()
        };
        let response = self.client.call_any(request).await?;
        check("ListConfigResources", response.error_code, None)?;
        Ok(response
            .config_resources
            .iter()
            .map(|resource| {
                let kind = ConfigResourceType::from_id(resource.resource_type);
                ConfigResource::new(kind, resource.resource_name.as_str())
            })
            .collect())
    }

    /// Sends a request to `broker`, or to any broker if `None`, with retries.
    pub(super) async fn call_any_or_broker<R: keld_wire::Rpc + Clone>(
        &self,
        broker: Option<BrokerId>,
        request: R,
    ) -> Result<R::Response, ClientError> {
        let Some(broker) = broker else { return self.client.call_any(request).await };
        let timeout = self.client.config().request_timeout;
        let version_max = <R as Message>::LATEST_STABLE_VERSION;
        self.client
            .retrying(R::NAME, || {
                self.client.call_broker(broker, request.clone(), version_max, timeout)
            })
            .await
    }
}

fn by_broker<'a>(
    resources: impl Iterator<Item = &'a ConfigResource>,
) -> BTreeMap<Option<BrokerId>, Vec<&'a ConfigResource>> {
    let mut brokers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for resource in resources {
        brokers.entry(resource.broker()).or_default().push(resource);
    }
    brokers
}

fn entry(config: &DescribeConfigsResourceResult) -> ConfigEntry {
    ConfigEntry {
        name: config.name.to_string(),
        value: text(config.value.as_ref()),
        is_read_only: config.read_only,
        is_sensitive: config.is_sensitive,
        source: config.config_source,
        config_type: config.config_type,
        documentation: text(config.documentation.as_ref()),
        synonyms: config
            .synonyms
            .iter()
            .map(|synonym| ConfigSynonym {
                name: synonym.name.to_string(),
                value: text(synonym.value.as_ref()),
                source: synonym.source,
            })
            .collect(),
    }
}

fn alterable((name, operation): &(String, ConfigOperation)) -> AlterableConfig {
    let (config_operation, value) = match operation {
        ConfigOperation::Set(value) => (0, Some(value)),
        ConfigOperation::Delete => (1, None),
        ConfigOperation::Append(value) => (2, Some(value)),
        ConfigOperation::Subtract(value) => (3, Some(value)),
    };
    AlterableConfig {
        name: Str::from(name),
        config_operation,
        value: value.map(Str::from),
        ..AlterableConfig::default()
    }
}
