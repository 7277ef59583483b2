//! Reads, alters and resets the offsets of a connector (KIP-875).
//!
//! A sink's offsets are those of its consumer group. A source's are its stored positions, each
//! named `NODE/INPUT`, where `NODE` is `*` for a position that all nodes share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use keld_client::{Admin, ApiError, Client, ClientError, GroupOffset, ProducerRecord};
use keld_pipes::{Pipe, PipeDirection};
use keld_transport::timer;
use keld_types::{
    ErrorCode, GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::connector_info::pipe;
use super::error::{RestError, RestResult};
use super::pause_resume_restart::PipeEditor;
use crate::config_store::make_topic;
use crate::pipe_context::group_id;
use crate::pipe_transactions::PipeTransactions;
use crate::source_offsets;
use crate::status::StatusReporter;

/// How long to wait for the members of a stopped sink to leave its group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(100);

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The name of the JSON field in which the Connect REST API wraps a source position that is not a
/// JSON object.
const POSITION: &str = "position";

/// The body of a request that alters offsets.
#[derive(Deserialize)]
struct AlterRequest<P, O> {
    offsets: Option<Vec<Entry<P, O>>>,
}

/// A partition and its new offset. `None` deletes the offset.
#[derive(Deserialize)]
struct Entry<P, O> {
    partition: P,
    offset: Option<O>,
}

#[derive(Deserialize)]
struct SinkPartition {
    kafka_topic: String,
    kafka_partition: Integer,
}

#[derive(Deserialize)]
struct SinkOffset {
    kafka_offset: Integer,
}

#[derive(Deserialize)]
struct SourcePartition {
    name: String,
}

/// A non-negative integer, which Kafka Connect also accepts as a string.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct Integer(i64);

#[derive(Debug, thiserror::Error)]
#[error("{0} is not a non-negative integer")]
struct InvalidInteger(Value);

impl TryFrom<Value> for Integer {
    type Error = InvalidInteger;

    fn try_from(value: Value) -> Result<Self, InvalidInteger> {
        let number = value.as_i64().or_else(|| value.as_str()?.parse().ok());
        let number = number.filter(|number| *number >= 0);
        number.map(Self).ok_or(InvalidInteger(value))
    }
}

/// The committed offsets of a sink, or the stored positions of a source.
pub(super) async fn read(client: &Client, pipe: &Pipe) -> Result<Vec<Value>, ClientError> {
    if let PipeDirection::In { .. } = pipe.way {
        let entry = |(name, position): (String, Value)| {
            let offset =
                if position.is_object() { position } else { json!({ POSITION: position }) };
            json!({ "partition": { "name": name }, "offset": offset })
        };
        return Ok(positions(client, pipe).await?.into_iter().map(entry).collect());
    }
    let committed = Admin::new(client.clone()).list_group_offsets(&group_id(pipe), None).await?;
    let entries = committed.into_iter().map(|(at, committed)| {
        let what = format!("reading the committed offset of {at}");
        let offset = committed.map_err(|error| ClientError::Api { what, error })?.offset;
        Ok(json!({
            "partition": { "kafka_topic": at.topic.as_str(), "kafka_partition": at.partition.get() },
            "offset": { "kafka_offset": offset.get() },
        }))
    });
    entries.collect()
}

/// Sets or deletes the offsets that `body` lists.
pub(super) async fn alter(editor: &mut PipeEditor, name: &str, body: &[u8]) -> RestResult {
    let pipe = stopped_pipe(editor, name).await?;
    match pipe.way {
        PipeDirection::In { .. } => alter_source(&editor.client, &pipe, entries(body)?).await?,
        PipeDirection::Out { .. } => alter_sink(&editor.client, &pipe, entries(body)?).await?,
    }
    Ok(success("altered"))
}

/// Deletes all offsets, so that the connector starts as a new one does.
pub(super) async fn reset(editor: &mut PipeEditor, name: &str) -> RestResult {
    let pipe = stopped_pipe(editor, name).await?;
    let client = &editor.client;
    if let PipeDirection::In { .. } = pipe.way {
        let stored = positions(client, &pipe).await?;
        let workers: BTreeSet<&str> = stored.keys().filter_map(|name| worker_of(name)).collect();
        for worker in workers {
            let transactions = fence(client, &pipe, worker).await?;
            // The stopping source may have committed more since the first read.
            let names = positions(client, &pipe).await?.into_keys();
            let own = names.filter(|name| worker_of(name) == Some(worker));
            store(transactions, &pipe, own.map(|name| (name, None)).collect()).await?;
        }
    } else {
        let (admin, group) = (Admin::new(client.clone()), group_id(&pipe));
        if await_empty_group(client, &group).await? {
            check(admin.delete_groups(&[group]).await?)?;
        }
    }
    Ok(success("reset"))
}

fn success(verb: &str) -> (StatusCode, Value) {
    let message = format!(
        "The Connect framework-managed offsets for this connector have been {verb} successfully. \
         However, if this connector manages offsets externally, they will need to be manually \
         {verb} in the system that the connector uses."
    );
    (StatusCode::OK, json!({ "message": message }))
}

/// Returns the pipe `name` so that its offsets can be modified. Fails unless the pipe is stopped
/// and the caller is its owner or an administrator.
async fn stopped_pipe(editor: &mut PipeEditor, name: &str) -> Result<Pipe, RestError> {
    let state = editor.store.state();
    if !state.stopped.contains(name) {
        return Err(RestError::invalid(format!(
            "Connectors must be in the STOPPED state before their offsets can be modified: send \
             PUT /connectors/{name}/stop first"
        )));
    }
    let owner = state.owners.get(name).map(|it| &it.owner.principal);
    if editor.requester.as_ref().is_some_and(|it| !it.is_admin && owner != Some(&it.user.principal))
    {
        let message = format!(
            "only the owner of connector {name}, or a user with ALTER on the cluster, may modify \
             its offsets"
        );
        return Err(RestError::Forbidden(message));
    }
    let pipe = pipe(state, name)?;
    editor.wait_for_nodes(name).await?;
    Ok(pipe)
}

fn entries<P: DeserializeOwned, O: DeserializeOwned>(
    body: &[u8],
) -> Result<Vec<Entry<P, O>>, RestError> {
    let request: AlterRequest<P, O> = serde_json::from_slice(body).map_err(|error| {
        RestError::invalid(format!("invalid offsets: {error}; use the format that GET returns"))
    })?;
    request.offsets.filter(|entries| !entries.is_empty()).ok_or_else(|| {
        RestError::invalid("Partitions / offsets need to be provided for an alter offsets request")
    })
}

async fn alter_sink(
    client: &Client,
    pipe: &Pipe,
    entries: Vec<Entry<SinkPartition, SinkOffset>>,
) -> Result<(), RestError> {
    let (mut altered, mut deleted) = (BTreeMap::new(), Vec::new());
    for Entry { partition: SinkPartition { kafka_topic, kafka_partition }, offset } in entries {
        let index = i32::try_from(kafka_partition.0).map_err(|_| {
            RestError::invalid(format!(
                "topic {kafka_topic} has no partition {}",
                kafka_partition.0
            ))
        })?;
        let at = TopicPartition::new(TopicName::new(kafka_topic), PartitionIndex::new(index));
        let Some(SinkOffset { kafka_offset }) = offset else {
            deleted.push(at);
            continue;
        };
        let (offset, leader_epoch) = (Offset::new(kafka_offset.0), LeaderEpoch::NONE);
        altered.insert(at, GroupOffset { offset, leader_epoch, metadata: String::new() });
    }
    let (admin, group) = (Admin::new(client.clone()), group_id(pipe));
    if await_empty_group(client, &group).await? && !deleted.is_empty() {
        check(admin.delete_group_offsets(&group, &deleted).await?)?;
    }
    if !altered.is_empty() {
        check(admin.alter_group_offsets(&group, &altered).await?)?;
    }
    Ok(())
}

/// Waits until the group has no members. Returns whether it exists.
async fn await_empty_group(client: &Client, group: &GroupId) -> Result<bool, RestError> {
    let (admin, clock) = (Admin::new(client.clone()), &*client.env().clock);
    let deadline = clock.monotonic() + LEAVE_TIMEOUT;
    loop {
        match admin.describe_groups(std::slice::from_ref(group)).await?.remove(group) {
            Some(Ok(found)) if found.members.is_empty() => return Ok(found.state != "Dead"),
            Some(Ok(_)) => {}
            Some(Err(error)) if error.code != ErrorCode::GROUP_ID_NOT_FOUND => {
                return Err(RestError::internal(format!("cannot describe group {group}: {error}")));
            }
            Some(Err(_)) | None => return Ok(false),
        }
        if clock.monotonic() >= deadline {
            let message = format!("group {group} still has members: retry once they have left");
            return Err(RestError::internal(message));
        }
        timer::sleep(clock, LEAVE_POLL_INTERVAL).await;
    }
}

/// Fails with the first error in the `results` of a request that alters or deletes a consumer
/// group's offsets.
fn check<K: std::fmt::Display>(
    results: BTreeMap<K, Result<(), ApiError>>,
) -> Result<(), RestError> {
    let failure = results.into_iter().find_map(|(key, result)| Some((key, result.err()?)));
    let Some((key, error)) = failure else { return Ok(()) };
    let message = format!("cannot modify the offsets of {key}: {error}");
    Err(match error.code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => RestError::invalid(message),
        _ => RestError::internal(message),
    })
}

