//! The REST proxy, compatible with Confluent's v2 API (records, consumers) and v3 API (clusters,
//! topics, configs, ACLs, groups, records). `stream` adds server-sent events.
//!
//! Clients authenticate with HTTP Basic and their Kafka credentials, and have that user's
//! permissions. If the console is anonymous, so is the proxy. [`ROUTES`] drives both routing and
//! `/openapi.json`.

mod acls;
mod configs;
mod consumers;
mod dry_run;
mod request;
mod schemas;
mod stream;
mod v2;
mod v3;

#[cfg(test)]
mod tests;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

pub use self::consumers::Consumers;
pub use self::dry_run::is_validate_only;
pub use self::request::{RestError, RestRequest};
pub use self::schemas::SchemaCaches;

/// A REST operation. The variant's name is its OpenAPI `operationId`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    Brokers,
    Topics,
    Topic,
    Partitions,
    Partition,
    Offsets,
    Records,
    Stream,
    Produce,
    ProduceToPartition,
    NewConsumer,
    EndConsumer,
    Subscribe,
    Subscription,
    Unsubscribe,
    Consume,
    Commit,
    Committed,
    Assign,
    Assignment,
    Seek,
    SeekBeginning,
    SeekEnd,
    Clusters,
    Cluster,
    ClusterBrokers,
    ClusterBroker,
    BrokerConfigs,
    BrokerConfig,
    SetBrokerConfig,
    ResetBrokerConfig,
    AlterBrokerConfigs,
    AllConfigs,
    AllConfig,
    SetAllConfig,
    ResetAllConfig,
    AlterAllConfigs,
    Acls,
    CreateAcl,
    DeleteAcls,
    ClusterTopics,
    CreateTopic,
    ClusterTopic,
    DeleteTopic,
    TopicConfigs,
    TopicConfig,
    SetTopicConfig,
    ResetTopicConfig,
    AlterTopicConfigs,
    ClusterPartitions,
    ClusterPartition,
    Groups,
    Group,
    Members,
    Lags,
    LagSummary,
    Write,
}

