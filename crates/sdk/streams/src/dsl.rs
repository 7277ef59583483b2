//! The DSL for building topologies.
//!
//! Each call adds an operator and returns its output. Operators that have a state store or an
//! internal topic take a name, which identifies their state across topology changes.

mod batches;
mod boundaries;
mod describe;
mod foreign_key_join;
mod global_tables;
mod grouped_stream;
mod join;
mod process;
mod sinks;
mod stream;
mod suppress;
mod table;
mod versioned_table;
mod watermarks;
mod windowed;

pub use batches::{BatchError, BatchInput, BatchOutput};
pub use global_tables::GlobalTable;
pub use grouped_stream::{Cogrouped, CogroupedSessions, CogroupedWindows, Grouped};
pub use process::{
    Context, EventStore, KeyValueStore, ProcessError, Processor, StoredEvent, Stores, WindowStore,
};
pub use stream::Stream;
pub use table::{GroupedTable, Table};
pub use versioned_table::VersionedTable;
pub use windowed::{GroupedSessions, GroupedWindows};

use crate::error_handler::{ErrorHandler, ErrorResponse, InputRecord};
use crate::record_forwarding::{Downstream, OperatorFn, OperatorResult, Record, catch_panic};
use crate::serdes::{BadData, Data, Field, schema_headers};
use crate::store::StoreOptions;
use crate::task_state::{Failure, SinkId, State, StoreId};
use crate::topology_graph::{EmitChange, Log, NodeId, Plan, Reader, StorePlan, Topic, Types};
use crate::window::millis;
use keld_record::Header;
use std::cell::{RefCell, RefMut};
use std::sync::Arc;
use std::time::Duration;

/// The problems that make a topology invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid topology: {}", .problems.join("; "))]
pub struct TopologyError {
    problems: Vec<String>,
}

impl TopologyError {
    pub(crate) fn new(problem: String) -> Self {
        Self { problems: vec![problem] }
    }
}

/// The processing graph of an application: its sources, operators and sinks.
///
/// ```
/// use keld_streams::{TestDriver, Topology};
///
/// let topology = Topology::new();
/// topology
///     .stream::<(), String>("lines")
///     .flat_map_values(|_, line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
///     .group_by(|_, word| word.clone())
///     .count("words")
///     .to("counts");
///
/// let mut driver = TestDriver::new(topology)?;
/// driver.topic("lines").send((), "one two one".to_owned(), 0);
/// let counts: Vec<(String, u64, i64)> = driver.topic("counts").read();
/// assert_eq!(counts.last(), Some(&("one".to_owned(), 2, 0)));
/// # Ok::<(), keld_streams::TopologyError>(())
/// ```
#[derive(Debug, Default)]
pub struct Topology {
    plan: RefCell<Plan>,
}

