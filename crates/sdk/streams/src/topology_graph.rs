//! The topology graph: sources, operators, stores and sinks, divided into subtopologies.
//!
//! Operators that forward records to each other or read the same topic form a subtopology, which
//! has one task per input partition. A repartition topic separates two subtopologies.

use crate::boundary::BoundaryPlan;
use crate::error_handler::ErrorHandler;
use crate::record_forwarding::OperatorResult;
use crate::serdes::{BadData, Data, encode, schema_headers};
use crate::store::{Changed, Kind, StoreOptions, session_of, window_of};
use crate::task_state::{Failure, GlobalId, SinkId, State, StoreId};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use keld_record::Header;
use keld_schemas::{KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER};
use keld_types::TopicName;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The name of the only operator with several inputs that does not match their keys.
pub(crate) const MERGE: &str = "merge";

/// The index of an operator in `Plan::nodes`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct NodeId(pub(crate) usize);

/// A topic that the topology reads or writes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Topic {
    /// A topic that the user names in the topology, as opposed to an internal topic of the
    /// application.
    External(String),
    /// An internal topic that moves records to the partitions of their new keys.
    Repartition(String),
}

impl Topic {
    /// The topic's name in the cluster, following the Kafka Streams convention.
    pub(crate) fn name(&self, application: &str) -> String {
        match self {
            Self::External(name) => name.clone(),
            Self::Repartition(name) => format!("{application}-{name}-repartition"),
        }
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::External(name) => write!(f, "topic {name}"),
            Self::Repartition(name) => write!(f, "topic <application>-{name}-repartition"),
        }
    }
}

/// An operator in the topology graph.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    /// The operator's kind and user-given name.
    pub(crate) name: String,
    pub(crate) inputs: Vec<NodeId>,
}

/// The function of a source node: it deserializes the stream task's current input record and
/// forwards it to the downstream operators.
pub(crate) type Read = dyn Fn(&mut State) -> OperatorResult + Send + Sync;

/// A function that finds the event time in a record's key, value and headers.
pub(crate) type ExtractTimestamp =
    dyn Fn(Option<&[u8]>, Option<&[u8]>, &[Header]) -> Result<Option<i64>, Failure> + Send + Sync;

/// The timestamp of a queued record whose timestamp extractor has failed. It moves no clock.
pub(crate) const EXTRACTION_FAILED: i64 = i64::MIN;

/// A source node, which reads a topic.
pub(crate) struct Reader {
    pub(crate) topic: Topic,
    pub(crate) node: NodeId,
    pub(crate) read: Arc<Read>,
}

/// Selects the topic from which a state store is restored: its own changelog, or the source topic
/// of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Log {
    /// The state store is restored from its own changelog topic.
    Changelog,
    /// The state store is restored from the source topic of its table, so it needs no changelog
    /// topic.
    Source,
}

/// The serialized key and value of a table row. The value is `None` for a deletion.
type StoredRow = (Bytes, Option<Bytes>);

type Reserialize = fn(&[u8], Option<&[u8]>, &[Header]) -> Result<StoredRow, BadData>;

/// Functions that serialize and deserialize a state store's keys and values, for code that does not
/// know the store's Rust types.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Types {
    /// A function that checks whether a serialized key and value can be deserialized as the state
    /// store's types. It returns an error only for a temporary failure, such as an unreachable
    /// Schema Registry.
    pub(crate) fit: fn(&[u8], &[u8]) -> Result<bool, BadData>,
    pub(crate) key: fn(&[u8]) -> Result<Value, BadData>,
    pub(crate) value: fn(&[u8]) -> Result<Value, BadData>,
    /// The function that converts a state store key from JSON to its serialized bytes.
    pub(crate) of_key: fn(&Value) -> Result<Vec<u8>, BadData>,
    /// Deserializes a key and a value with their schema headers, and serializes them without.
    reserialize: Reserialize,
    /// Names the serialized formats of the key and the value.
    pub(crate) formats: fn() -> String,
}

impl Types {
    pub(crate) fn of<K: Data, V: Data>() -> Self {
        Self {
            fit: |key, value| match K::read(key).and_then(|_| V::read(value)) {
                Err(bad) if bad.is_transient() => Err(bad),
                read => Ok(read.is_ok()),
            },
            key: |bytes| K::read(bytes)?.to_json(),
            value: |bytes| V::read(bytes)?.to_json(),
            of_key: |json| encode(&K::of_json(json)?),
            reserialize: |key, value, headers| {
                let key = encode(&schema_headers::read_key::<K>(Some(key), headers)?)?;
                let value = schema_headers::read_value::<Option<V>>(value, headers)?;
                Ok((key.into(), value.as_ref().map(encode).transpose()?.map(Bytes::from)))
            },
            formats: <(K, V)>::format_name,
        }
    }

