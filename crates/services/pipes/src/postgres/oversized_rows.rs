//! Stands in for a row that is too large to read, so that it does not stop the pipe.
//!
//! The substitute is a change event without rows. It has the row's key if the key's columns are at
//! the start of the message, and goes to the dead-letter topic.

use super::{Cell, Change, PgOutputDecoder, Reader, Table};
use crate::pipe_record::Item;

/// The name of the header that marks the placeholder event for a row that was too large to read.
/// Its value is the size of the row in bytes.
const OVERSIZED: &str = "__keld.oversized";

/// If `item` stands in for an oversized row, returns the stage and reason for its dead-letter record.
pub fn oversized_row_error(item: &Item) -> Option<(String, String)> {
    let bytes = String::from_utf8_lossy(item.header(OVERSIZED.as_bytes())?);
    let reason = format!(
        "the row has {bytes} bytes, more than any record can hold: read it from the table, or leave \
         its large columns out of the publication"
    );
    Some(("source".to_owned(), reason))
}

impl PgOutputDecoder {
    /// Builds the placeholder event for the change at `lsn`, which is too large to read. `bytes` is
    /// the size of its `pgoutput` message, and `prefix` is the start of that message. Returns
    /// `None` unless the message is an insert, update or delete.
    pub fn oversized_change(
        &mut self,
        prefix: &[u8],
        bytes: usize,
        lsn: u64,
        now_ms: i64,
    ) -> Option<Item> {
        self.place = lsn;
        let mut reader = Reader(prefix);
        let op = match reader.byte()? {
            b'I' => "c",
            b'U' => "u",
            b'D' => "d",
            _ => return None,
        };
        let table = self.tables.get(&reader.int()?)?;
        reader.byte()?;
        let cells: Vec<Cell> = (0..reader.short()?).map_while(|_| reader.cell()).collect();
        Some(Change { of: self, table, is_snapshot: false, now_ms }.substitute(op, &cells, bytes))
    }

    /// Builds the placeholder event for a snapshot row that is too large to read. `bytes` is the
    /// row's size, and `values` are its leading column values.
    pub fn oversized_row(
        &self,
        table: &Table,
        values: Vec<Option<String>>,
        bytes: usize,
        now_ms: i64,
    ) -> Item {
        let cells: Vec<Cell> = values.into_iter().map(Ok).collect();
        Change { of: self, table, is_snapshot: true, now_ms }.substitute("r", &cells, bytes)
    }
}

impl Change<'_> {
    fn substitute(&self, op: &str, cells: &[Cell], bytes: usize) -> Item {
        let has_key = self.table.columns.iter().skip(cells.len()).all(|column| !column.is_key);
        Item {
            key: self.key(cells).filter(|_| has_key),
            headers: vec![(OVERSIZED.into(), Some(bytes.to_string().into()))],
            ..self.item(op, None, None)
        }
    }
}
