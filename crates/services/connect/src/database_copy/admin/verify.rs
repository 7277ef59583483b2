//! Compares a PostgreSQL or MySQL table with its PostgreSQL or Iceberg copy while both change.
//!
//! One pass finds the rows whose checksums differ, and `suspects` decides which of them were only in
//! flight. Reports contain no values.

use std::time::Duration;

use keld_client::{Client, ClientError};
use keld_pipes::exclusions::Exclusions;
use keld_pipes::mysql::GtidSet;
use keld_pipes::postgres::{identifier, quoted, replacements};
use keld_pipes::{Options, Pipe, PipeDirection};
use keld_types::TopicName;
use serde::Serialize;

use super::checksums::{self, ChecksumTable, TableColumn};
use super::comparison::{Comparison, TablePair, catch_up, pause};
use super::event_rows::{EventRows, PostgresRows};
use super::iceberg_pair::IcebergPair;
use super::mysql_table::{self, MySqlTable};
use super::postgres_pair::{Original, PostgresPair};
use super::source_log::SourceLog;
use super::suspects::{Suspects, VerifyProgress};
use super::verify_error::VerifyError;
use super::{CopyError, SourceTable, read_state, source_tables};
use crate::connector_types::KINDS;
use crate::postgres::{PgConfig, PgConnection};
use crate::sinks::iceberg::table_reader::IcebergReader;
use crate::sinks::postgres::{find_table, is_one_table};
use crate::source_offsets;
use crate::sources::mysql::MySqlError;
use crate::sources::mysql::table_reader::{TableReader, stored_exclusions};
use crate::sources::postgres;

/// Without `row_security = off`, a policy would hide rows instead of causing an error.
const SETTINGS: [&str; 3] = ["transaction_read_only = on", "row_security = off", "jit = off"];

/// How long a sink that has all records may take to add a table or a column that no record has.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(15);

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
    /// The connection, and the table as a `FROM` item.
    Postgres(Box<PgConnection>, String),
    MySql(Box<TableReader>),
}

/// A source table that is ready to be read.
struct OpenSource {
    connection: SourceConnection,
    /// The columns, starting with the key.
    columns: Vec<TableColumn>,
    /// The database's estimate of the rows, or 0.
    estimate: u64,
    log: SourceLog,
}

/// One topic of a `postgres` or `table` sink, with the table that it copies.
pub struct CopyPair {
    sink: Pipe,
    topic: String,
    /// The source table, or why the copy cannot be compared with one.
    source: Result<SourceTable, NoSingleSource>,
}

/// The reason why a topic's copy has no source table to be compared with.
#[derive(Debug, thiserror::Error)]
enum NoSingleSource {
    #[error("no postgres or mysql source of this cluster has written the topic yet")]
    NotCaptured,
    #[error("the copy receives the rows of several tables")]
    SharedCopy,
    #[error("pipe {pipe} has transforms")]
    Transformed { pipe: String },
}

/// The part of a source table that its copy lacks.
#[derive(Debug, thiserror::Error)]
enum MissingPart {
    #[error("the copy has no table {0}")]
    Table(String),
    #[error("the copy has no column {0}")]
    Column(String),
}

fn options(pipe: &Pipe) -> &Options {
    match &pipe.way {
        PipeDirection::In { options, .. } | PipeDirection::Out { options, .. } => options,
    }
}

fn is_iceberg(sink: &Pipe) -> bool {
    sink.kind().name == "table"
}

async fn connect(client: &Client, pipe: &Pipe) -> Result<PgConnection, VerifyError> {
    let config = PgConfig::for_command(options(pipe))?;
    let opened = PgConnection::open(client.env(), &config, false).await;
    let mut connection =
        opened.map_err(|reason| VerifyError::Unreachable { pipe: pipe.name.clone(), reason })?;
    for setting in connection.without_time_limits().into_iter().chain(SETTINGS) {
        connection.set_local(setting);
    }
    Ok(connection)
}

