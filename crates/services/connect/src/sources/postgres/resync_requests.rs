//! Requests a snapshot of each table that `keld pipe resync` has named in `__keld_pipes`.

use std::time::Duration;

use keld_pipes::postgres::{identifier, literal};
use keld_transport::timer;

use super::Session;
use crate::pipe_error::PipeError;

/// How long the stream waits for `__keld_pipes`. Changes must flow while that topic is offline.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

impl Session<'_> {
    pub(super) async fn accept_resyncs(&mut self) -> Result<(), PipeError> {
        let ctx = self.checkpoint.ctx;
        let clock = &*ctx.worker.env.clock;
        let read = Box::pin(self.requests.catch_up(Duration::ZERO));
        // The user of `keld pipe run` need not have access to the topic.
        if let Ok(Err(error)) = timer::until(clock, clock.monotonic() + READ_TIMEOUT, read).await {
            tracing::debug!(pipe = ctx.pipe.name, %error, "cannot read resync requests");
        }

        let mut requests = self.requests.state().resyncs.clone();
        requests.retain(|(pipe, _), _| *pipe == ctx.pipe.name);
        for ((_, topic), id) in requests {
            let Some((schema, name)) = self.checkpoint.table_to_resync(&topic, id) else {
                continue;
            };
            let query = format!(
                "SELECT oid FROM pg_class WHERE oid = to_regclass({}) AND relpersistence = 'p' \
                 AND oid IN (SELECT relid FROM pg_get_publication_tables({}))",
                literal(&format!("{}.{}", identifier(&schema), identifier(&name))),
                literal(self.publications.scope())
            );
            let oid = self.control.value(&query).await?.parse().ok();

            tracing::info!(pipe = ctx.pipe.name, "resync of {schema}.{name} requested");
            self.checkpoint.respond_to_resync(&topic, id, oid).await?;
        }
        Ok(())
    }
}
