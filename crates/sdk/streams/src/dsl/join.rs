//! Stream-stream, stream-table and table-table joins.

use super::stream::Stream;
use super::table::{Row, Table};
use crate::record_forwarding::{Change, Downstream, OperatorFn, OperatorResult, Record};
use crate::serdes::Data;
use crate::store::{Kind, Raw, StoreOptions, window_key};
use crate::task_state::{State, StateError, StoreId};
use crate::window::{JoinWindows, millis};
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;

/// The sides of a stream-stream join whose records are emitted even without a match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Unmatched {
    left: bool,
    right: bool,
}

impl Unmatched {
    const NONE: Self = Self { left: false, right: false };
    const LEFT: Self = Self { left: true, right: false };
    const BOTH: Self = Self { left: true, right: true };
}

impl<'t, K: Data, V: Data> Stream<'t, K, V> {
    /// Inner windowed join: emits a record for each pair with equal keys and timestamps within
    /// `windows`. `name` prefixes the state stores.
    pub fn join<V2: Data, O: 'static>(
        &self,
        name: &str,
        other: &Stream<'t, K, V2>,
        windows: JoinWindows,
        make: impl Fn(&K, &V, &V2) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let make = move |key: &K, left: Option<&V>, right: Option<&V2>| {
            left.zip(right).map(|(left, right)| make(key, left, right))
        };
        pair(name, (self, other), windows, Unmatched::NONE, make)
    }

    /// Like [`join`](Self::join), but also emits each unmatched record of this stream when its
    /// window closes.
    pub fn left_join<V2: Data, O: 'static>(
        &self,
        name: &str,
        other: &Stream<'t, K, V2>,
        windows: JoinWindows,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let make = move |key: &K, left: Option<&V>, right: Option<&V2>| {
            left.map(|left| make(key, left, right))
        };
        pair(name, (self, other), windows, Unmatched::LEFT, make)
    }

    /// Like [`join`](Self::join), but also emits each unmatched record of either stream when its
    /// window closes.
    pub fn outer_join<V2: Data, O: 'static>(
        &self,
        name: &str,
        other: &Stream<'t, K, V2>,
        windows: JoinWindows,
        make: impl Fn(&K, Option<&V>, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let make =
            move |key: &K, left: Option<&V>, right: Option<&V2>| Some(make(key, left, right));
        pair(name, (self, other), windows, Unmatched::BOTH, make)
    }

    /// Inner join with a table on the record key. Records without a match are dropped.
    ///
    /// `name` names the repartition topic, which is needed if this stream's key was changed.
    pub fn join_table<V2: Data, O: 'static>(
        &self,
        name: &str,
        table: &Table<'t, K, V2>,
        make: impl Fn(&K, &V, &V2) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        self.look_up(name, table, move |key, value, row| row.map(|row| make(key, value, row)))
    }

    /// Like [`join_table`](Self::join_table), but keeps records without a match.
    pub fn left_join_table<V2: Data, O: 'static>(
        &self,
        name: &str,
        table: &Table<'t, K, V2>,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        self.look_up(name, table, move |key, value, row| Some(make(key, value, row)))
    }

    fn look_up<V2: Data, O: 'static>(
        &self,
        name: &str,
        table: &Table<'t, K, V2>,
        make: impl Fn(&K, &V, Option<&V2>) -> Option<O> + Send + Sync + 'static,
    ) -> Stream<'t, K, O> {
        let stream = self.by_key(name);
        let node = self.topology.step(&format!("join {name}"), &[stream.node, table.node]);
        let outlet: Arc<Downstream<OperatorFn<K, O>>> = Downstream::of(node.0);
        let (out, view) = (Arc::clone(&outlet), table.view());
        self.topology.plan().time_limits.joined_tables.push(table.node);
        stream.attach(move |state, Record { key, value, timestamp }| {
            let row = view(state, key)?;
            match make(key, value, row.as_ref().map(|(_, row)| row)) {
                Some(made) => out.send(state, Record { key, value: &made, timestamp }),
                None => Ok(()),
            }
        });
        Stream::new(self.topology, node, outlet)
    }
}

