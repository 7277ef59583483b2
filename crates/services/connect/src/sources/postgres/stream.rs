//! Streams changes from the replication slot into topics.

use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::postgres::{DecodedMessage, quoted};
use keld_transport::timer;

use super::checkpoint::{Commit, WalPosition};
use super::slot::RESTORED;
use super::{BYTES_MAX, ITEMS_MAX, Session};
use crate::postgres::{CopyData, PgConnection};

/// The shortest interval at which the source updates its publications and confirms its LSN to
/// PostgreSQL. `TICK_MAX` is the longest. The source confirms even without a request from the
/// server, because the server retains all WAL after the confirmed LSN, including that of other
/// tables and databases.
const TICK_MIN: Duration = Duration::from_secs(1);
const TICK_MAX: Duration = Duration::from_secs(10);

/// The interval between two updates of the pipe's PostgreSQL publications, as a multiple of the
/// time that the last update took. The interval is clamped to `TICK_MIN` and `TICK_MAX`.
const TICK_FACTOR: u32 = 20;

/// After this time without a message, the pipe's status reports a silent stream. That is not an
/// error, because a server that decodes a large transaction of other tables is silent too.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The condition on which [`Session::stream`] stops streaming PostgreSQL changes. A request for a
/// table snapshot stops it earlier.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamEnd {
    /// Stop streaming after the last transaction that committed before this LSN.
    Lsn(u64),
    /// Stop streaming at the first transaction boundary after this time, provided that PostgreSQL
    /// has advanced past the LSN at which streaming started.
    Time(Monotonic),
    Never,
}

/// Reads the LSN that follows the type byte of a PostgreSQL replication message.
fn lsn_of(message: &[u8]) -> u64 {
    message.get(1..9).and_then(|lsn| lsn.try_into().ok()).map_or(0, u64::from_be_bytes)
}

/// Returns the OID of the table whose row a `pgoutput` message inserts or updates, or `None` for
/// other messages.
fn upserted_table(change: &[u8]) -> Option<u32> {
    let [b'I' | b'U', rest @ ..] = change else { return None };
    Some(u32::from_be_bytes(*rest.first_chunk()?))
}

