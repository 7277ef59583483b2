//! Keeps a view ready in a standby cluster, and stops it in one that has been replaced
//! (`docs/design/failover.md#state`).

use std::sync::Arc;
use std::time::Duration;

use keld_sql_engine::{ErrorKind, Result, SqlError, StatementContext};
use keld_streams::Application;
use keld_transport::timer;

use super::{RunEnd, ViewTask};
use crate::status::{HEARTBEAT_INTERVAL, Status};

/// How often a task looks whether its first copy of the state is complete.
const COPY_POLL: Duration = Duration::from_millis(500);

impl ViewTask {
    /// Plans the view, copies its state, and reports that it could start.
    pub(super) async fn stand_by(&self, context: &Arc<StatementContext>) -> Result<RunEnd> {
        let mut stop = self.stop.clone();
        crate::lineage::check_mirrors(context, &self.view).await?;
        // Neither a refresh nor a rebuild continues from any state.
        if self.view.refresh_ms.is_some() || self.view.rebuild.is_some() {
            return tokio::select! {
                _ = stop.changed() => Ok(RunEnd::Stopped),
                error = self.report_readiness(None) => Err(error),
            };
        }

        let counted = Status::default();
        let application = tokio::select! {
            biased;
            _ = stop.changed() => return Ok(RunEnd::Stopped),
            started = self.start(context, &counted) => started?.application,
        };
        context.client().close_connections();
        let ended = tokio::select! {
            _ = stop.changed() => Ok(RunEnd::Stopped),
            ended = application.wait_async() => self.after_exit(ended),
            error = self.report_readiness(Some(&application)) => Err(error),
        };
        // The next start finds the state only if this application has released its directory.
        application.stop_async().await.ok();
        ended
    }

    /// Returns only if the owner has lost a permission.
    async fn report_readiness(&self, application: Option<&Application>) -> SqlError {
        let clock = &*self.runner.client.env().clock;
        let is_copying = || application.is_some_and(|it| !it.has_copied_state());
        loop {
            if let Err(error) = self.check_owner().await
                && error.kind == ErrorKind::Denied
            {
                return error;
            }
            let status = Status { is_waiting: is_copying(), ..Status::default() };
            self.report(&self.runner.monitoring, &status).await;

            let repeat_at = clock.monotonic() + HEARTBEAT_INTERVAL;
            while clock.monotonic() < repeat_at && is_copying() == status.is_waiting {
                let pause = if status.is_waiting { COPY_POLL } else { HEARTBEAT_INTERVAL };
                timer::sleep(clock, pause).await;
            }
        }
    }

    /// Fails while another cluster has taken over from this one.
    pub(super) fn check_deposed(&self) -> Result<()> {
        if !self.runner.sources.is_deposed() {
            return Ok(());
        }
        Err(ErrorKind::Cluster.error(
            "another cluster has taken over, so the view is stopped until a pipe runs here again: \
             send the clients there, and see `keld cluster health`",
        ))
    }

    pub(super) async fn await_deposed(&self) -> SqlError {
        let mut changes = self.runner.sources.subscribe();
        loop {
            if let Err(error) = self.check_deposed() {
                return error;
            }
            // The runner holds the sender, so the channel cannot close.
            changes.changed().await.ok();
        }
    }
}
