//! Grouped streams and their aggregations, including cogroups.

use super::Topology;
use super::stream::Stream;
use super::table::{Table, emit_rows};
use super::windowed::{GroupedSessions, GroupedWindows, SessionAggregation, WindowAggregation};
use crate::record_forwarding::{Change, Downstream, Record, Update};
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions};
use crate::task_state::StoreId;
use crate::topology_graph::NodeId;
use crate::window::{Sessions, Windowed, Windows};
use std::fmt;
use std::sync::Arc;

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    /// Groups records by their current key, for aggregation.
    pub fn group_by_key(&self) -> Grouped<'t, K, V>
    where
        K: Data,
        V: Data,
    {
        Grouped { stream: self.clone() }
    }

    /// Groups records by a new key. The aggregation then repartitions the stream.
    pub fn group_by<K2: Data>(
        &self,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
    ) -> Grouped<'t, K2, V>
    where
        V: Data,
    {
        self.select_key(key_of).group_by_key()
    }
}

/// A stream grouped by key and ready for aggregation, like Kafka Streams' `KGroupedStream`.
#[derive(Clone, Debug)]
pub struct Grouped<'t, K, V> {
    pub(super) stream: Stream<'t, K, V>,
}

impl<'t, K: Data, V: Data> Grouped<'t, K, V> {
    /// Counts the records of each key. `name` names the state store.
    pub fn count(&self, name: &str) -> Table<'t, K, u64> {
        self.aggregate(name, || 0, |_, _, count| *count += 1)
    }

    /// Reduces the values of each key to one: the first value is the initial result, and `add`
    /// combines each later value with it. `name` names the state store.
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> Table<'t, K, V> {
        self.fold(name, move |_, value, sum| match sum {
            Some(sum) => add(sum, value),
            None => *sum = Some(value.clone()),
        })
    }

    /// Aggregates the records of each key, from `start` with `add`. `name` names the state store.
    ///
    /// ```
    /// # let topology = keld_streams::Topology::new();
    /// let orders = topology.stream::<String, i64>("orders");
    /// let spent = orders.group_by_key().aggregate("spent", || 0, |_, cents, sum| *sum += cents);
    /// # spent.to("spent");
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Table<'t, K, A> {
        self.fold(name, move |key, value, sum| add(key, value, sum.get_or_insert_with(&start)))
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
    ) -> Table<'t, K, A> {
        let stream = self.stream.by_key(name);
        let topology = stream.topology;
        let node = topology.step(&format!("aggregate {name}"), &[stream.node]);
        let store =
            topology.store::<K, A>(name, StoreOptions::new(Kind::Keys { kept: None }), node);
        let (table, out) = Table::of_store(topology, node, store);
        emit_rows(topology, store, &out);
        feed(&stream, store, out, add);
        table
    }

    /// Divides each key's records into time windows.
    pub fn windowed(&self, windows: Windows) -> GroupedWindows<'t, K, V> {
        GroupedWindows::new(self.stream.clone(), windows)
    }

    /// Divides each key's records into session windows.
    pub fn sessions(&self, sessions: Sessions) -> GroupedSessions<'t, K, V> {
        GroupedSessions::new(self.stream.clone(), sessions)
    }

    /// Starts a cogroup, in which several streams update one aggregate per key.
    ///
    /// ```
    /// # let topology = keld_streams::Topology::new();
    /// let bought = topology.stream::<String, i64>("bought").group_by_key();
    /// let returned = topology.stream::<String, i64>("returned").group_by_key();
    /// let owed = bought
    ///     .cogroup(|_, cents, sum: &mut i64| *sum += cents)
    ///     .cogroup(&returned, |_, cents, sum| *sum -= cents)
    ///     .aggregate("owed", || 0);
    /// # owed.to("owed");
    /// ```
    pub fn cogroup<A: Data>(
        &self,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Cogrouped<'t, K, A> {
        Cogrouped { topology: self.stream.topology, members: Vec::new() }.cogroup(self, add)
    }
}

/// Adds an operator that aggregates each record of `stream` into the state store `store` with the
/// function `add`. The operator forwards the table's updates to `out`.
fn feed<K: Data, V: Data, A: Data>(
    stream: &Stream<'_, K, V>,
    store: StoreId,
    out: Arc<Downstream<Update<K, A>>>,
    add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
) {
    stream.attach(move |state, Record { key, value, timestamp }| {
        let at = state.raw(key)?;
        let (time, mut new) = state.get::<A>(store, &at)?.unzip();
        let timestamp = time.map_or(timestamp, |time| timestamp.max(time));
        let old = if state.config.emits_on_commit { None } else { new.clone() };
        add(key, value, &mut new);
        if let Some(new) = &new {
            state.put(store, &at, timestamp, new)?;
        }
        if state.config.emits_on_commit {
            return Ok(());
        }
        out.send(state, key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
    });
}

/// The destination of a [`Cogrouped`] aggregation: the state store and the downstream operators
/// that all its input streams share. It aggregates by key, by time window or by session.
enum CogroupTarget<K, A> {
    Keys(StoreId, Arc<Downstream<Update<K, A>>>),
    Windows(WindowAggregation<K, A>),
    Sessions(SessionAggregation<K, A>),
}

/// A function that creates the initial value of an aggregate, before any record is added.
type Start<A> = Arc<dyn Fn() -> A + Send + Sync>;

/// A callback that connects one of the cogrouped streams to the state store that they all aggregate
/// into.
type Connector<'t, K, A> = Box<dyn FnOnce(&CogroupTarget<K, A>, Start<A>) + 't>;

/// A callback that adds one input stream to a cogroup, which aggregates several streams into one
/// state store.
///
/// The callback repartitions the stream if needed, and its argument names the repartition topic. It
/// returns the stream's last topology node, and a second callback that connects that node to the
/// state store.
type Member<'t, K, A> = Box<dyn FnOnce(&str) -> (NodeId, Connector<'t, K, A>) + 't>;

