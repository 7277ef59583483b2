//! A task: one subtopology running on one partition.
//!
//! A task does no network I/O and reads no clock. Its caller supplies records and the time, and
//! takes the output records and state changes. Everything since the last commit can be rolled back.

use crate::serdes::BadData;
use crate::store::{LoggedChange, Store};
use crate::task_state::{
    Counts, Failure, Globals, OutputRecord, Source, State, StateError, StoreId, TaskConfig,
};
use crate::topology_graph::{EXTRACTION_FAILED, Every, Plan, Punctuation, Subtopology};
use crate::watermark::UNKNOWN;
use crate::window::millis;
use std::sync::Arc;
use std::time::Duration;

/// The largest valid record timestamp, in Unix milliseconds: the end of the year 9999. Adding
/// durations to a larger timestamp could overflow.
const TIMESTAMP_MAX: i64 = 253_402_300_799_999;

/// The only key in the store that persists a windowed aggregation's watermark.
const WATERMARK_KEY: &[u8] = b"watermark";

/// A stream task's stream time and the due times of its periodic callbacks. A rollback restores
/// these together with the state stores.
#[derive(Clone, Debug)]
struct Position {
    stream_time: i64,
    /// The time at which each periodic processor callback (punctuation) is next due. An element is
    /// `None` until its callback is first scheduled.
    due: Vec<Option<i64>>,
}

/// Processes the records of one partition of a subtopology.
#[derive(Debug)]
pub(crate) struct Task {
    plan: Arc<Plan>,
    state: State,
    due: Vec<Option<i64>>,
    committed: Position,
    /// How far a record's timestamp may be ahead of the wall clock, in milliseconds.
    ahead_max: i64,
}

impl Task {
    pub(crate) fn new(plan: &Arc<Plan>, globals: &Arc<Globals>, config: TaskConfig) -> Self {
        let due: Vec<Option<i64>> = plan.punctuations.iter().map(|_| None).collect();
        let stores = plan.stores.iter().map(|store| (store.name.clone(), store.shape));
        let mut state = State::new(stores, Arc::clone(globals), config);
        state.steps = vec![0; plan.nodes.len()];
        state.error_handler = plan.error_handler.clone();
        Self {
            state,
            committed: Position { stream_time: -1, due: due.clone() },
            due,
            ahead_max: TIMESTAMP_MAX,
            plan: Arc::clone(plan),
        }
    }

    /// Disables the punctuations of other subtopologies, which have their own tasks.
    pub(crate) fn restrict_to(&mut self, subtopology: &Subtopology) {
        for (punctuation, due) in self.plan.punctuations.iter().zip(&mut self.due) {
            if !subtopology.nodes.contains(&punctuation.node) {
                *due = Some(i64::MAX);
            }
        }
        self.committed.due.clone_from(&self.due);
    }

    /// Limits how far a record's timestamp may be ahead of the wall clock.
    pub(crate) fn set_ahead_max(&mut self, ahead_max: Duration) {
        self.ahead_max = millis(ahead_max);
    }

    /// Checks an input record's timestamp. If it is out of range, or too far ahead of the
    /// wall-clock time `wall_ms`, returns the error message with which the record goes to the
    /// dead-letter topic.
    pub(crate) fn timestamp_error(&self, timestamp: i64, wall_ms: i64) -> Option<String> {
        if !(0..=TIMESTAMP_MAX).contains(&timestamp) {
            return Some(format!("the record timestamp {timestamp} is negative"));
        }
        let is_ahead = timestamp.saturating_sub(wall_ms) > self.ahead_max;
        is_ahead.then(|| {
            format!("the record timestamp {timestamp} is more than `ahead_max` ahead of the clock")
        })
    }

    /// Processes one input record by passing it to the topology's source nodes whose indexes are in
    /// `readers`.
    pub(crate) fn process(
        &mut self,
        readers: &[usize],
        mut source: Source,
        wall_ms: i64,
    ) -> Result<(), StateError> {
        let timestamp = source.timestamp;
        let fault = if timestamp == EXTRACTION_FAILED {
            // With an old timestamp, retention would delete the dead letter at once.
            source.timestamp = wall_ms;
            Some(self.extraction_failure(&source))
        } else {
            self.timestamp_error(timestamp, wall_ms).map(Failure::Record)
        };
        let Self { plan, state, .. } = self;
        state.wall_ms = wall_ms;
        state.take(source);
        if let Some(failure) = fault {
            return settle(state, Err(failure));
        }
        state.stream_time = state.stream_time.max(timestamp);
        for reader in readers {
            let done = (plan.readers[*reader].read)(state);
            settle(state, done)?;
        }
        Ok(())
    }