    /// Converts a record of a table's topic to the form in which the table stores it. Returns
    /// `None` if it cannot be deserialized, and an error only for a temporary failure.
    pub(crate) fn stored_row(
        &self,
        key: &Bytes,
        value: Option<&Bytes>,
        headers: &[Header],
    ) -> Result<Option<StoredRow>, BadData> {
        let names = [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER];
        if names.iter().all(|name| Header::last_value(headers, name).is_none()) {
            let fits = value.map_or(Ok(true), |value| (self.fit)(key, value))?;
            return Ok(fits.then(|| (key.clone(), value.cloned())));
        }
        match (self.reserialize)(key, value.map(|value| &value[..]), headers) {
            Err(bad) if bad.is_transient() => Err(bad),
            row => Ok(row.ok()),
        }
    }

    /// Returns the deserializers for a window store, whose keys are the record key followed by the
    /// window start.
    pub(crate) fn of_windows<K: Data, V: Data>() -> Self {
        let key = |bytes: &[u8]| {
            let (key, start) = window_of(bytes).ok_or_else(no_window)?;
            Ok(json!({ "key": K::read(key)?.to_json()?, "start": start }))
        };
        Self { key, ..Self::of::<K, V>() }
    }

    /// Returns the deserializers for a session store, whose keys are the record key followed by the
    /// session's bounds.
    pub(crate) fn of_sessions<K: Data, V: Data>() -> Self {
        let key = |bytes: &[u8]| {
            let (key, start, end) = session_of(bytes).ok_or_else(no_window)?;
            Ok(json!({ "key": K::read(key)?.to_json()?, "start": start, "end": end }))
        };
        Self { key, ..Self::of::<K, V>() }
    }
}

fn no_window() -> BadData {
    BadData::new("it has no window")
}

/// A callback that forwards the change of one key in a state store to the downstream operators.
pub(crate) type EmitChange = dyn Fn(&mut State, Changed) -> OperatorResult + Send + Sync;

/// The definition of a state store and the operator that owns it.
#[derive(Clone)]
pub(crate) struct StorePlan {
    pub(crate) name: String,
    pub(crate) shape: StoreOptions,
    pub(crate) log: Log,
    pub(crate) node: NodeId,
    pub(crate) types: Types,
    /// The callback that emits the store's changes to downstream operators at a commit. Used only
    /// with `Updates::Last`.
    pub(crate) emit: Option<Arc<EmitChange>>,
}

impl StorePlan {
    pub(crate) fn new(name: &str, shape: StoreOptions, types: Types, node: NodeId) -> Self {
        let (name, log) = (name.to_owned(), Log::Changelog);
        Self { name, shape, log, node, types, emit: None }
    }
}

/// A global table: a topic that every process reads in full.
#[derive(Clone, Debug)]
pub(crate) struct GlobalPlan {
    pub(crate) topic: String,
    pub(crate) types: Types,
}

/// The clock and interval that schedule a processor's punctuation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Every {
    /// The periodic callback runs at this interval of stream time, which advances only when records
    /// arrive.
    StreamTime(Duration),
    /// The periodic callback runs at this interval of wall-clock time.
    WallClock(Duration),
}

/// A processor's periodic callback (punctuation) and its schedule.
pub(crate) struct Punctuation {
    pub(crate) node: NodeId,
    pub(crate) every: Every,
    pub(crate) run: Arc<Punctuate>,
}

/// A punctuation callback. It receives the current time in Unix milliseconds.
pub(crate) type Punctuate = dyn Fn(&mut State, i64) -> OperatorResult + Send + Sync;

/// A callback that emits the final results of the windows that close when the watermark advances
/// from the first time to the second, in Unix milliseconds.
pub(crate) type CloseWindows = dyn Fn(&mut State, i64, i64) -> OperatorResult + Send + Sync;

/// A callback that processes the records that wait in a batch operator.
pub(crate) type FlushBatch = dyn Fn(&mut State) -> OperatorResult + Send + Sync;

/// An aggregation in tumbling or hopping windows, which a watermark can close.
pub(crate) struct FixedWindowPlan {
    pub(crate) store: StoreId,
    /// The store that persists the aggregation's watermark, if the topology uses watermarks.
    pub(crate) watermark_store: Option<StoreId>,
    pub(crate) close: Arc<CloseWindows>,
}

