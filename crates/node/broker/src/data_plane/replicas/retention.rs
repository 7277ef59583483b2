//! Applies the limits that all replicas agree on, and the holds of pipes and views, to one replica's
//! log.

use crate::common::expiry::{Expiry, FOREVER, Limit};
use crate::common::node_context::NodeContext;
use crate::common::retention_holds::{HoldLimits, Kept, Wait};
use keld_log::{CompactOptions, Compaction, LogError, PartitionLog, Retention};
use keld_replication::{Partition, Role};
use keld_tiering::Extent;
use keld_types::{Offset, TopicIdPartition};

/// The result of [`ReplicaExpiry::take_segments`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Deletion {
    pub(crate) segments: usize,
    /// Whether this leader keeps more than its own clock and settings call for.
    pub(crate) is_held_back: bool,
}

#[derive(Debug)]
pub(crate) struct ReplicaExpiry<'a> {
    node_context: &'a NodeContext,
    expiry: Expiry,
    id: TopicIdPartition,
    is_leader: bool,
    /// The median of the brokers' clocks.
    median_ms: i64,
}

impl<'a> ReplicaExpiry<'a> {
    /// Takes the partition's lock.
    pub(crate) fn new(node_context: &'a NodeContext, partition: &Partition) -> Self {
        let is_leader = matches!(partition.role(), Role::Leader(_));
        Self {
            node_context,
            expiry: node_context.expiry(),
            id: partition.id(),
            is_leader,
            median_ms: node_context.stamp_ms(),
        }
    }

    /// Drops the expired segments that no pipe or view needs. Blocks.
    pub(crate) fn take_segments(
        &self,
        log: &mut PartitionLog,
        now_ms: i64,
    ) -> Result<Deletion, LogError> {
        let mut retention = self.retention(log, now_ms);
        // The tiering task applies retention to a tiered log, and notes its wait.
        if !log.config().tiered {
            let wait = self.apply_hold(log, &mut retention)?;
            self.node_context.retention_holds.set_wait(self.id, Kept::Segments, wait);
        }

        let is_held_back = self.is_leader && retention != log.own_retention(now_ms);
        Ok(Deletion { segments: log.take_segments(retention, now_ms)?, is_held_back })
    }

    /// Ends `retention` before the first segment that stays for a reader.
    fn apply_hold(
        &self,
        log: &mut PartitionLog,
        retention: &mut Retention,
    ) -> Result<Option<Wait>, LogError> {
        let hold =
            self.is_leader.then(|| self.node_context.retention_hold(log.partition())).flatten();
        let Some(mut hold) = hold.filter(|hold| hold.from < retention.end_max) else {
            return Ok(None);
        };
        hold.from = hold.from.max(log.log_start_offset());
        let expired = log.expired_segments(*retention)?.into_iter().map(|segment| Extent {
            end: segment.end,
            bytes: segment.bytes,
            max_timestamp_ms: segment.max_timestamp_ms,
            written_ms: segment.created_ms,
        });
        let expired: Vec<Extent> = expired.collect();
        let Some(end) = expired.last().map(|it| it.end).filter(|end| *end > hold.from) else {
            return Ok(None);
        };

        let space = self.node_context.env.disk.space(log.log_dir()).ok();
        let limits = HoldLimits::of(&self.node_context.config()).on(space);
        let release =
            hold.release(&expired, limits, retention.expired_before_ms, self.expiry.now_ms());
        if release.end.is_some_and(|end| end > hold.from) {
            let partition = log.partition();
            tracing::warn!(%partition, reader = ?hold.reader, "deleting unread records: the hold is at its limit");
        }
        retention.end_max = release.end.unwrap_or(Offset::ZERO);
        Ok((release.kept_bytes > 0).then_some(Wait { end, bytes: release.kept_bytes }))
    }

    /// The segments that this replica may delete. A follower deletes only below the log start offset,
    /// which it takes from its leader.
    fn retention(&self, log: &PartitionLog, now_ms: i64) -> Retention {
        if !self.is_leader || !self.expiry.allows(Limit::Deletion, self.id) {
            // A late clock must not keep the segments that the leader has deleted.
            let own = log.own_retention(now_ms.max(self.median_ms));
            return Retention { end_max: log.log_start_offset(), ..own };
        }

        let own = log.own_retention(now_ms);
        let config = log.config();
        let bytes = self.expiry.of_replicas(Limit::RetentionBytes, self.id, config.retention_bytes);
        let cutoff_ms = self.expiry.cutoff_ms(Limit::RetentionMs, self.id, config.retention_ms);
        Retention {
            bytes: own.bytes.and(u64::try_from(bytes).ok()),
            expired_before_ms: own.expired_before_ms.map(|own_ms| own_ms.min(cutoff_ms)),
            ..own
        }
    }

    pub(crate) fn expire_producers(&self, log: &mut PartitionLog) {
        let own_ms = log.config().producer_id_expiration_ms;
        let cutoff_ms = self.expiry.cutoff_ms(Limit::ProducersMs, self.id, own_ms);
        log.expire_producers(cutoff_ms.saturating_add(own_ms).max(0));
    }

    /// Keeps the records from compaction that another replica would keep.
    pub(super) fn limit_compaction(&self, log: &mut PartitionLog) {
        let own_ms = log.config().min_compaction_lag_ms;
        // A delete horizon is stored in its batch, so it must not come from an unknown limit.
        let has_horizon =
            self.tombstones_ms(log) < FOREVER || log.config().delete_retention_ms == FOREVER;
        let lag_ms = match has_horizon && self.expiry.allows(Limit::Compaction, self.id) {
            true => self.expiry.of_replicas(Limit::CompactionLagMs, self.id, own_ms),
            false => FOREVER,
        };
        log.protect_from_compaction(
            (lag_ms > 0).then(|| self.expiry.now_ms().saturating_sub(lag_ms)),
        );
    }

    /// Starts a compaction within the replicas' limits. `None` if the log is offline. Blocks.
    pub(super) fn start_compaction(
        &self,
        partition: &Partition,
        options: &CompactOptions,
    ) -> Option<Result<Option<Compaction>, LogError>> {
        partition.with_log(|log| {
            self.limit_compaction(log);
            let mut started = log.start_compaction(options)?;
            if let Some(compaction) = &mut started {
                compaction.keep_deletions_for(self.tombstones_ms(log));
                self.hold_tombstones(log, compaction);
            }
            Ok(started)
        })
    }

    fn hold_tombstones(&self, log: &PartitionLog, compaction: &mut Compaction) {
        let node = self.node_context;
        let Some(hold) = node.retention_hold(log.partition()) else { return };
        let space = node.env.disk.space(log.log_dir()).ok();
        let limits = HoldLimits::of(&node.config());
        compaction.keep_unread_tombstones(
            node.retention_holds.tombstones_from(self.id, &hold),
            limits.tombstones_overdue_until_ms(log.size_bytes(), space, self.expiry.now_ms()),
        );
    }

    /// The longest `delete.retention.ms` among the replicas.
    fn tombstones_ms(&self, log: &PartitionLog) -> i64 {
        self.expiry.of_replicas(Limit::TombstonesMs, self.id, log.config().delete_retention_ms)
    }
}
