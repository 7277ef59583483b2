//! Loads the schemas that keys and values name, and decodes them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use keld_client::{Client, SchemaFault, Schemas};
use keld_record::{Header, Record};
use keld_schemas::avro::Promotion;
use keld_schemas::change_event::{self, SNAPSHOT_HEADER};
use keld_schemas::json::Json;
use keld_schemas::protobuf::AbsentFields;
use keld_schemas::unchanged_toast::may_have_unchanged_binary;
use keld_schemas::{
    FieldFilter, Framed, FramingError, JsonForm, Schema, SchemaError, SchemaId, TypeTree,
    TypedValue, is_json_object,
};
use parking_lot::RwLock;

use super::json_columns::typed::json_text;
use crate::envelope::fill_unchanged_event;
use crate::table::{Encodings, TableSpec};
use crate::types::ColumnType;
use crate::types::from_tree::SqlType;
use crate::{ErrorKind, Result, SqlError};

/// A key or a value, with the record header that names its schema.
#[derive(Clone, Copy)]
pub(crate) struct RecordPart<'r> {
    pub(crate) data: &'r [u8],
    pub(crate) header: Option<&'r [u8]>,
}

impl<'r> RecordPart<'r> {
    pub(crate) fn key(record: &'r Record) -> Option<Self> {
        let header = Header::last_value(&record.headers, Schemas::KEY_HEADER);
        Some(Self { data: record.key.as_deref()?, header })
    }

    pub(crate) fn value(record: &'r Record) -> Option<Self> {
        let header = Header::last_value(&record.headers, Schemas::VALUE_HEADER);
        Some(Self { data: record.value.as_deref()?, header })
    }

    pub(crate) fn framed(self) -> Result<Framed<'r>, FramingError> {
        Framed::detect(self.data, self.header)
    }

    /// This part without its header, if it has a header and also starts like a prefix.
    fn by_prefix(self) -> Option<Self> {
        Framed::has_fallback_prefix(self.data, self.header).then_some(Self { header: None, ..self })
    }

    /// Whether this is a JSON object whose schema a header names. It needs no registry to be read.
    pub(crate) fn is_named_json(self) -> bool {
        self.header.is_some() && is_json_object(self.data)
    }
}

/// A schema with its numeric ID.
type Loaded = (i32, Arc<Schema>);

/// Loaded schemas by ID. Loading is asynchronous and decoding is not, so callers load first.
#[derive(Debug)]
pub struct SchemaCache {
    source: tokio::sync::Mutex<Schemas>,
    /// `None` for an ID that the registry does not know.
    loaded: RwLock<HashMap<SchemaId, Option<Loaded>>>,
    /// The newest loaded types of captured tables, by topic.
    source_types: RwLock<HashMap<String, SourceTypes>>,
}

/// The row types of a captured table.
#[derive(Debug)]
struct SourceTypes {
    /// The version for which they were loaded.
    loaded_version: i64,
    /// The version from which records have them.
    first_version: i64,
    row: TypeTree,
}

impl SchemaCache {
    /// Creates an empty cache.
    pub fn new(client: &Client) -> Self {
        Self {
            source: Schemas::new(client).into(),
            loaded: RwLock::default(),
            source_types: RwLock::default(),
        }
    }

