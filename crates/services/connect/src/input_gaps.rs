//! Notices the records that were deleted before a pipe read them.
//!
//! A gap is stored before the pipe commits an offset after it. `input_monitor` then reports it, and
//! asks the topic's source for a snapshot.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use keld_client::{OffsetSpec, SharedLog};
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres_upsert::source_key;
use keld_pipes::{Change, InputGap, Item};
use keld_transport::timer;
use keld_types::{Offset, TopicPartition};

use crate::config_store::PipeStore;
use crate::pipe_context::{PipeContext, consumed_item};
use crate::pipe_error::PipeError;
use crate::sink_progress::list_offsets;

/// The fetch size with which to look at the records after a gap.
const PROBE_BYTES: i32 = 64 << 10;

/// How long a pipe other than a copy waits for the check of its checkpoints. An offline partition
/// must not stop its others.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// Stores the gaps of one pipe.
pub(crate) struct GapRecorder<'a> {
    job: &'a PipeContext,
    store: Option<PipeStore>,
}

impl<'a> GapRecorder<'a> {
    pub(crate) fn new(job: &'a PipeContext) -> Self {
        Self { job, store: None }
    }

    /// Checks the `positions` that a consumer has given up.
    pub(crate) async fn check_resets(
        &mut self,
        positions: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), PipeError> {
        let partitions = positions.keys().cloned().collect();
        for (partition, start) in
            list_offsets(&self.job.worker.client, partitions, OffsetSpec::Earliest).await?
        {
            let position = positions.get(&partition).copied().unwrap_or(start);
            Box::pin(self.record(&partition, position..start)).await?;
        }
        Ok(())
    }

    /// Checks `partitions` that have no committed offset. A new pipe starts at the
    /// earliest record, but a copy of change events needs them all.
    pub(crate) async fn check_new(
        &mut self,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), PipeError> {
        let PipeContext { worker, pipe, is_standalone, .. } = self.job;
        if pipe.writes_copies() {
            return self.check_starts(partitions).await;
        }
        if *is_standalone {
            return Ok(());
        }

        let clock = &*worker.env.clock;
        let check = Box::pin(self.check_starts(partitions));
        let checked = timer::until(clock, clock.monotonic() + CHECK_TIMEOUT, check).await;
        if let Err(error) = checked.unwrap_or_else(|_| Err(PipeError::unavailable("timed out"))) {
            self.job.log_failure(&error, "cannot check partitions without offsets for gaps");
        }
        Ok(())
    }

    async fn check_starts(&mut self, partitions: Vec<TopicPartition>) -> Result<(), PipeError> {
        let PipeContext { worker, pipe, is_standalone, .. } = self.job;

        let mut starts = list_offsets(&worker.client, partitions, OffsetSpec::Earliest).await?;
        starts.retain(|_, start| *start > Offset::ZERO);
        for (partition, start) in starts {
            if pipe.writes_copies() && self.has_changes(&partition, start).await? {
                Box::pin(self.record(&partition, Offset::ZERO..start)).await?;
            } else if !is_standalone {
                Box::pin(self.check_checkpoint(&partition, start)).await?;
            }
        }
        Ok(())
    }

    async fn has_changes(
        &self,
        partition: &TopicPartition,
        start: Offset,
    ) -> Result<bool, PipeError> {
        let items = self.first_items(partition, start).await?;
        let has_events = items.iter().any(|item| source_key(item).is_some());
        Ok(has_events || self.is_repairable(partition).await?)
    }

    /// Stores a gap if the pipe has run before, and is not known to have reached `start`.
    async fn check_checkpoint(
        &mut self,
        partition: &TopicPartition,
        start: Offset,
    ) -> Result<(), PipeError> {
        let PipeContext { worker, pipe, .. } = self.job;
        let topic_id = worker.client.topic(&partition.topic, false).await?.id.to_string();
        let store = self.store();
        store.catch_up(Duration::ZERO).await?;
        let mut checkpoints =
            store.state().checkpoints.get(&pipe.name).cloned().unwrap_or_default();
        let checkpoint = checkpoints.get_mut(partition.topic.as_str());
        let Some(checkpoint) = checkpoint.filter(|it| it.topic_id == topic_id) else {
            return Ok(());
        };

        let reached = checkpoint.offsets.insert(partition.partition.get(), start.get());
        let missed = Offset::new(reached.unwrap_or(0))..start;
        if missed.is_empty() {
            return Ok(());
        }

        // The checkpoint advances last. An accepted gap is then not found again.
        Box::pin(self.store_gap(partition, missed, true)).await?;
        let change = Change::Checkpoints(pipe.name.clone(), checkpoints);
        self.store().note(&change).await.map_err(PipeError::unavailable)
    }

    fn store(&mut self) -> &mut PipeStore {
        let client = &self.job.worker.client;
        self.store.get_or_insert_with(|| PipeStore::without_statuses(client))
    }

    /// Whether a source can make up for a gap in `partition`.
    pub(crate) async fn is_repairable(
        &self,
        partition: &TopicPartition,
    ) -> Result<bool, PipeError> {
        Ok(self.job.pipe.writes_copies() && self.newest_snapshot(partition).await?.is_some())
    }

    /// Stores the `missed` offsets, if there are any.
    pub(crate) async fn record(
        &mut self,
        partition: &TopicPartition,
        missed: Range<Offset>,
    ) -> Result<(), PipeError> {
        if missed.is_empty() {
            return Ok(());
        }

        self.store_gap(partition, missed, false).await
    }

    async fn store_gap(
        &mut self,
        partition: &TopicPartition,
        missed: Range<Offset>,
        is_uncertain: bool,
    ) -> Result<(), PipeError> {
        let PipeContext { worker, pipe, report, .. } = self.job;
        let snapshot = self.newest_snapshot(partition).await?;
        if let Some(snapshot) = snapshot.filter(|_| pipe.writes_copies()) {
            // The topic may still have a whole snapshot after the gap.
            let items = self.first_items(partition, missed.end).await?;
            if items.first().is_some_and(|it| {
                SnapshotMark::of(&it.headers).is_replaced_by(snapshot, it.timestamp_ms)
            }) {
                return Ok(());
            }
        }

        let topic = partition.topic.to_string();
        let topic_id = worker.client.topic(&partition.topic, false).await?.id.to_string();
        let offsets = [(partition.partition.get(), (missed.start.get(), missed.end.get()))].into();
        let gap = InputGap { topic_id, offsets, snapshot, is_uncertain };
        tracing::warn!(pipe = pipe.name, "{}", gap.describe(&topic));

        let change =
            Change::Gap { pipe: pipe.name.clone(), topic: topic.clone(), gap: gap.clone() };
        self.store().note(&change).await.map_err(PipeError::unavailable)?;
        report.gaps().entry(topic).or_default().add(&gap);
        Ok(())
    }

    async fn newest_snapshot(&self, partition: &TopicPartition) -> Result<Option<i64>, PipeError> {
        self.job.tables.refresh_if_allowed(&self.job.worker.client).await?;
        Ok(self.job.tables.known(partition.topic.as_str()).map(|it| it.captured.snapshot))
    }

    async fn first_items(
        &self,
        partition: &TopicPartition,
        start: Offset,
    ) -> Result<Vec<Item>, PipeError> {
        let log = SharedLog::sharing(&self.job.worker.client, partition.clone(), PROBE_BYTES);
        Ok(log.read(start, Duration::ZERO).await?.records.into_iter().map(consumed_item).collect())
    }
}