/// The stores and joins of a topology that depend on the order of timestamps.
#[derive(Default)]
pub(crate) struct TimeLimits {
    /// The functions that emit what a store's stream time has closed when its limit rises. A store
    /// also needs one if it uses stream time and has no retention.
    pub(crate) closers: Vec<(StoreId, Arc<CloseWindows>)>,
    /// The tables in which a stream looks up rows.
    pub(crate) joined_tables: Vec<NodeId>,
    /// The stores that have a limit, in topology order.
    pub(crate) stores: Vec<StoreId>,
    /// The interleaved repartition topics that feed `joined_tables`.
    pub(crate) table_topics: BTreeSet<Topic>,
}

/// The function of `Topology::await_writer`.
pub(crate) type AwaitWriter = dyn Fn() -> BoxFuture<'static, Option<i64>> + Send + Sync;

/// The arguments of `Topology::save_late_inputs`.
pub(crate) struct LateInputs {
    pub(crate) topic: TopicName,
    pub(crate) grace_ms: i64,
    pub(crate) alignment_ms: i64,
}

/// The complete topology graph, shared by all tasks.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) nodes: Vec<Node>,
    pub(crate) readers: Vec<Reader>,
    /// The topic patterns. Until they are expanded, each is the topic name of its source nodes.
    pub(crate) patterns: BTreeSet<String>,
    /// The timestamp extractors, by input topic.
    pub(crate) extractors: BTreeMap<String, Arc<ExtractTimestamp>>,
    pub(crate) sinks: Vec<(Topic, NodeId)>,
    /// Whether an operator chooses the topic of each record.
    pub(crate) has_dynamic_sinks: bool,
    /// The repartition topics whose partition count the topology sets.
    pub(crate) partition_counts: BTreeMap<Topic, i32>,
    pub(crate) stores: Vec<StorePlan>,
    pub(crate) globals: Vec<GlobalPlan>,
    pub(crate) punctuations: Vec<Punctuation>,
    pub(crate) fixed_windows: Vec<FixedWindowPlan>,
    pub(crate) time_limits: TimeLimits,
    pub(crate) batch_operators: Vec<Arc<FlushBatch>>,
    /// The idle timeout of input partitions in milliseconds, if the topology uses watermarks.
    pub(crate) idle_timeout_ms: Option<i64>,
    /// The time to live of the keys in each state store that has one, in milliseconds, by store
    /// name.
    pub(crate) lifetimes: BTreeMap<String, i64>,
    /// The names of the stores whose time to live follows the watermark instead of stream time.
    pub(crate) watermarked: BTreeSet<String>,
    /// The names of the stores of events and of event timers.
    pub(crate) needs_watermarks: Vec<String>,
    /// Whether windows may follow other windows although watermarks close them.
    pub(crate) chains_windows: bool,
    /// The input topics whose watermarks wait for another application.
    pub(crate) writers: BTreeMap<String, Arc<AwaitWriter>>,
    pub(crate) late_inputs: Option<LateInputs>,
    /// The names of the stores that other members of the group may lack.
    pub(crate) added_stores: BTreeSet<String>,
    pub(crate) error_handler: ErrorHandler,
    /// Present if the output changes only between the transactions of the inputs' writers.
    pub(crate) boundaries: Option<BoundaryPlan>,
    /// Validation errors, reported in `TopologyError`.
    pub(crate) problems: Vec<String>,
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan").field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

/// A subtopology: the operators, input topics and stores of one task.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Subtopology {
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) topics: BTreeSet<Topic>,
    pub(crate) stores: Vec<StoreId>,
}

impl Subtopology {
    /// Whether this subtopology of `plan` writes to the repartition topic `topic`.
    pub(crate) fn repartitions_to(&self, topic: &Topic, plan: &Plan) -> bool {
        matches!(topic, Topic::Repartition(_))
            && plan.sinks.iter().any(|(sink, node)| sink == topic && self.nodes.contains(node))
    }
}

impl Plan {
    pub(crate) fn node(&mut self, name: String, inputs: Vec<NodeId>) -> NodeId {
        self.nodes.push(Node { name, inputs });
        NodeId(self.nodes.len() - 1)
    }

    pub(crate) fn sink(&mut self, topic: Topic, input: NodeId) -> SinkId {
        let node = self.node(format!("to {topic}"), vec![input]);
        self.sinks.push((topic, node));
        SinkId(self.sinks.len() - 1)
    }

    pub(crate) fn store(&mut self, store: StorePlan) -> StoreId {
        let name = &store.name;
        let is_taken = self.stores.iter().any(|other| other.name == *name);
        if is_taken {
            self.problems.push(format!(
                "two operators use the state store name `{name}`: give each a unique name"
            ));
        }
        if let Log::Changelog = store.log {
            self.check_name(&store.name);
        }
        self.stores.push(store);
        StoreId(self.stores.len() - 1)
    }

