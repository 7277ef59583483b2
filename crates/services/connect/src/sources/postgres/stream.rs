//! Streams changes from the replication slot into topics, as the driver of a [`WalReader`].

use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::postgres::{
    Commit, Migration, WalEffect, WalError, WalMessage, WalPosition, WalReader, quoted,
};
use keld_transport::timer;

use super::slot::{RESTORED, Slot, wal_end};
use super::{BYTES_MAX, ITEMS_MAX, Session, generated_columns, system_catalogs};
use crate::pipe_error::PipeError;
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

impl Session<'_> {
    async fn start_replication(&mut self, lsn: u64) -> Result<PgConnection, PipeError> {
        let env = &self.checkpoint.ctx.worker.env;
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
    async fn describe(&mut self, oid: u32, has_key: bool) -> Result<(), PipeError> {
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
        // `pgoutput` also describes a partition whose changes it sends as those of the root.
        if system_catalogs::is_published_by_root(&mut self.control, self.publications.scope(), oid)
            .await?
        {
            return Ok(());
        }
        // The exclusions and the description need the catalog's account of any new names.
        Box::pin(self.follow_logged_names(oid)).await?;
        if let Some(table) = self.changes.table(oid) {
            self.checkpoint.describe_table(table);
            if self.checkpoint.ctx.options.is("generated.columns") {
                let mut columns = generated_columns::of_table(&mut self.control, oid).await?;
                if !columns.is_empty() && !self.publications.is_managed() {
                    let publication = self.publications.scope();
                    let omitted =
                        system_catalogs::omitted_columns(&mut self.control, publication, oid)
                            .await?;
                    columns.retain(|it| !omitted.contains(&it.column.name));
                }
                self.checkpoint.exclude_generated(table, &mut columns);
                self.generated.insert(table.topic.clone(), columns);
                self.generated.retain(|_, columns| !columns.is_empty());
            }
        }
        Box::pin(self.detect_transient_columns(oid)).await
    }

    /// Writes the changes that `reader` has collected, with its position.
    async fn write_batch(&mut self, reader: &mut WalReader) -> Result<(), PipeError> {
        let mut batch = reader.take_batch();
        self.omit_unread_rows(&mut batch).await?;
        self.add_generated_columns(&mut batch.items).await?;
        self.checkpoint.advance(batch).await
    }

    /// Compares the slot with the stored position. Returns the last transaction that was written to
    /// topics, if the slot's confirmed LSN is still before it.
    ///
    /// That happens after a server crash or after a restore from a copy of the server's files.
    /// After a crash, the server can send the transaction again. After a restore it cannot, because
    /// it has reused the LSNs.
    ///
    /// If the slot is ahead, the server would start there without an error, so all tables are read
    /// again. The slot stays, because it has the later deletes, as after a failover of the cluster.
    async fn check_slot(&mut self) -> Result<Option<Commit>, PipeError> {
        let confirmed = self.slot.confirmed_lsn(&mut self.control).await?;
        let Some(position) = &mut self.checkpoint.position else { return Ok(None) };
        let last = position.last;
        if position.confirmed.is_none() {
            position.confirmed = Some(confirmed);
            self.checkpoint.save().await?;
        } else if confirmed > position.reached() {
            *position = WalPosition::of_new_slot(confirmed);
            for oid in self.checkpoint.published.clone() {
                self.checkpoint.request_migration_snapshot(oid);
            }
            self.checkpoint.save().await?;
            let warning = "the replication slot was ahead of the pipe, so all tables are read again; \
                           the changes in between get no event";
            self.publications.note(warning.to_owned());
            return Ok(None);
        }
        Ok(last.filter(|last| last.lsn >= confirmed.max(self.checkpoint.split_lsn)))
    }

    /// Handles a database that was restored to an earlier state: discards the stored WAL position
    /// and returns an error, so that the pipe restarts with a new snapshot.
    async fn restart_after_restore(&mut self) -> Result<bool, PipeError> {
        self.checkpoint.reset(RESTORED).await?;
        Err(PipeError::unavailable(format!("{RESTORED}: restarting with a new snapshot")))
    }

    /// Reads the table `oid` again if two of its rows may have shared a deferrable key.
    async fn repair_shared_key(&mut self, oid: u32) -> Result<(), PipeError> {
        // A pending snapshot is taken after this transaction.
        if !self.checkpoint.pending.contains(&oid) {
            let is_reported = self.changes.table(oid).is_some_and(|table| {
                self.checkpoint.positions.defects.first(&table.topic).is_some()
            });
            if self.checkpoint.rereads() || !is_reported {
                self.follow_changed_rows(oid, Migration::KeyShared).await?;
                self.checkpoint.save().await?;
            }
        }
        Ok(())
    }

    /// Passes a message to `reader`, and does the work that results. Returns whether the stream has
    /// reached its end LSN.
    async fn receive(&mut self, reader: &mut WalReader, data: CopyData) -> Result<bool, PipeError> {
        let checkpoint = &self.checkpoint;
        let now_ms = checkpoint.ctx.worker.env.clock.wall_ms();
        let message =
            WalMessage { content: &data.content, oversized_bytes: data.oversized_bytes, now_ms };
        let effect = reader.receive(&mut self.changes, message, &|oid| checkpoint.unread_rows(oid));
        if !reader.replayed.is_empty() {
            let items = std::mem::take(&mut reader.replayed);
            Box::pin(checkpoint.ctx.writer.rehearse(&checkpoint.tables, items)).await?;
        }

        match effect {
            Ok(None) => {}
            Ok(Some(WalEffect::Stop)) => return Ok(true),
            Ok(Some(WalEffect::Describe { oid, has_key })) => {
                self.describe(oid, has_key).await?;
                // A replay between the parts of a snapshot would restart it each time.
                if !reader.is_replaying() {
                    Box::pin(self.detect_transient_name(oid)).await?;
                }
                if !has_key && system_catalogs::has_deferrable_key(&mut self.control, oid).await? {
                    reader.add_deferrable_table(oid);
                }
            }
            Ok(Some(WalEffect::ReadTable(oid))) => self.repair_shared_key(oid).await?,
            Err(WalError::Restored) => return self.restart_after_restore().await,
            Err(error) => return Err(PipeError::data(error)),
        }
        Ok(false)
    }

    /// Updates the publications and the status, and requests the snapshots that are needed.
    pub(super) async fn maintain(&mut self) -> Result<(), PipeError> {
        let _wait = self.checkpoint.ctx.report.wait_for("PostgreSQL to respond");
        let end = wal_end(&mut self.control).await?;
        let reached = self.checkpoint.position.unwrap_or_default().reached();
        let now_ms = self.checkpoint.ctx.worker.env.clock.wall_ms();
        self.checkpoint.lag.check(end, now_ms, |lsn| reached >= *lsn);

        self.publications.reconcile(&mut self.control, &mut self.checkpoint).await?;
        self.detect_migrations().await?;
        self.accept_resyncs().await?;
        self.detect_unpublished_changes().await?;
        self.checkpoint.note_removals(&mut self.control, &self.changes).await?;
        if self.checkpoint.has_unsaved_entries() {
            self.checkpoint.save().await?;
        }
        self.checkpoint.report_tables(&self.changes);
        Ok(())
    }

    /// Streams PostgreSQL changes to topics, starting at the stored WAL position. Returns false if
    /// it stopped before `end` because a table snapshot was requested.
    pub(super) async fn stream(&mut self, end: StreamEnd) -> Result<bool, PipeError> {
        let clock = &*self.checkpoint.ctx.worker.env.clock;
        let end_lsn = if let StreamEnd::Lsn(lsn) = end { lsn } else { u64::MAX };
        let requests = self.checkpoint.snapshot_requests;
        self.slot.await_release(&self.checkpoint.ctx.worker.env, &mut self.control).await?;
        let expected = self.check_slot().await?;
        if self.checkpoint.snapshot_requests != requests {
            return Ok(false);
        }

        let position = self.checkpoint.position.unwrap_or_default();
        let mut reader = WalReader::new(position, expected, end_lsn);
        let mut connection = self.start_replication(reader.start_lsn()).await?;
        if let Some(label) = Slot::label(&mut self.control, &self.slot.name).await? {
            label.check_claim(self.checkpoint.ctx, &self.slot.name).await?;
        }

        let mut heard_at = clock.monotonic();
        let mut tick = heard_at + TICK_MIN;
        loop {
            let data =
                timer::until(clock, tick, connection.next_copied()).await.ok().transpose()?;
            if let Some(data) = data {
                heard_at = clock.monotonic();
                if self.receive(&mut reader, data).await? {
                    return self.write_batch(&mut reader).await.map(|()| true);
                }
            }

            let began = clock.monotonic();
            let is_tick = began >= tick;
            if reader.is_batch_due(is_tick || !connection.has_more(), ITEMS_MAX, BYTES_MAX)
                || reader.has_idle_progress(is_tick)
            {
                self.write_batch(&mut reader).await?;
            }
            // The reply to a tick is a keepalive, which moves the LSN over WAL of other tables.
            if let Some(lsn) = reader.take_confirmation(is_tick) {
                connection.confirm(lsn, clock.wall_ms(), is_tick).await?;
                self.describe_new_columns(lsn);
            }
            if !is_tick {
                continue;
            }

            self.checkpoint.stall_warning = (began - heard_at >= SILENCE_MAX).then(|| {
                let seconds = SILENCE_MAX.as_secs();
                format!("PostgreSQL has sent nothing for over {seconds} s: see pg_stat_replication")
            });
            let began = clock.monotonic();
            self.maintain().await?;
            let now = clock.monotonic();
            tick = now + ((now - began) * TICK_FACTOR).clamp(TICK_MIN, TICK_MAX);
            // Unwritten changes are after the stored position, and will be sent again.
            if self.checkpoint.snapshot_requests != requests {
                return Ok(false);
            }
            if matches!(end, StreamEnd::Time(time) if now >= time) && reader.can_pause() {
                return Ok(true);
            }
        }
    }
}
