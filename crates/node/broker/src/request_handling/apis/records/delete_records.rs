//! DeleteRecords: moves a partition's log start offset up, and waits until every live replica has
//! done so durably.

use super::RecordsApi;
use crate::common::error_codes::{error_code, missing_partition_code};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_replication::{Deleted, Partition, PartitionError};
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName};
use keld_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use keld_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use std::sync::Arc;
use std::time::Duration;

/// The special offset in a DeleteRecords request that means "up to the high watermark".
const HIGH_WATERMARK: i64 = -1;

/// A partition of a DeleteRecords request, and its position in the response.
struct PendingDeletion {
    topic: usize,
    partition: usize,
    replica: Arc<Partition>,
    deletion: LocalDeletion,
}

/// The leader's own part of a deletion.
#[derive(Clone, Copy)]
enum LocalDeletion {
    Applied(Deleted),
    /// Deleting below this offset is left to another thread, because a damaged log must sync.
    Deferred(Offset),
}

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    _context: &RequestContext,
    request: DeleteRecordsRequest,
) -> Reply {
    let mut waiting = Vec::new();
    let mut response = DeleteRecordsResponse::default();
    for asked in request.topics {
        let name = TopicName::new(asked.name.as_str());
        let mut topic =
            DeleteRecordsTopicResult { name: asked.name, ..DeleteRecordsTopicResult::default() };
        for partition in asked.partitions {
            let index = PartitionIndex::new(partition.partition_index);
            let result = delete(api, &name, index, partition.offset);
            let error_code = result.as_ref().err().copied().unwrap_or(ErrorCode::NONE);
            if let Ok((replica, deletion)) = result {
                waiting.push(PendingDeletion {
                    topic: response.topics.len(),
                    partition: topic.partitions.len(),
                    replica,
                    deletion,
                });
            }
            topic.partitions.push(DeleteRecordsPartitionResult {
                partition_index: partition.partition_index,
                low_watermark: -1,
                error_code,
                ..DeleteRecordsPartitionResult::default()
            });
        }
        response.topics.push(topic);
    }
    if waiting.is_empty() {
        return response.into();
    }
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    Reply::later(wait(Arc::clone(api), response, waiting, timeout))
}

/// Makes the new log start offsets durable, waits until the replicas have deleted the records, up
/// to the request's timeout, and completes the DeleteRecords response.
async fn wait(
    api: Arc<RecordsApi>,
    mut response: DeleteRecordsResponse,
    waiting: Vec<PendingDeletion>,
    timeout: Duration,
) -> DeleteRecordsResponse {
    let clock = &api.node_context.env.clock;
    let mut timer = clock.sleep_until(clock.monotonic() + timeout);

    let (replicas, deletions): (Vec<_>, Vec<_>) =
        waiting.iter().map(|pending| (Arc::clone(&pending.replica), pending.deletion)).unzip();
    let work = move || make_durable(&replicas, &deletions);
    let checkpoints = api.node_context.env.block("checkpoint", work).await;
    let mut checkpoints = checkpoints.into_iter().flatten();

    let mut is_late = false;
    for PendingDeletion { topic, partition, replica, .. } in waiting {
        let checkpoint = checkpoints.next();
        let found =
            response.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(partition));
        let Some(result) = found else { continue };
        let deleted = match checkpoint {
            Some(Ok(deleted)) => deleted,
            Some(Err(error)) => {
                result.error_code = error_code(&error);
                continue;
            }
            None => {
                result.error_code = ErrorCode::REQUEST_TIMED_OUT;
                continue;
            }
        };

        result.low_watermark = deleted.low_watermark.get();
        let mut all_deleted = replica.all_deleted(deleted);
        let outcome = if deleted.low_watermark >= deleted.offset {
            Some(Ok(deleted.low_watermark))
        } else if is_late {
            // After the timeout, still report the partitions that have finished.
            futures_util::FutureExt::now_or_never(&mut all_deleted)
        } else {
            tokio::select! {
                biased;
                outcome = &mut all_deleted => Some(outcome),
                () = &mut timer => None,
            }
        };
        is_late |= outcome.is_none();
        match outcome {
            Some(Ok(low_watermark)) => result.low_watermark = low_watermark.get(),
            Some(Err(error)) => {
                result.low_watermark = -1;
                result.error_code = error_code(&error);
            }
            None => result.error_code = ErrorCode::REQUEST_TIMED_OUT,
        }
    }
    response
}

/// Applies the deferred deletions, and checkpoints all log start offsets. Blocks on I/O.
fn make_durable(
    replicas: &[Arc<Partition>],
    deletions: &[LocalDeletion],
) -> Vec<Result<Deleted, PartitionError>> {
    let mut results = Vec::with_capacity(replicas.len());
    for (replica, deletion) in replicas.iter().zip(deletions) {
        results.push(match *deletion {
            LocalDeletion::Applied(deleted) => Ok(deleted),
            LocalDeletion::Deferred(offset) => replica.delete_records(Some(offset)),
        });
        replica.write_marks();
    }

    let pairs = results.into_iter().zip(Partition::checkpoint_log_starts(replicas));
    pairs
        .map(|(result, checkpoint)| result.and_then(|deleted| checkpoint.map(|()| deleted)))
        .collect()
}

fn delete(
    api: &RecordsApi,
    topic: &TopicName,
    index: PartitionIndex,
    offset: i64,
) -> Result<(Arc<Partition>, LocalDeletion), ErrorCode> {
    let partition = api.partitions.partition(topic.as_str(), index);
    let partition = partition.ok_or_else(|| {
        missing_partition_code(&api.node_context.image_now(), topic.as_str(), index)
    })?;
    if topic.is_internal() {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let offset = (offset != HIGH_WATERMARK).then(|| Offset::new(offset));
    if partition.is_damaged()
        && let Some(offsets) = partition.offsets()
    {
        // Resolved now, so that records appended after a repair are kept.
        let offset = offset.unwrap_or(offsets.high_watermark);
        return Ok((partition, LocalDeletion::Deferred(offset)));
    }

    let deleted = partition.delete_records(offset).map_err(|error| {
        tracing::debug!(partition = %partition.topic_partition(), %error, "cannot delete records");
        error_code(&error)
    })?;
    Ok((partition, LocalDeletion::Applied(deleted)))
}
