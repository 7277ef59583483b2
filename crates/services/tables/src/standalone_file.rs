//! Encodes records as Parquet files that belong to no table.
//!
//! Each file starts from the columns of the earlier ones, so a column's type only widens.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_schemas::TypeTree;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::column_mapping::{ColumnRules, ColumnUnits, Evolution, Layout};
use crate::error::TableError;
use crate::iceberg_schema::{Schema, fields_json};
use crate::row_encoding::write_data_files;
use crate::row_stages::{PendingRow, Record, StoredValues};
use crate::table::Table;

/// The columns of a topic's files so far. The sink stores them as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileColumns {
    /// The columns in the form of an Iceberg schema.
    fields: Value,
    last_id: i32,
    units: ColumnUnits,
}

/// Encodes each group of records, which are from one partition, as one file with the columns of a
/// table in append mode. It adds to and widens `columns`.
///
/// A value that does not fit its `declared` type goes to the column `_other`.
pub fn standalone_files(
    declared: BTreeMap<String, TypeTree>,
    uses_logical_types: bool,
    columns: &mut FileColumns,
    groups: Vec<Vec<&Record>>,
) -> Result<Vec<Vec<u8>>, TableError> {
    let rules = Arc::new(ColumnRules {
        declared,
        uses_logical_types,
        is_nested: true,
        keeps_mismatches: true,
        is_standalone: true,
        ..ColumnRules::default()
    });
    let layout_of = |schema| Layout::new(&rules, &Arc::new(Table::standalone(schema)));
    let mut schema = Schema::of_fields(&columns.fields, columns.last_id.into())
        .map_err(|name| TableError::Corrupt(format!("the stored column {name} is malformed")))?;

    // No file is rewritten, so a new declaration applies at once.
    let known = layout_of(schema.clone())?;
    schema.fields.retain(|field| known.ignored_declarations().all(|name| name != field.name));
    let mut layout = layout_of(schema)?;
    let is_added = layout.add_units(&columns.units);
    debug_assert!(is_added, "a new layout has no units");

    let lengths: Vec<usize> = groups.iter().map(Vec::len).collect();
    let mut rows: Vec<PendingRow> = Vec::with_capacity(lengths.iter().sum());
    for record in groups.into_iter().flatten() {
        let refused = |error| TableError::Record { offset: record.offset, error };
        let row = layout.admit(record.clone()).map_err(refused)?;
        rows.push(Arc::new(row).into());
    }

    let (Evolution::Extended(schema) | Evolution::Replaced(schema)) = layout.evolve(&rows);
    let units = layout.units().clone();
    *columns = FileColumns { fields: fields_json(&schema.fields), last_id: schema.last_id, units };
    let change = layout.change(schema)?;

    let mut rest = &rows[..];
    let encode = |length: usize| {
        let rows = rest.split_off(..length).unwrap_or_default();
        let files = write_data_files(&layout, &change, rows, &StoredValues::default(), "")?;
        match <[_; 1]>::try_from(files) {
            Ok([file]) => Ok(file.bytes),
            Err(_) => Err(TableError::Encode("the records are not from one partition".to_owned())),
        }
    };
    lengths.into_iter().map(encode).collect()
}
