//! What a task has: its stores, the record it works on, and what it wants written.
//!
//! Steps are the same for all tasks and keep nothing; whatever they remember is here.

use crate::data::{BadData, Data};
use crate::store::{DiskError, Entry, Kind, Raw, Shape, Store};
use bytes::Bytes;
use keld_record::Header;
use keld_types::TopicName;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A store, by its place in the topology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StoreId(pub(crate) usize);

/// A topic that is written to, by its place in the topology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SinkId(pub(crate) usize);

/// A global table, by its place in the topology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct GlobalId(pub(crate) usize);

/// Why a step cannot go on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// The record is at fault: it becomes a dead letter, and the next one is taken.
    Record(String),
    /// The state cannot be read.
    State(StateError),
}

impl From<BadData> for Failure {
    fn from(bad: BadData) -> Self {
        match bad.is_passing() {
            true => Self::State(StateError::Elsewhere(bad)),
            false => Self::Record(bad.to_string()),
        }
    }
}

impl From<StateError> for Failure {
    fn from(error: StateError) -> Self {
        Self::State(error)
    }
}

/// State that cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum StateError {
    /// It is not of the type that the topology has for it.
    #[error(
        "the state of `{store}` cannot be read: {reason}; if its type has changed, give the step another name"
    )]
    Type { store: String, reason: BadData },
    /// The files are damaged: the cluster still has all of it.
    #[error("`{store}`: {error}")]
    Disk { store: String, error: DiskError },
    /// Others have to answer first, such as a registry of schemas.
    #[error(transparent)]
    Elsewhere(BadData),
}

impl StateError {
    /// A value of a store that is not of its type.
    pub(crate) fn unreadable(store: &str, reason: BadData) -> Self {
        match reason.is_passing() {
            true => Self::Elsewhere(reason),
            false => Self::Type { store: store.to_owned(), reason },
        }
    }
}

/// A record as it came from a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    pub(crate) topic: TopicName,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
}

/// A record that is to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Written {
    /// None for dead letters.
    pub(crate) sink: Option<SinkId>,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) timestamp: i64,
    pub(crate) headers: Vec<Header>,
}

/// How many records went another way than most.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// Read from topics.
    pub read: u64,
    /// Came after their window had closed, and were left out of it.
    pub late: u64,
    /// Could not be worked on, and went to the topic for dead letters.
    pub dead: u64,
}

/// The global tables of a process, which all of its tasks look into.
#[derive(Debug)]
pub(crate) struct Globals(Vec<Mutex<Store>>);

