//! The pace of heartbeats, which is the same in every kind of group whose broker assigns.

use crate::client::Client;
use crate::error::ClientError;
use keld_transport::timer;
use keld_types::GroupId;
use std::time::Duration;
use tokio::sync::Notify;

/// When the next heartbeat is due.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// How often in a row there was no answer, or one that says to ask again.
    failures: u32,
}

impl Pace {
    /// Whether the coordinator may not have heard what was told last.
    pub(crate) fn is_again(&self) -> bool {
        self.failures > 0
    }

    /// Waits until the next heartbeat is due, which is when the coordinator said or later after a failure,
    /// or until there is something to tell. A failure that does not pass is given back.
    pub(crate) async fn wait(
        &mut self,
        (client, group): (&Client, &GroupId),
        answered: Result<Duration, ClientError>,
        news: &Notify,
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
            () = news.notified() => {}
            () = timer::sleep(&*client.env().clock, pause) => {}
        }
        Ok(())
    }
}
