//! Reads the existing rows of each table, as of one position in the binlog.
//!
//! A table is locked only while a consistent read begins and the position is read. The source
//! streams up to that position, and then reads the rows, so each change is either in the snapshot
//! or after it. With `source.snapshot.rows`, each consistent read takes one range of a table's keys.
//! Changes of unread rows are streamed too, which is harmless because they have whole rows.
//!
//! Only one table is locked at a time. Waiting for a second lock can deadlock with a transaction
//! that writes both tables, and MySQL then aborts that transaction.

use std::time::Duration;

use keld_pipes::mysql::{ColumnDefinition, GtidSet, SnapshotRows, TableDefinition, quoted_name};

use super::catalog::Catalog;
use super::connection::MySqlConnection;
use super::key_ranges::next_range;
use super::packets::MySqlError;
use super::table_key::TableKey;
use super::{BYTES_MAX, Session};

/// How long the source streams before it retries a snapshot that failed. The time doubles up to
/// `SNAPSHOT_BACKOFF_MAX`, because writers wait during each attempt to lock their table.
pub(super) const SNAPSHOT_BACKOFF: Duration = Duration::from_secs(5);
const SNAPSHOT_BACKOFF_MAX: Duration = Duration::from_secs(160);

/// Bounds how long writers queue behind the lock request, and how long the lock is held if this
/// node stalls. Without `autocommit`, InnoDB also waits for prepared XA transactions.
const LOCK_SETTINGS: &str =
    "SET autocommit = 0, lock_wait_timeout = 1, innodb_lock_wait_timeout = 1, wait_timeout = 10";

const LOCK_TIMEOUT: u64 = 1205;

