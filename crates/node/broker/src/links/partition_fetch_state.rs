//! The fetch state of one mirror partition that this broker leads: target, backoff and progress.

use keld_env::Monotonic;
use keld_links::{Confirmation, MIRRORED_PIPE_POSITIONS, PartitionReport, Progress, SourceLeader};
use keld_replication::{MirrorPosition, Partition};
use keld_types::{LeaderEpoch, Offset, TopicPartition};
use std::sync::Arc;
use std::time::Duration;

/// The backoff after a mirror partition's first failed fetch. It doubles with each further failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The message reported for a mirror partition that contains batches written by this cluster's
/// clients rather than fetched from the source cluster.
const WRITTEN_HERE: &str = "clients wrote to it while an Apache Kafka broker led it; fail it over to \
                            keep those records, then fail it back to discard them";

/// The leader in the source cluster from which a mirror partition fetches, and the upper bound on
/// its leader epochs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FetchTarget {
    pub(super) leader: SourceLeader,
    /// The lowest leader epoch that this cluster uses for the mirror topic (`keld.mirror.epoch`).
    /// Every batch fetched from the source cluster has a lower epoch.
    pub(super) epoch_min: LeaderEpoch,
}

/// One mirror partition's part of a fetch request to a cluster link's source cluster.
#[derive(Clone, Debug)]
pub(super) struct PartitionFetch {
    pub(super) partition: Arc<Partition>,
    pub(super) leader: SourceLeader,
    pub(super) position: MirrorPosition,
    /// Whether the mirror's log must be compared with the source leader's log before anything is
    /// appended or truncated.
    pub(super) needs_history_check: bool,
    /// Whether the source has accepted this log's position since this broker leads it.
    pub(super) is_verified: bool,
    /// Whether this leader began the mirror's log, and has not caught up yet.
    pub(super) is_first_copy: bool,
    /// The time since the mirror was last complete, or since its first copy began.
    pub(super) behind_for: Option<Duration>,
}

impl PartitionFetch {
    /// The topic and partition as named in the source cluster.
    pub(super) fn at_source(&self) -> TopicPartition {
        TopicPartition::new(self.leader.topic.clone(), self.leader.partition)
    }
}

/// The fetch state of one mirror partition, valid for one leader epoch in which this broker leads
/// it.
#[derive(Debug)]
pub(super) struct PartitionFetchState {
    pub(super) partition: Arc<Partition>,
    /// The leader epoch in which this broker leads the mirror partition. In another epoch the log
    /// may have changed.
    own_epoch: LeaderEpoch,
    /// The source cluster's leader to fetch from, or the reason why the mirror partition cannot be
    /// fetched.
    target: Result<FetchTarget, String>,
    is_history_checked: bool,
    is_verified: bool,
    progress: Progress,
    bytes: u64,
    /// The reason why the mirror partition's last fetch from the source cluster failed. Empty if it
    /// succeeded.
    failure: String,
    /// Why the last attempt to confirm the source cluster's end offset failed; empty if it
    /// succeeded.
    unconfirmed: String,
    /// A description of the mirror's last truncation; empty if there was none.
    truncation: String,
    /// When this leader found the log new. `None` if it had held records.
    began_new: Option<Monotonic>,
    retry_at: Monotonic,
    failures: u32,
}

impl PartitionFetchState {
    pub(super) fn new(partition: Arc<Partition>, now: Monotonic) -> Self {
        Self {
            own_epoch: partition.leader_and_epoch().1,
            began_new: partition.offsets().filter(|it| it.log_end == Offset::ZERO).map(|_| now),
            partition,
            target: Err(String::new()),
            is_history_checked: false,
            is_verified: false,
            progress: Progress::new(now),
            bytes: 0,
            failure: String::new(),
            unconfirmed: String::new(),
            truncation: String::new(),
            retry_at: now,
            failures: 0,
        }
    }

