//! Repairs a follower's damaged log from the leader: in place if the leader's batches fit, or else
//! by truncating the log and fetching the rest again (`docs/design/log.md`).

use super::{Key, Task, request};
use keld_log::PartitionLog;
use keld_replication::{FollowerPosition, Partition};
use keld_types::ErrorCode;
use keld_wire::messages::fetch_response::PartitionData;
use std::sync::Arc;
use std::time::Duration;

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
    /// keeps its log until the controller has removed it.
    pub(super) async fn truncate_damaged(&mut self) {
        let local = self.node_context.config().node_id;
        for key in std::mem::take(&mut self.refetches) {
            let Some(tracked) = self.tracked.get(&key) else { continue };
            let partition = Arc::clone(&tracked.partition);
            let asked = tracked.position;
            let image = self.node_context.image();
            let registration = image.partition(partition.id());
            if registration.is_none_or(|it| it.isr.contains(&local) || it.elr.contains(&local)) {
                continue;
            }

            let damaged = Arc::clone(&partition);
            let work = move || damaged.truncate_damage(&asked);
            let cut = self.node_context.env.block("truncate", work).await;
            self.after_truncation(&key, &partition, cut);
        }
    }
}
