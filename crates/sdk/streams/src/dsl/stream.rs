//! Streams and their stateless operators.

use super::Topology;
use crate::record_forwarding::{Downstream, OperatorFn, OperatorResult, Record, catch_panic};
use crate::serdes::{Data, Field};
use crate::task_state::{Destination, Failure, Partitioning, State};
use crate::topology_graph::{MERGE, NodeId, Topic};
use std::fmt::Display;
use std::sync::Arc;

/// A stream of independent records, like Kafka Streams' `KStream`. Callbacks receive the key, then
/// the value.
#[derive(Debug)]
pub struct Stream<'t, K, V> {
    pub(super) topology: &'t Topology,
    pub(super) node: NodeId,
    outlet: Arc<Downstream<OperatorFn<K, V>>>,
    /// Whether an upstream operator may have changed the record keys. If so, joins and aggregations
    /// must repartition the stream first.
    is_rekeyed: bool,
}

/// The result of adding an operator to a topology: the operator's output stream, and the list of
/// downstream operators that receive its records.
type StreamWithDownstream<'t, K, V> = (Stream<'t, K, V>, Arc<Downstream<OperatorFn<K, V>>>);

impl<K, V> Clone for Stream<'_, K, V> {
    fn clone(&self) -> Self {
        Self { outlet: Arc::clone(&self.outlet), ..*self }
    }
}

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    pub(super) fn new(
        topology: &'t Topology,
        node: NodeId,
        outlet: Arc<Downstream<OperatorFn<K, V>>>,
    ) -> Self {
        Self { topology, node, outlet, is_rekeyed: false }
    }

    /// Adds a downstream operator that is called with each record.
    pub(super) fn attach(
        &self,
        step: impl Fn(&mut State, Record<'_, K, V>) -> OperatorResult + Send + Sync + 'static,
    ) {
        self.outlet.add(Arc::new(step));
    }

    /// Adds an operator node after this stream. Returns the node's output stream, and the list of
    /// downstream operators to which the node forwards its records.
    pub(super) fn next<K2: 'static, V2: 'static>(
        &self,
        name: &str,
    ) -> StreamWithDownstream<'t, K2, V2> {
        let node = self.topology.step(name, &[self.node]);
        let outlet = Downstream::of(node.0);
        let next = Stream {
            topology: self.topology,
            node,
            outlet: Arc::clone(&outlet),
            is_rekeyed: self.is_rekeyed,
        };
        (next, outlet)
    }

    pub(super) fn rekeyed<K2: 'static, V2: 'static>(
        &self,
        name: &str,
    ) -> StreamWithDownstream<'t, K2, V2> {
        let (mut next, outlet) = self.next(name);
        next.is_rekeyed = true;
        (next, outlet)
    }

    /// Keeps the records for which `keep` returns `true`.
    pub fn filter(
        &self,
        keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static,
    ) -> Stream<'t, K, V> {
        let (next, out) = self.next("filter");
        self.attach(move |state, record| match catch_panic(|| keep(record.key, record.value))? {
            true => out.send(state, record),
            false => Ok(()),
        });
        next
    }

    /// Removes the record headers whose names start with `prefix`.
    pub fn without_headers(&self, prefix: &'static str) -> Stream<'t, K, V> {
        let (next, out) = self.next("without_headers");
        self.attach(move |state, record| {
            let is_kept = |header: &keld_record::Header| !header.key.starts_with(prefix.as_bytes());
            if state.current_headers().iter().all(is_kept) {
                return out.send(state, record);
            }

            let mut headers = state.current_headers().to_vec();
            headers.retain(is_kept);
            let before = state.headers.replace(headers);
            let sent = out.send(state, record);
            state.headers = before;
            sent
        });
        next
    }

    /// Transforms each record's value, and adds the headers that `make` returns with it.
    pub fn map_values_and_headers<V2: 'static>(
        &self,
        make: impl Fn(&V) -> (V2, Vec<keld_record::Header>) + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("map_values_and_headers");
        self.attach(move |state, Record { key, value, timestamp }| {
            let (value, added) = catch_panic(|| make(value))?;
            let record = Record { key, value: &value, timestamp };
            if added.is_empty() {
                return out.send(state, record);
            }

            let headers = [state.current_headers(), &added].concat();
            let before = state.headers.replace(headers);
            let sent = out.send(state, record);
            state.headers = before;
            sent
        });
        next
    }

    /// Transforms each record's key and value. If the key is unchanged, prefer
    /// [`map_values`](Self::map_values), which avoids a repartition.
    pub fn map<K2: 'static, V2: 'static>(
        &self,
        make: impl Fn(&K, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> Stream<'t, K2, V2> {
        let (next, out) = self.rekeyed("map");
        self.attach(move |state, Record { key, value, timestamp }| {
            let (key, value) = catch_panic(|| make(key, value))?;
            out.send(state, Record { key: &key, value: &value, timestamp })
        });
        next
    }

    /// Transforms each record's value.
    pub fn map_values<V2: 'static>(
        &self,
        make: impl Fn(&K, &V) -> V2 + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let made = catch_panic(|| make(key, value))?;
            out.send(state, Record { key, value: &made, timestamp })
        });
        next
    }

    /// Transforms each record's value. On an error, the record goes to the dead-letter topic with
    /// the error as its reason.
    pub fn try_map_values<V2: 'static, E: Display>(
        &self,
        make: impl Fn(&K, &V) -> Result<V2, E> + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("try_map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let made = catch_panic(|| make(key, value))?;
            let made = made.map_err(|error| Failure::Record(error.to_string()))?;
            out.send(state, Record { key, value: &made, timestamp })
        });
        next
    }

    /// Transforms each record into zero or more records.
    pub fn flat_map<K2: 'static, V2: 'static, I: IntoIterator<Item = (K2, V2)>>(
        &self,
        make: impl Fn(&K, &V) -> I + Send + Sync + 'static,
    ) -> Stream<'t, K2, V2> {
        let (next, out) = self.rekeyed("flat_map");
        self.attach(move |state, Record { key, value, timestamp }| {
            let mut made = catch_panic(|| make(key, value).into_iter())?;
            while let Some((key, value)) = catch_panic(|| made.next())? {
                out.send(state, Record { key: &key, value: &value, timestamp })?;
            }
            Ok(())
        });
        next
    }

    /// Transforms each record into zero or more values with the same key.
    pub fn flat_map_values<V2: 'static, I: IntoIterator<Item = V2>>(
        &self,
        make: impl Fn(&K, &V) -> I + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("flat_map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let mut made = catch_panic(|| make(key, value).into_iter())?;
            while let Some(value) = catch_panic(|| made.next())? {
                out.send(state, Record { key, value: &value, timestamp })?;
            }
            Ok(())
        });
        next
    }

    /// Replaces each record's key.
    pub fn select_key<K2: 'static>(
        &self,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
    ) -> Stream<'t, K2, V> {
        let (next, out) = self.rekeyed("select_key");
        self.attach(move |state, Record { key, value, timestamp }| {
            let key = catch_panic(|| key_of(key, value))?;
            out.send(state, Record { key: &key, value, timestamp })
        });
        next
    }

    /// Calls `look` for each record. Its side effects may be repeated after a failure.
    pub fn peek(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Stream<'t, K, V> {
        let (next, out) = self.next("peek");
        self.attach(move |state, record| {
            catch_panic(|| look(record.key, record.value))?;
            out.send(state, record)
        });
        next
    }

    /// Splits the stream into `N` branches. `choose` returns the branch index of each record. Records
    /// with an index out of range are dropped.
    ///
    /// ```
    /// # let topology = keld_streams::Topology::new();
    /// # let orders = topology.stream::<String, i64>("orders");
    /// let [large, small] = orders.branch(|_, cents| if *cents >= 10_000 { 0 } else { 1 });
    /// # large.to("large"); small.to("small");
    /// ```
    pub fn branch<const N: usize>(
        &self,
        choose: impl Fn(&K, &V) -> usize + Send + Sync + 'static,
    ) -> [Stream<'t, K, V>; N] {
        let branches = [(); N].map(|()| self.next("branch"));
        let outlets = branches.each_ref().map(|(_, outlet)| Arc::clone(outlet));
        self.attach(move |state, record| {
            let chosen = outlets.get(catch_panic(|| choose(record.key, record.value))?);
            chosen.map_or(Ok(()), |out| out.send(state, record))
        });
        branches.map(|(next, _)| next)
    }

    /// Merges two streams, with no ordering guarantee between them.
    pub fn merge(&self, other: &Stream<'t, K, V>) -> Stream<'t, K, V> {
        let node = self.topology.step(MERGE, &[self.node, other.node]);
        let outlet: Arc<Downstream<OperatorFn<K, V>>> = Downstream::of(node.0);
        for stream in [self, other] {
            let out = Arc::clone(&outlet);
            stream.attach(move |state, record| out.send(state, record));
        }
        let is_rekeyed = self.is_rekeyed || other.is_rekeyed;
        Stream { topology: self.topology, node, outlet, is_rekeyed }
    }

    /// Writes each record to `topic`, which is created if it does not exist.
    pub fn to(&self, topic: &str)
    where
        K: Field,
        V: Field,
    {
        self.write(Topic::External(topic.to_owned()));
    }

    fn write(&self, topic: Topic)
    where
        K: Field,
        V: Field,
    {
        let sink = self.topology.sink(topic, self.node);
        let place = self.topology.plan().sinks[sink.0].1.0;
        self.attach(move |state, Record { key, value, timestamp }| {
            state.write((Destination::Sink(sink), Partitioning::ByKey), key, value, timestamp)?;
            state.count_step(place);
            Ok(())
        });
    }

    /// Repartitions the stream by key through an internal topic.
    ///
    /// Key-based operators do this automatically. Call it explicitly to share one repartition topic
    /// among several.
    pub fn repartition(&self, name: &str) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        self.topology.plan().check_name(name);
        let topic = Topic::Repartition(name.to_owned());
        if self.topology.plan().sinks.iter().any(|(known, _)| *known == topic) {
            self.topology.problem(format!(
                "two operators use the repartition topic name `{name}`: give each a unique name"
            ));
        }
        self.write(topic.clone());
        self.topology.read(topic)
    }

    /// Like [`merge`](Self::merge) and then [`repartition`](Self::repartition), but each stream
    /// writes to the topic from its own tasks. So one of them can be a result of the other's records
    /// without a cycle. Neither waits for the other, so their timestamps can be far apart.
    pub fn repartition_with(&self, other: &Stream<'t, K, V>, name: &str) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        let both = self.repartition(name);
        other.write(Topic::Repartition(name.to_owned()));
        both
    }

    /// Like [`repartition`](Self::repartition), with `partitions` partitions and as many tasks
    /// behind it. The count cannot change while the topic exists.
    pub fn repartition_into(&self, name: &str, partitions: i32) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        if partitions < 1 {
            self.topology.problem(format!("`{name}` must have at least one partition"));
        }
        let topic = Topic::Repartition(name.to_owned());
        self.topology.plan().partition_counts.insert(topic, partitions);
        self.repartition(name)
    }

    /// Declares that all records with equal keys are already in one task, so that key-based
    /// operators do not repartition the stream. If they are not, each task has a partial result.
    #[must_use]
    pub fn mark_as_partitioned(&self) -> Stream<'t, K, V> {
        Stream { is_rekeyed: false, ..self.clone() }
    }

    /// Repartitions the stream if its key may have changed.
    pub(super) fn by_key(&self, name: &str) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        if self.is_rekeyed { self.repartition(name) } else { self.clone() }
    }
}