type Route = (&'static str, &'static str, Call, &'static str);

/// Method, path pattern, operation and OpenAPI summary of each route.
pub const ROUTES: [Route; 57] = [
    ("GET", "/brokers", Call::Brokers, "Ids of the brokers"),
    ("GET", "/topics", Call::Topics, "Names of the topics"),
    ("GET", "/topics/{topic}", Call::Topic, "A topic with its settings and partitions"),
    ("GET", "/topics/{topic}/partitions", Call::Partitions, "Partitions with their replicas"),
    ("GET", "/topics/{topic}/partitions/{partition}", Call::Partition, "A partition"),
    (
        "GET",
        "/topics/{topic}/partitions/{partition}/offsets",
        Call::Offsets,
        "The first offset of a partition, and its end",
    ),
    (
        "GET",
        "/topics/{topic}/partitions/{partition}/records",
        Call::Records,
        "Records of a partition from an offset on, without a consumer",
    ),
    (
        "GET",
        "/topics/{topic}/stream",
        Call::Stream,
        "Records as they come, as server-sent events; Last-Event-ID goes on where it was",
    ),
    ("POST", "/topics/{topic}", Call::Produce, "Writes records"),
    (
        "POST",
        "/topics/{topic}/partitions/{partition}",
        Call::ProduceToPartition,
        "Writes records to a partition",
    ),
    ("POST", "/consumers/{group}", Call::NewConsumer, "Makes a consumer of a group"),
    (
        "DELETE",
        "/consumers/{group}/instances/{instance}",
        Call::EndConsumer,
        "Has a consumer leave its group",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/subscription",
        Call::Subscribe,
        "Subscribes to topics, by name or by pattern",
    ),
    (
        "GET",
        "/consumers/{group}/instances/{instance}/subscription",
        Call::Subscription,
        "Topics that a consumer has subscribed to",
    ),
    (
        "DELETE",
        "/consumers/{group}/instances/{instance}/subscription",
        Call::Unsubscribe,
        "Ends the subscription",
    ),
    (
        "GET",
        "/consumers/{group}/instances/{instance}/records",
        Call::Consume,
        "The next records of a consumer",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/offsets",
        Call::Commit,
        "Commits offsets, or all that was read",
    ),
    (
        "GET",
        "/consumers/{group}/instances/{instance}/offsets",
        Call::Committed,
        "Committed offsets of partitions",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/assignments",
        Call::Assign,
        "Has a consumer read just these partitions",
    ),
    (
        "GET",
        "/consumers/{group}/instances/{instance}/assignments",
        Call::Assignment,
        "Partitions that a consumer reads",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/positions",
        Call::Seek,
        "Has a consumer go on at offsets",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/positions/beginning",
        Call::SeekBeginning,
        "Has a consumer go on at the beginning of partitions",
    ),
    (
        "POST",
        "/consumers/{group}/instances/{instance}/positions/end",
        Call::SeekEnd,
        "Has a consumer go on at the end of partitions",
    ),
    ("GET", "/v3/clusters", Call::Clusters, "The cluster"),
    ("GET", "/v3/clusters/{cluster}", Call::Cluster, "The cluster by its id"),
    ("GET", "/v3/clusters/{cluster}/brokers", Call::ClusterBrokers, "Brokers"),
    ("GET", "/v3/clusters/{cluster}/brokers/{broker}", Call::ClusterBroker, "A broker"),
    (
        "GET",
        "/v3/clusters/{cluster}/brokers/{broker}/configs",
        Call::BrokerConfigs,
        "Settings of a broker",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/brokers/{broker}/configs/{option}",
        Call::BrokerConfig,
        "A setting of a broker",
    ),
    (
        "PUT",
        "/v3/clusters/{cluster}/brokers/{broker}/configs/{option}",
        Call::SetBrokerConfig,
        "Changes a setting of a broker",
    ),
    (
        "DELETE",
        "/v3/clusters/{cluster}/brokers/{broker}/configs/{option}",
        Call::ResetBrokerConfig,
        "Takes a setting of a broker back to its default",
    ),
    (
        "POST",
        "/v3/clusters/{cluster}/brokers/{broker}/configs:alter",
        Call::AlterBrokerConfigs,
        "Changes several settings of a broker",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/broker-configs",
        Call::AllConfigs,
        "Settings that all brokers were given",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/broker-configs/{option}",
        Call::AllConfig,
        "A setting that all brokers were given",
    ),
    (
        "PUT",
        "/v3/clusters/{cluster}/broker-configs/{option}",
        Call::SetAllConfig,
        "Changes a setting of all brokers",
    ),
    (
        "DELETE",
        "/v3/clusters/{cluster}/broker-configs/{option}",
        Call::ResetAllConfig,
        "Takes a setting of all brokers back to its default",
    ),
    (
        "POST",
        "/v3/clusters/{cluster}/broker-configs:alter",
        Call::AlterAllConfigs,
        "Changes several settings of all brokers",
    ),
    ("GET", "/v3/clusters/{cluster}/acls", Call::Acls, "Rights, as far as they are asked for"),
    ("POST", "/v3/clusters/{cluster}/acls", Call::CreateAcl, "Gives a right, or denies it"),
    (
        "DELETE",
        "/v3/clusters/{cluster}/acls",
        Call::DeleteAcls,
        "Takes back the rights that are named",
    ),
    ("GET", "/v3/clusters/{cluster}/topics", Call::ClusterTopics, "Topics"),
    ("POST", "/v3/clusters/{cluster}/topics", Call::CreateTopic, "Makes a topic"),
    ("GET", "/v3/clusters/{cluster}/topics/{topic}", Call::ClusterTopic, "A topic"),
    ("DELETE", "/v3/clusters/{cluster}/topics/{topic}", Call::DeleteTopic, "Deletes a topic"),
    (
        "GET",
        "/v3/clusters/{cluster}/topics/{topic}/configs",
        Call::TopicConfigs,
        "Settings of a topic",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/topics/{topic}/configs/{name}",
        Call::TopicConfig,
        "A setting of a topic",
    ),
    (
        "PUT",
        "/v3/clusters/{cluster}/topics/{topic}/configs/{name}",
        Call::SetTopicConfig,
        "Changes a setting of a topic",
    ),
    (
        "DELETE",
        "/v3/clusters/{cluster}/topics/{topic}/configs/{name}",
        Call::ResetTopicConfig,
        "Takes a setting of a topic back to its default",
    ),
    (
        "POST",
        "/v3/clusters/{cluster}/topics/{topic}/configs:alter",
        Call::AlterTopicConfigs,
        "Changes several settings of a topic",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/topics/{topic}/partitions",
        Call::ClusterPartitions,
        "Partitions of a topic",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/topics/{topic}/partitions/{partition}",
        Call::ClusterPartition,
        "A partition of a topic",
    ),
    ("GET", "/v3/clusters/{cluster}/consumer-groups", Call::Groups, "Groups"),
    ("GET", "/v3/clusters/{cluster}/consumer-groups/{group}", Call::Group, "A group"),
    (
        "GET",
        "/v3/clusters/{cluster}/consumer-groups/{group}/consumers",
        Call::Members,
        "Members of a group",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/consumer-groups/{group}/lags",
        Call::Lags,
        "How far a group is behind, by partition",
    ),
    (
        "GET",
        "/v3/clusters/{cluster}/consumer-groups/{group}/lag-summary",
        Call::LagSummary,
        "How far a group is behind in all",
    ),
    (
        "POST",
        "/v3/clusters/{cluster}/topics/{topic}/records",
        Call::Write,
        "Writes records: a JSON object each, one after another",
    ),
];

/// Whether the path belongs to the REST proxy.
pub fn is_path(path: &str) -> bool {
    let first = path.trim_start_matches('/').split('/').next();
    matches!(first, Some("brokers" | "topics" | "consumers" | "v3" | "openapi.json"))
}

/// Matches a route. Returns its operation and the path parameters in order.
pub fn find(method: &str, path: &str) -> Result<(Call, Vec<String>), RestError> {
    let request: Vec<&str> = path.trim_matches('/').split('/').collect();
    let parts = |pattern: &str| -> Option<Vec<String>> {
        let wanted: Vec<&str> = pattern.trim_matches('/').split('/').collect();
        if wanted.len() != request.len() {
            return None;
        }
        let mut named = Vec::new();
        for (wanted, request) in wanted.iter().zip(&request) {
            match wanted.starts_with('{') {
                // A path parameter cannot be empty.
                true if request.is_empty() => return None,
                true => named.push(keld_http::unescaped(request, false)),
                false if wanted != request => return None,
                false => {}
            }
        }
        Some(named)
    };
    let mut is_known = false;
    for (own, pattern, call, _) in ROUTES {
        let Some(parts) = parts(pattern) else { continue };
        if own == method {
            return Ok((call, parts));
        }
        is_known = true;
    }
    Err(match is_known {
        true => RestError::new(StatusCode::METHOD_NOT_ALLOWED, 405, "HTTP 405 Method Not Allowed"),
        false => RestError::new(
            StatusCode::NOT_FOUND,
            404,
            format!("there is no {path}: /openapi.json tells what there is"),
        ),
    })
}

/// The OpenAPI document.
pub fn openapi(version: &str) -> Value {
    let mut paths = serde_json::Map::new();
    for (method, path, call, summary) in ROUTES {
        let named = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let parameters = named.map(|name| {
            let kind = if name == "partition" { "integer" } else { "string" };
            json!({ "name": name, "in": "path", "required": true, "schema": { "type": kind } })
        });
        let query = request::query_of(call).iter().chain(dry_run::query_parameter(call));
        let parameters = parameters.chain(query.map(|(name, what)| {
            json!({ "name": name, "in": "query", "description": what, "schema": { "type": "string" } })
        }));
        let mut operation = json!({
            "summary": summary,
            "operationId": format!("{call:?}"),
            "parameters": parameters.collect::<Vec<_>>(),
            "responses": {
                "200": { "description": "Done" },
                "default": {
                    "description": "Why not",
                    "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
                },
            },
        });
        if matches!(method, "POST" | "PUT") {
            let schema = json!({ "type": "object" });
            operation["requestBody"] =
                json!({ "content": { "application/json": { "schema": schema } } });
        }
        let entry = paths.entry(path).or_insert_with(|| json!({}));
        entry[method.to_lowercase()] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Keld", "version": version, "description": "Kafka over HTTP" },
        "paths": paths,
        "components": {
            "schemas": {
                "Error": {
                    "type": "object",
                    "properties": {
                        "error_code": { "type": "integer" }, "message": { "type": "string" },
                    },
                    "required": ["error_code", "message"],
                },
            },
            "securitySchemes": { "basic": { "type": "http", "scheme": "basic" } },
        },
        "security": [{ "basic": [] }, {}],
    })
}

