//! Lists and describes transactions, and aborts open or hanging ones.

use keld_client::{Admin, ApiError, TransactionFilter};
use keld_types::{ErrorCode, Offset, TopicName, TopicPartition, TransactionalId};
use keld_wire::messages::DescribeTransactionsRequest;
use serde::Serialize;

use crate::command_error::Failure;
use crate::hanging_transactions::{self, Search};
use crate::kafka_error_messages::kafka_message;
use crate::shared_reports::Done;

/// A transactional ID and the state of its transaction.
#[derive(Clone, Debug, Serialize)]
pub struct TransactionSummary {
    id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

/// Lists the transactional IDs in one of `states`, or all if it is empty.
pub async fn list(admin: &Admin, states: Vec<String>) -> Result<Vec<TransactionSummary>, Failure> {
    let filter = TransactionFilter { states, ..TransactionFilter::default() };
    let mut listings = admin.list_transactions(&filter).await?;
    listings.sort_by(|a, b| a.id.cmp(&b.id));
    let summaries = listings.into_iter().map(|listing| TransactionSummary {
        id: listing.id.to_string(),
        state: listing.state,
        producer_id: listing.producer_id.get(),
        coordinator: listing.coordinator.get(),
    });
    Ok(summaries.collect())
}

/// A note if ACLs may hide transactional IDs from this user. Brokers omit them silently.
pub async fn partial_list_note(admin: &Admin) -> Result<Option<String>, Failure> {
    // Every broker authorizes the ID first, so this needs no coordinator.
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![TopicName::ACCESS_PROBE.into()],
        ..DescribeTransactionsRequest::default()
    };
    let response = admin.client().call_any_up_to(request, i16::MAX).await?;

    let denied = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    let is_denied = response.transaction_states.iter().any(|state| state.error_code == denied);
    let note = "note: the list is partial: this user may not describe all transactional IDs";
    Ok(is_denied.then(|| note.to_owned()))
}

/// A transaction's producer, duration and partitions.
#[derive(Clone, Debug, Serialize)]
pub struct TransactionDetails {
    id: String,
    state: String,
    producer_id: i64,
    epoch: i16,
    coordinator: i32,
    timeout_ms: i32,
    open_ms: Option<i64>,
    partitions: Vec<String>,
}

/// Describes transactional IDs. Fails if one does not exist.
pub async fn describe(
    admin: &Admin,
    ids: &[TransactionalId],
) -> Result<Vec<TransactionDetails>, Failure> {
    let described = admin.describe_transactions(ids).await?;
    let now_ms = admin.client().env().clock.wall_ms();
    let details = described.into_iter().map(|(id, result)| {
        let transaction = result.map_err(|error| id_error(&id, &error))?;
        Ok(TransactionDetails {
            id: id.to_string(),
            state: transaction.state,
            producer_id: transaction.producer_id.get(),
            epoch: transaction.producer_epoch,
            coordinator: transaction.coordinator.get(),
            timeout_ms: transaction.timeout_ms,
            open_ms: transaction.started_ms.map(|started| now_ms.saturating_sub(started)),
            partitions: transaction.partitions.iter().map(ToString::to_string).collect(),
        })
    });
    details.collect()
}

/// A transaction that no coordinator will complete.
#[derive(Clone, Debug, Serialize)]
pub struct HangingTransaction {
    topic: String,
    partition: i32,
    start_offset: Option<i64>,
    producer_id: i64,
    epoch: i32,
    silent_minutes: i64,
}

/// Finds hanging transactions that have been idle for `idle_minutes`, in `topics` or in all topics
/// if it is empty.
pub async fn find_hanging(
    admin: &Admin,
    topics: &[TopicName],
    idle_minutes: u32,
) -> Result<Search<HangingTransaction>, Failure> {
    let now_ms = admin.client().env().clock.wall_ms();
    let partitions = hanging_transactions::partitions(admin, topics, None).await?;
    let idle_since_ms = now_ms.saturating_sub(i64::from(idle_minutes) * 60_000);
    let Search { found, gap } =
        hanging_transactions::search(admin, &partitions, None, idle_since_ms).await?;
    let found = found.into_iter().map(|open| HangingTransaction {
        topic: open.partition.topic.to_string(),
        partition: open.partition.partition.get(),
        start_offset: open.producer.transaction_start.map(Offset::get),
        producer_id: open.producer.id.get(),
        epoch: open.producer.epoch,
        silent_minutes: now_ms.saturating_sub(open.producer.last_timestamp) / 60_000,
    });
    Ok(Search { found: found.collect(), gap })
}

fn id_error(id: &TransactionalId, error: &ApiError) -> Failure {
    let message = match error.code {
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => format!("transactional ID {id} does not exist"),
        _ => format!("transactional ID {id}: {}", kafka_message(error)),
    };
    Failure::failed(message).with_hint("`keld transaction list` shows all transactional IDs")
}

/// Aborts the open transaction of the transactional ID `id` by fencing its producer. Checks first
/// that the ID exists, because fencing an unknown ID would create it.
pub async fn abort(admin: &Admin, id: &TransactionalId) -> Result<Done, Failure> {
    let described = admin.describe_transactions(std::slice::from_ref(id)).await?.remove(id);
    let found = match described {
        Some(result) => result.map_err(|error| id_error(id, &error))?,
        None => {
            return Err(Failure::failed(format!(
                "the coordinator did not describe transactional ID {id}"
            )));
        }
    };
    if found.started_ms.is_none() {
        return Ok(Done::new(format!(
            "transactional ID {id} has no open transaction ({})",
            found.state
        )));
    }
    admin.fence_producer(id).await??;
    Ok(Done::new(format!("aborted the transaction of {id}; its producer is fenced")))
}

/// Aborts the transaction that begins at offset `start` of one partition.
pub async fn abort_hanging(
    admin: &Admin,
    partition: &TopicPartition,
    start: Offset,
) -> Result<Done, Failure> {
    let producers = admin.active_producers(std::slice::from_ref(partition), None).await?;
    let producers = producers.into_values().next().transpose()?.unwrap_or_default();
    let found = producers.iter().find(|producer| producer.transaction_start == Some(start));
    let Some(transaction) = found.and_then(|found| hanging_transactions::aborted(partition, found))
    else {
        let message = format!("no open transaction begins at offset {start} of {partition}");
        return Err(Failure::failed(message)
            .with_hint("`keld transaction find-hanging` shows the start offsets"));
    };
    admin.abort_transaction(&transaction).await??;
    Ok(Done::new(format!("aborted the transaction from offset {start} of {partition}")))
}
