//! Tables and their operators.
//!
//! A table forwards changes with their old values. Tables derived with `filter` or `map_values`
//! have no store: a lookup recomputes the value from the parent table.

use super::Topology;
use super::stream::Stream;
use crate::record_forwarding::{Change, Downstream, OperatorResult, Record, Update};
use crate::serdes::{BadData, Data, Field, encode};
use crate::store::{Changed, Entry, Kind, StoreOptions};
use crate::task_state::{Failure, State, StateError, StoreId};
use crate::topology_graph::{Log, NodeId, StorePlan, Types};
use std::fmt;
use std::sync::Arc;

/// The result of looking up a key in a table: the row's timestamp and value, or `None` if there is
/// no such row.
pub(super) type Row<V> = Result<Option<(i64, V)>, Failure>;

/// A function that looks up the row for a key in a table.
pub(super) type View<K, V> = dyn Fn(&mut State, &K) -> Row<V> + Send + Sync;

/// The latest value of each key, like Kafka Streams' `KTable`.
pub struct Table<'t, K, V> {
    pub(super) topology: &'t Topology,
    pub(super) node: NodeId,
    outlet: Arc<Downstream<Update<K, V>>>,
    view: Arc<View<K, V>>,
    /// For a windowed table, how long after a window's end the window closes, in milliseconds.
    pub(super) closes_after: Option<i64>,
}

impl<K, V> Clone for Table<'_, K, V> {
    fn clone(&self) -> Self {
        Self { outlet: Arc::clone(&self.outlet), view: Arc::clone(&self.view), ..*self }
    }
}

impl<K, V> fmt::Debug for Table<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("node", &self.node).finish_non_exhaustive()
    }
}

impl<'t, K: 'static, V: 'static> Table<'t, K, V> {
    /// Creates the output table of the operator `node`. Also returns the list of downstream
    /// operators to which the node forwards its changes.
    pub(super) fn new(
        topology: &'t Topology,
        node: NodeId,
        view: Arc<View<K, V>>,
    ) -> (Self, Arc<Downstream<Update<K, V>>>) {
        let outlet = Downstream::of(node.0);
        let table = Self { topology, node, outlet: Arc::clone(&outlet), view, closes_after: None };
        (table, outlet)
    }

    /// Adds a downstream operator that is called with each change.
    pub(super) fn attach(
        &self,
        step: impl Fn(&mut State, &K, Change<'_, V>) -> OperatorResult + Send + Sync + 'static,
    ) {
        self.outlet.add(Arc::new(step));
    }

    pub(super) fn view(&self) -> Arc<View<K, V>> {
        Arc::clone(&self.view)
    }

    /// Keeps the rows for which `keep` returns `true`.
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Table<'t, K, V> {
        let node = self.topology.step("filter", &[self.node]);
        let (keep, all) = (Arc::new(keep), self.view());
        let kept = Arc::clone(&keep);
        let view = Arc::new(move |state: &mut State, key: &K| -> Row<V> {
            Ok(all(state, key)?.filter(|(_, value)| kept(key, value)))
        });
        let (mut table, out) = Table::new(self.topology, node, view);
        table.closes_after = self.closes_after;
        self.attach(move |state, key, change| {
            let kept = |value: Option<&V>| value.is_some_and(|value| keep(key, value));
            let (old, new) = (kept(change.old), kept(change.new));
            let change = Change {
                old: change.old.filter(|_| old),
                new: change.new.filter(|_| new),
                timestamp: change.timestamp,
            };
            if old || new { out.send(state, key, change) } else { Ok(()) }
        });
        table
    }