/// Adds a windowed join of two record streams to the topology, and returns the stream of results.
fn pair<'t, K: Data, A: Data, B: Data, O: 'static>(
    name: &str,
    (left, right): (&Stream<'t, K, A>, &Stream<'t, K, B>),
    windows: JoinWindows,
    unmatched: Unmatched,
    make: impl Fn(&K, Option<&A>, Option<&B>) -> Option<O> + Send + Sync + 'static,
) -> Stream<'t, K, O> {
    let topology = left.topology;
    let left = left.by_key(&format!("{name}-left"));
    let right = right.by_key(&format!("{name}-right"));
    let node = topology.step(&format!("join {name}"), &[left.node, right.node]);
    let [before, after, grace] = [windows.before, windows.after, windows.grace].map(millis);
    let retention = before + after + grace;
    let kept = StoreOptions::new(Kind::Windows { retention }).sorted();
    let own = topology.store::<Bytes, A>(&format!("{name}-this-join-store"), kept, node);
    let others = topology.store::<Bytes, B>(&format!("{name}-other-join-store"), kept, node);
    let waiting = (unmatched != Unmatched::NONE).then(|| {
        let side = if unmatched == Unmatched::BOTH { "outer" } else { "left" };
        let shape = StoreOptions::new(Kind::Keys { kept: None }).sorted();
        let name = format!("{name}-{side}-shared-join-store");
        topology.store::<Bytes, Vec<Bytes>>(&name, shape, node)
    });
    let outlet: Arc<Downstream<OperatorFn<K, O>>> = Downstream::of(node.0);
    let join = Arc::new(Join {
        stores: [own, others],
        waiting,
        reach: [after, before],
        grace,
        make: Box::new(make),
        out: Arc::clone(&outlet),
    });
    for store in join.stores {
        let join = Arc::clone(&join);
        topology.on_time_limit(store, move |state, _, now| join.emit_unmatched(state, now));
    }
    let both = Arc::clone(&join);
    left.attach(move |state, record| {
        let made = |state: &State, other: Option<&[u8]>| {
            let other = other.map(|other| state.read::<B>(others, other)).transpose()?;
            Ok((join.make)(record.key, Some(record.value), other.as_ref()))
        };
        join.take(state, record, LEFT, unmatched.left, made)
    });
    right.attach(move |state, record| {
        let made = |state: &State, other: Option<&[u8]>| {
            let other = other.map(|other| state.read::<A>(own, other)).transpose()?;
            Ok((both.make)(record.key, other.as_ref(), Some(record.value)))
        };
        both.take(state, record, RIGHT, unmatched.right, made)
    });
    Stream::new(topology, node, outlet)
}

const LEFT: usize = 0;
const RIGHT: usize = 1;

type ValueJoiner<K, A, B, O> = dyn Fn(&K, Option<&A>, Option<&B>) -> Option<O> + Send + Sync;

/// The state and settings of a windowed join of two record streams. Its two-element arrays hold one
/// value for the left stream and one for the right.
struct Join<K, A, B, O> {
    /// The window stores that buffer the records of the join's left and right streams.
    stores: [StoreId; 2],
    /// The state store that holds the records without a match so far, in a left or outer join.
    /// `None` in an inner join. A key in this store consists of the timestamp (8 bytes), the join
    /// side (0 for right, as in Kafka Streams) and the record key.
    waiting: Option<StoreId>,
    /// For each side of the join (left, right), how far its join window extends into the future, in
    /// milliseconds. A record of the other stream matches only if its timestamp is at most this
    /// much later.
    reach: [i64; 2],
    grace: i64,
    make: Box<ValueJoiner<K, A, B, O>>,
    out: Arc<Downstream<OperatorFn<K, O>>>,
}

