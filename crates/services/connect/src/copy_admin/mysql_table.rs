//! Gives the rows of a MySQL table the checksums that a PostgreSQL copy of them must have.
//!
//! The two databases print values and sort text differently. So the rows are sent to the copy's
//! server, in the types that hold their values, and are matched by key instead of by range.

use keld_pipes::postgres::{Type, TypedColumn, typed_rows};
use serde_json::Value;

use super::checksums::{ChecksumTable, LOOKUP_KEYS, TableColumn};
use super::suspects::{Key, Rows};
use crate::postgres::PgConnection;
use crate::sources::mysql::table_reader::TableReader;

/// The source table of a copy.
pub(super) struct MySqlTable {
    pub(super) reader: TableReader,
    columns: Vec<TypedColumn>,
    checksums: ChecksumTable,
}

/// The columns of `reader`, starting with its key.
pub(super) fn columns(reader: &TableReader) -> Vec<TableColumn> {
    let columns = reader.columns().into_iter();
    columns
        .map(|it| TableColumn { name: it.name, is_generated: false, is_key: it.is_key })
        .collect()
}

impl MySqlTable {
    /// `converter` is a connection to the copy's server.
    pub(super) async fn new(
        reader: TableReader,
        mut converter: PgConnection,
    ) -> Result<Self, String> {
        let portable = reader.columns();
        let types: Vec<Type> = portable.iter().map(|column| column.of).collect();
        let typed = portable.into_iter().zip(converter.type_names(&types).await?);
        let typed = typed.map(|(it, sql_type)| TypedColumn { name: it.name, of: it.of, sql_type });

        let checksums = ChecksumTable::new(converter, "", &columns(&reader));
        Ok(Self { reader, columns: typed.collect(), checksums })
    }

    /// The rows that follow the key `after`, and the last of their keys if more may follow.
    pub(super) async fn page(
        &mut self,
        after: Option<&Key>,
    ) -> Result<(Rows, Option<Key>), String> {
        let page = self.reader.page(after.map(Vec::as_slice), LOOKUP_KEYS).await;
        let page = page.map_err(|error| error.to_string())?;
        let rows = self.convert(&page).await?;
        if page.len() < LOOKUP_KEYS {
            return Ok((rows, None));
        }

        let last = self.convert(&page[page.len() - 1..]).await?.into_keys().next();
        // The next page would be the same, as with zero dates in the key.
        if last.as_ref() == after {
            return Err("the table's keys cannot be read in order".to_owned());
        }
        Ok((rows, last))
    }

    /// The rows that have one of `keys`.
    pub(super) async fn look_up(&mut self, keys: &[Key]) -> Result<Rows, String> {
        let mut rows = Rows::new();
        for keys in keys.chunks(LOOKUP_KEYS) {
            let found = self.reader.look_up(keys).await.map_err(|error| error.to_string())?;
            rows.extend(self.convert(&found).await?);
        }
        Ok(rows)
    }

    async fn convert(&mut self, rows: &[Value]) -> Result<Rows, String> {
        // MySQL does not show which transaction wrote a row, so all have the same `xmin`.
        self.checksums.set_table(&typed_rows(&self.columns, rows.iter().map(|row| (0, row))));
        self.checksums.rows("true").await
    }
}