    /// Transforms each row's value.
    pub fn map_values<V2: 'static>(
        &self,
        make: impl Fn(&K, &V) -> V2 + Send + Sync + 'static,
    ) -> Table<'t, K, V2> {
        let node = self.topology.step("map_values", &[self.node]);
        let (make, all) = (Arc::new(make), self.view());
        let made = Arc::clone(&make);
        let view = Arc::new(move |state: &mut State, key: &K| -> Row<V2> {
            Ok(all(state, key)?.map(|(time, value)| (time, made(key, &value))))
        });
        let (mut table, out) = Table::new(self.topology, node, view);
        table.closes_after = self.closes_after;
        self.attach(move |state, key, change| {
            let old = change.old.map(|old| make(key, old));
            let new = change.new.map(|new| make(key, new));
            let timestamp = change.timestamp;
            out.send(state, key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
        });
        table
    }

    /// Returns the table's changes as a stream of new values, with `None` for deletions.
    pub fn to_stream(&self) -> Stream<'t, K, Option<V>>
    where
        V: Clone,
    {
        let node = self.topology.step("to_stream", &[self.node]);
        let outlet = Downstream::of(node.0);
        let stream = Stream::new(self.topology, node, Arc::clone(&outlet));
        self.attach(move |state, key, Change { new, timestamp, .. }| {
            outlet.send(state, Record { key, value: &new.cloned(), timestamp })
        });
        stream
    }

    /// Like [`to_stream`](Self::to_stream), with the key's value before and after each change.
    pub fn to_changes(&self) -> Stream<'t, K, (Option<V>, Option<V>)>
    where
        V: Clone,
    {
        let node = self.topology.step("to_changes", &[self.node]);
        let outlet = Downstream::of(node.0);
        let stream = Stream::new(self.topology, node, Arc::clone(&outlet));
        self.attach(move |state, key, Change { old, new, timestamp }| {
            outlet.send(state, Record { key, value: &(old.cloned(), new.cloned()), timestamp })
        });
        stream
    }

    /// Writes each change to `topic`, with tombstones for deletions. The topic is created if it
    /// does not exist.
    pub fn to(&self, topic: &str)
    where
        K: Field,
        V: Data,
    {
        self.to_stream().to(topic);
    }

    /// Regroups the rows under new keys, for aggregation. When a row changes, its old value is
    /// subtracted from the aggregate.
    pub fn group_by<K2: Data, V2: Data>(
        &self,
        make: impl Fn(&K, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> GroupedTable<'t, K2, V2> {
        let node = self.topology.step("group_by", &[self.node]);
        let outlet = Downstream::of(node.0);
        let deltas = Stream::new(self.topology, node, Arc::clone(&outlet));
        self.attach(move |state, key, Change { old, new, timestamp }| {
            let made = |value: Option<&V>| value.map(|value| make(key, value)).unzip();
            let ((old_key, old), (new_key, new)) = (made(old), made(new));
            let mut send = |key: &K2, old: Option<V2>, new: Option<V2>| {
                outlet.send(state, Record { key, value: &Delta { old, new }, timestamp })
            };
            match (old_key, new_key) {
                (Some(old_key), Some(new_key)) if same(&old_key, &new_key)? => {
                    send(&new_key, old, new)
                }
                (old_key, new_key) => {
                    old_key.map_or(Ok(()), |key| send(&key, old, None))?;
                    new_key.map_or(Ok(()), |key| send(&key, None, new))
                }
            }
        });
        GroupedTable { deltas }
    }
}

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Creates a table whose rows are read from the state store `store`.
    pub(super) fn of_store(
        topology: &'t Topology,
        node: NodeId,
        store: StoreId,
    ) -> (Self, Arc<Downstream<Update<K, V>>>) {
        let view = move |state: &mut State, key: &K| -> Row<V> {
            let key = state.raw(key)?;
            Ok(state.get(store, &key)?)
        };
        Self::new(topology, node, Arc::new(view))
    }

    /// Builds a table from the stream `rows`, in which `Some` inserts or updates a key and `None`
    /// deletes it. The table is kept in a state store called `name`.
    pub(super) fn of_stream(rows: &Stream<'t, K, Option<V>>, name: &str, log: Log) -> Self {
        let topology = rows.topology;
        let node = topology.step(&format!("table {name}"), &[rows.node]);
        let shape = StoreOptions::new(Kind::Keys { kept: None });
        let store = StorePlan::new(name, shape, Types::of::<K, V>(), node);
        let store = topology.plan().store(StorePlan { log, ..store });
        let (table, out) = Self::of_store(topology, node, store);
        rows.attach(move |state, Record { key, value, timestamp }| {
            let at = state.raw(key)?;
            let old = state.get::<V>(store, &at)?.map(|(_, old)| old);
            match value {
                Some(value) => state.put(store, &at, timestamp, value)?,
                None => state.store_mut(store).remove(&at),
            }
            let change = Change { old: old.as_ref(), new: value.as_ref(), timestamp };
            out.send(state, key, change)
        });
        table
    }
}

impl<'t, K: Data, V: Data> Stream<'t, K, V> {
    /// Converts the stream to a table of the latest value per key. `name` names the state store.
    pub fn to_table(&self, name: &str) -> Table<'t, K, V> {
        self.map_values(|_, value| Some(value.clone())).to_table(name)
    }
}

impl<'t, K: Data, V: Data> Stream<'t, K, Option<V>> {
    /// Converts the stream to a table of the latest value per key, where `None` deletes the key.
    /// `name` names the state store.
    pub fn to_table(&self, name: &str) -> Table<'t, K, V> {
        Table::of_stream(&self.by_key(name), name, Log::Changelog)
    }
}

fn same(one: &impl Data, other: &impl Data) -> Result<bool, BadData> {
    Ok(encode(one)? == encode(other)?)
}

/// Registers the callback that forwards a table's changed rows to the downstream operators `out` at
/// each commit, in the mode `Updates::Last`. The keys in the table's state store `store` must be
/// the table's own keys, without a window.
pub(super) fn emit_rows<K: Data, V: Data>(
    topology: &Topology,
    store: StoreId,
    out: &Arc<Downstream<Update<K, V>>>,
) {
    emit_changes(topology, store, out, move |state, key| state.read(store, key).map(Some));
}