impl Topology {
    /// Creates an empty topology.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads a topic as a stream. Records that fail to deserialize go to the dead-letter topic.
    pub fn stream<K: Field, V: Field>(&self, topic: &str) -> Stream<'_, K, V> {
        self.read(Topic::External(topic.to_owned()))
    }

    /// Reads all topics that match `pattern`, in which `*` stands for any characters, except the
    /// topics that the application writes. Needs the classic group protocol.
    ///
    /// When another topic matches, the application stops with
    /// [`TopicAdded`](crate::ApplicationError::TopicAdded), and reads it after the next start.
    pub fn stream_matching<K: Field, V: Field>(&self, pattern: &str) -> Stream<'_, K, V> {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._-*".contains(&byte);
        if !pattern.contains('*') || !pattern.bytes().all(is_valid) {
            self.problem(format!(
                "`{pattern}` is not a topic pattern: use a topic name with `*` for any characters"
            ));
        }
        self.plan().patterns.insert(pattern.to_owned());
        self.stream(pattern)
    }

    /// Reads a topic as a table of the latest value per key. A null value deletes the key.
    ///
    /// The topic serves as the table's changelog and should be compacted.
    pub fn table<K: Data, V: Data>(&self, topic: &str) -> Table<'_, K, V> {
        let rows = self.stream::<K, Option<V>>(topic);
        Table::of_stream(&rows, topic, Log::Source)
    }

    /// Sets the timestamp extractor of the input `topic`. `extract` returns a record's event time
    /// in Unix milliseconds, or `None` to keep the record's own timestamp. It must be deterministic.
    ///
    /// A record fails if it cannot be deserialized, or if `extract` panics or returns a negative
    /// time. For a table, declare the value as an `Option`, because tombstones have none.
    pub fn extract_timestamps<K: Field, V: Field>(
        &self,
        topic: &str,
        extract: impl Fn(&K, &V) -> Option<i64> + Send + Sync + 'static,
    ) {
        self.extract_timestamps_with_headers::<K, V>(topic, move |key, value, _| {
            extract(key, value)
        });
    }

    /// Like [`Self::extract_timestamps`], and `extract` also gets the record's headers.
    pub fn extract_timestamps_with_headers<K: Field, V: Field>(
        &self,
        topic: &str,
        extract: impl Fn(&K, &V, &[Header]) -> Option<i64> + Send + Sync + 'static,
    ) {
        let extract = move |key: Option<&[u8]>,
                            value: Option<&[u8]>,
                            headers: &[Header]|
              -> Result<Option<i64>, Failure> {
            let key = schema_headers::read_key::<K>(key, headers);
            let key = key.map_err(|bad| bad.within("cannot deserialize the key"))?;
            let value = schema_headers::read_value::<V>(value, headers);
            let value = value.map_err(|bad| bad.within("cannot deserialize the value"))?;
            match catch_panic(|| extract(&key, &value, headers))? {
                Some(time) if time < 0 => {
                    Err(Failure::Record(format!("the extracted timestamp {time} is negative")))
                }
                time => Ok(time),
            }
        };
        let earlier = self.plan().extractors.insert(topic.to_owned(), Arc::new(extract));
        if earlier.is_some() {
            self.problem(format!("topic {topic} has two timestamp extractors: keep one"));
        }
    }

    /// Decides what happens to a record that cannot be deserialized or processed, instead of always
    /// writing it to the dead-letter topic. `handle` receives the reason and the record, which is
    /// `None` in a timer. [`TestDriver`](crate::TestDriver) panics where an application stops.
    pub fn on_error(
        &self,
        handle: impl Fn(&str, Option<InputRecord<'_>>) -> ErrorResponse + Send + Sync + 'static,
    ) {
        let handler = ErrorHandler(Some(Arc::new(handle)));
        let earlier = std::mem::replace(&mut self.plan().error_handler, handler);
        if earlier.0.is_some() {
            self.problem("it has two error handlers: call `on_error` once".to_owned());
        }
    }

    /// Sets a TTL on the table whose store is `name`: keys expire once they are unchanged for
    /// `unchanged_for` of stream time. Expiry emits no tombstones.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let topology = keld_streams::Topology::new();
    /// topology.stream::<String, i64>("visits").group_by_key().count("visitors").to("counts");
    /// topology.forget_after("visitors", Duration::from_secs(30 * 24 * 60 * 60));
    /// ```
    pub fn forget_after(&self, name: &str, unchanged_for: Duration) {
        let lifetime = millis(unchanged_for).max(1);
        self.plan().lifetimes.insert(name.to_owned(), lifetime);
    }

    /// Like [`forget_after`](Self::forget_after), but a key expires only when the watermark is
    /// `unchanged_for` past its last change. Requires [`use_watermarks`](Self::use_watermarks).
    pub fn forget_behind_watermark(&self, name: &str, unchanged_for: Duration) {
        self.forget_after(name, unchanged_for);
        self.plan().watermarked.insert(name.to_owned());
    }

    /// Lets this topology share a group with instances that lack the store `name`, for a rolling
    /// upgrade. The store misses the records that those instances process.
    ///
    /// Keep the call in later versions, unless all instances are stopped for the upgrade.
    pub fn added_store(&self, name: &str) {
        self.plan().added_stores.insert(name.to_owned());
    }

    /// Closes windows by watermarks alone, so that they also close without input.
    ///
    /// A window closes once every input partition has passed its end plus the grace period. A
    /// partition that is read to its end and has had no record for `idle_timeout` follows the wall
    /// clock minus `idle_timeout`. Without this call, a window also waits for a later record in its
    /// own task.
    ///
    /// The topology may have tumbling and hopping windows, but one behind another only after
    /// [`chain_windows`](Self::chain_windows). It is rejected if it has sliding or session windows,
    /// stream-stream joins or suppression.
    ///
    /// ```
    /// use keld_streams::{TestDriver, Topology, Windowed, Windows};
    /// use std::time::Duration;
    ///
    /// let topology = Topology::new();
    /// let minutes = Windows::Tumbling { size: Duration::from_secs(60), grace: Duration::ZERO };
    /// let visits = topology.stream::<String, String>("visits").group_by_key();
    /// visits.windowed(minutes).on_close().count("minutes").to("counts");
    /// topology.use_watermarks(Duration::from_secs(10));
    ///
    /// let mut driver = TestDriver::new(topology)?;
    /// driver.topic("visits").send("home".to_owned(), "GET".to_owned(), 0);
    /// driver.advance(Duration::from_secs(70));
    /// let counts: Vec<(Windowed<String>, u64, i64)> = driver.topic("counts").read();
    /// assert_eq!(counts.len(), 1);
    /// # Ok::<(), keld_streams::TopologyError>(())
    /// ```
    pub fn use_watermarks(&self, idle_timeout: Duration) {
        self.plan().idle_timeout_ms = Some(millis(idle_timeout));
    }

    fn read<K: Field, V: Field>(&self, topic: Topic) -> Stream<'_, K, V> {
        let node = self.plan().node(topic.to_string(), Vec::new());
        let outlet: Arc<Downstream<OperatorFn<K, V>>> = Downstream::of(node.0);
        let next = Arc::clone(&outlet);
        self.plan().readers.push(Reader {
            topic,
            node,
            read: Arc::new(move |state| {
                let Some(source) = &state.source else { return Ok(()) };
                let key = schema_headers::read_key::<K>(source.key.as_deref(), &source.headers);
                let key = key.map_err(|bad: BadData| bad.within("cannot deserialize the key"))?;
                let value =
                    schema_headers::read_value::<V>(source.value.as_deref(), &source.headers);
                let value =
                    value.map_err(|bad: BadData| bad.within("cannot deserialize the value"))?;
                let timestamp = source.timestamp;
                next.send(state, Record { key: &key, value: &value, timestamp })
            }),
        });
        Stream::new(self, node, outlet)
    }

    fn plan(&self) -> RefMut<'_, Plan> {
        self.plan.borrow_mut()
    }

    fn step(&self, name: &str, inputs: &[NodeId]) -> NodeId {
        self.plan().node(name.to_owned(), inputs.to_vec())
    }

    fn store<K: Data, V: Data>(&self, name: &str, shape: StoreOptions, node: NodeId) -> StoreId {
        self.plan().store(StorePlan::new(name, shape, Types::of::<K, V>(), node))
    }

    /// Registers the callback that forwards a state store's changes to downstream operators at each
    /// commit. It is used only with `Updates::Last`, in which tables emit one change per key and
    /// commit.
    fn emit(&self, store: StoreId, emit: Arc<EmitChange>) {
        self.plan().stores[store.0].emit = Some(emit);
    }

    /// Registers the function that emits what closes when the stream time of `store` advances between
    /// two times without a record, because its limit has risen.
    fn on_time_limit(
        &self,
        store: StoreId,
        close: impl Fn(&mut State, i64, i64) -> OperatorResult + Send + Sync + 'static,
    ) {
        self.plan().time_limits.closers.push((store, Arc::new(close)));
    }

    fn sink(&self, topic: Topic, input: NodeId) -> SinkId {
        self.plan().sink(topic, input)
    }

    fn problem(&self, what: String) {
        self.plan().problems.push(what);
    }

    /// Validates the topology and returns the operator graph that tasks run.
    pub(crate) fn into_plan(self) -> Result<Plan, TopologyError> {
        let mut plan = self.plan.into_inner();
        watermarks::prepare(&mut plan);
        plan.finish();
        if plan.problems.is_empty() {
            Ok(plan)
        } else {
            Err(TopologyError { problems: plan.problems })
        }
    }
}
