//! Decides which column stores each field of a record, and how the schema must evolve for it.
//!
//! | column | content |
//! |---|---|
//! | `_topic_partition`, `_offset`, `_time` | the record's partition, offset and timestamp |
//! | `_key` | the key as text, or `base64:` and its encoding if it is not UTF-8 |
//! | `_headers` | the headers, in append mode |
//! | `_lsn` | the position of the change in PostgreSQL's WAL, in upsert mode |
//! | `value` | a value that is not a JSON object |
//! | `_other` | fields that have no column, as JSON, so that nothing is lost |

mod lost_columns;
mod outdated_columns;
mod units;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keld_schemas::{Leaf, Node, Origin, TypeTree};
use ring::digest::{SHA256, digest};
use serde_json::Value;

pub use self::lost_columns::LostColumns;
pub use self::outdated_columns::MigratedSource;
pub use self::units::ColumnUnits;
use self::units::UNITS;
use crate::change_event::{Fields, Operation};
use crate::column_types::TypeRules;
use crate::datum::{Datum, any_primitive, has_nanoseconds, is_encoded};
use crate::error::{RecordError, TableError};
use crate::iceberg_schema::{ColumnType, Field, Schema, is_free};
use crate::packed_values::PackedValues;
use crate::partition::{PartitionSpec, TimeTransform};
use crate::row_stages::{Fitted, PendingRow, Record, Row, VALUE, ValueFormat};
use crate::schema_evolution::{self, COLUMNS_MAX, Inference, WideningCost, fits};
pub(crate) use crate::table::OFFSET;
use crate::table::{MODE, Table, TableChange};

pub(crate) const PARTITION: &str = "_topic_partition";
pub(crate) const TIME: &str = "_time";
pub(crate) const KEY: &str = "_key";
pub(crate) const OTHER: &str = "_other";
pub(crate) const HEADERS: &str = "_headers";
pub(crate) const LSN: &str = "_lsn";

/// The name that earlier releases gave the column [`PARTITION`]. Iceberg reserves it.
const LEGACY_PARTITION: &str = "_partition";

/// The names of Iceberg's metadata columns. Spark refuses `SELECT *` on a table that uses one.
const RESERVED: [&str; 10] = [
    LEGACY_PARTITION,
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_row_id",
    "_last_updated_sequence_number",
    "_change_type",
    "_change_ordinal",
    "_commit_snapshot_id",
];

/// The columns that every table has.
const METADATA_COLUMNS: [(&str, ColumnType); 5] = [
    (PARTITION, ColumnType::Long),
    (OFFSET, ColumnType::Long),
    (TIME, ColumnType::Timestamptz),
    (KEY, ColumnType::String),
    (OTHER, ColumnType::String),
];

/// The maximum number of passes over a batch's rows to infer column types. Each pass can widen a
/// type by one step, and a type can be widened at most five times.
const PASSES_MAX: usize = 6;

/// A row keeps its converted values if they take at most this many bytes per field, or a third of its
/// memory. Long strings are parsed quickly, and a copy of them would halve the data files.
const PACKED_FIELD_BYTES_MAX: usize = 32;

/// How records change a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mode {
    /// Each record adds a row.
    #[default]
    Append,
    /// Each record replaces or deletes the row of its key.
    Upsert,
}

impl Mode {
    fn name(self) -> &'static str {
        if self == Self::Append { "append" } else { "upsert" }
    }

    /// The properties of a new table.
    fn properties(self) -> BTreeMap<String, String> {
        // Without the codec, Spark writes gzip.
        let properties = [(MODE, self.name()), ("write.parquet.compression-codec", "zstd")];
        properties.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The body of the request that creates a table in a REST catalog, with one more `property`.
    pub fn create_request(
        self,
        name: &str,
        location: Option<&str>,
        property: (String, String),
    ) -> Vec<u8> {
        let fields = METADATA_COLUMNS.map(|(name, kind)| Field::new(name, kind)).into();
        let mut schema = Schema { fields, last_id: 0 };
        schema_evolution::assign_ids(&mut schema);
        let mut properties = self.properties();
        properties.extend([property]);
        Table::create_request(name, location, &schema, properties)
    }
}

