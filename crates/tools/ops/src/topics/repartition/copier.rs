//! Moves records from the source to the copy, each source partition in order.
//!
//! An earlier run may have interleaved the source partitions in any way. So a partition whose next
//! record is not the copy's next one waits while the others advance. If none can, the existing
//! topic is not this copy.

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_record::{BatchBuilder, BuildError, RecordBatch};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::key_placement::KeyPlacement;
use super::positions::{Chunk, Positions};
use super::target_partition::{Slot, TargetPartition, not_a_copy};
use crate::backup::batch_writer::{BatchWriter, PartitionCursor};
use crate::command_error::{Failure, Outcome};
use crate::decoded_batches::{self, DecodedBatch};
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::topics::copy::SourceTopic;

/// Reads one fetch of committed records below `end`, and returns them with the next offset.
pub(super) async fn read(
    admin: &Admin,
    partition: &TopicPartition,
    at: i64,
    end: i64,
) -> Result<(Vec<DecodedBatch>, i64), Failure> {
    let (mut batches, next) =
        decoded_batches::read_retained(admin, partition, Offset::new(at)).await?;
    if next.get() <= at {
        return Err(Failure::failed(format!("{partition} returned no records at offset {at}")));
    }
    for batch in &mut batches {
        batch.records.retain(|record| record.offset.get() < end);
    }
    Ok((batches, next.get().min(end)))
}

pub(super) struct Copier<'a> {
    admin: &'a Admin,
    to: &'a TopicName,
    placement: KeyPlacement,
    pub(super) positions: Positions,
    /// The next offset to copy in each source partition.
    pub(super) next: BTreeMap<TopicPartition, i64>,
    /// The end offset of each partition of the copy before this run.
    existing: &'a BTreeMap<i32, i64>,
    targets: BTreeMap<i32, TargetPartition>,
    /// `None` in a dry run.
    writer: Option<BatchWriter>,
}

impl<'a> Copier<'a> {
    /// A dry run. `existing` has an entry for each partition of the copy.
    pub(super) fn new(
        admin: &'a Admin,
        source: &SourceTopic,
        placement: &KeyPlacement,
        to: &'a TopicName,
        existing: &'a BTreeMap<i32, i64>,
    ) -> Result<Self, Failure> {
        let partitions = i32::try_from(existing.len()).unwrap_or(i32::MAX);
        let partitioner = placement.partitioner(partitions)?;
        let mut targets = BTreeMap::new();
        for (index, end) in existing {
            let partition = TopicPartition::new(to.clone(), PartitionIndex::new(*index));
            targets.insert(*index, TargetPartition::new(partition, *end));
        }

        Ok(Self {
            admin,
            to,
            placement: placement.clone(),
            positions: Positions::new(partitioner, source.ranges.len(), partitions),
            next: source.ranges.iter().map(|(name, range)| (name.clone(), range.start)).collect(),
            existing,
            targets,
            writer: None,
        })
    }

    /// Makes this the real run. The copy must exist.
    pub(super) async fn start_writing(&mut self) -> Outcome {
        let cursors = self.existing.iter().map(|(index, end)| (*index, PartitionCursor::at(*end)));
        let cursors = cursors.collect();
        self.writer = Some(BatchWriter::new(self.admin, self.to.clone(), cursors).await?);
        Ok(())
    }

    /// Copies the source up to `ends`, and returns the number of offsets that this covered.
    pub(super) async fn advance(
        &mut self,
        ends: &BTreeMap<TopicPartition, i64>,
        monitor: &mut dyn Monitor,
    ) -> Result<u64, Failure> {
        if !ends.keys().eq(self.next.keys()) {
            return Err(Failure::failed("the source's partition count has changed").with_hint(
                "its keys may now be in several partitions, and have no order to keep",
            ));
        }
        let total = self.backlog(ends);
        let label = if self.writer.is_some() { "copying" } else { "checking offsets" };
        monitor.start_phase();

        while self.backlog(ends) > 0 {
            let before = self.backlog(ends);
            let mut mismatch = None;
            for (partition, end) in ends {
                while let Some(at) = self.next.get(partition).copied().filter(|at| at < end) {
                    let found = self.copy_chunk(partition, at, *end).await?;
                    let done = total - self.backlog(ends);
                    monitor.progress(PhaseProgress { label, done, total, bytes: None });
                    if found.is_some() {
                        mismatch = found;
                        break;
                    }
                }
            }
            if let Some(reason) = mismatch.filter(|_| self.backlog(ends) == before) {
                return Err(not_a_copy(self.to, &reason));
            }
        }

        if self.existing.iter().any(|(index, end)| *end > self.positions.end(*index)) {
            return Err(not_a_copy(self.to, "it has additional records"));
        }
        let partitions = i32::try_from(self.existing.len()).unwrap_or(i32::MAX);
        if self.placement.partitioner(partitions)? != self.positions.partitioner && partitions > 1 {
            return Err(Failure::failed("new records use another partitioner than the copy")
                .with_hint("delete the copy, and name the partitioner with --partitioner"));
        }
        if let Some(writer) = &mut self.writer {
            writer.finish().await?;
        }
        Ok(total)
    }

    fn backlog(&self, ends: &BTreeMap<TopicPartition, i64>) -> u64 {
        let lengths = ends.values().zip(self.next.values()).map(|(end, next)| (end - next).max(0));
        lengths.map(i64::unsigned_abs).sum()
    }

    /// Copies one fetch. Stops early if the copy has another record in a record's place, and then
    /// returns a sentence that says where.
    async fn copy_chunk(
        &mut self,
        source: &TopicPartition,
        at: i64,
        end: i64,
    ) -> Result<Option<String>, Failure> {
        let unbuildable = |error: BuildError| Failure::failed(error.to_string());
        let (batches, next) = read(self.admin, source, at, end).await?;
        let mut chunk =
            Chunk { source: source.clone(), offsets: at..next, placed: BTreeMap::new() };
        let mut mismatch = None;
        let mut split: BTreeMap<i32, Vec<RecordBatch>> = BTreeMap::new();

        for DecodedBatch { compression, records } in batches {
            let mut builders: BTreeMap<i32, BatchBuilder> = BTreeMap::new();
            for record in records {
                self.placement.check(source, &record)?;
                let index = self.positions.index_of(source, &record);
                let offset = Offset::new(self.positions.end(index));
                let slot = match self.targets.get_mut(&index) {
                    Some(target) => target.compare(self.admin, offset, &record).await?,
                    None => Slot::Free,
                };
                if slot == Slot::Other {
                    let to = self.to;
                    mismatch = Some(format!("{to}-{index} has another record at offset {offset}"));
                    chunk.offsets.end = record.offset.get();
                    break;
                }

                self.positions.place(&mut chunk, index);
                if slot == Slot::Free && self.writer.is_some() {
                    let new = || BatchBuilder::new(compression).base_offset(offset);
                    let builder = builders.entry(index).or_insert_with(new);
                    builder.append_record(&record).map_err(unbuildable)?;
                }
            }
            for (index, builder) in builders {
                split.entry(index).or_default().push(builder.finish_batch().map_err(unbuildable)?);
            }
            if mismatch.is_some() {
                break;
            }
        }

        if let Some(writer) = &mut self.writer {
            for (index, batches) in split {
                writer.take(index, &batches).await?;
            }
        }
        self.next.insert(source.clone(), chunk.offsets.end);
        self.positions.push(chunk);
        Ok(mismatch)
    }
}
