//! Refreshes a view on its schedule. Every server tries, and all but the first find it fresh.

use std::time::Duration;

use keld_client::{Client, NewTopic, TopicName};
use keld_sql_engine::definitions::create_topic;
use keld_sql_engine::{ErrorKind, Result, Settings, StatementContext};
use keld_transport::timer;

use super::{RunEnd, ViewTask};
use crate::statements::refresh_if_older;
use crate::status::{HEARTBEAT_INTERVAL, Status};

/// A failed refresh is tried again after its period, or after this if that is shorter.
const RETRY_MS: i64 = 60_000;

/// How long a refresh gets to finish when its view stops, so that it leaves no claim behind.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

impl ViewTask {
    /// Creates the topic by which brokers know that only SQL may write the view's topic. The
    /// application of an incremental view creates it for its dead letters.
    pub(super) async fn claim_topic(&self, context: &StatementContext) {
        let name = format!("{}-dead-letters", self.view.application);
        let topic = NewTopic::new(TopicName::new(name.as_str())).with_partitions(1);
        if matches!(context.describe(&name).await, Ok(None))
            && let Err(error) = create_topic(context, topic).await
            && error.kind != ErrorKind::AlreadyExists
        {
            tracing::warn!(view = self.name, %error, "brokers do not protect the view's topic");
        }
    }

    pub(super) async fn follow_schedule(&self, period_ms: i64) -> Result<RunEnd> {
        let clock = &*self.runner.client.env().clock;
        let mut stop = self.stop.clone();
        // A replacement has its rows already.
        let is_scheduled = period_ms > 0 && self.topic == self.name;
        let mut due_ms = if is_scheduled { self.view.built_ms + period_ms } else { i64::MAX };
        let mut status = Status::default();
        loop {
            self.report(&self.runner.monitoring, &status).await;
            let left_ms = u64::try_from(due_ms.saturating_sub(clock.wall_ms())).unwrap_or(0);
            tokio::select! {
                biased;
                _ = stop.changed() => return Ok(RunEnd::Stopped),
                () = timer::sleep(clock, Duration::from_millis(left_ms).min(HEARTBEAT_INTERVAL)) => {}
            }
            if self.has_changed_topics().await {
                return Ok(RunEnd::Restart);
            }
            let began_ms = clock.wall_ms();
            if began_ms < due_ms {
                continue;
            }

            let mut refresh = Box::pin(self.refresh(began_ms - period_ms));
            let refreshed = tokio::select! {
                biased;
                _ = stop.changed() => None,
                refreshed = self.reporting(&status, &mut refresh) => Some(refreshed),
            };
            let Some(refreshed) = refreshed else {
                timer::until(clock, clock.monotonic() + FINISH_TIMEOUT, refresh).await.ok();
                return Ok(RunEnd::Stopped);
            };

            let now_ms = clock.wall_ms();
            (due_ms, status.error) = match refreshed {
                Ok(refreshed_ms) => (refreshed_ms + period_ms, None),
                Err(error) => {
                    tracing::warn!(view = self.name, %error, "cannot refresh a view");
                    let hint = error.hint.map(|hint| format!(": {hint}")).unwrap_or_default();
                    let message = error.message.replace('\n', " ");
                    (now_ms + period_ms.min(RETRY_MS), Some(format!("{message}{hint}")))
                }
            };
            // A slow query leaves half of the time to others, and lets a statement get the claim.
            due_ms = due_ms.max(now_ms + (now_ms - began_ms));
        }
    }

    async fn refresh(&self, stale_ms: i64) -> Result<i64> {
        self.check_owner().await?;
        let template = &self.runner.client;
        let mut config = template.config().clone();
        if let Some(client_id) = self.client_id() {
            config.client_id = client_id;
        }
        let client = Client::lazy(template.env().clone(), config)
            .with_schema_registry(template.schema_registry().cloned());

        let mut settings = Settings::default();
        settings.timeout_max = self.runner.settings.refresh_timeout;
        let context = StatementContext::new(&client, settings.clone());
        let mut session = self.runner.engine.session(client, "", settings)?;
        refresh_if_older(&mut session, &context, (self.name.as_str(), &self.view), stale_ms).await
    }
}
