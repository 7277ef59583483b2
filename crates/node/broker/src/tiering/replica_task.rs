//! One round of tiering work on one replica: roll, trim and, on the leader, retention, deletion and
//! one upload. The planner decides each step from a fresh view of the log and the remote segments.

mod fetch_back;
mod listing;
mod turning_off;

use super::background_work_limits::ConcurrencyLimit;
use super::deletion::{Deleter, ROUND_SEGMENTS_MAX};
use super::erasure::ErasureRound;
use super::fault_status::{FaultSlot, PartitionWork, StoreWork};
use super::metadata::MetadataLoading;
use super::planner_input::{ReplicaView, policy_of, topic_config};
use super::reader::RemoteReader;
use super::segment_adoption::is_adopting;
use super::shared_handles::{RecoveryCause, RemoteStorage};
use super::task_error::TaskError;
use super::upload::Uploader;
use crate::common::broker_client::BrokerClient;
use crate::common::expiry::Limit;
use crate::common::retention_holds::{HoldLimits, Kept, Wait};
use keld_diagnostics::FaultKind;
use keld_env::Monotonic;
use keld_replication::{Partition, PartitionError};
use keld_tiering::{ObjectKind, Planner, Policy, RemotePartition, SegmentState};
use keld_types::{InjectedBug, LeaderEpoch, Offset};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The maximum number of replicas whose tiering tasks use blocking threads at once, so that
/// thousands of partitions do not crowd out other disk work.
const BLOCKING_CALLS_MAX: u64 = 4;

/// How long an undeleted partition may wait to take over the deleted topic's remote segments before
/// a tiered storage fault is reported, in milliseconds.
const ADOPTION_TOLERANCE_MS: i64 = 60_000;

/// The minimum time between two searches of the store for one partition's unknown segments. A
/// search reads every manifest.
const REBUILD_INTERVAL: Duration = Duration::from_secs(600);

/// The state that a replica's tiering task keeps between rounds of work.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TaskMemory {
    /// Whether the active segment should be rolled because a replica was added. Once that segment
    /// is uploaded, the new replica has less to copy from the leader.
    pub(super) wants_roll: bool,
    /// Whether the next round of tiering work may roll the active segment. It is set only once per
    /// task interval, because under constant writes every round could otherwise roll it.
    pub(super) may_roll: bool,
    /// No uploaded segment is deleted from the local disk before this time.
    pub(super) trim_after: Option<Monotonic>,
    /// The active segment's base offset, and when it was first seen with records.
    active_since: Option<(Offset, i64)>,
    adopting_since_ms: Option<i64>,
    has_upload_failed: bool,
    /// The offset below which this process has applied the local retention, and the policy then.
    trimmed_to: Option<(Offset, Policy)>,
    rebuilt_at: Option<Monotonic>,
}

/// The result of a round of tiering work that did not fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RoundOutcome {
    /// The replica has no tiering work due.
    Idle,
    /// The round of tiering work changed something, so another round may have more to do.
    Progress,
    /// The segment metadata is not loaded yet.
    Loading,
    /// A segment upload is due but postponed. The object store has been rejecting writes, and
    /// another partition's upload is testing whether it has recovered.
    Deferred,
}

#[derive(Debug)]
pub(super) struct ReplicaTasks {
    remote: Arc<RemoteStorage>,
    uploader: Uploader,
    deleter: Arc<Deleter>,
    reader: Arc<RemoteReader>,
    blocking: ConcurrencyLimit,
    fetches: ConcurrencyLimit,
    brokers: BrokerClient,
    /// While the store rejects writes, no failed upload is retried before this time.
    next_probe: Mutex<Option<Monotonic>>,
}

/// The replica that one round of tiering work (upload, retention and deletion) processes, with a
/// snapshot of its log.
struct Round<'a> {
    replica: &'a Arc<Partition>,
    partition: RemotePartition,
    view: ReplicaView,
    is_enabled: bool,
}

impl ReplicaTasks {
    pub(super) fn new(
        remote: Arc<RemoteStorage>,
        deleter: Arc<Deleter>,
        reader: Arc<RemoteReader>,
    ) -> Self {
        Self {
            uploader: Uploader::new(Arc::clone(&remote)),
            brokers: BrokerClient::new(Arc::clone(&remote.node_context), "tiering", 1),
            remote,
            deleter,
            reader,
            blocking: ConcurrencyLimit::default(),
            fetches: ConcurrencyLimit::default(),
            next_probe: Mutex::default(),
        }
    }

