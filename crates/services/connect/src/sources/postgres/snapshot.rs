//! Reads the existing rows of tables from an exported snapshot.
//!
//! A reader holds `ACCESS SHARE` on its table. DDL that waits for that lock makes every later statement of
//! the application wait too. So each table is read in its own transaction, and the reader gives up a
//! table as soon as it blocks another session.
//!
//! With `source.snapshot.rows`, each exported snapshot reads one range of a table's keys. The
//! stream runs up to that snapshot's LSN first, without the upserts of the rows that are unread.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keld_env::Env;
use keld_pipes::postgres::{Column, PgOutputDecoder, Table, Type, literal};
use keld_transport::timer;

use super::checkpoint::Checkpoint;
use super::key_ranges::{self, KeyRange};
use super::publications::Publications;
use super::{BYTES_MAX, ITEMS_MAX, system_catalogs};
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection, Row};

/// How often to check whether the connection that reads a table snapshot holds a lock that another
/// PostgreSQL session waits for.
const LOCK_POLL: Duration = Duration::from_millis(250);

/// The least time between two saves of the tables that a snapshot has read.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the existing rows of a publication's tables from one exported PostgreSQL snapshot.
pub(super) struct SnapshotReader<'a> {
    pub(super) config: &'a PgConfig,
    pub(super) changes: &'a PgOutputDecoder,
    pub(super) publications: &'a Publications,
    /// The ID of the exported PostgreSQL snapshot from which the tables are read.
    pub(super) snapshot: &'a str,
}