    /// Whether this fetch state belongs to the mirror `partition` in its current leader epoch.
    pub(super) fn is_of(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition) && partition.leader_and_epoch().1 == self.own_epoch
    }

    pub(super) fn leader(&self) -> Option<&SourceLeader> {
        self.target.as_ref().ok().map(|target| &target.leader)
    }

    /// Sets the source leader that the mirror partition fetches from, and returns whether it
    /// changed. A change ends any backoff.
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

    /// The parameters of the mirror partition's next fetch or, if it cannot be fetched now, the
    /// time at which to call again.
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
        let lag = self.progress.lag(now);
        Ok(PartitionFetch {
            partition: Arc::clone(&self.partition),
            leader: target.leader.clone(),
            position,
            needs_history_check: !self.is_history_checked,
            is_verified: self.is_verified,
            is_first_copy: self.began_new.is_some() && lag.is_none(),
            behind_for: lag.or(self.began_new.map(|began| now.saturating_sub(began))),
        })
    }

    /// Records that the mirror's log was checked against the log of the source cluster's `leader`
    /// and does not conflict with it.
    pub(super) fn history_checked(&mut self, leader: &SourceLeader) {
        self.is_history_checked |= self.leader() == Some(leader);
    }

    /// Records a successful fetch from the source cluster's `leader`. `high_watermark` is `None` if
    /// an incremental fetch response omitted the partition. Returns `false` if no earlier response
    /// supplied a high watermark either.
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
            self.is_verified = true;
            self.failures = 0;
            self.failure.clear();
        }
        true
    }

    /// Records a failed fetch of the mirror partition and delays the next one. Returns whether
    /// `reason` differs from the previous failure's.
    pub(super) fn failed(&mut self, reason: &str, now: Monotonic) -> bool {
        let factor = 1_u32.checked_shl(self.failures).unwrap_or(u32::MAX);
        self.retry_at = now + BACKOFF_FIRST.saturating_mul(factor).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        self.disconnected();
        std::mem::replace(&mut self.failure, reason.to_owned()) != reason
    }

    /// Requires the mirror's log to be compared with the source cluster's again before the next
    /// fetch. The source broker that answers next may have been restored from a backup, and lead in
    /// the same epoch with other records.
    pub(super) fn disconnected(&mut self) {
        self.is_history_checked = false;
        self.progress.interrupted();
    }

    /// Records that the mirror partition's log is about to be truncated or restarted at another
    /// offset, which interrupts its mirroring progress.
    pub(super) fn diverged(&mut self) {
        self.progress.interrupted();
    }

    /// Stores a description of a truncation, for the link's status report.
    pub(super) fn truncated(&mut self, description: String) {
        self.truncation = description;
    }

    /// Records the result of asking the source cluster's `leader` to confirm the partition's end
    /// offset.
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

    /// Updates the mirroring progress from the local high watermark, and returns that offset. Only
    /// committed records count as mirrored, because the others are lost if this broker fails.
    fn note_high_watermark(&mut self) -> Option<Offset> {
        let high_watermark = self.partition.offsets()?.high_watermark;
        if self.partition.leader_and_epoch().1 == self.own_epoch {
            self.progress.committed(high_watermark);
        }
        Some(high_watermark)
    }

    /// The time since the source cluster last answered a fetch for this mirror partition.
    pub(super) fn silence(&self, now: Monotonic) -> Duration {
        self.progress.silence(now)
    }

    pub(super) fn report(&mut self, now: Monotonic) -> PartitionReport {
        let end = self.note_high_watermark();
        let name = self.partition.topic_partition();
        // Only the import of the pipes' positions must also wait until the cut has passed them.
        let stable = match name.topic.as_str() {
            MIRRORED_PIPE_POSITIONS => self.partition.offsets().map(|it| it.last_stable),
            _ => self.partition.with_log(|log| log.first_unstable_offset()).flatten(),
        };
        let mut causes =
            self.target.as_ref().err().into_iter().chain([&self.failure, &self.unconfirmed]);
        let cause = causes.find(|cause| !cause.is_empty());
        let problems = cause.into_iter().chain([&self.truncation]).filter(|text| !text.is_empty());
        PartitionReport {
            topic: name.topic.to_string(),
            index: name.partition.get(),
            source_end: self.progress.source_end().map(Offset::get),
            end: end.map(Offset::get),
            lag: self.progress.lag(now),
            confirmation_age: self.progress.confirmation_age(now),
            open_transaction: stable.filter(|it| Some(*it) < end).map(Offset::get),
            bytes: i64::try_from(self.bytes).unwrap_or(i64::MAX),
            problem: problems.map(String::as_str).collect::<Vec<_>>().join("; "),
        }
    }
}
