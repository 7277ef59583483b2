//! Runs a sink: consumes as a group member, writes to the sink, then commits offsets.
//!
//! While the sink fails, the node stays in the group and retries with backoff. After a rebalance,
//! consumption resumes from the committed offsets, so no record is skipped.

mod concurrent_writes;
mod dead_letter_writes;
mod retries;
mod rewinds;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{
    Assignor, ClientError, Consumer, ConsumerRecord, GroupOffset, Producer, RebalanceEvent,
    SharedLog,
};
use keld_env::Monotonic;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::{Counts, Transform};
use keld_transport::timer;
use keld_types::{Offset, TopicPartition};

use crate::connector_traits::{Batch, Review, Sink, WriteOutcome};
use crate::database_copy::failed_tables::FailedTables;
use crate::database_copy::schema_follower::SchemaFollower;
use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::input_guard::InputGuard;
use crate::lookup_table_loader::Lookups;
use crate::output_topics::Topics;
use crate::pipe_context::{
    GroupWait, LEAVE_TIMEOUT, PipeContext, consume, consumed_item, group_id,
};
use crate::pipe_error::PipeError;
use crate::pipe_progress::{committed_offsets, tagged};
use crate::schema_decoding::RecordDecoder;
use crate::sink_positions::{Offsets, SinkPositions};
use crate::status::{PipeState, TableReporter, Wait};
use crate::step_runner::{ConsumedSteps, Outcome};
use crate::time_slice::TimeSlice;

/// The consumer's poll timeout.
const POLL: Duration = Duration::from_secs(1);

/// The maximum number of records per poll.
const RECORDS_MAX: usize = 1000;

/// How long a partition is paused after the sink has postponed one of its records to wait for
/// records of other partitions.
const DEFERRAL: Duration = Duration::from_millis(500);

struct SinkRunner<'a> {
    job: &'a PipeContext,
    steps: ConsumedSteps<'a>,
    consumer: Consumer,
    sink: Box<dyn Sink>,
    topics: Topics,
    dead_letters: Option<Producer>,
    letters: DeadLetters,
    decoder: RecordDecoder,
    /// The partitions that are paused because the sink postponed their next record, each with the
    /// time at which its pause ends.
    deferred: BTreeMap<TopicPartition, Monotonic>,
    positions: SinkPositions,
    /// Whether the status shows a warning from [`Sink::review`].
    has_sink_warning: bool,
    inputs: InputGuard<'a>,
    failed: FailedTables<'a>,
    schemas: SchemaFollower,
    slice: TimeSlice,
}

/// The output of the steps for the consumed records of one partition.
struct TransformedBatch {
    batch: Batch,
    /// The offset of the first consumed record.
    start: Offset,
    dead_letters: Vec<DeadLetter>,
    /// The offsets of the records that the steps have dropped.
    filtered: Vec<i64>,
}

/// Runs a sink. Returns the error if it failed, or `None` if it was cancelled.
pub(crate) async fn drain(
    job: &PipeContext,
    lookups: &Lookups,
    from: &[String],
    sink: Box<dyn Sink>,
) -> Option<PipeError> {
    // Only a member with all partitions knows which row has a key of the `key` step.
    let assignors =
        match job.pipe.replaces_rows() && job.pipe.steps.iter().any(Transform::changes_key) {
            true => vec![Assignor::Failover, Assignor::Range],
            false => vec![Assignor::Range],
        };
    let consumer = match consume(job, from, RECORDS_MAX, assignors) {
        Ok(consumer) => consumer,
        Err(error) => return Some(error.into()),
    };
    let topics = Topics::new(&job.worker.client, &job.permissions);
    let mut decoder = RecordDecoder::new(&job.worker.client, &job.pipe, sink.decoding());
    if decoder.types.is_copy {
        // The sink compares its columns with the descriptions that the decoder has read.
        decoder.types.sources = Arc::clone(&job.tables);
    }
    let mut drain = SinkRunner {
        job,
        steps: ConsumedSteps::new(job, lookups),
        consumer,
        sink,
        topics,
        dead_letters: None,
        letters: DeadLetters::new(job),
        decoder,
        deferred: BTreeMap::new(),
        positions: SinkPositions::default(),
        has_sink_warning: false,
        inputs: InputGuard::new(job),
        failed: FailedTables::new(job),
        schemas: SchemaFollower::default(),
        slice: TimeSlice::default(),
    };
    let ended = tokio::select! {
        biased;
        () = job.end.cancelled() => None,
        Err(reason) = drain.run() => Some(reason),
    };
    if ended.is_none() {
        // Records that are not flushed in time are redelivered to the next owner.
        let clock = &*job.worker.env.clock;
        let settled = drain.sink.settle(true);
        if let Ok(Ok(safe)) = timer::until(clock, clock.monotonic() + LEAVE_TIMEOUT, settled).await
        {
            drain.commit_settled(safe).await;
        }
    }
    // Leave the group, so that failover need not wait for the session timeout.
    drain.consumer.close(LEAVE_TIMEOUT).await.ok();
    ended
}

