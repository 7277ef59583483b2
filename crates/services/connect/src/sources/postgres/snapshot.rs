//! Reads the existing rows of tables from an exported snapshot.
//!
//! A reader holds `ACCESS SHARE` on its table. DDL that waits for that lock makes every later statement of
//! the application wait too. So each table is read in its own transaction, and the reader gives up a
//! table as soon as it blocks another session.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keld_env::Env;
use keld_pipes::postgres::{Column, PgOutputDecoder, Table, Type, literal};
use keld_transport::timer;

use super::checkpoint::Checkpoint;
use super::publications::Publications;
use super::{BYTES_MAX, ITEMS_MAX, system_catalogs};
use crate::postgres::{PgConfig, PgConnection, Row};

/// How often to check whether the connection that reads a table snapshot holds a lock that another
/// PostgreSQL session waits for.
const LOCK_POLL: Duration = Duration::from_millis(250);

/// Reads the existing rows of a publication's tables from one exported PostgreSQL snapshot.
pub(super) struct SnapshotReader<'a> {
    pub(super) config: &'a PgConfig,
    pub(super) changes: &'a PgOutputDecoder,
    pub(super) publications: &'a Publications,
    /// The ID of the exported PostgreSQL snapshot from which the tables are read.
    pub(super) snapshot: &'a str,
}