/// Executes an operation.
pub async fn answer(call: Call, request: RestRequest) -> Result<Response, RestError> {
    let value = match call {
        Call::Stream => return stream::answer(request).await,
        Call::Write => return v3::write(request).await,
        Call::Brokers
        | Call::Topics
        | Call::Topic
        | Call::Partitions
        | Call::Partition
        | Call::Offsets
        | Call::Records
        | Call::Produce
        | Call::ProduceToPartition => v2::answer(call, &request).await?,
        Call::NewConsumer
        | Call::EndConsumer
        | Call::Subscribe
        | Call::Subscription
        | Call::Unsubscribe
        | Call::Consume
        | Call::Commit
        | Call::Committed
        | Call::Assign
        | Call::Assignment
        | Call::Seek
        | Call::SeekBeginning
        | Call::SeekEnd => consumers::answer(call, &request).await?,
        Call::Acls | Call::CreateAcl | Call::DeleteAcls => acls::answer(call, &request).await?,
        Call::TopicConfigs
        | Call::TopicConfig
        | Call::SetTopicConfig
        | Call::ResetTopicConfig
        | Call::AlterTopicConfigs
        | Call::BrokerConfigs
        | Call::BrokerConfig
        | Call::SetBrokerConfig
        | Call::ResetBrokerConfig
        | Call::AlterBrokerConfigs
        | Call::AllConfigs
        | Call::AllConfig
        | Call::SetAllConfig
        | Call::ResetAllConfig
        | Call::AlterAllConfigs => configs::answer(call, &request).await?,
        _ => v3::answer(call, &request).await?,
    };
    let status = match (call, &value) {
        (Call::CreateTopic, _) if !request.validate_only => StatusCode::CREATED,
        (Call::CreateAcl, _) => return Ok(StatusCode::CREATED.into_response()),
        (_, Value::Null) => return Ok(StatusCode::NO_CONTENT.into_response()),
        _ => StatusCode::OK,
    };
    Ok((status, Json(value)).into_response())
}
