//! The fetch state of one mirror partition that this broker leads: target, backoff and progress.

use keld_env::Monotonic;
use keld_links::{Confirmation, PartitionReport, Progress, SourceLeader};
use keld_replication::{MirrorPosition, Partition};
use keld_types::{LeaderEpoch, Offset, TopicPartition};
use std::sync::Arc;
use std::time::Duration;

/// The backoff after a partition's first failure. It doubles with each further failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The problem of a mirror that has batches in this cluster's own epochs.
const WRITTEN_HERE: &str = "clients wrote to it while an Apache Kafka broker led it; fail it over to \
                            keep those records, then fail it back to discard them";

/// Where a mirror partition fetches from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FetchTarget {
    pub(super) leader: SourceLeader,
    /// `keld.mirror.epoch`: every batch from the source has a lower epoch.
    pub(super) epoch_min: LeaderEpoch,
}

/// One partition of a fetch request to the source.
#[derive(Clone, Debug)]
pub(super) struct PartitionFetch {
    pub(super) partition: Arc<Partition>,
    pub(super) leader: SourceLeader,
    pub(super) position: MirrorPosition,
    /// The log must be compared with this leader's before anything is appended or truncated.
    pub(super) needs_history_check: bool,
}

impl PartitionFetch {
    /// The partition under its name at the source.
    pub(super) fn at_source(&self) -> TopicPartition {
        TopicPartition::new(self.leader.topic.clone(), self.leader.partition)
    }
}

/// A mirror partition in one leadership of this broker.
#[derive(Debug)]
pub(super) struct Followed {
    pub(super) partition: Arc<Partition>,
    /// The epoch in which this broker leads. In another epoch the log may have changed.
    own_epoch: LeaderEpoch,
    /// The error says why the partition cannot be fetched.
    target: Result<FetchTarget, String>,
    is_history_checked: bool,
    progress: Progress,
    bytes: u64,
    /// Why the last fetch failed; empty if it succeeded.
    failure: String,
    /// Why the last confirmation failed; empty if it succeeded.
    unconfirmed: String,
    /// The last loss of records, by truncation or by retention at the source.
    loss: String,
    retry_at: Monotonic,
    failures: u32,
}

impl Followed {
    pub(super) fn new(partition: Arc<Partition>, now: Monotonic) -> Self {
        Self {
            own_epoch: partition.leader_and_epoch().1,
            partition,
            target: Err(String::new()),
            is_history_checked: false,
            progress: Progress::new(now),
            bytes: 0,
            failure: String::new(),
            unconfirmed: String::new(),
            loss: String::new(),
            retry_at: now,
            failures: 0,
        }
    }

