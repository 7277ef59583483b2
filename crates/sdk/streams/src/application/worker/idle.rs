//! Lets the worker of an application with a host sleep until it has work (`docs/design/streams.md`).

use super::{ActiveTask, Phase, SAVE_INTERVAL, Worker, WorkerError};
use crate::application::host::WatchedInputs;
use crate::application::idleness::{IDLE_AFTER, WatermarkNeeds};
use crate::application::settings::GroupProtocol;
use keld_transport::timer;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The time between two attempts to sleep, each of which checks the topics.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two saves of a sleeping worker, which only keep its snapshots from expiring.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);

/// How long a worker stays awake if it is woken again for records that it has not received. This
/// spans several quota windows, so that the watcher's fetches leave room for the worker's.
const STALLED_AWAKE_TIME: Duration = Duration::from_secs(60);

impl Worker {
    /// Notes that this thread has had work. Watermark records are none, because idle tasks send them.
    pub(super) fn note_work(&mut self) {
        let process = &self.process;
        if process.settings.host.is_none() {
            return;
        }

        let now = process.env.clock.monotonic();
        self.idle_at = now + IDLE_AFTER;
        if process.layout.plan.idle_timeout_ms.is_some() {
            process.idleness.note_work(now);
        }
    }

    /// Tells the other threads when this one needs their watermarks. Call only right after a commit.
    pub(super) fn report_watermark_needs(&self) {
        if self.process.settings.host.is_none() {
            return;
        }

        let mut needs = WatermarkNeeds { quiet_since_ms: i64::MAX, goal_ms: i64::MAX, tasks: 0 };
        for work in self.tasks.values() {
            let (Phase::Running(task, _), Some(state)) = (&work.phase, &work.watermark) else {
                continue;
            };
            let tracker = state.tracker();
            let goals =
                [task.watermark_to_close(1), task.time_beyond_limit(), tracker.backfill_end_ms()];
            needs.goal_ms = goals.into_iter().flatten().fold(needs.goal_ms, i64::min);
            needs.quiet_since_ms = tracker.quiet_since_ms().min(needs.quiet_since_ms);
            needs.tasks += 1;
        }
        self.process.idleness.report(self.thread, needs);
    }

    /// The time for which watermarks need not follow the clock, or `None` if they must now.
    pub(super) fn watermark_rest(&self) -> Option<Duration> {
        let process = &self.process;
        process.settings.host.as_ref()?;
        let Some(idle_timeout_ms) = process.layout.plan.idle_timeout_ms else {
            return Some(Duration::MAX);
        };

        let clock = &process.env.clock;
        let subtopologies = process.layout.subtopologies.iter();
        let tasks: usize =
            subtopologies.map(|it| usize::try_from(it.partitions).unwrap_or(0)).sum();
        let until_ms =
            process.idleness.watermarks_rest_until(clock.monotonic(), tasks, idle_timeout_ms)?;
        let rest_ms = u64::try_from(until_ms.saturating_sub(clock.wall_ms())).ok()?;
        Some(Duration::from_millis(rest_ms))
    }

