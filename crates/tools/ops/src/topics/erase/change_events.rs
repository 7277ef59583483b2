//! Keeps an erasure from corrupting the tables that are built from a topic of change events.
//!
//! Without its newest event, a row would go back to an older version. Without its delete, it would
//! stay in every table that has not applied the delete yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keld_client::Admin;
use keld_connect::KINDS;
use keld_connect::database_copy::admin::record_erased_delete;
use keld_definitions::sql::APPLICATION_PREFIX;
use keld_node_requests::ReadPipeOffsets;
use keld_record::Record;
use keld_types::{ErrorCode, GroupId, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::command_error::{Failure, Outcome};
use crate::groups::{described, pipe_of};
use crate::node_requests;
use crate::pipes::Pipes;
use crate::polling::Polling;

/// The longest wait for pipes and views to commit a delete.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for pipes to get past the erased records.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// One offset for each of some partitions.
pub(super) type LastOffsets = BTreeMap<PartitionIndex, Offset>;

/// The rows whose newest event in a partition is selected, with its offset and timestamp.
#[derive(Debug, Default)]
pub struct ErasedRows(BTreeMap<Bytes, BTreeMap<PartitionIndex, (Offset, i64)>>);

impl ErasedRows {
    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    /// Notes the next record of `partition`. A tombstone only repeats the delete before it.
    pub(super) fn pass(&mut self, partition: PartitionIndex, record: &Record, is_selected: bool) {
        let Some(key) = record.key.as_ref().filter(|_| record.value.is_some()) else { return };
        if is_selected {
            // A copy, because the record's key keeps its whole fetch response in memory.
            let events = self.0.entry(Bytes::copy_from_slice(key)).or_default();
            events.insert(partition, (record.offset, record.timestamp));
        } else if let Some(events) = self.0.get_mut(key) {
            events.remove(&partition);
        }
    }

    /// Whether `record` is an older event of such a row. A row moves when partitions are added.
    pub(super) fn has_replaced(&self, partition: PartitionIndex, record: &Record) -> bool {
        let Some(events) = record.key.as_ref().and_then(|key| self.0.get(key)) else {
            return false;
        };
        match events.get(&partition) {
            Some((offset, _)) => record.offset < *offset,
            None => events.values().any(|(_, timestamp)| record.timestamp < *timestamp),
        }
    }
}

/// The groups of the pipes and views that read `topic`, and have not committed all of `offsets`.
async fn lagging_groups(
    admin: &Admin,
    topic: &TopicName,
    offsets: &LastOffsets,
) -> Result<Vec<GroupId>, Failure> {
    let mut groups = Vec::new();
    if offsets.is_empty() {
        return Ok(groups);
    }

    // A pipe can have read records before its first commit, and its group may not be listed yet.
    let stored = stored_pipe_groups(admin, topic).await?;
    let mut candidates = stored.clone();
    candidates.extend(admin.list_groups(&[], &[]).await?.into_iter().map(|it| it.group));
    for group in candidates {
        if pipe_of(group.as_str()).is_none() && !group.as_str().starts_with(APPLICATION_PREFIX) {
            continue;
        }

        let Some(committed) = committed_offsets(admin, &group, topic).await? else {
            groups.push(group);
            continue;
        };
        let mut is_behind = false;
        let mut uncommitted = Vec::new();
        for (index, last) in offsets {
            match committed.get(&index.get()) {
                Some(next) => is_behind |= *next <= last.get(),
                None => uncommitted.push(TopicPartition::new(topic.clone(), *index)),
            }
        }
        if !is_behind && !uncommitted.is_empty() {
            is_behind = stored.contains(&group) || is_assigned(admin, &group, &uncommitted).await?;
        }
        groups.extend(is_behind.then_some(group));
    }
    Ok(groups)
}

/// The offsets of `group` in `topic`, by partition index. `None` while it has no coordinator.
async fn committed_offsets(
    admin: &Admin,
    group: &GroupId,
    topic: &TopicName,
) -> Result<Option<BTreeMap<i32, i64>>, Failure> {
    match (admin.list_group_offsets(group, None).await, pipe_of(group.as_str())) {
        (Err(error), Some(pipe)) if error.code() == Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => {
            let request = ReadPipeOffsets { pipe: pipe.to_owned(), topic: topic.to_string() };
            let mut responses = node_requests::ask_all(admin, &request).await.into_iter();
            Ok(responses.find_map(|(_, response)| response.ok()??))
        }
        (listed, _) => {
            let mut committed = BTreeMap::new();
            for (at, next) in listed?.into_iter().filter(|(at, _)| at.topic == *topic) {
                committed.insert(at.partition.get(), next?.offset.get());
            }
            Ok(Some(committed))
        }
    }
}

/// The groups of the cluster's pipes that consume `topic`. The walk reports the pipes that this user
/// may not read.
async fn stored_pipe_groups(
    admin: &Admin,
    topic: &TopicName,
) -> Result<BTreeSet<GroupId>, Failure> {
    let state = match Pipes::of(admin).state().await {
        Err(error) if error.is_topic_denied() => return Ok(BTreeSet::new()),
        state => state?,
    };
    let pipes = state.pipes.iter().filter_map(|(name, it)| it.parse(name, KINDS).ok());
    let readers = pipes.filter(|pipe| pipe.consumes(topic.as_str()));
    Ok(readers.map(|pipe| GroupId::new(format!("keld-pipe-{}", pipe.name))).collect())
}

/// Whether a member of `group` has one of `partitions`.
async fn is_assigned(
    admin: &Admin,
    group: &GroupId,
    partitions: &[TopicPartition],
) -> Result<bool, Failure> {
    let members = described(admin, group).await?.map(|it| it.members).unwrap_or_default();
    Ok(members.iter().flat_map(|it| &it.assignment).any(|it| partitions.contains(it)))
}

/// The pipes that have not committed all of `offsets`. With `waits`, they get some seconds for it, so
/// that a search of their targets finds the records that they had read before the erasure.
pub(super) async fn lagging_pipes(
    admin: &Admin,
    topic: &TopicName,
    offsets: &LastOffsets,
    waits: bool,
) -> Result<Vec<String>, Failure> {
    let polling = Polling::growing(admin, POLL_INTERVAL).within(CATCH_UP_TIMEOUT);
    loop {
        let groups = lagging_groups(admin, topic, offsets).await?;
        let pipes: Vec<String> =
            groups.iter().filter_map(|it| pipe_of(it.as_str())).map(str::to_owned).collect();
        if pipes.is_empty() || !waits || !polling.wait().await {
            return Ok(pipes);
        }
    }
}

/// Waits until all pipes and views have applied the `deletes` of `topic`.
pub(super) async fn await_readers(
    admin: &Admin,
    topic: &TopicName,
    deletes: &LastOffsets,
    timeout: Duration,
) -> Outcome {
    let polling = Polling::growing(admin, POLL_INTERVAL).within(timeout.min(COMMIT_TIMEOUT));
    loop {
        let cause = match lagging_groups(admin, topic, deletes).await {
            Ok(groups) if groups.is_empty() => return Ok(()),
            Ok(groups) => {
                let names: Vec<&str> = groups.iter().map(GroupId::as_str).collect();
                format!(
                    "these pipes or views have not read it, and would keep the row: {}",
                    names.join(", ")
                )
            }
            Err(failure) => format!("its readers are unknown: {}", failure.message()),
        };

        if !polling.wait().await {
            return Err(Failure::failed(format!(
                "nothing was erased: the records include a delete, and {cause}"
            ))
            .with_hint(
                "let them catch up and try again; or add --allow-unread-deletes, and then resync \
                 the pipes and rebuild the views",
            ));
        }
    }
}

/// Has each database copy that will miss one of the `deletes` request a snapshot.
pub(super) async fn request_snapshots(
    admin: &Admin,
    topic: &TopicName,
    deletes: &LastOffsets,
) -> Outcome {
    for (index, offset) in deletes {
        let partition = TopicPartition::new(topic.clone(), *index);
        for group in lagging_groups(admin, topic, &LastOffsets::from([(*index, *offset)])).await? {
            let Some(pipe) = pipe_of(group.as_str()) else { continue };
            let recorded =
                Box::pin(record_erased_delete(admin.client(), pipe, &partition, *offset));
            recorded.await.map_err(|error| Failure::failed(format!("pipe {pipe}: {error}")))?;
        }
    }
    Ok(())
}