impl SnapshotReader<'_> {
    async fn connect(&self, env: &Env) -> Result<PgConnection, PipeError> {
        let mut reader = PgConnection::open(env, self.config, false).await?;
        let mut settings = reader.without_time_limits();
        settings.extend(reader.unchecked_encoding());
        // Otherwise a policy would hide rows instead of causing an error.
        settings.push("row_security = off");
        settings.into_iter().for_each(|setting| reader.set_local(setting));
        Ok(reader)
    }

    /// Writes the existing rows of the pending tables to topics. Those that need a later snapshot
    /// stay pending. Returns true if it stopped at `source.snapshot.rows`.
    pub(super) async fn read(&self, checkpoint: &mut Checkpoint<'_>) -> Result<bool, PipeError> {
        let env = &checkpoint.ctx.worker.env;
        let mut reader = self.connect(env).await?;
        let mut tables = system_catalogs::tables(&mut reader, self.publications.scope()).await?;
        tables.retain(|table| table.is_logged && checkpoint.pending.contains(&table.oid));
        tables.retain(|table| !checkpoint.excludes(&table.name));
        for oid in checkpoint.pending.clone() {
            if tables.iter().all(|table| table.oid != oid) {
                checkpoint.note_read(oid, None);
            }
        }

        let mut is_paused = false;
        let mut saved_at = env.clock.monotonic();
        let rows_max = checkpoint.ctx.options.number("snapshot.rows");
        let earlier_rows = checkpoint.snapshot_rows;
        for table in tables {
            if rows_max > 0 && checkpoint.snapshot_rows - earlier_rows >= rows_max {
                is_paused = true;
                break;
            }

            checkpoint.report_tables(self.changes);
            // A table may be locked or scanned for a long time. The watchdog notices a frozen server.
            reader.timeout = None;
            // The transaction keeps a pooler from lending that process to another client.
            let begin = format!(
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}; \
                 SELECT pg_backend_pid()",
                literal(self.snapshot)
            );
            let pid = reader.value(&begin).await?;
            let has_yielded = AtomicBool::new(false);
            let read = tokio::select! {
                read = self.read_table(checkpoint, &mut reader, table.oid, &table.name, &has_yielded) => read,
                Err(reason) = watchdog(env, self.config, &pid, &has_yielded) => return Err(reason),
            };
            let has_yielded = has_yielded.into_inner();
            if has_yielded {
                reader = self.connect(env).await?;
            }
            match read {
                Ok(true) if checkpoint.pending.contains(&table.oid) => {
                    is_paused = true;
                    break;
                }
                Ok(true) if env.clock.monotonic() >= saved_at + SAVE_INTERVAL => {
                    checkpoint.save().await?;
                    saved_at = env.clock.monotonic();
                }
                Ok(true) => {}
                Err(reason) if !has_yielded => {
                    return Err(reason.context(format!("snapshot of {} failed", table.name)));
                }
                _ => tracing::warn!(
                    pipe = checkpoint.ctx.pipe.name,
                    "snapshot of {} postponed because of concurrent DDL",
                    table.name
                ),
            }
        }
        checkpoint.save().await?;
        Ok(is_paused)
    }

    /// Writes the next rows of one table to its topic. Returns false if PostgreSQL rewrote the
    /// table's storage after the snapshot was taken, because the table would look empty in that
    /// snapshot, or if it has names that the exclusions have yet to follow.
    async fn read_table(
        &self,
        checkpoint: &mut Checkpoint<'_>,
        reader: &mut PgConnection,
        oid: u32,
        name: &str,
        has_yielded: &AtomicBool,
    ) -> Result<bool, PipeError> {
        reader.rows(&format!("SELECT FROM ONLY {name} LIMIT 0")).await?;
        // An administrator's publication may have a column list and a row filter (PostgreSQL 15).
        let describe = format!(
            "SELECT n.nspname, c.relname, c.relfilenode = coalesce(pg_relation_filenode(c.oid), 0), \
             CASE c.relkind WHEN 'r' THEN 'ONLY' END, \
             coalesce((SELECT string_agg(quote_ident(a), ', ') \
                 FROM jsonb_array_elements_text(nullif(p.entry -> 'attnames', 'null')) a), '*'), \
             coalesce(p.entry ->> 'rowfilter', 'true') \
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
             LEFT JOIN LATERAL (SELECT to_jsonb(t) FROM pg_publication_tables t \
                 WHERE {is_filtered} AND t.pubname = {publication} AND t.schemaname = n.nspname \
                 AND t.tablename = c.relname) p (entry) ON true WHERE c.oid = {oid}",
            is_filtered = !self.publications.is_managed(),
            publication = literal(self.publications.scope()),
        );
        // A table that was created after the snapshot has no rows in it.
        let mut is_complete = true;
        let mut next = None;
        if let Some([schema, table, is_same_file, only, columns, filter]) =
            reader.texts(&describe).await?.pop()
        {
            is_complete = is_same_file == "t"
                && has_known_names(checkpoint, reader, (oid, name), &columns).await?;
            if is_complete {
                let keys = reader.record_key(oid).await?;
                let from = format!("FROM {only} {name} WHERE ({filter})");
                let cursor = checkpoint.cursors.get(&oid).cloned();
                let rows_max = match checkpoint.whole_tables.contains(&oid) {
                    true => 0,
                    false => checkpoint.ctx.options.number("snapshot.rows"),
                };
                let range = key_ranges::next_range(reader, (oid, &from), cursor, rows_max).await?;

                reader.send_query(&format!("SELECT {columns} {from} {}", range.clause)).await?;
                let table = self.changes.new_table(schema, table, Vec::new());
                self.write_rows(checkpoint, reader, table, (&keys, &range), has_yielded).await?;
                next = range.next;
            }
        }
        reader.rows("COMMIT").await?;
        if is_complete {
            checkpoint.note_read(oid, next);
        }
        Ok(is_complete)
    }

    /// Writes the rows of the snapshot query that the connection `reader` is running to the table's
    /// topic.
    async fn write_rows(
        &self,
        checkpoint: &mut Checkpoint<'_>,
        reader: &mut PgConnection,
        mut table: Table,
        (keys, range): (&[String], &KeyRange),
        has_yielded: &AtomicBool,
    ) -> Result<(), PipeError> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        let mut ends_repeated = false;
        // The newest row is held back until it is known whether it is the last.
        let mut newest = None;
        loop {
            match reader.next_row().await? {
                Row::Columns(columns) => {
                    let column = |(name, of): (String, Type)| Column {
                        is_key: keys.contains(&name),
                        name,
                        of,
                    };
                    table.columns = columns.into_iter().map(column).collect();
                    if checkpoint.describe_table(&mut table) && !range.is_continued {
                        checkpoint.begin_repeated_snapshot(&table.topic);
                    }
                    ends_repeated =
                        range.next.is_none() && checkpoint.is_snapshot_open(&table.topic);
                }
                Row::Oversized(values, size) => {
                    let now_ms = checkpoint.ctx.worker.env.clock.wall_ms();
                    items.push(self.changes.oversized_row(&table, values, size, now_ms));
                }
                Row::Values(row) => {
                    bytes += row.iter().flatten().map(String::len).sum::<usize>();
                    let now_ms = checkpoint.ctx.worker.env.clock.wall_ms();
                    // A row for the dead-letter topic cannot mark the end of a snapshot.
                    match self.changes.row(&table, row, now_ms) {
                        item if item.parse_error.is_some() => items.push(item),
                        item => items.extend(newest.replace(item)),
                    }
                }
                Row::End => break,
            }
            if items.len() >= ITEMS_MAX || bytes >= BYTES_MAX {
                checkpoint.write(std::mem::take(&mut items)).await?;
                bytes = 0;

                // The socket can hold many more rows, which the next attempt reads again anyway.
                if has_yielded.load(Ordering::Relaxed) {
                    return Err(PipeError::unavailable("another session needs the table's lock"));
                }
            }
        }

        items.extend(newest.take_if(|_| !ends_repeated));
        if !items.is_empty() {
            checkpoint.write(items).await?;
        }
        if !ends_repeated {
            return Ok(());
        }
        let now_ms = checkpoint.ctx.worker.env.clock.wall_ms();
        let last = newest.unwrap_or_else(|| self.changes.empty_snapshot(&table, now_ms));
        checkpoint.end_repeated_snapshot(last).await
    }
}

