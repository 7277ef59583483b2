//! Finds the rows in which a table and its copy differ, while both change.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::Client;
use keld_env::Monotonic;
use keld_pipes::Pipe;
use keld_pipes::mysql::GtidSet;
use keld_pipes::postgres::literal;
use keld_transport::timer;
use keld_types::TopicName;

use super::SourceTable;
use super::checksums::{ChecksumTable, ROWS_MAX, TableColumn};
use super::mysql_table::MySqlTable;
use super::suspects::{Key, Rows, Suspects};
use crate::pipe_context::group_id;
use crate::postgres::PgConnection;
use crate::sink_progress::TopicEnds;
use crate::sources::mysql::table_reader::has_captured;
use crate::sources::postgres::streaming_slot;

/// The interval between two checks of the pipes' positions, and between two rounds.
const POLL: Duration = Duration::from_millis(500);

/// The progress of a verification.
#[derive(Clone, Copy, Debug)]
pub enum VerifyProgress {
    /// Key ranges are being compared.
    Scanning {
        /// The number of rows compared so far.
        rows: u64,
        /// The source's estimate of the table's rows, or 0.
        estimate: u64,
    },
    /// This many rows are checked again once the pipes have caught up.
    Rechecking(usize),
}

/// The table that a copy should equal.
pub(super) enum Source {
    /// The table, and the estimate of its rows.
    Postgres(Box<ChecksumTable>, u64),
    MySql(Box<MySqlTable>),
}

/// The end of a source database's log.
enum LogEnd {
    Lsn(String),
    Gtids(GtidSet),
}

impl Source {
    /// The PostgreSQL table `name`, which is quoted for SQL.
    pub(super) async fn postgres(
        mut connection: PgConnection,
        name: &str,
        columns: &[TableColumn],
    ) -> Result<Self, String> {
        // Inheritance children have their own topics, but a partitioned table has no rows itself.
        let query = format!(
            "SELECT CASE WHEN relkind <> 'p' THEN 'ONLY' END, reltuples::bigint FROM pg_class \
             WHERE oid = to_regclass({})",
            literal(name)
        );
        let [only, estimate] = connection.texts::<2>(&query).await?.pop().unwrap_or_default();
        let table = ChecksumTable::new(connection, &format!("{only} {name}"), columns);
        Ok(Self::Postgres(Box::new(table), estimate.parse().unwrap_or(0)))
    }

    fn estimate(&self) -> u64 {
        match self {
            Self::Postgres(_, estimate) => *estimate,
            Self::MySql(table) => table.reader.estimate,
        }
    }

    async fn look_up(&mut self, keys: &[Key]) -> Result<Rows, String> {
        match self {
            Self::Postgres(table, _) => table.look_up(keys).await,
            Self::MySql(table) => table.look_up(keys).await,
        }
    }

    async fn log_end(&mut self) -> Result<LogEnd, String> {
        let lsn = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
                   ELSE pg_current_wal_flush_lsn() END";
        match self {
            Self::Postgres(table, _) => table.connection.value(lsn).await.map(LogEnd::Lsn),
            Self::MySql(table) => {
                table.reader.executed().await.map(LogEnd::Gtids).map_err(|error| error.to_string())
            }
        }
    }
}

/// A comparison in progress.
pub(super) struct Comparison<'a> {
    pub(super) client: &'a Client,
    pub(super) sink: &'a Pipe,
    pub(super) table: &'a SourceTable,
    pub(super) source: Source,
    pub(super) copy: ChecksumTable,
    pub(super) suspects: Suspects,
    pub(super) progress: &'a mut (dyn FnMut(VerifyProgress) + Send),
}

