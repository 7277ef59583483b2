//! Writes some topics of one source to a sink in commit order. It is dropped after an error.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::try_join;
use keld_client::{Admin, GroupOffset, OffsetSpec, SharedLog};
use keld_types::{LeaderEpoch, Offset, TopicPartition};
use tokio::sync::watch;

use super::batches::OrderedBatches;
use super::records::OrderedRecords;
use crate::connector_traits::SinkContext;
use crate::input_gaps::GapRecorder;
use crate::lookup_table_loader::Lookups;
use crate::ordered_sink::{InputTopics, OrderedBatch, OrderedSink, WriteError};
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::pipe_progress;
use crate::sink_positions::{Offsets, PartitionIdentity, TopicOrigins, position_note};
use crate::sink_progress::list_offsets;
use crate::sinks::{iceberg, postgres};

/// A sink, with the readers of its partitions.
pub(crate) struct OrderedWriter<'a> {
    /// The pipe with the topics that it had when the writer was created.
    pub(crate) job: PipeContext,
    ctx: &'a SinkContext,
    /// The offsets for the consumer group, which show the lag and reveal a restored database.
    pub(crate) commits: Option<&'a watch::Sender<Offsets>>,
    pub(crate) sink: Box<dyn OrderedSink>,
    pub(crate) batches: OrderedBatches<'a>,
    topics: InputTopics,
}

impl<'a> OrderedWriter<'a> {
    pub(crate) async fn new(
        job: &PipeContext,
        lookups: &'a Lookups,
        ctx: &'a SinkContext,
    ) -> Result<Self, PipeError> {
        let pipe = job.current_pipe();
        let current = SinkContext { pipe: Arc::clone(&pipe), ..ctx.clone() };
        let mut sink = match pipe.kind().name {
            "table" => iceberg::open_ordered(&current).await?,
            _ => postgres::open_ordered(&current)?,
        };
        Ok(Self {
            job: PipeContext { pipe, ..job.clone() },
            ctx,
            commits: None,
            batches: OrderedBatches::new(job, lookups, sink.tables().decoding()),
            sink,
            topics: InputTopics::new(),
        })
    }

    /// Finds the offset at which the destination needs each of `partitions`.
    pub(crate) async fn begin(
        &mut self,
        topics: InputTopics,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), WriteError> {
        let job = &self.job;
        let client = &job.worker.client;
        let stored = self.sink.begin(topics.clone(), partitions.clone()).await?;
        let group = group_id(&job.pipe);
        let mut committed = Admin::new(client.clone()).list_group_offsets(&group, None).await?;

        let mut gaps = GapRecorder::new(job);
        if !job.pipe.writes_copies() {
            Box::pin(gaps.check_topics(&partitions, false)).await?;
        }
        let mut starts = Vec::new();
        for (partition, start) in list_offsets(client, partitions, OffsetSpec::Earliest).await? {
            let stored = Offset::new(stored.get(&partition).copied().unwrap_or(0));
            let topic_id =
                topics.get(&partition.topic).map(|(id, _)| id.clone()).unwrap_or_default();
            let identity = PartitionIdentity::new(&partition, topic_id, &self.ctx.origins);
            let mut commit = committed.remove(&partition).and_then(Result::ok);
            if let Some(commit) = &mut commit {
                pipe_progress::take_tag(commit);
                Box::pin(follow_truncation(job, &self.ctx.origins, &partition, commit)).await?;
            }

            // A commit without a note is a user's reset, and a note has what the destination had.
            let noted = commit.as_ref().map_or(0, |it| identity.position(&it.metadata));
            let next = match &commit {
                Some(commit) if commit.metadata.is_empty() => commit.offset.max(stored),
                _ if noted > stored.get() => stored,
                // An Iceberg table stores no offset for records that a transform has dropped.
                Some(commit) => stored.max(commit.offset.min(start)),
                None if stored == Offset::ZERO && !job.pipe.writes_copies() => start,
                None => stored,
            };
            if next < start && noted > 0 && !gaps.is_repairable(&partition).await? {
                let topic = &partition.topic;
                let reason = format!(
                    "the destination is at offset {stored} of {partition}, but the topic starts at \
                     offset {start}: restore a later state of the destination, or accept the gap: \
                     pause the pipe and run keld group reset {group} {topic} --to earliest --execute"
                );
                return Err(WriteError::of(topic, PipeError::data(reason)));
            }
            Box::pin(gaps.record(&partition, next..start)).await?;
            if let Some(reason) = gaps.obstacle(&partition, next) {
                return Err(WriteError::of(&partition.topic, PipeError::data(reason)));
            }

            let known = commit.filter(|it| it.offset == next && next >= start);
            let epoch = known.map_or(LeaderEpoch::NONE, |it| it.leader_epoch);
            starts.push((partition, next.max(start), epoch));
        }

        self.topics = topics;
        self.batches.records = OrderedRecords::new(client, starts);
        Ok(())
    }