/// The settings of a `table` sink that decide the columns, mode and partitioning of its Iceberg
/// tables.
#[derive(Clone, Debug, Default)]
pub struct ColumnRules {
    /// How records change the table.
    pub mode: Mode,
    /// The configured types of new columns, by name.
    pub declared: BTreeMap<String, TypeTree>,
    /// The setting `logical.types`.
    pub uses_logical_types: bool,
    /// The setting `sink.source.times`.
    pub has_source_times: bool,
    /// Whether objects and arrays become struct and list columns instead of JSON text.
    pub is_nested: bool,
    /// Whether a value that does not fit its column is stored in the column `_other`. If false, its
    /// record is rejected.
    pub keeps_mismatches: bool,
    /// The size limit, in bytes, up to which an Iceberg table's data files may be rewritten in
    /// order to widen a column's type.
    pub rewrite_bytes_max: i64,
    /// The transform and the column by which to partition. `None` keeps the table's spec.
    pub partitioning: Option<(TimeTransform, String)>,
    /// Whether the files belong to no table, so that a wider column needs no rewrite.
    pub is_standalone: bool,
}

/// Maps records to the columns of one version of an Iceberg table, according to the pipe's column
/// rules.
#[derive(Clone, Debug)]
pub struct Layout {
    rules: Arc<ColumnRules>,
    table: Arc<Table>,
    /// Whether an earlier Keld release created the Iceberg table.
    is_legacy: bool,
    may_rewrite: bool,
    partition_column: &'static str,
    /// The IDs of the Iceberg fields that the table's partition specs refer to.
    partition_sources: BTreeSet<i32>,
    /// The IDs of the identifier fields, and of the fields in the table's sort orders.
    key_fields: BTreeSet<i32>,
    /// A hash of the table's columns.
    version: [u8; 16],
    units: ColumnUnits,
    lost: LostColumns,
    /// The index of each of the table's columns, by name.
    positions: BTreeMap<String, usize>,
    /// The last admitted row, whose memory the next one reuses.
    spare: Value,
}

/// The reason why a column cannot be widened for a value.
#[derive(Clone, Copy)]
enum Unfit {
    /// The column keeps its type. Holds advice for the user.
    Value(&'static str),
    /// The table is larger than `sink.rewrite.bytes`.
    LargeTable,
}

/// The evolved Iceberg schema that can store a batch of rows, and whether existing data files stay
/// valid under it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Evolution {
    /// The new schema only adds columns or widens them compatibly, so existing data files stay
    /// valid.
    Extended(Schema),
    /// A column was replaced by one with a new field ID, so all data files must be rewritten before
    /// this schema can be used.
    Replaced(Schema),
}

/// The name of the column that stores the record's partition.
pub(crate) fn partition_column(schema: &Schema) -> &'static str {
    if schema.has_column(LEGACY_PARTITION) { LEGACY_PARTITION } else { PARTITION }
}

pub(crate) fn headers_type() -> ColumnType {
    let pair = vec![Field::new("key", ColumnType::String), Field::new("value", ColumnType::Binary)];
    ColumnType::list(ColumnType::Struct(pair))
}

/// The column type in a setting `sink.column.NAME`.
fn configured_type(setting: &TypeTree) -> ColumnType {
    TypeRules::default().column_type(setting)
}

fn positions_of(columns: &[Field]) -> BTreeMap<String, usize> {
    columns.iter().map(|column| column.name.clone()).zip(0..).collect()
}

fn is_time(kind: &ColumnType) -> bool {
    matches!(kind, ColumnType::Date | ColumnType::Timestamp | ColumnType::Timestamptz)
}

fn has_time(kind: &ColumnType) -> bool {
    is_time(kind) || kind.children().iter().any(|child| has_time(&child.kind))
}

