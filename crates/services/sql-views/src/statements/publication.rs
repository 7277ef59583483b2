//! Makes the topic of a materialized view equal the staging topic of its replacement, or the result
//! of a refresh.
//!
//! One transaction writes the rows that differ, and a marker to the staging topic. Its ID fences
//! other statements, and the marker keeps a later one from undoing what the new query has written.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use keld_client::{
    ErrorCode, ProducerRecord, TopicName, TransactionConfig, TransactionError, TransactionalId,
    TransactionalProducer,
};
use keld_sql_engine::definitions::{Replacement, View};
use keld_sql_engine::{ErrorKind, RangeReader, Result, SqlError, StatementContext};

use crate::row_producer::producer_config;

/// The memory of a map entry and its allocations, besides the record's data.
pub(super) const ENTRY_BYTES: usize = 200;

/// Below the default of the brokers' `transaction.max.timeout.ms`, which is 15 minutes.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(600);

/// The timestamp and the value of each key's newest record.
pub(super) type Rows = HashMap<Bytes, (i64, Option<Bytes>)>;

/// The records of the transaction. There are none if an earlier statement has committed it.
pub(super) struct Publication {
    producer: TransactionalProducer,
    records: Vec<ProducerRecord>,
}

/// Starts the producer that publishes the rows of `view`, and ends the transaction of an earlier one.
pub(super) async fn producer(
    context: &StatementContext,
    view: &View,
) -> Result<TransactionalProducer> {
    let id = format!("{}-publication", view.application);
    let mut transactions = TransactionConfig::new(TransactionalId::new(id));
    transactions.timeout = TRANSACTION_TIMEOUT;
    TransactionalProducer::init(context.client(), producer_config(), transactions)
        .await
        .map_err(failure)
}

impl Publication {
    /// Compares the two topics, which no server may be writing.
    pub(super) async fn prepare(
        context: &StatementContext,
        name: &str,
        replacement: &Replacement,
        memory: &MemoryReservation,
    ) -> Result<Self> {
        let producer = producer(context, &replacement.view).await?;
        let staging = replacement.staging_topic();
        let marker = Bytes::from(replacement.view.application.clone());
        let next = read_rows(context, &staging, memory).await?;
        if next.contains_key(&marker) {
            return Ok(Self { producer, records: Vec::new() });
        }

        let mut publication = Self::of_rows(producer, context, name, next, memory).await?;
        let marker = ProducerRecord::new(TopicName::new(staging), "published").with_key(marker);
        publication.records.push(marker);
        Ok(publication)
    }

    /// Compares the topic `name` with the rows `next`.
    pub(super) async fn of_rows(
        producer: TransactionalProducer,
        context: &StatementContext,
        name: &str,
        next: Rows,
        memory: &MemoryReservation,
    ) -> Result<Self> {
        let mut current = read_rows(context, name, memory).await?;
        let topic = TopicName::new(name);
        let record = |key, value| ProducerRecord {
            key: Some(key),
            value,
            ..ProducerRecord::new(topic.clone(), "")
        };
        let mut records = Vec::new();
        for (key, (_, value)) in next {
            if current.remove(&key).and_then(|(_, value)| value) != value {
                records.push(record(key, value));
            }
        }
        let deleted = current.into_iter().filter(|(_, (_, value))| value.is_some());
        records.extend(deleted.map(|(key, _)| record(key, None)));
        Ok(Self { producer, records })
    }

    pub(super) async fn commit(self, context: &StatementContext) -> Result<()> {
        let Self { mut producer, records } = self;
        let Some(topic) = records.first().map(|record| record.topic.clone()) else { return Ok(()) };

        producer.begin().map_err(failure)?;
        for record in records {
            producer.send(record).await.map_err(failure)?;
        }
        producer.commit().await.map_err(failure)?;
        context.await_transactions(topic.as_str()).await
    }
}

async fn read_rows(
    context: &StatementContext,
    topic: &str,
    memory: &MemoryReservation,
) -> Result<Rows> {
    context.await_transactions(topic).await?;
    let size = |key: &Bytes, value: &Option<Bytes>| {
        ENTRY_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len)
    };

    let mut rows = Rows::new();
    for range in context.offsets_now(topic).await?.ranges {
        let mut partition = Rows::new();
        let mut reader = RangeReader::new(context.client(), range);
        while let Some(records) = reader.next().await? {
            for record in records {
                // Copies, because the slices would keep their whole batch in memory.
                let key = Bytes::copy_from_slice(record.key.as_deref().unwrap_or_default());
                let value = record.value.as_deref().map(Bytes::copy_from_slice);
                memory.try_grow(size(&key, &value))?;
                if let Some((_, replaced)) =
                    partition.insert(key.clone(), (record.timestamp, value))
                {
                    memory.shrink(size(&key, &replaced));
                }
            }
        }

        // Between partitions the timestamp decides, as it does in a query.
        for (key, row) in partition {
            if rows.get(&key).is_none_or(|known| known.0 <= row.0) {
                rows.insert(key, row);
            }
        }
    }
    Ok(rows)
}

fn failure(error: TransactionError) -> SqlError {
    let is_denied = matches!(&error, TransactionError::Fatal(cause)
        if cause.code() == Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
    let kind = if is_denied { ErrorKind::Denied } else { ErrorKind::Cluster };
    kind.error(format!("cannot publish the new rows: {error}"))
        .with_hint("fix the cause, and run the statement again")
}
