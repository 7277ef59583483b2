//! Streams: records that each stand for something that happened.

use super::Topology;
use crate::data::{Data, Field};
use crate::flow::{Done, Outlet, Record, Step, caught};
use crate::plan::{NodeId, Topic};
use crate::state::{Failure, State};
use std::fmt::Display;
use std::sync::Arc;

/// Records of one key and value type, one after the other. Functions get both, key first.
#[derive(Debug)]
pub struct Stream<'t, K, V> {
    pub(super) topology: &'t Topology,
    pub(super) node: NodeId,
    outlet: Arc<Outlet<Step<K, V>>>,
    /// Whether records may lie in other partitions than their keys belong to.
    is_rekeyed: bool,
}

/// A stream behind a step, and where its records are sent to.
type Next<'t, K, V> = (Stream<'t, K, V>, Arc<Outlet<Step<K, V>>>);

impl<K, V> Clone for Stream<'_, K, V> {
    fn clone(&self) -> Self {
        Self { outlet: Arc::clone(&self.outlet), ..*self }
    }
}

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    pub(super) fn new(
        topology: &'t Topology,
        node: NodeId,
        outlet: Arc<Outlet<Step<K, V>>>,
    ) -> Self {
        Self { topology, node, outlet, is_rekeyed: false }
    }

    /// Has a function called with each record.
    pub(super) fn attach(
        &self,
        step: impl Fn(&mut State, Record<'_, K, V>) -> Done + Send + Sync + 'static,
    ) {
        self.outlet.add(Arc::new(step));
    }

    /// A stream behind this one, and where its records are sent to.
    pub(super) fn next<K2: 'static, V2: 'static>(&self, name: &str) -> Next<'t, K2, V2> {
        let node = self.topology.step(name, &[self.node]);
        let outlet = Outlet::of(node.0);
        let next = Stream {
            topology: self.topology,
            node,
            outlet: Arc::clone(&outlet),
            is_rekeyed: self.is_rekeyed,
        };
        (next, outlet)
    }

    fn rekeyed<K2: 'static, V2: 'static>(&self, name: &str) -> Next<'t, K2, V2> {
        let (mut next, outlet) = self.next(name);
        next.is_rekeyed = true;
        (next, outlet)
    }

    /// Keeps the records for which this is true.
    pub fn filter(
        &self,
        keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static,
    ) -> Stream<'t, K, V> {
        let (next, out) = self.next("filter");
        self.attach(move |state, record| match caught(|| keep(record.key, record.value))? {
            true => out.send(state, record),
            false => Ok(()),
        });
        next
    }

    /// Makes another record of each. Where the key stays, [`map_values`](Self::map_values) saves the
    /// way through a topic.
    pub fn map<K2: 'static, V2: 'static>(
        &self,
        make: impl Fn(&K, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> Stream<'t, K2, V2> {
        let (next, out) = self.rekeyed("map");
        self.attach(move |state, Record { key, value, timestamp }| {
            let (key, value) = caught(|| make(key, value))?;
            out.send(state, Record { key: &key, value: &value, timestamp })
        });
        next
    }

    /// Makes another value of each record.
    pub fn map_values<V2: 'static>(
        &self,
        make: impl Fn(&K, &V) -> V2 + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let made = caught(|| make(key, value))?;
            out.send(state, Record { key, value: &made, timestamp })
        });
        next
    }

    /// Makes another value of each record where it can. A record with which it cannot becomes a dead
    /// letter, with the error as its reason.
    pub fn try_map_values<V2: 'static, E: Display>(
        &self,
        make: impl Fn(&K, &V) -> Result<V2, E> + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("try_map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let made = caught(|| make(key, value))?;
            let made = made.map_err(|error| Failure::Record(error.to_string()))?;
            out.send(state, Record { key, value: &made, timestamp })
        });
        next
    }

    /// Makes any number of records of each.
    pub fn flat_map<K2: 'static, V2: 'static, I: IntoIterator<Item = (K2, V2)>>(
        &self,
        make: impl Fn(&K, &V) -> I + Send + Sync + 'static,
    ) -> Stream<'t, K2, V2> {
        let (next, out) = self.rekeyed("flat_map");
        self.attach(move |state, Record { key, value, timestamp }| {
            let mut made = caught(|| make(key, value).into_iter())?;
            while let Some((key, value)) = caught(|| made.next())? {
                out.send(state, Record { key: &key, value: &value, timestamp })?;
            }
            Ok(())
        });
        next
    }

    /// Makes any number of values of each record, with its key.
    pub fn flat_map_values<V2: 'static, I: IntoIterator<Item = V2>>(
        &self,
        make: impl Fn(&K, &V) -> I + Send + Sync + 'static,
    ) -> Stream<'t, K, V2> {
        let (next, out) = self.next("flat_map_values");
        self.attach(move |state, Record { key, value, timestamp }| {
            let mut made = caught(|| make(key, value).into_iter())?;
            while let Some(value) = caught(|| made.next())? {
                out.send(state, Record { key, value: &value, timestamp })?;
            }
            Ok(())
        });
        next
    }

    /// Gives each record another key.
    pub fn select_key<K2: 'static>(
        &self,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
    ) -> Stream<'t, K2, V> {
        let (next, out) = self.rekeyed("select_key");
        self.attach(move |state, Record { key, value, timestamp }| {
            let key = caught(|| key_of(key, value))?;
            out.send(state, Record { key: &key, value, timestamp })
        });
        next
    }

    /// Looks at each record. What is done here may be done again after a failure.
    pub fn peek(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Stream<'t, K, V> {
        let (next, out) = self.next("peek");
        self.attach(move |state, record| {
            caught(|| look(record.key, record.value))?;
            out.send(state, record)
        });
        next
    }

    /// Divides the stream: each record goes to the branch of this number, or nowhere if there is none.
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
            let chosen = outlets.get(caught(|| choose(record.key, record.value))?);
            chosen.map_or(Ok(()), |out| out.send(state, record))
        });
        branches.map(|(next, _)| next)
    }

    /// The records of both, in no order between them.
    pub fn merge(&self, other: &Stream<'t, K, V>) -> Stream<'t, K, V> {
        let node = self.topology.step("merge", &[self.node, other.node]);
        let outlet: Arc<Outlet<Step<K, V>>> = Outlet::of(node.0);
        for stream in [self, other] {
            let out = Arc::clone(&outlet);
            stream.attach(move |state, record| out.send(state, record));
        }
        let is_rekeyed = self.is_rekeyed || other.is_rekeyed;
        Stream { topology: self.topology, node, outlet, is_rekeyed }
    }

    /// Writes each record to a topic, which is made if it is missing.
    pub fn to(&self, topic: &str)
    where
        K: Field,
        V: Field,
    {
        self.write(Topic::Outside(topic.to_owned()));
    }

    fn write(&self, topic: Topic)
    where
        K: Field,
        V: Field,
    {
        let sink = self.topology.sink(topic, self.node);
        let place = self.topology.plan().sinks[sink.0].1.0;
        self.attach(move |state, Record { key, value, timestamp }| {
            let (key, value) = (key.to_field()?, value.to_field()?);
            state.count_step(place);
            state.write(sink, key, value, timestamp);
            Ok(())
        });
    }

    /// Sends the records through a topic of the application's own, so that each lies in the partition of
    /// its key. Steps that need it do so by themselves; it is there to share the way among several.
    pub fn repartition(&self, name: &str) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        self.topology.plan().check_name(name);
        let topic = Topic::Repartition(name.to_owned());
        if self.topology.plan().sinks.iter().any(|(known, _)| *known == topic) {
            self.topology.problem(format!(
                "two steps need a topic for new keys as `{name}`: give each a name of its own"
            ));
        }
        self.write(topic.clone());
        self.topology.read(topic)
    }

    /// The same records, each in the partition of its key.
    pub(super) fn by_key(&self, name: &str) -> Stream<'t, K, V>
    where
        K: Data,
        V: Field,
    {
        if self.is_rekeyed { self.repartition(name) } else { self.clone() }
    }
}