    /// Repeats a failed timestamp extraction to find its cause.
    fn extraction_failure(&self, source: &Source) -> Failure {
        let Some(extract) = self.plan.extractors.get(source.topic.as_str()) else {
            return Failure::Record(format!(
                "the record timestamp {EXTRACTION_FAILED} is negative"
            ));
        };
        let failure =
            extract(source.key.as_deref(), source.value.as_deref(), &source.headers).err();
        failure.unwrap_or_else(|| BadData::transient("a timestamp extractor failed once").into())
    }

    /// Runs the punctuations that are due by stream time or wall-clock time.
    pub(crate) fn punctuate(&mut self, wall_ms: i64) -> Result<(), StateError> {
        let Self { plan, state, due, .. } = self;
        state.wall_ms = wall_ms;
        for (Punctuation { every, run, .. }, due) in plan.punctuations.iter().zip(due) {
            let (now, interval, first) = match every {
                Every::StreamTime(interval) => (state.stream_time, interval, 0),
                Every::WallClock(interval) => (wall_ms, interval, wall_ms + millis(*interval)),
            };
            let interval = millis(*interval).max(1);
            let at = *due.get_or_insert(first);
            if at <= now {
                // Missed intervals are skipped: the punctuation runs only once.
                *due = Some(at + ((now - at) / interval + 1) * interval);
                state.source = None;
                // The callback must see the records that have advanced stream time to `now`.
                flush_batches(plan, state)?;
                let done = run(state, now);
                settle(state, done)?;
            }
        }
        Ok(())
    }

    /// The time of the next punctuation by the wall clock, in Unix milliseconds.
    pub(crate) fn next_wall_clock_punctuation(&self) -> Option<i64> {
        let scheduled = self.plan.punctuations.iter().zip(&self.due);
        let by_clock = scheduled.filter(|(it, _)| matches!(it.every, Every::WallClock(_)));
        by_clock.filter_map(|(_, due)| *due).min()
    }

    /// The lowest watermark that closes `count` windows in one of the task's stores.
    pub(crate) fn watermark_to_close(&self, count: usize) -> Option<i64> {
        let stores = self.plan.fixed_windows.iter().map(|it| &self.state.stores[it.store.0]);
        stores.filter_map(|store| store.watermark_to_close(count)).min()
    }

    /// Passes the buffered records of all batch operators to their functions. Call before every
    /// commit, because the records' offsets already count as processed.
    pub(crate) fn flush_batches(&mut self) -> Result<(), StateError> {
        flush_batches(&self.plan, &mut self.state)
    }

    /// Loads the persisted watermarks of the windowed aggregations. Call once, after the restore
    /// and before the first record.
    pub(crate) fn load_watermarks(&mut self) -> Result<(), StateError> {
        for windows in &self.plan.fixed_windows {
            let Some(watermark_store) = windows.watermark_store else { continue };
            let persisted = self.state.get::<i64>(watermark_store, WATERMARK_KEY)?;
            self.state.store_mut(windows.store).load_watermark(persisted.map(|(_, it)| it));
        }
        for store in self.plan.watermarked_stores() {
            self.state.store_mut(store).load_watermark(Some(UNKNOWN));
        }
        Ok(())
    }

    /// Advances the watermark of the windowed aggregations among `stores`, and emits the final
    /// results of the windows that close. Call before every commit, so that a window store is never
    /// committed without its watermark.
    pub(crate) fn close_windows(
        &mut self,
        stores: &[StoreId],
        watermark: i64,
    ) -> Result<(), StateError> {
        let Self { plan, state, .. } = self;
        state.source = None;
        for windows in plan.fixed_windows.iter().filter(|it| stores.contains(&it.store)) {
            let Some(watermark_store) = windows.watermark_store else { continue };
            let (before, now) = state.store_mut(windows.store).advance_watermark(watermark);
            let persisted = state.get::<i64>(watermark_store, WATERMARK_KEY)?;
            if persisted.is_none_or(|(_, persisted)| persisted != now) {
                let wall_ms = state.wall_ms;
                state.store_mut(watermark_store).put(WATERMARK_KEY, wall_ms, &now.to_be_bytes());
            }
            let done = (windows.close)(state, before, now);
            settle(state, done)?;
        }
        for store in plan.watermarked_stores().filter(|store| stores.contains(store)) {
            state.store_mut(store).advance_watermark(watermark);
        }
        Ok(())
    }

    /// Limits the stream time of the stores that need it. Without a `committed` limit, they are new
    /// or have had none, and continue from their stream time. Call once, before `load_watermarks`.
    pub(crate) fn load_time_limit(&mut self, committed: Option<i64>) {
        // A topology that has gained `use_watermarks` has closed its windows only up to the limit.
        for windows in self.plan.fixed_windows.iter().filter(|it| it.watermark_store.is_some()) {
            self.state.store_mut(windows.store).load_time_limit(committed.unwrap_or(i64::MAX));
        }

        let limited = &self.plan.time_limits.stores;
        let newest = limited.iter().map(|store| self.state.stores[store.0].newest_time()).max();
        for store in limited {
            self.state.store_mut(*store).load_time_limit(committed.or(newest).unwrap_or(UNKNOWN));
        }
    }