    /// Writes all units before `open_unit`.
    pub(crate) async fn apply(&mut self, open_unit: i64) -> Result<(), WriteError> {
        self.batches.records.extend(open_unit).await?;
        let mut next = self.batches.next(&self.job, self.sink.has_uncommitted()).await?;
        if next.is_none() {
            return self.flush().await;
        }

        while let Some(batch) = next {
            next = if batch.ends_unit {
                self.end_unit(batch).await?;
                self.batches.next(&self.job, self.sink.has_uncommitted()).await?
            } else {
                // Nothing is committed within a unit, so its next batch can be read meanwhile.
                let writing = write(&self.job, &mut *self.sink, batch);
                read_ahead(writing, self.batches.next(&self.job, true)).await?
            };
        }
        Ok(())
    }

    /// Commits the whole units that the sink has buffered, before the writer is replaced.
    pub(crate) async fn finish(&mut self) -> Result<(), WriteError> {
        if !self.sink.has_uncommitted() {
            return Ok(());
        }
        self.sink.commit_buffered().await?;
        self.flush().await
    }

    /// Lets the sink commit without new records.
    pub(crate) async fn flush(&mut self) -> Result<(), WriteError> {
        let positions = self.batches.records.positions();
        self.end_unit(OrderedBatch { positions, ends_unit: true, ..OrderedBatch::default() }).await
    }

    /// Writes the last batch of a unit, and reports the progress if the sink commits.
    async fn end_unit(&mut self, batch: OrderedBatch) -> Result<(), WriteError> {
        let positions = batch.positions.clone();
        write(&self.job, &mut *self.sink, batch).await?;
        if self.sink.has_uncommitted() {
            return Ok(());
        }

        self.job.report.count(std::mem::take(&mut self.batches.counts));
        let epochs = self.batches.records.leader_epochs();
        let commit = |(at, offset): (TopicPartition, Offset)| {
            let topic_id = self.topics.get(&at.topic).map_or("", |(id, _)| id.as_str());
            let metadata = position_note(topic_id, self.sink.stored(&at));
            let leader_epoch = epochs.get(&at).copied().unwrap_or(LeaderEpoch::NONE);
            (at, GroupOffset { offset, leader_epoch, metadata })
        };
        if let Some(commits) = self.commits {
            commits.send_replace(positions.into_iter().map(commit).collect());
        }
        Ok(())
    }
}

/// Moves `commit` back if its log was truncated. The destination's position follows at a restart.
async fn follow_truncation(
    job: &PipeContext,
    origins: &TopicOrigins,
    partition: &TopicPartition,
    commit: &mut GroupOffset,
) -> Result<(), PipeError> {
    let client = &job.worker.client;
    let current = client
        .metadata()
        .partition(&partition.topic, partition.partition)
        .map(|it| it.leader_epoch);
    if commit.leader_epoch == LeaderEpoch::NONE || current == Some(commit.leader_epoch) {
        return Ok(());
    }
    let end =
        SharedLog::sharing(client, partition.clone(), 0).epoch_end(commit.leader_epoch).await?;
    let Some(end) = end.filter(|end| *end < commit.offset) else { return Ok(()) };

    let truncation = pipe_progress::truncation(job, partition, end, commit.leader_epoch).await?;
    if !origins.progress.truncations.contains(&truncation) {
        pipe_progress::store_truncations(job, vec![truncation]).await?;
        return pipe_progress::restart(job).await;
    }
    (commit.offset, commit.leader_epoch) = (end, LeaderEpoch::NONE);
    Ok(())
}

async fn write(
    job: &PipeContext,
    sink: &mut dyn OrderedSink,
    batch: OrderedBatch,
) -> Result<(), WriteError> {
    job.permissions.check_inputs(&job.pipe)?;
    let _wait = job.report.wait_for_destination();
    sink.write(batch).await
}

/// Runs both futures, and returns the result of `reading` once `writing` has succeeded.
///
/// A failed write cancels the read, which may wait long for a partition. A failed read does not
/// cancel the write, whose error is about earlier records and whose sink is still used for recovery.
async fn read_ahead<T, E>(
    writing: impl Future<Output = Result<(), E>>,
    reading: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let ((), read) = try_join(writing, reading.map(Ok::<_, E>)).await?;
    read
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::read_ahead;

    #[test]
    fn a_read_ahead_waits_for_the_write_and_ends_if_that_fails() {
        for read in [Ok(1), Err("read")] {
            assert_eq!(read_ahead(pending(), ready(read)).now_or_never(), None);
            assert_eq!(read_ahead(ready(Ok(())), ready(read)).now_or_never(), Some(read));
            assert_eq!(
                read_ahead(ready(Err("write")), ready(read)).now_or_never(),
                Some(Err("write"))
            );
        }

        let stalled = pending::<Result<(), &str>>();
        assert_eq!(read_ahead(ready(Err("write")), stalled).now_or_never(), Some(Err("write")));
    }
}