    pub(crate) fn global(&mut self, global: GlobalPlan) -> GlobalId {
        self.globals.push(global);
        GlobalId(self.globals.len() - 1)
    }

    /// Checks that an operator name is valid as part of a topic name.
    pub(crate) fn check_name(&mut self, name: &str) {
        let is_good = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty() || !name.bytes().all(is_good) {
            self.problems.push(format!(
                "`{name}` is not a valid operator name: use letters, digits, `.`, `_` and `-`"
            ));
        }
    }

    /// Completes the topology once all operators are added: applies the configured time to live to
    /// each state store, and runs the validations that need the whole graph.
    pub(crate) fn finish(&mut self) {
        if self.readers.is_empty() {
            self.problems.push("it has no source: begin with `stream` or `table`".to_owned());
        }
        for (name, lifetime) in &self.lifetimes {
            let store = self.stores.iter_mut().find(|store| store.name == *name);
            let problem = match store.map(|store| &mut store.shape.kind) {
                Some(Kind::Keys { kept }) => {
                    *kept = Some(*lifetime);
                    continue;
                }
                Some(_) => "its windows already expire after their grace period",
                None => "the topology has no state store of this name",
            };
            self.problems.push(format!("cannot set an expiry for `{name}`: {problem}"));
        }
        for name in &self.added_stores {
            if !self.stores.iter().any(|store| store.name == *name) {
                self.problems.push(format!("`added_store` names `{name}`, which is not a store"));
            }
        }
        let read = self.readers.iter().map(|reader| &reader.topic);
        let read: BTreeSet<&Topic> = read.collect();
        for topic in self.extractors.keys() {
            if !read.contains(&Topic::External(topic.clone())) {
                self.problems.push(format!(
                    "topic {topic} has a timestamp extractor, but no stream or table reads it"
                ));
            }
        }
        for global in &self.globals {
            if read.contains(&Topic::External(global.topic.clone())) {
                self.problems.push(format!(
                    "topic {0} is read both as a global table and as a stream or table: choose one",
                    global.topic
                ));
            }
        }
    }

    /// The event time of a record of `topic`, whose own timestamp is `timestamp`.
    pub(crate) fn event_time(
        &self,
        topic: &str,
        (key, value, headers): (Option<&[u8]>, Option<&[u8]>, &[Header]),
        timestamp: i64,
    ) -> Result<i64, Failure> {
        let Some(extract) = self.extractors.get(topic) else { return Ok(timestamp) };
        Ok(extract(key, value, headers)?.unwrap_or(timestamp))
    }

    /// The indexes of the source nodes that read `topic`.
    pub(crate) fn readers_of(&self, topic: &Topic) -> Vec<usize> {
        let readers = self.readers.iter().enumerate();
        readers.filter(|(_, reader)| reader.topic == *topic).map(|(place, _)| place).collect()
    }

    /// The stores whose time to live follows the watermark.
    pub(crate) fn watermarked_stores(&self) -> impl Iterator<Item = StoreId> {
        let stores = self.stores.iter().enumerate();
        stores.filter(|(_, it)| self.watermarked.contains(&it.name)).map(|(at, _)| StoreId(at))
    }

    /// Splits the graph into subtopologies, ordered by their first operator.
    pub(crate) fn parts(&self) -> Vec<Subtopology> {
        let mut leaders: Vec<usize> = (0..self.nodes.len()).collect();
        let mut join = |one: usize, other: usize| {
            let [one, other] = [one, other].map(|node| leader(&leaders, node));
            leaders[one.max(other)] = one.min(other);
        };
        for (place, node) in self.nodes.iter().enumerate() {
            node.inputs.iter().for_each(|input| join(place, input.0));
        }
        let mut read: BTreeMap<&Topic, usize> = BTreeMap::new();
        for reader in &self.readers {
            let first = *read.entry(&reader.topic).or_insert(reader.node.0);
            join(first, reader.node.0);
        }
        let mut parts: BTreeMap<usize, Subtopology> = BTreeMap::new();
        for place in 0..self.nodes.len() {
            let part = parts.entry(leader(&leaders, place)).or_default();
            part.nodes.push(NodeId(place));
        }
        for reader in &self.readers {
            let part = parts.entry(leader(&leaders, reader.node.0)).or_default();
            part.topics.insert(reader.topic.clone());
        }
        for (place, store) in self.stores.iter().enumerate() {
            let part = parts.entry(leader(&leaders, store.node.0)).or_default();
            part.stores.push(StoreId(place));
        }
        parts.into_values().collect()
    }
}

fn leader(leaders: &[usize], mut node: usize) -> usize {
    while leaders[node] != node {
        node = leaders[node];
    }
    node
}
