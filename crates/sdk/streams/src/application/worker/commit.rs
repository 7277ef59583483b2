//! A worker's commit path: transactions, changelog writes, rollback and disk snapshots.

use super::boundaries::Stepper;
use super::retention_markers::RetentionMarkers;
use super::{PURGE_INTERVAL, Phase, SAVE_INTERVAL, Worker, WorkerError, upstream_wait};
use crate::application::instance_state::ThreadMetrics;
use crate::application::partition_counts::partitions;
use crate::application::topic_layout::{Layout, TaskId};
use crate::application::{ApplicationError, resume_check};
use crate::serdes::FieldBuffer;
use crate::store::AfterSave;
use crate::task_state::{Destination, OutputRecord, Partitioning};
use crate::topology_graph::Topic;
use crate::watermark::WatermarkRecord;
use futures_util::FutureExt as _;
use keld_client::{
    Admin, Client, Delivery, Producer, ProducerRecord, TransactionError, TransactionalProducer,
};
use keld_transport::timer;
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The consumer lag, over all of a worker's partitions, from which it may postpone a commit.
const BACKLOG_RECORDS: i64 = 10_000;

/// A worker's current transaction. It begins lazily, at the first write.
#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) producer: TransactionalProducer,
    /// With `Guarantee::AtLeastOnce`, the producer for all but the internal topics.
    pub(super) immediate: Option<Producer>,
    /// The records of `immediate` that must be acknowledged before the next commit.
    unacknowledged: Vec<Delivery>,
    markers: RetentionMarkers,
    client: Client,
    is_open: bool,
}

impl Transaction {
    pub(super) fn new(
        producer: TransactionalProducer,
        immediate: Option<Producer>,
        client: Client,
        application: &str,
    ) -> Self {
        let markers = RetentionMarkers::new(client.clone(), application);
        Self { producer, immediate, unacknowledged: Vec::new(), markers, client, is_open: false }
    }

    pub(super) fn begin(&mut self) -> Result<(), WorkerError> {
        if !std::mem::replace(&mut self.is_open, true) {
            self.producer.begin()?;
            self.markers.read_clock();
        }
        Ok(())
    }

    /// Produces a task's pending output records.
    pub(super) async fn send(
        &mut self,
        layout: &Layout,
        written: &mut Vec<OutputRecord>,
    ) -> Result<(), WorkerError> {
        if written.is_empty() {
            return Ok(());
        }
        self.begin()?;
        for OutputRecord { destination, partitioning, key, value, timestamp, mut headers } in
            written.drain(..)
        {
            // Headers are copied from the input, which must not be able to forge a watermark.
            if layout.plan.idle_timeout_ms.is_some()
                && WatermarkRecord::parse((key.as_ref(), value.as_ref()), &headers).is_some()
            {
                headers.clear();
            }
            let topic = match &destination {
                Destination::Sink(sink) => layout.sinks[sink.0].clone(),
                Destination::Named(topic) => topic.clone(),
                Destination::DeadLetters => layout.dead_letters.clone(),
            };
            let is_named = matches!(destination, Destination::Named(_));
            let partition = if is_named || partitioning != Partitioning::ByKey {
                let count = self.partition_count(&topic).await?;
                partitioning.partition(key.as_deref(), count)
            } else {
                None
            };

            let is_internal = matches!(destination, Destination::Sink(sink)
                if matches!(layout.plan.sinks[sink.0].0, Topic::Repartition(_)));
            if !is_internal && self.markers.is_needed(&topic, timestamp) {
                Box::pin(self.markers.write(&topic)).await?;
            }

            let timestamp = Some(timestamp);
            let record = ProducerRecord { topic, partition, timestamp, key, value, headers };
            match &self.immediate {
                Some(immediate) if !is_internal => {
                    self.unacknowledged.push(immediate.send(record).await?);
                }
                _ => {
                    self.producer.send(record).await?;
                }
            }
        }
        Ok(())
    }

    /// The partition count of an output topic, from cached metadata if possible.
    async fn partition_count(&mut self, topic: &TopicName) -> Result<i32, WorkerError> {
        let mut known = self.client.metadata();
        if !known.topics.contains_key(topic) {
            known = self.client.refresh_topics([topic.clone()], false).await?;
        }
        if let Some(count) = partitions(&known, topic) {
            return Ok(count);
        }

        // A broker may not know of a new topic yet. Repeated retries stop the application.
        Err(match known.refused.get(topic) {
            Some(error) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                WorkerError::Retry(format!("cannot write to topic {topic}: {error}"))
            }
            _ => WorkerError::Retry(format!("output topic {topic} does not exist: create it")),
        })
    }
}

