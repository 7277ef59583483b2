//! Keeps a pipe's consumer from passing a gap that neither a snapshot repairs nor the user has
//! accepted. The pipe's other partitions continue.

use std::collections::BTreeMap;

use keld_client::{Consumer, ConsumerRecord, OffsetSpec};
use keld_types::{Offset, TopicPartition};

use crate::input_gaps::GapRecorder;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::sink_positions::Offsets;
use crate::sink_progress::list_offsets;

/// The partitions of one consumer that are stopped before a gap.
pub(crate) struct InputGuard<'a> {
    job: &'a PipeContext,
    pub(crate) gaps: GapRecorder<'a>,
    /// The position at which each stopped partition stays.
    stopped: BTreeMap<TopicPartition, Offset>,
    /// The first offset that the pipe needs of partitions without a committed one. The consumer has
    /// chosen the earliest record instead, so the next [`Self::screen`] moves it.
    moved: BTreeMap<TopicPartition, Offset>,
}

impl<'a> InputGuard<'a> {
    pub(crate) fn new(job: &'a PipeContext) -> Self {
        Self { job, gaps: GapRecorder::new(job), stopped: BTreeMap::new(), moved: BTreeMap::new() }
    }

    /// Checks newly assigned `partitions`, of which some have `committed` offsets.
    pub(crate) async fn assign(
        &mut self,
        partitions: &[TopicPartition],
        committed: &Offsets,
    ) -> Result<(), PipeError> {
        if partitions.is_empty() {
            return Ok(());
        }
        let needed = Box::pin(self.gaps.check_topics(partitions, false)).await?;

        for partition in partitions {
            let position =
                committed.get(partition).map(|it| it.offset).or(needed.get(partition).copied());
            self.stop_if_blocked(partition, position.unwrap_or(Offset::ZERO));
        }
        self.moved.extend(needed);
        Ok(())
    }

    /// Checks `partitions` that the consumer has moved to the start of a recreated topic.
    pub(crate) async fn start_over(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<(), PipeError> {
        self.revoke(partitions);
        Box::pin(self.gaps.check_topics(partitions, true)).await?;
        partitions.iter().for_each(|partition| self.stop_if_blocked(partition, Offset::ZERO));
        Ok(())
    }

    /// Whether the pipe may commit an offset in `partition`. The next `keld pipe run` would take one
    /// in a stopped partition for the acceptance of the gap.
    pub(crate) fn may_commit(&self, partition: &TopicPartition) -> bool {
        !(self.job.is_standalone && self.stopped.contains_key(partition))
    }

    pub(crate) fn revoke(&mut self, partitions: &[TopicPartition]) {
        self.stopped.retain(|partition, _| !partitions.contains(partition));
        self.moved.retain(|partition, _| !partitions.contains(partition));
    }

    /// Removes the `records` of a poll that follow a gap, and moves the consumer back before it. Call
    /// it after each poll and its rebalance events, before any offset is committed.
    pub(crate) async fn screen(
        &mut self,
        consumer: &mut Consumer,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<(), PipeError> {
        for (partition, offset) in std::mem::take(&mut self.moved) {
            records.retain(|record| record.partition != partition);
            consumer.seek(&partition, offset)?;
        }

        let mut given_up = consumer.take_out_of_range();
        if !given_up.is_empty() {
            let assigned = consumer.assignment();
            given_up.retain(|it, _| assigned.contains(it) && !self.stopped.contains_key(it));
            Box::pin(self.check_starts(given_up)).await?;
        }

        // The records of one partition are adjacent, and most polls have few partitions.
        let mut rest = &records[..];
        while let Some(first) = rest.first() {
            if let Some(seen) = self.gaps.seen.get_mut(&first.partition.topic) {
                seen.is_drained = false;
            }
            if !self.gaps.is_empty() {
                self.stop_if_blocked(&first.partition, first.offset);
            }
            rest = &rest[rest.partition_point(|it| it.partition == first.partition)..];
        }

        if !self.stopped.is_empty() {
            records.retain(|record| !self.stopped.contains_key(&record.partition));
            for (partition, position) in &self.stopped {
                consumer.seek(partition, *position)?;
                consumer.pause(std::slice::from_ref(partition))?;
            }
        }
        Ok(())
    }

    /// Notes in which topics the pipe has `committed` every record, in case one is purged.
    pub(crate) fn note_progress(&mut self, consumer: &Consumer, committed: &Offsets) {
        let mut drained = BTreeMap::new();
        for (partition, position) in consumer.next_offsets() {
            let reached = committed.get(&partition).map_or(Offset::ZERO, |it| it.offset);
            let is_drained = reached >= position.offset && consumer.lag(&partition) == Some(0);
            *drained.entry(partition.topic).or_insert(true) &= is_drained;
        }
        for (topic, is_drained) in drained {
            self.gaps.seen.entry(topic).and_modify(|seen| seen.is_drained = is_drained);
        }
    }

    /// Stores a gap for each of `positions` that lies below the log start offset.
    async fn check_starts(
        &mut self,
        positions: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), PipeError> {
        let partitions = positions.keys().cloned().collect();
        for (partition, start) in
            list_offsets(&self.job.worker.client, partitions, OffsetSpec::Earliest).await?
        {
            let position = positions.get(&partition).copied().unwrap_or(start);
            Box::pin(self.gaps.record(&partition, position..start)).await?;
            self.stop_if_blocked(&partition, position);
        }
        Ok(())
    }

    fn stop_if_blocked(&mut self, partition: &TopicPartition, position: Offset) {
        if !self.stopped.contains_key(partition)
            && self.gaps.obstacle(partition, position).is_some()
        {
            self.stopped.insert(partition.clone(), position);
        }
    }
}
