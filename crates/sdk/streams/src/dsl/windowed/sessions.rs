//! Session window aggregations.

use super::super::Topology;
use super::super::stream::Stream;
use super::super::table::{Row, Table};
use super::Results;
use crate::record_forwarding::{Change, OperatorResult, Record};
use crate::serdes::Data;
use crate::store::{Kind, Raw, StoreOptions, session_key, session_of};
use crate::task_state::{State, StateError, StoreId};
use crate::topology_graph::{NodeId, StorePlan, Types};
use crate::window::{Sessions, Window, Windowed, millis};
use std::sync::Arc;

/// A grouped stream divided into session windows and ready for aggregation.
#[derive(Clone, Debug)]
pub struct GroupedSessions<'t, K, V> {
    stream: Stream<'t, K, V>,
    sessions: Sessions,
    is_final: bool,
}

impl<'t, K: Data, V: Data> GroupedSessions<'t, K, V> {
    pub(in crate::dsl) fn new(stream: Stream<'t, K, V>, sessions: Sessions) -> Self {
        Self { stream, sessions, is_final: false }
    }

    /// Emits each session's result once, when the session closes, instead of on every update.
    #[must_use]
    pub fn on_close(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// Counts the records of each session. `name` names the state store.
    pub fn count(&self, name: &str) -> Table<'t, Windowed<K>, u64> {
        self.aggregate(name, || 0, |_, _, count| *count += 1, |_, count, other| *count += other)
    }

    /// Reduces the values of each session window to one: the first value is the initial result, and
    /// `add` combines each later value with it. `name` names the state store.
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, V> {
        let add = Arc::new(add);
        let merge = Arc::clone(&add);
        let take = move |_: &K, value: &V, sum: &mut Option<V>| match sum {
            Some(sum) => add(sum, value),
            None => *sum = Some(value.clone()),
        };
        self.fold(name, take, move |_, sum, other| match sum {
            Some(sum) => merge(sum, &other),
            None => *sum = Some(other),
        })
    }

    /// Aggregates the records of each session window. `start` creates the initial aggregate, and
    /// `add` adds a record to it. `merge` combines the aggregates of two sessions when a new record
    /// connects them. `name` names the state store.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        merge: impl Fn(&K, &mut A, A) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        let start = Arc::new(start);
        let begin = Arc::clone(&start);
        self.fold(
            name,
            move |key, value, sum| add(key, value, sum.get_or_insert_with(|| start())),
            move |key, sum, other| merge(key, sum.get_or_insert_with(|| begin()), other),
        )
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
        merge: impl Fn(&K, &mut Option<A>, A) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        let stream = self.stream.by_key(name);
        let topology = stream.topology;
        let node = topology.step(&format!("aggregate {name}"), &[stream.node]);
        let sessions = (self.sessions, self.is_final);
        let (table, place) =
            SessionAggregation::new(topology, node, name, sessions, Arc::new(merge));
        place.feed(&stream, add);
        table
    }
}

/// A function that merges the aggregate of one session window into that of another, when a record
/// connects the two sessions.
type Merge<K, A> = dyn Fn(&K, &mut Option<A>, A) + Send + Sync;

/// The state store and the downstream operators of a session window aggregation. In a cogroup,
/// several streams share them.
pub(in crate::dsl) struct SessionAggregation<K, A> {
    store: StoreId,
    out: Arc<Results<K, A>>,
    merge: Arc<Merge<K, A>>,
    is_final: bool,
    gap: i64,
    retention: i64,
}