/// Fails if an input has grown and that can corrupt a result. A producer that knows of added
/// partitions wrote its records after they were added, so a check between reading a record and
/// committing it finds them in time.
async fn check_partition_counts(client: &Client, layout: &Layout) -> Result<(), WorkerError> {
    if !layout.is_sensitive_to_growth {
        return Ok(());
    }

    let known = client.refresh_topics(layout.outside(), false).await?;
    layout.check_growth(&known).map_err(WorkerError::Fatal)
}

impl Worker {
    /// `has_records` is whether the last poll returned any. A worker without records never
    /// postpones its commit, because its own tasks may be waiting for it.
    pub(super) fn is_commit_due(&self, has_records: bool) -> bool {
        let now = self.process.env.clock.monotonic();
        if let Some(stepper) = &self.stepper {
            return stepper.is_interrupt_due(now).unwrap_or(now >= self.commit_at);
        }
        let has_backlog = || {
            let partitions = self.consumer.assignment().into_iter();
            partitions.filter_map(|it| self.consumer.lag(&it)).sum::<i64>() >= BACKLOG_RECORDS
        };
        now >= self.commit_at && !(has_records && now < self.backlog_commit_at && has_backlog())
    }

    /// Call after a commit, so that a slow one does not shorten the time for processing.
    pub(super) fn schedule_backlog_commit(&mut self) {
        let (settings, now) = (&self.process.settings, self.process.env.clock.monotonic());
        let interval_max = settings.transaction_timeout / 4;
        self.commit_deadline = now + interval_max;
        self.backlog_commit_at = now + settings.backlog_commit_interval.min(interval_max);
    }

    /// Commits the output records, changelog records and input offsets in one transaction.
    pub(super) async fn commit(&mut self) -> Result<(), WorkerError> {
        let settings = &self.process.settings;
        self.commit_at = self.process.env.clock.monotonic() + settings.commit_interval;
        if !self.is_ready_to_commit().await? {
            return Ok(());
        }
        for task in self.tasks.values_mut().filter_map(super::ActiveTask::task) {
            task.flush_batches()?;
        }
        self.close_windows()?;
        self.emit().await?;
        self.send_watermarks().await?;
        let carrier = self.prepare_step_commit().await?;
        let positions = self.consumer.next_offsets();
        // The offset metadata tells other instances where to send queries for a task.
        let endpoint = self.process.endpoint.get().cloned();
        let position = |it: &TopicPartition| positions.get(it).map(|it| it.offset);
        let tells_all = endpoint.is_some()
            || self.stepper.is_some()
            || upstream_wait::needs_all_offsets(&self.process.layout);
        let mut offsets = BTreeMap::new();
        for work in self.tasks.values() {
            if let Phase::Running(..) = work.phase {
                offsets.extend(work.inputs.progress(position, tells_all));
            }
        }
        let is_changed = self.tasks.values().any(|work| match &work.phase {
            Phase::Running(task, _) => task.is_changed(),
            Phase::Restoring(_) => false,
        });
        let is_changed =
            is_changed || self.stepper.as_ref().is_some_and(Stepper::has_uncommitted_progress);
        if offsets.is_empty() && !self.transaction.is_open && !is_changed {
            return Ok(());
        }
        offsets.extend(carrier.clone());
        let plan = &self.process.layout.plan;
        // Such tasks write without new input. Only an offset commit fences an evicted member, and
        // makes a task's next owner wait for the transaction.
        let has_timers = plan.idle_timeout_ms.is_some() || !plan.punctuations.is_empty();
        for work in self.tasks.values() {
            // A task that gets its records in memory needs an offset for its counts too.
            if let Phase::Running(task, counted) = &work.phase
                && (has_timers || task.counts().dead != counted.dead)
            {
                let first = work.inputs.next_offsets(position).next();
                offsets.extend(first.map(|(partition, next)| (partition.clone(), next)));
            }
        }
        if self.process.settings.fail_on_data_loss {
            self.process.input_ids.check(&self.client.metadata()).map_err(WorkerError::Fatal)?;
        }
        self.transaction.begin()?;
        let logged = self.log_changes().await?;
        let mut used: Vec<TopicPartition> = offsets.keys().cloned().collect();
        for ((task, store), _) in &logged {
            let changelog = self.process.layout.logs[store.0].clone();
            used.push(TopicPartition::new(changelog, PartitionIndex::new(task.partition)));
        }
        let receipts = self.send_receipts(used).await?;
        for delivery in std::mem::take(&mut self.transaction.unacknowledged) {
            delivery.await?;
        }
        let mut committed = self.with_metadata(&offsets);
        if let Some(progress) = self.stepper.as_ref().and_then(Stepper::progress)
            && let Some(offset) = carrier.and_then(|(partition, _)| committed.get_mut(&partition))
        {
            offset.metadata += &progress.encode();
        }
        let place = self.place()?;
        let (checked, sent) = tokio::join!(
            check_partition_counts(&self.client, &self.process.layout),
            self.transaction.producer.send_offsets(&committed, &place),
        );
        checked?;
        sent?;
        self.end(true).await?;
        self.aborts = 0;
        self.receipts.extend(receipts);
        self.note_committed(&committed);
        if let Some(stepper) = &mut self.stepper {
            stepper.commit(self.process.env.clock.monotonic());
        }
        for (at, delivery) in logged {
            let (task, store) = at;
            let log = self.tasks.get_mut(&task).and_then(|work| work.logs.get_mut(&store));
            // If a response was lost, the offset is unknown and the next snapshot keeps the older
            // one.
            if let (Some((_, next)), Some(Ok(last))) = (log, delivery.now_or_never())
                && last.offset != Offset::NONE
            {
                *next = last.offset + 1;
            }
        }
        for work in self.tasks.values_mut() {
            work.inputs.commit(&offsets);
            if let Some(watermark) = &mut work.watermark {
                watermark.commit();
            }
            if let Phase::Running(task, counted) = &mut work.phase {
                task.commit();
                self.process.count(std::mem::replace(counted, task.counts()), task.counts());
                self.process.count_steps(&mut task.state_mut().steps);
            }
        }
        Ok(())
    }