impl Schema {
    /// The schema with a top-level column renamed.
    pub fn with_renamed(&self, from: &str, to: &str) -> Result<Self, TableError> {
        let refuse = |reason: String| Err(TableError::Unsupported(reason));
        let is_own = |name: &str| {
            METADATA_COLUMNS.iter().any(|(own, _)| *own == name) || [HEADERS, LSN].contains(&name)
        };
        let mut renamed = self.clone();
        let Some(index) = self.position(from) else {
            return refuse(format!("the table has no column `{from}`"));
        };
        let mut field = renamed.fields.remove(index);
        if from == LEGACY_PARTITION && to != PARTITION {
            return refuse(format!("the pipe fills `{from}` only under the name `{PARTITION}`"));
        }
        if from != LEGACY_PARTITION && (is_own(from) || is_own(to)) {
            return refuse("the pipe finds its own columns by name: choose others".to_owned());
        }
        if !is_free(&renamed.fields, to) || RESERVED.iter().any(|it| it.eq_ignore_ascii_case(to)) {
            return refuse(format!("the name `{to}` is empty, in use or reserved by Iceberg"));
        }
        to.clone_into(&mut field.name);
        renamed.fields.insert(index, field);
        Ok(renamed)
    }

    /// Returns this schema, an evolution of `old`, with `string` in place of each changed type that
    /// requires data files to be rewritten.
    pub fn with_text_fallback(mut self, old: &Self) -> Self {
        for (old, new) in old.fields.iter().zip(&mut self.fields) {
            schema_evolution::fall_back_to_text(&old.kind, &mut new.kind);
        }
        self
    }
}

impl Layout {
    /// Applies the pipe's column `rules` to a version of its table. Fails if the table was written
    /// with another `sink.mode` (append or upsert).
    pub fn new(rules: &Arc<ColumnRules>, table: &Arc<Table>) -> Result<Self, TableError> {
        let mode = table.property(MODE);
        let stored =
            mode.unwrap_or(if table.has_snapshot() { "append" } else { rules.mode.name() });
        if stored != rules.mode.name() {
            return Err(TableError::Unsupported(format!(
                "{} was written with sink.mode={stored}: use that mode, or write to a new table",
                table.location()
            )));
        }
        let is_legacy = mode.is_none() && !rules.is_standalone && table.schema().has_column(OTHER);
        let hash = digest(&SHA256, format!("{is_legacy} {:?}", table.schema().fields).as_bytes());
        Ok(Self {
            is_legacy,
            may_rewrite: table.bytes().is_none_or(|bytes| bytes <= rules.rewrite_bytes_max),
            partition_column: partition_column(table.schema()),
            partition_sources: table.partition_source_ids(),
            key_fields: table.key_field_ids(),
            version: hash.as_ref().first_chunk().copied().unwrap_or_default(),
            units: ColumnUnits::of(table),
            lost: LostColumns::new(),
            positions: positions_of(&table.schema().fields),
            spare: Value::Null,
            rules: Arc::clone(rules),
            table: Arc::clone(table),
        })
    }

    /// Returns the columns for which the pipe's settings declare a type that is ignored, because
    /// the column already exists with another type.
    pub fn ignored_declarations(&self) -> impl Iterator<Item = &str> {
        let is_ignored = |(name, setting): &(&String, &TypeTree)| {
            let column = self.table.schema().find(name);
            column.is_some_and(|it| it.kind.to_string() != configured_type(setting).to_string())
        };
        self.rules.declared.iter().filter(is_ignored).map(|(name, _)| name.as_str())
    }

    /// Whether the table must stop at a record with this error, because it would be wrong without
    /// the record. The other records go to the dead-letter topic.
    pub fn must_stop(&self, error: &RecordError) -> bool {
        match error {
            RecordError::NotAChange(_) => false,
            RecordError::UnknownRow | RecordError::Unit { .. } | RecordError::RewriteLimit(_) => {
                true
            }
            RecordError::Mismatch { .. }
            | RecordError::RequiredMismatch { .. }
            | RecordError::Required(_) => self.rules.mode == Mode::Upsert,
        }
    }

