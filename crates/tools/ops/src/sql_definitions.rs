//! Reads and changes the stored definitions of SQL tables, views and dashboards.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keld_client::{Admin, ClientError, Producer, ProducerConfig, ProducerRecord, SharedLog};
use keld_definitions::writer;
use keld_record::Record;
use keld_security::acl::AclFilter;
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::text_formatting::shell_quote;

/// The JSON of each definition, by name.
pub(crate) async fn read(admin: &Admin) -> Result<BTreeMap<String, Bytes>, ClientError> {
    read_topic(admin, keld_definitions::sql::TOPIC).await
}

/// The JSON of the definition that is named after `topic`, with only the fields that decide how its
/// records become rows. A query and its inputs are left out, because a reader may not know of them.
pub async fn row_definition(admin: &Admin, topic: &str) -> Result<Option<String>, ClientError> {
    const VIEW_FIELDS: [&str; 6] =
        ["is_materialized", "is_dropped", "copies_values", "output", "source_kinds", "corrections"];

    let json = read(admin).await?.remove(topic).unwrap_or_default();
    let mut definition: Value = serde_json::from_slice(&json).unwrap_or_default();
    if let Some(Value::Object(view)) = definition.get_mut("view") {
        view.retain(|name, _| VIEW_FIELDS.contains(&name.as_str()));
    }
    Ok((definition["topic"] == topic).then(|| definition.to_string()))
}

/// The latest value of each key in a compacted topic of one partition, which need not exist.
pub(crate) async fn read_topic(
    admin: &Admin,
    topic: &str,
) -> Result<BTreeMap<String, Bytes>, ClientError> {
    let records = read_records(admin, topic).await?.into_iter();
    Ok(records.filter_map(|(name, record)| Some((name, record.value?))).collect())
}

/// The field `view` of each stream and materialized view that is not being dropped.
pub(crate) async fn read_views(admin: &Admin) -> Result<BTreeMap<String, Value>, ClientError> {
    read(admin).await.map(views_of)
}

/// Like [`read_views`], for `definitions` that are already read.
pub(crate) fn views_of(definitions: BTreeMap<String, Bytes>) -> BTreeMap<String, Value> {
    let views = definitions.into_iter().filter_map(|(name, json)| {
        let view = serde_json::from_slice::<Value>(&json).ok()?.get_mut("view")?.take();
        (view["is_dropped"] == false).then_some((name, view))
    });
    views.collect()
}

/// The names that a dropped view can have had: those of the deleted definitions whose tombstones
/// remain, and those of the current views, which may have been created again.
pub(crate) async fn read_view_names(admin: &Admin) -> Result<BTreeSet<String>, ClientError> {
    let is_view =
        |json: &[u8]| serde_json::from_slice::<Value>(json).is_ok_and(|it| it["view"].is_object());
    let mut records = read_records(admin, keld_definitions::sql::TOPIC).await?;
    records.retain(|_, record| record.value.as_deref().is_none_or(is_view));
    Ok(records.into_keys().collect())
}

/// The views that no user's ACLs limit although the brokers have an authorizer, each with the
/// command that gives it an owner.
pub(crate) async fn unowned_views(admin: &Admin) -> Result<Vec<(String, String)>, ClientError> {
    let mut unowned = Vec::new();
    for (name, record) in read_records(admin, keld_definitions::sql::TOPIC).await? {
        let has_writer = record.headers.iter().any(|it| it.key == writer::PRINCIPAL.as_bytes());
        let definition: Value =
            serde_json::from_slice(&record.value.unwrap_or_default()).unwrap_or_default();
        let view = &definition["view"];
        if !has_writer && view["is_dropped"] == false && view["owners"][0].is_null() {
            let kind = if view["is_materialized"] == true { "materialized view" } else { "stream" };
            let statement = format!("alter {kind} \"{name}\" owner to current_user");
            unowned.push((name, format!("keld sql {}", shell_quote(&statement))));
        }
    }

    if !unowned.is_empty() && !records_owners(admin).await? {
        unowned.clear();
    }
    Ok(unowned)
}

