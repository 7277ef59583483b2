//! A worker's watermarks: it detects idle input partitions, closes windows at each commit, and
//! sends each task's watermark through its repartition topics (`docs/design/streams.md`).

use super::late_inputs::InputCopy;
use super::{Phase, Worker, WorkerError};
use crate::application::instance_state::Process;
use crate::application::offset_metadata::OffsetMetadata;
use crate::application::topic_layout::{Layout, TaskId};
use crate::task::Task;
use crate::task_state::{Source, StateError, StoreId};
use crate::topology_graph::{LateInputs, Topic};
use crate::watermark::{UNKNOWN, UpstreamTask, WatermarkRecord, WatermarkTracker};
use keld_client::{Admin, Client, ClientError, OffsetSpec, ProducerRecord};
use keld_env::Monotonic;
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// How often a task repeats an unchanged watermark, for downstream tasks that have restarted.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// How often a worker looks up the end offsets of its idle input partitions.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// A record that is further ahead of the wall clock does not move the watermark at all. Moving it to
/// the clock would make the rest of a backfill late.
const CLOCK_SKEW_MAX_MS: i64 = 60_000;

/// The number of windows of one store that a task closes before its worker can yield or commit.
/// Windows with the same end always close together.
const SLICE_WINDOWS: usize = 4096;

/// The watermark state of an active task.
#[derive(Debug)]
pub(super) struct TaskWatermark {
    tracker: WatermarkTracker,
    committed: WatermarkTracker,
    /// The watermark at the previous commit.
    previous: i64,
    /// The watermark of `committed`. No window has been closed by a higher one.
    published: i64,
    /// The highest watermark of the tasks behind this one when it started. That exceeds `published`
    /// if the task's partition was added later.
    downstream: i64,
    repeat_at: Monotonic,
}

/// The end offsets of idle partitions, and the wall-clock time just before they were requested.
type EndOffsets = (BTreeMap<TopicPartition, Offset>, i64);

/// The state of a worker's periodic lookup of end offsets.
///
/// A partition counts as read to its end only when its leader confirms that. The consumer's lag
/// stays zero while the leader is unreachable or an open transaction hides records.
#[derive(Debug)]
pub(super) enum EndOffsetLookup {
    Due(Monotonic),
    InFlight(oneshot::Receiver<EndOffsets>),
}

impl TaskWatermark {
    /// Continues from the committed `metadata`. Returns `None` unless the topology uses watermarks.
    pub(super) fn new(
        process: &Process,
        task: TaskId,
        metadata: &BTreeMap<TopicPartition, OffsetMetadata>,
    ) -> Option<Self> {
        let (layout, clock) = (&process.layout, &process.env.clock);
        let mut tracker = WatermarkTracker::new(layout.plan.idle_timeout_ms?);
        for (topic, input) in layout.subtopologies[task.place].inputs(task.partition) {
            if let Topic::External(_) = topic {
                tracker.add_input(input.topic.clone(), clock.wall_ms());
            }
            if layout.plan.writers.contains_key(input.topic.as_str()) {
                tracker.hold(&input.topic);
            }
            for (subtopology, writer) in layout.subtopologies.iter().enumerate() {
                if writer.part.repartitions_to(&topic, &layout.plan) {
                    for partition in 0..writer.partitions {
                        let upstream = UpstreamTask { subtopology, partition };
                        tracker.add_upstream(input.topic.clone(), upstream);
                    }
                }
            }
        }
        for (partition, committed) in metadata {
            tracker.load(&partition.topic, &committed.watermarks);
        }
        Some(Self {
            committed: tracker.clone(),
            previous: UNKNOWN,
            published: tracker.watermark(),
            tracker,
            downstream: UNKNOWN,
            repeat_at: clock.monotonic(),
        })
    }

    /// Reads how far the tasks behind `task` have come, if it must know which records can be late.
    pub(super) async fn load_downstream(
        &mut self,
        client: &Client,
        process: &Process,
        task: TaskId,
    ) -> Result<(), ClientError> {
        let partitions = downstream_partitions(&process.layout, task.place);
        if process.layout.plan.late_inputs.is_none() || partitions.is_empty() {
            return Ok(());
        }

        let group = &process.settings.application;
        let metadata = OffsetMetadata::read(client, group, Some(&partitions[..])).await?;
        for committed in metadata.values() {
            // An offset without watermarks could have any, up to the clock.
            let lowest = committed.watermarks.iter().copied().min();
            self.downstream = self.downstream.max(lowest.unwrap_or(process.env.clock.wall_ms()));
        }
        Ok(())
    }