    pub(super) async fn run_round(
        &self,
        replica: &Arc<Partition>,
        memory: &mut TaskMemory,
    ) -> Result<RoundOutcome, TaskError> {
        let Some(round) = self.begin(replica).await? else { return Ok(RoundOutcome::Idle) };
        let (image, topic) = (self.remote.node_context.image(), &round.partition.topic);
        let Ok(is_adopting) = self.plan(&round, |planner| is_adopting(&image, topic, planner))
        else {
            return Ok(RoundOutcome::Loading);
        };
        drop(image);
        let now_ms = self.remote.node_context.env.clock.wall_ms();
        memory.adopting_since_ms = is_adopting.then(|| memory.adopting_since_ms.unwrap_or(now_ms));
        let is_overdue =
            memory.adopting_since_ms.map(|since| now_ms - since > ADOPTION_TOLERANCE_MS);
        if !is_adopting {
            let erasure = ErasureRound {
                remote: &self.remote,
                uploader: &self.uploader,
                deleter: &self.deleter,
                replica,
                partition: &round.partition,
                state: &round.view.state,
            };
            erasure.run().await;
        }
        if !round.is_enabled && is_overdue != Some(false) {
            return self.turn_off(round, memory).await;
        }
        let listed = self.list_objects(&round).await;
        if matches!(listed, Ok(RoundOutcome::Progress)) {
            return listed;
        }
        if let Some(is_overdue) = is_overdue {
            if is_overdue {
                self.check_coverage(&round, memory).await?;
            }
            return listed;
        }
        // One failing step must not stop the others: deletions free a full store, and uploads a
        // full disk.
        let mut results =
            vec![listed, self.trim(&round, memory).await, self.roll(&round, memory).await];
        results.push(self.check_coverage(&round, memory).await.map(|()| RoundOutcome::Idle));
        if let Some(epoch) = round.view.state.leader_epoch {
            let expired = self.expire(&round, epoch).await;
            // The view has the old log start, so the next round does the rest.
            if matches!(expired, Ok(RoundOutcome::Progress)) {
                return expired;
            }
            results.push(expired);
            results.push(self.delete(&round, epoch).await);
            let uploaded = self.upload(&round, epoch, memory).await;
            // A backlog is uploaded at full speed even while other steps fail.
            if matches!(uploaded, Ok(RoundOutcome::Progress)) {
                return uploaded;
            }
            results.insert(0, uploaded);
        }
        let outcomes = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        let wanted = [RoundOutcome::Progress, RoundOutcome::Deferred];
        Ok(wanted.into_iter().find(|one| outcomes.contains(one)).unwrap_or(RoundOutcome::Idle))
    }

