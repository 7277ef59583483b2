//! Writes redriven records to a sink, under their original offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keld_client::{Consumer, GroupOffset, ProducerRecord};
use keld_pipes::{Counts, Item};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::newer_records::KeyColumns;
use super::progress::Progress;
use crate::connector_traits::{Batch, Sink, SinkContext, WriteOutcome};
use crate::connector_types;
use crate::dead_letters::DeadLetter;
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::RecordDecoder;
use crate::sink_positions::TopicOrigins;
use crate::step_runner::{ConsumedSteps, Outcome};

/// The most records of a batch, as in a poll.
const BATCH_RECORDS_MAX: usize = 1000;

/// The most tombstones of a replay between two flushes.
const DELETES_MAX: usize = 20_000;

/// A sink that gets only redriven records.
pub(super) struct SinkTarget<'a> {
    job: &'a PipeContext,
    pub(super) sink: Box<dyn Sink>,
    decoder: RecordDecoder,
    steps: ConsumedSteps<'a>,
}

impl<'a> SinkTarget<'a> {
    pub(super) async fn open(
        job: &'a PipeContext,
        lookups: &'a Lookups,
        origins: &Arc<TopicOrigins>,
    ) -> Result<Self, PipeError> {
        let kind = connector_types::sink(job.pipe.kind())
            .ok_or_else(|| PipeError::config("unknown connector type"))?;
        let PipeContext { worker, pipe, tables, .. } = job.clone();
        let options = pipe.options().clone();
        let ctx = SinkContext { worker, pipe, options, origins: Arc::clone(origins), tables };
        let sink = (kind.open)(ctx).await?;

        let mut decoder = RecordDecoder::new(&job.worker.client, &job.pipe, sink.decoding());
        if decoder.types.is_copy {
            decoder.types.sources = Arc::clone(&job.tables);
        }
        let mut steps = ConsumedSteps::new(job, lookups);
        steps.skips_records = true;
        Ok(Self { job, sink, decoder, steps })
    }

    /// The key columns of the tables for `items`.
    pub(super) async fn key_columns(&mut self, items: &[Item]) -> Result<KeyColumns, PipeError> {
        let mut columns = KeyColumns::new();
        for topic in items.iter().map(|item| item.topic.clone()).collect::<BTreeSet<_>>() {
            let found = self.sink.key_columns(&TopicName::new(topic.as_str())).await?;
            columns.extend(found.map(|names| (topic, names)));
        }
        Ok(columns)
    }

    /// Writes `items`, which are in the order of their partitions and offsets, until they are
    /// durable. Returns the dead letters of those that fail again.
    pub(super) async fn write(
        &mut self,
        inputs: &mut Consumer,
        items: Vec<Item>,
        progress: &mut Progress<'_>,
    ) -> Result<Vec<ProducerRecord>, PipeError> {
        progress.dead_letters.expect(&items).await;
        let mut partitions: BTreeMap<TopicPartition, Vec<Item>> = BTreeMap::new();
        for item in items {
            partitions.entry(partition_of(&item)).or_default().push(item);
        }

        let mut letters = Vec::new();
        for (partition, items) in partitions {
            letters.extend(Box::pin(self.write_partition(inputs, partition, items)).await?);
        }
        self.flush().await?;

        let mut records = Vec::new();
        if !letters.is_empty() {
            let bytes_max = progress.limits().await?.record_bytes_max;
            for letter in letters {
                records.push(progress.dead_letters.of_consumed(letter, bytes_max).await?);
            }
        }
        Ok(records)
    }

