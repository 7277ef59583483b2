//! Restores a task's stores to their last committed state.
//!
//! A restore starts from the local snapshot, if there is one for the same topic, and replays the
//! changelog from there. A standby task does the same and keeps following until it is promoted.
//!
//! State that exceeds the memory budget is written to disk while reading continues.

use super::instance_state::{PendingSave, Process, RestorePermit};
use super::topic_layout::TaskId;
use super::{ApplicationError, Event, changelog_reader};
use crate::store::{AfterSave, Snapshot, StateDb, Store};
use crate::task::Task;
use crate::task_state::{Failure, StoreId};
use crate::topology_graph::Topic;
use keld_client::{Admin, Client, ClientError, Consumer, ConsumerRecord, TopicMetadata};
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The poll timeout of the restore consumer.
const POLL: Duration = Duration::from_millis(100);

/// How often a restore checks that its topics still exist. The consumer would wait for a deleted
/// one without a limit.
const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The topic ID of a changelog whose ID the cluster has not reported.
const NO_TOPIC_ID: [u8; 16] = [0; 16];

/// The maximum age, in milliseconds, of a local state snapshot from which a restore may continue.
/// An older one could miss deletions, because compaction removes changelog tombstones after one
/// day.
const SNAPSHOT_AGE_MAX_MS: i64 = 12 * 60 * 60 * 1000;

/// The lowest leader epoch of the batches that this cluster has written to `topic`, since a link
/// last made it a mirror.
fn first_own_epoch(topic: &TopicMetadata) -> LeaderEpoch {
    let epochs = topic.partitions.iter().map(|it| it.leader_epoch);
    LeaderEpoch::new(epochs.max().map_or(0, |it| it.times_mirrored() * LeaderEpoch::PER_CLUSTER))
}

/// The ID of `topic`, changed by each failback. That gives its later offsets to other records.
fn log_id(topic: &TopicMetadata) -> [u8; 16] {
    let failbacks = u128::from(first_own_epoch(topic).times_mirrored().unsigned_abs());
    (u128::from_be_bytes(*topic.id.uuid().as_bytes()) ^ failbacks).to_be_bytes()
}

/// Whether a restore can continue from `snapshot`. The changelog has the ID `topic` and ends at
/// `end`, and its mirrored records end at `mirrored_end`.
fn is_usable(
    snapshot: &Snapshot,
    topic: [u8; 16],
    (end, mirrored_end): (Offset, Option<Offset>),
    now_ms: i64,
) -> bool {
    snapshot.topic == topic
        && snapshot.offset <= end.get()
        && snapshot.mirrored_end <= mirrored_end.map(Offset::get)
        && (0..SNAPSHOT_AGE_MAX_MS).contains(&now_ms.saturating_sub(snapshot.wall_ms))
}

/// The restore progress of one store's changelog partition.
#[derive(Debug)]
struct ChangelogProgress {
    store: StoreId,
    topic: [u8; 16],
    /// The changelog offset up to which the state store must be restored, or `None` until it is
    /// known. The consumer may read past it.
    end: Option<Offset>,
    /// Where the mirrored records of the changelog ended when the restore began.
    mirrored_end: Option<Offset>,
    saving: Option<PendingSave>,
    /// Whether the last check did not find the topic.
    is_missing: bool,
}

impl ChangelogProgress {
    /// Waits until the state store's pending write to disk, if any, has completed.
    async fn saved(&mut self) -> Result<(), ApplicationError> {
        let Some(saving) = self.saving.take() else { return Ok(()) };
        saving.done().await.map_err(|error| ApplicationError::Directory(error.to_string()))
    }
}

/// Restores a stream task's state stores from their changelog topics. For a standby task, it keeps
/// reading the changelogs so that the stores stay up to date.
#[derive(Debug)]
pub(super) struct Restorer {
    process: Arc<Process>,
    client: Client,
    at: TaskId,
    claim: RestorePermit,
    task: Task,
    consumer: Consumer,
    followed: BTreeMap<TopicPartition, ChangelogProgress>,
    topic_check_at: Monotonic,
}

