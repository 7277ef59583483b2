//! Consumer positions: initial lookup, offset reset and auto-commit.

use super::{Consumer, OffsetReset};
use crate::admin::{GroupOffset, OffsetSpec, fetch_offsets};
use crate::error::ClientError;
use keld_env::Monotonic;
use keld_types::{LeaderEpoch, Offset, TopicPartition};
use std::collections::BTreeMap;

impl Consumer {
    pub(super) async fn commit_if_due(&mut self, now: Monotonic) {
        let is_due = now.saturating_sub(self.committed_at) >= self.config.auto_commit_interval;
        if self.group.is_some() && self.config.auto_commit && is_due {
            // This comes first, so that polls which are cancelled during the commit make progress.
            self.committed_at = now;
            let positions = self.positions(|_| true);
            self.commit_best_effort(&positions).await;
        }
    }

    /// Commits `offsets`. A failure is only logged, because at worst it causes records to be
    /// consumed again.
    pub(super) async fn commit_best_effort(&self, offsets: &BTreeMap<TopicPartition, GroupOffset>) {
        let Some(group) = self.group.as_ref().filter(|_| !offsets.is_empty()) else { return };
        if let Err(error) = group.commit(offsets, self.committer()).await {
            tracing::warn!(group = %group.id(), %error, "auto-commit failed");
        }
    }

    /// Finds the position of each assigned partition that has none, from a pending seek, the
    /// committed offset or `auto.offset.reset`.
    pub(super) async fn find_positions(&mut self) -> Result<(), ClientError> {
        let fresh: Vec<TopicPartition> = self
            .assigned
            .iter()
            .filter(|(_, assigned)| assigned.position.is_none() && assigned.reset.is_none())
            .map(|(partition, _)| partition.clone())
            .collect();
        if !fresh.is_empty() {
            let committed = match &self.group {
                Some(group) => {
                    let id = group.id().clone();
                    fetch_offsets(&self.admin, &id, Some(&fresh), true).await?
                }
                None => BTreeMap::new(),
            };
            for partition in fresh {
                match committed.get(&partition) {
                    Some(Ok(offset)) => {
                        let assigned = self.assigned_mut(&partition)?;
                        assigned.position = Some(offset.offset);
                        assigned.note_epoch(offset.leader_epoch);
                        // The leader then reports a truncation since the commit.
                        assigned.fetched_end = (offset.leader_epoch != LeaderEpoch::NONE)
                            .then_some((offset.offset, offset.leader_epoch));
                    }
                    Some(Err(error)) => {
                        let what = format!("the committed offset of {partition}");
                        return Err(ClientError::Api { what, error: error.clone() });
                    }
                    None => self.reset(&partition)?,
                }
            }
        }
        let wanted: BTreeMap<TopicPartition, OffsetSpec> = self
            .assigned
            .iter()
            .filter_map(|(partition, assigned)| {
                assigned.reset.map(|spec| (partition.clone(), spec))
            })
            .filter(|(partition, _)| !self.client.has_abandoned_partition(partition))
            .collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let found = self.admin.list_offsets(&wanted, self.config.isolation).await?;
        for (partition, spec) in wanted {
            match found.get(&partition) {
                Some(Ok(listed)) if listed.offset >= Offset::ZERO => {
                    let assigned = self.assigned_mut(&partition)?;
                    assigned.position = Some(listed.offset);
                    assigned.leader_epoch = Some(listed.leader_epoch);
                    assigned.reset = None;
                    assigned.is_unread_start = spec == OffsetSpec::Earliest;
                }
                // No record is at or after the timestamp, so continue at the end.
                Some(Ok(_)) if spec != OffsetSpec::Latest => {
                    self.assigned_mut(&partition)?.reset = Some(OffsetSpec::Latest);
                    self.schedule_retry();
                }
                Some(Err(error)) if !error.code.is_retriable() => {
                    let what = format!("looking up an offset of {partition}");
                    return Err(ClientError::Api { what, error: error.clone() });
                }
                Some(Ok(_) | Err(_)) | None => self.schedule_retry(),
            }
        }
        Ok(())
    }

    /// Resets the consumer's position in `partition` according to `auto.offset.reset`.
    pub(super) fn reset(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        let spec = match self.config.offset_reset {
            OffsetReset::Earliest => OffsetSpec::Earliest,
            OffsetReset::Latest => OffsetSpec::Latest,
            OffsetReset::None => {
                return Err(ClientError::NoOffset { partition: partition.clone() });
            }
        };
        let assigned = self.assigned_mut(partition)?;
        assigned.position = None;
        assigned.leader_epoch = None;
        assigned.buffer = None;
        assigned.fetched_end = None;
        assigned.reset = Some(spec);
        Ok(())
    }
}
