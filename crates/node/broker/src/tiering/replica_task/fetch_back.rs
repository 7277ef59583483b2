//! Fetches remote segments back to a replica's disk, newest first, after tiering is turned off.

use super::{ReplicaTasks, Round, RoundOutcome};
use crate::common::node_context::NodeContext;
use crate::tiering::reader::{RemoteError, has_space};
use crate::tiering::task_error::TaskError;
use bytes::Bytes;
use keld_log::{LogError, PrependedSegment};
use keld_metadata::{ConfigMap, ConfigResource};
use keld_replication::PartitionError;
use keld_tiering::{Planner, RemoteSegment};
use keld_types::{ErasureOption, Offset, TopicName};
use std::sync::Arc;

/// The maximum number of segments that a broker fetches back at once. Each holds a chunk in memory.
const CONCURRENT_SEGMENTS_MAX: u64 = 4;

/// The next segment to fetch back.
struct Wanted {
    /// The remote segment that has the last offset before the local log.
    segment: RemoteSegment,
    /// The segment before it, which has the producer state. `None` at the log start.
    previous: Option<RemoteSegment>,
    /// The size of all segments that the replica still lacks.
    missing_bytes: u64,
}

impl From<RemoteError> for TaskError {
    fn from(error: RemoteError) -> Self {
        Self::Download(Box::new(error))
    }
}

impl Wanted {
    fn find(planner: &Planner<'_>, start: Offset) -> Result<Self, TaskError> {
        let replica = &planner.replica;
        let before = |end: Offset| {
            let offset = end + -1;
            let span = planner.remote.find(offset, replica.lineage);
            span.map(|span| span.segment.clone()).ok_or(TaskError::NoSegment { offset })
        };
        let segment = before(replica.local_start)?;
        let base = segment.start_offset;
        let previous = (base > replica.log_start).then(|| before(base)).transpose()?;

        let spans = planner.remote.spans(start, replica.lineage);
        let missing = spans.take_while(|span| span.segment.start_offset < replica.local_start);
        let missing_bytes = missing.map(|span| u64::from(span.segment.size_bytes)).sum();
        Ok(Self { segment, previous, missing_bytes })
    }
}

impl ReplicaTasks {
    /// Fetches one segment back, unless the replica has the records from `start` on on its disk.
    pub(super) async fn fetch_back(
        &self,
        round: &Round<'_>,
        start: Offset,
    ) -> Result<RoundOutcome, TaskError> {
        let start = start.max(round.view.state.log_start);
        if round.view.state.local_start <= start {
            return Ok(RoundOutcome::Idle);
        }

        let _permit = self.fetches.enter(CONCURRENT_SEGMENTS_MAX).await;
        match Box::pin(self.fetch_segment(round, start)).await {
            Ok(true) => Ok(RoundOutcome::Progress),
            Ok(false) => Ok(RoundOutcome::Idle),
            Err(error) => Err(TaskError::FetchBack(Box::new(error))),
        }
    }

    async fn fetch_segment(&self, round: &Round<'_>, start: Offset) -> Result<bool, TaskError> {
        // A remote segment can have records that an erasure has already removed from this replica.
        // So no erasure may be pending now, and the topic's options must not change until the end.
        let node_context = Arc::clone(&self.remote.node_context);
        let topic = round.partition.topic.clone();
        let options = options_of(&node_context, &topic);
        let lists = ErasureOption::lists(options.keys().map(String::as_str));
        if lists.into_values().any(|is_confirmed| !is_confirmed) {
            return Err(TaskError::ErasurePending);
        }
        if self.is_enabled(&round.partition) {
            return Ok(false);
        }

        self.remote.metadata.catch_up(round.partition.id).await?;
        let Ok(wanted) = self.plan(round, |planner| Wanted::find(planner, start)) else {
            return Ok(false);
        };
        let Some(mut new) = self.download(round, &wanted?).await? else { return Ok(false) };

        self.block(round.replica, move |replica| {
            let now_ms = node_context.env.clock.wall_ms();
            let completed = replica.with_log(|log| {
                if options_of(&node_context, &topic) != options {
                    return Ok(false);
                }
                log.complete_prepend(&mut new, now_ms)
            });
            Ok(completed.transpose()?.unwrap_or(false))
        })
        .await
    }

    /// Writes the wanted segment to the replica's directory. `None` if the log has changed.
    async fn download(
        &self,
        round: &Round<'_>,
        wanted: &Wanted,
    ) -> Result<Option<PrependedSegment>, TaskError> {
        let state = &round.view.state;
        let base = wanted.segment.start_offset;
        let end = state.local_start;
        self.check_space(round, wanted.missing_bytes).await?;

        let aborted = self.reader.transaction_index(round.replica, &wanted.segment).await?;
        let mut producers = Bytes::new();
        if let Some(previous) = &wanted.previous {
            let found =
                self.reader.state_at(round.replica, previous, state.log_start, base).await?;
            producers = found.producer_snapshot;
        }

        let begun = self.block(round.replica, move |replica| {
            Ok(replica.with_log(|log| log.begin_prepend(base..end)).transpose()?.flatten())
        });
        let Some(mut new) = begun.await? else { return Ok(None) };
        let mut next = base;
        while next < end {
            match self.reader.whole_chunk(round.replica, &wanted.segment, next).await {
                Ok(Some((batches, after))) => {
                    new = self.write(new, move |new| new.append(&batches)).await?;
                    next = after;
                }
                Ok(None) => break,
                Err(error) => {
                    self.remote.node_context.env.block("fetch back", move || drop(new)).await;
                    return Err(error.into());
                }
            }
        }
        self.write(new, move |new| new.finish(&aborted, &producers)).await.map(Some)
    }

    /// Fails if `bytes` more would bring the replica's disk close to refusing producers.
    async fn check_space(&self, round: &Round<'_>, bytes: u64) -> Result<(), TaskError> {
        let node_context = Arc::clone(&self.remote.node_context);
        let dir = round.replica.log_dir().ok_or(TaskError::Interrupted)?;
        let check = move || match has_space(&node_context, &dir, bytes) {
            true => Ok(()),
            false => Err(TaskError::NoSpace { dir, bytes }),
        };
        self.remote
            .node_context
            .env
            .block("fetch back", check)
            .await
            .ok_or(TaskError::Interrupted)?
    }

    async fn write(
        &self,
        mut new: PrependedSegment,
        step: impl FnOnce(&mut PrependedSegment) -> Result<(), LogError> + Send + 'static,
    ) -> Result<PrependedSegment, TaskError> {
        let work = move || step(&mut new).map(|()| new);
        let written = self.remote.node_context.env.block("fetch back", work).await;
        Ok(written.ok_or(TaskError::Interrupted)?.map_err(PartitionError::from)?)
    }
}

fn options_of(node_context: &NodeContext, topic: &TopicName) -> Arc<ConfigMap> {
    let resource = ConfigResource::topic(topic.as_str());
    node_context.image().config(&resource).cloned().unwrap_or_default()
}
