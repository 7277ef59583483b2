//! Global tables, which every process holds in full so that records can look up any key.

use super::Topology;
use super::stream::Stream;
use crate::record_forwarding::Record;
use crate::serdes::Data;
use crate::task_state::{Failure, GlobalId, State, StateError};
use crate::topology_graph::{GlobalPlan, Types};
use std::marker::PhantomData;

/// A table that every process holds in full, like Kafka Streams' `GlobalKTable`.
///
/// Use it for small data sets that are looked up by something other than the record key.
#[derive(Debug)]
pub struct GlobalTable<'t, K, V> {
    topology: &'t Topology,
    id: GlobalId,
    topic: String,
    types: PhantomData<fn(K, V)>,
}

impl Topology {
    /// Reads all partitions of a topic into a [`GlobalTable`].
    pub fn global_table<K: Data, V: Data>(&self, topic: &str) -> GlobalTable<'_, K, V> {
        let types = Types::of::<K, V>();
        let id = self.plan().global(GlobalPlan { topic: topic.to_owned(), types });
        GlobalTable { topology: self, id, topic: topic.to_owned(), types: PhantomData }
    }
}

impl<K: Data, V: Data> GlobalTable<'_, K, V> {
    fn get(
        &self,
    ) -> impl Fn(&mut State, &K) -> Result<Option<V>, Failure> + Send + Sync + use<K, V> {
        let (id, topic) = (self.id, self.topic.clone());
        move |state, key| {
            let key = state.raw(key)?;
            let mut rows = state.globals.lock(id);
            let found = match rows.get(&key) {
                Ok(None) => return Ok(None),
                Ok(Some(entry)) => {
                    V::read(&entry.value).map_err(|reason| StateError::unreadable(&topic, reason))
                }
                Err(error) => Err(StateError::Disk { store: topic.clone(), error }),
            };
            Ok(Some(found?))
        }
    }
}

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    /// Inner join with a global table, on the key that `key_of` derives from each record. Records
    /// without a match are dropped.
    ///
    /// ```
    /// # let topology = keld_streams::Topology::new();
    /// let prices = topology.global_table::<String, i64>("prices");
    /// let orders = topology.stream::<String, String>("orders");
    /// orders.join_global(&prices, |_, product| product.clone(), |_, _, cents| *cents).to("paid");
    /// ```
    pub fn join_global<K2: Data, V2: Data, O: 'static>(
        &self,
        table: &GlobalTable<'t, K2, V2>,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
        make: impl Fn(&K, &V, &V2) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let make = move |key: &K, value: &V, row: Option<&V2>| row.map(|row| make(key, value, row));
        self.look_up_global(table, key_of, make)
    }

    /// Like [`join_global`](Self::join_global), but keeps records without a match.
    pub fn left_join_global<K2: Data, V2: Data, O: 'static>(
        &self,
        table: &GlobalTable<'t, K2, V2>,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        self.look_up_global(table, key_of, move |key, value, row| Some(make(key, value, row)))
    }

    fn look_up_global<K2: Data, V2: Data, O: 'static>(
        &self,
        table: &GlobalTable<'t, K2, V2>,
        key_of: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
        make: impl Fn(&K, &V, Option<&V2>) -> Option<O> + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        debug_assert!(
            std::ptr::eq(self.topology, table.topology),
            "the stream and the global table must belong to the same topology"
        );
        let (next, out) = self.next(&format!("join global table {}", table.topic));
        let get = table.get();
        self.attach(move |state, Record { key, value, timestamp }| {
            let row = get(state, &key_of(key, value))?;
            match make(key, value, row.as_ref()) {
                Some(made) => out.send(state, Record { key, value: &made, timestamp }),
                None => Ok(()),
            }
        });
        next
    }
}
