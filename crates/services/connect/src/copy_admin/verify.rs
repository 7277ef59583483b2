//! Compares a PostgreSQL or MySQL table with its PostgreSQL copy while both change.
//!
//! One pass compares the checksums of key ranges, and then those of the rows in each range that
//! differs. `suspects` decides which of these rows were only in flight. Reports contain no values.

use std::time::Duration;

use keld_client::Client;
use keld_pipes::postgres::{identifier, quoted};
use keld_pipes::{Options, Pipe, PipeDirection};
use serde::Serialize;

use super::checksums::{self, ChecksumTable, ROWS_MAX};
use super::comparison::{Comparison, Source, VerifyProgress};
use super::mysql_table::{self, MySqlTable};
use super::suspects::Suspects;
use super::{CopyError, SourceTable, read_state, source_tables};
use crate::connector_types::KINDS;
use crate::postgres::{PgConfig, PgConnection, is_data_error, sqlstate};
use crate::sinks::postgres::{find_table, table_name};
use crate::sources::mysql::table_reader::TableReader;
use crate::worker_context::AllowedDirectories;

/// Without `row_security = off`, a policy would hide rows instead of causing an error.
const SESSION_SETTINGS: &str =
    "SET default_transaction_read_only = on; SET row_security = off; SET jit = off";

/// The result of comparing one table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// The copy has every row of the source, and no other.
    Equal,
    /// The copy has caught up and differs.
    Differs,
    /// The comparison could not be completed.
    Unknown,
}

/// The comparison of one table. A number is `None` if it is unknown.
#[derive(Clone, Debug, Serialize)]
pub struct TableReport {
    /// The source table as `SCHEMA.TABLE`, or its topic if the table is unknown.
    pub table: String,
    /// The verdict.
    pub result: Verdict,
    /// The number of source rows that were compared.
    pub rows: Option<u64>,
    /// The number of rows that only the source has.
    pub missing: Option<u64>,
    /// The number of rows that only the copy has.
    pub extra: Option<u64>,
    /// The number of rows that have other values in the copy.
    pub changed: Option<u64>,
    /// The cause of the verdict, if the numbers do not show it.
    pub reason: String,
}

/// The connection to the database of a source.
enum SourceConnection {
    Postgres(Box<PgConnection>),
    MySql(Box<TableReader>),
}

/// One topic of a `postgres` sink, with the table that it copies.
pub struct CopyPair {
    sink: Pipe,
    topic: String,
    /// The source table, or why the copy cannot be compared with one.
    source: Result<SourceTable, String>,
}

fn options(pipe: &Pipe) -> &Options {
    match &pipe.way {
        PipeDirection::In { options, .. } | PipeDirection::Out { options, .. } => options,
    }
}

async fn connect(client: &Client, pipe: &Pipe) -> Result<PgConnection, String> {
    let config = PgConfig::new(&AllowedDirectories::Any, options(pipe))?;
    let mut connection =
        PgConnection::open(client.env(), &config, false).await.map_err(|error| {
            format!("cannot reach the database of pipe {} from this machine: {error}", pipe.name)
        })?;
    connection.rows(SESSION_SETTINGS).await?;
    Ok(connection)
}

impl CopyPair {
    /// The copies that the sink `name` writes, or only that of the source table `only`.
    pub async fn of_sink(
        client: &Client,
        name: &str,
        only: Option<&str>,
    ) -> Result<Vec<Self>, CopyError> {
        let state = read_state(client).await?;
        let refused =
            |reason: &str| CopyError::Refused(format!("cannot verify pipe {name}: {reason}"));
        let definition = state.pipes.get(name);
        let definition =
            definition.ok_or_else(|| refused("it does not exist; see `keld pipe list`"))?;
        let sink = Pipe::parse(name, &definition.settings, KINDS);
        let sink = sink.map_err(|error| refused(&error.to_string()))?;
        let PipeDirection::Out { kind, .. } = &sink.way else {
            return Err(refused("it is a source; name the postgres sink that writes the copy"));
        };
        if kind.name != "postgres" {
            let reason =
                format!("it has sink={}, and only PostgreSQL copies can be compared", kind.name);
            return Err(refused(&reason));
        }
        if !sink.steps.is_empty() {
            return Err(refused("it has transforms, so its rows need not equal the source's"));
        }

        let mut tables = source_tables(client, &state).await?;
        let resolved = sink.with_topics(tables.iter().map(|table| table.topic.as_str()));
        let from: Vec<String> = resolved.consumed_topics().map(str::to_owned).collect();
        if from.is_empty() {
            return Err(refused("`from` matches no topic of a postgres or mysql source"));
        }
        let target = |topic: &str| table_name(options(&sink).text("table"), topic);
        let mut pairs = Vec::new();
        for topic in &from {
            let mut found: Vec<_> = tables.extract_if(.., |it| it.topic == *topic).collect();
            if only.is_some_and(|only| only != topic && !found.iter().any(|it| it.is_named(only))) {
                continue;
            }
            let is_shared = from.iter().any(|it| it != topic && target(it) == target(topic));
            let source = match found.pop() {
                None => {
                    Err("no postgres or mysql source of this cluster has written the topic"
                        .to_owned())
                }
                Some(_) if is_shared || !found.is_empty() => {
                    Err("the copy receives the rows of several tables".to_owned())
                }
                Some(table) if !table.pipe.steps.is_empty() => {
                    Err(format!("pipe {} has transforms", table.pipe.name))
                }
                Some(table) => Ok(table),
            };
            pairs.push(Self { sink: sink.clone(), topic: topic.clone(), source });
        }
        match only {
            Some(only) if pairs.is_empty() => {
                Err(refused(&format!("it copies no table {only}; it reads {}", from.join(", "))))
            }
            _ => Ok(pairs),
        }
    }

