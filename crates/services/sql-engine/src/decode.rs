//! Decodes records into the rows of a table.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Int64Array, RecordBatch, RecordBatchOptions, StringBuilder, TimestampMicrosecondArray,
};
use datafusion::arrow::datatypes::SchemaRef;
use keld_client::Schemas;
use keld_record::{Header, Record};
use keld_schemas::change_event::wrapper_parts;
use keld_schemas::json::write_string;
use keld_schemas::unchanged_toast::is_unchanged_typed;
use keld_schemas::{Schema, TypedValue};

use crate::Result;
use crate::table::{Encodings, Metadata, RowSource, TableSpec};
use crate::types::{Column, UTC};

mod json_columns;
mod json_types;
mod object_shape;
mod registry;
mod type_search;

use crate::envelope::{self, JsonText};
pub use crate::envelope::{fill_unchanged, has_literal_placeholder, has_unchanged};
use json_columns::ColumnRules;
pub use json_columns::JsonColumns;
pub(crate) use json_types::JsonTypes;
pub(crate) use registry::RecordPart;
pub use registry::SchemaCache;
use registry::{WireValue, types_version};
use type_search::Misfit;
pub use type_search::{TypeSearch, Widening};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Builds batches with some columns of a table.
#[derive(Debug)]
pub struct RecordDecoder {
    table: Arc<TableSpec>,
    schemas: Arc<SchemaCache>,
    schema: SchemaRef,
    /// `None` if no field of the value is selected.
    fields: Option<JsonColumns>,
    json_types: JsonTypes,
    /// The version of the source's column types from which records have other encodings.
    newer: Option<(i64, Encodings)>,
    /// Whether `fields` has those encodings instead of the table's.
    is_newer: bool,
    /// Whether a selected column had Debezium's placeholder for an unchanged value.
    pub has_unchanged: bool,
    /// One entry per selected column: `None` for a field of the value.
    outputs: Vec<Option<MetadataBuilder>>,
    rows: usize,
}

#[derive(Debug)]
enum MetadataBuilder {
    Numbers(Metadata, Vec<i64>),
    Texts(Metadata, StringBuilder),
}

impl RecordDecoder {
    /// Creates a decoder for the columns at the indexes `projection` of the table's schema.
    pub fn new(
        table: &Arc<TableSpec>,
        projection: &[usize],
        schemas: &Arc<SchemaCache>,
    ) -> Result<Self> {
        Self::with_widening(table, projection, schemas, Widening::default())
    }

    /// Like [`new`](Self::new). If `widening` adds fields, a record with an unknown one fails.
    pub(crate) fn with_widening(
        table: &Arc<TableSpec>,
        projection: &[usize],
        schemas: &Arc<SchemaCache>,
        widening: Widening,
    ) -> Result<Self> {
        let selected: Vec<Column> =
            projection.iter().filter_map(|index| table.columns.get(*index)).cloned().collect();
        let output = |index: &usize| {
            Some(match *Metadata::ALL.get(index.checked_sub(table.columns.len())?)? {
                it @ (Metadata::Partition | Metadata::Offset | Metadata::Time) => {
                    MetadataBuilder::Numbers(it, Vec::new())
                }
                it => MetadataBuilder::Texts(it, StringBuilder::new()),
            })
        };
        let rules = ColumnRules {
            reports_fields: widening.adds_fields && !table.is_declared,
            may_round: !table.may_widen(),
            may_widen: table.may_widen(),
            converts_texts: table.has_record_types,
        };
        let has_all = selected.len() == table.columns.len();
        let mut fields = JsonColumns::with_rules(&selected, rules, rules.reports_fields && has_all);
        fields.set_encodings(&table.encodings, "");

        Ok(Self {
            table: Arc::clone(table),
            schemas: Arc::clone(schemas),
            schema: Arc::new(table.schema().project(projection)?),
            fields: (!selected.is_empty()).then_some(fields),
            json_types: JsonTypes::default(),
            newer: schemas.newer_encodings(table),
            is_newer: false,
            has_unchanged: false,
            outputs: projection.iter().map(output).collect(),
            rows: 0,
        })
    }