    /// Writes the receipts that the `used` partitions still need, and returns them.
    async fn send_receipts(
        &mut self,
        used: Vec<TopicPartition>,
    ) -> Result<Vec<(TopicPartition, TopicId)>, WorkerError> {
        let Some(manifest) = &self.process.layout.manifest else { return Ok(Vec::new()) };
        let known = self.client.metadata();

        let mut sent = Vec::new();
        for partition in used {
            let Some(id) = known.topics.get(&partition.topic).map(|it| it.id) else { continue };
            if self.receipts.get(&partition) != Some(&id) {
                let receipt = resume_check::receipt(manifest, &partition, id);
                self.transaction.producer.send(receipt).await?;
                sent.push((partition, id));
            }
        }
        Ok(sent)
    }

    /// Forwards the last change of each table key to the downstream operators. With
    /// `Updates::Last`, tables hold these changes back until the commit.
    async fn emit(&mut self) -> Result<(), WorkerError> {
        for work in self.tasks.values_mut() {
            let Phase::Running(task, _) = &mut work.phase else { continue };
            task.flush_batches()?;
            task.emit()?;
            self.transaction.send(&self.process.layout, task.written()).await?;
        }
        Ok(())
    }

    /// Produces the state stores' changes to their changelog topics. Returns the `Delivery` future
    /// of each store's last changelog record.
    async fn log_changes(
        &mut self,
    ) -> Result<Vec<((TaskId, crate::task_state::StoreId), Delivery)>, WorkerError> {
        let mut logged = Vec::new();
        let mut fields = FieldBuffer::default();
        for (at, work) in &mut self.tasks {
            let Phase::Running(task, _) = &mut work.phase else { continue };
            for (store, changes) in task.changelog()? {
                if self.process.layout.is_table(store) {
                    continue;
                }
                let mut last = None;
                for (key, entry) in changes {
                    let record = ProducerRecord {
                        topic: self.process.layout.logs[store.0].clone(),
                        partition: Some(PartitionIndex::new(at.partition)),
                        timestamp: entry.map(|entry| entry.time.max(0)),
                        key: Some(fields.copy(key)),
                        value: entry.map(|entry| fields.copy(&entry.value)),
                        headers: Vec::new(),
                    };
                    last = Some(self.transaction.producer.send(record).await?);
                }
                logged.extend(last.map(|last| ((*at, store), last)));
            }
        }
        Ok(logged)
    }

    /// Commits or aborts the transaction, retrying up to 10 times while the outcome is unknown.
    async fn end(&mut self, is_commit: bool) -> Result<(), WorkerError> {
        let mut attempts = 0;
        loop {
            let ended = match is_commit {
                true => self.transaction.producer.commit().await,
                false => self.transaction.producer.abort().await,
            };
            match ended {
                Err(TransactionError::Unanswered(error)) if attempts < 10 => {
                    attempts += 1;
                    tracing::debug!(%error, "the outcome of a transaction is unknown; retrying");
                    let pause = self.process.settings.client.retry_backoff;
                    timer::sleep(&*self.process.env.clock, pause).await;
                }
                ended => {
                    ended?;
                    self.transaction.is_open = false;
                    return Ok(());
                }
            }
        }
    }

