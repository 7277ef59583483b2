//! Foreign-key joins between tables.
//!
//! ```text
//! left row changes --subscription, keyed by foreign key--> right: subscription store
//!        ^                                                   |  the row, now and on every change
//!        +--------------response, keyed by left key----------+
//! ```
//!
//! A subscription carries a hash of the left row, and the response echoes it. A response whose hash
//! no longer matches is dropped, because the response for the newer row is on its way. Results and
//! tombstones match those of Kafka Streams.

use super::stream::Stream;
use super::table::Table;
use crate::record_forwarding::{Change, Downstream, OperatorFn, OperatorResult, Record};
use crate::serdes::{BadData, Data, encode};
use crate::store::{Kind, StoreOptions};
use crate::task_state::State;
use crate::topology_graph::Log;
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// The action that a subscription message requests in a foreign-key join. A row of the left table
/// sends such a message to the right table, to start or stop following the row that it references.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Instruction {
    /// Subscribe the left row of a foreign-key join to the right row, and respond only if the right
    /// row exists.
    RespondIfPresent,
    /// Subscribe the left row of a foreign-key join to the right row, and respond even if the right
    /// row does not exist.
    RespondAlways,
    /// Stop sending updates of the right table's row to the subscribed left row of a foreign-key
    /// join. Send no response.
    Unsubscribe,
    /// Stop sending updates of the right table's row to the subscribed left row of a foreign-key
    /// join. Also send an empty response, which deletes that left row's join result.
    UnsubscribeAndRespond,
}

impl Instruction {
    const ALL: [Self; 4] = [
        Self::RespondIfPresent,
        Self::RespondAlways,
        Self::Unsubscribe,
        Self::UnsubscribeAndRespond,
    ];
}

/// In a foreign-key join, a left row's subscription to changes of the right row that it references.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Subscription<K> {
    instruction: Instruction,
    /// The hash of the subscribing row in the left table of a foreign-key join, or `None` if that
    /// row was deleted.
    hash: Option<u64>,
    key: K,
}

/// Serializes a foreign-key join subscription as its instruction (1 byte), the left row's hash and
/// the left row's key.
impl<K: Data> Data for Subscription<K> {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        bytes.push(self.instruction as u8);
        write_hash(self.hash, bytes);
        self.key.write(bytes)
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let cut = || BadData::new("invalid foreign-key join subscription");
        let (instruction, rest) = bytes.split_first().ok_or_else(cut)?;
        let instruction = *Instruction::ALL.get(usize::from(*instruction)).ok_or_else(cut)?;
        let (hash, key) = read_hash(rest).ok_or_else(cut)?;
        Ok(Self { instruction, hash, key: K::read(key)? })
    }
}

/// In a foreign-key join, the right table's response to a left row's subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
struct SubscriptionResponse<V> {
    hash: Option<u64>,
    row: Option<V>,
}

/// Serializes a foreign-key join response as the left row's hash, then a marker byte and the right
/// row if there is one.
impl<V: Data> Data for SubscriptionResponse<V> {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        write_hash(self.hash, bytes);
        match &self.row {
            Some(row) => {
                bytes.push(1);
                row.write(bytes)
            }
            None => Ok(()),
        }
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let (hash, rest) =
            read_hash(bytes).ok_or_else(|| BadData::new("invalid foreign-key join response"))?;
        let row = rest.split_first().map(|(_, row)| V::read(row)).transpose()?;
        Ok(Self { hash, row })
    }
}

fn write_hash(hash: Option<u64>, bytes: &mut Vec<u8>) {
    bytes.push(u8::from(hash.is_some()));
    bytes.extend_from_slice(&hash.unwrap_or_default().to_be_bytes());
}

fn read_hash(bytes: &[u8]) -> Option<(Option<u64>, &[u8])> {
    let (is_there, rest) = bytes.split_first()?;
    let (hash, rest) = rest.split_first_chunk::<8>()?;
    Some(((*is_there == 1).then(|| u64::from_be_bytes(*hash)), rest))
}

fn hash_of(row: Option<&impl Data>) -> Result<Option<u64>, BadData> {
    row.map(|row| Ok(XxHash3_64::oneshot(&encode(row)?))).transpose()
}