impl<K: Data, A: Data, B: Data, O: 'static> Join<K, A, B, O> {
    /// Processes a record from the side `side` (left or right) of a stream-stream join. If
    /// `is_kept_alone` is set, the record produces a result even without a match, as in a left or
    /// outer join. `made` builds the join result, with or without a matching record.
    fn take<V: Data>(
        &self,
        state: &mut State,
        record: Record<'_, K, V>,
        side: usize,
        is_kept_alone: bool,
        made: impl Fn(&State, Option<&[u8]>) -> Result<Option<O>, StateError>,
    ) -> OperatorResult {
        let Record { key, value, timestamp } = record;
        let other = 1 - side;
        let at = state.raw(key)?;
        let bytes = state.raw(value)?;
        // After a restore, each store knows only the timestamps of its own side.
        let [left, right] = self.stores.map(|store| state.store_mut(store).see(timestamp).1);
        let now = left.max(right);
        if timestamp >= now {
            self.emit_unmatched(state, now)?;
        }
        let (from, to) = (timestamp - self.reach[other], timestamp + self.reach[side]);
        let partners = state.store_mut(self.stores[other]).windows(&at, from, to);
        let partners = state.checked(self.stores[other], partners)?;
        for (time, partner) in &partners {
            if let Some(waiting) = self.waiting {
                state.store_mut(waiting).remove(&waiting_key(*time, other, &at));
            }
            if let Some(value) = made(state, Some(&partner.value))? {
                let timestamp = timestamp.max(*time);
                self.out.send(state, Record { key, value: &value, timestamp })?;
            }
        }
        if partners.is_empty() && is_kept_alone {
            match self.waiting {
                Some(waiting) if to >= now => {
                    let at = waiting_key(timestamp, side, &at);
                    let mut values = state.get::<Vec<Bytes>>(waiting, &at)?.unwrap_or_default().1;
                    values.push(Bytes::copy_from_slice(&bytes));
                    state.put(waiting, &at, timestamp, &values)?;
                }
                _ => {
                    if let Some(value) = made(state, None)? {
                        self.out.send(state, Record { key, value: &value, timestamp })?;
                    }
                }
            }
        }
        let store = state.store_mut(self.stores[side]);
        let number = store.next_number();
        store.put(&window_key(&at, timestamp, number), timestamp, &bytes);
        Ok(())
    }

    /// Emits the unmatched records whose join window has closed.
    fn emit_unmatched(&self, state: &mut State, now: i64) -> OperatorResult {
        let Some(waiting) = self.waiting else { return Ok(()) };
        let is_open = |time: i64, reach: i64| time + reach + self.grace >= now;
        let shortest = self.reach[LEFT].min(self.reach[RIGHT]);
        // The scan ends before the first timestamp whose window may still be open.
        let end = (now - shortest - self.grace).max(0).to_be_bytes();
        for (at, _) in state.range(waiting, &[], &end)? {
            let is_over = |(time, side, _)| !is_open(time, self.reach[side]);
            if !waiting_of(&at).is_some_and(is_over) {
                continue;
            }
            let values = state.get::<Vec<Bytes>>(waiting, &at)?.unwrap_or_default().1;
            state.store_mut(waiting).remove(&at);
            let Some((timestamp, side, key)) = waiting_of(&at) else { continue };
            let key: K = state.read(waiting, key)?;
            for value in values {
                let store = self.stores[side];
                let made = if side == LEFT {
                    (self.make)(&key, Some(&state.read(store, &value)?), None)
                } else {
                    (self.make)(&key, None, Some(&state.read(store, &value)?))
                };
                if let Some(made) = made {
                    self.out.send(state, Record { key: &key, value: &made, timestamp })?;
                }
            }
        }
        Ok(())
    }
}

impl<K, A, B, O> fmt::Debug for Join<K, A, B, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Join").field("stores", &self.stores).finish_non_exhaustive()
    }
}

fn waiting_key(time: i64, side: usize, key: &[u8]) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + 9);
    bytes.extend_from_slice_copy(&time.to_be_bytes());
    bytes.push(u8::from(side == LEFT));
    bytes.extend_from_slice_copy(key);
    bytes
}

