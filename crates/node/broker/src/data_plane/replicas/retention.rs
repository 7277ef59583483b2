//! Applies the limits that all replicas agree on to one replica's log.

use crate::common::expiry::{Expiry, FOREVER, Limit};
use crate::common::node_context::NodeContext;
use keld_log::{CompactOptions, Compaction, LogError, PartitionLog, Retention};
use keld_replication::{Partition, Role};
use keld_types::TopicIdPartition;

#[derive(Debug)]
pub(crate) struct ReplicaExpiry {
    expiry: Expiry,
    id: TopicIdPartition,
    is_leader: bool,
    /// The median of the brokers' clocks.
    median_ms: i64,
}

impl ReplicaExpiry {
    /// Takes the partition's lock.
    pub(crate) fn new(node_context: &NodeContext, partition: &Partition) -> Self {
        let is_leader = matches!(partition.role(), Role::Leader(_));
        Self {
            expiry: node_context.expiry(),
            id: partition.id(),
            is_leader,
            median_ms: node_context.stamp_ms(),
        }
    }

    /// Whether this leader keeps more than its own clock and settings call for.
    pub(crate) fn is_held_back(&self, log: &PartitionLog, now_ms: i64) -> bool {
        self.is_leader && self.retention(log, now_ms) != log.own_retention(now_ms)
    }

    /// The segments that this replica may delete. A follower deletes only below the log start offset,
    /// which it takes from its leader.
    pub(crate) fn retention(&self, log: &PartitionLog, now_ms: i64) -> Retention {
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
            }
            Ok(started)
        })
    }

    /// The longest `delete.retention.ms` among the replicas.
    fn tombstones_ms(&self, log: &PartitionLog) -> i64 {
        self.expiry.of_replicas(Limit::TombstonesMs, self.id, log.config().delete_retention_ms)
    }
}
