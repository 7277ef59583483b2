//! Runs a topology whose output changes only between its source's transactions
//! (`docs/design/commit-boundaries.md`).
//!
//! A *step* processes the inputs from one boundary to a later one, and then publishes its output.
//!
//! ```text
//! Closed --> Open: a cut has records, or a timer has output
//! Open --> Publishing: every input has reached the step's boundary
//! Publishing --> Closed: all held rows are in a transaction
//! ```
//!
//! A commit waits for `Closed`, unless a step is long. It then stores the held rows, and the task's
//! next owner starts with an open step.

mod cut;
mod held_rows;
mod publication;
mod stages;

use super::{ActiveTask, BUSY_POLL_TIMEOUT, Phase, Worker, WorkerError};
use crate::application::instance_state::Process;
use crate::boundary::{Boundaries, OutputProgress, UnitLimit};
use cut::{Cut, Head, Offsets};
use held_rows::HeldRows;
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::TopicName;
use stages::Stages;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The time between the commits of a long step, which bounds its uncommitted state.
const LONG_STEP_INTERVAL: Duration = Duration::from_secs(1);

/// A worker that is further behind merges the units into one step, which is faster.
const UNIT_STEPS_MAX: i64 = 1024;

/// The most input records whose intermediate results are in memory at once.
const BATCH_RECORDS_MAX: usize = 16_384;

/// The longest pause between two lookups while the frontier stands still.
const LOOKUP_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The state of a worker that commits at boundaries. A rollback or a rebalance replaces it.
#[derive(Debug)]
pub(super) struct Stepper {
    /// The argument of the topology's function that finds a frontier.
    run: u64,
    stages: Stages,
    rows: HeldRows,
    /// Whether the store has held rows. `None` until the tasks are restored.
    has_stored_rows: Option<bool>,
    step: Step,
    cut: Option<Cut>,
    /// The limits of the last finished cut. `None` until the first has drained the repartition topics.
    reached: Option<BTreeMap<TopicName, UnitLimit>>,
    lookup: Option<oneshot::Receiver<Option<Cut>>>,
    lookup_at: Monotonic,
    /// When the lookups began to find no record that can be processed.
    stalled_at: Option<Monotonic>,
    /// The time at which an open step is interrupted by a commit.
    interrupt_at: Monotonic,
    boundaries: Option<Boundaries>,
    committed: Option<OutputProgress>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Closed,
    Open {
        /// The boundary after the step's only unit, or `None` if it goes on to the frontier.
        unit_end: Option<i64>,
        straggler: Straggler,
    },
    Publishing {
        /// The output's boundaries afterwards.
        next: Boundaries,
        /// The index of the next record in the step's unit.
        index: usize,
    },
}

/// Whether a step has read a record that no new unit covers, such as one of `CREATE OR REPLACE`.
/// The cut may have only a part of that record's transaction, but the next one has all of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Straggler {
    None,
    Seen,
    Covered,
}

const MERGED_STEP: Step = Step::Open { unit_end: None, straggler: Straggler::None };

impl Stepper {
    /// Returns `None` unless the topology commits at boundaries.
    pub(super) fn new(process: &Process) -> Option<Self> {
        let now = process.env.clock.monotonic();
        process.layout.plan.boundaries.as_ref().map(|_| Self {
            run: process.env.random.next_u64(),
            stages: Stages::new(&process.layout),
            rows: HeldRows::default(),
            has_stored_rows: None,
            step: Step::Closed,
            cut: None,
            reached: None,
            lookup: None,
            lookup_at: now,
            stalled_at: None,
            interrupt_at: now,
            boundaries: None,
            committed: None,
        })
    }

    /// Whether the output is that of all processed input, and says so.
    pub(super) fn is_at_boundary(&self) -> bool {
        self.step == Step::Closed && self.boundaries.is_some()
    }

    /// Whether a commit is due, if a step is in progress. Otherwise the usual interval applies.
    pub(super) fn is_interrupt_due(&self, now: Monotonic) -> Option<bool> {
        (self.step != Step::Closed).then_some(now >= self.interrupt_at)
    }

    /// Forgets the end offsets, because an input may no longer reach them.
    pub(super) fn forget_cut(&mut self) {
        self.cut = None;
        self.lookup = None;
        if let Step::Open { unit_end, .. } = &mut self.step {
            *unit_end = None;
        }
    }

    pub(super) fn has_uncommitted_progress(&self) -> bool {
        self.progress() != self.committed
    }

    pub(super) fn commit(&mut self, now: Monotonic) {
        self.committed = self.progress();
        self.interrupt_at = now + LONG_STEP_INTERVAL;
    }

    pub(super) fn progress(&self) -> Option<OutputProgress> {
        let is_held = self.step != Step::Closed;
        self.has_stored_rows.map(|_| OutputProgress { boundaries: self.boundaries, is_held })
    }

