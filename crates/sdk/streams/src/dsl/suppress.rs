//! Suppression: buffers table updates and emits only the latest per key.

use super::table::{Delta, Row, Table};
use crate::record_forwarding::{Change, OperatorResult};
use crate::serdes::Data;
use crate::store::{Entry, Kind, Raw, StoreOptions};
use crate::task_state::{State, StateError};
use crate::window::{Windowed, millis};
use std::sync::Arc;
use std::time::Duration;

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Limits the rate of a table's updates: for each key, emits only the latest update, at most
    /// once per `for_at_least`.
    ///
    /// That period is measured in stream time, so nothing is emitted while no records arrive.
    /// `name` names the state store.
    pub fn suppress(&self, name: &str, for_at_least: Duration) -> Table<'t, K, V> {
        self.suppress_bounded(name, for_at_least, usize::MAX)
    }

    /// Like [`suppress`](Self::suppress), but each task holds at most `keys_max` keys, and emits
    /// the oldest update early to make room.
    pub fn suppress_bounded(
        &self,
        name: &str,
        for_at_least: Duration,
        keys_max: usize,
    ) -> Table<'t, K, V> {
        self.hold_back(name, (millis(for_at_least), keys_max), |_, came| came, false)
    }
}

impl<'t, K: Data, V: Data> Table<'t, Windowed<K>, V> {
    /// Emits only the final result of each window, when it closes. `name` names the state store.
    ///
    /// Directly after an aggregation, [`on_close`](super::GroupedWindows::on_close) does the same
    /// without an extra store.
    pub fn suppress_until_closed(&self, name: &str) -> Table<'t, Windowed<K>, V> {
        self.suppress_until_closed_bounded(name, usize::MAX)
    }

    /// Like [`suppress_until_closed`](Self::suppress_until_closed), but the application stops if a
    /// task holds more than `windows_max` windows, because an early result would not be final.
    pub fn suppress_until_closed_bounded(
        &self,
        name: &str,
        windows_max: usize,
    ) -> Table<'t, Windowed<K>, V> {
        let closes_after = self.closes_after.unwrap_or_else(|| {
            self.topology.problem(format!(
                "`{name}` waits until windows close, but the table does not come from windows"
            ));
            0
        });
        self.hold_back(name, (closes_after, windows_max), |key, _| key.window.end, true)
    }
}

/// A table update that the `suppress` operator has not emitted yet. The first element is the
/// timestamp of the key's last change. The second holds the last emitted value and the pending
/// value. The time at which the key began to wait is stored separately, as the timestamp of the
/// state store entry. A restore reads the first element (`Kind::record_time`).
type BufferedChange<V> = (i64, Delta<V>);

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Adds a suppression operator, which holds back each key's table updates for `wait`
    /// milliseconds of stream time.
    ///
    /// `since` returns the time at which a key's wait starts. It receives the key and the timestamp
    /// of the key's first buffered change. If `is_final` is set, deletions are not emitted.
    fn hold_back(
        &self,
        name: &str,
        (wait, keys_max): (i64, usize),
        since: impl Fn(&K, i64) -> i64 + Send + Sync + 'static,
        is_final: bool,
    ) -> Table<'t, K, V> {
        let node = self.topology.step(&format!("suppress {name}"), &[self.node]);
        let store = self.topology.store::<K, BufferedChange<V>>(
            name,
            StoreOptions::new(Kind::Buffer),
            node,
        );
        let behind = self.view();
        let view = move |state: &mut State, key: &K| -> Row<V> {
            let at = state.raw(key)?;
            match state.get::<BufferedChange<V>>(store, &at)? {
                Some((_, (time, held))) => Ok(held.old.map(|old| (time, old))),
                None => behind(state, key),
            }
        };
        let (mut table, out) = Table::new(self.topology, node, Arc::new(view));
        table.closes_after = self.closes_after;
        let full = format!(
            "the buffer of `{name}` has more than {keys_max} open windows: raise its bound, or \
             shorten the grace period"
        );
        let emit = move |state: &mut State, (key, entry): (Raw, Entry)| -> OperatorResult {
            state.store_mut(store).remove(&key);
            let (timestamp, held): BufferedChange<V> = state.read(store, &entry.value)?;
            // No tombstone is needed for a window that was never emitted.
            if !is_final || held.new.is_some() {
                let change = Change { old: held.old.as_ref(), new: held.new.as_ref(), timestamp };
                let key: K = state.read(store, &key)?;
                out.send(state, &key, change)?;
            }
            Ok(())
        };
        // An update that is only delayed may leave early, so it needs no limit.
        if is_final {
            let emit = emit.clone();
            self.topology.on_time_limit(store, move |state, _, now| {
                let due = state.store_mut(store).between(i64::MIN, now - wait);
                due.into_iter().try_for_each(|due| emit(state, due))
            });
        }
        self.attach(move |state, key, change| {
            let came = change.timestamp;
            let (_, now) = state.store_mut(store).see(came);
            let at = state.raw(key)?;
            let (since, old) = match state.get::<BufferedChange<V>>(store, &at)? {
                Some((since, (_, held))) => (since, held.old),
                None => (since(key, came), change.old.cloned()),
            };
            let held: BufferedChange<V> = (came, Delta { old, new: change.new.cloned() });
            state.put(store, &at, since, &held)?;

            for due in state.store_mut(store).between(i64::MIN, now - wait) {
                emit(state, due)?;
            }
            while let Some(oldest) = state.store_mut(store).earliest_beyond(keys_max) {
                if is_final {
                    return Err(StateError::Stopped(full.clone()).into());
                }
                emit(state, oldest)?;
            }
            Ok(())
        });
        table
    }
}