impl Session<'_> {
    async fn start_replication(&mut self, lsn: u64) -> Result<PgConnection, String> {
        let env = &self.checkpoint.ctx.place.env;
        let mut connection = PgConnection::open(env, &self.config, true).await?;
        let start = format!(
            "START_REPLICATION SLOT {} LOGICAL {:X}/{:X} (proto_version '1', publication_names {})",
            quoted(&self.slot.name),
            lsn >> 32,
            lsn & 0xffff_ffff,
            self.publications.names(lsn < self.checkpoint.split_lsn)
        );
        connection.begin_copy(&start).await?;
        Ok(connection)
    }

    /// Looks up a table's key columns and the base types of its domain columns in the PostgreSQL
    /// catalog, so that streamed changes are encoded like snapshot rows.
    async fn describe(&mut self, oid: u32, has_key: bool) -> Result<(), String> {
        if !has_key {
            self.changes.set_keys(oid, &self.control.record_key(oid).await?);
        }
        for of in self.changes.custom_types(oid) {
            self.control.resolve_domain(of).await?;
        }
        if self.checkpoint.ctx.options.is("delete.placeholders") {
            let required = format!(
                "SELECT attname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid \
                 WHERE attrelid = {oid} AND (attnotnull OR typnotnull)"
            );
            let required = self.control.texts::<1>(&required).await?;
            self.changes.set_placeholders(oid, required.as_flattened());
        }
        if let Some(table) = self.changes.table(oid) {
            self.checkpoint.describe_table(table);
        }
        Ok(())
    }

    /// Returns the last PostgreSQL transaction that was written to topics, if the replication
    /// slot's confirmed LSN is still before it.
    ///
    /// That happens after a server crash or after a restore from a copy of the server's files.
    /// After a crash, the server can send the transaction again. After a restore it cannot, because
    /// it has reused the LSNs.
    async fn unconfirmed_commit(
        &mut self,
        position: WalPosition,
    ) -> Result<Option<Commit>, String> {
        let confirmed = self.slot.confirmed_lsn(&mut self.control).await?;
        Ok(position.last.filter(|last| last.lsn >= confirmed.max(self.checkpoint.split_lsn)))
    }

    /// Handles a database that was restored to an earlier state: discards the stored WAL position
    /// and returns an error, so that the pipe restarts with a new snapshot.
    async fn restart_after_restore(&mut self) -> Result<bool, String> {
        self.checkpoint.reset(RESTORED).await?;
        Err(format!("{RESTORED}: restarting with a new snapshot"))
    }

    /// Streams PostgreSQL changes to topics, starting at the stored WAL position. Returns false if
    /// it stopped before `end` because a table snapshot was requested.
    pub(super) async fn stream(&mut self, end: StreamEnd) -> Result<bool, String> {
        let clock = &*self.checkpoint.ctx.place.env.clock;
        let mut position = self.checkpoint.position.unwrap_or_default();
        let end_lsn = if let StreamEnd::Lsn(lsn) = end { lsn } else { u64::MAX };
        let requests = self.checkpoint.snapshot_requests;
        self.slot.await_release(&self.checkpoint.ctx.place.env, &mut self.control).await?;
        let mut expected = self.unconfirmed_commit(position).await?;
        let start = expected.map_or(position.end, |commit| commit.lsn);
        let mut connection = self.start_replication(start).await?;
        let (mut current, mut heard_at, mut has_heard) = (None, clock.monotonic(), false);
        let (mut items, mut bytes, mut is_dirty, mut in_transaction) =
            (Vec::new(), 0, false, false);
        // Changes of the open transaction: those written before a restart, and those received.
        let (mut written, mut received) = (0, 0);
        let mut confirmed = position.end;
        let mut has_resumed = false;
        let mut tick = clock.monotonic() + TICK_MIN;
        loop {
            let message =
                timer::until(clock, tick, connection.next_copied()).await.ok().transpose()?;
            has_heard |= message.is_some();
            let CopyData { content: message, oversized_bytes } = message.unwrap_or_default();
            let now_ms = clock.wall_ms();
            let (mut must_confirm, mut is_at_end) = (false, false);
            match message.first() {
                // XLogData: start LSN, end LSN, time, then the `pgoutput` message.
                Some(b'w') => {
                    let change = message.get(25..).unwrap_or_default();
                    let lsn = lsn_of(&message);
                    let decoded = match oversized_bytes {
                        None => self.changes.take(change, lsn, now_ms),
                        Some(size) => {
                            let item = self.changes.oversized_change(change, size, lsn, now_ms);
                            item.map(|item| DecodedMessage::Change(vec![item]))
                        }
                    };
                    if let Some(DecodedMessage::Begin(lsn)) = decoded {
                        current = Some(Commit { lsn, time_ms: self.changes.commit_time_ms() });
                        if expected.take().is_some_and(|it| Some(it) != current) {
                            return self.restart_after_restore().await;
                        }
                    }
                    match decoded.ok_or("cannot decode a change from PostgreSQL")? {
                        DecodedMessage::Begin(commit) if commit >= end_lsn => is_at_end = true,
                        DecodedMessage::Begin(commit) => {
                            (in_transaction, received) = (true, 0);
                            written = match commit {
                                commit if commit < position.end => u64::MAX,
                                commit if commit == position.at => position.changes,
                                _ => 0,
                            };
                            if commit > position.at {
                                (position.at, position.changes) = (commit, 0);
                            }
                        }
                        DecodedMessage::Change(mut new) => {
                            received += 1;
                            // The pending snapshot has the row, unless an uncaptured `DELETE` removed it.
                            // Of a key change, only the plain deletion of the old key remains.
                            let checkpoint = &self.checkpoint;
                            if upserted_table(change).is_some_and(|it| checkpoint.omits_upserts(it))
                            {
                                new.pop();
                                new.iter_mut().for_each(|item| item.headers.clear());
                            }
                            if received > written && !new.is_empty() {
                                bytes += change.len();
                                items.extend(new);
                                (position.changes, is_dirty) = (received, true);
                            }
                        }
                        DecodedMessage::End(lsn) => {
                            (in_transaction, has_resumed) = (false, true);
                            if lsn > position.end {
                                let last = if received > 0 { current } else { position.last };
                                position = WalPosition { end: lsn, last, ..WalPosition::default() };
                            }
                        }
                        DecodedMessage::Relation { oid, has_key } => {
                            self.describe(oid, has_key).await?
                        }
                        DecodedMessage::Nothing => {}
                    }
                }
                // Keepalive: the LSN up to which all was sent, time, whether a reply is due.
                Some(b'k') if expected.is_some_and(|it| lsn_of(&message) > it.lsn) => {
                    return self.restart_after_restore().await;
                }
                Some(b'k') => {
                    must_confirm = message.get(17) == Some(&1);
                    has_resumed |= lsn_of(&message) >= position.end;
                    is_at_end = !in_transaction && lsn_of(&message) >= end_lsn;
                    if !in_transaction && !is_dirty && !is_at_end {
                        confirmed = confirmed.max(lsn_of(&message));
                    }
                }
                _ => {}
            }
            if is_at_end {
                let position = WalPosition { end: end_lsn, last: position.last, at: 0, changes: 0 };
                return self.checkpoint.advance(items, position).await.map(|()| true);
            }
            let is_tick = clock.monotonic() >= tick;
            let is_idle = !in_transaction && (is_tick || !connection.has_more());
            if is_dirty && (is_idle || items.len() >= ITEMS_MAX || bytes >= BYTES_MAX) {
                self.checkpoint.advance(std::mem::take(&mut items), position).await?;
                (is_dirty, bytes, must_confirm) = (false, 0, true);
                confirmed = confirmed.max(position.end);
            }
            if must_confirm || is_tick {
                // The reply is a keepalive, which moves `confirmed` over WAL of other tables.
                // The server ignores LSN 0, which leaves its record as it is for `expected`.
                let lsn = if expected.is_some() { 0 } else { confirmed };
                connection.confirm(lsn, now_ms, is_tick).await?;
            }
            if is_tick {
                let began = clock.monotonic();
                if std::mem::take(&mut has_heard) {
                    heard_at = began;
                }
                self.checkpoint.stall_warning = (began - heard_at >= SILENCE_MAX).then(|| {
                    let seconds = SILENCE_MAX.as_secs();
                    format!(
                        "PostgreSQL has sent nothing for over {seconds} s: see pg_stat_replication"
                    )
                });
                let wait = self.checkpoint.ctx.report.wait_for("PostgreSQL to respond");
                self.publications.reconcile(&mut self.control, &mut self.checkpoint).await?;
                self.detect_migrations().await?;
                self.accept_resyncs().await?;
                drop(wait);
                let now = clock.monotonic();
                tick = now + ((now - began) * TICK_FACTOR).clamp(TICK_MIN, TICK_MAX);
                // Unwritten changes are after the stored position, and will be sent again.
                if self.checkpoint.snapshot_requests != requests {
                    return Ok(false);
                }
                let is_due = matches!(end, StreamEnd::Time(time) if now >= time);
                if is_due && has_resumed && !in_transaction {
                    return Ok(true);
                }
            }
        }
    }
}
