//! Lists a replica's remote objects when that is due, and has lost segments uploaded again if the
//! leader still has their records.

use super::{ReplicaTasks, Round, RoundOutcome};
use crate::tiering::fault_status::{FaultSlot, PartitionWork};
use crate::tiering::object_audit::{broken_segments, report, stored_partition};
use crate::tiering::task_error::TaskError;

impl ReplicaTasks {
    pub(super) async fn list_objects(&self, round: &Round<'_>) -> Result<RoundOutcome, TaskError> {
        let remote = &self.remote;
        let id = round.partition.id;
        let state = &round.view.state;
        let is_leader = state.leader_epoch.is_some();
        let would_trim = || matches!(self.plan(round, |it| it.trim_below()), Ok(Some(_)));
        if !round.is_enabled
            || !remote.listings.is_due(id, state.log_start)
            || !(is_leader || would_trim())
        {
            return Ok(RoundOutcome::Idle);
        }

        if remote.store.is_wrong_store() {
            remote.store.verify().await?;
        }
        remote.listings.begin(id);
        let stored = stored_partition(remote, round.replica);
        if remote.store.is_wrong_store() {
            return Err(TaskError::Interrupted);
        }
        let broken = broken_segments(remote, &stored).await;
        let has_loss = remote.faults.kind(FaultSlot::Partition(id, PartitionWork::Audit)).is_some();
        if broken.is_err() && !has_loss {
            remote.listings.postpone(id);
        }
        let broken = broken?;

        // Once the metadata no longer names a segment, its local records count as not uploaded.
        let segments = || broken.iter().map(|it| &it.segment);
        let local =
            segments().filter(|it| it.start_offset.max(state.log_start) >= state.local_start);
        let local: Vec<_> = local.cloned().collect();
        if is_leader && !local.is_empty() {
            let partition = round.replica.topic_partition();
            tracing::warn!(
                %partition, segments = local.len(),
                "the store has lost segments that are still on disk; uploading them again"
            );
            self.deleter.delete(&round.partition, local).await?;
            return Ok(RoundOutcome::Progress);
        }

        report(remote, round.replica, broken.first());
        // This replica may have the last copy of those records, so it must not trim them.
        if segments().all(|it| it.end_offset < state.local_start) {
            remote.listings.finish(id, segments().next().map(|it| it.end_offset));
        }
        Ok(RoundOutcome::Idle)
    }
}
