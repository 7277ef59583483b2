//! Gives a row of an upsert table the same checksum as the source row from which it was written.
//!
//! Both are written as canonical text. A field without a column, or one that does not fit it, is
//! compared with its JSON in `_other`.

mod canonical_text;

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_pipes::postgres::Column;
use ring::digest::{Context, SHA256};
use serde_json::Value;

use crate::column_mapping::{ColumnRules, KEY, Layout, OTHER};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::Field;
use crate::key_positions::{FileKeys, KeyHash, key_hash};
use crate::parquet_reader::{FileParts, Projection};
use crate::table::Table;

/// The checksums of rows under one schema of a table.
#[derive(Debug)]
pub struct RowChecksums {
    /// The types that the pipe's settings give to columns, as they are written.
    declared: BTreeMap<String, String>,
    /// The table's columns that are read.
    fields: Vec<Field>,
    /// Each source column, and its index in `fields` if the table has it.
    columns: Vec<(Column, Option<usize>)>,
}

/// The keys of the rows to read.
#[derive(Debug)]
pub struct KeySelection(Vec<KeyHash>);

impl KeySelection {
    /// Selects the rows whose column `_key` has one of `keys`.
    pub fn new<'a>(keys: impl Iterator<Item = &'a str>) -> Self {
        let mut hashes: Vec<KeyHash> = keys.map(|key| key_hash(key.as_bytes())).collect();
        hashes.sort_unstable();
        Self(hashes)
    }
}

fn checksum(values: impl Iterator<Item = String>) -> u64 {
    let mut context = Context::new(&SHA256);
    for value in values {
        context.update(format!("{value:?};").as_bytes());
    }
    u64::from_be_bytes(context.finish().as_ref().first_chunk().copied().unwrap_or_default())
}

impl RowChecksums {
    /// Compares the `source` columns. `declared` has the settings `sink.column.NAME`, by name.
    pub fn new(
        rules: &Arc<ColumnRules>,
        table: &Arc<Table>,
        source: &[Column],
        mut declared: BTreeMap<String, String>,
    ) -> Result<Self, TableError> {
        let layout = Layout::new(rules, table)?;
        let mut fields = table.schema().fields.clone();
        fields.retain(|field| {
            [KEY, OTHER].contains(&field.name.as_str())
                || source.iter().any(|column| column.name == field.name)
        });

        let mut columns = Vec::new();
        for column @ Column { name, .. } in source {
            let index = fields.iter().position(|field| field.name == *name);
            columns.push((column.clone(), index.filter(|_| !layout.is_own(name))));
        }

        if let Some((_, column)) = &rules.partitioning {
            declared.entry(column.clone()).or_insert_with(|| "time".to_owned());
        }
        Ok(Self { declared, fields, columns })
    }

    fn source_text(&self, (column, index): &(Column, Option<usize>), row: &Value) -> String {
        let value = &row[&column.name];
        let text =
            index.and_then(|index| self.fields.get(index)).and_then(|Field { kind, .. }| {
                canonical_text::of_source(value, column.of, kind).or_else(|| {
                    // Only the pipe's settings say that an integer of the source is a time.
                    let is_time = canonical_text::unit_us(column.of).is_some();
                    let setting = self.declared.get(&column.name).filter(|_| !is_time)?;
                    canonical_text::of_declared(value, kind, &setting.to_ascii_lowercase())
                })
            });
        text.unwrap_or_else(|| format!("JSON {value}"))
    }

    /// The checksum of a source row, as a change event has it in `after`.
    pub fn of_source(&self, row: &Value) -> u64 {
        checksum(self.columns.iter().map(|column| self.source_text(column, row)))
    }

    /// The projection of all rows of a file.
    pub fn all_rows(&self) -> Projection {
        Projection { fields: self.fields.clone(), rows: None }
    }

    /// The projection of the `selected` rows of a file that has `keys`, unless there are none.
    pub fn selected_rows(&self, keys: &FileKeys, selected: &KeySelection) -> Option<Projection> {
        let mut rows = keys.positions(&selected.0);
        rows.sort_unstable();
        (!rows.is_empty()).then(|| Projection { fields: self.fields.clone(), rows: Some(rows) })
    }

    /// Returns the key, or else an empty string, and the checksum of each row in `projection`.
    /// `deleted` has the sorted positions of the file's deleted rows.
    pub fn read(
        &self,
        parts: &FileParts,
        projection: &Projection,
        deleted: &[u32],
    ) -> Result<Vec<(String, u64)>, TableError> {
        let [key_index, other_index] =
            [KEY, OTHER].map(|name| self.fields.iter().position(|field| field.name == name));
        let mut rows = Vec::new();
        parts.read(projection, &mut |position, values| {
            if deleted.binary_search(&position).is_ok() {
                return Ok(());
            }
            let stored = |index: Option<usize>| index.and_then(|index| values.get(index));
            let bytes = |index| stored(index).and_then(Datum::as_bytes).unwrap_or_default();
            let other: Value = serde_json::from_slice(bytes(other_index)).unwrap_or_default();

            let cells = self.columns.iter().map(|column| {
                match stored(column.1).zip(column.1.and_then(|index| self.fields.get(index))) {
                    None | Some((Datum::Null, _)) => self.source_text(column, &other),
                    Some((Datum::Bytes(text), Field { kind, .. }))
                        if canonical_text::is_spelled_time(column.0.of, kind) =>
                    {
                        let text = String::from_utf8_lossy(text).into();
                        canonical_text::of_source(&text, column.0.of, kind).unwrap_or_default()
                    }
                    Some((datum, field)) => {
                        canonical_text::of_stored(datum, &field.kind).unwrap_or_default()
                    }
                }
            });
            rows.push((String::from_utf8_lossy(bytes(key_index)).into_owned(), checksum(cells)));
            Ok(())
        })?;
        Ok(rows)
    }
}
