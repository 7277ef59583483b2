//! Streams changes from the binlog into topics.

use std::time::Duration;

use keld_pipes::mysql::{EventReader, GtidSet};
use keld_transport::timer;

use super::packets::{MySqlError, TIMEOUT};
use super::{BYTES_MAX, Session};

/// The interval at which the source stores its position, and looks for tables to read.
const TICK: Duration = Duration::from_secs(1);

/// How long the stream waits for `__keld_pipes`. Changes must flow while that topic is offline.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(1);

impl Session<'_> {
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
        let mut connection = self.connect().await?;
        let executed = connection.executed().await?;
        let start = self.checkpoint.capture.connect(&executed)?;
        connection.request_binlog(&start, self.replica_id).await?;

        let mut reader = EventReader::new(connection.flavor);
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

            let is_between = self.checkpoint.capture.is_between_transactions();
            if self.has_reached(end) || is_snapshot_due && is_between {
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
                self.refresh().await?;
                self.accept_resyncs().await;
                self.checkpoint.save().await?;
                self.report_warnings();
                is_snapshot_due = end.is_none()
                    && clock.monotonic() >= self.snapshot_at
                    && !self.unread_tables().is_empty();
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
