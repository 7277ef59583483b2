//! Reads the tables of a database from `information_schema`.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::Options;
use keld_pipes::exclusions::Exclusions;
use keld_pipes::mysql::{ColumnDefinition, ForeignKeys, UnsupportedTable, quoted_name};

use super::connection::{MySqlConnection, literal};
use super::packets::{DENIED, MySqlError};

/// The columns of each table, or why it cannot be captured.
pub(super) type Catalog = BTreeMap<String, Result<Vec<ColumnDefinition>, UnsupportedTable>>;

/// The tables that a source captures.
pub(super) struct TableScope {
    pub(super) database: String,
    /// The names in `source.tables`. If there are none, all tables are wanted.
    pub(super) listed: BTreeSet<String>,
    pub(super) exclusions: Exclusions,
    /// Whether the server has `lower_case_table_names`.
    pub(super) ignores_case: bool,
}

/// Whether `table` is named like a temporary copy that `pt-online-schema-change` or gh-ost makes of
/// a table that `exists`.
pub(super) fn is_shadow(table: &str, exists: impl Fn(&str) -> bool) -> bool {
    let Some((name, suffix)) = table.strip_prefix('_').and_then(|it| it.rsplit_once('_')) else {
        return false;
    };
    // The first adds underscores until the name is free, and the second can add a timestamp.
    let undated = name.trim_end_matches(|it: char| it.is_ascii_digit()).trim_end_matches('_');
    ["new", "old", "gho", "ghc", "ghk", "del"].contains(&suffix)
        && [name, name.trim_start_matches('_'), undated].into_iter().any(exists)
}

impl TableScope {
    pub(super) async fn read(
        connection: &mut MySqlConnection,
        options: &Options,
    ) -> Result<Self, MySqlError> {
        let mut scope = Self {
            database: options.text("database").to_owned(),
            listed: BTreeSet::new(),
            exclusions: Exclusions::new(options),
            ignores_case: connection.value("SELECT @@lower_case_table_names").await? != "0",
        };
        for name in options.list("tables") {
            let qualified =
                name.split_once('.').filter(|(it, _)| scope.is_same_name(it, &scope.database));
            scope.listed.insert(qualified.map_or(name, |(_, table)| table).to_owned());
        }
        Ok(scope)
    }

    pub(super) fn is_same_name(&self, one: &str, other: &str) -> bool {
        one == other || self.ignores_case && one.to_lowercase() == other.to_lowercase()
    }

    pub(super) fn qualified(&self, table: &str) -> String {
        format!("{}.{table}", self.database)
    }

    pub(super) fn wants(&self, table: &str) -> bool {
        (self.listed.is_empty() || self.listed.iter().any(|it| self.is_same_name(it, table)))
            && !self.exclusions.has_table(&self.qualified(table))
    }

    fn without_excluded(
        &self,
        table: &str,
        mut columns: Vec<ColumnDefinition>,
    ) -> Result<Vec<ColumnDefinition>, UnsupportedTable> {
        let table = self.qualified(table);
        let is_excluded =
            |column: &ColumnDefinition| self.exclusions.has_column(&table, &column.name);
        if let Some(key) = columns.iter().find(|column| column.is_key && is_excluded(column)) {
            return Err(UnsupportedTable::ExcludedKey(key.name.clone()));
        }
        columns.retain(|column| !is_excluded(column));
        Ok(columns)
    }

    /// Reads the wanted tables that the user may see, or `only` one.
    pub(super) async fn catalog(
        &self,
        connection: &mut MySqlConnection,
        only: Option<&str>,
    ) -> Result<Catalog, MySqlError> {
        let mut filter = format!("TABLE_SCHEMA = {}", literal(&self.database));
        filter.extend(only.map(|table| format!(" AND TABLE_NAME = {}", literal(table))));
        let columns = format!(
            "SELECT TABLE_NAME, {} FROM information_schema.COLUMNS WHERE {filter} \
             ORDER BY ORDINAL_POSITION",
            ColumnDefinition::CATALOG_FIELDS
        );
        let mut definitions = BTreeMap::<String, Vec<_>>::new();
        for [table, fields @ ..] in connection.rows::<8>(&columns).await? {
            definitions.entry(table).or_default().push(ColumnDefinition::of_catalog(&fields));
        }

        let tables = format!(
            "SELECT TABLE_NAME, TABLE_TYPE, ENGINE FROM information_schema.TABLES WHERE {filter} \
             AND TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED')"
        );
        let mut catalog = Catalog::new();
        for [table, kind, engine] in connection.rows::<3>(&tables).await? {
            let Some(columns) = definitions.remove(&table).filter(|_| self.wants(&table)) else {
                continue;
            };
            let columns: Result<Vec<ColumnDefinition>, _> = columns.into_iter().collect();
            let checked = match columns {
                _ if kind != "BASE TABLE" => Err(UnsupportedTable::SystemVersioning),
                // With a key, the changes after the snapshot's position correct its rows.
                Ok(columns) if engine != "InnoDB" && !columns.iter().any(|it| it.is_key) => {
                    Err(UnsupportedTable::EngineWithoutKey(engine))
                }
                columns => columns.and_then(|columns| self.without_excluded(&table, columns)),
            };
            catalog.insert(table, checked);
        }
        Ok(catalog)
    }

