//! What happens by itself: states of deleted topics go, and those that stand still are written anew,
//! so that what stands before them in the log can be deleted.

use super::record;
use super::shard::ShareStateShard;
use super::state::Snapshot;
use crate::now::Now;
use crate::record::CoordinatorRecord;

/// Records of one step grow to this; what is left is done in the next. Well below the smallest
/// batch that a topic is likely to allow.
const RECORDS_LENGTH_MAX: usize = 256 * 1024;

impl ShareStateShard {
    /// Does what one deadline that has passed asks for. Returns whether one had.
    pub(super) fn sweep(&mut self, now: Now) -> bool {
        if !self.deleted_topics.is_empty() && self.deadlines.deletion <= now.monotonic {
            self.forget_deleted_topics();
            return true;
        }
        if !self.states.is_empty() && self.deadlines.cold <= now.monotonic {
            if self.repeat_cold_states(now) {
                self.deadlines.begin(&self.config, now);
            }
            return true;
        }
        false
    }

    /// As much as fits into a step; the next one sees that nothing is left.
    fn forget_deleted_topics(&mut self) {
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

    /// Returns whether that was all.
    fn repeat_cold_states(&mut self, now: Now) -> bool {
        let is_repeated = |it: &Snapshot| it.created_ms != it.written_ms;
        if self.states.values().all(|state| is_repeated(&state.now)) {
            // Nobody is in the way of anybody else.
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