/// Several grouped streams that update one aggregate per key.
pub struct Cogrouped<'t, K, A> {
    topology: &'t Topology,
    members: Vec<Member<'t, K, A>>,
}

impl<K, A> fmt::Debug for Cogrouped<'_, K, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cogrouped").field("streams", &self.members.len()).finish()
    }
}

impl<'t, K: Data, A: Data> Cogrouped<'t, K, A> {
    /// Adds another grouped stream to the cogroup, with its own function for updating the shared
    /// aggregate.
    #[must_use]
    pub fn cogroup<V: Data>(
        mut self,
        group: &Grouped<'t, K, V>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Self {
        let stream = group.stream.clone();
        self.members.push(Box::new(move |name| {
            let stream = stream.by_key(name);
            let node = stream.node;
            let lead: Connector<'t, K, A> = Box::new(move |target, start| {
                let add = move |key: &K, value: &V, sum: &mut Option<A>| {
                    add(key, value, sum.get_or_insert_with(|| start()));
                };
                match target {
                    CogroupTarget::Keys(store, out) => feed(&stream, *store, Arc::clone(out), add),
                    CogroupTarget::Windows(place) => place.feed(&stream, add),
                    CogroupTarget::Sessions(place) => place.feed(&stream, add),
                }
            });
            (node, lead)
        }));
        self
    }

    /// Divides the records into time windows.
    #[must_use]
    pub fn windowed(self, windows: Windows) -> CogroupedWindows<'t, K, A> {
        CogroupedWindows { group: self, windows, is_final: false }
    }

    /// Divides the records into session windows.
    #[must_use]
    pub fn sessions(self, sessions: Sessions) -> CogroupedSessions<'t, K, A> {
        CogroupedSessions { group: self, sessions }
    }

    /// Aggregates the cogrouped streams into a table with one aggregate per key. `start` creates
    /// each key's initial aggregate. `name` names the state store.
    pub fn aggregate(
        self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
    ) -> Table<'t, K, A> {
        let topology = self.topology;
        self.meet(name, Arc::new(start), |node| {
            let shape = StoreOptions::new(Kind::Keys { kept: None });
            let store = topology.store::<K, A>(name, shape, node);
            let (table, out) = Table::of_store(topology, node, store);
            emit_rows(topology, store, &out);
            (table, CogroupTarget::Keys(store, out))
        })
    }

    fn meet<T>(
        self,
        name: &str,
        start: Start<A>,
        make: impl FnOnce(NodeId) -> (T, CogroupTarget<K, A>),
    ) -> T {
        let members = self.members.into_iter().enumerate();
        let members = members.map(|(place, member)| member(&format!("{name}-{place}")));
        let (nodes, leads): (Vec<NodeId>, Vec<Connector<'t, K, A>>) = members.unzip();
        let (table, target) = make(self.topology.step(&format!("cogroup {name}"), &nodes));
        leads.into_iter().for_each(|lead| lead(&target, Arc::clone(&start)));
        table
    }
}

/// Several grouped streams that update one aggregate per key and time window.
#[derive(Debug)]
pub struct CogroupedWindows<'t, K, A> {
    group: Cogrouped<'t, K, A>,
    windows: Windows,
    is_final: bool,
}

impl<'t, K: Data, A: Data> CogroupedWindows<'t, K, A> {
    /// Emits each window's result once, when the window closes, instead of on every update.
    #[must_use]
    pub fn on_close(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// Aggregates the cogrouped streams into a table with one aggregate per key and time window.
    /// `start` creates each initial aggregate. `name` names the state store.
    pub fn aggregate(
        self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        let Self { group, windows, is_final } = self;
        let topology = group.topology;
        group.meet(name, Arc::new(start), |node| {
            let (table, place) = WindowAggregation::new(topology, node, name, windows, is_final);
            (table, CogroupTarget::Windows(place))
        })
    }
}

/// Several grouped streams that update one aggregate per key and session.
#[derive(Debug)]
pub struct CogroupedSessions<'t, K, A> {
    group: Cogrouped<'t, K, A>,
    sessions: Sessions,
}

impl<'t, K: Data, A: Data> CogroupedSessions<'t, K, A> {
    /// Aggregates the cogrouped streams into a table with one aggregate per key and session window.
    /// `start` creates each initial aggregate. `merge` combines the aggregates of two sessions when
    /// a new record connects them. `name` names the state store.
    pub fn aggregate(
        self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
        merge: impl Fn(&K, &mut A, A) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        let Self { group, sessions } = self;
        let topology = group.topology;
        let start: Start<A> = Arc::new(start);
        let begin = Arc::clone(&start);
        let merge = move |key: &K, sum: &mut Option<A>, other: A| {
            merge(key, sum.get_or_insert_with(|| begin()), other);
        };
        group.meet(name, start, |node| {
            let sessions = (sessions, false);
            let (table, place) =
                SessionAggregation::new(topology, node, name, sessions, Arc::new(merge));
            (table, CogroupTarget::Sessions(place))
        })
    }
}