    /// Whether the table had `column` before the sink added its own.
    fn is_foreign(&self, column: &Field) -> bool {
        let own = self.table.schema().find(OFFSET);
        column.id != 0 && own.is_none_or(|own| column.id < own.id)
    }

    /// Whether the user has chosen the type of `column`.
    fn is_declared(&self, column: &Field) -> bool {
        self.is_foreign(column) || self.declared_type(&column.name).is_some()
    }

    pub(crate) fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Whether `name` is a metadata column, such as `_offset`, that the pipe fills itself instead
    /// of from the record's fields.
    pub(crate) fn is_own(&self, name: &str) -> bool {
        let optional = if self.rules.mode == Mode::Append { HEADERS } else { LSN };
        name.starts_with('_')
            && [self.partition_column, OFFSET, TIME, KEY, OTHER]
                .into_iter()
                .chain((!self.is_legacy).then_some(optional))
                .any(|own| own.eq_ignore_ascii_case(name))
    }

    pub(crate) fn value_format(&self) -> ValueFormat {
        let committed = self.column(VALUE).map(|field| field.kind.clone());
        let kind = committed.or_else(|| self.declared_type(VALUE));
        ValueFormat {
            decodes_decimals: !self.is_legacy,
            is_binary: kind == Some(ColumnType::Binary),
        }
    }

    /// The rules for the types of `row`.
    pub(crate) fn type_rules(&self, row: &Fields) -> TypeRules {
        TypeRules {
            uses_logical_types: self.rules.uses_logical_types,
            has_source_times: self.rules.has_source_times,
            is_captured: row.is_captured,
        }
    }

