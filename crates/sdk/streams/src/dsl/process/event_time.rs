//! The parts of the Processor API that follow the watermark: timers, and stores of recent events.

use super::stores::{StoreHandle, Stores};
use super::{Context, ProcessError, Processor};
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions, window_key, window_of};
use crate::task_state::{Failure, State, StateError, StoreId};
use crate::topology_graph::{FixedWindowPlan, StorePlan, Types};
use crate::watermark::UNKNOWN;
use crate::window::millis;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A handle to a store of a processor that keeps any number of values per key and timestamp.
#[derive(Debug)]
pub struct EventStore<K, V> {
    handle: StoreHandle,
    types: PhantomData<fn() -> (K, V)>,
}

/// A value of an [`EventStore`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StoredEvent<V> {
    /// The timestamp of the record that added the value, in Unix milliseconds.
    pub timestamp: i64,
    /// Distinguishes the values that have the same key and timestamp.
    pub number: u32,
    /// The value.
    pub value: V,
}

/// A window store whose entries last until the watermark is more than `delay` past their start.
fn until_watermark(delay: Duration) -> StoreOptions {
    StoreOptions::new(Kind::Windows { retention: millis(delay).saturating_add(1) })
}

impl Stores<'_> {
    /// Adds a store that keeps each value until the watermark is more than `retention` past its
    /// timestamp. It needs [`use_watermarks`](crate::Topology::use_watermarks).
    pub fn events<K: Data, V: Data>(&self, name: &str, retention: Duration) -> EventStore<K, V> {
        let options = until_watermark(retention).sorted();
        let mut plan = self.topology.plan();
        let store =
            plan.store(StorePlan::new(name, options, Types::of_windows::<K, V>(), self.node));
        plan.watermarked.insert(name.to_owned());
        plan.needs_watermarks.push(name.to_owned());
        EventStore { handle: StoreHandle { store, owner: self.node }, types: PhantomData }
    }

    /// Adds the store of a processor's event timers. Each is a window of 1 ms without a value.
    pub(super) fn event_timers<K: Data>(&self, name: &str, delay: Duration) -> StoreId {
        let name = format!("{name}-timers");
        let options = until_watermark(delay).timed(true);
        let mut plan = self.topology.plan();
        let store =
            plan.store(StorePlan::new(&name, options, Types::of_windows::<K, ()>(), self.node));
        plan.needs_watermarks.push(name);
        store
    }

    /// Calls `fire` for each timer in `store` that the watermark passes by more than `delay`.
    pub(super) fn on_event_timers<K: Data>(
        &self,
        store: StoreId,
        delay: Duration,
        fire: impl Fn(&mut State, &K, i64) -> Result<(), ProcessError> + Send + Sync + 'static,
    ) {
        let delay = millis(delay);
        let close = move |state: &mut State, before: i64, now: i64| {
            let first = before.saturating_sub(delay).max(0);
            let last = now.saturating_sub(delay).saturating_sub(1);
            for (timer, _) in state.store_mut(store).between(first, last) {
                let Some((key, time)) = window_of(&timer) else { continue };
                let key: K = state.read(store, key)?;
                match fire(state, &key, time) {
                    Err(ProcessError(Failure::Record(reason))) => state.dead_letter(&reason),
                    fired => fired.map_err(|ProcessError(failure)| failure)?,
                }
            }
            Ok(())
        };

        let timers = FixedWindowPlan { store, watermark_store: None, close: Arc::new(close) };
        self.topology.plan().fixed_windows.push(timers);
    }
}

impl<P: Processor> Context<'_, P> {
    /// Returns the watermark up to which the processor's event timers have fired, in Unix
    /// milliseconds. It is −1 while it is unknown, or without [`Processor::event_timer_delay`].
    pub fn watermark(&self) -> i64 {
        self.timers.and_then(|store| self.state.stores[store.0].watermark()).unwrap_or(UNKNOWN)
    }

    /// Calls [`Processor::on_event_timer`] once the watermark is more than the processor's
    /// [delay](Processor::event_timer_delay) past `time`, in Unix milliseconds. Equal timers fire
    /// once. Pending timers stay in memory.
    ///
    /// Fails if that has already happened, or if `time` is negative.
    pub fn set_event_timer(&mut self, key: &P::StateKey, time: i64) -> Result<(), ProcessError> {
        let Some(store) = self.timers else {
            let reason = "a processor sets an event timer: implement `event_timer_delay` for it";
            return Err(StateError::Stopped(reason.to_owned()).into());
        };
        if self.state.stores[store.0].is_behind_watermark(time) || time < 0 {
            return Err(ProcessError::new(format_args!("the time {time} of a timer has passed")));
        }

        let key = window_key(&self.state.raw(key)?, time, 0);
        Ok(self.state.put(store, &key, time, &())?)
    }

    /// Counts the current record as late, as a closed window does.
    pub fn drop_late(&mut self) {
        self.state.drop_late();
    }
}

impl<K: Data, V: Data> EventStore<K, V> {
    /// Stores `value` with the timestamp of the current record or timer. Returns its
    /// [number](StoredEvent::number).
    pub fn add<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        value: &V,
    ) -> Result<u32, ProcessError> {
        let store = self.handle.open(context.node)?;
        if context.time < 0 {
            return Err(ProcessError::new("the timestamp of an event is negative"));
        }

        let number = context.state.store_mut(store).next_number();
        let key = window_key(&context.state.raw(key)?, context.time, number);
        context.state.put(store, &key, context.time, value)?;
        Ok(number)
    }

    /// Deletes a value of `key` that [`between`](Self::between) has returned.
    pub fn remove<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        event: &StoredEvent<V>,
    ) -> Result<(), ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = window_key(&context.state.raw(key)?, event.timestamp, event.number);
        context.state.store_mut(store).remove(&key);
        Ok(())
    }

    /// Returns the values of `key` whose timestamps are in `from..=to`, oldest first.
    pub fn between<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        from: i64,
        to: i64,
    ) -> Result<Vec<StoredEvent<V>>, ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = context.state.raw(key)?;
        let found = context.state.stores[store.0].numbered_windows(&key, from, to);

        let mut events = Vec::new();
        for (timestamp, number, entry) in context.state.checked(store, found)? {
            let value = context.state.read(store, &entry.value)?;
            events.push(StoredEvent { timestamp, number, value });
        }
        Ok(events)
    }
}