/// Whether `table` and its topic are both gone, so that a pattern no longer includes it.
async fn is_retired(client: &Client, table: &SourceTable) -> bool {
    let topic = TopicName::new(table.topic.as_str());
    let is_deleted = match client.topic(&topic, false).await {
        Err(error) => matches!(error, ClientError::Topic { .. }) && !error.is_topic_denied(),
        Ok(_) => false,
    };
    is_deleted
        && matches!(
            OpenSource::new(client, table).await,
            Err(VerifyError::SourceGone | VerifyError::MySql(MySqlError::TableGone))
        )
}

impl OpenSource {
    async fn new(client: &Client, table: &SourceTable) -> Result<Self, VerifyError> {
        let mut exclusions = Exclusions::new(options(&table.pipe));
        if !exclusions.is_empty() {
            let stored = source_offsets::read(client, &format!("{}/*/", table.pipe.name)).await?;
            let earlier = postgres::stored_exclusions(&stored).or(stored_exclusions(&stored));
            exclusions.inherit(&earlier.unwrap_or_default());
        }

        if table.pipe.kind().name == "mysql" {
            let settings = (options(&table.pipe), &exclusions);
            let reader = Box::pin(TableReader::open(client, settings, &table.name)).await?;
            let log = Box::pin(TableReader::open(client, settings, &table.name)).await?;
            return Ok(Self {
                columns: mysql_table::columns(&reader),
                estimate: reader.estimate,
                connection: SourceConnection::MySql(Box::new(reader)),
                log: SourceLog::MySql(Box::new(log), GtidSet::default()),
            });
        }

        let name = format!("{}.{}", identifier(&table.schema), identifier(&table.name));
        let mut connection = connect(client, &table.pipe).await?;
        let mut columns = checksums::columns(&mut connection, &name).await?;
        columns.retain(|it| !exclusions.has_column(&table.qualified_name(), &it.name));
        if columns.is_empty() {
            return Err(VerifyError::SourceGone);
        }
        let (from, estimate) = checksums::source_item(&mut connection, &name).await?;
        let connection = SourceConnection::Postgres(Box::new(connection), from);
        let log = SourceLog::Postgres(Box::new(connect(client, &table.pipe).await?), String::new());
        Ok(Self { connection, columns, estimate, log })
    }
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
        let sink = definition.parse(name, KINDS);
        let sink = sink.map_err(|error| refused(&error.to_string()))?;
        let PipeDirection::Out { kind, .. } = &sink.way else {
            return Err(refused("it is a source; name the sink that writes the copy"));
        };
        if kind.name != "postgres"
            && !(is_iceberg(&sink) && options(&sink).text("mode") == "upsert")
        {
            return Err(refused(
                "only sink=postgres, and sink=table with sink.mode=upsert, write copies",
            ));
        }
        if !sink.steps.is_empty() {
            return Err(refused("it has transforms, so its rows need not equal the source's"));
        }