    /// The limit of stream time, if one of `stores` has it.
    pub(crate) fn time_limit(&self, stores: &[StoreId]) -> Option<i64> {
        let store = self.plan.time_limits.stores.iter().find(|store| stores.contains(store))?;
        Some(self.state.stores[store.0].time_limit())
    }

    /// The time up to which the limit must rise before it holds nothing back.
    pub(crate) fn time_beyond_limit(&self) -> Option<i64> {
        let limited = self.plan.time_limits.stores.iter().map(|it| &self.state.stores[it.0]);
        limited.filter(|it| it.newest_time() > it.time_limit()).map(Store::newest_time).max()
    }

    /// Lets the stream time of `stores` advance up to `watermark`, and emits what that closes.
    pub(crate) fn raise_time_limit(
        &mut self,
        stores: &[StoreId],
        watermark: i64,
    ) -> Result<(), StateError> {
        let Self { plan, state, .. } = self;
        state.source = None;
        for store in plan.time_limits.stores.iter().filter(|store| stores.contains(store)) {
            let (before, now) = state.store_mut(*store).raise_time_limit(watermark);
            let closer = plan.time_limits.closers.iter().find(|(closed, _)| closed == store);
            if let Some((_, close)) = closer.filter(|_| now > before) {
                let done = close(state, before, now);
                settle(state, done)?;
            }
        }
        Ok(())
    }

    /// With `Updates::Last`, forwards the table changes since the last commit to the downstream
    /// operators. Does nothing in other modes.
    ///
    /// The state stores are handled in topology order, so the changes that this causes in
    /// downstream stores are forwarded in the same call.
    pub(crate) fn emit(&mut self) -> Result<(), StateError> {
        if !self.state.config.emits_on_commit {
            return Ok(());
        }
        let Self { plan, state, .. } = self;
        state.source = None;
        for (place, store) in plan.stores.iter().enumerate() {
            let Some(emit) = &store.emit else { continue };
            let changes = state.checked(StoreId(place), state.stores[place].changes())?;
            for changed in changes {
                let done = emit(state, changed);
                settle(state, done)?;
            }
            flush_batches(plan, state)?;
        }
        Ok(())
    }

    /// The pending output records, for the caller to drain.
    pub(crate) fn written(&mut self) -> &mut Vec<OutputRecord> {
        &mut self.state.written
    }

    /// Whether a store has changed since the last commit.
    pub(crate) fn is_changed(&self) -> bool {
        self.state.stores.iter().any(Store::is_changed)
    }

    /// The changes since the last commit, by store.
    pub(crate) fn changelog(&self) -> Result<Vec<(StoreId, Vec<LoggedChange<'_>>)>, StateError> {
        let stores = self.state.stores.iter().enumerate().filter(|(_, store)| store.is_changed());
        let changes = stores.map(|(place, store)| {
            let id = StoreId(place);
            Ok((id, self.state.checked(id, store.changelog())?))
        });
        changes.collect()
    }

    /// Makes the stream task's current state the one that a rollback returns to. This covers its
    /// state stores, its stream time and the schedule of its periodic callbacks.
    pub(crate) fn commit(&mut self) {
        let stream_time = self.state.stream_time;
        self.committed = Position { stream_time, due: self.due.clone() };
        self.state.stores.iter_mut().for_each(Store::commit);
    }

    /// Returns the stream task to its state at the last commit.
    pub(crate) fn roll_back(&mut self) {
        self.state.written.clear();
        self.state.batches.clear();
        self.state.stores.iter_mut().for_each(Store::roll_back);
        let Position { stream_time, due } = self.committed.clone();
        (self.state.stream_time, self.due) = (stream_time, due);
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    pub(crate) fn counts(&self) -> Counts {
        self.state.counts
    }

    /// The approximate memory use of the task's stores, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.state.stores.iter().map(Store::bytes).sum()
    }
}

/// Operators are flushed in topology order, so one call also empties the buffers that it fills.
fn flush_batches(plan: &Plan, state: &mut State) -> Result<(), StateError> {
    for flush in &plan.batch_operators {
        let done = flush(state);
        settle(state, done)?;
    }
    Ok(())
}

fn settle(state: &mut State, done: Result<(), Failure>) -> Result<(), StateError> {
    match done {
        Ok(()) => {}
        Err(Failure::Record(reason)) => state.dead_letter(&reason),
        Err(Failure::State(error)) => return Err(error),
    }
    match state.stop_reason.take() {
        Some(reason) => Err(StateError::Stopped(reason)),
        None => Ok(()),
    }
}