impl SinkRunner<'_> {
    async fn run(&mut self) -> Result<Infallible, PipeError> {
        let mut group_wait = GroupWait::new(&self.job.report);
        let clock = Arc::clone(&self.job.worker.env.clock);
        let mut skip_at = clock.monotonic();
        loop {
            self.resume_deferred();
            let mut records = self.consumer.poll(POLL).await?;
            let later_polls = Box::pin(self.poll_other_partitions(&mut records)).await;
            group_wait.update(&self.consumer);
            self.take_partitions().await?;
            self.follow_rewinds(&mut records).await?;
            self.inputs.screen(&mut self.consumer, &mut records).await?;
            self.positions.record_poll(&records);
            self.carry_all(batches(records)).await?;
            // An unreadable partition must not hold back the records that came before it.
            later_polls?;
            self.settle().await?;
            if clock.monotonic() >= skip_at {
                self.review().await?;
                skip_at = clock.monotonic() + POLL;
                let offsets = self.positions.skippable(self.consumer.next_offsets());
                if !offsets.is_empty() {
                    self.commit_offsets(offsets).await;
                }
                self.inputs.note_progress(&self.consumer, self.positions.committed());
            }
        }
    }

    /// Starts timing a call to the sink, so that the pipe's status reports a stall if the call
    /// takes too long. Returns `None` if the sink enforces its own timeout.
    fn wait_for_sink(&self) -> Option<Wait> {
        (!self.sink.has_configured_timeout()).then(|| self.job.report.wait_for_destination())
    }

    fn resume_deferred(&mut self) {
        let now = self.job.worker.env.clock.monotonic();
        for (partition, _) in self.deferred.iter().filter(|(_, until)| **until <= now) {
            // This fails only if the partition has just been revoked.
            self.consumer.resume(std::slice::from_ref(partition)).ok();
        }
    }

    /// Pauses a partition briefly because the sink postponed its record at `offset`, and seeks back
    /// so that the record is consumed again.
    fn defer(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        reason: &str,
    ) -> Result<(), ClientError> {
        self.pause_at(partition, offset, self.job.worker.env.clock.monotonic() + DEFERRAL)?;
        self.job.report.warn(&format!("{partition} is waiting at offset {offset}: {reason}"));
        Ok(())
    }

    fn pause_at(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        until: Monotonic,
    ) -> Result<(), ClientError> {
        self.consumer.seek(partition, offset)?;
        self.consumer.pause(std::slice::from_ref(partition))?;
        self.deferred.insert(partition.clone(), until);
        Ok(())
    }

    /// Flushes the sink's due buffers and commits their offsets. Retries until that succeeds or the
    /// group rebalances.
    async fn settle(&mut self) -> Result<(), PipeError> {
        let Some(safe) = self.retry(&(), |runner, ()| runner.sink.settle(false)).await? else {
            return Ok(());
        };
        if !safe.is_empty() {
            self.commit_settled(safe).await;
        }
        Ok(())
    }

    /// Reports how the destination differs from what the sink has written, and delivers lost
    /// records again. Retries until that succeeds or the group rebalances.
    async fn review(&mut self) -> Result<(), PipeError> {
        let review = self.retry(&(), |runner, ()| runner.sink.review()).await?;
        let Some(Review { rewinds, difference, warning, tables }) = review else { return Ok(()) };
        self.job.report.set_tables(TableReporter::Review, tables);
        self.failed.report();

        self.job.report.differs(difference);
        if self.deferred.is_empty() && (warning.is_some() || self.has_sink_warning) {
            self.has_sink_warning = warning.is_some();
            self.job.report.warn(&warning.unwrap_or_default());
        }
        for (partition, offset) in rewinds {
            self.rewind(partition, offset).await?;
        }
        self.schemas.follow(self.job, &mut *self.sink).await;
        Ok(())
    }

    /// Reads a partition again from `offset`, because the destination has lost the later records.
    /// Fails if the topic no longer has them, and no snapshot can replace them.
    async fn rewind(&mut self, partition: TopicPartition, offset: Offset) -> Result<(), PipeError> {
        let log = SharedLog::new(&self.job.worker.client, partition.clone());
        let start = log.start().await?;
        if start > offset && !self.inputs.gaps.is_repairable(&partition).await? {
            return Err(PipeError::data(format!(
                "the destination is back at offset {offset} of {partition}, but the topic starts \
                 at offset {start}: restore a later state of the destination, or accept the gap: \
                 pause the pipe and run keld group reset {} {} --to earliest --execute",
                group_id(&self.job.pipe),
                partition.topic
            )));
        }

        tracing::warn!(
            pipe = self.job.pipe.name,
            "the destination is back at offset {offset} of {partition}: writing the later records again"
        );
        Box::pin(self.inputs.gaps.record(&partition, offset..start)).await?;
        // The destination may also have lost tables and columns that no record reveals.
        self.schemas = SchemaFollower::default();
        let offset = offset.max(start);
        self.consumer.seek(&partition, offset)?;
        self.commit(partition, offset, String::new()).await;
        Ok(())
    }

    /// Commits an offset to the pipe's consumer group, with a note from the sink as its metadata.
    async fn commit(&mut self, partition: TopicPartition, offset: Offset, metadata: String) {
        self.commit_offsets([(partition, GroupOffset::new(offset, metadata))].into()).await;
    }

    /// Commits the offsets that [`Sink::settle`] returned.
    async fn commit_settled(&mut self, safe: Vec<(TopicPartition, Offset)>) {
        let with_note = |(partition, offset): (TopicPartition, Offset)| {
            let metadata = self.sink.settled_note(&partition);
            (partition, GroupOffset::new(offset, metadata))
        };
        let offsets = safe.into_iter().map(with_note).collect();
        self.commit_offsets(offsets).await;
    }

    async fn commit_offsets(&mut self, offsets: Offsets) {
        match self.consumer.commit_offsets(&tagged(self.job, &offsets)).await {
            Ok(()) => self.positions.record_commit(offsets),
            // A later commit supersedes this one, or the records are redelivered after a rebalance.
            Err(error) => {
                tracing::debug!(pipe = self.job.pipe.name, %error, "cannot commit offsets")
            }
        }
    }

    /// Passes rebalance events to the sink. Returns whether there were any.
    async fn take_partitions(&mut self) -> Result<bool, PipeError> {
        let events = self.consumer.take_events();
        let is_changed = !events.is_empty();
        for event in events {
            let partitions = match event {
                RebalanceEvent::Assigned(partitions) => partitions,
                RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                    self.sink.leave(&partitions);
                    self.steps.forget();
                    self.positions.revoke(&partitions);
                    self.inputs.revoke(&partitions);
                    partitions.iter().for_each(|partition| self.failed.remove(&partition.topic));
                    self.deferred.retain(|partition, _| !partitions.contains(partition));
                    self.job.report.warn("");
                    continue;
                }
            };
            let committed = committed_offsets(&self.consumer, &partitions).await?;
            Box::pin(self.inputs.assign(&partitions, &committed)).await?;
            for partition in &partitions {
                let note = committed.get(partition).map_or("", |known| &known.metadata);
                let _wait = self.wait_for_sink();
                self.sink.begin(partition, note).await?;
            }
            self.positions.record_commit(committed);
        }
        Ok(is_changed)
    }

    /// Writes the batches of a poll. After a rebalance, the remaining records are redelivered to
    /// their new owners.
    async fn carry_all(&mut self, batches: Vec<Batch>) -> Result<(), PipeError> {
        if batches.len() > 1 && self.concurrency() > 1 {
            return Box::pin(self.carry_concurrently(batches)).await;
        }
        for batch in batches {
            if !self.carry(batch).await? {
                break;
            }
        }
        Ok(())
    }

    /// Transforms a batch of consumed records and writes it to the sink, retrying indefinitely.
    /// Returns false if the consumer group rebalanced meanwhile.
    async fn carry(&mut self, batch: Batch) -> Result<bool, PipeError> {
        let transformed = self.transform(batch).await?;
        let start = transformed.start;

        self.job.permissions.check_inputs(&self.job.pipe)?;
        let batch = &transformed.batch;
        let written =
            self.retry(batch, |runner, batch| Box::pin(runner.write(batch, start))).await?;
        let Some(written) = written else { return Ok(false) };
        if let Some(outcome) = written {
            self.finish(transformed, outcome).await?;
        }
        Ok(true)
    }

    async fn transform(&mut self, mut batch: Batch) -> Result<TransformedBatch, PipeError> {
        let start = batch.items.first().map_or(batch.next, |item| Offset::new(item.offset));
        let (mut dead_letters, mut filtered) = (Vec::new(), Vec::new());
        self.steps.begin_batch(self.job);
        for item in std::mem::take(&mut batch.items) {
            self.slice.yield_if_over(&*self.job.worker.env.clock).await;

            let offset = item.offset;
            let follows_snapshots = self.sink.follows_snapshots();
            let outputs = &mut batch.items;
            match self
                .steps
                .for_sink(self.job, &mut self.decoder, item, follows_snapshots, outputs)
                .await?
            {
                Outcome::Kept => {}
                Outcome::Filtered => filtered.push(offset),
                Outcome::Failed(letter) => dead_letters.push(*letter),
            }
        }
        Ok(TransformedBatch { batch, start, dead_letters, filtered })
    }

    /// Writes the dead letters of a batch that the sink has taken, and commits its offset.
    async fn finish(
        &mut self,
        transformed: TransformedBatch,
        outcome: WriteOutcome,
    ) -> Result<(), PipeError> {
        let TransformedBatch { mut batch, mut dead_letters, mut filtered, .. } = transformed;
        let WriteOutcome { note, refused, deferred, is_buffered, rewind } = outcome;
        self.job.report.is(PipeState::Running, "");
        if let Some(offset) = rewind {
            return self.rewind(batch.partition, offset).await;
        }
        let mut next = batch.next;
        if let Some((index, reason)) = deferred
            && let Some(item) = batch.items.get(index)
        {
            next = Offset::new(item.offset);
            batch.items.truncate(index);
            dead_letters.retain(|letter| letter.item.offset < next.get());
            filtered.retain(|offset| *offset < next.get());
            self.defer(&batch.partition, next, &reason)?;
        } else if self.deferred.remove(&batch.partition).is_some() && self.deferred.is_empty() {
            self.job.report.warn("");
        }
        if self.deferred.keys().all(|it| it.topic != batch.partition.topic) {
            self.failed.remove(&batch.partition.topic);
        }

        let rows = batch
            .items
            .iter()
            .filter(|it| !it.is_derived && !SnapshotMark::of(&it.headers).is_empty);
        let mut written = rows.count() as u64;
        for (index, reason) in refused {
            if let Some(item) = batch.items.get(index).cloned() {
                dead_letters.push(DeadLetter { item, stage: "sink".to_owned(), reason });
                written = written.saturating_sub(1);
            }
        }
        let (filtered, errors) = (filtered.len() as u64, dead_letters.len() as u64);
        let counts = Counts { written, filtered, errors, ..Counts::default() };
        if !dead_letters.is_empty() {
            // The partition and offset in their headers are the source's, even after a `route`.
            for letter in &mut dead_letters {
                letter.item.topic = batch.partition.topic.to_string();
            }
            self.post(dead_letters).await?;
        }
        let topic = batch.partition.topic.to_string();
        if !is_buffered {
            self.commit(batch.partition, next, note).await;
        }
        self.job.report.count([(topic, counts)].into());
        Ok(())
    }

    /// Writes `batch`, whose first consumed record is at `start`, once the sink could undo that.
    /// Returns `None` if its table has failed, and the partition is read again.
    async fn write(
        &mut self,
        batch: &Batch,
        start: Offset,
    ) -> Result<Option<WriteOutcome>, PipeError> {
        // The previous batch has usually committed this note already.
        if let Some(metadata) = self.sink.undo_note(&batch.partition).await?
            && self.positions.committed_note(&batch.partition) != Some(metadata.as_str())
        {
            let offset = GroupOffset::new(start, metadata);
            let offsets = Offsets::from([(batch.partition.clone(), offset)]);
            self.consumer.commit_offsets(&tagged(self.job, &offsets)).await?;
            self.positions.record_commit(offsets);
        }

        match self.sink.write(batch).await {
            Err(error) if !error.is_transient() && self.failed.isolation().is_some() => {
                self.skip_or_set_aside(batch, start, error).await.map(|()| None)
            }
            written => written.map(Some),
        }
    }
}

/// Groups records into one batch per partition, in order of first appearance.
fn batches(records: Vec<ConsumerRecord>) -> Vec<Batch> {
    let mut places: BTreeMap<TopicPartition, usize> = BTreeMap::new();
    let mut batches: Vec<Batch> = Vec::new();
    for record in records {
        let place = *places.entry(record.partition.clone()).or_insert(batches.len());
        if place == batches.len() {
            let partition = record.partition.clone();
            batches.push(Batch { partition, items: Vec::new(), next: record.offset });
        }
        if let Some(batch) = batches.get_mut(place) {
            batch.next = record.offset + 1;
            batch.items.push(consumed_item(record));
        }
    }
    batches
}
