//! Answers storage queries (`docs/design/diagnostics.md`): the status for health checks, and the
//! start and progress of scrubs and compactions on demand.

use super::cleaner::Cleaner;
use super::partitions::PartitionTable;
use super::scrubber;
use super::task_runs::{TaskRun, TaskRuns};
use crate::common::node_context::NodeContext;
use crate::data_plane::producer_id_usage::ProducerIdUsage;
use keld_diagnostics::{StorageStatus, StorageTask, TaskProgress, Truncation};
use keld_log::{PartitionLog, TruncatedRecords, TruncationCause};
use keld_quorum::QuorumHandle;
use keld_replication::Partition;
use std::sync::Arc;
use std::time::Duration;

/// The most truncations that a status lists, so that a health report stays readable.
const TRUNCATIONS_MAX: usize = 20;

/// The components that storage queries use.
#[derive(Debug)]
pub(crate) struct StorageQueries {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) cleaner: Arc<Cleaner>,
    pub(crate) runs: Arc<TaskRuns>,
    pub(crate) producer_ids: Arc<ProducerIdUsage>,
}

/// The reason why a storage query gets no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the scrub is disabled; set keld.scrub.bytes.per.second above 0")]
    ScrubDisabled,
    #[error("the log cleaner is disabled; check log.cleaner.enable and log.cleaner.threads")]
    CleanerDisabled,
    #[error("the broker has no replica of topic {0} yet; run the command again")]
    NoReplica(String),
    #[error("topic {0} is not compacted: its cleanup.policy lacks `compact`")]
    NotCompacted(String),
    #[error("the broker is stopping or has restarted; run the command again")]
    Interrupted,
}

impl StorageQueries {
    /// `None` if the blocking task failed.
    pub(crate) async fn describe(self: &Arc<Self>) -> Option<StorageStatus> {
        let this = Arc::clone(self);
        let node = &self.node_context;
        let status = node.env.block("storage status", move || this.status()).await?;

        let (id, image) = (node.config().node_id, node.image());
        let retention_waits = node.retention_holds.waits(id, &image, &*node.env.clock).await;
        Some(StorageStatus { retention_waits, ..status })
    }

    pub(crate) fn progress(&self, task: &StorageTask) -> Result<TaskProgress, Refusal> {
        self.runs.progress(task).ok_or(Refusal::Interrupted)
    }

    pub(crate) fn start(self: &Arc<Self>, task: &StorageTask) -> Result<(), Refusal> {
        if self.node_context.is_stopping() {
            return Err(Refusal::Interrupted);
        }
        match task {
            StorageTask::Scrub => {
                scrubber::rate(&self.node_context).ok_or(Refusal::ScrubDisabled)?;
                if let Some(run) = self.runs.begin(task) {
                    let this = Arc::clone(self);
                    let work = async move {
                        scrubber::scrub_all(
                            &this.node_context,
                            &this.partitions,
                            &this.quorum,
                            run,
                        )
                        .await;
                    };
                    self.node_context.env.spawn.spawn("scrub", Box::pin(work));
                }
            }
            StorageTask::Compact(topic) => {
                self.check_compactable(topic)?;
                self.forget_deleted_topics();
                if let Some(run) = self.runs.begin(task) {
                    self.cleaner.compact_topic(topic.clone(), run);
                }
            }
            StorageTask::AcceptLoss(topic) => {
                let entry = self.partitions.topic(topic);
                let entry = entry.ok_or_else(|| Refusal::NoReplica(topic.clone()))?;
                self.forget_deleted_topics();
                if let Some(run) = self.runs.begin(task) {
                    let clock = Arc::clone(&self.node_context.env.clock);
                    let work = move || {
                        let mut next = Some(run);
                        while let Some(run) = next {
                            entry.partitions.values().for_each(|it| accept_losses(it, &run));
                            next = run.complete(clock.monotonic());
                        }
                    };
                    drop(self.node_context.env.spawn.blocking("accept loss", Box::new(work)));
                }
            }
        }
        Ok(())
    }