    /// Appends the row of a record, whose schemas must be loaded. Returns `false` if the record
    /// deletes its key from a table of latest values. After an error the columns are unchanged.
    pub fn push(&mut self, partition: i32, record: &Record) -> Result<bool, String> {
        let is_keyed = self.table.rows != RowSource::Records;
        let needs_value = self.fields.is_some()
            || self.table.is_debezium
            || (is_keyed && self.table.has_connect_envelope);
        self.follow_types_version(record);
        let has_row = match RecordPart::value(record) {
            Some(value) if needs_value => self.push_value(value, &record.headers)?,
            value => value.is_some(),
        };
        if !has_row {
            if is_keyed {
                return Ok(false);
            }
            self.fields.iter_mut().for_each(JsonColumns::push_nulls);
        }

        let mut outputs = std::mem::take(&mut self.outputs);
        for output in outputs.iter_mut().flatten() {
            match output {
                MetadataBuilder::Numbers(Metadata::Partition, values) => {
                    values.push(partition.into())
                }
                MetadataBuilder::Numbers(Metadata::Offset, values) => {
                    values.push(record.offset.get())
                }
                MetadataBuilder::Numbers(_, values) => values.push(record.timestamp),
                MetadataBuilder::Texts(Metadata::Key, texts) => {
                    texts.append_option(self.key(record))
                }
                MetadataBuilder::Texts(Metadata::Value, texts) => {
                    // Shows the raw bytes of a value that cannot be decoded, to help find the cause.
                    let value = RecordPart::value(record);
                    let value = value.map(|it| self.json(it).unwrap_or(Cow::Borrowed(it.data)));
                    texts.append_option(value.as_deref().map(text));
                }
                MetadataBuilder::Texts(_, texts) => texts.append_value(headers(&record.headers)),
            }
        }
        self.outputs = outputs;
        self.rows += 1;
        Ok(true)
    }

