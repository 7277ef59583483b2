//! Versioned tables, in which a join finds the row that was valid at an event's timestamp.
//!
//! The store has one entry per key, with all its versions. An update drops those that were replaced
//! before the history begins.

use super::stream::Stream;
use crate::record_forwarding::{Downstream, OperatorFn, Record};
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions};
use crate::task_state::StoreId;
use crate::topology_graph::NodeId;
use crate::window::millis;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// The versions of a key, oldest first. Each has its timestamp and its value, or no value for a
/// deletion.
type Versions<V> = Vec<(i64, Vec<V>)>;

/// A table that keeps the earlier values of each key, for [`Stream::join_versioned`].
#[derive(Debug)]
pub struct VersionedTable<'t, K, V> {
    node: NodeId,
    store: StoreId,
    types: PhantomData<&'t (K, V)>,
}

impl<'t, K: Data, V: Data> Stream<'t, K, Option<V>> {
    /// Converts the stream to a table that keeps each key's values for `history` of stream time.
    /// `None` deletes the key, and an update that is older than the history counts as late.
    /// `name` names the state store.
    ///
    /// An update rewrites all versions of its key, so this suits rows that change seldom.
    pub fn to_versioned_table(&self, name: &str, history: Duration) -> VersionedTable<'t, K, V> {
        let rows = self.by_key(name);
        let node = self.topology.step(&format!("versioned table {name}"), &[rows.node]);
        let options = StoreOptions::new(Kind::Keys { kept: None });
        let store = self.topology.store::<K, Versions<V>>(name, options, node);
        self.topology.on_time_limit(store, |_, _, _| Ok(()));

        rows.attach(move |state, Record { key, value, timestamp }| {
            let (_, now) = state.store_mut(store).see(timestamp);
            let horizon = now - millis(history);
            if timestamp < horizon {
                state.drop_late();
                return Ok(());
            }

            let key = state.raw(key)?;
            let stored = state.get::<Versions<V>>(store, &key)?;
            let mut versions = stored.map(|(_, versions)| versions).unwrap_or_default();
            versions.retain(|(time, _)| *time != timestamp);
            let index = versions.partition_point(|(time, _)| *time < timestamp);
            versions.insert(index, (timestamp, Vec::from_iter(value.clone())));

            let before_history = versions.partition_point(|(time, _)| *time <= horizon);
            versions.drain(..before_history.saturating_sub(1));
            // A restore derives stream time from the entries' timestamps.
            Ok(state.put(store, &key, now, &versions)?)
        });
        VersionedTable { node, store, types: PhantomData }
    }
}

impl<'t, K: Data, V: Data> Stream<'t, K, V> {
    /// Joins each record with the row that `table` had at the record's timestamp. The row is `None`
    /// if there was none, or if that version is no longer kept. `name` names the repartition topic,
    /// which is needed if this stream's key was changed.
    pub fn join_versioned<V2: Data, O: 'static>(
        &self,
        name: &str,
        table: &VersionedTable<'t, K, V2>,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let stream = self.by_key(name);
        let node = self.topology.step(&format!("join {name}"), &[stream.node, table.node]);
        let outlet: Arc<Downstream<OperatorFn<K, O>>> = Downstream::of(node.0);
        let out = Arc::clone(&outlet);
        let store = table.store;
        self.topology.plan().time_limits.joined_tables.push(table.node);

        stream.attach(move |state, Record { key, value, timestamp }| {
            let stored_key = state.raw(key)?;
            let stored = state.get::<Versions<V2>>(store, &stored_key)?;
            let versions = stored.map(|(_, versions)| versions).unwrap_or_default();
            let valid = versions.iter().rfind(|(time, _)| *time <= timestamp);

            let joined = make(key, value, valid.and_then(|(_, row)| row.first()));
            out.send(state, Record { key, value: &joined, timestamp })
        });
        Stream::new(self.topology, node, outlet)
    }
}