impl<'t, K: Data, V: Data> Table<'t, K, V> {
    /// Foreign-key inner join: has a row for each row of this table whose foreign key is in `other`.
    /// `name` names the state store and prefixes the join's internal topics.
    ///
    /// ```
    /// # let topology = keld_streams::Topology::new();
    /// let orders = topology.table::<u64, (String, i64)>("orders");
    /// let customers = topology.table::<String, String>("customers");
    /// let named = orders.join_by("named", |_, (customer, _)| customer.clone(), &customers, |_, order, name| {
    ///     format!("{name}: {}", order.1)
    /// });
    /// # named.to("named");
    /// ```
    pub fn join_by<K2: Data, V2: Data, O: Data, F: Into<Option<K2>>>(
        &self,
        name: &str,
        foreign_key: impl Fn(&K, &V) -> F + Send + Sync + 'static,
        other: &Table<'t, K2, V2>,
        make: impl Fn(&K, &V, &V2) -> O + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let make = move |key: &K, row: &V, other: Option<&V2>| other.map(|it| make(key, row, it));
        self.by_foreign_key(name, false, (foreign_key, make), other)
    }

    /// Like [`join_by`](Self::join_by), but keeps rows that have no foreign key or no match.
    pub fn left_join_by<K2: Data, V2: Data, O: Data, F: Into<Option<K2>>>(
        &self,
        name: &str,
        foreign_key: impl Fn(&K, &V) -> F + Send + Sync + 'static,
        other: &Table<'t, K2, V2>,
        make: impl Fn(&K, &V, Option<&V2>) -> O + Send + Sync + 'static,
    ) -> Table<'t, K, O> {
        let make = move |key: &K, row: &V, other: Option<&V2>| Some(make(key, row, other));
        self.by_foreign_key(name, true, (foreign_key, make), other)
    }

    fn by_foreign_key<K2: Data, V2: Data, O: Data, F: Into<Option<K2>>>(
        &self,
        name: &str,
        is_left: bool,
        (foreign_key, make): (
            impl Fn(&K, &V) -> F + Send + Sync + 'static,
            impl Fn(&K, &V, Option<&V2>) -> Option<O> + Send + Sync + 'static,
        ),
        other: &Table<'t, K2, V2>,
    ) -> Table<'t, K, O> {
        let topology = self.topology;
        let node = topology.step(&format!("ask {name}"), &[self.node]);
        let asking: Arc<Downstream<OperatorFn<K2, Subscription<K>>>> = Downstream::of(node.0);
        let subscriptions = Stream::new(topology, node, Arc::clone(&asking));
        let answers =
            right_side(name, &subscriptions.repartition(&format!("{name}-question")), other);
        let answers = answers.repartition(&format!("{name}-answer"));

        let node = topology.step(&format!("join {name}"), &[answers.node, self.node]);
        let joined: Arc<Downstream<OperatorFn<K, Option<O>>>> = Downstream::of(node.0);
        let rows = Stream::new(topology, node, Arc::clone(&joined));
        let table = Table::of_stream(&rows, name, Log::Changelog);
        let view = self.view();
        let join = Arc::new(
            move |state: &mut State,
                  record: Record<'_, K, SubscriptionResponse<V2>>|
                  -> OperatorResult {
                let Record { key, value: SubscriptionResponse { hash, row }, timestamp } = record;
                let now = view(state, key)?.map(|(_, now)| now);
                if hash_of(now.as_ref())? != *hash {
                    return Ok(());
                }
                let made = now.and_then(|now| make(key, &now, row.as_ref()));
                joined.send(state, Record { key, value: &made, timestamp })
            },
        );
        let settle = Arc::clone(&join);
        answers.attach(move |state, record| settle(state, record));

        self.attach(move |state, key, Change { old, new, timestamp }| {
            let foreign = |row: Option<&V>| row.and_then(|row| foreign_key(key, row).into());
            let (old_key, new_key) = (foreign(old), foreign(new));
            let hash = hash_of(new)?;
            let ask = |state: &mut State, to: &K2, instruction: Instruction| {
                let value = &Subscription { instruction, hash, key: key.clone() };
                asking.send(state, Record { key: to, value, timestamp })
            };
            let has_moved = match (&old_key, &new_key) {
                (Some(old), Some(new)) => encode(old)? != encode(new)?,
                (Some(_), None) => true,
                (None, _) => false,
            };
            match (&old_key, &new_key) {
                (Some(old_key), _) if has_moved && (is_left || new_key.is_some()) => {
                    ask(state, old_key, Instruction::Unsubscribe)?;
                }
                (Some(old_key), None) => {
                    return ask(state, old_key, Instruction::UnsubscribeAndRespond);
                }
                _ => {}
            }
            match new_key {
                Some(new_key) if is_left || has_moved => {
                    ask(state, &new_key, Instruction::RespondAlways)
                }
                Some(new_key) => ask(state, &new_key, Instruction::RespondIfPresent),
                // A row without a foreign key needs no response from the right side.
                None if is_left && (old.is_some() || new.is_some()) => join(
                    state,
                    Record { key, value: &SubscriptionResponse { hash, row: None }, timestamp },
                ),
                None => Ok(()),
            }
        });
        table
    }
}

