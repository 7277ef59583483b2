//! Removes listed records from the segments of one local replica.

use super::on_demand::{Incomplete, POLL_INTERVAL, SETTLE_TIMEOUT};
use super::{Cleaner, Task};
use keld_log::{CompactError, ErasureStart, PartitionLog};
use keld_metadata::ConfigMap;
use keld_replication::Partition;
use keld_types::{ErasedOffsets, ErasureList, ErasureOption};
use std::sync::Arc;

/// The reason why a replica may still have listed records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LocalErasureError {
    /// The log changed or is not synced yet, or the broker is stopping. Another attempt may succeed.
    #[error("its segments are being rewritten")]
    Interrupted,
    #[error("its log is offline; see `keld cluster health`")]
    Offline,
    #[error("{0}; see `keld cluster health`")]
    Failed(CompactError),
}

impl From<CompactError> for LocalErasureError {
    fn from(error: CompactError) -> Self {
        match error {
            CompactError::Aborted { .. } => Self::Interrupted,
            error => Self::Failed(error),
        }
    }
}

/// The records of the lists in a topic's `options` that are not confirmed.
pub(crate) fn pending_records(options: &ConfigMap) -> ErasureList {
    let mut records = ErasureList::default();
    for (id, is_confirmed) in ErasureOption::lists(options.keys().map(String::as_str)) {
        if !is_confirmed && let Some(value) = options.get(&ErasureOption::List(id).name()) {
            // The controller accepts only valid lists.
            records.add_value(value);
        }
    }
    records
}

impl Cleaner {
    /// Rewrites the segments that have a record of `offsets`, and removes the files of replaced
    /// segments. `on_step` gets the bytes of I/O of each step.
    pub(crate) async fn erase(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        offsets: &Arc<ErasedOffsets>,
        on_step: &(dyn Fn(u64) + Sync),
    ) -> Result<(), LocalErasureError> {
        let _task = Task::begin(self);
        // The semaphore is never closed.
        let _turn = self.on_demand.acquire().await.ok();
        self.reserve(partition).await.map_err(|_: Incomplete| LocalErasureError::Interrupted)?;
        let rewritten = self.rewrite(partition, offsets, on_step).await;
        self.state().in_progress.remove(partition.topic_partition());
        self.ended.notify_one();
        rewritten?;

        let partition = Arc::clone(partition);
        let remove = move || partition.with_log(|log| log.removal()).map(|it| it.remove_all());
        let removed = self.node_context.env.block("erase", remove).await.flatten();
        Ok(removed.ok_or(LocalErasureError::Offline)?.map_err(CompactError::Log)?)
    }

    async fn rewrite(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        offsets: &Arc<ErasedOffsets>,
        on_step: &(dyn Fn(u64) + Sync),
    ) -> Result<(), LocalErasureError> {
        let env = &self.node_context.env;
        let deadline = env.clock.monotonic() + SETTLE_TIMEOUT;
        loop {
            let options = self.compact_options(partition, &self.node_context.config().cleaner);
            let held = Arc::clone(partition);
            let offsets = Arc::clone(offsets);
            let start = move |log: &mut PartitionLog| log.start_erasure(&offsets, &options);
            let started = env.block("erase", move || held.with_log(start)).await.flatten();

            match started.ok_or(LocalErasureError::Offline)?.map_err(CompactError::Log)? {
                ErasureStart::Unaffected => return Ok(()),
                ErasureStart::Started(compaction) => {
                    let finished = self.run_compaction(partition, *compaction, on_step).await?;
                    return finished.map(drop).ok_or(LocalErasureError::Interrupted);
                }
                ErasureStart::AwaitsFlush => partition.start_flush(),
            }
            if !self.node_context.sleep_unless_stopped(POLL_INTERVAL).await
                || env.clock.monotonic() >= deadline
            {
                return Err(LocalErasureError::Interrupted);
            }
        }
    }
}