impl Globals {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        let store = || Store::new(Shape::new(Kind::Keys { kept: None }));
        Arc::new(Self((0..count).map(|_| Mutex::new(store())).collect()))
    }

    pub(crate) fn lock(&self, id: GlobalId) -> MutexGuard<'_, Store> {
        self.0[id.0].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How a task behaves, beside its topology.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Manners {
    /// Tables tell of changes at commits only, and then of the last.
    pub(crate) is_patient: bool,
    /// Late records become dead letters.
    pub(crate) keeps_late: bool,
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct State {
    names: Arc<[String]>,
    pub(crate) stores: Vec<Store>,
    pub(crate) globals: Arc<Globals>,
    pub(crate) manners: Manners,
    /// The record that is worked on; none while time passes.
    pub(crate) source: Option<Source>,
    pub(crate) written: Vec<Written>,
    /// The latest time of a record that was taken.
    pub(crate) stream_time: i64,
    /// What the clock on the wall says.
    pub(crate) wall_ms: i64,
    pub(crate) counts: Counts,
    /// How many records each step has sent on since that was taken last.
    pub(crate) steps: Vec<u64>,
    /// Whether the record that is worked on was found to be late before.
    is_late: bool,
    /// Where bytes are put together.
    scratch: Vec<u8>,
}

impl State {
    pub(crate) fn new(
        stores: impl IntoIterator<Item = (String, Shape)>,
        globals: Arc<Globals>,
        manners: Manners,
    ) -> Self {
        let (names, stores): (Vec<String>, Vec<Store>) =
            stores.into_iter().map(|(name, shape)| (name, Store::new(shape))).unzip();
        Self {
            names: names.into(),
            stores,
            globals,
            manners,
            source: None,
            written: Vec::new(),
            stream_time: -1,
            wall_ms: 0,
            counts: Counts::default(),
            steps: Vec::new(),
            is_late: false,
            scratch: Vec::new(),
        }
    }

    /// Begins with the next record.
    pub(crate) fn take(&mut self, source: Source) {
        self.source = Some(source);
        self.counts.read += 1;
        self.is_late = false;
    }

    /// Counts a record that a step sends on, or writes.
    pub(crate) fn count_step(&mut self, place: usize) {
        if let Some(count) = self.steps.get_mut(place) {
            *count += 1;
        }
    }

    pub(crate) fn store_mut(&mut self, id: StoreId) -> &mut Store {
        &mut self.stores[id.0]
    }

    /// The bytes of a key or value.
    pub(crate) fn raw(&mut self, data: &impl Data) -> Result<Raw, BadData> {
        self.scratch.clear();
        data.write(&mut self.scratch)?;
        Ok(Raw::from_slice(&self.scratch))
    }

    /// A value of a store.
    pub(crate) fn read<V: Data>(&self, id: StoreId, value: &[u8]) -> Result<V, StateError> {
        V::read(value).map_err(|reason| StateError::unreadable(&self.names[id.0], reason))
    }

    /// What a store's files gave.
    pub(crate) fn checked<T>(
        &self,
        id: StoreId,
        found: Result<T, DiskError>,
    ) -> Result<T, StateError> {
        found.map_err(|error| StateError::Disk { store: self.names[id.0].clone(), error })
    }

    /// What a key has, with its time.
    pub(crate) fn get<V: Data>(
        &mut self,
        id: StoreId,
        key: &[u8],
    ) -> Result<Option<(i64, V)>, StateError> {
        let name = &self.names[id.0];
        match self.stores[id.0].get(key) {
            Ok(None) => Ok(None),
            Ok(Some(entry)) => match V::read(&entry.value) {
                Ok(value) => Ok(Some((entry.time, value))),
                Err(reason) => Err(StateError::unreadable(name, reason)),
            },
            Err(error) => Err(StateError::Disk { store: name.clone(), error }),
        }
    }

    /// Entries from one key to another, both included.
    pub(crate) fn range(
        &self,
        id: StoreId,
        from: &[u8],
        to: &[u8],
    ) -> Result<Vec<(Raw, Entry)>, StateError> {
        self.checked(id, self.stores[id.0].range(from, to, usize::MAX))
    }

    pub(crate) fn put<V: Data>(
        &mut self,
        id: StoreId,
        key: &[u8],
        time: i64,
        value: &V,
    ) -> Result<(), BadData> {
        self.scratch.clear();
        value.write(&mut self.scratch)?;
        self.stores[id.0].put(key, time, &self.scratch);
        Ok(())
    }

    /// Has a record written, with the headers of the one that is worked on.
    pub(crate) fn write(
        &mut self,
        sink: SinkId,
        key: Option<Bytes>,
        value: Option<Bytes>,
        timestamp: i64,
    ) {
        let headers = self.source.as_ref().map(|source| source.headers.clone()).unwrap_or_default();
        self.written.push(Written { sink: Some(sink), key, value, timestamp, headers });
    }

    /// Counts that the record that is worked on came too late for a window.
    pub(crate) fn leave_out(&mut self) {
        self.counts.late += 1;
        if self.manners.keeps_late && !std::mem::replace(&mut self.is_late, true) {
            self.letter("it came after its window had closed");
        }
    }

    /// Makes the record that is worked on a dead letter.
    pub(crate) fn bury(&mut self, reason: &str) {
        self.counts.dead += 1;
        match &self.source {
            Some(Source { topic, partition, offset, .. }) => {
                tracing::warn!(%topic, partition, offset, reason, "a record becomes a dead letter");
                self.letter(reason);
            }
            None => tracing::warn!(reason, "a step failed while time passed"),
        }
    }

    /// Writes the record that is worked on to the dead letters. Headers say why, by Kafka's names.
    fn letter(&mut self, reason: &str) {
        let Some(source) = &self.source else { return };
        let Source { topic, partition, offset, .. } = source;
        let mut headers = source.headers.clone();
        for (name, value) in [
            ("__streams.errors.message", reason.to_owned()),
            ("__streams.errors.topic", topic.to_string()),
            ("__streams.errors.partition", partition.to_string()),
            ("__streams.errors.offset", offset.to_string()),
        ] {
            headers.push(Header::new(name, value));
        }
        // Brokers refuse what is far ahead of the clock, which may be why it is a dead letter.
        let timestamp = source.timestamp.clamp(0, self.wall_ms.max(0));
        self.written.push(Written {
            sink: None,
            key: source.key.clone(),
            value: source.value.clone(),
            timestamp,
            headers,
        });
    }
}
