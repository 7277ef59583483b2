//! Runs one view in this process: starts it, reports its status, and restarts it after a failure.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Query;
use keld_sql_engine::{ErrorKind, Result, Settings as SessionSettings, SqlError, StatementContext};
use keld_streams::{Application, ApplicationError, Settings};
use keld_transport::timer;
use tokio::sync::watch;

use super::Runner;
use crate::compile::{Compiled, compile, version};
use crate::operators::lookup::LookupMetrics;
use crate::status::{self, HEARTBEAT_INTERVAL, Status};

/// How often the status is compared with the one that was last written.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_BACKOFF: Duration = Duration::from_secs(5);

/// Results become visible at a commit, and each repartition topic adds one.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// Without windows, a timestamp in the future does no harm.
const NO_TIMESTAMP_LIMIT: Duration = Duration::from_secs(10_000 * 365 * 86_400);

pub(super) struct ViewTask {
    pub(super) runner: Arc<Runner>,
    /// The name of the view and of its topic.
    pub(super) name: String,
    pub(super) view: View,
    /// Changes or closes when the view must stop.
    pub(super) stop: watch::Receiver<()>,
}

fn application_error(error: ApplicationError) -> SqlError {
    ErrorKind::Cluster.error(error.to_string())
}

impl ViewTask {
    pub(super) async fn run(self) {
        let context = StatementContext::new(&self.runner.client, SessionSettings::default());
        let mut stop = self.stop.clone();
        while let Err(error) = self.run_once(&context).await {
            tracing::warn!(view = self.name, %error, "the view has failed and will be restarted");
            self.report(
                &context,
                Some(&Status { error: Some(error.message), ..Status::default() }),
            )
            .await;
            tokio::select! {
                () = timer::sleep(&*context.client().env().clock, RESTART_BACKOFF) => {}
                _ = stop.changed() => break,
            }
        }
        self.report(&context, None).await;
    }

    /// Returns without an error only when the view must stop.
    async fn run_once(&self, context: &Arc<StatementContext>) -> Result<()> {
        self.check_topics(context).await?;
        let mut session = self.runner.engine.session(
            self.runner.client.clone(),
            "",
            SessionSettings::default(),
        )?;
        let query = Query::parse_view(&self.view.query, version(&self.view).1)?;
        let planned = session.plan(context, &query, &self.view.tables).await?;
        let (starting, lookups) = {
            let Compiled { topology, layout, has_windows, lookup_metrics, .. } =
                compile(&planned, &self.view, &self.name, context)?;
            if layout != self.view.layout {
                return Err(ErrorKind::Unsupported.error(
                    "this version of keld-sql would lay out the view's state differently: run the version \
                     that created the view, or drop it and create it again",
                ));
            }
            (Application::start_async(topology, self.settings(has_windows)?), lookup_metrics)
        };
        let application = starting.await.map_err(application_error)?;
        tracing::info!(view = self.name, "started a view");
        let mut stop = self.stop.clone();
        let ended = tokio::select! {
            ended = application.wait_async() => ended.map_err(application_error),
            error = self.monitor(context, &application, &lookups) => Err(error),
            _ = stop.changed() => Ok(()),
        };
        if let Err(error) = application.stop_async().await
            && ended.is_ok()
        {
            tracing::warn!(view = self.name, %error, "the view did not stop cleanly");
        }
        ended
    }

    fn settings(&self, has_windows: bool) -> Result<Settings> {
        let own = &self.runner.settings;
        let mut builder = Settings::builder(&self.view.application, "localhost:9092")
            .threads(own.threads)
            .state_directory(&own.state_directory)
            .session_timeout(own.failover_timeout)
            .transaction_timeout(own.failover_timeout)
            .commit_interval(COMMIT_INTERVAL)
            .fail_on_data_loss(true);
        if !has_windows {
            builder = builder.ahead_max(NO_TIMESTAMP_LIMIT);
        }
        let mut settings =
            builder.build().map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;
        settings.client = self.runner.client.config().clone();
        Ok(settings)
    }

    /// Writes the status when it changes. Returns only if a topic has been replaced.
    async fn monitor(
        &self,
        context: &StatementContext,
        application: &Application,
        lookups: &LookupMetrics,
    ) -> SqlError {
        let clock = &*context.client().env().clock;
        let (mut written, mut repeat_at) = (None, clock.monotonic());
        loop {
            let counts = application.counts();
            let status = Some(Status {
                watermark_ms: application.watermark(),
                state_bytes: application.state_bytes() as u64
                    + lookups.bytes.load(Ordering::Relaxed),
                late: counts.late,
                bad_records: counts.dead + lookups.bad_records.load(Ordering::Relaxed),
                ..Status::default()
            });
            if status != written || clock.monotonic() >= repeat_at {
                // The application itself reports an unreachable cluster.
                if let Err(error) = self.check_topics(context).await
                    && error.kind == ErrorKind::UnknownTable
                {
                    return error;
                }
                self.report(context, status.as_ref()).await;
                (written, repeat_at) = (status, clock.monotonic() + HEARTBEAT_INTERVAL);
            }
            timer::sleep(clock, STATUS_INTERVAL).await;
        }
    }

    async fn check_topics(&self, context: &StatementContext) -> Result<()> {
        for (topic, id) in &self.view.topic_ids {
            if context.describe(topic).await?.is_none_or(|now| now.id.to_string() != *id) {
                return Err(ErrorKind::UnknownTable.error(format!(
                    "topic {topic} was deleted or recreated: drop the view and create it again"
                )));
            }
        }
        Ok(())
    }

    async fn report(&self, context: &StatementContext, status: Option<&Status>) {
        let written_ms = context.client().env().clock.wall_ms();
        let status = status.map(|status| Status { written_ms, ..status.clone() });
        let key = status::key(&self.view.application, &self.runner.id);
        if let Err(error) = status::write(context, &key, status.as_ref()).await {
            tracing::warn!(view = self.name, %error, "cannot write the status of the view");
        }
    }
}
