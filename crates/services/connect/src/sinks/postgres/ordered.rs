//! The `postgres` sink with `sink.transactions=true`: a database transaction stays open until a unit ends.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use keld_pipes::Item;
use keld_types::{Offset, TopicPartition};

use super::PostgresSink;
use super::transactions::TransactionError;
use crate::connector_traits::{Review, Sink as _, SinkContext};
use crate::ordered_sink::{InputTopics, OrderedBatch, OrderedSink, WriteError};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::schema_decoding::Decoding;

struct OrderedPostgres {
    sink: PostgresSink,
    /// The connection, while it has an open transaction.
    transaction: Option<PgConnection>,
}

pub(crate) fn open_ordered(ctx: &SinkContext) -> Result<Box<dyn OrderedSink>, PipeError> {
    Ok(Box::new(OrderedPostgres { sink: PostgresSink::new(ctx)?, transaction: None }))
}

impl OrderedPostgres {
    async fn apply(&mut self, batch: OrderedBatch) -> Result<(), TransactionError> {
        let is_stored =
            |(at, next): &(TopicPartition, Offset)| self.sink.written.get(at) == Some(&next.get());
        if batch.positions.iter().all(is_stored) {
            return Ok(());
        }

        let mut connection = match self.transaction.take() {
            Some(connection) => connection,
            None => self.sink.begin_transaction().await?,
        };
        for (topic, records) in batch.records {
            let items: Vec<Item> = records.into_iter().map(|(item, _)| item).collect();
            self.sink.write_in_transaction(&mut connection, &topic, &items).await?;
        }
        if batch.ends_unit {
            return self.sink.commit_transaction(connection, batch.positions).await;
        }
        self.transaction = Some(connection);
        Ok(())
    }
}

impl OrderedSink for OrderedPostgres {
    fn decoding(&self) -> Decoding {
        self.sink.decoding()
    }

    fn begin(
        &mut self,
        topics: InputTopics,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, i64>, PipeError>> {
        Box::pin(async move {
            let sink = &mut self.sink;
            sink.topics = topics;
            sink.written = partitions.into_iter().map(|partition| (partition, 0)).collect();
            let mut connection = sink.connected().await?;
            sink.written = sink.stored_offsets(&mut connection).await?;
            sink.release(connection, true);
            Ok(sink.written.clone())
        })
    }

    fn write(&mut self, batch: OrderedBatch) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            let applied = self.apply(batch).await;
            applied.map_err(|error| match error {
                TransactionError::Rejected { topic, reason }
                    if self.sink.deletes_stale_rows(&topic) =>
                {
                    WriteError::Rejected { topic, reason }
                }
                TransactionError::Rejected { reason, .. }
                | TransactionError::UnfitTable(reason)
                | TransactionError::Database(reason) => WriteError::Failed(reason),
                TransactionError::OffsetsMoved => WriteError::Failed(PipeError::unavailable(error)),
            })
        })
    }

    fn has_uncommitted(&self) -> bool {
        self.transaction.is_some()
    }

    fn stored(&self, partition: &TopicPartition) -> i64 {
        self.sink.written.get(partition).copied().unwrap_or(0)
    }

    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>> {
        self.sink.review()
    }
}
