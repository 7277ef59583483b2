//! Reads a captured table by its primary key, for `keld pipe verify`.
//!
//! Each query is its own transaction, so none holds a lock or a snapshot for long.

use keld_client::Client;
use keld_pipes::Options;
use keld_pipes::mysql::{
    BinlogPosition, ColumnDefinition, GtidSet, MySqlEnvelope, SnapshotRows, TableStates,
    quoted_name,
};
use keld_pipes::postgres::Column;
use serde_json::Value;

use super::catalog::TableScope;
use super::checkpoint::{POSITION_KEY, TABLES_KEY};
use super::connection::{MySqlConnection, literal};
use super::packets::MySqlError;
use crate::postgres::PgConfig;
use crate::source_offsets;
use crate::worker_context::AllowedDirectories;

/// How a key value, as PostgreSQL prints it, is written in MySQL.
#[derive(Clone, Copy)]
enum KeyLiteral {
    Number,
    Text,
    Bytes,
}

impl KeyLiteral {
    /// Returns `None` for a type whose values MySQL does not compare in the order of its index, or
    /// that the two databases print differently.
    fn of(data_type: &str) -> Option<Self> {
        match data_type {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => {
                Some(Self::Number)
            }
            "char" | "varchar" | "date" | "datetime" | "uuid" => Some(Self::Text),
            "binary" | "varbinary" => Some(Self::Bytes),
            _ => None,
        }
    }

    /// A value that only the copy has can be any text. It then matches no row.
    fn sql(self, text: &str) -> String {
        let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
        match self {
            // A quoted number could be compared as a `DOUBLE`.
            Self::Number if is_number => text.to_owned(),
            Self::Number => "NULL".to_owned(),
            Self::Text => literal(text),
            Self::Bytes => format!("UNHEX({})", literal(text.trim_start_matches("\\x"))),
        }
    }
}

/// A table of a `mysql` source. A key has the text of its columns, in the order of [`Self::columns`].
pub(crate) struct TableReader {
    connection: MySqlConnection,
    envelope: MySqlEnvelope,
    table: String,
    /// The columns, starting with the key in index order.
    columns: Vec<ColumnDefinition>,
    key: Vec<(String, KeyLiteral)>,
    /// The server's estimate of the number of rows, or 0.
    pub(crate) estimate: u64,
}

impl TableReader {
    /// Connects with the source's `options`.
    pub(crate) async fn open(
        client: &Client,
        options: &Options,
        table: &str,
    ) -> Result<Self, MySqlError> {
        let config =
            PgConfig::new(&AllowedDirectories::Any, options).map_err(MySqlError::Settings)?;
        let mut connection = MySqlConnection::open(client.env(), &config).await?;
        let scope = TableScope::new(options);
        let found = scope.catalog(&mut connection, Some(table)).await?.remove(table);
        let found = found.unwrap_or_else(|| Err("the source table no longer exists".to_owned()));
        let mut columns = found.map_err(MySqlError::Settings)?;

        let filter = format!(
            "TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            literal(&scope.database),
            literal(table)
        );
        let select = |fields: &str, view: &str| {
            format!("SELECT {fields} FROM information_schema.{view} WHERE {filter}")
        };
        let types = connection.rows::<2>(&select("COLUMN_NAME, DATA_TYPE", "COLUMNS")).await?;
        let estimate =
            connection.value(&select("TABLE_ROWS", "TABLES")).await?.parse().unwrap_or(0);
        let primary = select("COLUMN_NAME", "STATISTICS")
            + " AND INDEX_NAME = 'PRIMARY' ORDER BY SEQ_IN_INDEX";
        let primary: Vec<String> = connection.rows::<1>(&primary).await?.into_flattened();
        if primary.is_empty() {
            let reason = "a MySQL table without a primary key cannot be compared";
            return Err(MySqlError::Settings(reason.to_owned()));
        }

        let mut key = Vec::new();
        for name in &primary {
            let data_type =
                types.iter().find(|[it, _]| it == name).map_or("", |[_, it]| it.as_str());
            let of = KeyLiteral::of(data_type).ok_or_else(|| {
                MySqlError::Settings(format!("a key of the type {data_type} cannot be compared"))
            })?;
            key.push((quoted_name(name), of));
        }
        columns.sort_by_key(|it| {
            primary.iter().position(|name| *name == it.name).unwrap_or(usize::MAX)
        });

        let envelope = MySqlEnvelope {
            flavor: connection.flavor,
            prefix: String::new(),
            database: scope.database,
        };
        Ok(Self { connection, envelope, table: table.to_owned(), columns, key, estimate })
    }