    /// The source table as `SCHEMA.TABLE`, or its topic if the table is unknown.
    pub fn name(&self) -> String {
        self.source.as_ref().map_or_else(|_| self.topic.clone(), SourceTable::qualified_name)
    }

    /// Compares the copy with its source. After the scan, waits up to `timeout` for the pipes to
    /// catch up and for changing rows to be seen equal.
    pub async fn verify(
        &self,
        client: &Client,
        timeout: Duration,
        progress: &mut (dyn FnMut(VerifyProgress) + Send),
    ) -> TableReport {
        let compared = match &self.source {
            Ok(table) => Box::pin(self.compare(client, table, timeout, progress)).await,
            Err(reason) => Err(reason.clone()),
        };
        compared.unwrap_or_else(|error| {
            // The server's message would quote the value.
            let reason = match is_data_error(&error) {
                true => {
                    format!(
                        "a key or a value does not fit the copy's types (SQLSTATE {})",
                        sqlstate(&error)
                    )
                }
                false => error,
            };
            self.report(Verdict::Unknown, reason)
        })
    }

    fn report(&self, result: Verdict, reason: String) -> TableReport {
        let table = self.name();
        TableReport { table, result, rows: None, missing: None, extra: None, changed: None, reason }
    }

    async fn compare(
        &self,
        client: &Client,
        table: &SourceTable,
        timeout: Duration,
        progress: &mut (dyn FnMut(VerifyProgress) + Send),
    ) -> Result<TableReport, String> {
        let source_name = format!("{}.{}", identifier(&table.schema), identifier(&table.name));
        let (source, mut columns) = if table.pipe.kind().name == "mysql" {
            let reader =
                Box::pin(TableReader::open(client, options(&table.pipe), &table.name)).await;
            let reader = reader.map_err(|error| error.to_string())?;
            let columns = mysql_table::columns(&reader);
            (SourceConnection::MySql(Box::new(reader)), columns)
        } else {
            let mut connection = connect(client, &table.pipe).await?;
            let columns = checksums::columns(&mut connection, &source_name).await?;
            (SourceConnection::Postgres(Box::new(connection)), columns)
        };
        if columns.is_empty() {
            return Err("the source table no longer exists".to_owned());
        }

        let mut copy = connect(client, &self.sink).await?;
        let setting = options(&self.sink).text("table");
        let (name, exists) = find_table(client, &mut copy, setting, &self.topic).await?;
        if !exists {
            return Ok(self.report(Verdict::Differs, format!("the copy has no table {name}")));
        }
        let copied = checksums::columns(&mut copy, &quoted(&name)).await?;
        let is_copied = |name: &str| copied.iter().any(|it| it.name == name);
        columns.retain(|it| !it.is_generated || is_copied(&it.name));
        if let Some(column) = columns.iter().find(|it| !is_copied(&it.name)) {
            let reason = format!("the copy has no column {}", column.name);
            return Ok(self.report(Verdict::Differs, reason));
        }

        let has_key = columns.iter().any(|column| column.is_key);
        // Without a key, one query reads the whole table.
        copy.timeout = copy.timeout.filter(|_| has_key);
        let source = match source {
            SourceConnection::Postgres(mut connection) => {
                connection.timeout = connection.timeout.filter(|_| has_key);
                Source::postgres(*connection, &source_name, &columns).await?
            }
            SourceConnection::MySql(reader) => {
                let converter = connect(client, &self.sink).await?;
                Source::MySql(Box::new(MySqlTable::new(*reader, converter).await?))
            }
        };
        let mut comparison = Comparison {
            client,
            sink: &self.sink,
            table,
            source,
            copy: ChecksumTable::new(copy, &quoted(&name), &columns),
            suspects: Suspects::default(),
            progress,
        };
        let (rows, is_whole) = comparison.scan().await?;
        let obstacle = comparison.recheck(client.env().clock.monotonic() + timeout).await?;

        let suspects = comparison.suspects;
        let stopped = format!("the scan stopped after {ROWS_MAX} rows that were not the same");
        let obstacle = obstacle.or((!is_whole).then_some(stopped));
        let result = match (suspects.has_differences(), &obstacle) {
            (true, _) => Verdict::Differs,
            (false, Some(_)) => Verdict::Unknown,
            (false, None) => Verdict::Equal,
        };
        let is_uncounted = result == Verdict::Differs && !has_key;
        let keyless = "rows cannot be matched without a primary key".to_owned();
        let reason = obstacle.or(is_uncounted.then_some(keyless)).unwrap_or_default();
        let count = |count: u64| (reason.is_empty() || count > 0 && !is_uncounted).then_some(count);
        Ok(TableReport {
            rows: Some(rows),
            missing: count(suspects.missing),
            extra: count(suspects.extra),
            changed: count(suspects.changed),
            ..self.report(result, reason.clone())
        })
    }
}