        let mut tables = source_tables(client, &state).await?;
        let mut topics = Vec::new();
        for table in &tables {
            if sink.consumes(&table.topic) && !Box::pin(is_retired(client, table)).await {
                topics.push(table.topic.clone());
            }
        }
        let resolved = sink.with_topics(topics.iter().map(String::as_str));
        let from: Vec<String> = resolved.consumed_topics().map(str::to_owned).collect();
        if from.is_empty() {
            return Err(refused(
                "no postgres or mysql source has read a table that `from` matches yet: if the \
                 source is new, repeat in a few seconds; otherwise check `from` and `keld pipe list`",
            ));
        }
        let is_shared =
            !is_iceberg(&sink) && from.len() > 1 && is_one_table(options(&sink).text("table"));
        let mut pairs = Vec::new();
        for topic in &from {
            let mut found: Vec<_> = tables.extract_if(.., |it| it.topic == *topic).collect();
            if only.is_some_and(|only| only != topic && !found.iter().any(|it| it.is_named(only))) {
                continue;
            }
            let source = match found.pop() {
                None => Err(NoSingleSource::NotCaptured),
                Some(_) if is_shared || !found.is_empty() => Err(NoSingleSource::SharedCopy),
                Some(table) if !table.pipe.steps.is_empty() => {
                    Err(NoSingleSource::Transformed { pipe: table.pipe.name })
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
        let table = match &self.source {
            Ok(table) => table,
            Err(reason) => return self.report(Verdict::Unknown, reason.to_string()),
        };
        let compared = Box::pin(self.compare(client, table, timeout, progress)).await;
        compared.unwrap_or_else(|error| self.report(Verdict::Unknown, error.to_string()))
    }

    fn report(&self, result: Verdict, reason: String) -> TableReport {
        let table = self.name();
        TableReport { table, result, rows: None, missing: None, extra: None, changed: None, reason }
    }

    /// Opens the Iceberg copy. `estimate` is that of the source's rows.
    async fn iceberg_pair(
        &self,
        client: &Client,
        (source, columns): (SourceConnection, Vec<TableColumn>),
        estimate: u64,
    ) -> Result<TablePair, VerifyError> {
        let source = match source {
            SourceConnection::Postgres(connection, from) => EventRows::Postgres(Box::new(
                PostgresRows::open(*connection, &from, &columns).await?,
            )),
            SourceConnection::MySql(reader) => EventRows::MySql(reader),
        };
        let typed = source.columns();
        let copy = IcebergReader::open(client.env(), &self.sink, &self.topic, typed).await?;
        let key = columns.into_iter().filter(|it| it.is_key).map(|it| it.name).collect();
        Ok(TablePair::Iceberg(Box::new(IcebergPair { source, copy, key, estimate })))
    }

    /// Opens the PostgreSQL copy. The inner error is the table or column that it lacks.
    async fn postgres_pair(
        &self,
        client: &Client,
        (source, mut columns): (SourceConnection, Vec<TableColumn>),
        estimate: u64,
    ) -> Result<Result<TablePair, MissingPart>, VerifyError> {
        let mut copy = connect(client, &self.sink).await?;
        let setting = options(&self.sink).text("table");
        let captured = self.source.as_ref().ok().map(|table| &table.captured);
        let (name, exists) =
            find_table(&mut copy, (&self.sink.name, setting), &self.topic, captured).await?;
        if !exists {
            return Ok(Err(MissingPart::Table(name)));
        }
        let replaces = options(&self.sink).text("unsupported") == "replace";
        for column in columns.iter_mut().filter(|_| replaces) {
            if let Some(name) = replacements::column_name(&column.name) {
                column.name = name;
            }
        }
        let copied = checksums::columns(&mut copy, &quoted(&name)).await?;
        let is_copied = |name: &str| copied.iter().any(|it| it.name == name);
        columns.retain(|it| !it.is_generated || is_copied(&it.name));
        if let Some(column) = columns.iter().find(|it| !is_copied(&it.name)) {
            return Ok(Err(MissingPart::Column(column.name.clone())));
        }

        for column in &mut columns {
            column.ignores_scale = copied.iter().any(|it| it.has_other_scale_than(column));
        }

        let source = match source {
            SourceConnection::Postgres(connection, from) => {
                Original::Postgres(Box::new(ChecksumTable::new(*connection, &from, &columns)))
            }
            SourceConnection::MySql(reader) => {
                let converter = connect(client, &self.sink).await?;
                Original::MySql(Box::new(
                    MySqlTable::new(*reader, converter, &columns, replaces).await?,
                ))
            }
        };
        let copy = ChecksumTable::new(copy, &quoted(&name), &columns);
        Ok(Ok(TablePair::Postgres(Box::new(PostgresPair { source, copy, estimate }))))
    }

    /// Opens the PostgreSQL copy once the pipes have caught up, because the sink may be about to
    /// create the table or column that it lacks. The inner error is the final report.
    async fn await_postgres_pair(
        &self,
        client: &Client,
        table: &SourceTable,
        log: &mut SourceLog,
        timeout: Duration,
    ) -> Result<Result<TablePair, TableReport>, VerifyError> {
        let deadline = client.env().clock.monotonic() + timeout;
        let lag = match catch_up(client, (table, &self.sink), log, deadline, &mut || ()).await {
            // A table that never had a row may have no topic.
            Err(VerifyError::Client(error @ ClientError::Topic { .. }))
                if !error.is_topic_denied() =>
            {
                None
            }
            lag => lag?,
        };

        let deadline = deadline.min(client.env().clock.monotonic() + SCHEMA_TIMEOUT);
        let pair = loop {
            let OpenSource { connection, columns, estimate, .. } =
                Box::pin(OpenSource::new(client, table)).await?;
            let pair =
                Box::pin(self.postgres_pair(client, (connection, columns), estimate)).await?;
            if pair.is_ok()
                || !table.captured.topic.has_same_columns
                || !pause(client, deadline).await
            {
                break pair;
            }
        };
        Ok(pair.map_err(|lacked| match lag {
            Some(lag) => self.report(Verdict::Unknown, format!("{lacked}, and {lag}")),
            None => self.report(
                Verdict::Differs,
                format!("{lacked}: the sink creates it with the table's next row or resync"),
            ),
        }))
    }

    /// Returns the final report if `copy` has an outdated column even after the pipes have caught up.
    async fn await_columns(
        &self,
        client: &Client,
        table: &SourceTable,
        copy: &mut IcebergReader,
        log: &mut SourceLog,
        timeout: Duration,
    ) -> Result<Option<TableReport>, VerifyError> {
        if copy.outdated_column(&self.topic, &table.captured).await?.is_none() {
            return Ok(None);
        }

        let deadline = client.env().clock.monotonic() + timeout;
        let lag = catch_up(client, (table, &self.sink), log, deadline, &mut || ()).await?;
        let outdated = copy.outdated_column(&self.topic, &table.captured).await?;
        Ok(outdated.map(|reason| match lag {
            Some(lag) => self.report(Verdict::Unknown, format!("{reason}; {lag}")),
            None => self.report(Verdict::Differs, reason),
        }))
    }

    async fn compare(
        &self,
        client: &Client,
        table: &SourceTable,
        mut timeout: Duration,
        progress: &mut (dyn FnMut(VerifyProgress) + Send),
    ) -> Result<TableReport, VerifyError> {
        let OpenSource { connection, columns, estimate, mut log } =
            Box::pin(OpenSource::new(client, table)).await?;
        let has_key = columns.iter().any(|column| column.is_key);
        let source = (connection, columns);
        let mut pair = if is_iceberg(&self.sink) {
            // A round can take a whole commit interval.
            timeout += 2 * Duration::from_millis(options(&self.sink).number("interval.ms"));
            Box::pin(self.iceberg_pair(client, source, estimate)).await?
        } else {
            match Box::pin(self.postgres_pair(client, source, estimate)).await? {
                Ok(pair) => pair,
                Err(lacked) if !options(&self.sink).is("auto.create") => {
                    let reason = format!("{lacked}: create it, or set sink.auto.create=true");
                    return Ok(self.report(Verdict::Differs, reason));
                }
                Err(_) => {
                    let retry = self.await_postgres_pair(client, table, &mut log, timeout);
                    match Box::pin(retry).await? {
                        Ok(pair) => pair,
                        Err(report) => return Ok(report),
                    }
                }
            }
        };

        if let TablePair::Iceberg(iceberg) = &mut pair {
            let check = self.await_columns(client, table, &mut iceberg.copy, &mut log, timeout);
            if let Some(report) = Box::pin(check).await? {
                return Ok(report);
            }
        }

        let suspects = Suspects::default();
        let sink = &self.sink;
        let mut comparison =
            Comparison { client, sink, table, pair, has_key, log, suspects, progress };
        let (rows, is_whole) = Box::pin(comparison.scan()).await?;
        let found = comparison.suspects.undecided();
        let obstacle = comparison.recheck(client.env().clock.monotonic() + timeout).await?;

        let suspects = comparison.suspects;
        let stopped = format!("the scan stopped after {found} rows that were not the same");
        let obstacle = obstacle.or((!is_whole).then_some(stopped));
        let result = match (suspects.has_differences(), &obstacle) {
            (true, _) => Verdict::Differs,
            (false, Some(_)) => Verdict::Unknown,
            (false, None) => Verdict::Equal,
        };
        let is_counted = obstacle.is_none();
        let count = |count: u64| (is_counted || count > 0).then_some(count);
        Ok(TableReport {
            rows: Some(rows),
            missing: count(suspects.missing),
            extra: count(suspects.extra),
            changed: count(suspects.changed),
            ..self.report(result, obstacle.unwrap_or_default())
        })
    }
}