    /// The boundaries of an output with its own units, after another step.
    fn next_by_clock(&self, wall_ms: i64) -> Boundaries {
        let open = self.boundaries.map_or(0, |it| it.open).max(wall_ms.saturating_mul(1000));
        Boundaries { first: 0, open: open + 1 }
    }
}

impl Worker {
    /// Processes the queued records, until a commit is due or the worker must wait.
    pub(super) async fn run_steps(&mut self) -> Result<(), WorkerError> {
        let subtopologies = self.process.layout.subtopologies.iter();
        let count: usize =
            subtopologies.map(|it| usize::try_from(it.partitions).unwrap_or(0)).sum();
        let running = self.tasks.values().filter(|it| matches!(it.phase, Phase::Running(..)));
        if running.count() < count {
            return Ok(());
        }

        let Some(mut stepper) = self.stepper.take() else { return Ok(()) };
        let result = self.advance(&mut stepper).await;
        self.stepper = Some(stepper);
        result
    }

    fn positions(&self) -> Offsets {
        self.consumer.next_offsets().into_iter().map(|(at, next)| (at, next.offset)).collect()
    }

    async fn advance(&mut self, stepper: &mut Stepper) -> Result<(), WorkerError> {
        let clock = Arc::clone(&self.process.env.clock);
        if stepper.has_stored_rows.is_none() {
            let has_rows = self.has_stored_rows()?;
            stepper.has_stored_rows = Some(has_rows);
            stepper.step = if has_rows { MERGED_STEP } else { Step::Closed };
        }
        self.run_timers(stepper).await?;

        let positions = self.positions();
        loop {
            let step = stepper.step;
            let has_advanced = match step {
                Step::Publishing { next, index } => {
                    self.publish(stepper, next, index).await? && clock.monotonic() < self.commit_at
                }
                _ if stepper.cut.is_none() => self.look_up_cut(stepper, &positions).await,
                Step::Closed => self.open_step(stepper, &positions),
                Step::Open { .. } => self.process_batch(stepper, &positions).await?,
            };
            let is_long = matches!(stepper.step, Step::Open { .. })
                && clock.monotonic() >= stepper.interrupt_at;
            if !has_advanced || is_long {
                return Ok(());
            }
        }
    }

    /// The output of timers is a step of its own, or joins the open one.
    async fn run_timers(&mut self, stepper: &mut Stepper) -> Result<(), WorkerError> {
        if self.process.layout.plan.punctuations.is_empty()
            || stepper.reached.is_none()
            || matches!(stepper.step, Step::Publishing { .. })
        {
            return Ok(());
        }

        let wall_ms = self.process.env.clock.wall_ms();
        for task in self.tasks.values_mut().filter_map(ActiveTask::task) {
            task.punctuate(wall_ms)?;
        }
        self.run_stages(stepper).await?;
        if stepper.step == Step::Closed && !stepper.rows.is_empty() {
            stepper.step = Step::Publishing { next: stepper.next_by_clock(wall_ms), index: 0 };
        }
        Ok(())
    }

    async fn run_stages(&mut self, stepper: &mut Stepper) -> Result<(), WorkerError> {
        let (layout, wall_ms) = (&self.process.layout, self.process.env.clock.wall_ms());
        let mut others = stepper.stages.run(layout, &mut self.tasks, &mut stepper.rows, wall_ms)?;
        self.transaction.send(layout, &mut others).await
    }

    /// Starts a lookup if one is needed, and waits briefly for it. It runs in the background, so
    /// that the worker keeps polling. Returns whether there is a cut now.
    async fn look_up_cut(&mut self, stepper: &mut Stepper, positions: &Offsets) -> bool {
        let clock = &*self.process.env.clock;
        let now = clock.monotonic();
        let mut lookup = match stepper.lookup.take() {
            Some(lookup) => lookup,
            None if now < stepper.lookup_at => return false,
            None if stepper.is_at_boundary()
                && self.tasks.values().all(|work| work.inputs.is_empty()) =>
            {
                stepper.stalled_at = None;
                return false;
            }
            None => self.start_cut_lookup(stepper, positions.clone()),
        };

        let Ok(found) = timer::until(clock, now + BUSY_POLL_TIMEOUT, &mut lookup).await else {
            stepper.lookup = Some(lookup);
            return false;
        };
        // Processing a record cancels this pause.
        let stalled = now.saturating_sub(*stepper.stalled_at.get_or_insert(now));
        stepper.lookup_at = now + (stalled / 4).clamp(BUSY_POLL_TIMEOUT, LOOKUP_PAUSE_MAX);
        stepper.cut = found.ok().flatten();
        stepper.cut.is_some()
    }

