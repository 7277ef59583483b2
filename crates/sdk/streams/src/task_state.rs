//! A task's mutable state: its stores, its current input record and its pending output.
//!
//! Operators are shared by all tasks and hold no state themselves.

use crate::error_handler::{ErrorHandler, ErrorResponse, InputRecord};
use crate::serdes::{BadData, Data, Field, FieldBuffer, schema_headers};
use crate::store::{DISK_KEY_BYTES_MAX, DiskError, Entry, Kind, Raw, Store, StoreOptions};
use crate::watermark::WatermarkRecord;
use bytes::Bytes;
use keld_client::partition_for_key;
use keld_record::Header;
use keld_types::{PartitionIndex, TopicName};
use parking_lot::{Mutex, MutexGuard};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest error message in a dead letter. Deserializers can quote the whole value.
const REASON_CHARS_MAX: usize = 4096;

/// The index of a state store in the topology's list of stores.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StoreId(pub(crate) usize);

/// The index of a sink node in the topology's list of sinks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SinkId(pub(crate) usize);

/// The index of a global table in the topology's list of global tables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct GlobalId(pub(crate) usize);

/// Why an operator failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// The record is invalid. It goes to the dead-letter topic and processing continues.
    Record(String),
    /// The operator cannot read its state store.
    State(StateError),
}

impl From<BadData> for Failure {
    fn from(bad: BadData) -> Self {
        match bad.is_transient() {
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

/// An error after which a task cannot continue with its transaction.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum StateError {
    /// A value in a state store cannot be deserialized as the type that the topology declares.
    #[error(
        "the state of `{store}` cannot be read: {reason}; if its type has changed, change it back, or start over with `keld kafka-streams-application-reset`, naming every input in `--input-topics`"
    )]
    Type { store: String, reason: BadData },
    /// The state store's files on the local disk are corrupt. The store can be restored from the
    /// cluster.
    #[error("`{store}`: {error}")]
    Disk { store: String, error: DiskError },
    /// Reading the state store failed because an external service, such as the Schema Registry, is
    /// temporarily unavailable.
    #[error(transparent)]
    Elsewhere(BadData),
    /// The topology has chosen to stop rather than to continue without a record.
    #[error("{0}")]
    Stopped(String),
}

impl StateError {
    /// Converts a failure to deserialize a value of the state store `store` into a `StateError`. A
    /// temporary cause, such as an unreachable Schema Registry, is not reported as a type mismatch.
    pub(crate) fn unreadable(store: &str, reason: BadData) -> Self {
        match reason.is_transient() {
            true => Self::Elsewhere(reason),
            false => Self::Type { store: store.to_owned(), reason },
        }
    }
}

/// An input record, before deserialization.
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

impl Source {
    pub(crate) fn watermark(&self) -> Option<WatermarkRecord> {
        WatermarkRecord::parse((self.key.as_ref(), self.value.as_ref()), &self.headers)
    }

    pub(crate) fn as_input(&self) -> InputRecord<'_> {
        InputRecord {
            topic: self.topic.as_str(),
            partition: self.partition,
            offset: self.offset,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.headers,
        }
    }
}

/// The topic of an output record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Destination {
    Sink(SinkId),
    /// A topic that was chosen for this record.
    Named(TopicName),
    DeadLetters,
}

/// How the partition of an output record is chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Partitioning {
    /// The producer's default.
    ByKey,
    /// Kafka's hash of the key without the window start at its end.
    WithoutWindowStart,
    /// This number modulo the partition count.
    Modulo(u32),
}

impl Partitioning {
    /// The partition among `count` of a record with `key`, unless the producer chooses it.
    pub(crate) fn partition(self, key: Option<&[u8]>, count: i32) -> Option<PartitionIndex> {
        match self {
            Self::ByKey => None,
            Self::WithoutWindowStart => partition_for_key(key?.split_last_chunk::<8>()?.0, count),
            Self::Modulo(number) => {
                let index = number.checked_rem(u32::try_from(count).ok()?)?;
                i32::try_from(index).ok().map(PartitionIndex::new)
            }
        }
    }
}

/// A serialized output record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OutputRecord {
    pub(crate) destination: Destination,
    pub(crate) partitioning: Partitioning,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) timestamp: i64,
    pub(crate) headers: Vec<Header>,
}

impl OutputRecord {
    /// The bytes of the key, the value and the headers.
    pub(crate) fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|header| header.key.len() + length(&header.value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}

/// Counts of read, late and dead-lettered records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// The number of records read from input topics.
    pub read: u64,
    /// The number of records that were dropped from a window because it had already closed.
    pub late: u64,
    /// The number of records that failed processing and went to the dead-letter topic.
    pub dead: u64,
    /// The number of records that failed processing and that the error handler skipped.
    pub skipped: u64,
}

/// The state stores of a process's global tables, which all its stream tasks share.
#[derive(Debug)]
pub(crate) struct Globals(Vec<Mutex<Store>>);

