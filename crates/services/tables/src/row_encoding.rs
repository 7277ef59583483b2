//! Encodes pending rows as data files, one per topic partition and table partition.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use keld_pipes::change_event::UNCHANGED;
use keld_pipes::lossless_text;
use serde_json::{Map, Value};

use crate::change_event::Fields;
use crate::column_mapping::{self, HEADERS, KEY, LSN, Layout, OFFSET, OTHER, TIME};
use crate::data_file::{Content, EncodedFile, OffsetRange, Partition};
use crate::datum::{Datum, any_primitive, has_nanoseconds};
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field, Schema};
use crate::parquet_writer::{FileWriter, ROW_GROUP_BYTES_MAX};
use crate::row_stages::{Origin, PendingRow, Row, StoredValues, ValueFormat};
use crate::table::TableChange;

/// Encodes `rows` as Parquet data files, with the Iceberg schema and partition spec of the commit
/// `change`. `token` makes the file names unique.
pub fn write_data_files(
    layout: &Layout,
    change: &TableChange,
    rows: &[PendingRow],
    stored: &StoredValues,
    token: &str,
) -> Result<Vec<EncodedFile>, TableError> {
    let columns = &change.schema.fields;
    let mut encoder = RowEncoder::new(layout, &change.schema, stored);
    let mut files: BTreeMap<(i32, Partition), (OffsetRange, FileWriter)> = BTreeMap::new();
    let mut buffered_bytes = 0_usize;
    for pending in rows {
        let values = encoder.encode(pending);
        let (partition, offset) = (pending.row.record.partition, pending.row.offset());
        let (range, writer) =
            match files.entry((partition, change.spec.partition(&change.schema, &values))) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let range = OffsetRange { partition, first: offset, next: offset };
                    entry.insert((range, FileWriter::new(columns)?))
                }
            };
        (range.first, range.next) = (range.first.min(offset), range.next.max(offset + 1));
        buffered_bytes -= writer.buffered_bytes();
        writer.push(&values)?;
        buffered_bytes += writer.buffered_bytes();
        if buffered_bytes > ROW_GROUP_BYTES_MAX {
            files.values_mut().try_for_each(|(_, writer)| writer.end_row_group())?;
            buffered_bytes = 0;
        }
    }
    // The files of one topic partition start at different offsets, so their names differ.
    let finish = |((_, partition), (range, writer)): (_, (OffsetRange, FileWriter))| {
        writer.finish(range.path(change.base.location(), token), Content::Data, partition)
    };
    files.into_iter().map(finish).collect()
}

/// Converts rows to the values of a schema's columns.
pub(crate) struct RowEncoder<'a> {
    layout: &'a Layout,
    stored: &'a StoredValues,
    format: ValueFormat,
    /// Whether the commit has other columns than the layout's table.
    is_evolved: bool,
    own_columns: OwnColumns,
    /// The columns by name, each with its index.
    columns: BTreeMap<&'a str, (usize, &'a Field)>,
    /// The last parsed row, whose memory the next one reuses.
    spare: Value,
}

/// The indexes of the columns that the pipe fills itself.
struct OwnColumns {
    partition: Option<usize>,
    offset: Option<usize>,
    time: Option<usize>,
    key: Option<usize>,
    other: Option<usize>,
    lsn: Option<usize>,
    headers: Option<usize>,
}

impl OwnColumns {
    fn of(schema: &Schema) -> Self {
        // A table that another engine created may have a column of the same name and another type.
        let find = |name: &str, kind: ColumnType| {
            schema.fields.iter().position(|it| it.name == name && is_same_shape(&it.kind, &kind))
        };
        Self {
            partition: find(column_mapping::partition_column(schema), ColumnType::Long),
            offset: find(OFFSET, ColumnType::Long),
            time: find(TIME, ColumnType::Timestamptz),
            key: find(KEY, ColumnType::String),
            other: find(OTHER, ColumnType::String),
            lsn: find(LSN, ColumnType::Long),
            headers: find(HEADERS, column_mapping::headers_type()),
        }
    }
}

impl<'a> RowEncoder<'a> {
    pub(crate) fn new(layout: &'a Layout, schema: &'a Schema, stored: &'a StoredValues) -> Self {
        let columns = schema.fields.iter().enumerate();
        Self {
            layout,
            stored,
            format: layout.value_format(),
            is_evolved: schema.fields != layout.columns(),
            own_columns: OwnColumns::of(schema),
            columns: columns.map(|(index, it)| (&*it.name, (index, it))).collect(),
            spare: Value::Null,
        }
    }