    /// The version of the source's column types that `records` need, unless it has been loaded with
    /// [`load_source_table`](crate::load_source_table). Only the unit of a timestamp depends on it.
    pub fn missing_types_version<'r>(
        &self,
        table: &TableSpec,
        records: impl Iterator<Item = &'r Record>,
    ) -> Option<i64> {
        let has_units = table.is_debezium
            && !table.has_connect_envelope
            && table.columns.iter().any(|it| it.column_type == ColumnType::Timestamp);
        let version = has_units.then(|| records.map(types_version).max())??;

        let loaded = self.source_types.read().get(&table.topic).map_or(0, |it| it.loaded_version);
        (version > loaded).then_some(version)
    }

    /// Stores the `row` types that were loaded for `version`. The source has them since `snapshot`.
    pub(crate) fn set_source_types(&self, topic: &str, version: i64, snapshot: i64, row: TypeTree) {
        let types =
            SourceTypes { loaded_version: version, first_version: snapshot.max(version), row };
        self.source_types.write().insert(topic.to_owned(), types);
    }

    /// The newest loaded version of the source's column types, and the encodings of `table` with the
    /// units that its timestamps have from then on.
    pub(crate) fn newer_encodings(&self, table: &TableSpec) -> Option<(i64, Encodings)> {
        let all = self.source_types.read();
        let source = all.get(&table.topic).filter(|_| table.is_debezium)?;

        let mut encodings = table.encodings.clone();
        for column in table.columns.iter().filter(|it| it.column_type == ColumnType::Timestamp) {
            let now = SqlType::of(source.row.field(&column.name));
            if now.column_type == Some(ColumnType::Timestamp) {
                encodings.remove(&column.name);
                encodings.extend(now.encoding.map(|it| (column.name.clone(), it)));
            }
        }
        Some((source.first_version, encodings))
    }

    /// The value of the change event `record`, with the values of the `previous` event in place of
    /// Debezium's placeholders. Returns `None` if there is nothing to replace.
    pub(crate) fn fill_unchanged(&self, record: &Record, previous: &Record) -> Option<Vec<u8>> {
        let (event, previous) = (RecordPart::value(record)?, RecordPart::value(previous)?);
        if !self.applies_to(event) {
            return fill_unchanged_event(event.data, previous.data);
        }
        if !may_have_unchanged_binary(event.data) {
            return None;
        }

        let plain = |part: RecordPart<'_>| {
            let framed = self.without_stale_header(part).framed().ok()?;
            let schema = self.find(framed.id)?.1;
            Some(
                framed.to_json(&schema, JsonForm::Plain(AbsentFields::Defaults)).ok()?.into_owned(),
            )
        };
        let filled = fill_unchanged_event(&plain(event)?, &plain(previous)?)?;

        // The event keeps its format, in which its columns read it.
        let wire = self.split(event).ok()?;
        let json = || Json::parse(std::str::from_utf8(&filled).ok()?).ok();
        let payload = match &*wire.schema {
            Schema::Avro(schema) => schema.write(&json()?).ok()?,
            Schema::Protobuf(schema) if wire.indexes == [0] => schema.write(&json()?).ok()?,
            Schema::Protobuf(_) => return None,
            Schema::Json(_) => filled.clone(),
        };
        Some([&event.data[..event.data.len() - wire.payload.len()], &payload[..]].concat())
    }

    /// The schemas that `parts` need and that have not been loaded. Ask again after loading them:
    /// only a header's schema shows whether the header is stale, and a prefix applies.
    pub(crate) fn missing<'d>(
        &self,
        parts: impl Iterator<Item = RecordPart<'d>>,
    ) -> BTreeSet<SchemaId> {
        // The first part with each schema shows whether that is a JSON Schema.
        let mut first = BTreeMap::new();
        for part in parts {
            if let Ok(framed) = self.without_stale_header(part).framed() {
                first.entry(framed.id).or_insert(part);
            }
        }

        let loaded = self.loaded.read();
        first.retain(|id, part| !loaded.contains_key(id) && !part.is_named_json());
        first.into_keys().collect()
    }

    /// The IDs that `table` needs to decode `records`, and that have not been loaded. Load them
    /// and ask again until none are left.
    pub fn missing_for<'r>(
        &self,
        table: &TableSpec,
        records: impl Iterator<Item = &'r Record>,
    ) -> BTreeSet<SchemaId> {
        let parts = records.flat_map(|record| {
            let key = RecordPart::key(record).filter(|_| table.has_registry_keys);
            key.into_iter().chain(RecordPart::value(record).filter(|_| table.has_registry_values))
        });
        let mut ids = self.missing(parts);
        let loaded = self.loaded.read();
        ids.extend(table.reader_schema.map(SchemaId::Id).filter(|id| !loaded.contains_key(id)));
        ids
    }

    /// The loaded schema with this ID.
    pub(crate) fn get(&self, id: i32) -> Option<Arc<Schema>> {
        self.find(SchemaId::Id(id)).map(|(_, schema)| schema)
    }

    fn find(&self, id: SchemaId) -> Option<Loaded> {
        self.loaded.read().get(&id).cloned().flatten()
    }

    async fn look_up(&self, id: SchemaId) -> Result<Loaded, SchemaFault> {
        let mut source = self.source.lock().await;
        let id = source.numeric_id(id).await?;
        Ok((id, source.schema(id.into()).await?))
    }

    /// Loads schemas. An unknown ID is not an error until a value with it is decoded.
    pub async fn load(&self, ids: BTreeSet<SchemaId>) -> Result<()> {
        for id in ids {
            let schema = match self.look_up(id).await {
                Ok(schema) => Some(schema),
                Err(SchemaFault::Value(reason)) if reason == not_known(id) => None,
                Err(fault) => return Err(lookup_error(fault)),
            };

            let mut loaded = self.loaded.write();
            if let Some((number, _)) = &schema {
                loaded.insert(SchemaId::Id(*number), schema.clone());
            }
            loaded.insert(id, schema);
        }
        Ok(())
    }

    /// Loads the latest schema of `subject`, and returns its ID.
    pub(crate) async fn latest(&self, subject: &str) -> Result<Option<i32>> {
        let id = self.source.lock().await.latest(subject).await.map_err(lookup_error)?;
        let id = id.and_then(|id| i32::try_from(id).ok());
        self.load(id.into_iter().map(SchemaId::Id).collect()).await?;
        Ok(id)
    }

    /// Whether `part` is to be decoded with a schema, rather than read as JSON.
    pub(crate) fn applies_to(&self, part: RecordPart<'_>) -> bool {
        let looks_like_json =
            || part.header.is_some() && part.data.trim_ascii_start().starts_with(b"{");
        match part.framed() {
            Ok(framed) => !looks_like_json() || self.find(framed.id).is_some(),
            Err(FramingError::MalformedHeader) => !looks_like_json(),
            Err(FramingError::NoSchemaId) => false,
        }
    }

    /// Drops a header that does not describe the data, if the data has a prefix.
    fn without_stale_header<'d>(&self, part: RecordPart<'d>) -> RecordPart<'d> {
        part.by_prefix().filter(|_| self.has_stale_header(part)).unwrap_or(part)
    }

    /// Whether the header of `part`, which starts like a prefix, is known not to describe it.
    fn has_stale_header(&self, part: RecordPart<'_>) -> bool {
        let Ok(framed) = part.framed() else { return true };
        if !self.loaded.read().contains_key(&framed.id) {
            return false;
        }

        // No JSON starts like a prefix.
        !self
            .split_framed(part)
            .is_ok_and(|wire| matches!(wire.decode(None, &|_| true), Ok(Some(_))))
    }

    /// Splits `part` into its loaded schema, the Protobuf message indexes and the payload.
    pub(crate) fn split<'d>(&self, part: RecordPart<'d>) -> Result<WireValue<'d>, String> {
        self.split_framed(self.without_stale_header(part))
    }

    fn split_framed<'d>(&self, part: RecordPart<'d>) -> Result<WireValue<'d>, String> {
        let framed = part.framed().map_err(|error| error.to_string())?;
        let (id, schema) = self.find(framed.id).ok_or_else(|| not_known(framed.id))?;
        let (indexes, payload) = match &*schema {
            Schema::Protobuf(_) => framed.protobuf_message().map_err(|error| error.to_string())?,
            _ => (Vec::new(), framed.payload),
        };
        Ok(WireValue { id, schema, indexes, payload })
    }
}