/// The number of views whose definitions `principal` wrote last.
pub(crate) async fn count_views_of(admin: &Admin, principal: &str) -> Result<usize, ClientError> {
    let records = read_records(admin, keld_definitions::sql::TOPIC).await?;
    let own = records.into_iter().filter_map(|(name, record)| {
        let writer = record.headers.iter().rfind(|it| it.key == writer::PRINCIPAL.as_bytes())?;
        let is_own = writer.value.as_deref() == Some(principal.as_bytes());
        record.value.filter(|_| is_own).map(|json| (name, json))
    });
    Ok(views_of(own.collect()).len())
}

/// Whether the brokers run Keld with an authorizer.
async fn records_owners(admin: &Admin) -> Result<bool, ClientError> {
    let broker = admin.client().metadata().brokers.keys().next().copied();
    let Some(broker) = broker else { return Ok(false) };
    match admin.describe_acls(&AclFilter::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(false),
        Err(error) if error.code() != Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Err(error),
        Ok(_) | Err(_) => Box::pin(admin.client().runs_keld(broker)).await,
    }
}

/// The descriptions of a view's inputs.
pub(crate) fn inputs(view: &Value) -> Vec<&Value> {
    view["tables"].as_object().into_iter().flat_map(|tables| tables.values()).collect()
}

/// The topics that only earlier queries of a view have read.
pub(crate) fn former_inputs(view: &Value) -> impl Iterator<Item = &str> {
    view["former_inputs"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Changes the field `view` of a definition, if it has one. Its writer stays among its owners.
pub(crate) async fn change_view(
    admin: &Admin,
    name: &str,
    change: impl FnOnce(&mut Value),
) -> Result<(), ClientError> {
    let topic = keld_definitions::sql::TOPIC;
    let Some(record) = read_records(admin, topic).await?.remove(name) else { return Ok(()) };
    let stored = record.value.unwrap_or_default();
    let mut definition: Value = serde_json::from_slice(&stored).unwrap_or_default();
    let Some(view) = definition.get_mut("view").filter(|it| it.is_object()) else { return Ok(()) };

    let mut headers = Vec::new();
    for header in record.headers.iter().filter(|it| it.key.starts_with(writer::PREFIX.as_bytes())) {
        let parts = [&header.key[..], header.value.as_deref().unwrap_or_default()];
        headers.push(parts.map(|part| String::from_utf8_lossy(part).into_owned()));
    }
    let mut owners = view["owners"].as_array().cloned().unwrap_or_default();
    if !headers.is_empty() && !owners.contains(&json!(headers)) {
        owners.push(json!(headers));
        view["owners"] = owners.into();
    }
    change(view);

    let changed = ProducerRecord::new(TopicName::new(topic), definition.to_string());
    let producer = Producer::new(admin.client(), ProducerConfig::default())?;
    producer.send(changed.with_key(name.to_owned())).await?.await.map(drop)
}

async fn read_records(admin: &Admin, topic: &str) -> Result<BTreeMap<String, Record>, ClientError> {
    let topic = TopicName::new(topic);
    let described = admin.describe_topics(std::slice::from_ref(&topic)).await?;
    let mut errors = described.into_values().filter_map(Result::err);
    if errors.any(|error| error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
        return Ok(BTreeMap::new());
    }
    read_existing(admin, topic).await
}

/// The latest record of each key in a compacted topic of one partition.
pub(crate) async fn read_existing(
    admin: &Admin,
    topic: TopicName,
) -> Result<BTreeMap<String, Record>, ClientError> {
    let log = SharedLog::new(admin.client(), TopicPartition::new(topic, PartitionIndex::new(0)));
    let offsets = log.start().await?..log.end().await?;
    log.latest_records(offsets, &|_: &str| true).await
}