    /// Whether this state belongs to `partition` in its current leader epoch.
    pub(super) fn is_of(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition) && partition.leader_and_epoch().1 == self.own_epoch
    }

    pub(super) fn leader(&self) -> Option<&SourceLeader> {
        self.target.as_ref().ok().map(|target| &target.leader)
    }

    /// Returns whether the target changed. A new target ends the backoff.
    pub(super) fn set_target(
        &mut self,
        target: Result<FetchTarget, String>,
        now: Monotonic,
    ) -> bool {
        if self.target == target {
            return false;
        }
        self.target = target;
        self.retry_at = now;
        self.failure.clear();
        self.disconnected();
        true
    }

    /// The next fetch, or the time at which to ask again.
    pub(super) fn next_fetch(
        &mut self,
        link: &str,
        now: Monotonic,
    ) -> Result<PartitionFetch, Monotonic> {
        let (Ok(target), Some(position)) = (&self.target, self.partition.mirror_position()) else {
            return Err(now + BACKOFF_MAX);
        };
        if position.last_fetched_epoch >= Some(target.epoch_min) {
            if self.failure != WRITTEN_HERE {
                let partition = self.partition.topic_partition();
                tracing::warn!(link, %partition, "{WRITTEN_HERE}");
                WRITTEN_HERE.clone_into(&mut self.failure);
            }
            self.progress.interrupted();
            return Err(now + BACKOFF_MAX);
        }
        if self.retry_at > now {
            return Err(self.retry_at);
        }
        Ok(PartitionFetch {
            partition: Arc::clone(&self.partition),
            leader: target.leader.clone(),
            position,
            needs_history_check: !self.is_history_checked,
        })
    }

    /// Records that the log has the same history as that of `leader`.
    pub(super) fn history_checked(&mut self, leader: &SourceLeader) {
        self.is_history_checked |= self.leader() == Some(leader);
    }

    /// Records a successful fetch from `leader`. `high_watermark` is `None` if an incremental
    /// response omitted the partition; the result is false if no earlier response named it either.
    pub(super) fn fetched(
        &mut self,
        leader: &SourceLeader,
        high_watermark: Option<Offset>,
        bytes: usize,
        now: Monotonic,
    ) -> bool {
        let Some(high_watermark) = high_watermark.or(self.progress.fetched_end()) else {
            return false;
        };
        self.bytes += u64::try_from(bytes).unwrap_or(0);
        if self.leader() == Some(leader) && self.is_history_checked {
            self.progress.fetched(now, leader.epoch, high_watermark);
            self.failures = 0;
            self.failure.clear();
        }
        true
    }

    /// Records a failed fetch and backs off. Returns whether `reason` is new.
    pub(super) fn failed(&mut self, reason: &str, now: Monotonic) -> bool {
        let factor = 1_u32.checked_shl(self.failures).unwrap_or(u32::MAX);
        self.retry_at = now + BACKOFF_FIRST.saturating_mul(factor).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        self.disconnected();
        std::mem::replace(&mut self.failure, reason.to_owned()) != reason
    }

    /// Demands a new history check. The broker that answers next may have been restored from a
    /// backup, and lead in the same epoch with other records.
    pub(super) fn disconnected(&mut self) {
        self.is_history_checked = false;
        self.progress.interrupted();
    }

    /// Records that the log is about to be truncated or restarted.
    pub(super) fn diverged(&mut self) {
        self.progress.interrupted();
    }

    /// Records a loss that the operator should know about. Fetching continues.
    pub(super) fn lost(&mut self, loss: String) {
        self.loss = loss;
    }

    /// Records an attempt to confirm the end offset of `leader`.
    pub(super) fn confirmed(
        &mut self,
        leader: &SourceLeader,
        result: Result<Confirmation, String>,
    ) {
        if self.leader() != Some(leader) {
            return;
        }
        self.note_high_watermark();
        self.progress.confirmed(result.as_ref().ok().copied());
        self.unconfirmed = result.err().unwrap_or_default();
    }

    /// Only records that are committed here count as mirrored: the rest is lost with this broker.
    fn note_high_watermark(&mut self) -> Option<Offset> {
        let high_watermark = self.partition.offsets()?.high_watermark;
        if self.partition.leader_and_epoch().1 == self.own_epoch {
            self.progress.committed(high_watermark);
        }
        Some(high_watermark)
    }

    /// How long ago the source last answered a fetch.
    pub(super) fn silence(&self, now: Monotonic) -> Duration {
        self.progress.silence(now)
    }

    pub(super) fn report(&mut self, now: Monotonic) -> PartitionReport {
        let end = self.note_high_watermark();
        let offsets = self.partition.offsets();
        let name = self.partition.topic_partition();
        let mut causes =
            self.target.as_ref().err().into_iter().chain([&self.failure, &self.unconfirmed]);
        let cause = causes.find(|cause| !cause.is_empty());
        let problems = cause.into_iter().chain([&self.loss]).filter(|text| !text.is_empty());
        PartitionReport {
            topic: name.topic.to_string(),
            index: name.partition.get(),
            source_end: self.progress.source_end().map(Offset::get),
            end: end.map(Offset::get),
            lag: self.progress.lag(now),
            confirmation_age: self.progress.confirmation_age(now),
            open_transaction: offsets
                .filter(|offsets| offsets.last_stable < offsets.high_watermark)
                .map(|offsets| offsets.last_stable.get()),
            bytes: i64::try_from(self.bytes).unwrap_or(i64::MAX),
            problem: problems.map(String::as_str).collect::<Vec<_>>().join("; "),
        }
    }
}
