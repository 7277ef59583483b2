//! Applies a pipe's transforms to stored records without writing or counting anything.

use bytes::Bytes;
use keld_client::Client;
use keld_pipes::postgres_upsert::row_key;
use keld_pipes::replay::RowIdentity;
use keld_pipes::{Item, LookupTables, Payload, Pipe, RecordKind, State};
use keld_schemas::TypeTree;

use crate::connector_types::KINDS;
use crate::lookup_table_loader;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::step_runner::is_compacted;

/// The transforms of one definition of a pipe, with the current lookup tables.
pub struct DryRun {
    pipe: Pipe,
    tables: LookupTables,
    decoder: RecordDecoder,
}

/// The result of the transforms for one record.
#[derive(Debug)]
pub enum StepResult {
    /// The output.
    Kept(Item),
    /// The record at the `filter` that has dropped it.
    Filtered(Item),
    /// It would be a dead letter.
    Failed,
}

/// The record key of a tombstone that deletes a row in a sink's destination.
#[derive(Clone, Debug)]
pub struct RowKey {
    /// The key, which is the same for all records of the row.
    pub bytes: Bytes,
    pub(crate) types: TypeTree,
}

/// Finds the rows that a sink writes for the records of one topic, and those that it may have
/// written.
pub struct SinkRows {
    current: DryRun,
    /// The sink's earlier definitions. It is not stored which of them has written a record.
    former: Vec<DryRun>,
    identity: RowIdentity,
    is_compacted: bool,
}

impl DryRun {
    /// Loads the lookup tables of the topic-to-topic `pipe`.
    pub async fn new(client: &Client, pipe: &Pipe) -> Result<Self, PipeError> {
        Self::with_decoding(client, pipe.clone(), Decoding::Topic).await
    }

    async fn with_decoding(
        client: &Client,
        pipe: Pipe,
        decoding: Decoding,
    ) -> Result<Self, PipeError> {
        let tables = Box::pin(lookup_table_loader::latest(client, &pipe)).await?;
        let decoder = RecordDecoder::new(client, &pipe, decoding);
        Ok(Self { pipe, tables, decoder })
    }

    /// Replaces the key and the value of `item` with JSON, if they have schemas that can be read.
    pub async fn decode(&mut self, item: &mut Item) -> Result<(), PipeError> {
        Box::pin(self.decoder.decode(item)).await.map(drop)
    }

    /// Transforms a consumed record.
    pub async fn apply(&mut self, input: &Item) -> Result<StepResult, PipeError> {
        let mut item = input.clone();
        // Binary data may only look as if it had a schema. A transform that needs JSON reports it.
        let schema = Box::pin(self.decoder.decode(&mut item)).await?.ok().flatten();
        if item.value == Payload::Nothing {
            return Ok(StepResult::Kept(item));
        }

        Ok(match self.pipe.carry(&mut item, &self.tables) {
            Ok(true) => {
                self.decoder.after_steps(&mut item, schema.as_deref(), &self.pipe.steps);
                StepResult::Kept(item)
            }
            Ok(false) => StepResult::Filtered(item),
            Err(_) => StepResult::Failed,
        })
    }
}

impl StepResult {
    /// The record, if it changes a row. In a topic that `is_compacted`, one that no longer matches
    /// a `filter` deletes the row of its key.
    fn into_change(self, is_compacted: bool) -> Option<Item> {
        match self {
            Self::Kept(item) => Some(item),
            Self::Filtered(item) => is_compacted.then_some(item),
            Self::Failed => None,
        }
    }
}

impl RowKey {
    /// The tombstone of this row, as if it were the record `input`.
    pub(crate) fn tombstone(self, input: Item) -> Item {
        Item { key: Some(self.bytes), key_types: self.types, kind: RecordKind::Tombstone, ..input }
    }
}

impl SinkRows {
    /// Prepares for the records of `topic`, which the stored sink `pipe` writes with `identity`.
    pub async fn new(
        client: &Client,
        (state, pipe): (&State, &Pipe),
        topic: &str,
        identity: RowIdentity,
    ) -> Result<Self, PipeError> {
        let decoding = match identity {
            RowIdentity::Columns(_) => Decoding::Rows,
            _ if pipe.kind().name == "table" => Decoding::Columns { is_copy: pipe.writes_copies() },
            _ => Decoding::Json,
        };
        let history = state.pipes.get(&pipe.name).map(|it| it.history.clone()).unwrap_or_default();
        let routes = history.routes(&pipe.name, None, &state.classes, KINDS);

        let mut former = Vec::new();
        for route in routes.map_err(PipeError::config)? {
            if route.consumes(topic) && route.sink.as_deref() == Some(pipe.kind().name) {
                let mut earlier = pipe.clone();
                earlier.steps = route.pipe.steps;
                former.push(DryRun::with_decoding(client, earlier, decoding).await?);
            }
        }
        Ok(Self {
            current: DryRun::with_decoding(client, pipe.clone(), decoding).await?,
            former,
            identity,
            is_compacted: Box::pin(is_compacted(client, topic)).await?,
        })
    }

    /// Whether a record can replace the row of an earlier one.
    pub fn is_keyed(&self) -> bool {
        matches!(self.identity, RowIdentity::Key | RowIdentity::Columns(_))
    }

    /// The row that `input` writes or deletes now.
    pub async fn key(&mut self, input: &Item) -> Result<Option<RowKey>, PipeError> {
        let item = self.current.apply(input).await?.into_change(self.is_compacted);
        Ok(item.and_then(|item| key_of(&self.identity, &item)))
    }

    /// The output of each of the sink's definitions for `input`: the row's key, unless the row is known
    /// by its position, and its timestamp.
    pub async fn written(&mut self, input: &Item) -> Result<Vec<(Option<RowKey>, i64)>, PipeError> {
        let mut rows = Vec::new();
        for definition in self.former.iter_mut().chain([&mut self.current]) {
            if let Some(item) = definition.apply(input).await?.into_change(self.is_compacted) {
                rows.push((key_of(&self.identity, &item), item.timestamp_ms));
            }
        }
        Ok(rows)
    }
}

fn key_of(identity: &RowIdentity, item: &Item) -> Option<RowKey> {
    match identity {
        RowIdentity::Position | RowIdentity::Unremovable => None,
        // A copy, because the record's key keeps its whole fetch response in memory.
        RowIdentity::Key => Some(RowKey {
            bytes: Bytes::copy_from_slice(item.key.as_ref()?),
            types: item.key_types.clone(),
        }),
        RowIdentity::Columns(columns) => {
            row_key(item, columns).map(|(key, types)| RowKey { bytes: key.into(), types })
        }
    }
}