/// A task restored to its last committed state.
#[derive(Debug)]
pub(super) struct Restored {
    pub(super) task: Task,
    /// For each state store, the ID of its changelog topic and the first changelog offset that the
    /// store does not contain yet.
    pub(super) logs: BTreeMap<StoreId, ([u8; 16], Offset)>,
}

impl Restorer {
    /// Starts restoring a stream task: loads its state stores' snapshots from the local disk, and
    /// starts consuming their changelog topics.
    pub(super) async fn begin(
        process: Arc<Process>,
        client: Client,
        at: TaskId,
    ) -> Result<Self, ApplicationError> {
        let claim = process.claim(at).await;
        let mut task = Task::new(&process.layout.plan, &process.globals, process.config());
        task.set_ahead_max(process.settings.ahead_max);
        task.restrict_to(&process.layout.subtopologies[at.place].part);
        let (consumer, followed) = (changelog_reader::reader(&client)?, BTreeMap::new());
        let topic_check_at = process.env.clock.monotonic() + TOPIC_CHECK_INTERVAL;
        let mut copy =
            Self { process, client, at, claim, task, consumer, followed, topic_check_at };
        let stores = copy.process.layout.subtopologies[at.place].part.stores.clone();
        let logged = stores.into_iter().filter(|store| !copy.process.layout.is_table(*store));
        let logged: Vec<StoreId> = logged.collect();
        let ends = copy.ends(&logged).await?;
        let ends = logged.into_iter().map(|store| (store, ends[&copy.log(store)]));
        copy.follow(ends.collect()).await?;
        Ok(copy)
    }

    fn log(&self, store: StoreId) -> TopicPartition {
        let name = self.process.layout.logs[store.0].clone();
        TopicPartition::new(name, PartitionIndex::new(self.at.partition))
    }

    /// Returns the high watermarks of the changelog partitions of `stores`. The restore reads up to
    /// these offsets with `read_committed`. It therefore waits until any transaction that a dead
    /// application instance left open has been aborted.
    async fn ends(
        &self,
        stores: &[StoreId],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ApplicationError> {
        if stores.is_empty() {
            return Ok(BTreeMap::new());
        }
        let partitions = || stores.iter().map(|store| self.log(*store));
        let clock = &*self.process.env.clock;
        let deadline = clock.monotonic() + TOPIC_CHECK_INTERVAL;
        loop {
            let isolation = IsolationLevel::ReadUncommitted;
            let ends = changelog_reader::ends(&self.client, partitions(), isolation).await;
            let known = self.client.metadata();
            let missing = match &ends {
                Ok(ends) => partitions().find(|it| !ends.contains_key(it)),
                // The worker would retry this error without a limit.
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    partitions().find(|it| {
                        known.refused.contains_key(&it.topic)
                            || known.partition(&it.topic, it.partition).is_none()
                    })
                }
                Err(_) => None,
            };
            let Some(missing) = missing else { return Ok(ends?) };

            // A broker may not know of a new topic yet.
            if clock.monotonic() >= deadline {
                return Err(self.deleted(&missing));
            }
            timer::sleep(clock, POLL).await;
        }
    }

    fn deleted(&self, partition: &TopicPartition) -> ApplicationError {
        let advice = &self.process.layout.reset_advice;
        ApplicationError::Topics(format!(
            "the changelog {partition} was deleted: restore it with `keld topic undelete`. To \
             start over, {advice}"
        ))
    }