    /// The foreign keys of the database and of those that it refers to, unless the binlog has their
    /// changes.
    pub(super) async fn foreign_keys(
        &self,
        connection: &mut MySqlConnection,
    ) -> Result<Option<ForeignKeys>, MySqlError> {
        let is_native =
            connection.rows::<2>("SHOW GLOBAL VARIABLES LIKE 'innodb_native_foreign_keys'").await?;
        if is_native.iter().any(|[_, value]| value == "OFF") {
            return Ok(None);
        }

        let mut keys = ForeignKeys::default();
        let mut pending = vec![self.database.clone()];
        let mut seen = BTreeSet::from([self.database.to_lowercase()]);
        while let Some(database) = pending.pop() {
            // MariaDB hides `REFERENTIAL_CONSTRAINTS`, which has the actions, from a user who only reads.
            let query = format!(
                "SELECT DISTINCT TABLE_NAME, REFERENCED_TABLE_SCHEMA \
                 FROM information_schema.KEY_COLUMN_USAGE \
                 WHERE TABLE_SCHEMA = {} AND REFERENCED_TABLE_NAME IS NOT NULL",
                literal(&database)
            );
            for [table, referenced] in connection.rows::<2>(&query).await? {
                let statement = connection.definition(&database, &table).await?;
                keys.add((&database, &table), &statement);
                pending.extend(seen.insert(referenced.to_lowercase()).then_some(referenced));
            }
        }

        // `KEY_COLUMN_USAGE` omits the tables that the user may not read.
        for (database, table) in keys.parents().cloned().collect::<Vec<_>>() {
            let query =
                format!("SHOW CREATE TABLE {}.{}", quoted_name(&database), quoted_name(&table));
            match connection.execute(&query).await {
                Err(error) if DENIED.contains(&error.code()) => keys.hide(&database, &table),
                Ok(()) | Err(MySqlError::Server { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Some(keys))
    }

    /// Each column of the database, with its table as `DATABASE.TABLE`.
    pub(super) async fn columns(
        &self,
        connection: &mut MySqlConnection,
    ) -> Result<Vec<(String, String)>, MySqlError> {
        let query = format!(
            "SELECT TABLE_NAME, COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = {}",
            literal(&self.database)
        );
        let rows = connection.rows::<2>(&query).await?.into_iter();
        Ok(rows.map(|[table, column]| (self.qualified(&table), column)).collect())
    }

    /// Warnings about the table patterns that match nothing.
    pub(super) async fn unused_exclusions(
        &self,
        connection: &mut MySqlConnection,
    ) -> Result<Vec<String>, MySqlError> {
        if self.exclusions.is_empty() {
            return Ok(Vec::new());
        }
        let columns = self.columns(connection).await?.into_iter();
        Ok(self.exclusions.warnings(&Vec::from_iter(columns.map(|(table, _)| table))))
    }

    /// Warnings about the listed tables that do not exist, and those that cannot be captured.
    pub(super) fn warnings(&self, catalog: &Catalog) -> Vec<String> {
        let database = &self.database;
        let mut warnings = Vec::new();
        let exists = |table: &str| catalog.keys().any(|it| self.is_same_name(it, table));
        for table in self.listed.iter().filter(|table| !exists(table) && self.wants(table)) {
            warnings.push(format!(
                "table {database}.{table} does not exist, or SELECT on it is denied"
            ));
        }
        if self.listed.is_empty() && catalog.is_empty() {
            warnings.push(format!("database {database} has no tables that the user may read"));
        }
        for (table, columns) in catalog {
            if let Err(reason) = columns {
                warnings.push(format!("table {database}.{table} is not captured: {reason}"));
            }
        }
        warnings
    }
}