/// Builds the right side of a foreign-key join, which stores the left rows' subscriptions and
/// responds to them.
fn right_side<'t, K: Data, K2: Data, V2: Data>(
    name: &str,
    subscriptions: &Stream<'t, K2, Subscription<K>>,
    other: &Table<'t, K2, V2>,
) -> Stream<'t, K, SubscriptionResponse<V2>> {
    let topology = subscriptions.topology;
    let node = topology.step(&format!("answer {name}"), &[subscriptions.node, other.node]);
    // Keyed by (foreign key, left key).
    let shape = StoreOptions::new(Kind::Keys { kept: None }).sorted();
    let store =
        topology.store::<(K2, K), Subscription<()>>(&format!("{name}-questions"), shape, node);
    let outlet: Arc<Downstream<OperatorFn<K, SubscriptionResponse<V2>>>> = Downstream::of(node.0);
    let (out, view) = (Arc::clone(&outlet), other.view());
    subscriptions.attach(move |state, Record { key, value: subscription, timestamp }| {
        let Subscription { instruction, hash, key: asks } = subscription;
        let at = state.raw(&(key.clone(), asks.clone()))?;
        match instruction {
            Instruction::Unsubscribe | Instruction::UnsubscribeAndRespond => {
                state.store_mut(store).remove(&at)
            }
            Instruction::RespondIfPresent | Instruction::RespondAlways => {
                state.put(
                    store,
                    &at,
                    timestamp,
                    &Subscription { instruction: *instruction, hash: *hash, key: () },
                )?;
            }
        }
        let (time, row) = view(state, key)?.unzip();
        let row = match instruction {
            Instruction::Unsubscribe => return Ok(()),
            Instruction::RespondIfPresent if row.is_none() => return Ok(()),
            Instruction::UnsubscribeAndRespond => None,
            Instruction::RespondIfPresent | Instruction::RespondAlways => row,
        };
        let timestamp = time.map_or(timestamp, |time| timestamp.max(time));
        out.send(
            state,
            Record { key: asks, value: &SubscriptionResponse { hash: *hash, row }, timestamp },
        )
    });
    let out = Arc::clone(&outlet);
    other.attach(move |state, key, Change { new, timestamp, .. }| {
        // Scan the subscriptions for this foreign key, which share its length-prefixed bytes.
        let first = state.raw(&(key.clone(), ()))?;
        let mut last = first.clone();
        last.extend_from_slice_copy(&[u8::MAX; 64]);
        for (at, entry) in state.range(store, &first, &last)? {
            let (_, asks): (K2, K) = state.read(store, &at)?;
            let subscription: Subscription<()> = state.read(store, &entry.value)?;
            let answer = SubscriptionResponse { hash: subscription.hash, row: new.cloned() };
            out.send(state, Record { key: &asks, value: &answer, timestamp })?;
        }
        Ok(())
    });
    Stream::new(topology, node, outlet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_and_responses_round_trip() {
        for instruction in Instruction::ALL {
            let subscription = Subscription { instruction, hash: Some(7), key: "a".to_owned() };
            let bytes = encode(&subscription).expect("written");
            assert_eq!(Subscription::read(&bytes), Ok(subscription));
            assert!(Subscription::<String>::read(&bytes[..5]).is_err());
        }
        for row in [None, Some(String::new()), Some("b".to_owned())] {
            let answer = SubscriptionResponse { hash: None, row };
            assert_eq!(SubscriptionResponse::read(&encode(&answer).expect("written")), Ok(answer));
        }
        assert!(Subscription::<String>::read(&[9; 20]).is_err());
    }
}
