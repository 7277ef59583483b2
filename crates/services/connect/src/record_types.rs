//! Finds the types of JSON without a schema: in the headers that a pipe has added, or else in the
//! columns that one of Keld's sources has stored for the topic, or for the one that it is copied from.
//! Where those are missing, as on a mirror, an event has the types that the source has put in a header.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use keld_client::{Client, ConsumerRecord};
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::{
    COLUMNS_HEADER, Column, declared_event_types, event_field_names, event_types,
    header_event_types,
};
use keld_pipes::{Item, Payload, Transform, TypeHeaders};
use keld_schemas::TypeTree;

use crate::input_tables::InputTables;
use crate::pipe_context::consumed_item;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::topic_origins::{copiers, origins};

/// The size of the cache of tables, whose names come from records.
const TABLES_MAX: usize = 10_000;

/// Looks up and caches the types of consumed records.
pub struct RecordTypes {
    client: Client,
    headers: TypeHeaders,
    /// Follows the descriptions, so that a lookup reads only the new ones.
    pub(crate) sources: Arc<InputTables>,
    /// The captured tables by topic and name.
    tables: BTreeMap<(String, String), CachedTable>,
    /// The types of the last event's key, by topic.
    key_types: BTreeMap<String, TypeTree>,
    /// The steps of the reader, which must know the present names of their columns.
    pub(crate) steps: Vec<Transform>,
    /// Whether the reader keeps a copy of a table, and so needs the declarations of its columns.
    pub(crate) is_copy: bool,
    /// Whether the reader looks the columns of a topic up itself, and needs types only without them.
    pub(crate) reads_undescribed: bool,
    /// With `reads_undescribed`, whether each topic lacks stored columns.
    undescribed: BTreeMap<String, bool>,
    pub(crate) last_header: HeaderColumns,
    /// With `is_copy`, the declared types of the last record, if it is an event in its table's topic.
    pub(crate) declared: TypeTree,
}

#[derive(Default)]
struct CachedTable {
    table: Option<CapturedTable>,
    /// The field names and the newest snapshot for which the table was looked up.
    fields: BTreeSet<String>,
    snapshot: i64,
    /// The columns of the last event, and their types.
    columns: Vec<Column>,
    types: [TypeTree; 2],
    /// The declared types of the newest columns.
    declared: TypeTree,
}

/// The last [`COLUMNS_HEADER`], and its types.
#[derive(Default)]
pub(crate) struct HeaderColumns(Vec<u8>, [TypeTree; 2]);

impl HeaderColumns {
    /// Gives `item` the types in its header. Returns false if it has none.
    pub(crate) fn apply(&mut self, item: &mut Item) -> bool {
        let Some(header) = item.header(COLUMNS_HEADER.as_bytes()) else { return false };
        if header != self.0 {
            *self = Self(header.to_vec(), header_event_types(header));
        }
        [item.key_types, item.types] = self.1.clone();
        true
    }
}

impl fmt::Debug for RecordTypes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RecordTypes").finish_non_exhaustive()
    }
}