    /// The values that the old row of a change event has in the table.
    pub(crate) fn encode_old(&self, row: &Row) -> Vec<Datum> {
        let fields = self.layout.with_current_names(row.record.old_fields().unwrap_or_default());
        let (mut values, other) = self.convert(&fields);
        self.fill_own_columns(row, other, &mut values);
        values
    }

    pub(crate) fn encode(&mut self, pending: &PendingRow) -> Vec<Datum> {
        if !self.is_evolved
            && let Some(packed) = self.layout.fitted(pending).and_then(|it| it.values.as_ref())
        {
            let mut values = packed.unpack();
            self.fill_own_columns(&pending.row, Map::new(), &mut values);
            return values;
        }

        let fields = self.layout.fields(pending, self.format, self.spare.take());
        let (mut values, mut other) = self.convert(&fields);
        self.spare = Value::Object(fields.values);

        for (name, origin) in &pending.inherited {
            let previous = match origin {
                Origin::Buffered(_) => continue,
                Origin::Stored(row) => self.stored.get(row),
                Origin::Unknown => None,
            };
            let Some(previous) = previous else {
                other.insert(name.clone(), UNCHANGED.into());
                continue;
            };
            if let Some(((index, _), value)) = self.columns.get(&**name).zip(previous.get(name)) {
                values[*index] = value.clone();
            }
            let earlier = previous.get(OTHER).and_then(Datum::as_bytes);
            let earlier = earlier.and_then(|json| serde_json::from_slice::<Value>(json).ok());
            if let Some(value) = earlier.as_ref().and_then(|earlier| earlier.get(name)) {
                other.insert(name.clone(), value.clone());
            }
        }
        self.fill_own_columns(&pending.row, other, &mut values);
        values
    }

    /// The value of each column, and the fields for the column `_other`.
    fn convert(&self, fields: &Fields) -> (Vec<Datum>, Map<String, Value>) {
        let mut values = vec![Datum::Null; self.columns.len()];
        let mut other = Map::new();
        let rules = self.layout.type_rules(fields);
        for (name, value) in fields.values.iter().filter(|(_, value)| !value.is_null()) {
            let mut is_partial = true;
            if let Some((index, column)) = self.columns.get(&**name)
                && !self.layout.is_own(name)
            {
                is_partial = false;
                let node = self.layout.node(fields, name, value);
                let datum = self.layout.datum(node, column, rules, &mut is_partial);
                is_partial |= datum.is_none()
                    || !self.layout.is_legacy()
                        && any_primitive(node, &column.kind, has_nanoseconds);
                let rounds = self.layout.is_legacy() && column.kind == ColumnType::Double;
                let nearest = || value.as_f64().filter(|_| rounds).map(Datum::Double);
                values[*index] = datum.or_else(nearest).unwrap_or_default();
            }
            if is_partial {
                other.insert(name.clone(), value.clone());
            }
        }
        (values, other)
    }

    fn fill_own_columns(&self, row: &Row, other: Map<String, Value>, values: &mut [Datum]) {
        let mut set = |index: Option<usize>, value: Datum| {
            if let Some(index) = index {
                values[index] = value;
            }
        };
        let own = &self.own_columns;
        let record = &row.record;
        set(own.partition, Datum::Long(record.partition.into()));
        set(own.offset, Datum::Long(record.offset));
        set(own.time, Datum::Long(record.time_ms.saturating_mul(1000)));
        let key = match &row.change {
            Some(change) => change.key.as_deref().map(Datum::text),
            None => record.key.as_deref().map(|key| Datum::text(&lossless_text(key))),
        };
        set(own.key, key.unwrap_or_default());
        if !other.is_empty() {
            set(own.other, Datum::text(&Value::Object(other).to_string()));
        }
        if let Some(lsn) = row.order().lsn {
            set(own.lsn, Datum::Long(lsn));
        }
        if !record.headers.is_empty() {
            let headers = record.headers.iter().map(|(name, value)| {
                let value = value.clone().map_or(Datum::Null, Datum::Bytes);
                Datum::Struct(vec![Datum::text(&lossless_text(name)), value])
            });
            set(own.headers, Datum::List(headers.collect()));
        }
    }
}

/// Whether two types are equal apart from the IDs and names of their fields.
fn is_same_shape(one: &ColumnType, other: &ColumnType) -> bool {
    let (ones, others) = (one.children(), other.children());
    one == other
        || one.is_same_container(other)
            && ones.len() == others.len()
            && ones.iter().zip(others).all(|(one, other)| is_same_shape(&one.kind, &other.kind))
}
