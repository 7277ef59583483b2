//! Loads the lookup topics of `enrich` and the schema of `convert`, and keeps them current.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Client, ClientError, Consumer, ConsumerConfig, OffsetReset, SchemaFault, Schemas, SharedLog,
};
use keld_pipes::{
    Carried, FirstUnits, Item, LookupTables, LookupTablesFull, MatchCounts, Payload, Pipe,
    RegisteredSchema, StepRunner, Steps, UnknownKey,
};
use keld_record::{Header, RecordError};
use keld_schemas::Schema;
use keld_schemas::snapshot_mark::SHARED;
use keld_transport::timer;
use keld_types::{IsolationLevel, Offset, TopicId, TopicName, TopicPartition};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::stored_units::StoredUnits;

/// The poll timeout for the topics that `enrich` transforms read, and the interval at which the
/// schema of a `convert` transform is refreshed.
const POLL: Duration = Duration::from_secs(1);

/// How often to check whether a topic that an `enrich` transform reads was recreated or has new
/// partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(30);

/// The backoff while a partition has no leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The maximum number of bytes per fetch while the topics of a pipe's `enrich` transforms are first
/// loaded.
const READ_BYTES_MAX: i32 = 1 << 20;

/// Why the topics of `enrich` or the schema of `convert` cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("`enrich` needs topic {0}, which does not exist: create it")]
    NoTopic(TopicName),
    #[error("subject {0} of `convert` has no schema: run keld schema register {0} FILE")]
    NoSchema(String),
    #[error("subject {0} of `convert`: {1}")]
    Rule(String, keld_schemas::UnexecutedRule),
    #[error(
        "topic {0} has several tables, of which one was emptied or replaced, and `enrich` cannot \
         tell their rows apart: give each table its own topic"
    )]
    Shared(TopicName),
    #[error("{0}: {1}")]
    Damaged(TopicPartition, RecordError),
    #[error(transparent)]
    Full(#[from] LookupTablesFull),
    #[error(transparent)]
    Schema(#[from] SchemaFault),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Columns(#[from] PipeError),
}

impl From<LookupError> for PipeError {
    fn from(error: LookupError) -> Self {
        match error {
            LookupError::Client(error) => error.into(),
            LookupError::Columns(error) => error,
            LookupError::Schema(error) => error.into(),
            LookupError::NoTopic(_)
            | LookupError::NoSchema(_)
            | LookupError::Rule(..)
            | LookupError::Shared(_)
            | LookupError::Full(_) => Self::config(error),
            LookupError::Damaged(..) => Self::data(error),
        }
    }
}

/// The topic contents and the schema that the `enrich` and `convert` transforms of one running pipe
/// look up.
#[derive(Debug)]
pub(crate) struct Lookups {
    pipe: Arc<Pipe>,
    latest: RwLock<LookupTables>,
    is_read: watch::Sender<bool>,
    matches: Arc<MatchCounts>,
    first_units: FirstUnits,
}

/// The ID and partitions of each topic that `enrich` transforms read. A changed ID reveals a
/// recreated topic.
type Topics = Vec<(TopicId, Vec<TopicPartition>)>;

/// For each lookup topic with Avro rows, the ID of the latest schema of `TOPIC-value`.
type RowSchemas = BTreeMap<TopicName, Option<i64>>;

/// The lookup tables of a pipe's `enrich` transforms after their topics were read to the end, with
/// the offsets from which to continue reading.
struct LoadedLookups {
    latest: LookupTables,
    topics: Topics,
    next: BTreeMap<TopicPartition, Offset>,
    schemas: Schemas,
    /// The schemas whose defaults and aliases the rows have got.
    row_schemas: RowSchemas,
}

impl Lookups {
    pub(crate) fn new(pipe: &Arc<Pipe>, matches: &Arc<MatchCounts>) -> Self {
        let is_asked = pipe.lookup_topics().next().or(pipe.subject()).is_some();
        Self {
            pipe: Arc::clone(pipe),
            latest: RwLock::new(pipe.latest()),
            is_read: watch::Sender::new(!is_asked),
            matches: Arc::clone(matches),
            first_units: FirstUnits::default(),
        }
    }

    /// Waits until the pipe's lookup topics and schema have been loaded for the first time.
    pub(crate) async fn ready(&self) {
        if !*self.is_read.borrow() {
            // Cannot fail, because `self` owns the sender.
            self.is_read.subscribe().wait_for(|is_read| *is_read).await.ok();
        }
    }

    /// Applies the pipe's transforms to `item` with [`StepRunner::carry`].
    pub(crate) fn carry(
        &self,
        runner: &mut StepRunner,
        item: &mut Item,
        is_compacted: bool,
    ) -> Result<Carried, UnknownKey> {
        let tables = &self.latest.read();
        runner.carry(Steps { pipe: &self.pipe, tables, matches: &self.matches, is_compacted }, item)
    }

    /// Like [`Self::carry`], for a record that has been counted before.
    pub(crate) fn rehearse(
        &self,
        runner: &mut StepRunner,
        item: &mut Item,
        is_compacted: bool,
    ) -> Result<Carried, UnknownKey> {
        let tables = &self.latest.read();
        let matches = &MatchCounts::default();
        runner.carry(Steps { pipe: &self.pipe, tables, matches, is_compacted }, item)
    }

    /// Keeps the lookup tables of the `enrich` transforms and the schema of the `convert` transform
    /// up to date. Returns only on failure.
    pub(crate) async fn keep(&self, client: &Client) -> Result<Infallible, LookupError> {
        let mut stored = match self.pipe.subject() {
            Some(_) => Box::pin(StoredUnits::load(client, &self.pipe, &self.first_units)).await?,
            None => StoredUnits::default(),
        };
        loop {
            let LoadedLookups { mut latest, topics, next, schemas, row_schemas } =
                read(client, &self.pipe).await?;
            latest.schema = latest.schema.map(|it| it.with_first_units(self.first_units.clone()));
            *self.latest.write() = latest;
            self.is_read.send_replace(true);
            tokio::select! {
                followed = self.follow(client, &topics, next, row_schemas), if !topics.is_empty() => followed?,
                Err(reason) = self.follow_subject(client, schemas, &mut stored) => return Err(reason),
            }
        }
    }

    /// Polls the Schema Registry for new versions of the `convert` transform's subject, and stores
    /// the units that it has chosen. Fails if
    /// the subject has no schema any more.
    async fn follow_subject(
        &self,
        client: &Client,
        mut schemas: Schemas,
        stored: &mut StoredUnits,
    ) -> Result<Infallible, LookupError> {
        if self.pipe.subject().is_none() {
            return std::future::pending().await;
        }
        loop {
            timer::sleep(&*client.env().clock, POLL).await;
            Box::pin(stored.save(client, &self.pipe, &self.first_units)).await?;
            match schemas.catch_up().await {
                Ok(()) => {}
                Err(error) if error.is_retriable() => continue,
                Err(error) => return Err(error.into()),
            }
            let schema = registered(&mut schemas, &self.pipe).await?;
            self.latest.write().schema =
                schema.map(|it| it.with_first_units(self.first_units.clone()));
        }
    }

    /// Applies new records of the lookup topics to the lookup tables, from the offsets in `next`.
    /// Returns when a topic is recreated, gains partitions, or gets a new schema for its rows.
    async fn follow(
        &self,
        client: &Client,
        topics: &Topics,
        next: BTreeMap<TopicPartition, Offset>,
        mut row_schemas: RowSchemas,
    ) -> Result<(), LookupError> {
        let config = ConsumerConfig {
            isolation: IsolationLevel::ReadCommitted,
            offset_reset: OffsetReset::Earliest,
            create_topics: false,
            ..ConsumerConfig::default()
        };
        let mut consumer = Consumer::new(client, config)?.continuing_after_data_loss();
        consumer.assign(next.keys().cloned())?;
        next.iter().try_for_each(|(partition, at)| consumer.seek(partition, *at))?;
        let mut decoder = RecordDecoder::new(client, &self.pipe, Decoding::Topic);
        let clock = &*client.env().clock;
        let mut looked_at = clock.monotonic();
        let mut compared_at = looked_at;
        loop {
            let records = match consumer.poll(POLL).await {
                Ok(records) => records,
                // Keep serving the loaded data until there is a leader again.
                Err(error) if error.is_retriable() => {
                    timer::sleep(clock, RETRY_BACKOFF).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            for record in records {
                let partition = &record.partition;
                let parts = (record.key, record.value, record.timestamp);
                if let Some(item) =
                    plain((&mut decoder, &mut row_schemas), partition, parts, record.headers)
                        .await?
                {
                    let mut latest = self.latest.write();
                    latest.put_decoded(item)?;
                }
            }
            if clock.monotonic().saturating_sub(compared_at) >= POLL {
                if has_new_schema(&mut decoder.schemas, &row_schemas).await? {
                    return Ok(());
                }
                compared_at = clock.monotonic();
            }
            if clock.monotonic().saturating_sub(looked_at) >= METADATA_INTERVAL {
                if self::topics(client, &self.pipe).await? != *topics {
                    return Ok(());
                }
                looked_at = clock.monotonic();
            }
        }
    }
}

/// Loads the lookup tables of a pipe's `enrich` transforms and the schema of its `convert`
/// transform once, without following updates.
pub(crate) async fn latest(client: &Client, pipe: &Pipe) -> Result<LookupTables, LookupError> {
    read(client, pipe).await.map(|read| read.latest)
}

async fn topics(client: &Client, pipe: &Pipe) -> Result<Topics, LookupError> {
    let names: BTreeSet<TopicName> = pipe.lookup_topics().map(TopicName::new).collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let known = client.refresh_topics(names.iter().cloned(), false).await?;
    let found = names.into_iter().map(|name| {
        let topic = known.topics.get(&name);
        let topic = topic.ok_or_else(|| LookupError::NoTopic(name.clone()))?;
        let partitions = topic.partitions.iter().map(|it| it.index);
        Ok((topic.id, partitions.map(|it| TopicPartition::new(name.clone(), it)).collect()))
    });
    found.collect()
}

async fn read(client: &Client, pipe: &Pipe) -> Result<LoadedLookups, LookupError> {
    let topics = topics(client, pipe).await?;
    let mut latest = pipe.latest();
    let mut next = BTreeMap::new();
    let mut row_schemas = RowSchemas::new();
    let mut decoder = RecordDecoder::new(client, pipe, Decoding::Topic);
    for partition in topics.iter().flat_map(|(_, partitions)| partitions) {
        let damaged = |error: RecordError| LookupError::Damaged(partition.clone(), error);
        let log = SharedLog::sharing(client, partition.clone(), READ_BYTES_MAX);
        let mut at = log.start().await?;
        let end = log.end().await?;
        while at < end {
            let read = log.stored_batches(at).await?;
            for batch in &read.batches {
                for record in batch.records().map_err(damaged)? {
                    let record = record.map_err(damaged)?;
                    let parts = (record.key, record.value, record.timestamp);
                    if let Some(item) =
                        plain((&mut decoder, &mut row_schemas), partition, parts, record.headers)
                            .await?
                    {
                        latest.put_decoded(item)?;
                    }
                }
            }
            // The rest belongs to an open transaction. `follow` reads it once that has ended.
            if read.next == at {
                break;
            }
            at = read.next;
        }
        next.insert(partition.clone(), at);
    }
    let mut schemas = decoder.schemas;
    latest.schema = registered(&mut schemas, pipe).await?;
    Ok(LoadedLookups { latest, topics, next, schemas, row_schemas })
}

/// Fetches the latest schema of the subject that the pipe's `convert` transform names. Returns
/// `None` if the pipe has no such transform, and fails if the subject has no schema.
async fn registered(
    schemas: &mut Schemas,
    pipe: &Pipe,
) -> Result<Option<RegisteredSchema>, LookupError> {
    let Some(subject) = pipe.subject() else { return Ok(None) };
    let id = schemas.latest(subject).await?;
    let id = id.and_then(|id| i32::try_from(id).ok());
    let id = id.ok_or_else(|| LookupError::NoSchema(subject.to_owned()))?;
    let schema = schemas.schema(id.into()).await?;
    let writable = schemas.check_writable(id.into());
    writable.map_err(|rule| LookupError::Rule(subject.to_owned(), rule))?;
    Ok(Some(RegisteredSchema::new(id, schema)))
}

async fn latest_row_schema(
    schemas: &mut Schemas,
    topic: &TopicName,
) -> Result<Option<i64>, ClientError> {
    match schemas.latest(&format!("{topic}-value")).await {
        Err(SchemaFault::Client(error)) => Err(error),
        found => Ok(found.ok().flatten()),
    }
}

/// Whether loaded rows would get other defaults now. The rows stay while the registry is away.
async fn has_new_schema(schemas: &mut Schemas, known: &RowSchemas) -> Result<bool, ClientError> {
    for (topic, id) in known {
        let latest = async {
            schemas.catch_up().await?;
            latest_row_schema(schemas, topic).await
        };
        match latest.await {
            Ok(latest) if latest != *id => return Ok(true),
            Err(error) if !error.is_retriable() => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

/// Decodes a schema-encoded key and value to JSON. Returns `None` if they are undecodable.
async fn plain(
    (decoder, row_schemas): (&mut RecordDecoder, &mut RowSchemas),
    TopicPartition { topic, partition }: &TopicPartition,
    (key, value, timestamp_ms): (Option<Bytes>, Option<Bytes>, i64),
    headers: Vec<Header>,
) -> Result<Option<Item>, LookupError> {
    let value = value.map_or(Payload::Nothing, Payload::Bytes);
    let headers = headers.into_iter().map(|header| (header.key, header.value)).collect();
    let mut item =
        Item { topic: topic.to_string(), timestamp_ms, key, value, headers, ..Item::default() };
    item.partition = partition.get();
    if item.header(SHARED.as_bytes()).is_some() {
        return Err(LookupError::Shared(topic.clone()));
    }

    let schema = match decoder.decode(&mut item).await? {
        Ok(schema) => schema,
        Err(reason) => {
            tracing::warn!(%topic, %reason, "`enrich` skipped a lookup record that it cannot decode");
            return Ok(None);
        }
    };
    if matches!(schema.as_deref(), Some(Schema::Avro(_))) && !row_schemas.contains_key(topic) {
        row_schemas.insert(topic.clone(), latest_row_schema(&mut decoder.schemas, topic).await?);
    }
    Ok(Some(item))
}