impl SnapshotReader<'_> {
    /// Writes the existing rows of the tables in `only` to topics, or those of all published tables
    /// if it is `None`. Returns the tables that must be read again from a later snapshot.
    pub(super) async fn read(
        &self,
        checkpoint: &mut Checkpoint<'_>,
        only: Option<&BTreeSet<u32>>,
    ) -> Result<BTreeSet<u32>, String> {
        let env = &checkpoint.ctx.place.env;
        let mut reader = PgConnection::open(env, self.config, false).await?;
        let mut tables = system_catalogs::tables(&mut reader, self.publications.scope()).await?;
        tables.retain(|table| table.is_logged && only.is_none_or(|only| only.contains(&table.oid)));
        let mut postponed = BTreeSet::new();
        for table in tables {
            // A table may be locked or scanned for a long time. The watchdog notices a frozen server.
            reader.timeout = None;
            let pid = reader.value("SELECT pg_backend_pid()").await?;
            let has_yielded = AtomicBool::new(false);
            let read = tokio::select! {
                read = self.read_table(checkpoint, &mut reader, table.oid, &table.name, &has_yielded) => read,
                Err(reason) = watchdog(env, self.config, &pid, &has_yielded) => return Err(reason),
            };
            let has_yielded = has_yielded.into_inner();
            if has_yielded {
                reader = PgConnection::open(env, self.config, false).await?;
            }
            match read {
                Ok(true) => continue,
                Err(reason) if !has_yielded => {
                    return Err(format!("snapshot of {} failed: {reason}", table.name));
                }
                _ => postponed.insert(table.oid),
            };
            let pipe = &checkpoint.ctx.pipe.name;
            tracing::warn!(pipe, "snapshot of {} postponed because of concurrent DDL", table.name);
        }
        Ok(postponed)
    }

    /// Writes the existing rows of one table to its topic. Returns false if PostgreSQL rewrote the
    /// table's storage after the snapshot was taken, because the table would look empty in that
    /// snapshot.
    async fn read_table(
        &self,
        checkpoint: &mut Checkpoint<'_>,
        reader: &mut PgConnection,
        oid: u32,
        name: &str,
        has_yielded: &AtomicBool,
    ) -> Result<bool, String> {
        // Without `row_security = off`, a policy would hide rows instead of causing an error.
        // The database's timeouts are meant for short transactions, and would fail every attempt.
        let begin = format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT {}; \
             SET LOCAL row_security = off; SET LOCAL statement_timeout = 0; \
             SET LOCAL idle_in_transaction_session_timeout = 0; SELECT FROM ONLY {name} LIMIT 0",
            literal(self.snapshot)
        );
        reader.rows(&begin).await?;
        // An administrator's publication may have a column list and a row filter (PostgreSQL 15).
        let describe = format!(
            "SELECT n.nspname, c.relname, c.relfilenode = coalesce(pg_relation_filenode(c.oid), 0), \
             CASE c.relkind WHEN 'r' THEN 'ONLY' END, \
             coalesce((SELECT string_agg(quote_ident(a), ', ') \
                 FROM jsonb_array_elements_text(nullif(p.entry -> 'attnames', 'null')) a), '*'), \
             'WHERE ' || (p.entry ->> 'rowfilter') \
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
             LEFT JOIN LATERAL (SELECT to_jsonb(t) FROM pg_publication_tables t \
                 WHERE {is_filtered} AND t.pubname = {publication} AND t.schemaname = n.nspname \
                 AND t.tablename = c.relname) p (entry) ON true WHERE c.oid = {oid}",
            is_filtered = !self.publications.is_managed(),
            publication = literal(self.publications.scope()),
        );
        // A table that was created after the snapshot has no rows in it.
        let mut is_complete = true;
        if let Some([schema, table, is_same_file, only, columns, filter]) =
            reader.texts(&describe).await?.pop()
        {
            is_complete = is_same_file == "t";
            if is_complete {
                let keys = reader.record_key(oid).await?;
                reader.send_query(&format!("SELECT {columns} FROM {only} {name} {filter}")).await?;
                let table = self.changes.new_table(schema, table, Vec::new());
                self.write_rows(checkpoint, reader, table, &keys, has_yielded).await?;
            }
        }
        reader.rows("COMMIT").await?;
        Ok(is_complete)
    }

    /// Writes the rows of the snapshot query that the connection `reader` is running to the table's
    /// topic.
    async fn write_rows(
        &self,
        checkpoint: &mut Checkpoint<'_>,
        reader: &mut PgConnection,
        mut table: Table,
        keys: &[String],
        has_yielded: &AtomicBool,
    ) -> Result<(), String> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        let mut is_repeated = false;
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
                    is_repeated = checkpoint.describe_table(&mut table);
                    if is_repeated {
                        checkpoint.begin_repeated_snapshot(&table.topic);
                    }
                }
                Row::Oversized(values, size) => {
                    let now_ms = checkpoint.ctx.place.env.clock.wall_ms();
                    items.push(self.changes.oversized_row(&table, values, size, now_ms));
                }
                Row::Values(row) => {
                    bytes += row.iter().flatten().map(String::len).sum::<usize>();
                    let now_ms = checkpoint.ctx.place.env.clock.wall_ms();
                    items.extend(newest.replace(self.changes.row(&table, row, now_ms)));
                }
                Row::End => break,
            }
            if items.len() >= ITEMS_MAX || bytes >= BYTES_MAX {
                checkpoint.write(std::mem::take(&mut items)).await?;
                bytes = 0;

                // The socket can hold many more rows, which the next attempt reads again anyway.
                if has_yielded.load(Ordering::Relaxed) {
                    return Err("another session needs the table's lock".to_owned());
                }
            }
        }

        items.extend(newest.take_if(|_| !is_repeated));
        if !items.is_empty() {
            checkpoint.write(items).await?;
        }
        if !is_repeated {
            return Ok(());
        }
        let now_ms = checkpoint.ctx.place.env.clock.wall_ms();
        let last = newest.unwrap_or_else(|| self.changes.empty_snapshot(&table, now_ms));
        checkpoint.end_repeated_snapshot(last).await
    }
}

/// Watches the pipe's own PostgreSQL backend process `pid`, and terminates it once another session
/// waits for one of its locks.
async fn watchdog(
    env: &Env,
    config: &PgConfig,
    pid: &str,
    has_yielded: &AtomicBool,
) -> Result<Infallible, String> {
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