    fn start_cut_lookup(&self, stepper: &Stepper, seen: Offsets) -> oneshot::Receiver<Option<Cut>> {
        let (run, is_first) = (stepper.run, stepper.reached.is_none());
        let (client, process) = (self.client.clone(), Arc::clone(&self.process));
        let (mut sender, lookup) = oneshot::channel();
        let task = async move {
            let cut = tokio::select! {
                biased;
                // The worker has stopped or rolled back.
                () = sender.closed() => return,
                cut = Cut::find(&client, &process, seen, run, is_first) => cut,
            };
            drop(sender.send(cut));
        };
        self.process.env.spawn.spawn("streams frontier", Box::pin(task));
        lookup
    }

    /// Opens the next step of the cut, or finishes the cut. Returns `false` to wait for records.
    fn open_step(&mut self, stepper: &mut Stepper, positions: &Offsets) -> bool {
        let Some(cut) = &stepper.cut else { return false };
        let mut lowest: Option<i64> = None;
        for input in self.tasks.values_mut().flat_map(|work| work.inputs.iter_mut()) {
            let position = positions.get(&input.partition).copied();
            match cut.heads(&input.partition, position, None)(input.first()) {
                Head::Unknown => return false,
                Head::Before(unit) => {
                    lowest = Some(unit.unwrap_or(0).min(lowest.unwrap_or(i64::MAX)));
                }
                Head::End => {}
            }
        }

        stepper.interrupt_at = self.process.env.clock.monotonic() + LONG_STEP_INTERVAL;
        match (stepper.boundaries, cut.frontier.shared, lowest) {
            (Some(own), Some(shared), Some(unit))
                if shared.first <= own.open
                    && own.open <= unit
                    && shared.open - unit <= UNIT_STEPS_MAX =>
            {
                stepper.step = Step::Open { unit_end: Some(unit + 1), straggler: Straggler::None };
            }
            (Some(own), shared, None) => {
                stepper.boundaries = Some(shared.map_or(own, |it| own.extended_to(it)));
                stepper.reached = stepper.cut.take().map(|cut| cut.frontier.limits);
            }
            _ => stepper.step = MERGED_STEP,
        }
        true
    }

    /// Processes queued records of the open step. Returns `false` to wait for more.
    async fn process_batch(
        &mut self,
        stepper: &mut Stepper,
        positions: &Offsets,
    ) -> Result<bool, WorkerError> {
        let (Some(cut), Step::Open { unit_end, mut straggler }) = (&stepper.cut, stepper.step)
        else {
            return Ok(false);
        };
        let (now, wall_ms) = (self.process.env.clock.monotonic(), self.process.env.clock.wall_ms());

        // The records in a repartition topic are older than those that earlier stages would pass to
        // its tasks. So these topics come first, from the last stage on, and `None` is the rest.
        let leftovers = stepper.stages.topics().rev().filter(|_| stepper.reached.is_none());
        let mut count = 0;
        let mut is_complete = true;
        for only in leftovers.map(Some).chain([None]) {
            for work in self.tasks.values_mut() {
                let Phase::Running(task, _) = &mut work.phase else { continue };
                for input in work.inputs.iter_mut() {
                    let topic = &input.partition.topic;
                    if only.is_some_and(|only| only != topic) {
                        continue;
                    }
                    let is_numbered = cut.frontier.limits.contains_key(topic);
                    let reached = stepper.reached.as_ref().and_then(|it| Some(it.get(topic)?.open));
                    let position = positions.get(&input.partition).copied();
                    let head = cut.heads(&input.partition, position, unit_end);

                    while count < BATCH_RECORDS_MAX
                        && let Head::Before(unit) = head(input.first())
                        && let Some((readers, source)) = input.pop()
                    {
                        if is_numbered && (unit.is_none() || unit < reached) {
                            straggler = straggler.after_record();
                        }
                        task.process(readers, source, wall_ms)?;
                        count += 1;
                    }
                    is_complete &= head(input.first()) == Head::End;
                }
            }
            if count > 0 && only.is_some() {
                is_complete = false;
            }
            if !is_complete {
                break;
            }
        }

        let next = match (cut.frontier.shared, stepper.boundaries.zip(unit_end)) {
            (Some(_), Some((own, open))) => Boundaries { open, ..own },
            (Some(shared), None) => Boundaries { first: shared.open, open: shared.open },
            (None, _) => stepper.next_by_clock(wall_ms),
        };
        if count > 0 {
            (stepper.stalled_at, stepper.lookup_at) = (None, now);
            self.note_work();
            self.run_stages(stepper).await?;
            tokio::task::yield_now().await;
        }

        stepper.step = match straggler {
            _ if !is_complete => Step::Open { unit_end, straggler },
            Straggler::Seen => {
                stepper.cut = None;
                Step::Open { unit_end: None, straggler: Straggler::Covered }
            }
            Straggler::None | Straggler::Covered => Step::Publishing { next, index: 0 },
        };
        Ok(count > 0 || is_complete)
    }
}

impl Straggler {
    fn after_record(self) -> Self {
        if self == Self::None { Self::Seen } else { self }
    }
}
