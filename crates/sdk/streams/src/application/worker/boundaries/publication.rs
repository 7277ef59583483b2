//! Writes the output of a finished step, and stores that of an interrupted one.

use super::held_rows::take_stored;
use super::{BATCH_RECORDS_MAX, LONG_STEP_INTERVAL, Step, Stepper};
use crate::application::instance_state::Process;
use crate::application::topic_layout::TaskId;
use crate::application::worker::{ActiveTask, Phase, Worker, WorkerError};
use crate::boundary::{Boundaries, ORDER_HEADER};
use crate::store::{DiskError, KEYS_END, Raw, Store};
use crate::task_state::{OutputRecord, SinkId, StateError};
use crate::topology_graph::Topic;
use keld_record::Header;
use keld_types::{Offset, TopicName, TopicPartition};
use std::collections::BTreeMap;

/// The most stored rows that one transaction publishes. Their keys are in memory until its commit.
const PUBLISHED_ROWS_MAX: usize = 1 << 20;

impl Worker {
    /// Returns `false` until all tasks are restored, because offsets without the `OutputProgress`
    /// would hide held rows. It also passes on the output of the timers of a sleeping worker, which
    /// must not reach a repartition topic.
    pub(in crate::application::worker) async fn is_ready_to_commit(
        &mut self,
    ) -> Result<bool, WorkerError> {
        let Some(stepper) = &self.stepper else { return Ok(true) };
        if stepper.has_stored_rows.is_none() {
            return Ok(false);
        }
        if self.tasks.values_mut().filter_map(ActiveTask::task).any(|it| !it.written().is_empty()) {
            Box::pin(self.run_steps()).await?;
        }
        Ok(true)
    }

    /// Moves the held rows to where a commit keeps them. Returns the partition whose offset carries
    /// the `OutputProgress`, with that offset.
    pub(in crate::application::worker) async fn prepare_step_commit(
        &mut self,
    ) -> Result<Option<(TopicPartition, Offset)>, WorkerError> {
        let Some(stepper) = &mut self.stepper else { return Ok(None) };
        let now = self.process.env.clock.monotonic();
        stepper.interrupt_at = now + LONG_STEP_INTERVAL;

        if !stepper.rows.is_empty() {
            let wall_ms = self.process.env.clock.wall_ms();
            if let Some(store) = held_store(&self.process, &mut self.tasks) {
                stepper.rows.move_to(store, wall_ms).map_err(unreadable)?;
                stepper.has_stored_rows = Some(true);
            } else {
                // These rows stay true. With a unit that is not complete, they wait in other views.
                let unit = stepper.boundaries.map_or(0, |it| it.open);
                let mut records = numbered(stepper.rows.take(), unit, &mut 0);
                self.transaction.send(&self.process.layout, &mut records).await?;
            }
        }

        let positions = self.positions();
        let inputs = self.tasks.values().filter(|it| matches!(it.phase, Phase::Running(..)));
        let offsets = inputs.flat_map(|it| it.inputs.next_offsets(|at| positions.get(at).copied()));
        let first = first_input(&self.process);
        let mut carried =
            offsets.filter(|(at, _)| Some(&at.topic) == first && at.partition.get() == 0);
        Ok(carried.next().map(|(partition, offset)| (partition.clone(), offset)))
    }

    /// Aborts the transaction and drops all tasks. The eager rebalance of one owner has already
    /// begun when the worker learns of it, so a commit would be rejected.
    pub(in crate::application::worker) async fn abandon_tasks(
        &mut self,
    ) -> Result<(), WorkerError> {
        self.abort().await?;
        for work in self.tasks.values_mut() {
            work.inputs.roll_back();
            if let Some(task) = work.task() {
                task.roll_back();
            }
        }
        self.save(|_| true).await?;
        self.tasks.clear();
        Ok(())
    }

    /// Whether an earlier owner has left the rows of an unfinished step.
    pub(super) fn has_stored_rows(&mut self) -> Result<bool, WorkerError> {
        let Some(store) = held_store(&self.process, &mut self.tasks) else { return Ok(false) };
        Ok(!store.range(&[], KEYS_END, 1).map_err(unreadable)?.is_empty())
    }

    /// Writes the step's rows. Returns `false` if they need a commit and another transaction.
    pub(super) async fn publish(
        &mut self,
        stepper: &mut Stepper,
        next: Boundaries,
        mut index: usize,
    ) -> Result<bool, WorkerError> {
        let Self { process, tasks, transaction, .. } = self;
        let (layout, clock) = (&process.layout, &process.env.clock);
        let unit = next.open - 1;
        let store = held_store(process, tasks).filter(|_| stepper.has_stored_rows == Some(true));
        let sink = layout.plan.sinks.iter().position(|(it, _)| matches!(it, Topic::External(_)));

        if let Some((store, sink)) = store.zip(sink.map(SinkId)) {
            stepper.rows.move_to(store, clock.wall_ms()).map_err(unreadable)?;
            // The commit must also delete these rows from the changelog before the timeout.
            let deadline = clock.monotonic() + process.settings.transaction_timeout / 4;
            let index_max = index + PUBLISHED_ROWS_MAX;
            let mut cursor = Raw::new();
            loop {
                let rows = take_stored(store, sink, &mut cursor, BATCH_RECORDS_MAX);
                let mut records = numbered(rows.map_err(unreadable)?, unit, &mut index);
                let is_last = records.len() < BATCH_RECORDS_MAX;
                transaction.send(layout, &mut records).await?;
                if is_last {
                    break;
                }

                tokio::task::yield_now().await;
                if index >= index_max || clock.monotonic() >= deadline {
                    stepper.step = Step::Publishing { next, index };
                    stepper.interrupt_at = clock.monotonic();
                    return Ok(false);
                }
            }
        }
        transaction.send(layout, &mut numbered(stepper.rows.take(), unit, &mut index)).await?;

        stepper.has_stored_rows = Some(false);
        stepper.boundaries = Some(next);
        stepper.step = Step::Closed;
        Ok(true)
    }
}

fn first_input(process: &Process) -> Option<&TopicName> {
    let topics = process.layout.subtopologies.iter().flat_map(|reader| &reader.topics);
    topics.filter(|(it, ..)| matches!(it, Topic::External(_))).map(|(_, name, _)| name).min()
}

/// The store of held rows. Only its first task uses it.
fn held_store<'t>(
    process: &Process,
    tasks: &'t mut BTreeMap<TaskId, ActiveTask>,
) -> Option<&'t mut Store> {
    let store = process.layout.plan.boundaries.as_ref()?.held?;
    let id = TaskId { place: process.layout.subtopology_of(store)?, partition: 0 };
    Some(tasks.get_mut(&id)?.task()?.state_mut().store_mut(store))
}

fn unreadable(error: DiskError) -> WorkerError {
    StateError::Disk { store: "held".to_owned(), error }.into()
}

/// Replaces the order that `records` have inherited from their inputs.
fn numbered(mut records: Vec<OutputRecord>, unit: i64, index: &mut usize) -> Vec<OutputRecord> {
    for record in &mut records {
        record.headers.retain(|header| header.key != ORDER_HEADER);
        record.headers.push(Header::new(ORDER_HEADER, format!("{unit}.{index}")));
        *index += 1;
    }
    records
}
