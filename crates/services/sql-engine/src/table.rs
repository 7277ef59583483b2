//! A topic as a table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use keld_schemas::TypeTree;
use serde::{Deserialize, Serialize};

use crate::SourceKinds;
use crate::corrections::Corrections;
use crate::envelope;
use crate::types::{Column, ColumnType, FieldEncoding};

/// The tables of a statement, by the name that it uses for each.
pub type Tables = BTreeMap<String, Arc<TableSpec>>;

/// The encodings of a table's fields, by their path.
pub type Encodings = BTreeMap<String, FieldEncoding>;

/// Describes how a topic's records become rows. A view stores the specs of its inputs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableSpec {
    /// The name of the table, which is the topic's unless a declaration gives another.
    pub name: String,
    /// The topic.
    pub topic: String,
    /// The fields of the record values.
    pub columns: Vec<Column>,
    /// The records that are rows.
    pub rows: RowSource,
    /// Set if the table has the records of a stream that corrects its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrections: Option<Corrections>,
    /// Whether the columns come from a statement, so that other fields are left out on purpose.
    pub is_declared: bool,
    /// Whether keys may be in the Schema Registry's wire format.
    pub has_registry_keys: bool,
    /// Whether values may be in the Schema Registry's wire format.
    pub has_registry_values: bool,
    /// Whether keys and values may have the envelope of Kafka Connect's JSON converter.
    pub has_connect_envelope: bool,
    /// Whether values are Debezium change events, of which the columns describe `after`.
    pub is_debezium: bool,
    /// Whether sampled JSON records declared their types, as the header `__keld.types` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_record_types: bool,
    /// The ID of the newest schema of the values. Avro and Protobuf records are read with its
    /// defaults and renamed fields.
    #[serde(default)]
    pub reader_schema: Option<i32>,
    /// The fields whose JSON does not show its unit or its scale.
    #[serde(default)]
    pub encodings: Encodings,
    /// The ID of the source's newest repeated snapshot, which the columns describe, or 0.
    #[serde(default)]
    pub snapshot: i64,
    /// The columns that Keld's source had stored, with their types if SQL has them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_columns: BTreeMap<String, Option<ColumnType>>,
    /// The columns whose source type SQL lacks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_kinds: SourceKinds,
    /// Whether the statement has `postgres_types`, and so follows [`Column::is_local`].
    #[serde(skip)]
    pub reads_local_times: bool,
    /// Whether the topic had no value that could show its format.
    #[serde(default)]
    pub is_unsampled: bool,
    /// Added to the offsets in row IDs, so that they stay unique after a rename has renumbered them.
    #[serde(default)]
    pub offset_shift: i64,
    /// The topic's name before its first rename. A source pipe keeps writing to that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed_from: Option<String>,
    /// The text columns in which the sample had only numbers.
    #[serde(skip)]
    pub numeral_columns: Vec<String>,
    /// The paths of the fields that are text because they have both numbers and other values.
    #[serde(skip)]
    pub mixed_fields: BTreeSet<String>,
    /// Whether a stream writes the topic, so that the columns widen with the stream's.
    #[serde(skip)]
    pub is_stream_output: bool,
}

/// The records of a topic that are the rows of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RowSource {
    /// Every record.
    #[default]
    Records,
    /// The newest record of each key, unless it deletes the key.
    Latest,
    /// Like `Latest`, for the topic of a materialized view. The table has no metadata columns.
    View,
}

/// A column that every topic has. These follow the fields, and `*` leaves them out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metadata {
    /// `_partition`.
    Partition,
    /// `_offset`.
    Offset,
    /// `_time`: the record's timestamp.
    Time,
    /// `_key`, as text.
    Key,
    /// `_value`, as text.
    Value,
    /// `_headers`, as a JSON object.
    Headers,
}

impl Metadata {
    /// The metadata columns in the order of the schema.
    pub const ALL: [Self; 6] =
        [Self::Partition, Self::Offset, Self::Time, Self::Key, Self::Value, Self::Headers];

    /// The column name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Partition => "_partition",
            Self::Offset => "_offset",
            Self::Time => "_time",
            Self::Key => "_key",
            Self::Value => "_value",
            Self::Headers => "_headers",
        }
    }

    /// The metadata column called `name`.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|column| column.name() == name)
    }

    fn column(self) -> Column {
        let column_type = match self {
            Self::Partition | Self::Offset => ColumnType::BigInt,
            Self::Time => ColumnType::Timestamp,
            Self::Key | Self::Value | Self::Headers => ColumnType::Text,
        };
        Column::new(self.name(), column_type)
    }
}

impl TableSpec {
    /// All columns under their SQL names. A field with the name of a metadata column, or with an
    /// empty name, gets an underscore appended.
    pub fn sql_columns(&self) -> Vec<Column> {
        let mut columns = self.columns.clone();
        if self.rows != RowSource::View {
            for column in &mut columns {
                if Metadata::named(&column.name).is_some() || column.name.is_empty() {
                    column.name.push('_');
                    while self.columns.iter().any(|other| other.name == column.name) {
                        column.name.push('_');
                    }
                }
            }
            columns.extend(Metadata::ALL.map(Metadata::column));
        }
        columns
    }

    /// The Arrow schema of [`sql_columns`](Self::sql_columns).
    pub fn schema(&self) -> SchemaRef {
        Arc::new(Schema::new(self.sql_columns().iter().map(Column::field).collect::<Vec<Field>>()))
    }

    /// The part of a value's `types` that the columns describe.
    pub(crate) fn row_types<'t>(&self, types: &'t TypeTree) -> &'t TypeTree {
        if self.is_debezium { types.field("after") } else { types }
    }

    /// Whether a record can widen the columns. Only `CREATE TABLE` fixes them.
    pub fn may_widen(&self) -> bool {
        !self.is_declared || self.rows == RowSource::View || self.is_stream_output
    }

    /// Widens the columns so that they also hold the values of `others`.
    pub(crate) fn widen(&mut self, others: Vec<Column>) {
        crate::types::widen_fields(&mut self.columns, others);
    }

    /// Keeps the types that `earlier`, a description of the same records, had widened.
    pub fn keep_types(&mut self, earlier: &Self) {
        crate::types::keep_types(&mut self.columns, &earlier.columns);
    }

    /// Whether `*` leaves out metadata columns. It keeps them if the table has nothing else.
    pub(crate) fn hides_metadata(&self) -> bool {
        self.rows != RowSource::View && !self.columns.is_empty()
    }

    /// Whether the rows are change events themselves, and not the rows in them.
    pub fn has_change_events(&self) -> bool {
        self.rows == RowSource::Records && envelope::debezium_columns(&self.columns).is_some()
    }

    /// Whether a repeated snapshot of the source removes the rows that it lacks.
    pub fn follows_snapshots(&self) -> bool {
        self.rows == RowSource::Latest && (self.is_debezium || !self.is_declared)
    }

    /// Whether the values are JSON without a schema or an envelope, and no statement has chosen
    /// among their fields.
    pub fn is_plain_json(&self) -> bool {
        !self.is_declared && !self.has_connect_envelope && self.reader_schema.is_none()
    }
}
