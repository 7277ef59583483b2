//! Steps of your own, with state and called as time passes.

use super::stream::Stream;
use crate::data::{BadData, Data};
use crate::flow::{Done, Outlet, Record, Step};
use crate::plan::{Every, Tick};
use crate::state::{Failure, State, StateError, StoreId};
use crate::store::{Entry, KEYS_END, Kind, Raw, Shape};
use std::fmt;
use std::sync::Arc;

/// A step that keeps keys and values of its own choice, apart for each partition.
///
/// It must not keep anything else: what a `Mutex` in it holds is lost with the process, is shared by all
/// partitions, and is not taken back when a transaction is.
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
    /// The key of the records it takes.
    type Key: 'static;
    /// The value of the records it takes.
    type Value: 'static;
    /// By what it keeps things.
    type StateKey: Data;
    /// What it keeps.
    type StateValue: Data;
    /// The key of the records it makes. They stay in their partition: where keys change, steps behind
    /// that need them in the partitions of their keys want a [`Stream::repartition`].
    type OutKey: 'static;
    /// The value of the records it makes.
    type OutValue: 'static;

    /// Takes a record. An error makes the record a dead letter; what was kept and forwarded stays.
    fn process(
        &self,
        record: Record<'_, Self::Key, Self::Value>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError>;

    /// How often it is called without a record.
    fn every(&self) -> Option<Every> {
        None
    }

    /// Is called as time passes, with the time that it is.
    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        let _ = (now, context);
        Ok(())
    }
}

/// Why a [`Processor`] cannot go on with a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessError(Failure);

impl ProcessError {
    /// Of your own, with the reason.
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

/// What a [`Processor`] keeps.
type Kept<P> = Vec<(<P as Processor>::StateKey, <P as Processor>::StateValue)>;

/// What a [`Processor`] has beside the record.
pub struct Context<'c, P: Processor> {
    state: &'c mut State,
    store: StoreId,
    out: &'c Outlet<Step<P::OutKey, P::OutValue>>,
    time: i64,
}

impl<P: Processor> fmt::Debug for Context<'_, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("store", &self.store).finish_non_exhaustive()
    }
}

impl<P: Processor> Context<'_, P> {
    /// What is kept by a key.
    pub fn get(&mut self, key: &P::StateKey) -> Result<Option<P::StateValue>, ProcessError> {
        let key = self.state.raw(key)?;
        let found = self.state.get(self.store, &key)?;
        Ok(found.map(|(_, value)| value))
    }

    /// Keeps a value by a key.
    pub fn put(&mut self, key: &P::StateKey, value: &P::StateValue) -> Result<(), ProcessError> {
        let key = self.state.raw(key)?;
        Ok(self.state.put(self.store, &key, self.time, value)?)
    }

    /// Forgets what is kept by a key.
    pub fn remove(&mut self, key: &P::StateKey) -> Result<(), ProcessError> {
        let key = self.state.raw(key)?;
        self.state.store_mut(self.store).remove(&key);
        Ok(())
    }

    /// Everything that is kept, in the order of the keys' bytes.
    pub fn all(&self) -> Result<Kept<P>, ProcessError> {
        let all = self.state.range(self.store, &[], KEYS_END)?.into_iter();
        let read = |(key, entry): (Raw, Entry)| {
            Ok((self.state.read(self.store, &key)?, self.state.read(self.store, &entry.value)?))
        };
        all.map(read).collect()
    }

    /// Hands a record on to the steps behind.
    pub fn forward(
        &mut self,
        record: Record<'_, P::OutKey, P::OutValue>,
    ) -> Result<(), ProcessError> {
        self.out.send(self.state, record).map_err(ProcessError)
    }

    /// The latest time of a record that this task has taken, or −1.
    pub fn stream_time(&self) -> i64 {
        self.state.stream_time
    }

    /// What the clock on the wall says, in milliseconds since 1970.
    pub fn wall_clock_ms(&self) -> i64 {
        self.state.wall_ms
    }
}

impl<'t, K: 'static, V: 'static> Stream<'t, K, V> {
    /// Hands the records to a step of your own. The name is that of its state.
    pub fn process<P: Processor<Key = K, Value = V>>(
        &self,
        name: &str,
        processor: P,
    ) -> Stream<'t, P::OutKey, P::OutValue> {
        let (next, out) = self.next::<P::OutKey, P::OutValue>(&format!("process {name}"));
        let shape = Shape::new(Kind::Keys { kept: None });
        let store = self.topology.store::<P::StateKey, P::StateValue>(name, shape, next.node);
        let (processor, outlet) = (Arc::new(processor), Arc::clone(&out));
        if let Some(every) = processor.every() {
            let processor = Arc::clone(&processor);
            let run = move |state: &mut State, time: i64| -> Done {
                let mut context = Context { state, store, out: &outlet, time };
                processor.punctuate(time, &mut context).map_err(|ProcessError(failure)| failure)
            };
            self.topology.plan().ticks.push(Tick { every, run: Arc::new(run) });
        }
        self.attach(move |state, record| {
            let mut context = Context { state, store, out: &out, time: record.timestamp };
            processor.process(record, &mut context).map_err(|ProcessError(failure)| failure)
        });
        next
    }
}