/// Decodes a key of the state store in which a stream-stream join keeps its unmatched records.
/// Returns the record's timestamp, its join side (left or right) and its key.
fn waiting_of(at: &[u8]) -> Option<(i64, usize, &[u8])> {
    let (time, rest) = at.split_first_chunk::<8>()?;
    let (side, key) = rest.split_first()?;
    Some((i64::from_be_bytes(*time), if *side == 0 { RIGHT } else { LEFT }, key))
}

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Inner-joins two tables by key. The result has a row for each key that is in both tables.
    pub fn join<V2: Data, O: 'static>(
        &self,
        other: &Table<'t, K, V2>,
        make: impl Fn(&K, &V, &V2) -> O + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let make = move |key: &K, left: Option<&V>, right: Option<&V2>| {
            left.zip(right).map(|(left, right)| make(key, left, right))
        };
        self.beside(other, Unmatched::NONE, make)
    }

    /// Left-joins this table with another by key. The result has a row for each key in this table.
    pub fn left_join<V2: Data, O: 'static>(
        &self,
        other: &Table<'t, K, V2>,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let make = move |key: &K, left: Option<&V>, right: Option<&V2>| {
            left.map(|left| make(key, left, right))
        };
        self.beside(other, Unmatched::LEFT, make)
    }

    /// Outer-joins two tables by key. The result has a row for each key in either table.
    pub fn outer_join<V2: Data, O: 'static>(
        &self,
        other: &Table<'t, K, V2>,
        make: impl Fn(&K, Option<&V>, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let make = move |key: &K, left: Option<&V>, right: Option<&V2>| {
            (left.is_some() || right.is_some()).then(|| make(key, left, right))
        };
        self.beside(other, Unmatched::BOTH, make)
    }

    fn beside<V2: Data, O: 'static>(
        &self,
        other: &Table<'t, K, V2>,
        unmatched: Unmatched,
        make: impl Fn(&K, Option<&V>, Option<&V2>) -> Option<O> + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let node = self.topology.step("join", &[self.node, other.node]);
        let (left, right, make) = (self.view(), other.view(), Arc::new(make));
        let view = {
            let (left, right, make) = (Arc::clone(&left), Arc::clone(&right), Arc::clone(&make));
            move |state: &mut State, key: &K| -> Row<O> {
                let (left_time, left) = left(state, key)?.unzip();
                let (right_time, right) = right(state, key)?.unzip();
                let made = make(key, left.as_ref(), right.as_ref());
                Ok(left_time.max(right_time).zip(made))
            }
        };
        let (table, out) = Table::new(self.topology, node, Arc::new(view));
        let (next, made) = (Arc::clone(&out), Arc::clone(&make));
        self.attach(move |state, key, change| {
            let row = right(state, key)?;
            let Some((timestamp, row)) = partner(row, &change, unmatched.left) else {
                return Ok(());
            };
            let old = made(key, change.old, row.as_ref());
            let new = made(key, change.new, row.as_ref());
            next.send(state, key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
        });
        other.attach(move |state, key, change| {
            let row = left(state, key)?;
            let Some((timestamp, row)) = partner(row, &change, unmatched.right) else {
                return Ok(());
            };
            let old = make(key, row.as_ref(), change.old);
            let new = make(key, row.as_ref(), change.new);
            out.send(state, key, Change { old: old.as_ref(), new: new.as_ref(), timestamp })
        });
        table
    }
}

/// For a change to one table of a table-table join, returns the join result's timestamp and the
/// other table's row. Returns `None` if the change produces no join result.
fn partner<A, B>(
    row: Option<(i64, B)>,
    change: &Change<'_, A>,
    is_kept_alone: bool,
) -> Option<(i64, Option<B>)> {
    match row {
        Some((time, row)) => Some((time.max(change.timestamp), Some(row))),
        None => {
            let has_row = change.old.is_some() || change.new.is_some();
            (is_kept_alone && has_row).then_some((change.timestamp, None))
        }
    }
}
