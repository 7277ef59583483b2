//! Turns the rows of binlog events and of snapshots into records.

use std::collections::BTreeSet;

use serde_json::Value;

use super::column_types::ColumnDefinition;
use super::cursor::PacketCursor;
use super::envelope::{EncodedRow, MySqlEnvelope, RecordBuilder};
use super::events::RowOperation;
use super::table_map::{LoggedColumn, bit};
use super::values::{self, Cell};
use crate::change_event::SNAPSHOT_EMPTY;
use crate::pipe_record::Item;

/// Builds the records of one table's snapshot.
pub struct SnapshotRows<'a> {
    columns: &'a [ColumnDefinition],
    builder: RecordBuilder,
    /// The columns in which an invalid date was replaced.
    pub invalid_dates: BTreeSet<String>,
}

impl<'a> SnapshotRows<'a> {
    /// `names` are the table and its topic.
    pub fn new(
        envelope: &MySqlEnvelope,
        names: (&str, &str),
        columns: &'a [ColumnDefinition],
        now_ms: i64,
    ) -> Self {
        Self {
            columns,
            builder: envelope.builder(names, None, now_ms),
            invalid_dates: BTreeSet::new(),
        }
    }

    /// The record (`"op":"r"`) for a row of the text protocol. Returns `None` if it is malformed.
    pub fn row(&mut self, row: &[u8]) -> Option<Item> {
        let mut cursor = PacketCursor(row);
        let mut cells = Vec::with_capacity(self.columns.len());
        for column in self.columns {
            let cell = match cursor.nullable_bytes()? {
                Some(bytes) => values::of_snapshot(column.of, bytes)?,
                None => Cell::Value(Value::Null),
            };
            cells.push((column, value_of(column, cell, &mut self.invalid_dates)));
        }
        Some(self.builder.record("r", None, Some(&EncodedRow::new(&cells)), 0))
    }

    /// The record (`"op":"t"`) that stands for a repeated snapshot without rows.
    pub fn empty(&self) -> Item {
        let headers = vec![(SNAPSHOT_EMPTY.into(), Some("true".into()))];
        Item { headers, ..self.builder.record("t", None, None, 0) }
    }
}

fn value_of(column: &ColumnDefinition, cell: Cell, invalid_dates: &mut BTreeSet<String>) -> Value {
    match cell {
        Cell::Value(value) => value,
        Cell::InvalidDate => {
            invalid_dates.insert(column.name.clone());
            Value::Null
        }
    }
}

/// Decodes one row event.
pub(super) struct RowDecoder<'a> {
    pub(super) columns: &'a [LoggedColumn],
    pub(super) cursor: PacketCursor<'a>,
    pub(super) invalid_dates: BTreeSet<String>,
    /// The number of changed rows that have been decoded.
    pub(super) count: usize,
}

impl<'a> RowDecoder<'a> {
    pub(super) fn new(columns: &'a [LoggedColumn], rows: &'a [u8]) -> Self {
        Self { columns, cursor: PacketCursor(rows), invalid_dates: BTreeSet::new(), count: 0 }
    }

    /// The names, in lower case, of the columns that an update changes in any row. Returns `None` if
    /// the event does not tell.
    pub(super) fn updated_columns(&mut self) -> Option<BTreeSet<String>> {
        let count = Some(self.columns.len()).filter(|count| *count > 0)?;
        for _image in 0..2 {
            self.cursor
                .bytes(count.div_ceil(8))
                .filter(|present| (0..count).all(|at| bit(present, at)))?;
        }

        let mut names = BTreeSet::new();
        while !self.cursor.0.is_empty() {
            let cells = self.raw_row()?.into_iter().zip(self.raw_row()?).zip(self.columns);
            let changed = cells.filter(|((before, after), _)| before != after);
            names.extend(changed.map(|(_, column)| column.definition.name.to_lowercase()));
        }
        Some(names)
    }

    /// The bytes of each value of a row, which are none for `NULL`.
    fn raw_row(&mut self) -> Option<Vec<&'a [u8]>> {
        let nulls = self.cursor.bytes(self.columns.len().div_ceil(8))?;
        let mut cells = Vec::with_capacity(self.columns.len());
        for (index, column) in self.columns.iter().enumerate() {
            let start = self.cursor.0;
            if !bit(nulls, index) {
                values::of_binlog(column, &mut self.cursor)?;
            }
            cells.push(start.get(..start.len() - self.cursor.0.len())?);
        }
        Some(cells)
    }

    /// The error says why the table must be read again.
    pub(super) fn records(
        &mut self,
        operation: RowOperation,
        builder: &RecordBuilder,
    ) -> Result<Vec<Item>, &'static str> {
        const UNREADABLE: &str = "a row in the binlog cannot be decoded";
        if operation == RowOperation::PartialUpdate {
            return Err("a session wrote with binlog_row_value_options=PARTIAL_JSON");
        }
        let has_before = operation != RowOperation::Insert;
        let has_after = operation != RowOperation::Delete;
        let count = self.columns.len();
        if count == 0 {
            return Err(UNREADABLE);
        }
        for _ in 0..usize::from(has_before) + usize::from(has_after) {
            let present = self.cursor.bytes(count.div_ceil(8)).ok_or(UNREADABLE)?;
            if !(0..count).all(|index| bit(present, index)) {
                return Err("a session wrote without binlog_row_image=FULL");
            }
        }

        let mut records = Vec::new();

        while !self.cursor.0.is_empty() {
            let before = has_before.then(|| self.row().ok_or(UNREADABLE)).transpose()?;
            let after = has_after.then(|| self.row().ok_or(UNREADABLE)).transpose()?;
            records.extend(builder.change(before.as_ref(), after.as_ref(), self.count));
            self.count += 1;
        }
        Ok(records)
    }

    fn row(&mut self) -> Option<EncodedRow> {
        let columns = self.columns;
        let nulls = self.cursor.bytes(columns.len().div_ceil(8))?;
        let mut cells = Vec::with_capacity(columns.len());
        for (index, column) in columns.iter().enumerate() {
            let cell = match bit(nulls, index) {
                true => Cell::Value(Value::Null),
                false => values::of_binlog(column, &mut self.cursor)?,
            };
            if !column.is_internal {
                let definition = &column.definition;
                cells.push((definition, value_of(definition, cell, &mut self.invalid_dates)));
            }
        }
        Some(EncodedRow::new(&cells))
    }
}
