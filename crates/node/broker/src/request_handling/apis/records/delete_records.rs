//! DeleteRecords: moves a partition's log start offset up, and waits until every live replica has
//! done so durably.

use super::RecordsApi;
use crate::common::error_codes::{error_code, missing_partition_code};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_replication::{Deleted, Partition};
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName};
use keld_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use keld_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use std::sync::Arc;
use std::time::Duration;

/// The special offset in a DeleteRecords request that means "up to the high watermark".
const HIGH_WATERMARK: i64 = -1;

/// A partition of a DeleteRecords request whose leader has moved its log start offset, and its
/// position in the response.
struct PendingDeletion {
    topic: usize,
    partition: usize,
    replica: Arc<Partition>,
    deleted: Deleted,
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
            let (low_watermark, error_code) = match &result {
                Ok((_, deleted)) => (deleted.low_watermark.get(), ErrorCode::NONE),
                Err(code) => (-1, *code),
            };
            if let Ok((replica, deleted)) = result {
                waiting.push(PendingDeletion {
                    topic: response.topics.len(),
                    partition: topic.partitions.len(),
                    replica,
                    deleted,
                });
            }
            topic.partitions.push(DeleteRecordsPartitionResult {
                partition_index: partition.partition_index,
                low_watermark,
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

    let replicas: Vec<_> = waiting.iter().map(|pending| Arc::clone(&pending.replica)).collect();
    let work = move || Partition::checkpoint_log_starts(&replicas);
    let checkpoints = api.node_context.env.block("checkpoint", work).await;
    let mut checkpoints = checkpoints.into_iter().flatten();

    let mut is_late = false;
    for PendingDeletion { topic, partition, replica, deleted } in waiting {
        let mut all_deleted = replica.all_deleted(deleted);
        let checkpoint = checkpoints.next();
        let outcome = if !matches!(checkpoint, Some(Ok(()))) {
            checkpoint.and_then(Result::err).map(Err)
        } else if deleted.low_watermark >= deleted.offset {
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
        let found =
            response.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(partition));
        let Some(result) = found else { continue };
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

fn delete(
    api: &RecordsApi,
    topic: &TopicName,
    index: PartitionIndex,
    offset: i64,
) -> Result<(Arc<Partition>, Deleted), ErrorCode> {
    let partition = api.partitions.partition(topic.as_str(), index);
    let partition = partition.ok_or_else(|| {
        missing_partition_code(&api.node_context.image_now(), topic.as_str(), index)
    })?;
    if topic.is_internal() {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let offset = (offset != HIGH_WATERMARK).then(|| Offset::new(offset));
    let deleted = partition.delete_records(offset).map_err(|error| {
        tracing::debug!(partition = %partition.topic_partition(), %error, "cannot delete records");
        error_code(&error)
    })?;
    Ok((partition, deleted))
}
