//! Reads the tables again that a foreign key may have changed, unless their row counts rule that out.
//! A table without a key is only reported.

use std::time::Duration;

use keld_pipes::mysql::{MySqlFlavor, TableStates};

use super::Session;
use super::connection::MySqlConnection;
use super::packets::MySqlError;
use crate::topic_defects::TopicDefects;

/// The pause after a round of reads is at least this long, and a multiple of that round's time. A
/// database with constant cascades so spends at most a fifth of the time on them.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_FACTOR: u32 = 4;

/// The server's time limit for counting a table, below the connection's timeout.
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of rows of the table with the quoted `name`, unless counting them takes too long.
async fn count_rows(reader: &mut MySqlConnection, name: &str) -> Result<Option<usize>, MySqlError> {
    let select = match reader.flavor {
        MySqlFlavor::MySql => {
            format!("SELECT /*+ MAX_EXECUTION_TIME({}) */", COUNT_TIMEOUT.as_millis())
        }
        MySqlFlavor::MariaDb => {
            format!("SET STATEMENT max_statement_time = {} FOR SELECT", COUNT_TIMEOUT.as_secs())
        }
    };
    let mut rows =
        reader.rows_unless_rejected::<1>(&format!("{select} COUNT(*) FROM {name}")).await?;
    Ok(rows.pop().and_then(|[count]| count.parse().ok()))
}

/// Requests a snapshot of a table that a foreign key may have changed, or reports it if it has no key.
/// A second snapshot of such a table stops a `postgres` sink with `sink.snapshot.delete=false`.
fn repair_or_report(
    tables: &mut TableStates,
    defects: &mut TopicDefects,
    table: &str,
    has_key: bool,
) {
    if has_key || tables.needs_snapshot(table) {
        tables.request_snapshot(table, "a foreign key has changed it");
    } else if let Some(topic) = tables.topics.get(table) {
        let reason = format!(
            "copies of {topic} may lack the changes of a cascading foreign key, and a table without \
             a primary key is not read again automatically: run keld pipe resync"
        );
        defects.add(topic, reason);
    }
}

impl Session<'_> {
    /// Reads the foreign keys through which a change can reach other tables.
    pub(super) async fn read_dependencies(&mut self) -> Result<(), MySqlError> {
        self.await_ddl().await?;

        self.checkpoint.capture.foreign_keys = self.scope.foreign_keys(&mut self.control).await?;
        self.checkpoint.capture.are_dependencies_stale = false;
        Ok(())
    }

    /// The tables to check now. A snapshot in parts ends first, or it might never end.
    pub(super) fn due_cascades(&self) -> Vec<String> {
        if self.now() < self.cascades_at {
            return Vec::new();
        }
        let capture = &self.checkpoint.capture;
        let is_ready = |table: &&String| {
            capture.catalog.get(*table).is_some_and(Result::is_ok)
                && !capture.tables.needs_snapshot(table)
        };
        capture.tables.cascades.keys().filter(is_ready).cloned().collect()
    }

    pub(super) async fn repair_cascades(&mut self) -> Result<(), MySqlError> {
        let began = self.now();
        for table in self.due_cascades() {
            self.snapshot_table(table).await?;
            self.cascades_at = self.now() + PAUSE_MIN.max((self.now() - began) * PAUSE_FACTOR);
        }
        Ok(())
    }

    /// Counts a table with a cascading foreign key in the consistent read of `reader`, which is at
    /// the source's position. Returns whether the table is not to be read, because it is unchanged or
    /// only reported.
    pub(super) async fn settle_cascade(
        &mut self,
        reader: &mut MySqlConnection,
        (table, quoted): (&str, &str),
    ) -> Result<bool, MySqlError> {
        let capture = &mut self.checkpoint.capture;
        if capture.tables.cursors.contains_key(table) {
            return Ok(false);
        }

        let expected = capture.row_counts.remove(table);
        let keys = capture.foreign_keys.as_ref();
        let can_change = keys.is_some_and(|it| it.can_change(&self.scope.database, table));
        // A foreign key may have been dropped after it cascaded.
        if !can_change && !capture.tables.cascades.contains_key(table) {
            return Ok(false);
        }
        let count = if can_change { count_rows(reader, quoted).await? } else { None };
        capture.row_counts.extend(count.map(|count| (table.to_owned(), count)));

        let only_deletes = capture.tables.cascades.remove(table).is_some_and(|it| it.only_deletes);
        if !only_deletes || count.is_none() || count != expected {
            let columns = capture.catalog.get(table).and_then(|it| it.as_ref().ok());
            let has_key = columns.into_iter().flatten().any(|column| column.is_key);
            let defects = &mut self.checkpoint.positions.defects;
            repair_or_report(&mut capture.tables, defects, table, has_key);
        }
        Ok(!capture.tables.needs_snapshot(table))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_cascade_to_a_table_without_a_key_is_reported_and_not_read_again() {
        for has_key in [true, false] {
            let mut tables = TableStates::default();
            let mut defects = TopicDefects::load(&BTreeMap::new());
            tables.topics.insert("tags".to_owned(), "db.shop.tags".to_owned());

            repair_or_report(&mut tables, &mut defects, "tags", has_key);
            assert_eq!(tables.needs_snapshot("tags"), has_key);
            assert_eq!(defects.first("db.shop.tags").is_none(), has_key);
        }
    }
}