impl Globals {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        let store = || Store::new(StoreOptions::new(Kind::Keys { kept: None }));
        Arc::new(Self((0..count).map(|_| Mutex::new(store())).collect()))
    }

    pub(crate) fn lock(&self, id: GlobalId) -> MutexGuard<'_, Store> {
        self.0[id.0].lock()
    }
}

/// The application settings that affect a task's behaviour.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TaskConfig {
    /// Whether tables emit only the last change per key, at each commit.
    pub(crate) emits_on_commit: bool,
    /// Whether late records go to the dead-letter topic.
    pub(crate) keeps_late: bool,
    /// The largest output record, if there is a limit.
    pub(crate) record_bytes_max: Option<usize>,
}

impl TaskConfig {
    /// The size of `record` in bytes, if it exceeds the limit.
    fn excessive_size(self, record: &OutputRecord) -> Option<usize> {
        let size = record.size();
        self.record_bytes_max.is_some_and(|max| size > max).then_some(size)
    }
}

/// The mutable state of one stream task, including its state stores and the current input record.
/// Every operator receives it.
#[derive(Debug)]
pub(crate) struct State {
    names: Arc<[String]>,
    pub(crate) stores: Vec<Store>,
    pub(crate) globals: Arc<Globals>,
    pub(crate) config: TaskConfig,
    /// The input record that the stream task is processing. `None` while a processor's periodic
    /// callback (punctuation) runs.
    pub(crate) source: Option<Source>,
    /// The headers that a processor has given to the record that it is forwarding.
    pub(crate) headers: Option<Vec<Header>>,
    pub(crate) written: Vec<OutputRecord>,
    /// The records that wait in each batch operator, by its index in the topology.
    pub(crate) batches: BTreeMap<usize, Box<dyn Any + Send + Sync>>,
    /// The largest record timestamp seen so far.
    pub(crate) stream_time: i64,
    /// The wall-clock time in Unix milliseconds.
    pub(crate) wall_ms: i64,
    pub(crate) counts: Counts,
    /// The number of records that each operator has forwarded since these counts were last added to
    /// the process's metrics, by topology node index.
    pub(crate) steps: Vec<u64>,
    /// The topic and offset of the last late record that went to the dead-letter topic since the
    /// task took its current one. Behind a batch operator, there can be several in turn.
    kept_late: Option<(TopicName, i64)>,
    pub(crate) error_handler: ErrorHandler,
    /// The failure at which the error handler has chosen to stop.
    pub(crate) stop_reason: Option<String>,
    /// A reusable serialization buffer.
    scratch: Vec<u8>,
    fields: FieldBuffer,
}

impl State {
    pub(crate) fn new(
        stores: impl IntoIterator<Item = (String, StoreOptions)>,
        globals: Arc<Globals>,
        config: TaskConfig,
    ) -> Self {
        let (names, stores): (Vec<String>, Vec<Store>) =
            stores.into_iter().map(|(name, shape)| (name, Store::new(shape))).unzip();
        Self {
            names: names.into(),
            stores,
            globals,
            config,
            source: None,
            headers: None,
            written: Vec::new(),
            batches: BTreeMap::new(),
            stream_time: -1,
            wall_ms: 0,
            counts: Counts::default(),
            steps: Vec::new(),
            kept_late: None,
            error_handler: ErrorHandler::default(),
            stop_reason: None,
            scratch: Vec::new(),
            fields: FieldBuffer::default(),
        }
    }

    /// Sets `source` as the input record that the stream task is now processing, and counts it as
    /// read.
    pub(crate) fn take(&mut self, source: Source) {
        self.source = Some(source);
        self.counts.read += 1;
        self.kept_late = None;
    }

    /// Increments the count of records that the operator with topology node index `place` has
    /// forwarded or written.
    pub(crate) fn count_step(&mut self, place: usize) {
        if let Some(count) = self.steps.get_mut(place) {
            *count += 1;
        }
    }

    pub(crate) fn store_mut(&mut self, id: StoreId) -> &mut Store {
        &mut self.stores[id.0]
    }

    /// Serializes a key or value for a state store.
    pub(crate) fn raw(&mut self, data: &impl Data) -> Result<Raw, BadData> {
        self.scratch.clear();
        data.write(&mut self.scratch)?;
        Ok(Raw::from(&self.scratch[..]))
    }

    /// Serializes the key or value of an output record.
    fn field(&mut self, field: &impl Field) -> Result<Option<Bytes>, BadData> {
        self.scratch.clear();
        let is_present = field.append_field(&mut self.scratch)?;
        Ok(is_present.then(|| self.fields.copy(&self.scratch)))
    }

    /// Deserializes a value of store `id`.
    pub(crate) fn read<V: Data>(&self, id: StoreId, value: &[u8]) -> Result<V, StateError> {
        V::read(value).map_err(|reason| StateError::unreadable(&self.names[id.0], reason))
    }

