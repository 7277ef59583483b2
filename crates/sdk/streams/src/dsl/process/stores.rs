//! The further key-value and window stores of a processor.

use super::{Context, ProcessError, Processor};
use crate::dsl::Topology;
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions, window_key};
use crate::task_state::{StateError, StoreId};
use crate::topology_graph::{NodeId, StorePlan, Types};
use crate::window::millis;
use std::marker::PhantomData;
use std::time::Duration;

/// Declares the stores of a processor, in
/// [`Stream::process_with_stores`](crate::Stream::process_with_stores).
#[derive(Debug)]
pub struct Stores<'t> {
    pub(super) topology: &'t Topology,
    pub(super) node: NodeId,
}

/// A handle to a key-value store of a processor.
#[derive(Debug)]
pub struct KeyValueStore<K, V> {
    handle: StoreHandle,
    types: PhantomData<fn() -> (K, V)>,
}

/// A handle to a window store of a processor, which has one value per key and window start.
#[derive(Debug)]
pub struct WindowStore<K, V> {
    handle: StoreHandle,
    types: PhantomData<fn() -> (K, V)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StoreHandle {
    pub(super) store: StoreId,
    pub(super) owner: NodeId,
}

impl StoreHandle {
    /// Another processor may run in a task that does not restore this store.
    pub(super) fn open(self, processor: NodeId) -> Result<StoreId, StateError> {
        if self.owner == processor {
            return Ok(self.store);
        }
        let reason = "a processor uses a store of another processor: declare a store for each";
        Err(StateError::Stopped(reason.to_owned()))
    }
}

impl Stores<'_> {
    /// Adds a key-value store.
    pub fn key_value<K: Data, V: Data>(&self, name: &str) -> KeyValueStore<K, V> {
        let options = StoreOptions::new(Kind::Keys { kept: None }).sorted();
        let store = self.topology.store::<K, V>(name, options, self.node);
        KeyValueStore { handle: StoreHandle { store, owner: self.node }, types: PhantomData }
    }

    /// Adds a window store. A window expires once the task has stored one that starts `retention`
    /// later.
    pub fn windows<K: Data, V: Data>(&self, name: &str, retention: Duration) -> WindowStore<K, V> {
        let retention = millis(retention);
        if retention < 1 {
            self.topology.problem(format!("the retention of `{name}` must be at least 1 ms"));
        }
        let options = StoreOptions::new(Kind::Windows { retention }).sorted();
        let store = StorePlan::new(name, options, Types::of_windows::<K, V>(), self.node);
        let store = self.topology.plan().store(store);
        WindowStore { handle: StoreHandle { store, owner: self.node }, types: PhantomData }
    }
}

impl<K: Data, V: Data> KeyValueStore<K, V> {
    /// Returns the value of `key`.
    pub fn get<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
    ) -> Result<Option<V>, ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = context.state.raw(key)?;
        Ok(context.state.get::<V>(store, &key)?.map(|(_, value)| value))
    }

    /// Stores `value` under `key`.
    pub fn put<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        value: &V,
    ) -> Result<(), ProcessError> {
        let time = context.time;
        self.put_at(context, key, value, time)
    }

    /// Like [`Context::put_at`].
    pub fn put_at<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        value: &V,
        time: i64,
    ) -> Result<(), ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = context.state.raw(key)?;
        Ok(context.state.put(store, &key, time, value)?)
    }

    /// Deletes `key`.
    pub fn remove<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
    ) -> Result<(), ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = context.state.raw(key)?;
        context.state.store_mut(store).remove(&key);
        Ok(())
    }

    /// Returns the entries whose serialized key starts with `prefix`, ordered by that key.
    pub fn with_prefix<P: Processor>(
        &self,
        context: &Context<'_, P>,
        prefix: &[u8],
    ) -> Result<Vec<(K, V)>, ProcessError> {
        self.with_prefix_from(context, prefix, prefix, usize::MAX)
    }

    /// Like [`Context::with_prefix_from`].
    pub fn with_prefix_from<P: Processor>(
        &self,
        context: &Context<'_, P>,
        prefix: &[u8],
        first: &[u8],
        count_max: usize,
    ) -> Result<Vec<(K, V)>, ProcessError> {
        context.scan(self.handle.open(context.node)?, prefix, first.max(prefix), count_max)
    }
}

impl<K: Data, V: Data> WindowStore<K, V> {
    /// Stores `value` in the window of `key` that begins at `start`, in Unix milliseconds. If that
    /// window has expired, the record counts as late and nothing is stored.
    ///
    /// Fails if `start` is after the timestamp of the current record or timer.
    pub fn put<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        start: i64,
        value: &V,
    ) -> Result<(), ProcessError> {
        let store = self.handle.open(context.node)?;
        // The changelog is trimmed by the entry's timestamp, which must not precede the window.
        if !(0..=context.time).contains(&start) {
            return Err(ProcessError::new(format_args!(
                "the window start {start} must be between 0 and the record's timestamp {}",
                context.time
            )));
        }
        if start < context.state.store_mut(store).horizon() {
            context.state.drop_late();
            return Ok(());
        }

        let key = window_key(&context.state.raw(key)?, start, 0);
        Ok(context.state.put(store, &key, context.time, value)?)
    }

    /// Returns `(start, value)` for the windows of `key` that start in `from..=to`, oldest first.
    pub fn fetch<P: Processor>(
        &self,
        context: &mut Context<'_, P>,
        key: &K,
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, V)>, ProcessError> {
        let store = self.handle.open(context.node)?;
        let key = context.state.raw(key)?;
        let found = context.state.store_mut(store).windows(&key, from, to);

        let mut windows = Vec::new();
        for (start, entry) in context.state.checked(store, found)? {
            windows.push((start, context.state.read(store, &entry.value)?));
        }
        Ok(windows)
    }
}
