//! The stored state of one share partition, built from its records.

use super::delivery_state_ranges::Deliveries;
use super::partition_requests::ShareStateResult;
use keld_types::Offset;

/// A share partition's complete state, as stored in a snapshot record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Snapshot {
    /// The sequence number of this snapshot of the share partition's state. It is incremented for
    /// each new snapshot.
    pub(super) snapshot_epoch: i32,
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: i32,
    pub(super) start_offset: Offset,
    pub(super) delivery_complete_count: i32,
    pub(super) created_ms: i64,
    /// When the snapshot was written, in Unix milliseconds. It differs from `created_ms` if the
    /// snapshot only rewrites the state of an idle share partition.
    pub(super) written_ms: i64,
    pub(super) deliveries: Deliveries,
}

/// The changes to a share partition's state since its previous record, as stored in an update
/// record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Update {
    /// The epoch of the snapshot that this update applies to.
    pub(super) snapshot_epoch: i32,
    /// The partition's new leader epoch, or -1 to leave it unchanged.
    pub(super) leader_epoch: i32,
    /// The share partition's new start offset, or -1 to leave it unchanged.
    pub(super) start_offset: Offset,
    pub(super) delivery_complete_count: i32,
    pub(super) deliveries: Deliveries,
}

/// A share partition's latest snapshot with the later updates applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShareState {
    pub(super) now: Snapshot,
    /// The number of update records since the share partition's latest snapshot.
    pub(super) updates: i32,
    /// The offset in `__share_group_state` of the share partition's latest snapshot record. All
    /// older records of this share partition are redundant.
    pub(super) snapshot_at: Offset,
}

impl ShareState {
    pub(super) fn new(snapshot: Snapshot, offset: Offset) -> Self {
        Self { now: snapshot, updates: 0, snapshot_at: offset }
    }

    pub(super) fn apply(&mut self, update: &Update) {
        let now = &mut self.now;
        if update.leader_epoch >= 0 {
            now.leader_epoch = update.leader_epoch;
        }
        if update.start_offset != Offset::NONE {
            now.start_offset = update.start_offset;
        }
        now.delivery_complete_count = update.delivery_complete_count;
        now.deliveries.merge(&update.deliveries);
        now.deliveries.forget_before(now.start_offset);
        self.updates = self.updates.saturating_add(1);
    }

    pub(super) fn answer(&self) -> ShareStateResult {
        ShareStateResult {
            state_epoch: self.now.state_epoch,
            leader_epoch: self.now.leader_epoch,
            start_offset: self.now.start_offset,
            delivery_complete_count: self.now.delivery_complete_count,
            batches: self.now.deliveries.batches().collect(),
            ..ShareStateResult::done()
        }
    }
}
