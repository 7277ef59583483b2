//! Changes that are held back, so that of several only the last is told.

use super::table::{Delta, Row, Table};
use crate::data::Data;
use crate::flow::Change;
use crate::state::State;
use crate::store::{Kind, Shape};
use crate::window::{Windowed, millis};
use std::sync::Arc;
use std::time::Duration;

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Tells of each key's changes at most once in so much time, and then only the last. The name is that of
    /// the state. Time is that of the records: while none come, nothing is told.
    pub fn suppress(&self, name: &str, for_at_least: Duration) -> Table<'t, K, V> {
        self.hold_back(name, millis(for_at_least), |_, came| came, false)
    }
}

impl<'t, K: Data, V: Data> Table<'t, Windowed<K>, V> {
    /// Tells of each window once, when it has closed. The name is that of the state. Right behind a group,
    /// [`on_close`](super::GroupedWindows::on_close) does the same without a state of its own.
    pub fn suppress_until_closed(&self, name: &str) -> Table<'t, Windowed<K>, V> {
        let closes_after = self.closes_after.unwrap_or_else(|| {
            self.topology.problem(format!(
                "`{name}` waits until windows close, but the table does not come from windows"
            ));
            0
        });
        self.hold_back(name, closes_after, |key, _| key.window.end, true)
    }
}

/// What is held back of a key: the time of the last change, what was told last and what is to be told. It is
/// kept with the time from which on it waits.
type Held<V> = (i64, Delta<V>);

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Holds changes back until the time is `wait` past that by which a key waits, which `since` chooses
    /// from the key and the time of its first change.
    fn hold_back(
        &self,
        name: &str,
        wait: i64,
        since: impl Fn(&K, i64) -> i64 + Send + Sync + 'static,
        is_final: bool,
    ) -> Table<'t, K, V> {
        let node = self.topology.step(&format!("suppress {name}"), &[self.node]);
        let store = self.topology.store::<K, Held<V>>(name, Shape::new(Kind::Buffer), node);
        let behind = self.view();
        let view = move |state: &mut State, key: &K| -> Row<V> {
            let at = state.raw(key)?;
            match state.get::<Held<V>>(store, &at)? {
                Some((_, (time, held))) => Ok(held.old.map(|old| (time, old))),
                None => behind(state, key),
            }
        };
        let (mut table, out) = Table::new(self.topology, node, Arc::new(view));
        table.closes_after = self.closes_after;
        self.attach(move |state, key, change| {
            let came = change.timestamp;
            let (_, now) = state.store_mut(store).see(came);
            let at = state.raw(key)?;
            let (since, old) = match state.get::<Held<V>>(store, &at)? {
                Some((since, (_, held))) => (since, held.old),
                None => (since(key, came), change.old.cloned()),
            };
            let held: Held<V> = (came, Delta { old, new: change.new.cloned() });
            state.put(store, &at, since, &held)?;
            for (key, entry) in state.store_mut(store).between(i64::MIN, now - wait) {
                state.store_mut(store).remove(&key);
                let (timestamp, held): Held<V> = state.read(store, &entry.value)?;
                // Nobody was told of a window that is empty at its end.
                if !is_final || held.new.is_some() {
                    let change =
                        Change { old: held.old.as_ref(), new: held.new.as_ref(), timestamp };
                    let key: K = state.read(store, &key)?;
                    out.send(state, &key, change)?;
                }
            }
            Ok(())
        });
        table
    }
}
