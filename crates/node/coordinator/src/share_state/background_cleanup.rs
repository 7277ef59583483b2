//! Background cleanup in the share coordinator. It removes the state of deleted topics. It also
//! writes fresh snapshots of idle share partitions, so that their older log records can be deleted.

use super::record;
use super::shard::ShareStateShard;
use super::state::Snapshot;
use crate::current_time::Now;
use crate::record::CoordinatorRecord;

/// Maximum bytes of records that a background task appends at once, well below any likely batch
/// size limit. The task continues with the rest in its next run.
const RECORDS_LENGTH_MAX: usize = 256 * 1024;

impl ShareStateShard {
    /// Runs one due background task: removing the state of deleted topics, or snapshotting idle
    /// share partitions. Returns whether any task was due.
    pub(super) fn sweep(&mut self, now: Now) -> bool {
        if !self.deleted_topics.is_empty() && self.deadlines.deletion <= now.monotonic {
            self.remove_deleted_topics();
            return true;
        }
        if !self.states.is_empty() && self.deadlines.cold <= now.monotonic {
            if self.snapshot_cold_states(now) {
                self.deadlines.begin(&self.config, now);
            }
            return true;
        }
        false
    }

    /// Writes tombstones for the share partitions of deleted topics, as many as fit in one append.
    /// The list of deleted topics is cleared when a later call finds no such partitions left.
    fn remove_deleted_topics(&mut self) {
        let deleted = &self.deleted_topics;
        let gone = self.states.keys().filter(|of| deleted.contains(&of.partition.topic_id));
        let mut length = 0;
        let records = gone.map(record::tombstone).take_while(|record| {
            length += record.length();
            length <= RECORDS_LENGTH_MAX
        });
        let records: Vec<CoordinatorRecord> = records.collect();
        if records.is_empty() {
            self.deleted_topics.clear();
        }
        self.writing.records.extend(records);
    }

    /// Writes new snapshots of idle share partitions, so that their older records can be deleted.
    /// Returns `false` if more remain than fit in one append.
    fn snapshot_cold_states(&mut self, now: Now) -> bool {
        let is_repeated = |it: &Snapshot| it.created_ms != it.written_ms;
        if self.states.values().all(|state| is_repeated(&state.now)) {
            // All share partitions are idle, so new snapshots would free no log space.
            return true;
        }
        let interval = i64::try_from(self.config.cold_snapshot_interval.as_millis());
        let interval_ms = interval.unwrap_or(i64::MAX);
        let mut length = 0;
        for (of, state) in &self.states {
            if now.wall_ms.saturating_sub(state.now.written_ms) < interval_ms {
                continue;
            }
            if length > RECORDS_LENGTH_MAX {
                return false;
            }
            let snapshot = Snapshot {
                snapshot_epoch: state.now.snapshot_epoch.saturating_add(1),
                written_ms: now.wall_ms,
                ..state.now.clone()
            };
            let record = record::snapshot(of, &snapshot);
            length += record.length();
            self.writing.records.push(record);
        }
        true
    }
}