    /// The field `name` of `row`, whose JSON is `value`. The record's schema takes precedence over the
    /// pipe's settings, unless only the settings specify an encoding. For example, the settings can
    /// supply the time unit for a plain `long` in the schema.
    fn stated_node<'a>(&'a self, row: &'a Fields, name: &str, value: &'a Value) -> Node<'a> {
        let own = row.types.field(name);
        let is_described = || {
            let is_declared = own.declaration().is_some_and(|it| it.origin != Origin::Captured);
            is_declared || !own.is_uniform()
        };
        let types = match self.rules.declared.get(name) {
            Some(setting) if !is_encoded(own) && (is_encoded(setting) || !is_described()) => {
                setting
            }
            Some(setting)
                if is_encoded(setting) && matches!(own.leaf(), Some(Leaf::AssignedCount(_))) =>
            {
                setting
            }
            _ => own,
        };
        Node { value, types }
    }

    /// Like [`Self::stated_node`], but a whole number without a unit has that of its column.
    pub(crate) fn node<'a>(&'a self, row: &'a Fields, name: &str, value: &'a Value) -> Node<'a> {
        self.with_column_unit(name, self.stated_node(row, name, value))
    }

    fn with_column_unit<'a>(&self, name: &str, node: Node<'a>) -> Node<'a> {
        match self.types_of_count(name) {
            Some(types) if node.value.is_i64() && !is_encoded(node.types) => Node { types, ..node },
            _ => node,
        }
    }

    /// The type that the pipe's settings give a new column.
    pub(crate) fn declared_type(&self, name: &str) -> Option<ColumnType> {
        self.declared_type_for(name, &TypeTree::Unknown, TypeRules::default())
    }

    /// Like [`Self::declared_type`]. A partition column takes the kind of time that `types` have.
    fn declared_type_for(
        &self,
        name: &str,
        types: &TypeTree,
        rules: TypeRules,
    ) -> Option<ColumnType> {
        let of_partitioning = || {
            self.rules.partitioning.as_ref().filter(|(_, column)| column == name)?;
            Some(Some(rules.column_type(types)).filter(is_time).unwrap_or(ColumnType::Timestamptz))
        };
        self.rules.declared.get(name).map(configured_type).or_else(of_partitioning)
    }

    /// Accepts a record if the table can store it exactly. It notes the [units](Self::units) that
    /// the record gives to columns.
    pub fn admit(&mut self, record: Record) -> Result<Row, RecordError> {
        let spare = self.spare.take();
        let columns = &self.table.schema().fields;
        let is_lenient = self.is_legacy || self.rules.keeps_mismatches;
        let (mut row, fields) = match self.rules.mode {
            Mode::Upsert => Row::of_change(record, spare)?,
            Mode::Append => {
                let row = Row { record, change: None, fitted: None };
                let fields = row.fields(self.value_format(), spare);
                (row, fields)
            }
        };
        let operation = row.change.as_ref().map(|change| change.operation);
        if matches!(operation, Some(Operation::Delete | Operation::Truncate)) {
            return Ok(row);
        }

        let fields = self.with_current_names(fields);
        if let Some(change) = row.change.as_mut().filter(|_| !self.lost.is_empty()) {
            let unchanged = std::mem::take(&mut change.unchanged).into_iter();
            change.unchanged = unchanged.filter_map(|name| self.current_name(name)).collect();
        }

        // Only Keld's sources repeat a snapshot. Another producer's bad value must not retype a key.
        let may_retype_keys = row.change.as_ref().is_some_and(|change| change.snapshot.id > 0);
        let rules = self.type_rules(&fields);
        let mut exact_fields = 0;
        let mut needs_other = false;
        let mut units = None;
        // The fields mostly have the order of their columns, and then no name is hashed.
        let mut in_order = fields.values.iter().peekable();
        let mut check = |column: &Field| {
            if self.is_own(&column.name) {
                return Ok(Datum::Null);
            }
            let mut is_partial = false;
            let next = in_order.next_if(|(name, _)| **name == column.name);
            let present = next.map(|(_, value)| value).or_else(|| fields.values.get(&column.name));
            let node = self.stated_node(&fields, &column.name, present.unwrap_or(&Value::Null));
            self.check_units(&mut units, column, node, rules)?;
            let node = self.with_column_unit(&column.name, node);
            let is_inherited = || row.change.iter().any(|it| it.unchanged.contains(&column.name));
            let outcome = match self.datum(node, column, rules, &mut is_partial) {
                Some(Datum::Null) if column.is_required && !is_inherited() => {
                    return Err(RecordError::Required(column.name.clone()));
                }
                Some(datum) => {
                    exact_fields += usize::from(present.is_some() && !is_partial && column.id != 0);
                    needs_other |= any_primitive(node, &column.kind, has_nanoseconds);
                    Ok(datum)
                }
                None => self.widen(column, node, rules, may_retype_keys).map(|_| Datum::Null),
            };
            match outcome {
                Ok(datum) => Ok(datum),
                Err(_) if is_lenient && !column.is_required => Ok(Datum::Null),
                Err(Unfit::Value(advice)) => Err(self.mismatch(column, advice)),
                Err(Unfit::LargeTable) => Err(RecordError::RewriteLimit(column.name.clone())),
            }
        };
        let mut values = Vec::with_capacity(columns.len());
        for column in columns {
            values.push(check(column)?);
        }
        let configured = self.rules.declared.keys();
        for name in configured.chain(self.rules.partitioning.iter().map(|(_, column)| column)) {
            if self.column(name).is_none()
                && let Some(kind) = self.declared_type_for(name, fields.types.field(name), rules)
            {
                check(&Field::new(name, kind))?;
            }
        }
        if exact_fields < fields.values.len() {
            let has_leaves = fields.types.has_leaves();
            for (name, value) in &fields.values {
                if self.column(name).is_none() && self.declared_type(name).is_none() {
                    let node = self.stated_node(&fields, name, value);
                    let kind = rules.column_type(node.types);
                    // A null without a type gets no column, and is not stored.
                    exact_fields += usize::from(value.is_null() && kind == ColumnType::Unknown);
                    if has_leaves {
                        self.check_units(&mut units, &Field::new(name, kind), node, rules)?;
                    }
                }
            }
        }
        if let Some(units) = units {
            self.units = units;
        }

        let bytes_max = (row.bytes() / 3).max(exact_fields * PACKED_FIELD_BYTES_MAX);
        row.fitted = (exact_fields == fields.values.len()).then(|| Fitted {
            version: self.version,
            values: PackedValues::new(&values, bytes_max).filter(|_| !needs_other),
        });
        self.spare = Value::Object(fields.values);
        Ok(row)
    }

    /// The error for a value that does not fit `column`. In a copy, it names the settings that fix
    /// the column's type, because a resync cannot succeed against them.
    fn mismatch(&self, column: &Field, advice: &str) -> RecordError {
        let field = column.name.clone();
        let column_type = column.kind.to_string();

        let mut settings = Vec::new();
        let declared = self.rules.declared.get(&field);
        if declared.is_some_and(|it| configured_type(it).to_string() == column_type) {
            settings.push(format!("sink.column.{field}"));
        }
        if self.rules.partitioning.iter().any(|(_, name)| *name == field) {
            settings.push("sink.partition.column".to_owned());
        }
        let advice = if self.rules.mode == Mode::Append || settings.is_empty() {
            advice.to_owned()
        } else {
            let names = settings.join(" and ");
            format!("correct the value, or change {names} and resync if the source has a new type")
        };

        if column.is_required {
            RecordError::RequiredMismatch { field, advice }
        } else {
            RecordError::Mismatch { field, column_type, advice }
        }
    }

    fn is_partition_source(&self, column: &Field) -> bool {
        column.any(&|it| self.partition_sources.contains(&it.id))
    }

    /// The result of [`Self::admit`], unless the columns have changed or the row inherits values.
    pub(crate) fn fitted<'a>(&self, pending: &'a PendingRow) -> Option<&'a Fitted> {
        let fitted = pending.row.fitted.as_ref();
        fitted.filter(|it| it.version == self.version && pending.inherited.is_empty())
    }

    pub(crate) fn columns(&self) -> &[Field] {
        &self.table.schema().fields
    }

    fn column(&self, name: &str) -> Option<&Field> {
        self.columns().get(*self.positions.get(name)?)
    }

    /// Returns the type to which `column` must be widened to store `node`.
    fn widen(
        &self,
        column: &Field,
        node: Node<'_>,
        rules: TypeRules,
        may_retype_keys: bool,
    ) -> Result<ColumnType, Unfit> {
        const FIX_VALUE: Unfit = Unfit::Value("correct the value");
        const REPLACE_COLUMN: Unfit =
            Unfit::Value("correct the value, or resync if the source has a new type");
        let declared = self.declared_type_for(&column.name, node.types, rules);
        if declared.is_some_and(|kind| kind.to_string() == column.kind.to_string()) {
            return Err(FIX_VALUE);
        }
        let is_copy = self.rules.mode == Mode::Upsert;
        // With `sink.mismatch=other`, a `date` column stays, and `_other` gets the timestamp.
        let keeps_type = self.rules.keeps_mismatches && !self.rules.is_standalone;
        let widens_dates = !keeps_type && column.id != 0;
        let mut kind = match (&column.kind, rules.column_type(node.types)) {
            (ColumnType::Date, wider) if widens_dates && is_time(&wider) => wider,
            (own, _) => own.clone(),
        };
        let inference = Inference { detects_timestamps: self.rules.mode == Mode::Append, rules };
        // One element of a list can widen its type beyond an earlier element.
        for _ in 0..2 {
            inference.adapt(&mut kind, node, 0);
        }
        let committed = self.column(&column.name);
        let Some(committed) = committed.filter(|_| !self.rules.is_standalone) else {
            return Ok(kind);
        };
        let is_key = committed.any(&|it| self.key_fields.contains(&it.id));
        // With `sink.mismatch=other`, an optional key keeps its type, and `_other` gets the value.
        let is_strict = !self.rules.keeps_mismatches || committed.is_required;
        let is_pinned = self.is_partition_source(committed)
            || is_key && !(is_copy && is_strict && may_retype_keys);
        match schema_evolution::cost(&committed.kind, &kind) {
            // A field that another engine made required cannot be supplied.
            _ if Datum::of_node(node, &kind, rules, &mut false).is_none() => Err(FIX_VALUE),
            WideningCost::Metadata => Ok(kind),
            WideningCost::Impossible if is_copy => Err(REPLACE_COLUMN),
            WideningCost::Impossible => Err(FIX_VALUE),
            // The source's column is no longer a time, so its snapshot replaces this one.
            WideningCost::RewriteAsText
                if rules.is_captured
                    && is_time(&committed.kind)
                    && !is_time(&rules.column_type(node.types)) =>
            {
                Err(REPLACE_COLUMN)
            }
            // The user has chosen the column's type, or another place for such values.
            WideningCost::RewriteAsText
                if (keeps_type || self.is_foreign(committed))
                    && (!is_copy || is_time(&committed.kind)) =>
            {
                Err(if is_copy { REPLACE_COLUMN } else { FIX_VALUE })
            }
            _ if is_pinned && is_copy => Err(REPLACE_COLUMN),
            _ if is_pinned || self.is_legacy => Err(FIX_VALUE),
            _ if !self.may_rewrite => Err(Unfit::LargeTable),
            _ => Ok(kind),
        }
    }

    /// Returns the table's schema with the columns added or widened that are needed to store
    /// `rows`.
    pub fn evolve(&self, rows: &[PendingRow]) -> Evolution {
        let format = self.value_format();
        self.evolve_for(rows, rows, |row, spare| self.fields(row, format, spare))
    }

    /// Returns the table's schema with a column for each field of the change event `sample`, unless
    /// it has them all.
    pub fn with_columns_of(&self, sample: Record) -> Option<Schema> {
        let committed = self.table.schema();
        let (_, mut fields) = Row::of_change(sample, Value::Null).ok()?;
        fields.values.retain(|name, _| !committed.has_column(name));
        match self.evolve_for(&[], &[fields], |fields, _| fields.clone()) {
            Evolution::Extended(schema) if schema.fields != committed.fields => Some(schema),
            _ => None,
        }
    }

    /// Adds the pipe's own columns for `rows`, and the others for the fields that `parse` finds in
    /// `sources`. Unless `rows` is empty, it has the row of each source.
    fn evolve_for<T>(
        &self,
        rows: &[PendingRow],
        sources: &[T],
        parse: impl Fn(&T, Value) -> Fields,
    ) -> Evolution {
        let committed = self.table.schema();
        let mut schema = committed.clone();
        self.add_own_columns(&mut schema, rows);
        let own_columns = schema.fields.len();
        let mut last_change = None;
        let mut spare = Value::Null;
        for _ in 0..PASSES_MAX {
            let before = schema.fields.clone();
            let mut positions = positions_of(&before);
            for (index, source) in sources.iter().enumerate() {
                // Parsing a row again is the largest cost of a commit. After a change, the next pass
                // checks the skipped rows.
                let is_fitted = rows.get(index).is_some_and(|row| self.fitted(row).is_some());
                if is_fitted && last_change.is_none() {
                    continue;
                }

                let fields = parse(source, spare.take());
                let is_changed = self.adapt(&mut schema.fields, &mut positions, &fields);
                spare = Value::Object(fields.values);
                if is_changed {
                    last_change = Some(index);
                } else if last_change == Some(index) {
                    // The last pass has checked the other rows with these columns.
                    break;
                }
            }
            if schema.fields == before {
                break;
            }
        }
        for column in schema.fields.iter_mut().skip(own_columns) {
            if self.declared_type(&column.name).is_none() {
                self.simplify(&mut column.kind);
            }
        }
        if let Some((_, name)) = &self.rules.partitioning
            && is_free(&schema.fields, name)
        {
            schema.fields.extend(self.declared_type(name).map(|it| Field::new(name, it)));
        }
        let is_replaced =
            schema_evolution::finish(&mut schema, committed, self.table.partition_names());
        if is_replaced { Evolution::Replaced(schema) } else { Evolution::Extended(schema) }
    }

    fn add_own_columns(&self, schema: &mut Schema, rows: &[PendingRow]) {
        let any = |has: fn(&Row) -> bool| !self.is_legacy && rows.iter().any(|it| has(&it.row));
        let headers = any(|row| !row.record.headers.is_empty()).then(|| (HEADERS, headers_type()));
        let lsn = any(|row| row.order().lsn.is_some()).then_some((LSN, ColumnType::Long));
        for (name, kind) in METADATA_COLUMNS.into_iter().chain(headers).chain(lsn) {
            let name = if name == PARTITION { partition_column(schema) } else { name };
            if is_free(&schema.fields, name) {
                schema.fields.push(Field::new(name, kind));
            }
        }
    }

    /// Adds and widens `columns` for `row`. Returns whether one has changed.
    fn adapt(
        &self,
        columns: &mut Vec<Field>,
        positions: &mut BTreeMap<String, usize>,
        row: &Fields,
    ) -> bool {
        let rules = self.type_rules(row);
        let mut is_changed = false;
        for (name, value) in row.values.iter().filter(|(name, _)| !self.is_own(name)) {
            let node = self.node(row, name, value);
            if !positions.contains_key(name)
                && columns.len() < COLUMNS_MAX
                && is_free(columns, name)
                && !RESERVED.iter().any(|it| it.eq_ignore_ascii_case(name))
            {
                let kind = self.declared_type_for(name, node.types, rules);
                let kind = kind.unwrap_or_else(|| rules.column_type(node.types));
                positions.insert(name.clone(), columns.len());
                columns.push(Field::new(name, kind));
                is_changed = true;
            }
            if let Some(column) = positions.get(name).and_then(|index| columns.get_mut(*index))
                && !fits(node, &column.kind, rules)
                && let Ok(kind) = self.widen(column, node, rules, true)
            {
                is_changed |= column.kind != kind;
                column.kind = kind;
            }
        }
        is_changed
    }

    /// Replaces the type of a new column by a simpler one where the table needs that. Nested types
    /// become strings unless they are enabled, and a table from an earlier Keld release gets only a
    /// few basic types.
    fn simplify(&self, kind: &mut ColumnType) {
        *kind = match kind {
            _ if kind.is_nested() && (self.is_legacy || !self.rules.is_nested) => {
                ColumnType::String
            }
            _ if !self.is_legacy => return,
            ColumnType::Int | ColumnType::Date | ColumnType::Time | ColumnType::Timestamp => {
                ColumnType::Long
            }
            ColumnType::Float => ColumnType::Double,
            ColumnType::Decimal(..) | ColumnType::Binary => ColumnType::String,
            _ => return,
        };
    }

    /// Starts building a commit to the Iceberg table. The commit sets the table's schema to
    /// `schema`, and its partitioning to the one in the pipe's settings.
    pub fn change(&self, schema: Schema) -> Result<TableChange, TableError> {
        let mut change = TableChange::new(&self.table)?;
        if let Some((transform, name)) = &self.rules.partitioning {
            change.spec = self.spec(&schema, *transform, name)?;
        }
        if !self.is_legacy {
            let mut properties = self.rules.mode.properties();
            properties.retain(|name, _| self.table.property(name).is_none());
            change.properties = properties;
        }
        if self.units != ColumnUnits::of(&self.table) {
            change.properties.insert(UNITS.to_owned(), serde_json::json!(self.units).to_string());
        }
        change.schema = schema;
        Ok(change)
    }

    fn spec(
        &self,
        schema: &Schema,
        transform: TimeTransform,
        name: &str,
    ) -> Result<PartitionSpec, TableError> {
        let column = schema.find(name).filter(|it| transform.accepts(&it.kind)).ok_or_else(|| {
            TableError::Unsupported(format!(
                "{} cannot be partitioned by the {} of `{name}`: set sink.partition.column to a \
                 timestamp column",
                self.table.location(),
                transform.name()
            ))
        })?;
        Ok(self.table.spec_for(schema, column, transform))
    }
}