impl<K: Data, A: Data> SessionAggregation<K, A> {
    pub(in crate::dsl) fn new<'t>(
        topology: &'t Topology,
        node: NodeId,
        name: &str,
        (sessions, is_final): (Sessions, bool),
        merge: Arc<Merge<K, A>>,
    ) -> (Table<'t, Windowed<K>, A>, Self) {
        let gap = millis(sessions.gap);
        let retention = gap + millis(sessions.grace);
        let shape = StoreOptions::new(Kind::Sessions { retention }).sorted().timed(is_final);
        let types = Types::of_sessions::<K, A>();
        let store = topology.plan().store(StorePlan::new(name, shape, types, node));
        let view = move |state: &mut State, key: &Windowed<K>| -> Row<A> {
            let at = session_key(&state.raw(&key.key)?, key.window.start, key.window.end);
            Ok(state.get(store, &at)?)
        };
        let (mut table, out) = Table::new(topology, node, Arc::new(view));
        table.closes_after = Some(retention);
        if is_final {
            let out = Arc::clone(&out);
            topology.on_time_limit(store, move |state, before, now| {
                emit_closed(state, store, &out, (before - retention).max(0), now - retention - 1)
            });
        }
        (table, Self { store, out, merge, is_final, gap, retention })
    }

    /// Adds an operator to the topology that aggregates the records of `stream` into this
    /// aggregation's session windows.
    pub(in crate::dsl) fn feed<V: Data>(
        &self,
        stream: &Stream<'_, K, V>,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
    ) {
        let Self { store, is_final, gap, retention, .. } = *self;
        let (out, merge) = (Arc::clone(&self.out), Arc::clone(&self.merge));
        stream.attach(move |state, record| {
            let Record { key, value, timestamp } = record;
            let bytes = state.raw(key)?;
            let (before, now) = state.store_mut(store).see(timestamp);
            let closed = now - retention;
            let mut window = Window { start: timestamp, end: timestamp };
            let mut sum = None;
            let mut merged = Vec::new();
            for (end, start, entry) in joined(state, store, &bytes, timestamp, gap)? {
                window = Window { start: window.start.min(start), end: window.end.max(end) };
                let old: A = state.read(store, &entry)?;
                merge(key, &mut sum, old.clone());
                merged.push((Window { start, end }, old));
            }
            if window.end < closed {
                state.drop_late();
            } else {
                let is_wider = window.start != window.end;
                for (window, old) in merged.into_iter().filter(|_| is_wider) {
                    state.store_mut(store).remove(&session_key(&bytes, window.start, window.end));
                    if !is_final {
                        let change = Change { old: Some(&old), new: None, timestamp: window.end };
                        out.send(state, &Windowed { key: key.clone(), window }, change)?;
                    }
                }
                add(key, value, &mut sum);
                let Some(sum) = sum else { return Ok(()) };
                let at = session_key(&bytes, window.start, window.end);
                state.put(store, &at, window.end, &sum)?;
                if !is_final {
                    let change = Change { old: None, new: Some(&sum), timestamp: window.end };
                    out.send(state, &Windowed { key: key.clone(), window }, change)?;
                }
            }
            if is_final {
                let first = if before < 0 { 0 } else { before - retention };
                emit_closed(state, store, &out, first.max(0), closed - 1)?;
            }
            Ok(())
        });
    }
}

/// Returns the session windows of `key` that a new record joins, because they are within the
/// inactivity gap of its timestamp. Each is returned as `(end, start, value)`, ordered by end.
fn joined(
    state: &State,
    id: StoreId,
    key: &[u8],
    timestamp: i64,
    gap: i64,
) -> Result<Vec<(i64, i64, Raw)>, StateError> {
    let from = (timestamp - gap).max(state.stores[id.0].horizon()).max(0);
    let (first, last) = (session_key(key, 0, from), session_key(key, i64::MAX, i64::MAX));
    let found = state.range(id, &first, &last)?.into_iter().filter_map(|(found, entry)| {
        let (of, start, end) = session_of(&found)?;
        (of == key && start <= timestamp + gap).then_some((end, start, entry.value))
    });
    Ok(found.collect())
}

/// Emits the final aggregate of each session window whose end timestamp is in `first..=last`.
fn emit_closed<K: Data, A: Data>(
    state: &mut State,
    store: StoreId,
    out: &Results<K, A>,
    first: i64,
    last: i64,
) -> OperatorResult {
    let closed = state.store_mut(store).between(first, last).into_iter();
    let mut closed: Vec<(i64, i64, Raw, Raw)> = closed
        .filter_map(|(at, entry)| {
            let (key, start, end) = session_of(&at)?;
            Some((end, start, Raw::from(key), entry.value))
        })
        .collect();
    closed.sort_unstable();
    for (end, start, key, value) in closed {
        let key = Windowed { key: state.read(store, &key)?, window: Window { start, end } };
        let new: A = state.read(store, &value)?;
        out.send(state, &key, Change { old: None, new: Some(&new), timestamp: end })?;
    }
    Ok(())
}
