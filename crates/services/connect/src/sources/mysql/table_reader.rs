//! Reads a captured table for `keld pipe verify`.
//!
//! In a table with a key, each query reads one page, so none holds a lock or a snapshot for long.

use std::collections::BTreeMap;

use keld_client::{Client, ClientError};
use keld_pipes::Options;
use keld_pipes::exclusions::Exclusions;
use keld_pipes::mysql::{
    BinlogPosition, ColumnDefinition, GtidSet, PacketCursor, TableStates, quoted_name,
};
use keld_pipes::postgres::{Column, input_text};
use serde::Deserialize as _;
use serde_json::Value;

use super::catalog::TableScope;
use super::checkpoint::{POSITION_KEY, TABLES_KEY};
use super::connection::{MySqlConnection, literal};
use super::expected_values::CatalogColumn;
use super::packets::MySqlError;
use super::table_key::TableKey;
use crate::postgres::PgConfig;
use crate::source_offsets;

/// The key types whose values, as PostgreSQL prints them, are also valid in MySQL.
const COMPARABLE_KEYS: &str = "tinyint smallint mediumint int bigint decimal char varchar date datetime uuid binary varbinary";

/// A table of a `mysql` source. A key has the text of its columns, in the order of [`Self::columns`].
pub(crate) struct TableReader {
    connection: MySqlConnection,
    /// The query for all rows, which returns the key as text, and then `values`.
    select: String,
    values: Vec<CatalogColumn>,
    /// The columns, starting with the key in index order.
    columns: Vec<ColumnDefinition>,
    /// It is empty unless all its types are in [`COMPARABLE_KEYS`].
    key: TableKey,
    /// The last key of the previous page.
    after: Option<Vec<String>>,
    /// The key of the row that was received last.
    last_key: Vec<String>,
    /// Whether the query of a table without a key has more rows.
    is_streaming: bool,
    /// The server's estimate of the number of rows, or 0.
    pub(crate) estimate: u64,
}

impl TableReader {
    /// Connects with the source's `options`, and omits the columns of `exclusions`.
    pub(crate) async fn open(
        client: &Client,
        (options, exclusions): (&Options, &Exclusions),
        table: &str,
    ) -> Result<Self, MySqlError> {
        let config = PgConfig::for_command(options)?;
        let mut connection = MySqlConnection::open(client.env(), &config).await?;
        let mut scope = TableScope::read(&mut connection, options).await?;
        scope.exclusions.clone_from(exclusions);
        let found = scope.catalog(&mut connection, Some(table)).await?.remove(table);
        let found = found.ok_or(MySqlError::TableGone)?;
        let mut columns = found?;

        let filter = format!(
            "TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            literal(&scope.database),
            literal(table)
        );
        let estimate = format!("SELECT TABLE_ROWS FROM information_schema.TABLES WHERE {filter}");
        let estimate = connection.value(&estimate).await?.parse().unwrap_or(0);

        let names = (scope.database.as_str(), table);
        let mut key = TableKey::read(&mut connection, names, &columns).await?;
        if key.0.iter().any(|column| COMPARABLE_KEYS.split(' ').all(|it| it != column.data_type)) {
            key = TableKey::default();
        }
        columns.sort_by_key(|column| {
            key.0.iter().position(|it| it.name == column.name).unwrap_or(usize::MAX)
        });

        let catalog = format!(
            "SELECT {} FROM information_schema.COLUMNS WHERE {filter}",
            CatalogColumn::FIELDS
        );
        let mut values: Vec<CatalogColumn> =
            connection.rows::<3>(&catalog).await?.into_iter().map(CatalogColumn::new).collect();
        values.retain(|value| columns.iter().any(|it| it.name == value.name));

        let key_list = Some(key.select_list()).filter(|it| !it.is_empty());
        let list: Vec<String> =
            key_list.into_iter().chain(values.iter().map(CatalogColumn::sql)).collect();
        let select = format!(
            "SELECT {} FROM {}.{}",
            list.join(", "),
            quoted_name(&scope.database),
            quoted_name(table)
        );
        Ok(Self {
            connection,
            select,
            values,
            columns,
            key,
            after: None,
            last_key: Vec::new(),
            is_streaming: false,
            estimate,
        })
    }

