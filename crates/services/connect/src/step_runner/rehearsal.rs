//! Passes stored records through a pipe's steps without writing or counting anything, to learn what
//! the present record does not show.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use keld_pipes::change_event::{SNAPSHOT_MISSING, SnapshotMark};
use keld_pipes::{Item, Payload, StepRunner, UnknownKey};
use keld_types::{PartitionIndex, TopicName, TopicPartition};

use crate::lookup_table_loader::Lookups;
use crate::partition_scan::PartitionScan;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::time_slice::TimeSlice;

pub(super) struct Rehearsal<'a> {
    job: &'a PipeContext,
    lookups: &'a Lookups,
    is_compacted: bool,
    decoder: RecordDecoder,
    pub(super) runner: StepRunner,
}

impl<'a> Rehearsal<'a> {
    pub(super) fn new(job: &'a PipeContext, lookups: &'a Lookups, is_compacted: bool) -> Self {
        let decoder = RecordDecoder::new(&job.worker.client, &job.pipe, Decoding::Topic);
        Self { job, lookups, is_compacted, decoder, runner: StepRunner::default() }
    }

    pub(super) async fn open(
        &mut self,
        topic: &str,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<PartitionScan, PipeError> {
        let partition = TopicPartition::new(TopicName::new(topic), PartitionIndex::new(partition));
        Ok(PartitionScan::open(&self.job.worker.client, &partition, offsets).await?)
    }

    /// Returns the rows that the steps keep of `items`.
    pub(super) async fn pass(&mut self, items: Vec<Item>) -> Result<Vec<Item>, PipeError> {
        let mut rows = Vec::new();
        let mut slice = TimeSlice::default();
        for mut item in items {
            slice.yield_if_over(&*self.job.worker.env.clock).await;
            if self.decoder.decode(&mut item).await?.is_err() {
                continue;
            }
            match self.lookups.rehearse(&mut self.runner, &mut item, self.is_compacted) {
                Err(full @ UnknownKey::Full(_)) => return Err(PipeError::config(full)),
                Ok(carried) if carried.outcome == Ok(true) && !item.kind.is_removal() => {
                    rows.push(item);
                }
                _ => {}
            }
        }
        Ok(rows)
    }

    async fn partitions(&mut self, topic: &str) -> Result<Vec<i32>, PipeError> {
        let topic = self.job.worker.client.topic(&TopicName::new(topic), false).await?;
        Ok(topic.partitions.iter().map(|it| it.index.get()).collect())
    }

    /// Shows the steps the first values of `topic` that they keep. A tombstone cannot show that its key
    /// is a copy of a hidden field.
    pub(super) async fn sample(mut self, topic: &str) -> Result<(), PipeError> {
        for partition in self.partitions(topic).await? {
            let mut scan = self.open(topic, partition, 0..i64::MAX).await?;
            while let Some(mut items) = scan.items().await? {
                items.retain(|it| it.key.is_some() && it.value != Payload::Nothing);
                if !self.pass(items).await?.is_empty() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The keys that the steps give the rows of the snapshot `id` in `topic`, as far as it has been
    /// written before its deletes.
    pub(super) async fn keys_of(
        mut self,
        topic: &str,
        id: i64,
    ) -> Result<BTreeSet<Bytes>, PipeError> {
        let (mut keys, mut bytes) = (BTreeSet::new(), 0);
        let bytes_max = self.job.pipe.lookup_bytes_max();
        let is_of_snapshot = |item: &Item| {
            let mark = SnapshotMark::of(&item.headers);
            mark.id == id && !mark.is_complete && item.header(SNAPSHOT_MISSING.as_bytes()).is_none()
        };

        for partition in self.partitions(topic).await? {
            let mut scan = self.open(topic, partition, 0..i64::MAX).await?;
            while let Some(mut items) = scan.items().await? {
                items.retain(is_of_snapshot);
                for key in self.pass(items).await?.into_iter().filter_map(|row| row.key) {
                    bytes += (key.len() + size_of::<Bytes>()) as u64;
                    // A record shares its memory with the whole fetched batch.
                    keys.insert(Bytes::copy_from_slice(&key));
                }
                if bytes > bytes_max {
                    return Err(PipeError::config(UnknownKey::Full(bytes_max)));
                }
            }
        }
        Ok(keys)
    }
}
