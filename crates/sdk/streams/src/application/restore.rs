//! Brings back what a task had when it was last committed, by whichever process.
//!
//! It begins with the snapshot on this machine's disk, if there is one of the same topic, and reads what
//! has changed since. A copy of a task that runs elsewhere does the same and reads on, until it is told to
//! take the task over.
//!
//! What memory has no room for goes to the disk, and reading goes on while the disk is waited for.

use super::layout::TaskId;
use super::process::{Claim, Process, Saving};
use super::{ApplicationError, logs};
use crate::plan::Topic;
use crate::state::StoreId;
use crate::store::{Afterwards, Shelf, Snapshot, Store};
use crate::task::Task;
use keld_client::{Client, Consumer, ConsumerRecord};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long to wait for more of a changelog before looking again.
const POLL: Duration = Duration::from_millis(100);

/// How old a snapshot may be: topics forget after a day that a key was deleted.
const SNAPSHOT_AGE_MAX_MS: i64 = 12 * 60 * 60 * 1000;

/// Where a store's changes are.
#[derive(Debug)]
struct Followed {
    store: StoreId,
    topic: [u8; 16],
    /// The first change that is not wanted, once that is known. The consumer reads beyond it.
    end: Option<Offset>,
    saving: Option<Saving>,
}

impl Followed {
    /// Waits until the disk has what was left to it.
    async fn saved(&mut self) -> Result<(), ApplicationError> {
        let Some(saving) = self.saving.take() else { return Ok(()) };
        saving.done().await.map_err(|error| ApplicationError::Directory(error.to_string()))
    }
}

/// A task whose state is brought back.
#[derive(Debug)]
pub(super) struct Copy {
    process: Arc<Process>,
    client: Client,
    at: TaskId,
    claim: Claim,
    task: Task,
    consumer: Consumer,
    followed: BTreeMap<TopicPartition, Followed>,
}

/// A task as it was when it was last committed.
#[derive(Debug)]
pub(super) struct Restored {
    pub(super) task: Task,
    /// Where the changes of each store go on, and the id of their topic.
    pub(super) logs: BTreeMap<StoreId, ([u8; 16], Offset)>,
}