    /// Aborts the transaction, and discards the output that is held back for it.
    pub(super) async fn abort(&mut self) -> Result<(), WorkerError> {
        self.transaction.unacknowledged.clear();
        self.stepper = Stepper::new(&self.process);
        if self.transaction.is_open {
            self.end(false).await.map_err(WorkerError::into_restart)?;
        }
        Ok(())
    }

    /// Aborts the transaction and rewinds stores and input positions to the last commit.
    pub(super) async fn roll_back(&mut self) -> Result<(), WorkerError> {
        self.abort().await?;
        let assigned: BTreeSet<TopicPartition> = self.consumer.assignment().into_iter().collect();
        self.tasks.retain(|_, work| work.is_within(&assigned));
        for work in self.tasks.values_mut() {
            for (partition, offset) in work.inputs.roll_back() {
                self.consumer.seek(&partition, offset)?;
            }
            if let Phase::Running(task, counted) = &mut work.phase {
                task.roll_back();
                task.state_mut().counts = *counted;
            }
            if let Some(watermark) = &mut work.watermark {
                watermark.roll_back(self.process.env.clock.wall_ms());
            }
        }
        Ok(())
    }

    /// Deletes consumed records from repartition topics, every `PURGE_INTERVAL`.
    pub(super) fn purge(&mut self) {
        let now = self.process.env.clock.monotonic();
        if now < self.purge_at {
            return;
        }
        self.purge_at = now + PURGE_INTERVAL;
        let read: BTreeMap<TopicPartition, Offset> = self
            .tasks
            .values()
            .flat_map(|work| work.inputs.committed_repartition_offsets())
            .collect();
        if read.is_empty() {
            return;
        }
        let admin = Admin::new(self.client.clone());
        let task = async move {
            if let Err(error) = admin.delete_records(&read).await {
                tracing::debug!(%error, "purging consumed repartition records failed");
            }
        };
        self.process.env.spawn.spawn("streams purge", Box::pin(task));
    }

    /// Writes the state stores to disk periodically, and evicts their entries from memory when they
    /// exceed the memory budget. Call only right after a transaction commit.
    pub(super) async fn enforce_memory_budget(&mut self) -> Result<(), WorkerError> {
        let bytes = |worker: &mut Self| -> usize {
            let tasks = worker.tasks.values_mut().filter_map(super::ActiveTask::task);
            tasks.map(|task| task.bytes()).sum()
        };
        let (now, bytes_max) =
            (self.process.env.clock.monotonic(), self.process.bytes_per_thread());
        let state_bytes = bytes(self);
        let is_full = state_bytes > bytes_max;
        let partitions = self.consumer.assignment().into_iter();
        let lags = partitions.filter_map(|it| Some((it.clone(), self.consumer.lag(&it)?)));
        let (lags, watermark) = (lags.collect(), self.lowest_watermark());
        self.process.report(self.thread, ThreadMetrics { lags, state_bytes, watermark });
        if self.process.state_db.is_none() || !is_full && now < self.save_at {
            return Ok(());
        }
        self.save_at = now + SAVE_INTERVAL;
        self.save(|_| true).await?;

        // A store's first pass keeps recently used entries, and its second evicts those too. Small
        // stores come last, because every miss in a store that has lost an entry reads the disk.
        for bytes_min in [bytes_max / 32, bytes_max / 32, 0, 0] {
            if bytes(self) > bytes_max / 4 * 3 && is_full {
                let tasks = self.tasks.values_mut().filter_map(super::ActiveTask::task);
                let stores = tasks.flat_map(|task| &mut task.state_mut().stores);
                stores.filter(|it| it.bytes() >= bytes_min).for_each(crate::store::Store::shrink);
            }
        }
        Ok(())
    }

    /// Writes the state stores of the stream tasks that the predicate `of` selects to disk. Call
    /// only right after a transaction commit.
    pub(super) async fn save(&mut self, of: impl Fn(TaskId) -> bool) -> Result<(), WorkerError> {
        if self.process.state_db.is_none() {
            return Ok(());
        }
        for (_, work) in self.tasks.iter_mut().filter(|(at, _)| of(**at)) {
            let Phase::Running(task, _) = &mut work.phase else { continue };
            for (id, (topic, next)) in &work.logs {
                let offset = if self.process.layout.is_table(*id) {
                    let name = self.process.layout.plan.stores[id.0].name.clone();
                    work.inputs.committed(&Topic::External(name)).unwrap_or(*next)
                } else {
                    *next
                };
                let store = task.state_mut().store_mut(*id);
                let saving =
                    self.process.save(store, (*topic, offset, None), AfterSave::InMemoryToo, None);
                let Some(saving) = saving else { continue };
                saving.done().await.map_err(|error| {
                    WorkerError::Fatal(ApplicationError::Directory(error.to_string()))
                })?;
            }
        }
        Ok(())
    }
}