    /// Adds the store's name to a disk error.
    pub(crate) fn checked<T>(
        &self,
        id: StoreId,
        found: Result<T, DiskError>,
    ) -> Result<T, StateError> {
        found.map_err(|error| StateError::Disk { store: self.names[id.0].clone(), error })
    }

    /// Looks up `key` in one of the task's state stores, and returns the entry's timestamp and
    /// deserialized value.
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

    /// Returns the entries of one of the task's state stores whose keys are in `from..=to`.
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
        if !self.stores[id.0].accepts_key(key) {
            return Err(BadData::new(format_args!(
                "a key of `{}` has {} bytes, but the limit is {DISK_KEY_BYTES_MAX}",
                self.names[id.0],
                key.len()
            )));
        }

        self.scratch.clear();
        value.write(&mut self.scratch)?;
        self.stores[id.0].put(key, time, &self.scratch);
        Ok(())
    }

    /// The headers of the current record.
    pub(crate) fn current_headers(&self) -> &[Header] {
        let of_input = self.source.as_ref().map(|source| &source.headers[..]);
        self.headers.as_deref().or(of_input).unwrap_or_default()
    }

    /// Queues an output record with the current record's headers.
    pub(crate) fn write(
        &mut self,
        (destination, partitioning): (Destination, Partitioning),
        key: &impl Field,
        value: &impl Field,
        timestamp: i64,
    ) -> Result<(), Failure> {
        let key = self.field(key)?;
        let value = self.field(value)?;
        let headers = match self.current_headers() {
            [] => Vec::new(),
            headers => {
                let input = self.source.as_ref().map(Source::as_input);
                let input = input.map_or([None; 2], |input| [input.key, input.value]);
                schema_headers::inherited(headers, input, [key.as_deref(), value.as_deref()])
            }
        };

        let record = OutputRecord { destination, partitioning, key, value, timestamp, headers };
        if let Some(size) = self.config.excessive_size(&record) {
            let reason = format!("the output record of {size} bytes exceeds `record_bytes_max`");
            return Err(Failure::Record(reason));
        }

        self.written.push(record);
        Ok(())
    }

    /// Counts the current input record as late, because its window has closed. If the application
    /// keeps late records, also sends the record to the dead-letter topic, at most once.
    pub(crate) fn drop_late(&mut self) {
        self.counts.late += 1;
        let Some(source) = self.source.as_ref().filter(|_| self.config.keeps_late) else { return };
        let position = Some((source.topic.clone(), source.offset));
        if position != self.kept_late {
            self.kept_late = position;
            self.write_dead_letter("the record arrived after its window closed");
        }
    }

    /// Handles a failure of the current record. Unless the error handler decides otherwise, the
    /// record goes to the dead-letter topic.
    pub(crate) fn dead_letter(&mut self, reason: &str) {
        let record = self.source.as_ref().map(Source::as_input);
        let response = self.error_handler.respond(reason, record);
        if response != ErrorResponse::DeadLetter {
            let position = record.map_or_else(
                || "a timer".to_owned(),
                |it| format!("offset {} of {}-{}", it.offset, it.topic, it.partition),
            );
            if response == ErrorResponse::Skip {
                self.counts.skipped += 1;
                tracing::warn!(position, reason, "skipping a record");
            } else if self.stop_reason.is_none() {
                self.stop_reason =
                    Some(format!("the error handler stopped at {position}: {reason}"));
            }
            return;
        }

        self.counts.dead += 1;
        match &self.source {
            Some(Source { topic, partition, offset, .. }) => {
                tracing::warn!(%topic, partition, offset, reason, "sending a record to the dead-letter topic");
                self.write_dead_letter(reason);
            }
            None => tracing::warn!(reason, "an operator failed in a timer callback"),
        }
    }

    /// Queues the current record for the dead-letter topic, with Kafka Streams' error headers.
    fn write_dead_letter(&mut self, reason: &str) {
        let Some(source) = &self.source else { return };
        let Source { topic, partition, offset, .. } = source;
        let mut headers = source.headers.clone();
        for (name, value) in [
            ("__streams.errors.message", reason.chars().take(REASON_CHARS_MAX).collect()),
            ("__streams.errors.topic", topic.to_string()),
            ("__streams.errors.partition", partition.to_string()),
            ("__streams.errors.offset", offset.to_string()),
        ] {
            headers.push(Header::new(name, value));
        }
        // Brokers reject timestamps far in the future, which may be why this record failed.
        let timestamp = source.timestamp.clamp(0, self.wall_ms.max(0));
        let (key, value) = (source.key.clone(), source.value.clone());
        let mut record = OutputRecord {
            destination: Destination::DeadLetters,
            partitioning: Partitioning::ByKey,
            key,
            value,
            timestamp,
            headers,
        };
        if let Some(size) = self.config.excessive_size(&record) {
            // The position in the error headers still identifies the record.
            (record.key, record.value) = (None, None);
            record.headers.drain(..source.headers.len());
            record.headers.push(Header::new("__streams.errors.omitted_bytes", size.to_string()));
        }
        self.written.push(record);
    }
}