impl Copy {
    /// Takes what the disk has.
    pub(super) async fn begin(
        process: Arc<Process>,
        client: Client,
        at: TaskId,
    ) -> Result<Self, ApplicationError> {
        let claim = process.claim(at).await;
        let mut task = Task::new(&process.layout.plan, &process.globals, process.manners());
        task.set_ahead_max(process.settings.ahead_max);
        let (consumer, followed) = (logs::reader(&client)?, BTreeMap::new());
        let mut copy = Self { process, client, at, claim, task, consumer, followed };
        let stores = copy.process.layout.places[at.place].part.stores.clone();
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

    /// Where the changes of stores end. To the very end: what a dead process has left open there has to be
    /// aborted first.
    async fn ends(
        &self,
        stores: &[StoreId],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ApplicationError> {
        if stores.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut partitions = stores.iter().map(|store| self.log(*store));
        let all = partitions.clone();
        let ends = logs::ends(&self.client, all, IsolationLevel::ReadUncommitted).await?;
        if let Some(partition) = partitions.find(|partition| !ends.contains_key(partition)) {
            let what = format!("{partition} is gone: make it anew, or stop the application");
            return Err(ApplicationError::Topics(what));
        }
        Ok(ends)
    }

    /// Begins to read the changes of stores, which no snapshot may be ahead of.
    async fn follow(&mut self, stores: Vec<(StoreId, Offset)>) -> Result<(), ApplicationError> {
        let names = stores.iter().map(|(store, _)| self.process.layout.logs[store.0].clone());
        let known = self.client.refresh_topics(names, false).await?;
        let mut begun = Vec::new();
        for (store, end) in stores {
            let partition = self.log(store);
            let id = known.topics.get(&partition.topic).map(|topic| topic.id);
            let topic = id.map_or([0; 16], |id| *id.uuid().as_bytes());
            let snapshot = self.open(store, topic, end).await?;
            let followed = Followed { store, topic, end: None, saving: None };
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

    /// Gives a store its place on disk, with what is there if that is of use.
    async fn open(
        &mut self,
        id: StoreId,
        topic: [u8; 16],
        end: Offset,
    ) -> Result<Option<Snapshot>, ApplicationError> {
        let Some(shelf) = &self.process.shelf else { return Ok(None) };
        let plan = &self.process.layout.plan.stores[id.0];
        let name = self.process.drawer_name(id, self.at);
        let now = self.process.env.clock.wall_ms();
        let is_of_use = |snapshot: &Snapshot| {
            let age = now.saturating_sub(snapshot.wall_ms);
            snapshot.topic == topic
                && snapshot.offset <= end.get()
                && (0..SNAPSHOT_AGE_MAX_MS).contains(&age)
        };
        let bytes_max = self.process.bytes_a_task();
        let kind = plan.shape.kind;
        let store = self.task.state_mut().store_mut(id);
        let found = shelf.drawer(&name, kind).and_then(|drawer| {
            let snapshot = drawer.snapshot()?.filter(is_of_use);
            if let Some(snapshot) = &snapshot {
                store.open(drawer, Some(snapshot), bytes_max)?;
            }
            Ok(snapshot)
        });
        if let Err(error) = &found {
            tracing::warn!(%error, name, "a state is restored from the cluster");
        }
        let snapshot = found.unwrap_or_default();
        if snapshot.is_none() {
            *store = Store::new(plan.shape);
            let opened = shelf.empty_drawer(&name, kind).and_then(|it| store.open(it, None, 0));
            let failed = |error| ApplicationError::Directory(format!("{name}: {error}"));
            opened.map_err(failed)?;
        }
        Ok(snapshot)
    }

    /// Reads some changes.
    async fn read(&mut self) -> Result<(), ApplicationError> {
        let records = self.consumer.poll(POLL).await?;
        let wall_ms = self.process.env.clock.wall_ms();
        for record in records {
            if let Some(&Followed { store, end, .. }) = self.followed.get(&record.partition)
                && end.is_none_or(|end| record.offset < end)
            {
                self.take(store, &record, wall_ms)?;
            }
        }
        if self.process.shelf.is_some() && self.task.bytes() > self.process.bytes_a_task() {
            self.save().await?;
        }
        Ok(())
    }

    /// Leaves what has come to the disk; waits until there is room in memory, not until the disk has it.
    async fn save(&mut self) -> Result<(), ApplicationError> {
        let positions = self.consumer.next_offsets();
        for (partition, followed) in &mut self.followed {
            let Some(position) = positions.get(partition) else { continue };
            let offset = followed.end.map_or(position.offset, |end| end.min(position.offset));
            // Of two files the later counts.
            followed.saved().await?;
            let store = self.task.state_mut().store_mut(followed.store);
            let (log, claim) = ((followed.topic, offset), Some(Arc::clone(&self.claim)));
            followed.saving = self.process.save(store, log, Afterwards::OnDiskOnly, claim);
            if let Some(saving) = &mut followed.saving {
                saving.freed().await;
            }
        }
        Ok(())
    }

    /// Waits for the disk, after which the stores can be asked.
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
        // Only tables' topics have records without a key, and leave them out as well.
        let Some(key) = &record.key else { return Ok(()) };
        let layout = &self.process.layout;
        // What became a dead letter is no row.
        if layout.is_table(store) && self.task.fault_of_time(record.timestamp, wall_ms).is_some() {
            return Ok(());
        }
        let value = record.value.as_ref();
        if layout.is_table(store)
            && let Some(value) = value
        {
            let fits = (layout.plan.stores[store.0].types.fit)(key, value);
            if !fits.map_err(|error| ApplicationError::Stuck(error.to_string()))? {
                return Ok(());
            }
        }
        let entry = value.map(|value| (record.timestamp, &value[..]));
        self.task.state_mut().store_mut(store).restore(key, entry);
        Ok(())
    }

    /// Reads on until somebody wants the task, or nobody wants the copy any more.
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

    /// Reads all there is. `starts` says from where on the task reads its topics: tables are restored from
    /// them up to there.
    pub(super) async fn finish(
        mut self,
        starts: &BTreeMap<Topic, Offset>,
    ) -> Result<Restored, ApplicationError> {
        let stores = self.process.layout.places[self.at.place].part.stores.clone();
        let (tables, logged): (Vec<StoreId>, Vec<StoreId>) =
            stores.into_iter().partition(|store| self.process.layout.is_table(*store));
        let mut ends = self.ends(&logged).await?;
        let tables = tables.into_iter().filter_map(|store| {
            let topic = Topic::Outside(self.process.layout.plan.stores[store.0].name.clone());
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
        let _held = self.process.shelf.as_ref().map(Shelf::hold_merges);
        loop {
            logs::keep_unread(&mut ends, &self.consumer);
            if ends.is_empty() {
                self.settle().await?;
                return Ok(Restored { task: self.task, logs });
            }
            self.read().await?;
        }
    }
}
