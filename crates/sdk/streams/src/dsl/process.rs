//! The Processor API: custom operators with a state store and punctuation.

mod event_time;
mod stores;

pub use event_time::{EventStore, StoredEvent};
pub use stores::{KeyValueStore, Stores, WindowStore};

use super::stream::Stream;
use crate::error_handler::InputRecord;
use crate::record_forwarding::{Downstream, OperatorFn, OperatorResult, Record};
use crate::serdes::{BadData, Data};
use crate::store::{Entry, KEYS_END, Kind, Raw, StoreOptions};
use crate::task_state::{Failure, Source, State, StateError, StoreId};
use crate::topology_graph::{Every, NodeId, Punctuation};
use keld_record::Header;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A custom operator with its own key-value store for each partition.
///
/// Keep all state in that store. State in the processor itself, such as behind a `Mutex`, is shared
/// by all partitions, lost on restart and not rolled back when a transaction aborts.
///
/// ```
/// use keld_streams::{Context, ProcessError, Processor, Record};
///
/// /// Lets the first record of each key through.
/// struct First;
///
/// impl Processor for First {
///     type Key = String;
///     type Value = String;
///     type StateKey = String;
///     type StateValue = ();
///     type OutKey = String;
///     type OutValue = String;
///
///     fn process(
///         &self,
///         record: Record<'_, String, String>,
///         context: &mut Context<'_, Self>,
///     ) -> Result<(), ProcessError> {
///         if context.get(record.key)?.is_none() {
///             context.put(record.key, &())?;
///             context.forward(record)?;
///         }
///         Ok(())
///     }
/// }
///
/// let topology = keld_streams::Topology::new();
/// topology.stream::<String, String>("all").process("seen", First).to("first");
/// ```
pub trait Processor: Send + Sync + Sized + 'static {
    /// The key type of input records.
    type Key: 'static;
    /// The value type of input records.
    type Value: 'static;
    /// The key type of the state store.
    type StateKey: Data;
    /// The value type of the state store.
    type StateValue: Data;
    /// The key type of the processor's output records. They stay in the partition of the input
    /// record. If the processor changes the key, call [`Stream::repartition`] before any operator
    /// that depends on partitioning.
    type OutKey: 'static;
    /// The value type of output records.
    type OutValue: 'static;

    /// Whether the state store is kept in key order, which makes [`Context::with_prefix`] fast and
    /// other accesses slightly slower.
    const IS_SORTED: bool = false;

    /// Like [`IS_SORTED`](Self::IS_SORTED), for a processor that only sometimes scans its store.
    fn is_sorted(&self) -> bool {
        Self::IS_SORTED
    }

    /// Processes one record. An error sends the record to the dead-letter topic, but does not undo
    /// earlier state changes or forwarded records.
    fn process(
        &self,
        record: Record<'_, Self::Key, Self::Value>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError>;

    /// Returns how often the processor's periodic callback, [`punctuate`](Self::punctuate), runs.
    /// The default, `None`, means never.
    fn every(&self) -> Option<Every> {
        None
    }

    /// A periodic callback that runs on the schedule that [`every`](Self::every) returns. `now` is
    /// the stream time or the wall-clock time, whichever the schedule uses, in Unix milliseconds.
    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        let _ = (now, context);
        Ok(())
    }

    /// Returns the schedules of further timers, each of which calls [`on_timer`](Self::on_timer).
    fn timers(&self) -> Vec<Every> {
        Vec::new()
    }

    /// Like [`punctuate`](Self::punctuate), for the schedule with the index `timer` in
    /// [`timers`](Self::timers).
    fn on_timer(
        &self,
        timer: usize,
        now: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let _ = (timer, now, context);
        Ok(())
    }

    /// Returns how far the watermark must be past the time of an
    /// [event timer](Context::set_event_timer) before it fires. The default, `None`, is for a
    /// processor without such timers. Others need [`use_watermarks`](crate::Topology::use_watermarks).
    fn event_timer_delay(&self) -> Option<Duration> {
        None
    }

    /// Called for each event timer that fires, with its key and time.
    fn on_event_timer(
        &self,
        key: &Self::StateKey,
        time: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let _ = (key, time, context);
        Ok(())
    }
}