    /// The value of the `_key` column.
    pub fn key<'r>(&self, record: &'r Record) -> Option<Cow<'r, str>> {
        let part = RecordPart::key(record)?;
        let key = part.data;
        let wire = self.table.has_registry_keys.then(|| self.schemas.split(part).ok()).flatten();
        Some(match wire.and_then(|wire| wire.to_json().ok()) {
            Some(json) => serde_json::from_slice::<String>(&json)
                .unwrap_or_else(|_| text(&json).into_owned())
                .into(),
            None if self.table.has_connect_envelope => {
                text(envelope::connect_payload(key).unwrap_or(key))
            }
            None => text(key),
        })
    }

    /// The number of rows since the last [`finish`](Self::finish).
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the rows as a batch, and starts a new one.
    pub fn finish(&mut self) -> Result<RecordBatch> {
        let fields = self.fields.as_mut().map(JsonColumns::finish).transpose()?;
        let mut fields = fields.unwrap_or_default().into_iter();
        let array = |output: &mut Option<MetadataBuilder>| -> Option<ArrayRef> {
            Some(match output {
                None => fields.next()?,
                Some(MetadataBuilder::Texts(_, texts)) => Arc::new(texts.finish()),
                Some(MetadataBuilder::Numbers(Metadata::Time, values)) => {
                    // Kafka writes -1 for a record without a timestamp.
                    let micros =
                        values.drain(..).map(|ms| ms.checked_mul(1000).filter(|_| ms >= 0));
                    Arc::new(micros.collect::<TimestampMicrosecondArray>().with_timezone(UTC))
                }
                Some(MetadataBuilder::Numbers(_, values)) => {
                    Arc::new(Int64Array::from(std::mem::take(values)))
                }
            })
        };
        let arrays = self.outputs.iter_mut().filter_map(array).collect();
        let options =
            RecordBatchOptions::new().with_row_count(Some(std::mem::take(&mut self.rows)));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?)
    }

    /// The value for which the last push has failed, if a wider type would hold it.
    pub(crate) fn take_misfit(&mut self) -> Option<Misfit> {
        self.fields.as_mut()?.misfit.take()
    }

    /// Gives the columns the encodings with which the source wrote `record`.
    fn follow_types_version(&mut self, record: &Record) {
        if let (Some((version, newer)), Some(fields)) = (&self.newer, &mut self.fields)
            && self.is_newer != (types_version(record) >= *version)
        {
            self.is_newer = !self.is_newer;
            fields.set_encodings(if self.is_newer { newer } else { &self.table.encodings }, "");
        }
    }

    /// Appends the fields of a value. Returns `false`, and appends nothing, if it has no row.
    fn push_value(&mut self, value: RecordPart<'_>, headers: &[Header]) -> Result<bool, String> {
        let Some(wire) = self.wire_value(value)? else {
            return self.push_json(without_byte_order_mark(value.data), headers);
        };

        let is_binary = !matches!(*wire.schema, Schema::Json(_));
        let reader = self.table.reader_schema.filter(|id| is_binary && *id != wire.id);
        let reader =
            reader.map(|id| self.schemas.get(id).ok_or_else(|| Schemas::not_known(id.into())));
        let reader = reader.transpose()?;
        let is_wrapped = self.table.is_debezium || self.table.has_connect_envelope;
        let wanted =
            |name: &str| is_wrapped || self.fields.as_ref().is_some_and(|it| it.wants(name));
        let Some(typed) = wire.decode(reader.as_deref(), &wanted)? else {
            return self.push_json(wire.payload, &[]);
        };

        self.push_typed(&typed)
    }

    fn push_typed(&mut self, value: &TypedValue<'_>) -> Result<bool, String> {
        let parts = self.table.has_connect_envelope.then(|| wrapper_parts(value));
        let value = parts.flatten().map_or(value, |(_, payload)| payload);
        let mut row = Some(value).filter(|it| !matches!(it, TypedValue::Null));
        if let Some(event) = row.filter(|_| self.table.is_debezium) {
            row = envelope::debezium_row(event)?;
        }

        if let (Some(fields), Some(row)) = (&mut self.fields, row) {
            fields.push_typed(row)?;
            self.has_unchanged |= self.table.is_debezium
                && row
                    .entries()
                    .into_iter()
                    .flatten()
                    .any(|(name, it)| is_unchanged_typed(it) && self.is_selected(name));
        }
        Ok(row.is_some())
    }

    fn push_json(&mut self, value: &[u8], headers: &[Header]) -> Result<bool, String> {
        let parts = self.table.has_connect_envelope.then(|| envelope::connect_parts(value));
        let (schema, payload) = parts.flatten().unzip();
        let mut row = Some(payload.unwrap_or(value)).filter(|json| *json != b"null");
        if let Some(event) = row.filter(|_| self.table.is_debezium) {
            row = envelope::debezium_row(JsonText(event))?.map(|row| row.0);
        }

        if let (Some(fields), Some(row)) = (&mut self.fields, row) {
            if headers.is_empty() && schema.is_none() {
                fields.push(row)?;
            } else {
                fields.push_with_types(
                    row,
                    self.json_types.of_row(&self.table, value, headers, schema),
                )?;
            }
            self.has_unchanged |=
                self.table.is_debezium && has_unchanged(row, |name| self.is_selected(name));
        }
        Ok(row.is_some())
    }

    fn is_selected(&self, name: &str) -> bool {
        self.schema.column_with_name(name).is_some()
    }

    /// A value with its schema, or `None` if it is to be read as JSON.
    fn wire_value<'v>(&self, value: RecordPart<'v>) -> Result<Option<WireValue<'v>>, String> {
        let has_schema = self.table.has_registry_values && self.schemas.applies_to(value);
        has_schema.then(|| self.schemas.split(value)).transpose()
    }

    /// Converts a value to JSON, as it was written.
    fn json<'v>(&self, value: RecordPart<'v>) -> Result<Cow<'v, [u8]>, String> {
        match self.wire_value(value)? {
            Some(wire) => wire.to_json().map(Cow::Owned),
            None => Ok(Cow::Borrowed(without_byte_order_mark(value.data))),
        }
    }
}

pub(crate) fn without_byte_order_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix(BYTE_ORDER_MARK).unwrap_or(json)
}

/// Bytes as text. Binary data becomes `base64:` and its encoding, so that different keys stay
/// different. PostgreSQL clients cannot handle NUL, so text with it counts as binary.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) => Cow::Borrowed(text),
        _ => Cow::Owned(format!("base64:{}", keld_types::base64::encode(bytes))),
    }
}

/// Headers as a JSON object, in which a repeated header is a repeated key.
fn headers(headers: &[Header]) -> String {
    let mut json = String::from("{");
    for (index, header) in headers.iter().enumerate() {
        json.push_str(if index == 0 { "" } else { "," });
        write_string(&header.key_text(), &mut json);
        json.push(':');
        match &header.value {
            Some(value) => write_string(&text(value), &mut json),
            None => json.push_str("null"),
        }
    }
    json + "}"
}
