//! The interface of a sink that applies a source's transactions whole and in commit order.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use keld_pipes::Item;
use keld_schemas::Schema;
use keld_types::{Offset, TopicName, TopicPartition};

use crate::connector_traits::Review;
use crate::pipe_error::PipeError;
use crate::schema_decoding::Decoding;

/// The ID and the partition count of each input topic that exists.
pub(crate) type InputTopics = BTreeMap<TopicName, (String, usize)>;

/// A record and the registered schema of its value.
type TypedItem = (Item, Option<Arc<Schema>>);

/// Consecutive records of a source, in commit order within each topic.
#[derive(Debug, Default)]
pub(crate) struct OrderedBatch {
    /// The records by topic.
    pub(crate) records: BTreeMap<TopicName, Vec<TypedItem>>,
    /// The offset that follows the records in each partition.
    pub(crate) positions: Vec<(TopicPartition, Offset)>,
    /// Whether a transaction of the source ends with the last record.
    pub(crate) ends_unit: bool,
}

/// The reason why a sink did not take a batch.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The destination's rows or constraints do not admit a record of `topic`, and a repeated
    /// snapshot would make up for any records that the sink skips.
    #[error("{reason}")]
    Rejected { topic: TopicName, reason: PipeError },
    #[error("{0}")]
    Failed(PipeError),
}

/// A destination for `sink.transactions=true`. It is dropped after an error.
pub(crate) trait OrderedSink: Send {
    /// How the sink needs values that have a registered schema.
    fn decoding(&self) -> Decoding;

    /// Returns the offset that the destination has stored for each of `partitions`, or 0.
    fn begin(
        &mut self,
        topics: InputTopics,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, i64>, PipeError>>;

    /// Takes the next records. The sink commits them only at the end of a unit.
    fn write(&mut self, batch: OrderedBatch) -> BoxFuture<'_, Result<(), WriteError>>;

    /// Whether some records have been written but not committed.
    fn has_uncommitted(&self) -> bool;

    /// The offset that the destination has stored for `partition`.
    fn stored(&self, partition: &TopicPartition) -> i64;

    /// Compares the destination with what the sink has committed.
    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>>;
}

/// The error for a record that cannot be written.
pub(crate) fn rejection(topic: &TopicName, item: &Item, reason: &str) -> PipeError {
    PipeError::data(format!(
        "offset {} of {topic}-{} was rejected, so its transaction is not applied: {reason}; correct \
         the table, or drop the record with a transform",
        item.offset, item.partition
    ))
}
