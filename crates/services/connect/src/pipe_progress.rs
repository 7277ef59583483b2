//! Ties a pipe's positions to its target and to the logs of its inputs
//! (`docs/design/retention-holds.md#positions`).

use std::time::Duration;

use keld_client::{Admin, ClientError, Consumer, GroupOffset};
use keld_pipes::{Change, PipeDirection, Truncation, target_hash};
use keld_transport::timer;
use keld_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use crate::config_store::PipeStore;
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::sink_positions::{Offsets, TopicOrigins};
use crate::term_fence::TermFence;

/// How long a pipe with a new target waits for the members of its earlier definition to leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(20);
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Precedes the hash of the target in the metadata of an offset.
const TARGET_TAG: &str = "\ntarget ";

/// Returns `offsets` as `job` commits them. Those of `keld pipe run` name their target, because its
/// user may be unable to store that in `__keld_pipes`.
pub(crate) fn tagged(job: &PipeContext, offsets: &Offsets) -> Offsets {
    let mut offsets = offsets.clone();
    if job.is_standalone {
        let tag = format!("{TARGET_TAG}{:x}", target_hash(&job.pipe.settings));
        offsets.values_mut().for_each(|commit| commit.metadata.push_str(&tag));
    }
    offsets
}

/// Reverses [`tagged`] for one offset, and returns the hash of its target.
pub(crate) fn take_tag(commit: &mut GroupOffset) -> Option<u64> {
    let tag = commit.metadata.split_off(commit.metadata.rfind(TARGET_TAG)?);
    u64::from_str_radix(tag.strip_prefix(TARGET_TAG)?, 16).ok()
}

/// The offsets that the group of `consumer` has committed in `partitions`.
pub(crate) async fn committed_offsets(
    consumer: &Consumer,
    partitions: &[TopicPartition],
) -> Result<Offsets, ClientError> {
    let committed = consumer.committed(partitions).await?.into_iter();
    let mut committed: Offsets =
        committed.filter_map(|(partition, commit)| Some((partition, commit.ok()?))).collect();
    for commit in committed.values_mut() {
        take_tag(commit);
    }
    Ok(committed)
}

/// Reads what the positions of a pipe refer to, after deleting those of another target. The user of
/// `keld pipe run` need not have access to that.
pub(crate) async fn load(job: &PipeContext) -> Result<TopicOrigins, PipeError> {
    let is_source = matches!(job.pipe.way, PipeDirection::In { .. });
    if is_source && job.pipe.kind().name != "postgres" {
        return Ok(TopicOrigins::default());
    }
    let mut store = PipeStore::without_statuses(&job.worker.client);
    match Box::pin(store.catch_up(Duration::ZERO)).await {
        Err(error) if !error.is_topic_denied() => return Err(error.into()),
        _ => {}
    }
    let fence = TermFence::new(job, store.state().term.clone());
    if is_source {
        return Ok(TopicOrigins { fence, ..TopicOrigins::default() });
    }
    Box::pin(adopt_target(job, &mut store)).await?;

    let mut progress = store.state().progress_of(&job.pipe.name);
    // Its document IDs name the log, so a new generation would add documents instead of replacing them.
    if job.pipe.kind().name == "opensearch" {
        progress.generation = 0;
    }
    Ok(TopicOrigins { mirrors: store.state().origins.clone(), progress, fence })
}

/// The group can be deleted only while it is empty, so a late node cannot delete the offsets that
/// another one has committed for the new target.
async fn adopt_target(job: &PipeContext, store: &mut PipeStore) -> Result<(), PipeError> {
    let (name, group) = (&job.pipe.name, group_id(&job.pipe));
    let (admin, clock) = (Admin::new(job.worker.client.clone()), &*job.worker.env.clock);
    let deadline = clock.monotonic() + LEAVE_TIMEOUT;
    let has_other_target = |store: &PipeStore| {
        let settings = match (store.state().pipes.get(name), job.is_standalone) {
            (Some(declared), false) => &declared.settings,
            (None, true) => &job.pipe.settings,
            _ => return false,
        };
        store.state().progress_of(name).has_other_target(settings)
    };

    while has_other_target(store) {
        let results = admin.delete_groups(std::slice::from_ref(&group)).await?;
        let error = results.into_values().find_map(Result::err);
        let Some(error) = error.filter(|it| it.code != ErrorCode::GROUP_ID_NOT_FOUND) else {
            tracing::info!(pipe = name, "the pipe has another target: reading its input again");
            break;
        };
        if error.code != ErrorCode::NON_EMPTY_GROUP || clock.monotonic() >= deadline {
            return Err(PipeError::unavailable(format!(
                "cannot delete group {group}, which has the offsets of another target: {error}"
            )));
        }
        timer::sleep(clock, LEAVE_POLL_INTERVAL).await;
        store.catch_up(Duration::ZERO).await?;
    }
    if !job.is_standalone {
        return store
            .note(&Change::AdoptTarget(name.clone()))
            .await
            .map_err(PipeError::unavailable);
    }

    let change = Change::AdoptStandaloneTarget(name.clone(), job.pipe.settings.clone());
    if let Err(error) = store.note(&change).await {
        tracing::debug!(pipe = name, %error, "cannot store the pipe's target");
    }
    let committed = admin.list_group_offsets(&group, None).await?;
    let mut tags = committed.into_values().filter_map(|commit| take_tag(&mut commit.ok()?));
    if has_other_target(store) || tags.any(|it| it != target_hash(&job.pipe.settings)) {
        return Err(PipeError::config(format!(
            "pipe {name} has written to another target before: give this pipe another name"
        )));
    }
    Ok(())
}

/// Describes that `partition` has other records from `offset` on. `leader_epoch` is that of the
/// pipe's committed offset.
pub(crate) async fn truncation(
    job: &PipeContext,
    partition: &TopicPartition,
    offset: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<Truncation, PipeError> {
    let topic = job.worker.client.topic(&partition.topic, false).await?;
    Ok(Truncation {
        topic_id: topic.id.to_string(),
        topic: partition.topic.to_string(),
        partition_count: topic.partitions.len(),
        partition: partition.partition.get(),
        offset: offset.get(),
        leader_epoch: leader_epoch.get(),
    })
}

/// Stores `truncations`, so that the positions in the destination end there once the pipe restarts.
pub(crate) async fn store_truncations(
    job: &PipeContext,
    truncations: Vec<Truncation>,
) -> Result<(), PipeError> {
    let name = &job.pipe.name;
    for Truncation { topic, partition, offset, .. } in &truncations {
        tracing::warn!(
            pipe = name,
            "{topic}-{partition} was truncated: reading it again from offset {offset}"
        );
    }
    // These sinks identify no record by its offset.
    if matches!(job.pipe.kind().name, "file" | "http") {
        return Ok(());
    }

    let change = Change::Truncated(name.clone(), truncations);
    let mut store = PipeStore::without_statuses(&job.worker.client);
    let stored =
        Box::pin(store.change(&change, keld_pipes::ConnectorTypes { sources: &[], sinks: &[] }))
            .await;
    stored.map(drop).map_err(|error| {
        PipeError::unavailable(format!(
            "an input was truncated, and the pipe cannot store that: {error}"
        ))
    })
}

/// Ends this attempt of the pipe, which then starts again without a backoff.
pub(crate) async fn restart<T>(job: &PipeContext) -> T {
    job.end.cancel();
    std::future::pending().await
}