    /// Collects the inputs for one round of tiering work on `replica`. Returns `None` if the
    /// replica is deleted, offline or no longer tiered.
    async fn begin<'a>(&self, replica: &'a Arc<Partition>) -> Result<Option<Round<'a>>, TaskError> {
        let node_context = &self.remote.node_context;
        let Some(state) = self.block(replica, Partition::tier_state).await? else {
            return Ok(None);
        };
        let (image, id) = (node_context.image(), replica.id());
        let Some(topic) = image.topic_by_id(id.topic_id) else { return Ok(None) };
        let config = topic_config(node_context, &image, &topic.name);
        let mut policy = policy_of(&config);
        if self.remote.flushes.load(Ordering::Relaxed) > 0 {
            policy.copy_lag_ms = Some(0);
        }

        let mut view = ReplicaView::new(id, state, policy, node_context.env.clock.wall_ms());
        let expiry = node_context.expiry();
        if expiry.allows(Limit::Deletion, id) {
            view.agree_on_retention(&expiry, (Limit::RetentionMs, Limit::RetentionBytes));
        } else {
            view.policy = Policy { retention_ms: None, retention_bytes: None, ..policy };
        }
        let partition = RemotePartition { topic: topic.name.clone(), id };
        let is_enabled = config.tiering.enabled;
        let round = Round { replica, partition, view, is_enabled };
        // Tiering can end without the option if no record depends on the store, as after an erasure.
        let may_end = || {
            config.tiering.delete_on_disable
                || self.plan(&round, |it| it.remote.finished().next().is_none()) == Ok(true)
        };
        Ok((is_enabled || may_end()).then_some(round))
    }

    async fn roll(
        &self,
        round: &Round<'_>,
        memory: &mut TaskMemory,
    ) -> Result<RoundOutcome, TaskError> {
        let is_wanted = std::mem::take(&mut memory.wants_roll);
        let may_roll = std::mem::take(&mut memory.may_roll);
        let Some(active) = round.view.state.segments.last().filter(|active| active.size > 0) else {
            return Ok(RoundOutcome::Idle);
        };
        let now_ms = self.remote.node_context.env.clock.wall_ms();
        let known = memory.active_since.filter(|(base, _)| *base == active.base_offset);
        // The first record was appended between the segment's creation and now, whatever its time.
        let first_ms = || active.first_timestamp.max(active.created_ms).min(now_ms);
        let since_ms = known.map_or_else(first_ms, |(_, since_ms)| since_ms);
        memory.active_since = Some((active.base_offset, since_ms));
        let is_due = || self.plan(round, |planner| planner.should_roll(since_ms)) == Ok(true);
        if (is_wanted && round.view.state.leader_epoch.is_some()) || (may_roll && is_due()) {
            self.block(round.replica, Partition::roll).await?;
            return Ok(RoundOutcome::Progress);
        }
        Ok(RoundOutcome::Idle)
    }

    async fn trim(
        &self,
        round: &Round<'_>,
        memory: &mut TaskMemory,
    ) -> Result<RoundOutcome, TaskError> {
        let now = self.remote.node_context.env.clock.monotonic();
        let may_trim = memory.trim_after.is_none_or(|after| now >= after)
            && !self.remote.store.is_wrong_store()
            && self.remote.listings.allows_trim(round.partition.id, round.view.state.log_start);
        if !may_trim {
            return Ok(RoundOutcome::Idle);
        }

        if let Ok(Some(below)) = self.plan(round, |planner| planner.trim_below()) {
            self.block(round.replica, move |replica| replica.trim_local(below)).await?;
            memory.trimmed_to = Some((below, round.view.policy));
        }
        if let Some(end) = round.replica.unrepairable_end()
            && let Ok(Some(below)) = self.plan(round, |planner| planner.uploaded_segment_end(end))
            && self.block(round.replica, move |replica| replica.trim_local(below)).await? > 0
        {
            let partition = round.replica.topic_partition();
            tracing::warn!(%partition, %below, "reading corrupt or lost records from the store");
        }
        Ok(RoundOutcome::Idle)
    }

    /// Applies retention by raising the log start.
    async fn expire(
        &self,
        round: &Round<'_>,
        epoch: LeaderEpoch,
    ) -> Result<RoundOutcome, TaskError> {
        let node_context = &self.remote.node_context;
        let expired = self.plan(round, |planner| planner.next_log_start()).ok().flatten();
        if expired.is_none() || InjectedBug::DeletedBeforeLogStartMoved.is_injected() {
            node_context.retention_holds.set_wait(round.partition.id, Kept::Segments, None);
            return Ok(RoundOutcome::Idle);
        }
        self.remote.metadata.catch_up(round.partition.id).await?;
        node_context.survey_readers().await;
        let Some(start) = self.held_log_start(round).await? else { return Ok(RoundOutcome::Idle) };
        let moved =
            self.block(round.replica, move |replica| replica.advance_log_start(start, epoch));
        // An error means that the leadership or the directory is gone, which is reported elsewhere.
        Ok(if moved.await.unwrap_or(false) { RoundOutcome::Progress } else { RoundOutcome::Idle })
    }

    /// The log start that retention calls for, as far as the pipes and views have read.
    async fn held_log_start(&self, round: &Round<'_>) -> Result<Option<Offset>, TaskError> {
        let node = &self.remote.node_context;
        let hold = node.retention_hold(round.replica.topic_partition());
        let mut limits = HoldLimits::of(&node.config());
        // Only without uploads do the held segments fill the disk.
        if hold.is_some() && round.view.policy.copy_disabled {
            let disk = Arc::clone(&node.env.disk);
            let measure = move |replica: &Partition| {
                Ok(replica.log_dir().and_then(|directory| disk.space(&directory).ok()))
            };
            limits = limits.on(self.block(round.replica, measure).await?);
        }

        let mut wait = None;
        let start = self.plan(round, |planner| {
            let retention_ms = planner.policy.retention_ms;
            let cutoff_ms = retention_ms.map(|ms| planner.now_ms.saturating_sub_unsigned(ms));
            planner.next_log_start_within(|expired| {
                let end = expired.last()?.end;
                let Some(hold) = &hold else { return Some(end) };
                let release = hold.release(expired, limits, cutoff_ms, planner.now_ms);
                wait = (release.kept_bytes > 0).then_some(Wait { end, bytes: release.kept_bytes });
                release.end
            })
        });
        node.retention_holds.set_wait(round.partition.id, Kept::Segments, wait);
        Ok(start.ok().flatten())
    }

    async fn delete(
        &self,
        round: &Round<'_>,
        epoch: LeaderEpoch,
    ) -> Result<RoundOutcome, TaskError> {
        let due = self.plan(round, |planner| {
            let started =
                planner.remote.iter().filter(|one| one.state == SegmentState::DeleteStarted);
            let settled = started.filter(|segment| self.deleter.is_settled(segment));
            let due = planner.obsolete_segments(epoch).chain(settled);
            due.take(ROUND_SEGMENTS_MAX).cloned().collect::<Vec<_>>()
        });
        let Some(due) = due.ok().filter(|due| !due.is_empty()) else {
            return Ok(RoundOutcome::Idle);
        };
        self.deleter.delete_later(&round.partition, due).await?;
        Ok(RoundOutcome::Progress)
    }

    async fn upload(
        &self,
        round: &Round<'_>,
        epoch: LeaderEpoch,
        memory: &mut TaskMemory,
    ) -> Result<RoundOutcome, TaskError> {
        let Ok(Some(base_offset)) = self.plan(round, |planner| planner.next_upload()) else {
            memory.has_upload_failed = false;
            return Ok(RoundOutcome::Idle);
        };
        if memory.has_upload_failed && !self.may_retry() {
            return Ok(RoundOutcome::Deferred);
        }
        let result =
            self.uploader.upload(round.replica, &round.partition, epoch, base_offset).await;
        memory.has_upload_failed = result.is_err();
        let failed =
            |error| TaskError::Upload { base_offset: base_offset.get(), source: Box::new(error) };
        result.map(|()| RoundOutcome::Progress).map_err(failed)
    }

    /// Whether a failed segment upload may be retried now. While the object store rejects writes,
    /// the whole broker makes only one attempt per backoff, instead of one per partition. The
    /// reason is that every attempt adds records to `__remote_log_metadata`.
    fn may_retry(&self) -> bool {
        let slot = FaultSlot::Store(StoreWork::Write);
        if self.remote.faults.last_occurrence_ms(slot).is_none() {
            return true;
        }
        let now = self.remote.node_context.env.clock.monotonic();
        let mut next_probe = self.next_probe.lock();
        let is_due = next_probe.is_none_or(|next| now >= next);
        if is_due {
            *next_probe = Some(now + self.remote.option(|it| it.retry_backoff_max) / 4);
        }
        is_due
    }

    /// Reports offsets that are neither on the local disk nor in remote storage (invariant T1 in
    /// `docs/design/tiered-storage.md`). Also clears a read fault whose segment no longer exists.
    async fn check_coverage(
        &self,
        round: &Round<'_>,
        memory: &mut TaskMemory,
    ) -> Result<(), TaskError> {
        let (remote, Round { partition, view, .. }) = (&self.remote, round);
        if let Some(key) = remote.unreadable_key(partition.id) {
            let is_needed = self.plan(round, |planner| {
                let kinds = [ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Manifest];
                let mut spans = planner.remote.spans(view.state.log_start, planner.replica.lineage);
                spans.any(|span| kinds.iter().any(|kind| span.segment.key(partition, *kind) == key))
            });
            if is_needed == Ok(false) {
                remote.clear_read_fault(partition.id, &key);
            }
        }
        let missing = || self.plan(round, |planner| planner.usage().first_missing).ok().flatten();
        let slot = FaultSlot::Partition(partition.id, PartitionWork::Coverage);
        // A follower learns of a new log start later than of the deletions.
        if view.state.leader_epoch.is_some() && missing().is_some() {
            remote.metadata.catch_up(partition.id).await?;
            if let Some(offset) = missing() {
                // The store may have segments whose metadata is lost.
                let now = remote.node_context.env.clock.monotonic();
                if memory.rebuilt_at.is_none_or(|at| now > at + REBUILD_INTERVAL) {
                    memory.rebuilt_at = Some(now);
                    remote.request_recovery(partition.id, RecoveryCause::MissingMetadata);
                }
                let name = round.replica.topic_partition();
                let message = format!(
                    "{name}: no local or remote segment has offset {offset}; the leader searches \
                     the store every 10 minutes, so wait that long before you give up records"
                );
                remote.faults.report(slot, FaultKind::ObjectMissing, message);
                return Ok(());
            }
        }
        memory.rebuilt_at = None;
        remote.faults.clear(slot);
        Ok(())
    }

    fn plan<T>(
        &self,
        round: &Round<'_>,
        decide: impl FnOnce(&Planner<'_>) -> T,
    ) -> Result<T, MetadataLoading> {
        round.view.plan(&self.remote.metadata, decide)
    }

    async fn block<T: Send + 'static>(
        &self,
        replica: &Arc<Partition>,
        work: impl FnOnce(&Partition) -> Result<T, PartitionError> + Send + 'static,
    ) -> Result<T, TaskError> {
        let _permit = self.blocking.enter(BLOCKING_CALLS_MAX).await;
        let replica = Arc::clone(replica);
        let done = self.remote.node_context.env.block("tiering", move || work(&replica)).await;
        Ok(done.ok_or(TaskError::Interrupted)??)
    }
}