    /// If the worker has been idle, closes its connections and returns once it may have work again.
    /// Call only right after a commit.
    pub(super) async fn sleep_if_idle(&mut self) -> Result<(), WorkerError> {
        let process = Arc::clone(&self.process);
        let Some(host) = &process.settings.host else { return Ok(()) };
        let clock = &*process.env.clock;
        if clock.monotonic() < self.idle_at || !self.can_sleep() {
            return Ok(());
        }

        self.idle_at = clock.monotonic() + ATTEMPT_INTERVAL;
        let Some(inputs) = self.watched_inputs().await? else { return Ok(()) };
        let positions = inputs.positions.clone();
        let mut changed = host.watcher().changed(inputs);
        self.purge_at = clock.monotonic();
        self.purge();
        let _idle = process.idleness.enter();

        // From here on, work in another thread either ends the rest or wakes this one.
        let mut woken = pin!(process.idleness.woken());
        // The first timeout is short, to close the connections that the purge opens.
        let mut timeout_max = ATTEMPT_INTERVAL;
        let mut awake_time = IDLE_AFTER;
        while let Some(rest) = self.watermark_rest().filter(|_| !process.is_stopping()) {
            let timeout = rest.min(self.until_punctuation()).min(timeout_max);
            timeout_max = SAVE_INTERVAL;
            self.client.close_connections();
            tokio::select! {
                biased;
                _ = &mut changed => {
                    if self.woken_positions == positions {
                        awake_time = STALLED_AWAKE_TIME;
                    }
                    self.woken_positions = positions;
                    break;
                }
                () = self.consumer.idle() => break,
                () = &mut woken => break,
                () = process.call(self.thread) => break,
                () = timer::sleep(clock, timeout) => {}
            }

            if self.punctuation_has_work()? {
                break;
            }
            if clock.monotonic() >= self.save_at {
                self.save(|_| true).await?;
                self.save_at = clock.monotonic() + RENEWAL_INTERVAL;
            }
        }

        self.save_at = self.save_at.min(clock.monotonic() + SAVE_INTERVAL);
        // The next turn fetches the records that woke the worker, so it must not sleep again first.
        self.idle_at = clock.monotonic() + awake_time;
        Ok(())
    }

    fn can_sleep(&self) -> bool {
        let plan = &self.process.layout.plan;
        let is_done =
            |work: &ActiveTask| matches!(work.phase, Phase::Running(..)) && work.inputs.is_empty();

        self.process.settings.protocol == GroupProtocol::Classic
            && plan.patterns.is_empty()
            && plan.globals.is_empty()
            && !self.writers.is_busy()
            && self.stepper.as_ref().is_none_or(|it| self.tasks.is_empty() || it.is_at_boundary())
            && self.tasks.values().all(is_done)
            && self.watermark_rest().is_some_and(|rest| rest > IDLE_AFTER)
    }

    /// `None` if a position or a topic is unknown, so that only this worker can watch it.
    async fn watched_inputs(&mut self) -> Result<Option<WatchedInputs>, WorkerError> {
        let layout = &self.process.layout;
        let assigned = self.consumer.assignment();
        let mut names: Vec<_> = layout.outside().collect();
        names.extend(assigned.iter().map(|partition| partition.topic.clone()));
        let Ok(known) = self.client.refresh_topics(names.clone(), false).await else {
            return Ok(None);
        };
        layout.check_growth(&known).map_err(WorkerError::Fatal)?;

        let mut topics = BTreeMap::new();
        for name in names {
            let Some(topic) = known.topics.get(&name) else { return Ok(None) };
            topics.insert(name, (topic.id, topic.partitions.len()));
        }
        let offsets = self.consumer.next_offsets().into_iter();
        let positions: BTreeMap<_, _> = offsets.map(|(at, next)| (at, next.offset)).collect();
        Ok((positions.len() == assigned.len()).then_some(WatchedInputs { positions, topics }))
    }

    fn until_punctuation(&mut self) -> Duration {
        let tasks = self.tasks.values_mut().filter_map(ActiveTask::task);
        let Some(due_ms) = tasks.filter_map(|task| task.next_wall_clock_punctuation()).min() else {
            return Duration::MAX;
        };
        let left_ms = due_ms.saturating_sub(self.process.env.clock.wall_ms());
        Duration::from_millis(u64::try_from(left_ms).unwrap_or(0))
    }

    /// Runs the punctuations that are due. Returns whether they have left anything to commit.
    fn punctuation_has_work(&mut self) -> Result<bool, WorkerError> {
        let wall_ms = self.process.env.clock.wall_ms();
        let mut has_work = false;
        for task in self.tasks.values_mut().filter_map(ActiveTask::task) {
            task.punctuate(wall_ms)?;
            task.flush_batches()?;
            has_work |= task.is_changed() || !task.written().is_empty();
        }
        Ok(has_work)
    }
}