/// An error returned by a [`Processor`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessError(Failure);

impl ProcessError {
    /// Creates an error that sends the current record to the dead-letter topic with `reason`.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(Failure::Record(reason.to_string()))
    }
}

impl fmt::Display for ProcessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Failure::Record(reason) => f.write_str(reason),
            Failure::State(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ProcessError {}

impl From<BadData> for ProcessError {
    fn from(bad: BadData) -> Self {
        Self(bad.into())
    }
}

impl From<StateError> for ProcessError {
    fn from(error: StateError) -> Self {
        Self(error.into())
    }
}

/// All entries of a [`Processor`]'s state store.
type StateEntries<P> = Vec<(<P as Processor>::StateKey, <P as Processor>::StateValue)>;

/// A [`Processor`]'s access to its state store, its downstream operators and the clocks.
pub struct Context<'c, P: Processor> {
    state: &'c mut State,
    node: NodeId,
    store: StoreId,
    /// The store of the event timers.
    timers: Option<StoreId>,
    out: &'c Downstream<OperatorFn<P::OutKey, P::OutValue>>,
    time: i64,
}

impl<P: Processor> fmt::Debug for Context<'_, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("store", &self.store).finish_non_exhaustive()
    }
}

impl<P: Processor> Context<'_, P> {
    /// Returns the stored value of `key`.
    pub fn get(&mut self, key: &P::StateKey) -> Result<Option<P::StateValue>, ProcessError> {
        let key = self.state.raw(key)?;
        let found = self.state.get(self.store, &key)?;
        Ok(found.map(|(_, value)| value))
    }

    /// Stores `value` under `key`.
    pub fn put(&mut self, key: &P::StateKey, value: &P::StateValue) -> Result<(), ProcessError> {
        self.put_at(key, value, self.time)
    }

    /// Like [`put`](Self::put), but the entry [expires](crate::Topology::forget_after) by `time`,
    /// in Unix milliseconds, instead of the current record's timestamp.
    pub fn put_at(
        &mut self,
        key: &P::StateKey,
        value: &P::StateValue,
        time: i64,
    ) -> Result<(), ProcessError> {
        let key = self.state.raw(key)?;
        Ok(self.state.put(self.store, &key, time, value)?)
    }

    /// Deletes `key` from the store.
    pub fn remove(&mut self, key: &P::StateKey) -> Result<(), ProcessError> {
        let key = self.state.raw(key)?;
        self.state.store_mut(self.store).remove(&key);
        Ok(())
    }

    /// Returns all entries of the processor's state store, ordered by the serialized key.
    pub fn all(&self) -> Result<StateEntries<P>, ProcessError> {
        self.with_prefix(&[])
    }

    /// Returns the entries whose serialized key starts with `prefix`, ordered by that key. Unless
    /// the processor sets [`IS_SORTED`](Processor::IS_SORTED), this visits every key.
    pub fn with_prefix(&self, prefix: &[u8]) -> Result<StateEntries<P>, ProcessError> {
        self.scan(self.store, prefix, prefix, usize::MAX)
    }

    /// Like [`with_prefix`](Self::with_prefix), for the first `count_max` entries whose serialized
    /// key is not before `first`, which must start with `prefix`.
    pub fn with_prefix_from(
        &self,
        prefix: &[u8],
        first: &[u8],
        count_max: usize,
    ) -> Result<StateEntries<P>, ProcessError> {
        self.scan(self.store, prefix, first.max(prefix), count_max)
    }

    fn scan<K: Data, V: Data>(
        &self,
        store: StoreId,
        prefix: &[u8],
        first: &[u8],
        count_max: usize,
    ) -> Result<Vec<(K, V)>, ProcessError> {
        // The first key after those with the prefix. The range includes it.
        let end = match prefix.iter().rposition(|byte| *byte != u8::MAX) {
            Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
            None => [prefix, KEYS_END].concat(),
        };
        let all = self.state.stores[store.0].range(first, &end, count_max);
        let all = self.state.checked(store, all)?.into_iter();
        let all = all.filter(|(key, _)| key.starts_with(prefix));
        let read = |(key, entry): (Raw, Entry)| {
            Ok((self.state.read(store, &key)?, self.state.read(store, &entry.value)?))
        };
        all.map(read).collect()
    }

    /// Forwards a record to the downstream operators.
    pub fn forward(
        &mut self,
        record: Record<'_, P::OutKey, P::OutValue>,
    ) -> Result<(), ProcessError> {
        self.out.send(self.state, record).map_err(ProcessError)
    }

    /// Like [`forward`](Self::forward), with `headers` instead of those of the current record.
    pub fn forward_with_headers(
        &mut self,
        record: Record<'_, P::OutKey, P::OutValue>,
        headers: Vec<Header>,
    ) -> Result<(), ProcessError> {
        let outer = self.state.headers.replace(headers);
        let forwarded = self.forward(record);
        self.state.headers = outer;
        forwarded
    }

    /// Returns the headers of the current record, which forwarded records inherit.
    pub fn headers(&self) -> &[Header] {
        self.state.current_headers()
    }

    /// Returns the topic record from which the current record was derived, with its partition and
    /// offset. It is `None` in a timer, and for results that are emitted at a commit.
    pub fn input(&self) -> Option<InputRecord<'_>> {
        self.state.source.as_ref().map(Source::as_input)
    }

    /// Returns the task's stream time: the largest record timestamp so far, or −1.
    pub fn stream_time(&self) -> i64 {
        self.state.stream_time
    }

    /// Returns the wall-clock time in Unix milliseconds.
    pub fn wall_clock_ms(&self) -> i64 {
        self.state.wall_ms
    }
}

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    /// Applies a custom [`Processor`] to each record. `name` names its state store.
    pub fn process<P: Processor<Key = K, Value = V>>(
        &self,
        name: &str,
        processor: P,
    ) -> Stream<'t, P::OutKey, P::OutValue> {
        self.process_with_stores(name, |_| processor)
    }

    /// Like [`process`](Self::process), for a processor with further stores. `create` declares them
    /// and returns the processor, which keeps their handles.
    pub fn process_with_stores<P: Processor<Key = K, Value = V>>(
        &self,
        name: &str,
        create: impl FnOnce(&Stores<'_>) -> P,
    ) -> Stream<'t, P::OutKey, P::OutValue> {
        let (next, out) = self.next::<P::OutKey, P::OutValue>(&format!("process {name}"));
        let shape = StoreOptions::new(Kind::Keys { kept: None });
        let store = self.topology.store::<P::StateKey, P::StateValue>(name, shape, next.node);
        let node = next.node;
        let stores = Stores { topology: self.topology, node };
        let processor = Arc::new(create(&stores));
        if processor.is_sorted() {
            self.topology.plan().stores[store.0].shape = shape.sorted();
        }

        let timers = processor.event_timer_delay().map(|delay| {
            let timers = stores.event_timers::<P::StateKey>(name, delay);
            let (processor, out) = (Arc::clone(&processor), Arc::clone(&out));
            stores.on_event_timers(timers, delay, move |state, key: &P::StateKey, time| {
                let timers = Some(timers);
                let mut context = Context { state, node, store, timers, out: &out, time };
                processor.on_event_timer(key, time, &mut context)
            });
            timers
        });

        let others = processor.timers().into_iter().enumerate();
        let others = others.map(|(timer, every)| (Some(timer), every));
        for (timer, every) in processor.every().map(|every| (None, every)).into_iter().chain(others)
        {
            let processor = Arc::clone(&processor);
            let outlet = Arc::clone(&out);
            let run = move |state: &mut State, time: i64| -> OperatorResult {
                let mut context = Context { state, node, store, timers, out: &outlet, time };
                let done = match timer {
                    Some(timer) => processor.on_timer(timer, time, &mut context),
                    None => processor.punctuate(time, &mut context),
                };
                done.map_err(|ProcessError(failure)| failure)
            };
            self.topology.plan().punctuations.push(Punctuation { node, every, run: Arc::new(run) });
        }
        self.attach(move |state, record| {
            let time = record.timestamp;
            let mut context = Context { state, node, store, timers, out: &out, time };
            processor.process(record, &mut context).map_err(|ProcessError(failure)| failure)
        });
        next
    }
}
