//! Decodes and transforms records in commit order, and groups them into batches for a sink.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_pipes::change_event::SnapshotMark;
use keld_pipes::{Counts, Item, Payload};
use keld_types::TopicName;

use super::records::OrderedRecords;
use crate::lookup_table_loader::Lookups;
use crate::ordered_sink::{OrderedBatch, WriteError, rejection};
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::step_runner::{ConsumedSteps, Outcome};
use crate::time_slice::TimeSlice;

/// A batch ends when it has this many records, or this many bytes.
const BATCH_RECORDS_MAX: usize = 5000;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The input of an ordered sink.
pub(crate) struct OrderedBatches<'a> {
    steps: ConsumedSteps<'a>,
    decoder: RecordDecoder,
    pub(crate) records: OrderedRecords,
    /// For each topic with a rejected record, the ID of the snapshot up to which it is skipped.
    pub(crate) skips_to: BTreeMap<TopicName, i64>,
    /// The records of the open transaction, by topic.
    pub(crate) counts: BTreeMap<String, Counts>,
    slice: TimeSlice,
}

impl<'a> OrderedBatches<'a> {
    pub(crate) fn new(job: &PipeContext, lookups: &'a Lookups, decoding: Decoding) -> Self {
        let client = &job.worker.client;
        let mut decoder = RecordDecoder::new(client, &job.pipe, decoding);
        decoder.types.sources = Arc::clone(&job.tables);
        Self {
            steps: ConsumedSteps::new(job, lookups),
            decoder,
            records: OrderedRecords::new(client, Vec::new()),
            skips_to: BTreeMap::new(),
            counts: BTreeMap::new(),
            slice: TimeSlice::default(),
        }
    }

    /// The next batch, or `None` after the last complete unit. With `stops_at_unit`, it has records of
    /// only one unit.
    pub(crate) async fn next(
        &mut self,
        job: &PipeContext,
        stops_at_unit: bool,
    ) -> Result<Option<OrderedBatch>, WriteError> {
        let mut batch = OrderedBatch::default();
        let mut count = 0;
        let mut bytes = 0;
        self.steps.begin_batch(job);
        while let Some((item, ends_unit)) = self.records.next().await? {
            self.slice.yield_if_over(&*job.worker.env.clock).await;

            count += 1;
            if let Payload::Bytes(value) = &item.value {
                bytes += value.len();
            }
            self.add(job, item, &mut batch).await?;

            batch.ends_unit = ends_unit;
            if count >= BATCH_RECORDS_MAX || bytes >= BATCH_BYTES_MAX || ends_unit && stops_at_unit
            {
                break;
            }
        }
        Ok((count > 0).then(|| OrderedBatch { positions: self.records.positions(), ..batch }))
    }

    /// Decodes and transforms a record, and adds it to `batch`.
    async fn add(
        &mut self,
        job: &PipeContext,
        item: Item,
        batch: &mut OrderedBatch,
    ) -> Result<(), WriteError> {
        let topic = TopicName::new(item.topic.as_str());
        if let Some(snapshot) = self.skips_to.get(&topic)
            && SnapshotMark::of(&item.headers).is_replaced_by(*snapshot, item.timestamp_ms)
        {
            self.counts.entry(topic.to_string()).or_default().filtered += 1;
            return Ok(());
        }

        let is_row = !SnapshotMark::of(&item.headers).is_empty;
        let outputs = batch.records.entry(topic.clone()).or_default();
        let outcome = self.steps.for_sink(job, &mut self.decoder, item, true, outputs).await;
        if outputs.is_empty() {
            batch.records.remove(&topic);
        }

        let counts = self.counts.entry(topic.to_string()).or_default();
        match outcome {
            Ok(Outcome::Kept) => counts.written += u64::from(is_row),
            Ok(Outcome::Filtered) => counts.filtered += 1,
            Ok(Outcome::Failed(letter)) => {
                return Err(WriteError::of(
                    &topic,
                    rejection(&topic, &letter.item, &letter.reason),
                ));
            }
            Err(error @ PipeError::Config(_)) => return Err(WriteError::of(&topic, error)),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}