    /// The columns, with the PostgreSQL types that hold their values. None is marked as a key
    /// column if rows cannot be looked up.
    pub(crate) fn columns(&self) -> Vec<Column> {
        let column = |(index, column): (usize, &ColumnDefinition)| Column {
            is_key: index < self.key.0.len(),
            ..column.portable()
        };
        self.columns.iter().enumerate().map(column).collect()
    }

    /// The key whose fields a record key has in `row`.
    pub(crate) fn key_of(&self, row: &Value) -> Vec<String> {
        let columns = self.columns.iter().take(self.key.0.len());
        columns.map(|it| input_text(it.portable().of, &row[&it.name])).collect()
    }

    /// The next `count` rows. After a shorter page, which is the last, it starts over.
    pub(crate) async fn next_page(&mut self, count: usize) -> Result<Vec<Value>, MySqlError> {
        if self.key.0.is_empty() {
            if !self.is_streaming {
                self.select("TRUE").await?;
            }
            let rows = self.receive(count).await?;
            self.is_streaming = rows.len() == count;
            return Ok(rows);
        }

        let after = self.after.take();
        let condition = match &after {
            Some(after) => self.key.compared_to(">", after),
            None => "TRUE".to_owned(),
        };
        let clause = format!("{condition} {} LIMIT {count}", self.key.order("ASC"));
        self.select(&clause).await?;
        let rows = self.receive(usize::MAX).await?;
        self.after = (rows.len() == count).then(|| self.last_key.clone());
        // The next page would be the same.
        if after.is_some() && self.after == after {
            return Err(MySqlError::Settings(
                "the table's keys cannot be read in order".to_owned(),
            ));
        }
        Ok(rows)
    }

    /// The rows that have one of `keys`, of which there must be some.
    pub(crate) async fn look_up(&mut self, keys: &[Vec<String>]) -> Result<Vec<Value>, MySqlError> {
        let conditions: Vec<String> = keys.iter().map(|key| self.key.equal_to(key)).collect();
        self.select(&conditions.join(" OR ")).await?;
        self.receive(usize::MAX).await
    }

    async fn select(&mut self, clause: &str) -> Result<(), MySqlError> {
        self.connection.query(&format!("{} WHERE {clause}", self.select)).await.map(drop)
    }

    /// Up to `count` rows of the running query, as the source's events must have them.
    async fn receive(&mut self, count: usize) -> Result<Vec<Value>, MySqlError> {
        let mut rows = Vec::new();
        while rows.len() < count {
            let Some(packet) = self.connection.next_row().await? else { break };
            rows.push(self.read_row(&packet).ok_or(MySqlError::Malformed)?);
        }
        Ok(rows)
    }

    fn read_row(&mut self, packet: &[u8]) -> Option<Value> {
        let mut cursor = PacketCursor(packet);
        self.last_key.clear();
        for _ in &self.key.0 {
            self.last_key.push(String::from_utf8_lossy(cursor.packed_bytes()?).into_owned());
        }

        let field = |column: &CatalogColumn| {
            let value =
                cursor.nullable_bytes()?.map_or(Some(Value::Null), |it| column.value(it))?;
            Some((column.name.clone(), value))
        };
        self.values.iter().map(field).collect()
    }

    /// The transactions that the server has committed.
    pub(crate) async fn executed(&mut self) -> Result<GtidSet, MySqlError> {
        self.connection.executed().await
    }
}

/// The exclusions among the `stored` positions of a `mysql` source.
pub(crate) fn stored_exclusions(stored: &BTreeMap<String, Value>) -> Option<Exclusions> {
    Some(TableStates::deserialize(stored.get(TABLES_KEY)?).ok()?.exclusions)
}

/// Whether the source `pipe` has written the transactions `executed`, and need not read `table`.
pub(crate) async fn has_captured(
    client: &Client,
    (pipe, table): (&str, &str),
    executed: &GtidSet,
) -> Result<bool, ClientError> {
    let mut stored = source_offsets::read(client, &format!("{pipe}/*/")).await?;
    let mut value = |key: &str| stored.remove(key).unwrap_or_default();
    let position = serde_json::from_value::<BinlogPosition>(value(POSITION_KEY));
    let tables = serde_json::from_value::<TableStates>(value(TABLES_KEY));
    Ok(position.is_ok_and(|it| it.covers(executed))
        && tables.is_ok_and(|it| !it.needs_snapshot(table) && !it.cascades.contains_key(table)))
}
