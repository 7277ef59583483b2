//! Decodes and transforms records in commit order, and groups them into batches for a sink.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_pipes::change_event::{SnapshotMark, snapshot_end};
use keld_pipes::{Counts, Item, Payload};
use keld_types::TopicName;

use super::records::OrderedRecords;
use crate::lookup_table_loader::Lookups;
use crate::ordered_sink::{OrderedBatch, WriteError, rejection};
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::time_slice::TimeSlice;

/// A batch ends when it has this many records, or this many bytes.
const BATCH_RECORDS_MAX: usize = 5000;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The input of an ordered sink.
pub(crate) struct OrderedBatches<'a> {
    lookups: &'a Lookups,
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
            lookups,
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
        mut item: Item,
        batch: &mut OrderedBatch,
    ) -> Result<(), WriteError> {
        let topic = TopicName::new(item.topic.as_str());
        if let Some(snapshot) = self.skips_to.get(&topic)
            && SnapshotMark::of(&item.headers).is_replaced_by(*snapshot, item.timestamp_ms)
        {
            self.counts.entry(topic.to_string()).or_default().filtered += 1;
            return Ok(());
        }

        let decoded = self.decoder.decode(&mut item).await?;
        let rejected =
            |item: &Item, reason: &str| WriteError::of(&topic, rejection(&topic, item, reason));
        let schema = decoded.map_err(|error| rejected(&item, &error.to_string()))?;
        let carried = self.lookups.carry(&mut item);
        let is_kept = carried.map_err(|(_, reason)| rejected(&item, &reason))?;
        let conflict = job.pipe.check_key(&item, false).err().filter(|_| is_kept);
        conflict.map_or(Ok(()), |it| Err(WriteError::of(&topic, PipeError::config(it))))?;
        self.decoder.after_steps(&mut item, schema.as_deref(), &job.pipe.steps);

        let counts = self.counts.entry(topic.to_string()).or_default();
        counts.written += u64::from(is_kept && !SnapshotMark::of(&item.headers).is_empty);
        counts.filtered += u64::from(!is_kept);
        if let Some(item) = if is_kept { Some(item) } else { snapshot_end(&item) } {
            batch.records.entry(topic).or_default().push(item);
        }
        Ok(())
    }
}
