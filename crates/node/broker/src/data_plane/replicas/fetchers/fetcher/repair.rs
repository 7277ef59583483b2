//! Repairs a follower's damaged log from the leader: in place if the leader's batches fit, or by
//! truncating the log and fetching the rest again (`docs/design/log.md`). The latter is for a lost
//! end, and for damage that `peer_repair` cannot repair either.

use super::{Key, Task, request};
use crate::data_plane::replicas::peer_damage;
use keld_log::PartitionLog;
use keld_replication::{FollowerPosition, Partition};
use keld_types::{BrokerId, ErrorCode};
use keld_wire::messages::fetch_response::PartitionData;
use std::sync::Arc;
use std::time::Duration;

/// The backoff after a query for other brokers' damaged replicas that found no intact one.
const DAMAGE_QUERY_INTERVAL: Duration = Duration::from_secs(5);

impl Task {
    /// Applies the leader's response for a damaged range.
    pub(super) async fn repair(
        &mut self,
        key: &Key,
        partition: Arc<Partition>,
        asked: FollowerPosition,
        data: PartitionData,
    ) {
        if data.error_code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE {
            // The truncated log then continues from remote storage.
            partition.with_log(PartitionLog::refuse_patch);
            self.delay(key);
            return;
        }

        let fetched = request::fetched(data);
        let damaged = Arc::clone(&partition);
        let work = move || damaged.repair_fetched(&asked, &fetched);
        match self.node_context.env.block("repair", work).await {
            Some(Ok(true)) => self.refresh(key, Duration::ZERO),
            Some(Ok(false)) | None => self.delay(key),
            Some(Err(error)) => self.refused(key, &partition, &error),
        }
    }

    /// Truncates the logs that cannot be repaired in place. A replica that can still be elected
    /// keeps its log until the controller has removed it. So does one whose intact records may be
    /// the last copy.
    pub(super) async fn truncate_damaged(&mut self) {
        let local = self.node_context.config().node_id;
        let may_query = self.now() >= self.next_damage_query;
        for key in std::mem::take(&mut self.refetches) {
            let Some(tracked) = self.tracked.get(&key) else { continue };
            let partition = Arc::clone(&tracked.partition);
            let asked = tracked.position;
            let image = self.node_context.image();
            let registration = image.partition(partition.id());
            let outside =
                registration.filter(|it| !it.isr.contains(&local) && !it.elr.contains(&local));
            let outside = outside.map(|it| (it.isr.clone(), it.last_known_elr.contains(&local)));
            let Some((isr, is_candidate)) = outside else { continue };
            drop(image);
            // An election would take a candidate's shorter log for a complete one.
            let is_refused = partition.is_patch_refused();
            let is_safe = match partition.refetch_drops_intact_records() {
                true => is_refused && may_query && self.is_any_intact(&partition, &isr).await,
                false => is_refused || !is_candidate,
            };
            if !is_safe {
                continue;
            }

            let damaged = Arc::clone(&partition);
            let work = move || damaged.truncate_damage(&asked);
            let cut = self.node_context.env.block("truncate", work).await;
            self.after_truncation(&key, &partition, cut);
        }
    }

    /// Whether one of `brokers` reports no damage to its replica of `partition`.
    async fn is_any_intact(&mut self, partition: &Partition, brokers: &[BrokerId]) -> bool {
        for broker in brokers {
            if peer_damage::is_intact(&self.node_context, partition, *broker).await {
                return true;
            }
        }

        tracing::warn!(
            partition = %partition.topic_partition(),
            "keeping the damaged log, because no in-sync replica is known to be intact"
        );
        self.next_damage_query = self.now() + DAMAGE_QUERY_INTERVAL;
        false
    }
}