/// Whether the last check of the catalog has seen the locked table `name` with the SQL list of
/// `columns`. Otherwise one of them may be an excluded column under a new name.
async fn has_known_names(
    checkpoint: &Checkpoint<'_>,
    reader: &mut PgConnection,
    (oid, name): (u32, &str),
    columns: &str,
) -> Result<bool, PipeError> {
    if checkpoint.exclusions.is_empty() {
        return Ok(true);
    }
    let Some(shape) = checkpoint.shapes.get(name).filter(|it| it.oid == oid) else {
        return Ok(false);
    };

    // The snapshot's catalog may be older than the names in a result.
    reader.send_query(&format!("SELECT {columns} FROM ONLY {name} LIMIT 0")).await?;
    let mut is_known = true;
    while let Row::Columns(found) = reader.next_row().await? {
        is_known &= found.iter().all(|(name, _)| shape.has_column(name));
    }
    Ok(is_known)
}

/// Watches the pipe's own PostgreSQL backend process `pid`, and terminates it once another session
/// waits for one of its locks.
async fn watchdog(
    env: &Env,
    config: &PgConfig,
    pid: &str,
    has_yielded: &AtomicBool,
) -> Result<Infallible, PipeError> {
    // Most tables are read before a connection is needed.
    timer::sleep(&*env.clock, LOCK_POLL).await;
    let mut connection = PgConnection::open(env, config, false).await?;
    let blocked =
        format!("SELECT 1 FROM pg_locks WHERE NOT granted AND {pid} = ANY (pg_blocking_pids(pid))");
    while connection.rows(&blocked).await?.is_empty() {
        timer::sleep(&*env.clock, LOCK_POLL).await;
    }
    has_yielded.store(true, Ordering::Relaxed);
    connection.rows(&format!("SELECT pg_terminate_backend({pid})")).await?;
    std::future::pending().await
}
