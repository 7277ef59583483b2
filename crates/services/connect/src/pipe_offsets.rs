//! Reads and deletes the progress of a pipe, for the Connect API and `keld pipe reset`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::{Admin, Client, ClientError, ProducerRecord};
use keld_pipes::{Change, ConnectorTypes, is_node_worker};
use keld_transport::timer;
use keld_types::{ErrorCode, GroupId, PartitionIndex, TopicName};
use serde_json::Value;

use crate::config_store::{PipeStore, StoreError};
use crate::pipe_error::PipeError;
use crate::pipe_transactions::PipeTransactions;
use crate::source_offsets;
use crate::status::StatusReporter;

/// How long to wait for the members of a stopped sink to leave its group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(100);

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The key of a stored source position whose presence shows that a `file` pipe has run before.
pub(crate) const BEGUN: &str = "begun";

/// Deletes the positions that the source `pipe` has on the nodes. Those of a `keld pipe run` stay.
pub fn reset_source<'a>(client: &'a Client, pipe: &'a str) -> BoxFuture<'a, Result<(), PipeError>> {
    delete_positions(client, pipe, |name| worker_of(name).is_some_and(is_node_worker))
}

/// Makes the `file` source `pipe` read its files from the start, even with `source.from=end`.
pub fn rewind_files<'a>(client: &'a Client, pipe: &'a str) -> BoxFuture<'a, Result<(), PipeError>> {
    delete_positions(client, pipe, is_file_progress)
}

/// Whether [`rewind_files`] deletes the position `name`. The positions that all nodes share are those
/// of a database. Without [`BEGUN`], `source.from=end` would skip the unread lines.
fn is_file_progress(name: &str) -> bool {
    name.split_once('/').is_some_and(|(worker, input)| worker != "*" && input != BEGUN)
}

fn delete_positions<'a>(
    client: &'a Client,
    pipe: &'a str,
    is_deleted: impl Fn(&str) -> bool + Send + Sync + 'a,
) -> BoxFuture<'a, Result<(), PipeError>> {
    Box::pin(async move {
        let stored = positions(client, pipe).await?;
        let workers: BTreeSet<&str> = stored
            .keys()
            .filter(|name| is_deleted(name.as_str()))
            .filter_map(|name| worker_of(name))
            .collect();
        for worker in workers {
            let transactions = fence(client, pipe, worker).await?;
            // The stopping source may have committed more since the first read.
            let names = positions(client, pipe).await?.into_keys();
            let own = names
                .filter(|name| worker_of(name) == Some(worker) && is_deleted(name.as_str()))
                .map(|it| (it, None))
                .collect();
            store(transactions, pipe, own).await?;
        }
        Ok(())
    })
}

/// Deletes the consumer group of a pipe that reads topics, once its members have left, and ends the
/// positions that its destination stores.
pub async fn reset_sink(client: &Client, pipe: &str, group: &GroupId) -> Result<(), PipeError> {
    let has_group = await_empty_group(client, group).await?;
    let no_connectors = ConnectorTypes { sources: &[], sinks: &[] };
    let mut store = PipeStore::without_statuses(client);
    match Box::pin(store.change(&Change::Reset(pipe.to_owned()), no_connectors)).await {
        Ok(_) => {}
        // The user of `keld pipe run` may lack access. Without notes, no destination has positions.
        Err(StoreError::Client(error)) if error.is_topic_denied() => {
            let committed = Admin::new(client.clone()).list_group_offsets(group, None).await?;
            if committed.into_values().flatten().any(|commit| !commit.metadata.is_empty()) {
                return Err(error.into());
            }
        }
        Err(error) => return Err(PipeError::unavailable(error)),
    }
    if !has_group {
        return Ok(());
    }

    let results = Admin::new(client.clone()).delete_groups(std::slice::from_ref(group)).await?;
    let what = format!("deleting group {group}");
    let error = results.into_values().find_map(Result::err);
    error.map_or(Ok(()), |error| Err(ClientError::Api { what, error }.into()))
}

/// Waits until the group has no members. Returns whether it exists.
pub(crate) async fn await_empty_group(client: &Client, group: &GroupId) -> Result<bool, PipeError> {
    let (admin, clock) = (Admin::new(client.clone()), &*client.env().clock);
    let deadline = clock.monotonic() + LEAVE_TIMEOUT;
    loop {
        match admin.describe_groups(std::slice::from_ref(group)).await?.remove(group) {
            Some(Ok(found)) if found.members.is_empty() => return Ok(found.state != "Dead"),
            Some(Ok(_)) => {}
            Some(Err(error)) if error.code != ErrorCode::GROUP_ID_NOT_FOUND => {
                return Err(PipeError::unavailable(format!(
                    "cannot describe group {group}: {error}"
                )));
            }
            Some(Err(_)) | None => return Ok(false),
        }
        if clock.monotonic() >= deadline {
            let message = format!("group {group} still has members: retry once they have left");
            return Err(PipeError::unavailable(message));
        }
        timer::sleep(clock, LEAVE_POLL_INTERVAL).await;
    }
}

/// The stored positions of the source `pipe`, each named `WORKER/INPUT`.
pub async fn positions(
    client: &Client,
    pipe: &str,
) -> Result<BTreeMap<String, Value>, ClientError> {
    match source_offsets::read(client, &format!("{pipe}/")).await {
        Err(error) if error.is_topic_denied() => Err(error),
        // No source has stored a position yet.
        Err(ClientError::Topic { .. }) => Ok(BTreeMap::new()),
        positions => positions,
    }
}

/// The worker in a position's name: a node ID, `*` for all nodes, or the name of a `keld pipe run`.
pub fn worker_of(name: &str) -> Option<&str> {
    name.split_once('/').map(|(worker, _)| worker)
}

/// Takes over the source's transactional ID, so that an instance that is still running can no longer
/// commit positions.
pub(crate) async fn fence(
    client: &Client,
    pipe: &str,
    worker: &str,
) -> Result<PipeTransactions, PipeError> {
    let report = StatusReporter::new(&client.env().clock, &Arc::default(), None);
    let init = PipeTransactions::init(client, &report, (pipe, worker), TRANSACTION_TIMEOUT);
    init.await
}

/// Stores or deletes a source's read positions in one Kafka transaction.
pub(crate) async fn store(
    mut transactions: PipeTransactions,
    pipe: &str,
    changes: Vec<(String, Option<Value>)>,
) -> Result<(), PipeError> {
    transactions.begin()?;
    for (name, position) in changes {
        let record = ProducerRecord {
            topic: TopicName::new(source_offsets::TOPIC),
            partition: Some(PartitionIndex::new(0)),
            timestamp: None,
            key: Some(format!("{pipe}/{name}").into()),
            value: position.map(|value| value.to_string().into()),
            headers: Vec::new(),
        };
        transactions.send(record).await?;
    }
    let Some(aborted) = transactions.commit(None).await? else {
        return Ok(());
    };
    let reason = aborted.into_iter().find_map(|(_, reason)| reason).unwrap_or_default();
    Err(PipeError::data(format!("the broker rejected the offsets: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::is_file_progress;

    #[test]
    fn rewinding_files_keeps_the_first_run_marker_and_database_positions() {
        assert!(is_file_progress("1/rotated"));
        assert!(!is_file_progress("1/begun"));
        assert!(!is_file_progress("*/wal"));
    }
}
