//! `keld topic compact`: rolls and compacts a topic's local replicas now, whatever their dirty
//! ratio. Every other rule of compaction still applies, and a replica that one of them holds back
//! is reported.

use super::{Cleaner, Task};
use crate::data_plane::replicas::retention::ReplicaExpiry;
use crate::data_plane::replicas::task_runs::TaskRun;
use keld_log::{CompactError, Compactable, LogError, PartitionLog};
use keld_replication::Partition;
use keld_types::Offset;
use std::sync::Arc;
use std::time::Duration;

/// The interval between checks while a replica waits for another compaction, a sync or a commit.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a replica waits for its rolled segment to be synced and committed.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a replica is not compacted up to its end.
#[derive(Debug, thiserror::Error)]
pub(super) enum Incomplete {
    #[error("the broker is stopping")]
    Stopping,
    #[error("the log is offline or damaged; see `keld cluster health`")]
    Unavailable,
    #[error("the replica is out of sync; run the command again when it has caught up")]
    OutOfSync,
    #[error(
        "offsets from {0} on are not compacted: they share a segment with records that are \
         younger than min.compaction.lag.ms or in an open transaction, or another replica has \
         other settings; see `keld cluster health`"
    )]
    Protected(Offset),
    #[error("offsets from {0} on are not synced and committed yet; run the command again")]
    Unsettled(Offset),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Compact(#[from] CompactError),
}

impl Cleaner {
    /// Starts a background task that compacts the local replicas of `topic`.
    pub(crate) fn compact_topic(self: &Arc<Self>, topic: String, run: TaskRun) {
        let this = Arc::clone(self);
        let task = Task::begin(self);
        let work = async move {
            let mut next = Some(run);
            while let Some(run) = next {
                this.compact_replicas(&topic, &run).await;
                next = run.complete(this.node_context.env.clock.monotonic());
            }
            drop(task);
        };
        self.node_context.env.spawn.spawn("compact", Box::pin(work));
    }

    async fn compact_replicas(self: &Arc<Self>, topic: &str, run: &TaskRun) {
        // The semaphore is never closed.
        let _turn = self.on_demand.acquire().await.ok();
        let Some(entry) = self.partitions.topic(topic) else {
            return run.add_problem(format!("the broker no longer has a replica of {topic}"));
        };
        let total_bytes = entry.partitions.values().map(|partition| partition.size_bytes()).sum();
        run.update(|progress| progress.total_bytes = total_bytes);

        for partition in entry.partitions.values() {
            let name = partition.topic_partition();
            let bytes = partition.size_bytes();
            let mut result = self.reserve(partition).await;
            if result.is_ok() {
                result = self.compact_to_end(partition, run).await;
                self.state().in_progress.remove(name);
                self.ended.notify_one();
            }

            if let Err(reason) = result {
                run.add_problem(format!("{name}: {reason}"));
            }
            run.update(|progress| {
                progress.replicas += 1;
                progress.done_bytes += bytes;
            });
        }
    }

    /// Waits until no other compaction has the log, and marks it as being compacted.
    pub(super) async fn reserve(&self, partition: &Partition) -> Result<(), Incomplete> {
        while !self.node_context.is_stopping() {
            if self.state().in_progress.insert(partition.topic_partition().clone()) {
                return Ok(());
            }
            self.node_context.sleep_unless_stopped(POLL_INTERVAL).await;
        }
        Err(Incomplete::Stopping)
    }

    async fn compact_to_end(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        run: &TaskRun,
    ) -> Result<(), Incomplete> {
        let clock = &self.node_context.env.clock;
        let local = self.node_context.config().node_id;
        let image = self.node_context.image();
        if !image.partition(partition.id()).is_some_and(|known| known.isr.contains(&local)) {
            return Err(Incomplete::OutOfSync);
        }

        let roll = |log: &mut PartitionLog, now_ms| log.roll(now_ms).map(|()| log.log_end_offset());
        let end = self.on_log(partition, roll).await?;

        // A round ends early if its keys do not fit in memory, so several may be needed.
        loop {
            let Some(found) = self.settled_range(partition, end).await? else { return Ok(()) };
            if found.first_dirty >= end {
                return Ok(());
            }
            if found.first_dirty >= found.first_uncleanable {
                return Err(Incomplete::Protected(found.first_dirty));
            }

            let began = clock.monotonic();
            let config = self.node_context.config().cleaner;
            let compacted = self.compact(partition, &config).await;
            let compacted =
                compacted.inspect_err(|error| self.note_compact_error(partition, error))?;
            let Some((stats, range)) = compacted else {
                return Err(Incomplete::Unsettled(found.first_dirty));
            };
            let took = clock.monotonic().saturating_sub(began);
            self.report(partition.topic_partition(), &stats, range, took);
            // The cause of an earlier failure is gone, for example after a repair.
            self.mark_cleanable(partition);

            let removed_bytes = stats.bytes_before.saturating_sub(stats.bytes_after);
            run.update(|progress| progress.removed_bytes += removed_bytes);
        }
    }

    fn mark_cleanable(&self, partition: &Partition) {
        let mut state = self.state();
        state.uncleanable.remove(&partition.id());
        self.metrics.set_uncleanable(state.uncleanable.len());
    }

    /// Returns the compactable range once the records below `end` are synced and committed, or
    /// `None` if the log is empty.
    async fn settled_range(
        &self,
        partition: &Arc<Partition>,
        end: Offset,
    ) -> Result<Option<Compactable>, Incomplete> {
        let clock = &self.node_context.env.clock;
        let deadline = clock.monotonic() + SETTLE_TIMEOUT;
        loop {
            let look = |log: &mut PartitionLog, now_ms| {
                log.compactable(now_ms).map(|found| (found, log.high_watermark()))
            };
            let (found, high_watermark) = self.on_log(partition, look).await?;
            let Some(found) = found else { return Ok(None) };
            if !found.waits_for_flush && high_watermark >= end {
                return Ok(Some(found));
            }
            if clock.monotonic() >= deadline {
                return Err(Incomplete::Unsettled(found.first_dirty));
            }

            partition.start_flush();
            if !self.node_context.sleep_unless_stopped(POLL_INTERVAL).await {
                return Err(Incomplete::Stopping);
            }
        }
    }

    /// Runs `work` on an undamaged log off the worker threads, with the current time.
    async fn on_log<T: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        work: impl FnOnce(&mut PartitionLog, i64) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Incomplete> {
        let partition = Arc::clone(partition);
        let now_ms = self.node_context.env.clock.wall_ms();
        let node_context = Arc::clone(&self.node_context);
        let locked = move || {
            let expiry = ReplicaExpiry::new(&node_context, &partition);
            let result = partition.with_log(|log| {
                expiry.limit_compaction(log);
                let is_whole = log.damaged().is_empty() && !log.awaits_lost_records();
                (log.config().compact && is_whole).then(|| work(log, now_ms))
            });
            result.flatten()
        };
        let result = self.node_context.env.block("compact", locked).await.flatten();
        Ok(result.ok_or(Incomplete::Unavailable)??)
    }
}
