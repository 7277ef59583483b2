//! Streams changes from the binlog into topics.

use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::mysql::{EventReader, GtidSet};
use keld_transport::timer;

use super::connection::MySqlConnection;
use super::packets::{MySqlError, TIMEOUT};
use super::{BYTES_MAX, Session};

/// The interval at which the source stores its position, and looks for tables to read.
const TICK: Duration = Duration::from_secs(1);

/// How long the stream waits for `__keld_pipes`. Changes must flow while that topic is offline.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a connection may stay unread. The server closes it after its `net_write_timeout`.
const PAUSE_MAX: Duration = Duration::from_secs(500);

/// The binlog connection while a table is read. For each new one, the server would read its current
/// file from the start.
pub(super) struct PausedBinlog {
    connection: MySqlConnection,
    reader: EventReader,
    since: Monotonic,
}

impl Session<'_> {
    async fn resume_binlog(&mut self) -> Result<(MySqlConnection, EventReader), MySqlError> {
        let now = self.now();
        if let Some(paused) = self.binlog.take().filter(|paused| now < paused.since + PAUSE_MAX) {
            return Ok((paused.connection, paused.reader));
        }

        let mut binlog = self.connect().await?;
        let executed = binlog.executed().await?;
        let start = self.checkpoint.capture.connect(&executed)?;
        binlog.request_binlog(&start, self.replica_id).await?;
        let reader = EventReader::new(binlog.flavor);
        Ok((binlog, reader))
    }

    /// Follows the catalog and the requests, and stores the position.
    async fn maintain(&mut self) -> Result<(), MySqlError> {
        let end = self.control.executed().await?;
        let now_ms = self.checkpoint.ctx.worker.env.clock.wall_ms();
        self.lag.check(end, now_ms, |mark| self.checkpoint.capture.position.covers(mark));

        self.refresh().await?;
        self.accept_resyncs().await;
        self.checkpoint.save().await?;
        // Until then, rows may still have earlier columns than the catalog.
        if self.has_reached(self.catalog_position.as_ref()) {
            self.catalog_position = None;
            self.checkpoint.follow_catalog(|table| self.scope.wants(table));
            self.checkpoint.save().await?;
        }
        self.report_status();
        Ok(())
    }

    fn has_reached(&self, end: Option<&GtidSet>) -> bool {
        let capture = &self.checkpoint.capture;
        end.is_some_and(|end| {
            capture.is_between_transactions() && capture.position.seen().contains(end)
        })
    }

    /// Streams until the transactions `end` are in topics, or else until a snapshot is due.
    pub(super) async fn stream(&mut self, end: Option<&GtidSet>) -> Result<(), MySqlError> {
        if self.has_reached(end) {
            return self.checkpoint.save().await;
        }
        let ctx = self.checkpoint.ctx;
        let clock = &*ctx.worker.env.clock;
        let (mut connection, mut reader) = self.resume_binlog().await?;
        let mut tick = clock.monotonic() + TICK;
        let mut silence = Duration::ZERO;
        let mut is_snapshot_due = false;
        loop {
            let mut event = reader.decompressed()?;
            if event.is_none()
                && let Ok(received) = timer::until(clock, tick, connection.next_event()).await
            {
                event = Some(reader.read(received?)?);
            }
            if let Some(event) = event {
                silence = Duration::ZERO;
                self.checkpoint.capture.take(&event, clock.wall_ms())?;
            }
            if !self.checkpoint.capture.replayed.is_empty() {
                let items = std::mem::take(&mut self.checkpoint.capture.replayed);
                Box::pin(ctx.writer.rehearse(&self.checkpoint.descriptions, items)).await?;
            }

            let is_between = self.checkpoint.capture.is_between_transactions();
            if is_between && self.checkpoint.capture.are_dependencies_stale {
                self.read_dependencies().await?;
            }
            if self.has_reached(end) || is_snapshot_due && is_between {
                self.binlog = Some(PausedBinlog { connection, reader, since: clock.monotonic() });
                return self.checkpoint.save().await;
            }
            let bytes = self.checkpoint.capture.batch_bytes();
            if bytes >= BYTES_MAX || bytes > 0 && is_between && !connection.packets.has_more() {
                self.checkpoint.save().await?;
            }

            if clock.monotonic() >= tick {
                silence += TICK;
                if silence > TIMEOUT {
                    return Err(timer::Elapsed.into());
                }
                Box::pin(self.maintain()).await?;
                is_snapshot_due = end.is_none()
                    && clock.monotonic() >= self.snapshot_at
                    && !(self.unread_tables().is_empty() && self.due_cascades().is_empty());
                tick = clock.monotonic() + TICK;
            }
        }
    }

    async fn accept_resyncs(&mut self) {
        let ctx = self.checkpoint.ctx;
        let clock = &*ctx.worker.env.clock;
        let read = Box::pin(self.requests.catch_up(Duration::ZERO));
        // The user of `keld pipe run` need not have access to the topic.
        if let Ok(Err(error)) =
            timer::until(clock, clock.monotonic() + REQUESTS_TIMEOUT, read).await
        {
            tracing::debug!(pipe = ctx.pipe.name, %error, "cannot read resync requests");
        }

        for ((pipe, topic), id) in &self.requests.state().resyncs {
            if *pipe == ctx.pipe.name {
                self.checkpoint.respond_to_resync(topic, *id);
            }
        }
    }
}