impl RecordTypes {
    /// Creates an empty cache.
    pub fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            headers: TypeHeaders::default(),
            sources: Arc::default(),
            tables: BTreeMap::new(),
            key_types: BTreeMap::new(),
            steps: Vec::new(),
            is_copy: false,
            reads_undescribed: false,
            undescribed: BTreeMap::new(),
            last_header: HeaderColumns::default(),
            declared: TypeTree::Unknown,
        }
    }

    /// The types of the key and of the value of `record`.
    pub async fn of(&mut self, record: &ConsumerRecord) -> Result<[TypeTree; 2], PipeError> {
        let mut item = consumed_item(record.clone());
        self.apply(&mut item, true).await?;
        Ok([item.key_types, item.types])
    }

    /// Gives `item` its types. With `reads_columns`, those of a change event are looked up, and again
    /// for a new field and for a new snapshot, which follows each change of a type. Returns false for
    /// an event whose types are unknown.
    pub(crate) async fn apply(
        &mut self,
        item: &mut Item,
        reads_columns: bool,
    ) -> Result<bool, PipeError> {
        self.headers.read(item);
        self.declared = TypeTree::Unknown;
        let has_header = item.types != TypeTree::Unknown;
        let reads_columns =
            reads_columns || (self.reads_undescribed && self.is_undescribed(item).await?);
        if !reads_columns || (has_header && !self.is_copy) {
            return Ok(true);
        }
        let Payload::Bytes(value) = &item.value else {
            // A tombstone follows the delete event of its key.
            if let (Some(cached), TypeTree::Unknown) =
                (self.key_types.get(&item.topic), &item.key_types)
            {
                item.key_types.clone_from(cached);
            }
            return Ok(true);
        };
        let Some((table, names)) = event_field_names(value) else { return Ok(true) };

        let snapshot = SnapshotMark::of(&item.headers).id;
        if self.tables.len() >= TABLES_MAX {
            self.tables.clear();
        }
        let cached = self.tables.entry((item.topic.clone(), table.clone())).or_default();
        if snapshot > cached.snapshot || names.iter().any(|name| !cached.fields.contains(&**name)) {
            if self.is_copy {
                // A copy must not be created with other types because this read is denied.
                let columns = Box::pin(self.sources.columns(&self.client, &item.topic)).await?;
                cached.declared = declared_event_types(&columns);
                // A column that is dropped and added again may have another type.
                cached.fields.clear();
            }
            cached.table =
                Box::pin(find_table(&self.client, &self.sources, &item.topic, &table)).await?;
            if let Some(table) = &cached.table {
                table.check_steps(&self.steps, |name| names.iter().any(|it| it == name))?;
            }
            cached.fields.extend(names.iter().map(ToString::to_string));
            cached.snapshot = cached.snapshot.max(snapshot);
        }

        self.declared.clone_from(&cached.declared);
        if has_header {
            return Ok(true);
        }

        let columns = cached.table.as_ref().map(|it| it.columns_at(snapshot, item.timestamp_ms));
        let columns = columns.unwrap_or_default();
        if cached.columns != columns {
            cached.types = event_types(columns);
            cached.columns = columns.to_vec();
        }
        let is_described = cached.table.as_ref().is_some_and(|table| {
            !columns.is_empty() || !table.has_had_units(|name| names.iter().any(|it| it == name))
        });
        drop(names);
        [item.key_types, item.types] = cached.types.clone();
        let has_columns = columns.is_empty() && self.last_header.apply(item);
        if self.key_types.get(&item.topic) != Some(&item.key_types) {
            self.key_types.insert(item.topic.clone(), item.key_types.clone());
        }
        Ok(has_columns || is_described)
    }

    /// Whether the columns of `item` are only in its header.
    async fn is_undescribed(&mut self, item: &Item) -> Result<bool, PipeError> {
        let known = self.undescribed.get(&item.topic).copied();
        if known == Some(false) || item.header(COLUMNS_HEADER.as_bytes()).is_none() {
            return Ok(false);
        }
        if known.is_some() {
            return Ok(true);
        }

        Box::pin(self.sources.refresh_if_allowed(&self.client)).await?;
        let is_undescribed = self.sources.known(&item.topic).is_none();
        self.undescribed.insert(item.topic.clone(), is_undescribed);
        Ok(is_undescribed)
    }
}

/// Finds the table `name` whose events are in `topic`. Pipes that change no number may have copied them.
async fn find_table(
    client: &Client,
    sources: &InputTables,
    topic: &str,
    name: &str,
) -> Result<Option<CapturedTable>, PipeError> {
    sources.refresh_if_allowed(client).await?;
    if let Some(table) = sources.known(topic) {
        return Ok(Some(table.captured.clone()));
    }
    let pipes = copiers(client).await?;
    let mut tables = Vec::new();
    for origin in origins(&pipes, topic, |it| it.steps.iter().all(Transform::keeps_numbers)) {
        tables.extend(sources.known(&origin).map(|it| it.captured.clone()));
    }
    tables.retain(|table| table.name.as_ref().is_some_and(|(_, own)| own == name));
    Ok(tables.pop().filter(|_| tables.is_empty()))
}