/// Registers the callback that emits a state store's changes at each commit (`Updates::Last`).
/// `key_of` converts the store's keys to the table's keys.
pub(super) fn emit_changes<K: 'static, V: Data>(
    topology: &Topology,
    store: StoreId,
    out: &Arc<Downstream<Update<K, V>>>,
    key_of: impl Fn(&State, &[u8]) -> Result<Option<K>, StateError> + Send + Sync + 'static,
) {
    let out = Arc::clone(out);
    topology.emit(
        store,
        Arc::new(move |state, Changed { key, before, now }| {
            let Some(key) = key_of(state, &key)? else { return Ok(()) };
            let timestamp = now.as_ref().or(before.as_ref()).map_or(0, |entry| entry.time);
            let read = |entry: Option<Entry>| {
                entry.map(|entry| state.read::<V>(store, &entry.value)).transpose()
            };
            let (old, new) = (read(before)?, read(now)?);
            out.send(state, &key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
        }),
    );
}

/// A table row's change: the old value, to subtract from an aggregate, and the new value, to add to
/// it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Delta<V> {
    pub(super) old: Option<V>,
    pub(super) new: Option<V>,
}

/// Serializes a row's change as a byte that says which values are present, the old value's length
/// if both are, the old value and the new value.
impl<V: Data> Data for Delta<V> {
    fn format_name() -> String {
        format!("change of {}", V::format_name())
    }

    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        bytes.push(u8::from(self.old.is_some()) | u8::from(self.new.is_some()) << 1);
        match (&self.old, &self.new) {
            (Some(old), Some(new)) => (old.clone(), new.clone()).write(bytes),
            (Some(one), None) | (None, Some(one)) => one.write(bytes),
            (None, None) => Ok(()),
        }
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        match bytes.split_first() {
            Some((0, [])) => Ok(Self { old: None, new: None }),
            Some((1, old)) => Ok(Self { old: Some(V::read(old)?), new: None }),
            Some((2, new)) => Ok(Self { old: None, new: Some(V::read(new)?) }),
            Some((3, both)) => {
                let (old, new) = <(V, V)>::read(both)?;
                Ok(Self { old: Some(old), new: Some(new) })
            }
            _ => Err(BadData::new("invalid table change record")),
        }
    }
}

/// A table regrouped under new keys and ready for aggregation, like Kafka Streams' `KGroupedTable`.
#[derive(Debug)]
pub struct GroupedTable<'t, K, V> {
    deltas: Stream<'t, K, Delta<V>>,
}

impl<'t, K: Data, V: Data> GroupedTable<'t, K, V> {
    /// Counts the rows of each key. `name` names the state store.
    pub fn count(&self, name: &str) -> Table<'t, K, u64> {
        let subtract = |_: &K, _: &V, count: &mut u64| *count = count.saturating_sub(1);
        self.aggregate(name, || 0, |_, _, count| *count += 1, subtract)
    }

    /// Reduces the rows of each group to one value. The first row is the initial result, and `add`
    /// combines each further row with it. When a row changes or is deleted, `subtract` removes its
    /// old value from the result. `name` names the state store.
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
        subtract: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> Table<'t, K, V> {
        self.fold(
            name,
            move |_, value, sum| match sum {
                Some(sum) => add(sum, value),
                None => *sum = Some(value.clone()),
            },
            move |_, value, sum| subtract(sum, value),
        )
    }

    /// Aggregates the rows of each group. `start` creates the initial aggregate, and `add` adds a
    /// row to it. When a row changes or is deleted, `subtract` removes its old value from the
    /// aggregate. `name` names the state store.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        subtract: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Table<'t, K, A> {
        let add = move |key: &K, value: &V, sum: &mut Option<A>| {
            add(key, value, sum.get_or_insert_with(&start));
        };
        self.fold(name, add, subtract)
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
        subtract: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Table<'t, K, A> {
        let topology = self.deltas.topology;
        let deltas = self.deltas.repartition(name);
        let node = topology.step(&format!("aggregate {name}"), &[deltas.node]);
        let store =
            topology.store::<K, A>(name, StoreOptions::new(Kind::Keys { kept: None }), node);
        let (table, out) = Table::of_store(topology, node, store);
        emit_rows(topology, store, &out);
        deltas.attach(move |state, Record { key, value: delta, timestamp }| {
            let at = state.raw(key)?;
            let (time, old) = state.get::<A>(store, &at)?.unzip();
            let timestamp = time.map_or(timestamp, |time| timestamp.max(time));
            let mut new = old.clone();
            if let (Some(sum), Some(gone)) = (&mut new, &delta.old) {
                subtract(key, gone, sum);
            }
            if let Some(value) = &delta.new {
                add(key, value, &mut new);
            }
            if let Some(new) = &new {
                state.put(store, &at, timestamp, new)?;
            }
            if state.config.emits_on_commit {
                return Ok(());
            }
            out.send(state, key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
        });
        table
    }
}
