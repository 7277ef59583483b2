//! Background maintenance: flushes, checkpoints, retention, producer expiry and removal of deleted
//! directories.
//!
//! One task wakes at a fixed interval and runs one round at a time off the worker threads. A round
//! visits the partitions that changed or are due ([`schedule`]). It holds each partition's lock for
//! in-memory work only and does file operations after releasing it. Deleted directories are removed
//! concurrently with the rounds.

mod schedule;

use crate::common::fatal_error::Failure;
use crate::common::node_context::NodeContext;
use crate::common::retention_holds::may_have_readers;
use crate::data_plane::replicas::logs::LogDirectories;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::data_plane::replicas::retention::{Deletion, ReplicaExpiry};
use crate::membership::lifecycle::Lifecycle;
use keld_log::{LogError, PartitionLog, SegmentRemoval};
use keld_replication::{DirtyPartitions, Partition};
use parking_lot::Mutex;
use schedule::{Checks, DueTimes, NextDue, Schedule};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The interval between rounds of background log maintenance.
const TICK: Duration = Duration::from_secs(1);

/// When each periodic maintenance task last ran, in milliseconds of the monotonic clock.
#[derive(Debug, Default)]
struct Last {
    checkpoint_ms: i64,
    retention_ms: i64,
    expiry_ms: i64,
    isr_ms: i64,
}

/// The node components that background log maintenance uses.
#[derive(Debug)]
pub(crate) struct MaintenanceParts {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) logs: Arc<LogDirectories>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) failure: Arc<Failure>,
    /// The partitions that changed since the last round of log maintenance.
    pub(crate) touched: Arc<DirtyPartitions>,
}

/// The background task that maintains partition logs: flushes, checkpoints, retention and producer
/// expiry.
#[derive(Debug)]
pub(crate) struct Maintenance {
    parts: MaintenanceParts,
    /// The schedule of each partition's next maintenance. A maintenance round holds the lock while
    /// it runs.
    schedule: Mutex<Schedule>,
}

impl Maintenance {
    pub(crate) fn new(parts: MaintenanceParts) -> Self {
        Self { parts, schedule: Mutex::default() }
    }