/// A value in the wire format.
pub(crate) struct WireValue<'d> {
    pub(crate) id: i32,
    pub(crate) schema: Arc<Schema>,
    pub(crate) indexes: Vec<usize>,
    pub(crate) payload: &'d [u8],
}

impl WireValue<'_> {
    /// The typed value, with the fields that the schema `reader` has under another name or by
    /// default. Top-level fields that are not `wanted` may be skipped. `None` for a JSON Schema,
    /// whose payload is parsed in place.
    pub(crate) fn decode<'v>(
        &'v self,
        reader: Option<&'v Schema>,
        wanted: FieldFilter<'_>,
    ) -> Result<Option<TypedValue<'v>>, String> {
        let mismatch =
            |error: SchemaError| format!("the value does not match schema {}: {error}", self.id);
        Ok(Some(match (&*self.schema, reader) {
            (Schema::Json(_), _) => return Ok(None),
            (Schema::Avro(writer), Some(Schema::Avro(reader))) => {
                let mut value = writer.decode(self.payload).map_err(mismatch)?;
                reader.promote(writer, &mut value, Promotion::TimesOfDay).map_err(mismatch)?;
                reader.resolve(writer, &mut value);
                value
            }
            (Schema::Avro(writer), _) => {
                writer.decode_fields(self.payload, wanted).map_err(mismatch)?
            }
            (Schema::Protobuf(writer), reader) => {
                let value = writer.decode_fields(&self.indexes, self.payload, wanted);
                let mut value = value.map_err(mismatch)?;
                if let Some(Schema::Protobuf(reader)) = reader
                    && let Ok(name) = writer.name_of(&self.indexes)
                {
                    reader.resolve(&name, self.payload, &mut value);
                }
                value
            }
        }))
    }

    /// The value as it was written.
    pub(crate) fn to_json(&self) -> Result<Vec<u8>, String> {
        Ok(self
            .decode(None, &|_| true)?
            .map_or_else(|| self.payload.to_vec(), |value| json_text(&value)))
    }
}

/// The version of the source's column types with which `record` was written. The first is 0.
pub(super) fn types_version(record: &Record) -> i64 {
    change_event::types_version(Header::last_value(&record.headers, SNAPSHOT_HEADER))
}

fn not_known(id: SchemaId) -> String {
    format!("schema {id} is not known")
}

fn lookup_error(fault: SchemaFault) -> SqlError {
    match fault {
        SchemaFault::Client(error) => error.into(),
        SchemaFault::Value(reason) => ErrorKind::Cluster.error(reason),
    }
}