    fn forget_deleted_topics(&self) {
        self.runs.forget(|old| match old {
            StorageTask::Scrub => false,
            StorageTask::Compact(name) | StorageTask::AcceptLoss(name) => {
                self.partitions.topic(name).is_none()
            }
        });
    }

    fn check_compactable(&self, topic: &str) -> Result<(), Refusal> {
        let entry = self.partitions.topic(topic);
        let entry = entry.ok_or_else(|| Refusal::NoReplica(topic.to_owned()))?;
        if !entry.partitions.values().all(|partition| partition.settings().log.compact) {
            return Err(Refusal::NotCompacted(topic.to_owned()));
        }
        self.node_context.config().cleaner.runs().then_some(()).ok_or(Refusal::CleanerDisabled)
    }

    /// Blocks on I/O.
    fn status(&self) -> StorageStatus {
        let now = self.node_context.env.clock.monotonic();
        let since = |then: Duration| {
            u64::try_from(now.saturating_sub(then).as_millis()).unwrap_or(u64::MAX)
        };
        let interval_ms = self.node_context.config().log.scrub_interval_ms.unsigned_abs();
        let scrub_age_ms = self.runs.completed_at(&StorageTask::Scrub).map(since);

        let mut truncations = self.truncations();
        let omitted_truncations = truncations.len().saturating_sub(TRUNCATIONS_MAX);
        truncations.truncate(TRUNCATIONS_MAX);
        StorageStatus {
            uptime_ms: since(self.node_context.opened_at),
            scrub_age_ms: scrub_age_ms.or_else(|| scrubber::stored_age_ms(&self.node_context)),
            scrub_interval_ms: scrubber::rate(&self.node_context).map(|_| interval_ms),
            truncations,
            omitted_truncations,
            producers: self.producer_ids.busiest(now),
            retention_waits: Vec::new(),
        }
    }

    /// Lists the copies of truncated records, newest first and a link's last. The files are the only record of a
    /// truncation, so it is reported across restarts and until an operator removes them.
    fn truncations(&self) -> Vec<Truncation> {
        let disk = self.node_context.env.disk.as_ref();
        let mut copies = Vec::new();
        for partition in self.partitions.partitions() {
            let name = partition.topic_partition().to_string();
            let Some(log_dir) = partition.log_dir() else { continue };
            // DescribeLogDirs reports a directory that cannot be read.
            let listed = TruncatedRecords::list(disk, &log_dir.join(&name)).unwrap_or_default();
            copies.extend(listed.into_iter().map(|copy| (copy, name.clone())));
        }

        // The list is cut short, so the truncations that the user asked for must not displace others.
        copies.sort_by_cached_key(|it| (it.0.cause == TruncationCause::Election, it.clone()));
        let describe = |(copy, partition): (TruncatedRecords, String)| Truncation {
            partition,
            from: copy.from.get(),
            to: copy.to.get(),
            path: copy.path.display().to_string(),
            is_complete: copy.is_complete,
            is_by_link: copy.cause == TruncationCause::Link,
        };
        copies.into_iter().rev().map(describe).collect()
    }
}

/// Accepts the known losses of one replica, and reports the damage that remains. Blocks on I/O.
fn accept_losses(partition: &Partition, run: &TaskRun) {
    let name = partition.topic_partition();
    match partition.with_log(PartitionLog::accept_losses) {
        Some(Ok(ranges)) => {
            for range in ranges {
                tracing::warn!(partition = %name, ?range, "an operator has accepted lost records");
                run.update(|it| it.accepted_offsets += (range.to - range.from).unsigned_abs());
            }
            if let Some(reason) = partition.trouble() {
                run.add_problem(format!("{name}: {reason}"));
            }
        }
        Some(Err(error)) => run.add_problem(format!("{name}: {error}")),
        None => run.add_problem(format!("{name}: the log is offline")),
    }
    run.update(|progress| progress.replicas += 1);
}