    /// Writes `tombstones`, which are in the order of their partitions, without the pipe's transforms.
    pub(super) async fn delete(
        &mut self,
        inputs: &mut Consumer,
        tombstones: impl Iterator<Item = Item>,
    ) -> Result<(), PipeError> {
        let mut tombstones = tombstones.peekable();
        while let Some(partition) = tombstones.peek().map(partition_of) {
            let own = std::iter::from_fn(|| tombstones.next_if(|it| partition_of(it) == partition));
            let items = own.take(DELETES_MAX).collect();
            let refused = Box::pin(self.deliver(inputs, &partition, items)).await?;
            if let Some(DeadLetter { reason, .. }) = refused.first() {
                return Err(PipeError::data(format!("cannot delete a replaced row: {reason}")));
            }
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), PipeError> {
        // The first call ends the last batch, which the final flush would otherwise leave out.
        self.sink.settle(false).await?;
        self.sink.settle(true).await.map(drop)
    }

    async fn write_partition(
        &mut self,
        inputs: &mut Consumer,
        partition: TopicPartition,
        items: Vec<Item>,
    ) -> Result<Vec<DeadLetter>, PipeError> {
        let mut letters = Vec::new();
        let mut outputs = Vec::new();
        let mut counts = Counts::default();
        for item in items {
            match self
                .steps
                .for_sink(self.job, &mut self.decoder, item, false, &mut outputs)
                .await?
            {
                Outcome::Kept => counts.written += 1,
                Outcome::Filtered => counts.filtered += 1,
                Outcome::Failed(letter) => letters.push(*letter),
            }
        }

        let refused = Box::pin(self.deliver(inputs, &partition, outputs)).await?;
        counts.written = counts.written.saturating_sub(refused.len() as u64);
        letters.extend(refused);
        counts.errors = letters.len() as u64;
        self.job.report.count([(partition.topic.to_string(), counts)].into());
        letters.iter_mut().for_each(|letter| letter.item.topic = partition.topic.to_string());
        Ok(letters)
    }

    /// Gives the sink `outputs`, and returns those that it refuses.
    async fn deliver(
        &mut self,
        inputs: &mut Consumer,
        partition: &TopicPartition,
        mut outputs: Vec<Item>,
    ) -> Result<Vec<DeadLetter>, PipeError> {
        let mut committed = inputs.committed(std::slice::from_ref(partition)).await?;
        let committed = committed.remove(partition).transpose().map_err(PipeError::unavailable)?;
        let committed = committed.filter(|it| it.offset.get() >= 0);
        self.sink.begin(partition, committed.as_ref().map_or("", |it| &it.metadata)).await?;
        outputs.iter_mut().for_each(|item| item.is_redriven = true);

        let mut letters = Vec::new();
        // The partition's position stays where it is.
        let next = committed.as_ref().map_or(Offset::ZERO, |it| it.offset);
        let commit = |metadata| {
            let offset = committed.clone().map(|it| GroupOffset { metadata, ..it });
            BTreeMap::from_iter(offset.map(|it| (partition.clone(), it)))
        };
        let mut rest = &outputs[..];
        while !rest.is_empty() {
            let items = rest[..rest.len().min(BATCH_RECORDS_MAX)].to_vec();
            let batch = Batch { partition: partition.clone(), items, next };
            let undo = self.sink.undo_note(partition).await?.filter(|_| committed.is_some());
            if let Some(note) = undo.clone() {
                inputs.commit_offsets(&commit(note)).await?;
            }

            let WriteOutcome { note, mut refused, deferred, rewind, .. } =
                self.sink.write(&batch).await?;
            if rewind.is_some() {
                return Err(PipeError::unavailable(format!(
                    "the destination lacks records of {partition}, which the pipe must write first"
                )));
            }
            if undo.is_some() {
                inputs.commit_offsets(&commit(note)).await?;
            }

            // A record that waits for another would wait forever, because the input is not read.
            rest = &rest[deferred.as_ref().map_or(batch.items.len(), |(index, _)| index + 1)..];
            refused.extend(deferred);
            for (index, reason) in refused {
                let item = batch.items.get(index).cloned();
                letters.extend(item.map(|item| DeadLetter {
                    item,
                    stage: "sink".to_owned(),
                    reason,
                }));
            }
        }
        Ok(letters)
    }
}

fn partition_of(item: &Item) -> TopicPartition {
    TopicPartition::new(TopicName::new(item.topic.as_str()), PartitionIndex::new(item.partition))
}
