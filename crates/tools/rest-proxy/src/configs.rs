//! REST v3: topic configs, broker configs and cluster-wide broker defaults.

use axum::http::StatusCode;
use keld_client::{ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType};
use serde_json::{Value, json};

use crate::v3::{cluster_url, list, object};
use crate::{Call, RestError, RestRequest};

/// The resource whose configs a request addresses.
struct ConfigTarget<'a> {
    resource: ConfigResource,
    kind: &'static str,
    own: String,
    /// The response field that identifies the resource, and its value.
    member: (&'static str, Value),
    /// Whether a value from this Kafka config source counts as the default.
    is_default: fn(i8) -> bool,
    option: &'a str,
}

impl<'a> ConfigTarget<'a> {
    fn of(call: Call, request: &'a RestRequest) -> Result<Self, RestError> {
        let at = cluster_url(request)?;
        let is_default = |source| source == 5;
        Ok(match call {
            Call::TopicConfigs
            | Call::TopicConfig
            | Call::SetTopicConfig
            | Call::ResetTopicConfig
            | Call::AlterTopicConfigs => {
                let name = request.topic(1)?;
                Self {
                    resource: ConfigResource::new(ConfigResourceType::Topic, name.as_str()),
                    kind: "KafkaTopicConfig",
                    own: format!("{at}/topics/{name}/configs"),
                    member: ("topic_name", json!(name.as_str())),
                    is_default: |source| source != 1,
                    option: request.part(2),
                }
            }
            Call::AllConfigs
            | Call::AllConfig
            | Call::SetAllConfig
            | Call::ResetAllConfig
            | Call::AlterAllConfigs => Self {
                resource: ConfigResource::new(ConfigResourceType::Broker, ""),
                kind: "KafkaClusterConfig",
                own: format!("{at}/broker-configs"),
                member: ("config_type", json!("BROKER")),
                is_default,
                option: request.part(1),
            },
            _ => {
                let broker = request.part(1);
                let missing = |_| RestError::missing(404, "there is no such broker");
                Self {
                    resource: ConfigResource::new(ConfigResourceType::Broker, broker),
                    kind: "KafkaBrokerConfig",
                    own: format!("{at}/brokers/{broker}/configs"),
                    member: ("broker_id", json!(broker.parse::<i32>().map_err(missing)?)),
                    is_default,
                    option: request.part(2),
                }
            }
        })
    }

    fn row(&self, entry: &ConfigEntry, request: &RestRequest) -> Value {
        let mut fields = json!({
            "cluster_id": request.cluster, "name": entry.name, "value": entry.value,
            "is_default": (self.is_default)(entry.source), "is_read_only": entry.is_read_only,
            "is_sensitive": entry.is_sensitive,
        });
        fields[self.member.0] = self.member.1.clone();
        object(self.kind, &format!("{}/{}", self.own, entry.name), fields)
    }
}

/// The requested changes, or `None` for a read.
fn requested_changes(
    call: Call,
    request: &RestRequest,
    option: &str,
) -> Result<Option<Vec<(String, ConfigOperation)>>, RestError> {
    let one = |operation| Ok(Some(vec![(option.to_owned(), operation)]));
    match call {
        Call::SetTopicConfig | Call::SetBrokerConfig | Call::SetAllConfig => {
            one(ConfigOperation::Set(match &request.json()?["value"] {
                Value::String(text) => text.clone(),
                Value::Null => {
                    return Err(RestError::new(StatusCode::BAD_REQUEST, 400, "`value` is missing"));
                }
                other => other.to_string(),
            }))
        }
        Call::ResetTopicConfig | Call::ResetBrokerConfig | Call::ResetAllConfig => {
            one(ConfigOperation::Delete)
        }
        Call::AlterTopicConfigs | Call::AlterBrokerConfigs | Call::AlterAllConfigs => {
            changes(&request.json()?["data"]).map(Some)
        }
        _ => Ok(None),
    }
}

pub(crate) async fn answer(call: Call, request: &RestRequest) -> Result<Value, RestError> {
    let (target, admin) = (ConfigTarget::of(call, request)?, request.admin());
    if let Some(changes) = requested_changes(call, request, target.option)? {
        let changes = [(target.resource, changes)].into();
        let altered = admin.alter_configs(&changes, request.validate_only).await?;
        altered.into_values().try_for_each(|result| result)?;
        return Ok(Value::Null);
    }
    let described = admin.describe_configs(std::slice::from_ref(&target.resource), false, false);
    let mut entries = Vec::new();
    for found in described.await?.into_values() {
        entries.extend(found?);
    }
    let row = |entry: &ConfigEntry| target.row(entry, request);
    if matches!(call, Call::TopicConfigs | Call::BrokerConfigs | Call::AllConfigs) {
        let kind = format!("{}List", target.kind);
        return Ok(list(&kind, &target.own, entries.iter().map(row).collect()));
    }
    let found = entries.iter().find(|entry| entry.name == target.option);
    found.map(row).ok_or_else(|| RestError::missing(404, "there is no such setting"))
}

/// Parses the `data` of an `:alter` request. An entry without a value resets the config.
fn changes(data: &Value) -> Result<Vec<(String, ConfigOperation)>, RestError> {
    let wrong = |what: &str| RestError::new(StatusCode::BAD_REQUEST, 400, what.to_owned());
    let change = |one: &Value| {
        let name = one["name"].as_str().ok_or_else(|| wrong("each change has a `name`"))?;
        let operation = match (one["operation"].as_str(), &one["value"]) {
            (Some("DELETE"), _) | (None, Value::Null) => ConfigOperation::Delete,
            (None | Some("SET"), Value::String(text)) => ConfigOperation::Set(text.clone()),
            (None | Some("SET"), value) if !value.is_null() => {
                ConfigOperation::Set(value.to_string())
            }
            _ => return Err(wrong("`operation` is SET, with a `value`, or DELETE")),
        };
        Ok((name.to_owned(), operation))
    };
    data.as_array()
        .ok_or_else(|| wrong("`data` is a list of changes"))?
        .iter()
        .map(change)
        .collect()
}