    /// If the watermark `record` of `topic` would close many windows, closes the first of them and
    /// returns `true`. The record must then stay queued: once its offset is committed, all the
    /// results that it causes are.
    pub(super) fn close_slice(
        &mut self,
        task: &mut Task,
        stores: &[StoreId],
        (topic, record): (&TopicName, WatermarkRecord),
    ) -> Result<bool, StateError> {
        let Some(watermark) = task.watermark_to_close(SLICE_WINDOWS) else { return Ok(false) };
        let mut afterwards = self.tracker.clone();
        afterwards.observe_upstream(topic, record);
        if afterwards.watermark() <= watermark {
            return Ok(false);
        }

        self.tracker.observe_upstream(topic, WatermarkRecord { watermark, ..record });
        task.flush_batches()?;
        task.close_windows(stores, watermark)?;
        Ok(true)
    }

    /// Observes an input record. Returns `false` for a watermark record, which the task must not
    /// process.
    pub(super) fn observe(&mut self, task: &Task, source: &Source, wall_ms: i64) -> bool {
        let Source { topic, timestamp, .. } = source;
        if let Some(record) = source.watermark()
            && self.tracker.is_repartition_topic(topic)
        {
            self.tracker.observe_upstream(topic, record);
            return false;
        }
        // One producer with a wrong clock must not make the records of the others late.
        let is_plausible = timestamp.saturating_sub(wall_ms) <= CLOCK_SKEW_MAX_MS;
        if is_plausible && task.timestamp_error(*timestamp, wall_ms).is_none() {
            self.tracker.observe_record(topic, wall_ms.min(*timestamp), wall_ms);
        }
        true
    }

    pub(super) fn tracker(&self) -> &WatermarkTracker {
        &self.tracker
    }

    pub(super) fn release(&mut self, topic: &TopicName, watermark: i64) {
        self.tracker.release(topic, watermark);
    }

    /// The copy that is saved if `source` proves late, unless it cannot be.
    pub(super) fn input_copy(&self, late: &LateInputs, source: &mut Source) -> Option<InputCopy> {
        // Most records are newer than the watermark, and have no headers.
        let watermark = self.published.max(self.downstream);
        if source.headers.is_empty() && source.timestamp > watermark - late.grace_ms {
            return None;
        }
        match self.tracker.is_repartition_topic(&source.topic) {
            true => InputCopy::take(source),
            false => InputCopy::of_input(late, source, watermark),
        }
    }

    pub(super) fn commit(&mut self) {
        self.committed.clone_from(&self.tracker);
        self.published = self.tracker.watermark();
    }

    pub(super) fn roll_back(&mut self, wall_ms: i64) {
        self.tracker.clone_from(&self.committed);
        self.tracker.note_activity(wall_ms);
        self.previous = UNKNOWN;
    }
}

impl Worker {
    /// The lowest watermark of the worker's tasks, if they use watermarks.
    pub(super) fn lowest_watermark(&self) -> Option<i64> {
        let states = self.tasks.values().filter_map(|work| work.watermark.as_ref());
        states.map(|state| state.tracker.watermark()).min()
    }

    /// Closes the windows that the tasks' watermarks have passed. Call before tables emit their
    /// changes for a commit.
    pub(super) fn close_windows(&mut self) -> Result<(), WorkerError> {
        if self.process.layout.plan.idle_timeout_ms.is_none() {
            return Ok(());
        }
        if self.watermark_rest().is_none() {
            self.detect_idle_partitions();
        }
        self.follow_writers();
        for (id, work) in &mut self.tasks {
            let (Phase::Running(task, _), Some(state)) = (&mut work.phase, &work.watermark) else {
                continue;
            };
            // With `Updates::Last`, a table has yet to pass this commit's changes to the windows.
            let watermark = match self.process.config().emits_on_commit {
                true => state.previous,
                false => state.tracker.watermark(),
            };
            let stores = &self.process.layout.subtopologies[id.place].part.stores;
            task.close_windows(stores, watermark)?;
            task.raise_time_limit(stores, watermark)?;
        }
        Ok(())
    }