impl Comparison<'_> {
    /// Finds the rows that are not the same. Returns the number of source rows, and false if it
    /// stopped early.
    pub(super) async fn scan(&mut self) -> Result<(u64, bool), String> {
        let estimate = self.source.estimate();
        let mut rows = 0;
        let mut after = None;
        loop {
            let (count, last, is_whole) = self.scan_range(after.as_ref()).await?;
            rows += count;
            if !is_whole || self.suspects.undecided() >= ROWS_MAX {
                return Ok((rows, false));
            }

            (self.progress)(VerifyProgress::Scanning { rows, estimate });
            after = last;
            if after.is_none() {
                break;
            }
        }

        let is_whole = match self.source {
            Source::Postgres(..) => true,
            Source::MySql(_) => self.scan_copy(rows).await?,
        };
        Ok((rows, is_whole))
    }

    /// Compares the source's range of keys that follows `after`. Returns its number of rows, its
    /// last key unless it is the last range, and whether all its rows were read.
    async fn scan_range(
        &mut self,
        after: Option<&Key>,
    ) -> Result<(u64, Option<Key>, bool), String> {
        match &mut self.source {
            Source::Postgres(table, _) => {
                let last = table.range_end(after).await?;
                let range = table.range(after, last.as_ref());
                let summary = table.summary(&range).await?;
                if summary == self.copy.summary(&range).await? {
                    return Ok((summary.0, last, true));
                }

                let source = table.rows(&range).await?;
                let copy = self.copy.rows(&range).await?;
                self.suspects.add(&source, &copy);
                Ok((summary.0, last, source.len().max(copy.len()) < ROWS_MAX))
            }
            Source::MySql(table) => {
                let (source, last) = table.page(after).await?;
                let keys: Vec<Key> = source.keys().cloned().collect();
                let copy = self.copy.look_up(&keys).await?;
                self.suspects.add(&source, &copy);
                Ok((keys.len() as u64, last, true))
            }
        }
    }

    /// Looks up the copy's rows in the source, to find those that only the copy has. Returns false
    /// if it stopped early.
    async fn scan_copy(&mut self, source_rows: u64) -> Result<bool, String> {
        let mut rows = 0;
        let mut after = None;
        loop {
            let last = self.copy.range_end(after.as_ref()).await?;
            let range = self.copy.range(after.as_ref(), last.as_ref());
            let copy = self.copy.rows(&range).await?;
            let keys: Vec<Key> = copy.keys().cloned().collect();
            let source = self.source.look_up(&keys).await?;
            self.suspects.add(&source, &copy);
            if self.suspects.undecided().max(keys.len()) >= ROWS_MAX {
                return Ok(false);
            }

            rows += keys.len() as u64;
            (self.progress)(VerifyProgress::Scanning { rows, estimate: source_rows });
            after = last;
            if after.is_none() {
                return Ok(true);
            }
        }
    }

    /// Decides each suspect row. Returns why some are undecided at `deadline`.
    pub(super) async fn recheck(&mut self, deadline: Monotonic) -> Result<Option<String>, String> {
        while self.suspects.undecided() > 0 {
            let keys = self.suspects.keys();
            if !self.pause(deadline).await {
                return Ok(Some(format!(
                    "{} rows were still changing or unconfirmed: repeat with a longer --wait",
                    keys.len()
                )));
            }

            let before = self.source.look_up(&keys).await?;
            if let Some(pipe) = self.lagging_pipe(deadline).await? {
                return Ok(Some(format!(
                    "pipe {pipe} did not catch up in time: see `keld pipe explain {pipe}`"
                )));
            }
            let copy = self.copy.look_up(&keys).await?;
            let after = self.source.look_up(&keys).await?;
            self.suspects.decide(&before, &copy, &after);
        }
        Ok(None)
    }

    /// Waits until the copy has every change that the source database has committed by now. Returns
    /// the name of the pipe that is still behind at `deadline`.
    async fn lagging_pipe(&mut self, deadline: Monotonic) -> Result<Option<String>, String> {
        let end = self.source.log_end().await?;
        while !self.is_captured(&end).await? {
            if !self.pause(deadline).await {
                return Ok(Some(self.table.pipe.name.clone()));
            }
        }

        let client = self.client;
        let group = group_id(self.sink);
        let topic = TopicName::new(self.table.topic.as_str());
        let mut ends = TopicEnds::of(client, &topic).await.map_err(|error| error.to_string())?;
        loop {
            let reached = ends.are_reached(client, &group, BTreeMap::new()).await;
            if reached.map_err(|error| error.to_string())? {
                return Ok(None);
            }
            if !self.pause(deadline).await {
                return Ok(Some(self.sink.name.clone()));
            }
        }
    }

    /// Whether the source pipe has written all changes up to `end`, and has no snapshot pending.
    async fn is_captured(&mut self, end: &LogEnd) -> Result<bool, String> {
        let pipe = self.table.pipe.name.as_str();
        match (end, &mut self.source) {
            (LogEnd::Gtids(executed), _) => {
                has_captured(self.client, (pipe, self.table.name.as_str()), executed).await
            }
            (LogEnd::Lsn(lsn), Source::Postgres(table, _)) => {
                let Some(slot) = streaming_slot(self.client, pipe).await? else { return Ok(false) };
                let query = format!(
                    "SELECT confirmed_flush_lsn >= {} FROM pg_replication_slots WHERE slot_name = {}",
                    literal(lsn),
                    literal(&slot)
                );
                Ok(table.connection.value(&query).await? == "t")
            }
            (LogEnd::Lsn(_), Source::MySql(_)) => Ok(false),
        }
    }

    /// Reports progress and waits briefly. Returns false if `deadline` has passed.
    async fn pause(&mut self, deadline: Monotonic) -> bool {
        (self.progress)(VerifyProgress::Rechecking(self.suspects.undecided()));
        let clock = &*self.client.env().clock;
        timer::sleep(clock, POLL).await;
        clock.monotonic() < deadline
    }
}