async fn alter_source(
    client: &Client,
    pipe: &Pipe,
    entries: Vec<Entry<SourcePartition, Map<String, Value>>>,
) -> Result<(), RestError> {
    let mut by_worker: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for Entry { partition: SourcePartition { name }, offset } in entries {
        let Some(worker) = worker_of(&name) else {
            let message = format!("invalid partition name {name}: use a name that GET returns");
            return Err(RestError::invalid(message));
        };
        let position = offset.map(|fields| match fields.get(POSITION) {
            Some(position) if fields.len() == 1 && !position.is_object() => position.clone(),
            _ => Value::Object(fields),
        });
        by_worker.entry(worker.to_owned()).or_default().push((name, position));
    }
    make_topic(client, source_offsets::TOPIC).await?;
    for (worker, changes) in by_worker {
        store(fence(client, pipe, &worker).await?, pipe, changes).await?;
    }
    Ok(())
}

async fn positions(client: &Client, pipe: &Pipe) -> Result<BTreeMap<String, Value>, ClientError> {
    match source_offsets::read(client, &format!("{}/", pipe.name)).await {
        // No source has stored a position yet.
        Err(ClientError::Topic { .. }) => Ok(BTreeMap::new()),
        positions => positions,
    }
}

/// Returns the `NODE` part of a stored source position's name, which has the form `NODE/INPUT`. It
/// is a node ID, or `*` for all nodes.
fn worker_of(name: &str) -> Option<&str> {
    let (worker, _) = name.split_once('/')?;
    (worker == "*" || worker.parse::<u32>().is_ok()).then_some(worker)
}