    /// Writes each task's watermark to all partitions of its repartition topics. Call after the
    /// transaction's last output record.
    pub(super) async fn send_watermarks(&mut self) -> Result<(), WorkerError> {
        let is_resting = self.watermark_rest().is_some();
        let (layout, clock) = (&self.process.layout, &self.process.env.clock);
        for (id, work) in &mut self.tasks {
            let (Phase::Running(..), Some(state)) = (&work.phase, &mut work.watermark) else {
                continue;
            };
            let (watermark, now) = (state.tracker.watermark(), clock.monotonic());
            let previous = std::mem::replace(&mut state.previous, watermark);
            if watermark == UNKNOWN
                || watermark == previous && (is_resting || now < state.repeat_at)
            {
                continue;
            }
            state.repeat_at = now + REPEAT_INTERVAL;
            let sender = UpstreamTask { subtopology: id.place, partition: id.partition };
            for target in downstream_partitions(layout, id.place) {
                let record = ProducerRecord {
                    topic: target.topic,
                    partition: Some(target.partition),
                    // Brokers reject timestamps far in the future.
                    timestamp: Some(watermark.min(clock.wall_ms())),
                    key: None,
                    value: None,
                    headers: vec![WatermarkRecord { sender, watermark }.to_header()],
                };
                self.transaction.begin()?;
                self.transaction.producer.send(record).await?;
            }
        }
        Ok(())
    }

    /// Applies the result of the last lookup of end offsets, or starts the next one when it is due.
    fn detect_idle_partitions(&mut self) {
        let now = self.process.env.clock.monotonic();
        match &mut self.end_offset_lookup {
            EndOffsetLookup::Due(at) if now < *at => {}
            EndOffsetLookup::Due(_) => self.look_up_end_offsets(),
            EndOffsetLookup::InFlight(response) => {
                match response.try_recv() {
                    Err(TryRecvError::Empty) => return,
                    Err(TryRecvError::Closed) => {}
                    Ok(ends) => self.apply_end_offsets(&ends),
                }
                self.end_offset_lookup = EndOffsetLookup::Due(now + LOOKUP_INTERVAL);
            }
        }
    }

    /// Requests the high watermarks of the idle partitions in the background, so that an
    /// unreachable broker does not stall the other partitions.
    fn look_up_end_offsets(&mut self) {
        let wall_ms = self.process.env.clock.wall_ms();
        let mut idle = BTreeMap::new();
        for work in self.tasks.values() {
            let Some(state) = &work.watermark else { continue };
            let partitions = work.inputs.partitions();
            let partitions = partitions.filter(|it| state.tracker.is_idle(&it.topic, wall_ms));
            idle.extend(partitions.map(|it| (it.clone(), OffsetSpec::Latest)));
        }
        if idle.is_empty() {
            return;
        }
        let (admin, (sender, response)) = (Admin::new(self.client.clone()), oneshot::channel());
        let process = Arc::clone(&self.process);
        let lookup = async move {
            if !process.outages.is_reachable(admin.client()).await {
                return;
            }
            match admin.list_offsets(&idle, IsolationLevel::ReadUncommitted).await {
                Ok(listed) => {
                    let ends =
                        listed.into_iter().filter_map(|(at, it)| Some((at, it.ok()?.offset)));
                    // The worker may have stopped.
                    drop(sender.send((ends.collect(), wall_ms)));
                }
                Err(error) => {
                    tracing::warn!(%error, "windows stay open: cannot look up the end offsets");
                }
            }
        };
        self.process.env.spawn.spawn("streams end offsets", Box::pin(lookup));
        self.end_offset_lookup = EndOffsetLookup::InFlight(response);
    }

    fn apply_end_offsets(&mut self, (ends, wall_ms): &EndOffsets) {
        let positions = self.consumer.next_offsets();
        for work in self.tasks.values_mut() {
            let (Phase::Running(..), Some(state)) = (&work.phase, &mut work.watermark) else {
                continue;
            };
            let position = |it: &TopicPartition| positions.get(it).map(|it| it.offset);
            for (partition, next) in work.inputs.next_offsets(position) {
                if ends.get(partition).is_some_and(|end| next >= *end) {
                    state.tracker.observe_end(&partition.topic, *wall_ms);
                }
            }
        }
    }
}

/// All partitions of the repartition topics that the subtopology with index `writer` writes to.
fn downstream_partitions(layout: &Layout, writer: usize) -> Vec<TopicPartition> {
    let writer = &layout.subtopologies[writer].part;
    let topics = layout.subtopologies.iter().flat_map(|reader| &reader.topics);
    let topics = topics.filter(|(topic, ..)| writer.repartitions_to(topic, &layout.plan));
    let partitions = topics.flat_map(|(_, name, count)| {
        (0..*count).map(|index| TopicPartition::new(name.clone(), PartitionIndex::new(index)))
    });
    partitions.collect()
}
