//! Truncates a follower's log when it diverges from the leader's, or lies outside its offset range.

use super::{Key, Task, request};
use keld_log::EpochEndOffset;
use keld_replication::{FollowerPosition, Partition, PartitionError, Truncated};
use keld_transport::Peer;
use keld_types::{LeaderEpoch, Offset};
use keld_wire::messages::fetch_response::PartitionData;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Task {
    pub(super) async fn truncate(
        &mut self,
        key: &Key,
        partition: Arc<Partition>,
        asked: FollowerPosition,
        data: &PartitionData,
    ) {
        let diverging = EpochEndOffset {
            leader_epoch: LeaderEpoch::new(data.diverging_epoch.epoch),
            end_offset: Offset::new(data.diverging_epoch.end_offset),
        };
        tracing::info!(
            partition = %partition.topic_partition(),
            fetch_offset = %asked.fetch_offset,
            diverging_epoch = data.diverging_epoch.epoch,
            diverging_end_offset = data.diverging_epoch.end_offset,
            "the leader's log diverges"
        );
        let held = Arc::clone(&partition);
        let work = move || held.truncate_diverging(&asked, diverging);
        let cut = self.node_context.env.block("truncate", work).await;
        self.after_truncation(key, &partition, cut);
    }

    /// Handles `OFFSET_OUT_OF_RANGE` in a replica fetch by moving the follower's log back into the
    /// offset range of the leader's log.
    pub(super) async fn reset(
        &mut self,
        key: &Key,
        peer: &Peer,
        partition: Arc<Partition>,
        asked: FollowerPosition,
    ) {
        let name = partition.topic_partition();
        let replica = self.node_context.config().node_id;
        let mut ends = [Offset::ZERO; 2];
        for (end, timestamp) in ends.iter_mut().zip([request::EARLIEST, request::LATEST]) {
            let request = request::list_offsets(replica, name, asked.leader_epoch, timestamp);
            let answer = peer.call(request, self.answer_timeout()).await;
            let found = answer.map_err(|error| error.to_string()).and_then(|response| {
                request::listed_offset(&response).map_err(|code| format!("{code:?}"))
            });
            match found {
                Ok(offset) => *end = offset,
                Err(error) => {
                    tracing::info!(partition = %name, %error, "cannot list the leader's offsets");
                    self.delay(key);
                    return;
                }
            }
        }
        let [leader_start, leader_end] = ends;
        tracing::warn!(
            partition = %name,
            fetch_offset = %asked.fetch_offset,
            %leader_start,
            %leader_end,
            "fetch offset is out of range on the leader"
        );
        let held = Arc::clone(&partition);
        let work = move || held.reset_to_leader(&asked, leader_start, leader_end);
        let cut = self.node_context.env.block("truncate", work).await;
        let is_as_before = matches!(&cut, Some(Ok(Some(cut))) if cut.log_end == asked.fetch_offset);
        self.after_truncation(key, &partition, cut);
        if is_as_before {
            // An immediate retry would be out of range again.
            self.delay(key);
        }
    }

    /// Empties the follower of a mirror whose leader starts where the follower ends.
    pub(super) async fn restart(
        &mut self,
        key: &Key,
        partition: &Arc<Partition>,
        asked: FollowerPosition,
    ) {
        let held = Arc::clone(partition);
        let work = move || held.reset_to_leader(&asked, asked.fetch_offset, asked.fetch_offset);
        let cut = self.node_context.env.block("truncate", work).await;
        self.after_truncation(key, partition, cut);
    }

    pub(super) fn after_truncation(
        &mut self,
        key: &Key,
        partition: &Partition,
        cut: Option<Result<Option<Truncated>, PartitionError>>,
    ) {
        match cut {
            Some(Ok(cut)) => {
                if cut.is_some_and(|cut| cut.is_below_high_watermark) {
                    self.shared.unclean_truncations.fetch_add(1, Ordering::Relaxed);
                }
                self.refresh(key, Duration::ZERO);
            }
            Some(Err(error)) => self.refused(key, partition, &error),
            None => self.delay(key),
        }
    }
}