/// Takes over the source's transactional ID, so that an instance that is still running can no longer
/// commit positions.
async fn fence(client: &Client, pipe: &Pipe, worker: &str) -> Result<PipeTransactions, RestError> {
    let report = StatusReporter::new(&client.env().clock, &Arc::default(), None);
    let init = PipeTransactions::init(client, &report, (&pipe.name, worker), TRANSACTION_TIMEOUT);
    Ok(init.await?)
}

/// Stores or deletes a source's read positions in one Kafka transaction.
async fn store(
    mut transactions: PipeTransactions,
    pipe: &Pipe,
    changes: Vec<(String, Option<Value>)>,
) -> Result<(), RestError> {
    transactions.begin()?;
    for (name, position) in changes {
        let record = ProducerRecord {
            topic: TopicName::new(source_offsets::TOPIC),
            partition: Some(PartitionIndex::new(0)),
            timestamp: None,
            key: Some(format!("{}/{name}", pipe.name).into()),
            value: position.map(|value| value.to_string().into()),
            headers: Vec::new(),
        };
        transactions.send(record).await?;
    }
    let Some(aborted) = transactions.commit(None).await? else {
        return Ok(());
    };
    let reason = aborted.into_iter().find_map(|(_, reason)| reason).unwrap_or_default();
    Err(RestError::invalid(format!("the broker rejected the offsets: {reason}")))
}
