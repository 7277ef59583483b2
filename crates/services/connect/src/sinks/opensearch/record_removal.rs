//! Deletes the documents of certain records, for a replay.

use keld_pipes::replay::RowIdentity;
use keld_pipes::{Item, RecordKind};
use keld_tables::RecordPositions;
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use super::OpenSearchSink;
use super::actions::{Action, DocumentName, Operation};
use super::claims::WRITING_INTERVAL;
use super::document_ids::DocumentIds;
use crate::pipe_error::PipeError;

/// The most deletes that are held as text at once.
const DELETES_MAX: usize = 10_000;

impl OpenSearchSink {
    async fn ids_of(
        &mut self,
        topic: &TopicName,
        partition: i32,
    ) -> Result<DocumentIds, PipeError> {
        let partition = TopicPartition::new(topic.clone(), PartitionIndex::new(partition));
        Box::pin(DocumentIds::of(&self.api.ctx, &partition)).await
    }

    /// Returns how the documents of `topic` are identified.
    pub(super) async fn identify_rows(
        &mut self,
        topic: &TopicName,
    ) -> Result<RowIdentity, PipeError> {
        // A data stream refuses deletes by ID, and an alias may have moved on to another index.
        let index = self.indexer.index_of(topic.as_str());
        let found: Option<Value> =
            self.api.call("GET", &format!("{index}/_settings"), &Value::Null).await?;
        if found.is_some_and(|indexes| indexes.get(&index).is_none()) {
            return Ok(RowIdentity::Unremovable);
        }

        let record = Item { topic: topic.to_string(), key: Some("key".into()), ..Item::default() };
        let target = self.ids_of(topic, 0).await?.target(&record, RecordKind::Event, false)?;
        Ok(if target.is_row { RowIdentity::Key } else { RowIdentity::Position })
    }

    /// Deletes the documents whose IDs name one of `records`.
    pub(super) async fn delete_documents(
        &mut self,
        topic: &TopicName,
        records: RecordPositions,
    ) -> Result<(), PipeError> {
        let index = self.indexer.index_of(topic.as_str());
        let records: Vec<_> = records.0.into_iter().collect();
        for own in records.chunk_by(|one, other| one.0 == other.0) {
            let ids = self.ids_of(topic, own[0].0).await?;
            for some in own.chunks(DELETES_MAX) {
                Box::pin(self.claims.check(&mut self.api, WRITING_INTERVAL)).await?;
                let mut deletes = Vec::with_capacity(some.len());
                for &(partition, offset, _) in some {
                    let record =
                        Item { topic: topic.to_string(), partition, offset, ..Item::default() };
                    // With `sink.id=key`, a record without a key has no document.
                    let Ok(target) = ids.target(&record, RecordKind::Event, false) else {
                        continue;
                    };
                    let document = DocumentName { index: index.clone(), id: target.id };
                    deletes.push(Action {
                        position: 0,
                        document,
                        operation: Operation::Delete,
                        is_row: false,
                    });
                }
                if let Some((_, reason)) = self.indexer.apply(deletes).await?.first() {
                    return Err(PipeError::data(format!(
                        "cannot delete a replaced document: {reason}"
                    )));
                }
            }
        }
        Ok(())
    }
}