    /// Runs a round of log maintenance (flushes, checkpoints, retention and producer expiry) every
    /// second until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = Arc::clone(&self.parts.node_context.env.clock);
        let monotonic_ms = || i64::try_from(clock.monotonic().as_millis()).unwrap_or(i64::MAX);
        let now = monotonic_ms();
        let mut last = Last { checkpoint_ms: now, retention_ms: now, expiry_ms: now, isr_ms: now };
        let delay =
            u64::try_from(self.parts.node_context.config().log.initial_task_delay_ms).unwrap_or(0);
        let mut next = clock.monotonic() + TICK;
        let first_retention = clock.monotonic() + Duration::from_millis(delay);
        let is_purging = Arc::new(AtomicBool::new(false));
        let surveyed = Arc::new(Notify::new());
        let mut is_surveying = false;
        loop {
            let has_survey = tokio::select! {
                biased;
                () = self.parts.node_context.stopped() => return,
                () = surveyed.notified(), if is_surveying => true,
                () = clock.sleep_until(next) => false,
            };
            next = clock.monotonic() + TICK;
            let now = monotonic_ms();
            let config = self.parts.node_context.config();
            self.check_directories();
            let is_due = |last: &mut i64, interval: i64| {
                let due = now - *last >= interval;
                if due {
                    *last = now;
                }
                due
            };
            let mut due = Checks {
                checkpoint: is_due(
                    &mut last.checkpoint_ms,
                    config.replication.high_watermark_checkpoint_interval_ms.max(1),
                ),
                retention: clock.monotonic() >= first_retention
                    && is_due(
                        &mut last.retention_ms,
                        config.log.retention_check_interval_ms.max(1),
                    ),
                expiry: is_due(
                    &mut last.expiry_ms,
                    i64::from(config.transactions.producer_id_expiration_check_interval_ms).max(1),
                ),
            };
            // Retention runs after a survey of the readers, for which the other checks must not wait.
            if has_survey {
                (due.retention, is_surveying) = (true, false);
            } else if due.retention && may_have_readers(&self.parts.node_context.image()) {
                due.retention = false;
                if !std::mem::replace(&mut is_surveying, true) {
                    self.start_survey(Arc::clone(&surveyed));
                }
            }
            if is_due(&mut last.isr_ms, (config.replication.replica_lag_time_max_ms / 2).max(1)) {
                self.shrink_isrs();
            }
            self.purge(&is_purging);
            if due != Checks::default()
                || !self.is_idle(self.parts.node_context.env.clock.wall_ms())
            {
                let this = Arc::clone(&self);
                self.parts
                    .node_context
                    .env
                    .block("housekeeping", move || this.run_round(due))
                    .await;
            }
        }
    }

    fn start_survey(&self, surveyed: Arc<Notify>) {
        let node = Arc::clone(&self.parts.node_context);
        let survey = async move {
            node.survey_readers().await;
            surveyed.notify_one();
        };
        self.parts.node_context.env.spawn.spawn("survey readers", Box::pin(survey));
    }

    /// Handles newly failed log directories: takes their partitions offline and notifies the
    /// controller, or fails the node if it cannot run without them.
    fn check_directories(self: &Arc<Self>) {
        let failed = self.parts.logs.newly_failed();
        if failed.is_empty() {
            return;
        }
        for partition in self.parts.partitions.partitions() {
            // This runs once per failure, and `is_online` cannot see a log that is being truncated.
            if partition.with_log(|log| log.is_failed()) != Some(false) {
                drop(partition.take_log());
            }
        }
        if let Some(reason) = self.parts.logs.fatal_error() {
            self.parts.failure.fail(reason);
            return;
        }
        self.parts.lifecycle.directories_failed(failed);
    }

    /// Removes the directories of deleted partitions from disk once they are due. It does so in a
    /// separate task, because that can be slow.
    fn purge(self: &Arc<Self>, is_purging: &Arc<AtomicBool>) {
        let (logs, config) = (&self.parts.logs, self.parts.node_context.config());
        let may_release = logs.keeps_deleted_topics()
            || logs.has_new_purge(&config)
            || (!config.topics.purged_ids.is_empty() && logs.has_pending_deletions());
        if !(may_release || logs.has_due_deletions()) || is_purging.swap(true, Ordering::AcqRel) {
            return;
        }
        let (this, is_purging) = (Arc::clone(self), Arc::clone(is_purging));
        let work = move || {
            if may_release {
                let node = &this.parts.node_context;
                this.parts.logs.release_deleted_topics(
                    &config,
                    &node.image(),
                    node.expiry().now_ms(),
                );
            }
            this.parts.logs.remove_due_directories();
            is_purging.store(false, Ordering::Release);
        };
        drop(self.parts.node_context.env.spawn.blocking("purge", Box::new(work)));
    }

    /// Writes each partition's current leader epoch to its log's leader epoch cache, unless an
    /// append has already done so.
    pub(crate) fn write_epochs(&self) {
        self.for_each_partition(|partition| {
            if let Err(error) = partition.write_epoch() {
                let partition = partition.topic_partition();
                tracing::error!(%partition, %error, "cannot write the leader epoch");
            }
        });
    }

    fn for_each_partition(&self, mut each: impl FnMut(&Arc<Partition>)) {
        for topic in self.parts.partitions.topics() {
            topic.partitions.values().for_each(&mut each);
        }
    }

    /// Runs one round of log maintenance on the partitions that changed or are due, including the
    /// periodic checks in `due`. Blocks.
    fn run_round(&self, due: Checks) {
        let now_ms = self.parts.node_context.env.clock.wall_ms();
        let mut schedule = self.schedule.lock();
        for (id, checks) in schedule.round(self.parts.touched.take(), due, now_ms) {
            let partition = self.parts.partitions.partition_by_id(id);
            match partition.and_then(|partition| self.keep(&partition, checks, now_ms)) {
                Some(due_times) => schedule.settle(id, checks, due_times),
                None => schedule.forget(id),
            }
        }
        drop(schedule);
        if due.checkpoint {
            self.parts.logs.write_checkpoints();
        }
    }

    /// Runs log maintenance on one partition and returns when each kind of maintenance is next due
    /// for it. Returns `None` if it has no log.
    fn keep(&self, partition: &Arc<Partition>, checks: Checks, now_ms: i64) -> Option<DueTimes> {
        let expiry = ReplicaExpiry::new(&self.parts.node_context, partition);
        let look = partition.keep(|log| self.inspect_log(log, &expiry, checks, now_ms))?;
        partition.write_marks();
        let name = partition.topic_partition();
        match look.deleted {
            Ok(0) => {}
            Ok(segments) => {
                tracing::info!(partition = %name, segments, "old segments deleted");
                partition.wake();
            }
            Err(error) => tracing::error!(partition = %name, %error, "retention failed"),
        }
        if let Some(removal) = look.removal
            && let Err(error) = removal.run().and_then(|()| removal.remove_due(now_ms))
        {
            tracing::error!(partition = %name, %error, "cannot remove old segments");
        }
        if look.is_flush_due {
            partition.start_flush();
        }
        Some(look.due_times)
    }

    /// Runs the part of a partition's log maintenance that needs the partition's lock. `checks`
    /// selects the periodic checks to include.
    fn inspect_log(
        &self,
        log: &mut PartitionLog,
        expiry: &ReplicaExpiry<'_>,
        checks: Checks,
        now_ms: i64,
    ) -> Inspection {
        if checks.expiry {
            expiry.expire_producers(log);
        }
        log.spill_indexes();
        log.stage_segment_list();
        let mut checkpoint = NextDue::Never;
        if checks.checkpoint {
            if log.close_idle_file() {
                checkpoint = NextDue::Soon;
            }
            self.parts.logs.note_offsets(log);
        }
        // The cleaner applies retention to compacted logs, to avoid conflicts with compaction.
        let is_cleaners = log.config().compact && self.parts.node_context.config().cleaner.runs();
        let deleted = match checks.retention && !is_cleaners {
            true => expiry.take_segments(log, now_ms),
            false => Ok(Deletion::default()),
        };
        let retention = match &deleted {
            Ok(_) if is_cleaners => NextDue::Never,
            // Another broker's setting, or a reader's offset, can change while this log does not.
            Ok(deletion) if deletion.is_held_back => NextDue::Soon,
            Ok(_) => log.next_deletion_ms().into(),
            Err(_) => NextDue::Soon,
        };
        let removal = log.is_removal_due(now_ms).then(|| log.removal());
        let is_flush_due = log.is_flush_due(now_ms);
        // This work may create more, which the next round will find.
        let chore = match removal.is_some() || is_flush_due {
            true => NextDue::Soon,
            false => log.next_maintenance_ms().into(),
        };
        let expiry = log.next_expiry_ms().into();
        let due_times = DueTimes { chore, checkpoint, retention, expiry };
        Inspection { deleted: deleted.map(|it| it.segments), removal, is_flush_due, due_times }
    }

    /// Proposes removing lagging replicas from the ISRs of the partitions led here.
    fn shrink_isrs(&self) {
        self.for_each_partition(|partition| partition.shrink_isr());
    }

    /// Whether a log maintenance round would have nothing to do, apart from periodic checks such as
    /// retention.
    fn is_idle(&self, now_ms: i64) -> bool {
        let schedule = self.schedule.lock();
        self.parts.touched.is_empty() && schedule.is_idle(now_ms)
    }

    /// The partitions that changed since the last round of log maintenance.
    #[cfg(test)]
    pub(crate) fn touched(&self) -> &DirtyPartitions {
        &self.parts.touched
    }

    /// Counts the partitions that a maintenance round with all periodic checks would process. This
    /// removes them from the schedule.
    #[cfg(test)]
    pub(crate) fn visits_due(&self, now_ms: i64) -> usize {
        let mut schedule = self.schedule.lock();
        let all = Checks { checkpoint: true, retention: true, expiry: true };
        schedule.round(self.parts.touched.take(), all, now_ms).len()
    }
}

/// The result of the maintenance done under a partition's lock: the segments deleted, the file work
/// still to do and the next due times.
struct Inspection {
    deleted: Result<usize, LogError>,
    removal: Option<SegmentRemoval>,
    is_flush_due: bool,
    due_times: DueTimes,
}
