//! REST v3: the cluster, brokers, topics, consumer groups and their lag, and producing.

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use keld_client::{
    Admin, GroupDescription, NewTopic, OffsetSpec, Producer, ProducerConfig, ProducerRecord,
    TopicDescription,
};
use keld_record::Header;
use keld_schemas::Format;
use keld_types::base64;
use keld_types::{GroupId, IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::schemas::{SchemaSelector, name_of};
use crate::v2::described;
use crate::{Call, RestError, RestRequest};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Wraps `fields` in the v3 envelope with `kind` and `metadata`.
pub(crate) fn object(kind: &str, own: &str, fields: Value) -> Value {
    let mut object = json!({ "kind": kind, "metadata": { "self": own, "resource_name": null } });
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
    object
}

pub(crate) fn list(kind: &str, own: &str, data: Vec<Value>) -> Value {
    json!({ "kind": kind, "metadata": { "self": own, "next": null }, "data": data })
}

/// The cluster's URL. Fails with 404 if the request names another cluster.
pub(crate) fn cluster_url(request: &RestRequest) -> Result<String, RestError> {
    if request.part(0) != request.cluster {
        return Err(RestError::missing(404, format!("this is the cluster {}", request.cluster)));
    }
    Ok(format!("{}/v3/clusters/{}", request.base, request.cluster))
}

pub(crate) async fn answer(call: Call, request: &RestRequest) -> Result<Value, RestError> {
    let admin = request.admin();
    if call == Call::Clusters {
        let own = format!("{}/v3/clusters", request.base);
        let at = format!("{own}/{}", request.cluster);
        return Ok(list("KafkaClusterList", &own, vec![cluster(&admin, request, &at).await?]));
    }
    let at = cluster_url(request)?;
    match call {
        Call::Cluster => cluster(&admin, request, &at).await,
        Call::ClusterBrokers | Call::ClusterBroker => {
            let brokers = admin.describe_cluster(false).await?.brokers;
            let data = brokers.iter().map(|found| {
                let own = format!("{at}/brokers/{}", found.broker_id);
                object("KafkaBroker", &own, json!({
                    "cluster_id": request.cluster, "broker_id": found.broker_id, "host": &*found.host,
                    "port": found.port, "rack": found.rack.as_deref(),
                }))
            });
            if call == Call::ClusterBroker {
                let mut data = data;
                let found = data
                    .find(|found| json!(request.part(1).parse::<i32>().ok()) == found["broker_id"]);
                return found.ok_or_else(|| RestError::missing(404, "there is no such broker"));
            }
            Ok(list("KafkaBrokerList", &format!("{at}/brokers"), data.collect()))
        }
        Call::Groups | Call::Group | Call::Members | Call::Lags | Call::LagSummary => {
            of_groups(call, request, &admin, &at).await
        }
        _ => of_topics(call, request, &admin, &at).await,
    }
}

async fn cluster(admin: &Admin, request: &RestRequest, at: &str) -> Result<Value, RestError> {
    let found = admin.describe_cluster(false).await?;
    let related = |name: &str| json!({ "related": format!("{at}/{name}") });
    Ok(object(
        "KafkaCluster",
        at,
        json!({
            "cluster_id": request.cluster,
            "controller": related(&format!("brokers/{}", found.controller_id)),
            "brokers": related("brokers"),
            "topics": related("topics"),
            "consumer_groups": related("consumer-groups"),
        }),
    ))
}

fn topic(found: &TopicDescription, request: &RestRequest, at: &str) -> Value {
    let own = format!("{at}/topics/{}", found.name);
    let replicas = found.partitions.iter().map(|partition| partition.replicas.len()).max();
    object(
        "KafkaTopic",
        &own,
        json!({
            "cluster_id": request.cluster,
            "topic_name": found.name.as_str(),
            "is_internal": found.is_internal,
            "replication_factor": replicas.unwrap_or_default(),
            "partitions_count": found.partitions.len(),
            "partitions": { "related": format!("{own}/partitions") },
            "configs": { "related": format!("{own}/configs") },
        }),
    )
}

async fn of_topics(
    call: Call,
    request: &RestRequest,
    admin: &Admin,
    at: &str,
) -> Result<Value, RestError> {
    match call {
        Call::ClusterTopics => {
            let listed = admin.list_topics(true).await?;
            let topics = listed.iter().map(|found| {
                object(
                    "KafkaTopic",
                    &format!("{at}/topics/{}", found.name),
                    json!({
                        "cluster_id": request.cluster, "topic_name": found.name.as_str(),
                        "is_internal": found.is_internal, "partitions_count": found.partitions,
                    }),
                )
            });
            return Ok(list("KafkaTopicList", &format!("{at}/topics"), topics.collect()));
        }
        Call::CreateTopic => return create(request, admin, at).await,
        _ => {}
    }
    let name = request.topic(1)?;
    match call {
        Call::ClusterTopic => Ok(topic(&described(admin, &name).await?, request, at)),
        Call::DeleteTopic => {
            let deleted = admin.delete_topics(std::slice::from_ref(&name)).await?;
            deleted.into_values().try_for_each(|result| result)?;
            Ok(Value::Null)
        }
        _ => {
            let found = described(admin, &name).await?;
            let own = format!("{at}/topics/{name}/partitions");
            let row = |partition: &keld_client::PartitionDescription| {
                let index = partition.index.get();
                object(
                    "KafkaPartition",
                    &format!("{own}/{index}"),
                    json!({
                        "cluster_id": request.cluster, "topic_name": name.as_str(), "partition_id": index,
                        "leader": partition.leader.map(|id| json!({ "related": format!("{at}/brokers/{id}") })),
                        "replicas": partition.replicas.iter().map(|id| id.get()).collect::<Vec<_>>(),
                        "isr": partition.isr.iter().map(|id| id.get()).collect::<Vec<_>>(),
                    }),
                )
            };
            if call == Call::ClusterPartitions {
                return Ok(list(
                    "KafkaPartitionList",
                    &own,
                    found.partitions.iter().map(row).collect(),
                ));
            }
            let wanted = request.partition(1)?.partition;
            let found = found.partitions.iter().find(|partition| partition.index == wanted);
            found.map(row).ok_or_else(|| RestError::missing(40402, "Partition not found."))
        }
    }
}

async fn create(request: &RestRequest, admin: &Admin, at: &str) -> Result<Value, RestError> {
    let body = request.json()?;
    let wrong = |what: &str| RestError::new(StatusCode::BAD_REQUEST, 400, what.to_owned());
    let name = body["topic_name"].as_str().and_then(|name| name.parse::<TopicName>().ok());
    let name = name.ok_or_else(|| wrong("`topic_name` is no name of a topic"))?;
    let number = |field: &str| match &body[field] {
        Value::Null => Ok(None),
        value => {
            let number = value.as_i64().and_then(|number| i32::try_from(number).ok());
            number.map(Some).ok_or_else(|| wrong(&format!("`{field}` is a number")))
        }
    };
    let mut topic_to_be = NewTopic::new(name.clone());
    topic_to_be.partitions = number("partitions_count")?;
    let replicas = number("replication_factor")?.map(i16::try_from).transpose();
    topic_to_be.replication_factor = replicas.map_err(|_| wrong("so many replicas cannot be"))?;
    for one in body["configs"].as_array().into_iter().flatten() {
        let value = one["value"].as_str().map_or_else(|| one["value"].to_string(), str::to_owned);
        let name = one["name"].as_str().ok_or_else(|| wrong("each setting has a `name`"))?;
        topic_to_be.configs.insert(name.to_owned(), value);
    }
    for created in admin.create_topics(&[topic_to_be], request.validate_only).await?.into_values() {
        let created = created?;
        if request.validate_only {
            let fields = json!({
                "cluster_id": request.cluster, "topic_name": name.as_str(), "is_internal": false,
                "replication_factor": created.replication_factor,
                "partitions_count": created.partitions,
            });
            return Ok(object("KafkaTopic", &format!("{at}/topics/{name}"), fields));
        }
    }
    Ok(topic(&described(admin, &name).await?, request, at))
}

/// A group's position in one partition.
struct Lag {
    partition: TopicPartition,
    current: i64,
    end: i64,
    /// Member id and client id of the assigned consumer.
    reader: Option<(String, String)>,
}

async fn lags(
    admin: &Admin,
    group: &GroupId,
    found: &GroupDescription,
) -> Result<Vec<Lag>, RestError> {
    let committed = admin.list_group_offsets(group, None).await?;
    let wanted =
        committed.keys().map(|partition| (partition.clone(), OffsetSpec::Latest)).collect();
    let ends = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    let lag = |(partition, at): (TopicPartition, Result<keld_client::GroupOffset, _>)| {
        let end = ends.get(&partition)?.as_ref().ok()?.offset.get();
        let reader = found.members.iter().find(|member| member.assignment.contains(&partition));
        let reader = reader.map(|member| (member.member_id.clone(), member.client_id.clone()));
        Some(Lag { current: at.ok()?.offset.get(), end, reader, partition })
    };
    Ok(committed.into_iter().filter_map(lag).collect())
}

async fn of_groups(
    call: Call,
    request: &RestRequest,
    admin: &Admin,
    at: &str,
) -> Result<Value, RestError> {
    let own = |group: &str| format!("{at}/consumer-groups/{group}");
    if call == Call::Groups {
        let groups = admin.list_groups(&[], &[]).await?;
        let row = |group: &keld_client::GroupListing| {
            object(
                "KafkaConsumerGroup",
                &own(group.group.as_str()),
                json!({
                    "cluster_id": request.cluster, "consumer_group_id": group.group.as_str(),
                    "state": group.state.to_uppercase(), "type": group.group_type,
                }),
            )
        };
        let groups = groups.iter().map(row).collect();
        return Ok(list("KafkaConsumerGroupList", &format!("{at}/consumer-groups"), groups));
    }
    let group = GroupId::new(request.part(1));
    let own = own(group.as_str());
    let found = admin.describe_groups(std::slice::from_ref(&group)).await?.remove(&group);
    let found = found.ok_or_else(|| RestError::missing(40405, "Consumer group not found."))??;
    if call == Call::Group {
        return Ok(object(
            "KafkaConsumerGroup",
            &own,
            json!({
                "cluster_id": request.cluster, "consumer_group_id": group.as_str(),
                "state": found.state.to_uppercase(), "partition_assignor": found.protocol,
                "is_simple": found.protocol_type.is_empty(),
                "coordinator": { "related": format!("{at}/brokers/{}", found.coordinator) },
            }),
        ));
    }
    if call == Call::Members {
        let member = |member: &keld_client::GroupMember| {
            object(
                "KafkaConsumer",
                &format!("{own}/consumers/{}", member.member_id),
                json!({
                    "cluster_id": request.cluster, "consumer_group_id": group.as_str(),
                    "consumer_id": member.member_id, "client_id": member.client_id,
                    "instance_id": member.instance_id,
                }),
            )
        };
        let members = found.members.iter().map(member).collect();
        return Ok(list("KafkaConsumerList", &format!("{own}/consumers"), members));
    }
    let lags = lags(admin, &group, &found).await?;
    let behind = |lag: &Lag| (lag.end - lag.current).max(0);
    if call == Call::LagSummary {
        let most = lags.iter().max_by_key(|lag| behind(lag));
        return Ok(object(
            "KafkaConsumerGroupLagSummary",
            &format!("{own}/lag-summary"),
            json!({
                "cluster_id": request.cluster, "consumer_group_id": group.as_str(),
                "max_lag": most.map_or(0, behind),
                "max_lag_topic_name": most.map(|lag| lag.partition.topic.as_str()),
                "max_lag_partition_id": most.map(|lag| lag.partition.partition.get()),
                "total_lag": lags.iter().map(behind).sum::<i64>(),
            }),
        ));
    }
    let row = |lag: &Lag| {
        let TopicPartition { topic, partition } = &lag.partition;
        object(
            "KafkaConsumerLag",
            &format!("{own}/lags/{topic}/partitions/{partition}"),
            json!({
                "cluster_id": request.cluster, "consumer_group_id": group.as_str(),
                "topic_name": topic.as_str(), "partition_id": partition.get(),
                "current_offset": lag.current, "log_end_offset": lag.end, "lag": behind(lag),
                "consumer_id": lag.reader.as_ref().map(|(member, _)| member),
                "client_id": lag.reader.as_ref().map(|(_, client)| client),
            }),
        )
    };
    Ok(list("KafkaConsumerLagList", &format!("{own}/lags"), lags.iter().map(row).collect()))
}

/// Serialises a key or value given as `{"type": "JSON", "data": …}`, and describes it for the
/// response.
async fn data(
    request: &RestRequest,
    (topic, part): (&TopicName, &str),
    given: &Value,
) -> Result<(Option<Bytes>, Value), RestError> {
    if given.is_null() {
        return Ok((None, Value::Null));
    }
    let wrong = |what: String| RestError::new(StatusCode::BAD_REQUEST, 400, what);
    let (id, version) = (given["schema_id"].as_i64(), given["schema_version"].as_i64());
    let selector = SchemaSelector { id, text: given["schema"].as_str(), version };
    let has_schema = id.or(version).is_some() || selector.text.is_some();
    let usual = if has_schema { "AVRO" } else { "JSON" };
    let (kind, data) = (given["type"].as_str().unwrap_or(usual), &given["data"]);
    let format = [Format::Avro, Format::Json, Format::Protobuf].into_iter();
    if let Some(format) = format.into_iter().find(|format| name_of(*format) == kind) {
        if !matches!(given["subject_name_strategy"].as_str(), None | Some("TOPIC_NAME")) {
            return Err(wrong("name the `subject` instead of a strategy".to_owned()));
        }
        let subject = given["subject"].as_str().map(str::to_owned);
        let subject = subject.unwrap_or_else(|| format!("{topic}-{part}"));
        let writer = request.schemas.writer(&subject, format, selector).await?;
        let bytes = writer.write(Some(data))?;
        let size = bytes.as_ref().map_or(0, Bytes::len);
        let summary = json!({
            "type": kind, "subject": subject, "schema_id": writer.id, "schema_version": version,
            "size": size,
        });
        return Ok((bytes, summary));
    }
    let bytes = match (kind, data) {
        (_, Value::Null) => return Ok((None, json!({ "type": kind, "size": 0 }))),
        ("JSON", data) => Bytes::from(data.to_string()),
        ("STRING", Value::String(text)) => Bytes::from(text.clone()),
        ("BINARY", Value::String(text)) => {
            base64::decode(text).ok_or_else(|| wrong("binary data is base64".to_owned()))?.into()
        }
        ("STRING" | "BINARY", _) => return Err(wrong(format!("{kind} data is a text"))),
        (other, _) => {
            return Err(wrong(format!(
                "data of type {other} is not written here: JSON, STRING, BINARY, AVRO, JSONSCHEMA and PROTOBUF are"
            )));
        }
    };
    let summary = json!({ "type": kind, "size": bytes.len() });
    Ok((Some(bytes), summary))
}

async fn record(
    request: &RestRequest,
    topic: &TopicName,
    given: &Value,
) -> Result<(ProducerRecord, Value, Value), RestError> {
    let wrong = |what: &str| RestError::new(StatusCode::BAD_REQUEST, 400, what.to_owned());
    let (key, key_summary) = data(request, (topic, "key"), &given["key"]).await?;
    let (value, value_summary) = data(request, (topic, "value"), &given["value"]).await?;
    let partition = given["partition_id"].as_i64().map(i32::try_from).transpose();
    let partition = partition.map_err(|_| RestError::missing(40402, "Partition not found."))?;
    let mut headers = Vec::new();
    for header in given["headers"].as_array().into_iter().flatten() {
        let name = header["name"].as_str().ok_or_else(|| wrong("each header has a `name`"))?;
        let value = header["value"].as_str().map(base64::decode);
        let value = match value {
            Some(None) => return Err(wrong("values of headers are base64")),
            value => value.flatten().unwrap_or_default(),
        };
        headers.push(Header::new(name, value));
    }
    let record = ProducerRecord {
        partition: partition.map(PartitionIndex::new),
        timestamp: given["timestamp"].as_i64(),
        key,
        value,
        headers,
        ..ProducerRecord::new(topic.clone(), "")
    };
    Ok((record, key_summary, value_summary))
}

/// Produces a sequence of concatenated JSON objects, and responds with one object for each.
pub(crate) async fn write(request: RestRequest) -> Result<Response, RestError> {
    if request.part(0) != request.cluster {
        return Err(RestError::missing(404, format!("this is the cluster {}", request.cluster)));
    }
    let topic = described(&request.admin(), &request.topic(1)?).await?.name;
    let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
    let producer = Producer::new(&request.client, config)?;
    let mut sent = Vec::new();
    for given in serde_json::Deserializer::from_slice(&request.body).into_iter::<Value>() {
        let given = given.map_err(|error| {
            RestError::new(StatusCode::BAD_REQUEST, 400, format!("a record is no JSON: {error}"))
        });
        let is_last = given.is_err();
        let read = match given {
            Ok(given) => record(&request, &topic, &given).await,
            Err(refusal) => Err(refusal),
        };
        sent.push(match read {
            Ok((record, key, value)) => Ok((producer.send(record).await, key, value)),
            Err(refusal) => Err(refusal),
        });
        if is_last {
            break;
        }
    }
    let mut answers = Vec::with_capacity(sent.len());
    for one in sent {
        let written = match one {
            Ok((Ok(delivery), key, value)) => {
                delivery.await.map(|at| (at, key, value)).map_err(RestError::from)
            }
            Ok((Err(error), ..)) => Err(error.into()),
            Err(refusal) => Err(refusal),
        };
        answers.push(written.map(|(at, key, value)| {
            json!({
                "error_code": 200, "cluster_id": request.cluster, "topic_name": topic.as_str(),
                "partition_id": at.partition.partition.get(), "offset": at.offset.get(),
                "timestamp": at.timestamp, "key": key, "value": value,
            })
        }));
    }
    producer.close(CLOSE_TIMEOUT).await?;
    // The error of a single record becomes the HTTP status.
    if let [Err(refusal)] = &answers[..] {
        return Err(refusal.clone());
    }
    let lines = answers.into_iter().map(|answer| {
        let summary = answer.unwrap_or_else(|refusal| refusal.json());
        format!("{summary}\n")
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], lines.collect::<String>()).into_response())
}
