//! Drops the sequence numbers that a producer used under an earlier name of the topic
//! (`docs/design/rename.md`). Its first batches for the new name would otherwise pass for retries.

use super::PartitionLog;
use crate::config::SequenceScope;
use keld_record::{BatchHeader, Validated};
use keld_types::LeaderEpoch;

impl PartitionLog {
    /// Forgets each producer of `batches` that last wrote before the topic got its name.
    pub(super) fn forget_renamed_producers(
        &mut self,
        batches: &[Validated],
        leader_epoch: LeaderEpoch,
    ) {
        for Validated { header, .. } in batches {
            if self.has_state_of_earlier_name(header, leader_epoch.get()) {
                self.producers.forget(header.producer_id);
            }
        }
    }

    fn has_state_of_earlier_name(&self, header: &BatchHeader, leader_epoch: i32) -> bool {
        // Another producer epoch is fenced or starts again anyway.
        let entry = self.producers.get(header.producer_id).filter(|entry| {
            entry.producer_epoch == header.producer_epoch
                && entry.current_txn_first_offset.is_none()
        });
        let Some(last) = entry.and_then(|entry| entry.window.last()) else { return false };

        let Some(written_in) = self.epoch_for_offset(last.last_offset).map(LeaderEpoch::get) else {
            // The epoch was deleted with the batch. A retry is no newer than the batch it repeats.
            return header.base_sequence == 0 && header.max_timestamp > last.timestamp;
        };
        let SequenceScope { rename_step, epochs_per_cluster } = self.config.append.sequence_scope;
        leader_epoch.saturating_sub(written_in) >= rename_step
            && leader_epoch / epochs_per_cluster == written_in / epochs_per_cluster
    }
}
