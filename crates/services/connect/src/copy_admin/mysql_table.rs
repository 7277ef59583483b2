//! Gives the rows of a MySQL table the checksums that a PostgreSQL copy of them must have.
//!
//! The two databases print values and sort text differently. So the rows are sent to the copy's
//! server, in the types that hold their values, and are matched by key instead of by range.

use keld_pipes::postgres::{Type, TypedColumn, typed_rows};
use serde_json::Value;

use super::checksums::{ChecksumTable, LOOKUP_KEYS, TableColumn};
use super::suspects::{Key, Rows};
use super::verify_error::VerifyError;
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
        .map(|it| TableColumn {
            name: it.name,
            is_generated: false,
            is_key: it.is_key,
            of: it.of,
            ignores_scale: false,
        })
        .collect()
}

impl MySqlTable {
    /// `converter` is a connection to the copy's server, and `compared` are the columns of `reader`.
    pub(super) async fn new(
        reader: TableReader,
        mut converter: PgConnection,
        compared: &[TableColumn],
    ) -> Result<Self, VerifyError> {
        let portable = reader.columns();
        let types: Vec<Type> = portable.iter().map(|column| column.of).collect();
        let typed = portable.into_iter().zip(converter.type_names(&types).await?);
        let typed = typed.map(|(it, sql_type)| TypedColumn { name: it.name, of: it.of, sql_type });

        let checksums = ChecksumTable::new(converter, "", compared);
        Ok(Self { reader, columns: typed.collect(), checksums })
    }

    /// The next rows in key order, and whether more may follow.
    pub(super) async fn next_page(&mut self) -> Result<(Rows, bool), VerifyError> {
        let page = self.reader.next_page(LOOKUP_KEYS).await?;
        self.convert(&page);
        Ok((self.checksums.rows("true").await?, page.len() == LOOKUP_KEYS))
    }

    /// The rows that have one of `keys`.
    pub(super) async fn look_up(&mut self, keys: &[Key]) -> Result<Rows, VerifyError> {
        let mut rows = Rows::new();
        for keys in keys.chunks(LOOKUP_KEYS) {
            let found = self.reader.look_up(keys).await?;
            self.convert(&found);
            rows.extend(self.checksums.rows("true").await?);
        }
        Ok(rows)
    }

    /// Like [`ChecksumTable::read_all`].
    pub(super) async fn read_all(
        &mut self,
        checksums: &mut Vec<u64>,
        report: &mut (dyn FnMut(usize) + Send),
    ) -> Result<(), VerifyError> {
        loop {
            let page = self.reader.next_page(LOOKUP_KEYS).await?;
            self.convert(&page);
            self.checksums.read_all(checksums, report).await?;
            if page.len() < LOOKUP_KEYS {
                return Ok(());
            }
        }
    }

    /// Makes `rows` the table whose checksums the copy's server computes.
    fn convert(&mut self, rows: &[Value]) {
        // MySQL does not show which transaction wrote a row, so all have the same `xmin`.
        self.checksums.set_table(&typed_rows(&self.columns, rows.iter().map(|row| (0, row))));
    }
}
