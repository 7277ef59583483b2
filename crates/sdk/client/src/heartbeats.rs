//! Heartbeat scheduling for groups with broker-side assignment (KIP-848, share and streams).

use crate::client::Client;
use crate::error::ClientError;
use keld_transport::timer;
use keld_types::GroupId;
use std::time::Duration;
use tokio::sync::Notify;

/// Schedules heartbeats, with backoff after failures.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatSchedule {
    /// The number of consecutive heartbeats that failed with a retriable error.
    failures: u32,
}

impl HeartbeatSchedule {
    /// Whether the last heartbeat failed, so the coordinator may have missed its contents.
    pub(crate) fn is_retry(&self) -> bool {
        self.failures > 0
    }

    /// Waits until the group member's next heartbeat is due: after the coordinator's heartbeat
    /// interval, or after a backoff if the last heartbeat failed. The wait ends early when the
    /// member has an update to send. Fails if the last heartbeat's error is not retriable.
    pub(crate) async fn wait(
        &mut self,
        (client, group): (&Client, &GroupId),
        answered: Result<Duration, ClientError>,
        send_now: &Notify,
    ) -> Result<(), ClientError> {
        let pause = match answered {
            Ok(pause) => {
                self.failures = 0;
                pause
            }
            Err(error) if error.is_retriable() => {
                tracing::debug!(%group, %error, "heartbeat failed");
                self.failures += 1;
                client.config().backoff(self.failures)
            }
            Err(error) => return Err(error),
        };
        tokio::select! {
            biased;
            () = send_now.notified() => {}
            () = timer::sleep(&*client.env().clock, pause) => {}
        }
        Ok(())
    }
}
