//! Keeps the state directory of a standby cluster's process up to date
//! (`docs/design/failover.md#state`).

use super::instance_state::Process;
use super::restore::Restorer;
use super::topic_layout::TaskId;
use super::{ApplicationError, changelog_reader};
use crate::task_state::StoreId;
use keld_client::{Admin, Client, OffsetSpec};
use keld_transport::timer;
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause between two rounds. A start after a failover restores the changes of this time.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);

/// How often an unchanged snapshot is renewed, and expired entries are looked for.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(1);

struct Follower {
    process: Arc<Process>,
    client: Client,
    /// The offsets up to which the stores are on disk.
    copied: BTreeMap<TopicPartition, Offset>,
}

/// Copies all stores in rounds, until the process stops.
pub(super) async fn follow(process: Arc<Process>, client: Client) -> Result<(), ApplicationError> {
    let clock = Arc::clone(&process.env.clock);
    let mut renew_at = clock.monotonic() + RENEWAL_INTERVAL;
    let mut follower = Follower { process, client, copied: BTreeMap::new() };
    while !follower.process.is_stopping() {
        Box::pin(follower.copy_changes()).await?;
        if clock.monotonic() >= renew_at {
            renew_at = clock.monotonic() + RENEWAL_INTERVAL;
            Box::pin(follower.expire_entries()).await?;
            follower.copied.clear();
        }
        let next = clock.monotonic() + ROUND_INTERVAL;
        timer::until(&*clock, next, follower.process.call(0)).await.ok();
    }
    Ok(())
}

impl Follower {
    /// The tasks that have changelogs, each with them.
    fn tasks(&self) -> Vec<(TaskId, Vec<(StoreId, TopicPartition)>)> {
        let layout = &self.process.layout;
        let mut tasks = Vec::new();
        for (place, subtopology) in layout.subtopologies.iter().enumerate() {
            for partition in 0..subtopology.partitions {
                let index = PartitionIndex::new(partition);
                let stores = subtopology.part.stores.iter().filter(|it| !layout.is_table(**it));
                let log = |id: &StoreId| TopicPartition::new(layout.logs[id.0].clone(), index);
                let logs: Vec<_> = stores.map(|id| (*id, log(id))).collect();
                tasks.extend((!logs.is_empty()).then_some((TaskId { place, partition }, logs)));
            }
        }
        tasks
    }

    async fn copy_changes(&mut self) -> Result<(), ApplicationError> {
        let mut tasks = self.tasks();
        let count = tasks.len();
        if count > 0 {
            let layout = &self.process.layout;
            let names = layout.logs.iter().cloned().chain(layout.outside());
            let known = self.client.refresh_topics(names, false).await?;
            layout.check_growth(&known)?;
            // The link may not have created a changelog yet.
            let exists =
                |log: &TopicPartition| known.partition(&log.topic, log.partition).is_some();
            tasks.retain(|(_, logs)| logs.iter().all(|(_, log)| exists(log)));
        }

        let is_complete = tasks.len() == count;
        let logs: Vec<_> = tasks.iter().flat_map(|it| &it.1).map(|it| it.1.clone()).collect();
        let isolation = IsolationLevel::ReadCommitted;
        let mut all = changelog_reader::ends(&self.client, logs.into_iter(), isolation).await?;
        for (task, logs) in tasks {
            let ends: BTreeMap<_, _> =
                logs.iter().filter_map(|it| all.remove_entry(&it.1)).collect();
            if self.process.is_stopping() {
                return Ok(());
            }
            if ends.iter().any(|(log, end)| self.copied.get(log).unwrap_or(&Offset::ZERO) != end) {
                let (process, client) = (Arc::clone(&self.process), self.client.clone());
                Restorer::begin(process, client, task).await?.copy_to_disk(ends.clone()).await?;
                self.copied.extend(ends);
            }
        }
        self.process.has_copied_state.fetch_or(is_complete, Ordering::Relaxed);
        Ok(())
    }

    /// No changelog record says that an entry has expired, but the source trims the records of such
    /// entries. Only the changelogs in `copied` are known to exist.
    async fn expire_entries(&self) -> Result<(), ApplicationError> {
        let Some(state_db) = &self.process.state_db else { return Ok(()) };
        let wanted = self.copied.keys().map(|log| (log.clone(), OffsetSpec::Earliest)).collect();
        let admin = Admin::new(self.client.clone());
        let starts = admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await?;

        for (task, logs) in self.tasks() {
            for (store, log) in logs {
                let kind = self.process.layout.plan.stores[store.0].shape.kind;
                if kind.retention().is_some()
                    && let Some(Ok(start)) = starts.get(&log)
                {
                    state_db
                        .keyspace(&self.process.keyspace_name(store, task), kind)
                        .and_then(|keyspace| keyspace.expire_trimmed(start.offset.get()))
                        .map_err(|error| ApplicationError::Directory(error.to_string()))?;
                }
            }
        }
        Ok(())
    }
}