impl Session<'_> {
    /// The tables that need a snapshot and can have one.
    pub(super) fn unread_tables(&self) -> Vec<String> {
        let capture = &self.checkpoint.capture;
        let readable = capture.catalog.iter().filter(|(_, columns)| columns.is_ok());
        let unread = readable.filter(|(table, _)| capture.tables.needs_snapshot(table));
        unread.map(|(table, _)| table.clone()).collect()
    }

    /// Takes a snapshot of each unread table. A locked or forbidden one does not hold up the others.
    pub(super) async fn snapshot(&mut self) -> Result<(), MySqlError> {
        let tables = self.unread_tables();
        let cascades = &self.checkpoint.capture.tables.cascades;
        self.snapshot_errors
            .retain(|table, _| tables.contains(table) || cascades.contains_key(table));
        self.report_status();

        for table in tables {
            Box::pin(self.snapshot_table(table)).await?;
        }
        Box::pin(self.repair_cascades()).await?;

        if self.snapshot_errors.is_empty() {
            self.snapshot_backoff = SNAPSHOT_BACKOFF;
        } else {
            self.snapshot_at = self.now() + self.snapshot_backoff;
            self.snapshot_backoff = SNAPSHOT_BACKOFF_MAX.min(self.snapshot_backoff * 2);
        }
        self.report_status();
        Ok(())
    }

    /// Captures the current tables without their rows, for `source.snapshot.initial=false`.
    pub(super) async fn skip_snapshots(&mut self) -> Result<(), MySqlError> {
        for (table, columns) in self.checkpoint.capture.catalog.clone() {
            let Ok(columns) = columns else { continue };
            self.read_definition(&table).await?;
            let checkpoint = &mut self.checkpoint;
            let topic = checkpoint.topic(&table);
            let now_ms = checkpoint.ctx.worker.env.clock.wall_ms();
            checkpoint.begin_snapshot(
                (&table, &topic),
                columns.iter().map(ColumnDefinition::portable).collect(),
                now_ms,
            );
            checkpoint.end_snapshot((&table, &topic));
            checkpoint.update(&topic, |description| description.topic.lacks_snapshot = true);
        }
        self.checkpoint.save().await
    }

    async fn read_definition(&mut self, table: &str) -> Result<(), MySqlError> {
        let statement = self.control.definition(&self.scope.database, table).await?;
        self.checkpoint
            .capture
            .definitions
            .insert(table.to_owned(), TableDefinition::parse(&statement));
        Ok(())
    }

    pub(super) async fn snapshot_table(&mut self, table: String) -> Result<(), MySqlError> {
        let earlier = match self.scope.exclusions.is_empty() {
            true => None,
            false => Some(self.read_catalog(Some(&table)).await?),
        };
        let mut reader = self.connect().await?;
        let position = match self.begin_read(&mut reader, &table).await {
            Err(error @ MySqlError::Server { .. }) => {
                let reason = format!("it cannot be locked for a moment: {error}");
                self.snapshot_errors.insert(table, reason);
                return Ok(());
            }
            position => position?,
        };
        self.stream(Some(&position)).await?;

        self.snapshot_errors.remove(&table);
        self.report_status();
        match self.read_table(&mut reader, &table, earlier).await {
            Err(error @ MySqlError::Server { .. }) => {
                self.snapshot_errors.insert(table, error.to_string());
                Ok(())
            }
            read => read,
        }
    }

    /// Begins a consistent read on `reader`, and returns its position for `table`.
    async fn begin_read(
        &mut self,
        reader: &mut MySqlConnection,
        table: &str,
    ) -> Result<GtidSet, MySqlError> {
        let name = format!("{}.{}", quoted_name(&self.scope.database), quoted_name(table));
        let [read_lock, write_lock] =
            ["READ", "WRITE"].map(|mode| format!("LOCK TABLES {name} {mode}"));
        reader.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await?;

        let mut locker = self.connect().await?;
        locker.execute(LOCK_SETTINGS).await?;
        match locker.execute(&read_lock).await {
            // In MySQL, overlapping writers can overtake a read lock forever, but not a write lock.
            Err(error) if error.code() == LOCK_TIMEOUT => locker.execute(&write_lock).await?,
            locked => locked?,
        }
        reader.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY").await?;
        let position = locker.executed().await?;
        // This fails if the lock was lost.
        locker.execute("UNLOCK TABLES").await?;
        Ok(position)
    }

    /// If there are exclusions, `earlier` is the table's catalog from before the read began.
    async fn read_table(
        &mut self,
        reader: &mut MySqlConnection,
        table: &str,
        earlier: Option<Catalog>,
    ) -> Result<(), MySqlError> {
        // From this statement on, the table's columns cannot change.
        let name = format!("{}.{}", quoted_name(&self.scope.database), quoted_name(table));
        reader.execute(&format!("SELECT * FROM {name} LIMIT 0")).await?;
        if self.settle_cascade(reader, (table, &name)).await? {
            return self.checkpoint.save().await;
        }
        let mut catalog = self.read_catalog(Some(table)).await?;
        // An excluded column may have got a name that the stream has yet to reach.
        let is_followed = earlier.is_none_or(|earlier| earlier == catalog);
        let Some(Ok(columns)) = catalog.remove(table).filter(|_| is_followed) else {
            self.checkpoint.capture.is_catalog_stale = true;
            return Ok(());
        };
        let list: Vec<String> = columns.iter().map(ColumnDefinition::select_expression).collect();
        let rows_max = self.checkpoint.ctx.options.number("snapshot.rows");
        let mut key = TableKey::default();
        if rows_max > 0 {
            let names = (self.scope.database.as_str(), table);
            key = TableKey::read(&mut self.control, names, &columns).await?;
        }
        let cursor = self.checkpoint.capture.tables.cursors.get(table).map(String::as_str);
        let range = next_range(reader, (name.as_str(), &key), cursor, rows_max).await?;
        if !range.is_continued {
            self.read_definition(table).await?;
        }
        reader.query(&format!("SELECT {} FROM {name} {}", list.join(", "), range.clause)).await?;

        let checkpoint = &mut self.checkpoint;
        let topic = checkpoint.topic(table);
        let names = (table, topic.as_str());
        let now_ms = checkpoint.capture.later_time_ms(checkpoint.ctx.worker.env.clock.wall_ms());
        let portable = columns.iter().map(ColumnDefinition::portable).collect();
        let is_repeated = match range.is_continued {
            true => checkpoint.is_snapshot_open(&topic),
            false => checkpoint.begin_snapshot(names, portable, now_ms),
        };
        let mut rows = SnapshotRows::new(&checkpoint.capture.envelope, names, &columns, now_ms);

        let mut items = Vec::new();
        let mut bytes = 0;
        while let Some(row) = reader.next_row().await? {
            if bytes >= BYTES_MAX {
                checkpoint.write_rows(std::mem::take(&mut items)).await?;
                bytes = 0;
            }
            let item = rows.row(&row).ok_or(MySqlError::Malformed)?;
            bytes += item.bytes().map_or(0, |value| value.len());
            items.push(item);
        }

        // Only the last record of a repeated snapshot says that it is complete.
        if is_repeated && range.next.is_none() {
            let last = items.pop().unwrap_or_else(|| rows.empty());
            checkpoint.write_rows(items).await?;
            Box::pin(checkpoint.delete_missing_rows(&last)).await?;
            items = vec![last];
        }
        if !range.is_continued {
            checkpoint.capture.tables.invalid_dates.remove(table);
        }
        checkpoint.capture.tables.note_invalid_dates(table, rows.invalid_dates);
        if let Some(next) = range.next {
            checkpoint.capture.tables.cursors.insert(table.to_owned(), next);
        } else {
            checkpoint.end_snapshot(names);
        }
        checkpoint.capture.later_time_ms(now_ms);
        checkpoint.write_rows(items).await
    }
}