    /// Fails if a topic was deleted during the restore, even if a new one has taken its name.
    async fn check_topics(&mut self) -> Result<(), ApplicationError> {
        let now = self.process.env.clock.monotonic();
        if now < self.topic_check_at || self.followed.is_empty() {
            return Ok(());
        }
        let names: Vec<_> = self.followed.keys().map(|it| it.topic.clone()).collect();
        let known = self.client.refresh_topics(names, false).await;
        self.topic_check_at = self.process.env.clock.monotonic() + TOPIC_CHECK_INTERVAL;
        // After a failed refresh, check again at the next interval.
        let Ok(known) = known else { return Ok(()) };

        let mut deleted = None;
        for (partition, followed) in &mut self.followed {
            let error = known.refused.get(&partition.topic);
            let id = known.topics.get(&partition.topic).map(log_id);
            let is_missing = error
                .is_some_and(|it| it.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                || id.is_some_and(|id| id != followed.topic && followed.topic != NO_TOPIC_ID);
            // Require two misses in a row: a broker that has just started may not know all topics.
            if std::mem::replace(&mut followed.is_missing, is_missing) && is_missing {
                deleted = Some((partition.clone(), followed.store));
            }
        }
        match deleted {
            None => Ok(()),
            Some((partition, store)) if self.process.layout.is_table(store) => {
                Err(ApplicationError::Topics(format!(
                    "topic {} was deleted, but the topology uses it: recreate it, then restart \
                     the application",
                    partition.topic
                )))
            }
            Some((partition, _)) => Err(self.deleted(&partition)),
        }
    }

    /// Starts consuming the changelog of each state store in `stores`, from where the store's local
    /// snapshot ends. `stores` also gives each changelog's end offset. A snapshot that is ahead of
    /// that offset is discarded.
    async fn follow(&mut self, stores: Vec<(StoreId, Offset)>) -> Result<(), ApplicationError> {
        let names = stores.iter().map(|(store, _)| self.process.layout.logs[store.0].clone());
        let known = self.client.refresh_topics(names, false).await?;
        let mut begun = Vec::new();
        for (store, end) in stores {
            let partition = self.log(store);
            let metadata = known.topics.get(&partition.topic);
            let topic = metadata.map_or(NO_TOPIC_ID, log_id);
            let mirrored_end = self.mirrored_end(&partition, metadata).await?;
            let snapshot = self.open(store, topic, (end, mirrored_end))?;
            let followed = ChangelogProgress {
                store,
                topic,
                end: None,
                mirrored_end,
                saving: None,
                is_missing: false,
            };
            self.followed.insert(partition.clone(), followed);
            begun.push((partition, snapshot));
        }
        self.consumer.assign(self.followed.keys().cloned())?;
        for (partition, snapshot) in begun {
            if let Some(snapshot) = snapshot {
                self.consumer.seek(&partition, Offset::new(snapshot.offset))?;
            }
        }
        Ok(())
    }

    /// The offset at which the records end that a link has mirrored into `partition`, if any.
    async fn mirrored_end(
        &self,
        partition: &TopicPartition,
        topic: Option<&TopicMetadata>,
    ) -> Result<Option<Offset>, ClientError> {
        let Some(own) = topic.map(first_own_epoch).filter(|it| it.get() > 0) else {
            return Ok(None);
        };
        let epochs = [(partition.clone(), LeaderEpoch::new(own.get() - 1))].into();
        let mut ends = Admin::new(self.client.clone()).epoch_end_offsets(&epochs).await?;
        let what = format!("looking up the mirrored offsets of {partition}");
        let end = ends.remove(partition).transpose();
        end.map_err(|error| ClientError::Api { what, error })
    }

    /// Opens the on-disk storage of the state store `id`, and returns the snapshot from which its
    /// restore can continue.
    ///
    /// `topic` and `ends` describe the store's changelog, as for [`is_usable`]. If the
    /// stored snapshot is not usable with that changelog, the storage is cleared and the result is
    /// `None`.
    fn open(
        &mut self,
        id: StoreId,
        topic: [u8; 16],
        ends: (Offset, Option<Offset>),
    ) -> Result<Option<Snapshot>, ApplicationError> {
        let Some(state_db) = &self.process.state_db else { return Ok(None) };
        let plan = &self.process.layout.plan.stores[id.0];
        let name = self.process.keyspace_name(id, self.at);
        let now = self.process.env.clock.wall_ms();
        // No record of a standby cluster reads the store.
        let is_read = !self.process.settings.is_standby_cluster;
        let bytes_max = if is_read { self.process.bytes_per_task() } else { 0 };
        let kind = plan.shape.kind;
        let store = self.task.state_mut().store_mut(id);
        let found = state_db.keyspace(&name, kind).and_then(|keyspace| {
            let snapshot = keyspace.snapshot()?.filter(|it| is_usable(it, topic, ends, now));
            if let Some(snapshot) = &snapshot {
                store.open(keyspace, Some(snapshot), bytes_max)?;
            }
            Ok(snapshot)
        });
        if let Err(error) = &found {
            tracing::warn!(%error, name, "restoring a state store from its changelog");
        }
        let snapshot = found.unwrap_or_default();
        if snapshot.is_none() {
            *store = Store::new(plan.shape);
            let opened =
                state_db.empty_keyspace(&name, kind).and_then(|it| store.open(it, None, 0));
            let failed = |error| ApplicationError::Directory(format!("{name}: {error}"));
            opened.map_err(failed)?;
        }
        Ok(snapshot)
    }

    /// Polls the restore consumer once and applies the changelog records to the state stores.
    async fn read(&mut self) -> Result<(), ApplicationError> {
        self.check_topics().await?;
        let records = self.consumer.poll(POLL).await?;
        let wall_ms = self.process.env.clock.wall_ms();
        for record in records {
            if let Some(&ChangelogProgress { store, end, .. }) =
                self.followed.get(&record.partition)
                && end.is_none_or(|end| record.offset < end)
            {
                self.take(store, &record, wall_ms)?;
            }
        }
        if self.process.state_db.is_some() && self.task.bytes() > self.process.bytes_per_task() {
            self.save().await?;
        }
        Ok(())
    }

    /// Writes the state store entries that have been restored so far to disk. Returns once they no
    /// longer occupy memory, which may be before the write is durable.
    async fn save(&mut self) -> Result<(), ApplicationError> {
        let positions = self.consumer.next_offsets();
        for (partition, followed) in &mut self.followed {
            let Some(position) = positions.get(partition) else { continue };
            let offset = followed.end.map_or(position.offset, |end| end.min(position.offset));
            // Writes must stay in order, because the later file takes precedence.
            followed.saved().await?;
            let store = self.task.state_mut().store_mut(followed.store);
            // The offset may be within a transaction, whose marker a failover must keep too.
            let mirrored_end = followed.end.min(followed.mirrored_end);
            let log = (followed.topic, offset, mirrored_end);
            let claim = Some(Arc::clone(&self.claim));
            followed.saving = self.process.save(store, log, AfterSave::OnDiskOnly, claim);
            if let Some(saving) = &mut followed.saving {
                saving.freed().await;
            }
        }
        Ok(())
    }

    /// Completes all pending disk writes of the state stores that are being restored. The stores
    /// can be read after that.
    async fn settle(&mut self) -> Result<(), ApplicationError> {
        for followed in self.followed.values_mut() {
            self.task.state_mut().store_mut(followed.store).end_restore();
            followed.saved().await?;
        }
        Ok(())
    }

    fn take(
        &mut self,
        store: StoreId,
        record: &ConsumerRecord,
        wall_ms: i64,
    ) -> Result<(), ApplicationError> {
        // Only source topics have records without a key, and tables ignore those.
        let Some(key) = &record.key else { return Ok(()) };
        let layout = &self.process.layout;
        if !layout.is_table(store) {
            let entry = record.value.as_deref().map(|value| (record.timestamp, value));
            self.task.state_mut().store_mut(store).restore(key, entry);
            return Ok(());
        }

        // A record that was dead-lettered never entered the table.
        let fields = (record.key.as_deref(), record.value.as_deref(), &record.headers[..]);
        let time =
            layout.plan.event_time(record.partition.topic.as_str(), fields, record.timestamp);
        let timestamp = match time {
            Ok(time) if self.task.timestamp_error(time, wall_ms).is_none() => time,
            Ok(_) | Err(Failure::Record(_)) => return Ok(()),
            Err(Failure::State(error)) => return Err(ApplicationError::Stuck(error.to_string())),
        };
        let types = &layout.plan.stores[store.0].types;
        let row = types.stored_row(key, record.value.as_ref(), &record.headers);
        if let Some((key, value)) =
            row.map_err(|error| ApplicationError::Stuck(error.to_string()))?
        {
            let entry = value.as_deref().map(|value| (timestamp, value));
            self.task.state_mut().store_mut(store).restore(&key, entry);
        }
        Ok(())
    }

    /// Keeps a standby task's stores up to date from their changelogs. Returns `Some` when the
    /// standby is promoted to an active task, and `None` when it is cancelled.
    pub(super) async fn wait(
        mut self,
        mut wanted: oneshot::Receiver<()>,
    ) -> Result<Option<Self>, ApplicationError> {
        loop {
            match wanted.try_recv() {
                Ok(()) => return Ok(Some(self)),
                Err(oneshot::error::TryRecvError::Empty) => {}
                Err(oneshot::error::TryRecvError::Closed) => {
                    self.save().await?;
                    self.settle().await?;
                    return Ok(None);
                }
            }
            self.read().await?;
        }
    }

    /// Reads the changelogs up to `ends`, or until the process stops, and writes the stores to disk.
    pub(super) async fn copy_to_disk(
        mut self,
        mut ends: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ApplicationError> {
        for (partition, followed) in &mut self.followed {
            followed.end = ends.get(partition).copied();
            // A broker that has just started can report an earlier end than before.
            let position = self.consumer.next_offsets().get(partition).map(|it| it.offset);
            if position > followed.end {
                return Ok(());
            }
        }
        loop {
            changelog_reader::keep_unread(&mut ends, &self.consumer);
            if ends.is_empty() || self.process.is_stopping() {
                self.save().await?;
                return self.settle().await;
            }
            self.read().await?;
        }
    }

    /// Finishes restoring a stream task by reading its changelog topics to their ends. `starts`
    /// holds the offset at which the task will resume processing each input topic. A table that is
    /// restored from its input topic is read only up to that offset.
    pub(super) async fn finish(
        mut self,
        starts: &BTreeMap<Topic, Offset>,
    ) -> Result<Restored, ApplicationError> {
        let stores = self.process.layout.subtopologies[self.at.place].part.stores.clone();
        let (tables, logged): (Vec<StoreId>, Vec<StoreId>) =
            stores.into_iter().partition(|store| self.process.layout.is_table(*store));
        let mut ends = self.ends(&logged).await?;
        let tables = tables.into_iter().filter_map(|store| {
            let topic = Topic::External(self.process.layout.plan.stores[store.0].name.clone());
            Some((store, *starts.get(&topic)?))
        });
        let tables: Vec<(StoreId, Offset)> = tables.collect();
        ends.extend(tables.iter().map(|(store, start)| (self.log(*store), *start)));
        if !tables.is_empty() {
            self.follow(tables).await?;
        }
        let mut logs = BTreeMap::new();
        for (partition, followed) in &mut self.followed {
            followed.end = Some(ends[partition]);
            logs.insert(followed.store, (followed.topic, ends[partition]));
        }
        let _held = self.process.state_db.as_ref().map(StateDb::pause_compaction);
        loop {
            changelog_reader::keep_unread(&mut ends, &self.consumer);
            if ends.is_empty() {
                self.settle().await?;
                return Ok(Restored { task: self.task, logs });
            }

            let positions = self.consumer.next_offsets();
            let remaining = ends.iter().map(|(partition, end)| {
                end.get() - positions.get(partition).map_or(0, |it| it.offset.get())
            });
            let event = Event::Restoring { task: self.at.for_event(), remaining: remaining.sum() };
            self.process.settings.listener.notify(&event);
            self.read().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_void_if_a_failover_has_truncated_the_mirror_before_its_end() {
        // The changelog has grown past the snapshot again, so its end does not show a truncation.
        let survives = |stored: Option<i64>, found: Option<i64>| {
            let snapshot = Snapshot { offset: 40, mirrored_end: stored, ..Snapshot::default() };
            is_usable(&snapshot, snapshot.topic, (Offset::new(90), found.map(Offset::new)), 0)
        };

        assert!(survives(Some(50), Some(50)) && survives(Some(50), Some(60)));
        assert!(!survives(Some(50), Some(30)), "it has records that the changelog has lost");
        assert!(!survives(Some(50), Some(49)), "its last transaction has lost its commit marker");
        assert!(!survives(Some(50), None), "the changelog is not the mirror that it has copied");
        assert!(survives(None, Some(30)), "a task has saved it after the failover");
        assert!(survives(None, None));
    }
}