    /// The columns, with the PostgreSQL types that hold their values.
    pub(crate) fn columns(&self) -> Vec<Column> {
        self.columns.iter().map(ColumnDefinition::portable).collect()
    }

    /// The first `count` rows whose keys follow `after`, in key order.
    pub(crate) async fn page(
        &mut self,
        after: Option<&[String]>,
        count: usize,
    ) -> Result<Vec<Value>, MySqlError> {
        // MySQL does not use an index for a comparison of tuples.
        let mut condition = if after.is_some() { "FALSE" } else { "TRUE" }.to_owned();
        for ((name, of), value) in self.key.iter().zip(after.unwrap_or_default()).rev() {
            let value = of.sql(value);
            condition = format!("({name} > {value} OR {name} = {value} AND {condition})");
        }
        let order: Vec<&str> = self.key.iter().map(|(name, _)| name.as_str()).collect();
        let clause = format!("{condition} ORDER BY {} LIMIT {count}", order.join(", "));
        self.rows(&clause).await
    }

    /// The rows that have one of `keys`, of which there must be some.
    pub(crate) async fn look_up(&mut self, keys: &[Vec<String>]) -> Result<Vec<Value>, MySqlError> {
        let is_key = |key: &Vec<String>| {
            let parts = self.key.iter().zip(key);
            let parts: Vec<String> =
                parts.map(|((name, of), value)| format!("{name} = {}", of.sql(value))).collect();
            parts.join(" AND ")
        };
        let condition = keys.iter().map(is_key).collect::<Vec<_>>().join(" OR ");
        self.rows(&condition).await
    }

    /// The rows that match `clause`, as the source's events have them.
    async fn rows(&mut self, clause: &str) -> Result<Vec<Value>, MySqlError> {
        let list: Vec<String> =
            self.columns.iter().map(ColumnDefinition::select_expression).collect();
        let name = format!("{}.{}", quoted_name(&self.envelope.database), quoted_name(&self.table));
        let query = format!("SELECT {} FROM {name} WHERE {clause}", list.join(", "));
        self.connection.query(&query).await?;

        let mut records =
            SnapshotRows::new(&self.envelope, (self.table.as_str(), ""), &self.columns, 0);
        let mut rows = Vec::new();
        while let Some(packet) = self.connection.next_row().await? {
            let bytes = records.row(&packet).and_then(|item| item.bytes());
            let event = bytes.and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
            rows.push(event.ok_or(MySqlError::Malformed)?["after"].take());
        }
        Ok(rows)
    }

    /// The transactions that the server has committed.
    pub(crate) async fn executed(&mut self) -> Result<GtidSet, MySqlError> {
        self.connection.executed().await
    }
}

/// Whether the source `pipe` has written the transactions `executed`, and need not read `table`.
pub(crate) async fn has_captured(
    client: &Client,
    (pipe, table): (&str, &str),
    executed: &GtidSet,
) -> Result<bool, String> {
    let stored = source_offsets::read(client, &format!("{pipe}/*/")).await;
    let mut stored = stored.map_err(|error| error.to_string())?;
    let mut value = |key: &str| stored.remove(key).unwrap_or_default();
    let position = serde_json::from_value::<BinlogPosition>(value(POSITION_KEY));
    let tables = serde_json::from_value::<TableStates>(value(TABLES_KEY));
    Ok(position.is_ok_and(|it| it.covers(executed))
        && tables.is_ok_and(|it| !it.needs_snapshot(table)))
}
