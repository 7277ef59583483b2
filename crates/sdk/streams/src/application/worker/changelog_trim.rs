//! Deletes expired entries from changelog topics.
//!
//! Entries expire by stream time, which a broker does not know, so these topics have unlimited
//! retention. A task deletes the records before the first one that it may still need.

use super::{Phase, Worker};
use crate::application::topic_layout::CHANGELOG_EXTRA_MS;
use keld_client::{Admin, ClientError, OffsetSpec};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// The default interval of Kafka's retention check.
const TRIM_INTERVAL: Duration = Duration::from_secs(300);

impl Worker {
    /// Starts a trim in the background if one is due. Call only right after a commit.
    pub(super) fn trim_changelogs(&mut self) {
        let (layout, clock) = (&self.process.layout, &self.process.env.clock);
        if clock.monotonic() < self.trim_at {
            return;
        }

        let mut cutoffs = BTreeMap::new();
        for (id, work) in &mut self.tasks {
            let Phase::Running(task, _) = &mut work.phase else { continue };
            for store in
                work.logs.keys().filter(|store| layout.trimmed.contains(&layout.logs[store.0]))
            {
                let horizon = task.state_mut().store_mut(*store).horizon();
                let cutoff = horizon.min(clock.wall_ms()).saturating_sub(CHANGELOG_EXTRA_MS);
                if cutoff > 0 {
                    let index = PartitionIndex::new(id.partition);
                    let log = TopicPartition::new(layout.logs[store.0].clone(), index);
                    cutoffs.insert(log, OffsetSpec::Timestamp(cutoff));
                }
            }
        }
        if cutoffs.is_empty() {
            return;
        }

        self.trim_at = clock.monotonic() + TRIM_INTERVAL;
        let admin = Admin::new(self.client.clone());
        let task = async move {
            if let Err(error) = trim(admin, cutoffs).await {
                tracing::warn!(%error, "a changelog keeps its expired records; trimming it needs the ACL Delete");
            }
        };
        self.process.env.spawn.spawn("streams trim", Box::pin(task));
    }
}

async fn trim(
    admin: Admin,
    cutoffs: BTreeMap<TopicPartition, OffsetSpec>,
) -> Result<(), ClientError> {
    let mut starts = BTreeMap::new();
    for (log, listed) in admin.list_offsets(&cutoffs, IsolationLevel::ReadCommitted).await? {
        let what = format!("looking up an offset of {log}");
        let start = listed.map_err(|error| ClientError::Api { what, error })?.offset;
        if start > Offset::ZERO {
            starts.insert(log, start);
        }
    }

    for (log, deleted) in admin.delete_records(&starts).await? {
        let what = format!("deleting records of {log}");
        deleted.map_err(|error| ClientError::Api { what, error })?;
    }
    Ok(())
}
