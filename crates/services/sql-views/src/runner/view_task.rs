//! Runs one view in this process: starts it, reports its status, and restarts it after a failure.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keld_client::{ClientError, ErrorCode, TopicName};
use keld_sql_engine::definitions::{Owner, View};
use keld_sql_engine::statement::Query;
use keld_sql_engine::{ErrorKind, Result, Settings as SessionSettings, SqlError, StatementContext};
use keld_streams::{Application, ApplicationError, Settings};
use keld_transport::timer;
use tokio::sync::watch;

use super::suspension::{Activity, IdleCheck, InputEnds, SUSPENSION_MAX, skip_watermarks};
use super::{Runner, owner_acls};
use crate::compile::{Compiled, compile, version};
use crate::operators::lookup::{Lookups, Spill};
use crate::statements::wait_for_inputs;
use crate::status::{self, HEARTBEAT_INTERVAL, Status};

/// How often the status is compared with the one that was last written.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_BACKOFF: Duration = Duration::from_secs(5);

/// How often an idle view checks its topics. A change of any but a lookup table also wakes it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How long a failed or dropped view gets to leave its group. It may be stuck on a deleted topic.
const ABANDONED_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Results become visible at a commit, and each repartition topic adds one.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// A view that is far behind gains more from throughput than from frequent commits.
const BACKLOG_COMMIT_INTERVAL: Duration = Duration::from_millis(300);

/// Without windows, a timestamp in the future does no harm.
const NO_TIMESTAMP_LIMIT: Duration = Duration::from_secs(10_000 * 365 * 86_400);

/// The time in a field becomes a record timestamp, which brokers reject from one hour ahead.
const FIELD_AHEAD_MAX: Duration = Duration::from_secs(50 * 60);

/// A view with more state is not suspended, because loading it again would delay its next record.
const SUSPENDED_BYTES_MAX: u64 = 64 << 20;

/// Why a runner stops a view.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StopReason {
    Shutdown,
    Dropped,
}

/// How a run of the view ended, if it did not fail.
enum RunEnd {
    Stopped,
    /// An input has more partitions, which the next run reads.
    InputGrew,
    /// The view has nothing to do while its inputs end here. The number is that of the bad
    /// records in its lookup tables.
    Idle(InputEnds, u64),
}

/// One query of a view. Its task is restarted when any of this changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Job {
    /// The name of the view.
    pub(super) name: String,
    /// The topic that the query writes: the view's, or the staging topic of a replacement.
    pub(super) topic: String,
    pub(super) view: View,
    /// The user whose ACLs limit the view.
    pub(super) owner: Option<Owner>,
}

pub(super) struct ViewTask {
    runner: Arc<Runner>,
    name: String,
    topic: String,
    view: View,
    owner: Option<Owner>,
    /// Unique to the task, so that it does not overwrite the counts of an earlier one.
    status_key: String,
    /// Changes or closes when the view must stop.
    stop: watch::Receiver<StopReason>,
}

pub(super) fn application_error(error: ApplicationError) -> SqlError {
    ErrorKind::Cluster.error(error.to_string())
}

fn state_bytes(application: &Application, lookups: &Lookups) -> u64 {
    application.state_bytes() as u64 + lookups.bytes.load(Ordering::Relaxed)
}

impl ViewTask {
    pub(super) fn new(runner: Arc<Runner>, job: Job, stop: watch::Receiver<StopReason>) -> Self {
        let Job { name, topic, view, owner } = job;
        let id = format!("{:016x}", runner.client.env().random.next_u64());
        let status_key = status::key(&view.application, &id);
        Self { runner, name, topic, view, owner, status_key, stop }
    }

    pub(super) async fn run(self) {
        let mut stop = self.stop.clone();
        // The counts of this runner's earlier runs.
        let mut counted = Status::default();
        let mut activity = Activity::default();
        loop {
            let error = match self.run_once(&mut counted, &mut activity).await {
                Ok(RunEnd::Stopped) => break,
                Ok(RunEnd::InputGrew) => continue,
                Ok(RunEnd::Idle(ends, bad_lookup_records)) => {
                    let status = Status { bad_lookup_records, ..counted.clone() };
                    tokio::select! {
                        biased;
                        _ = stop.changed() => break,
                        () = self.suspend(ends, &status) => continue,
                    }
                }
                Err(error) => error,
            };
            tracing::warn!(view = self.name, %error, "the view has failed and will be restarted");
            self.report(
                &self.runner.monitoring,
                &Status { error: Some(error.message), ..counted.clone() },
            )
            .await;
            tokio::select! {
                () = timer::sleep(&*self.runner.client.env().clock, RESTART_BACKOFF) => {}
                _ = stop.changed() => break,
            }
        }

        // Without a time, the status keeps its counts but does not stand for a live runner.
        let is_kept = *stop.borrow() == StopReason::Shutdown && counted != Status::default();
        self.write_status(&self.runner.monitoring, is_kept.then_some(&counted)).await;
    }

    async fn run_once(&self, counted: &mut Status, activity: &mut Activity) -> Result<RunEnd> {
        // Its connections close with the run.
        let context = &StatementContext::new(&self.runner.client, SessionSettings::default());
        let mut stop = self.stop.clone();
        self.check_topics(&self.runner.monitoring).await?;
        self.check_owner().await?;
        let client_id = match &self.owner {
            Some(owner) => owner_acls::client_id(&self.runner.monitoring, owner).await?,
            None => None,
        };

        // A stream never revises a row, so it must not join or close windows on half a backfill.
        if !self.view.is_materialized {
            let fresh = StatementContext::new(&self.runner.client, SessionSettings::default());
            tokio::select! {
                caught_up = wait_for_inputs(&fresh, &self.name, &self.view) => caught_up?,
                () = self.report_waiting(&self.runner.monitoring, counted) => {}
                _ = stop.changed() => return Ok(RunEnd::Stopped),
            }
        }

        let mut session = self.runner.engine.session(
            self.runner.client.clone(),
            "",
            SessionSettings::default(),
        )?;
        let query = Query::parse_view(&self.view.query, version(&self.view).1)?;
        let planned = session.plan(context, &query, &self.view.tables).await?;
        // The ACL checks cover only the inputs that the definition lists.
        if self.owner.is_some()
            && planned.tables.keys().any(|it| !self.view.tables.contains_key(it))
        {
            return Err(ErrorKind::Denied.error(
                "the query reads a table that its definition does not list: drop the view and \
                 create it again",
            ));
        }

        let (starting, lookups, hold_ms) = {
            let Compiled { topology, layout, has_windows, hold_ms, lookups, .. } =
                compile(&planned, &self.view, &self.topic, context)?;
            if layout != self.view.layout {
                return Err(ErrorKind::Unsupported.error(
                    "this version of keld-sql would lay out the view's state differently: run the version \
                     that created the view, or drop it and create it again",
                ));
            }
            let own = &self.runner.settings;
            lookups.spill.get_or_init(|| Spill {
                directory: own.state_directory.join(&self.view.application),
                memory_bytes_max: own.lookup_memory_bytes,
            });
            let starting =
                Application::start_async(topology, self.settings(has_windows, client_id)?);
            (starting, lookups, has_windows.then_some(hold_ms))
        };
        // `DROP` deletes the topics that a starting view reads, and the runner waits for this task.
        let application = tokio::select! {
            biased;
            _ = stop.changed() => return Ok(RunEnd::Stopped),
            started = starting => started.map_err(application_error)?,
        };
        tracing::info!(view = self.name, "started a view");
        let ended = tokio::select! {
            ended = application.wait_async() => match ended {
                Err(error @ ApplicationError::PartitionsAdded { .. }) => {
                    tracing::info!(view = self.name, %error, "restarting a view");
                    Ok(RunEnd::InputGrew)
                }
                ended => ended.map(|()| RunEnd::Stopped).map_err(application_error),
            },
            error = self.monitor(context, &application, &lookups, counted) => Err(error),
            ends = self.await_idle(&application, &lookups, hold_ms, activity) => {
                Ok(RunEnd::Idle(ends, lookups.bad_records.load(Ordering::Relaxed)))
            }
            _ = stop.changed() => Ok(RunEnd::Stopped),
        };

        let counts = application.counts();
        counted.late += counts.late;
        counted.bad_records += counts.dead;
        let is_abandoned = ended.is_err() || *stop.borrow() == StopReason::Dropped;
        let stopped = if is_abandoned {
            application.stop_within(ABANDONED_STOP_TIMEOUT).await
        } else {
            application.stop_async().await
        };
        if let Err(error) = stopped
            && matches!(ended, Ok(RunEnd::Stopped))
        {
            tracing::warn!(view = self.name, %error, "the view did not stop cleanly");
        }

        // The application's own advice for a deleted topic does not apply to a view.
        if ended.is_err()
            && let Err(error) = self.check_topics(&self.runner.monitoring).await
            && error.kind == ErrorKind::UnknownTable
        {
            return Err(error);
        }
        ended
    }

    /// Returns the ends of the inputs when the view can be suspended, which may be never.
    async fn await_idle(
        &self,
        application: &Application,
        lookups: &Lookups,
        hold_ms: Option<i64>,
        activity: &mut Activity,
    ) -> InputEnds {
        // Rows that expire change the view without any input.
        let expires = self.view.is_materialized && self.view.keep_ms.is_some();
        let Some(quiet_min) = self.runner.settings.suspend_after.filter(|_| !expires) else {
            return std::future::pending().await;
        };

        let check = IdleCheck {
            context: &self.runner.monitoring,
            name: &self.name,
            view: &self.view,
            quiet_min,
            hold_ms,
            field_ahead_max: FIELD_AHEAD_MAX,
        };
        loop {
            let ends = check.wait(application, activity).await;
            if state_bytes(application, lookups) <= SUSPENDED_BYTES_MAX {
                return ends;
            }
        }
    }

    /// Keeps the status of the stopped view alive, and returns when the view must run again.
    async fn suspend(&self, ends: InputEnds, status: &Status) {
        let context = &self.runner.monitoring;
        if let Err(error) = skip_watermarks(context, &self.view).await {
            tracing::info!(view = self.name, %error, "cannot suspend an idle view");
            return;
        }
        tracing::info!(view = self.name, "suspended an idle view");

        let clock = &*context.client().env().clock;
        let deadline = clock.monotonic() + SUSPENSION_MAX;
        let mut changed = self.runner.inputs.changed(ends);
        while clock.monotonic() < deadline && self.check_owner().await.is_ok() {
            self.report(context, status).await;
            if timer::until(clock, clock.monotonic() + HEARTBEAT_INTERVAL, &mut changed)
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    fn settings(&self, has_windows: bool, client_id: Option<String>) -> Result<Settings> {
        let own = &self.runner.settings;
        let mut builder = Settings::builder(&self.view.application, "localhost:9092")
            .host(&self.runner.host)
            .threads(own.threads)
            .state_directory(&own.state_directory)
            .session_timeout(own.failover_timeout)
            .transaction_timeout(own.failover_timeout)
            .commit_interval(COMMIT_INTERVAL)
            .backlog_commit_interval(BACKLOG_COMMIT_INTERVAL)
            .fail_on_data_loss(true);
        if !has_windows {
            builder = builder.ahead_max(NO_TIMESTAMP_LIMIT);
        } else if self.view.time_field.is_some() {
            builder = builder.ahead_max(FIELD_AHEAD_MAX);
        }
        let mut settings =
            builder.build().map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;
        settings.client = self.runner.client.config().clone();
        if let Some(client_id) = client_id {
            settings.client.client_id = client_id;
        }
        Ok(settings)
    }

    /// Writes the status when it changes. Returns only if a topic has been replaced, or the owner
    /// has lost a permission. `own` has the connections for the view's schemas and lookup tables.
    async fn monitor(
        &self,
        own: &StatementContext,
        application: &Application,
        lookups: &Lookups,
        counted: &Status,
    ) -> SqlError {
        let context = &*self.runner.monitoring;
        let clock = &*context.client().env().clock;
        let (mut written, mut repeat_at) = (None, clock.monotonic());
        let mut check_at = clock.monotonic();
        loop {
            // An application that is idle now has no changes that the status below lacks.
            let is_idle = application.is_idle();
            if !is_idle {
                check_at = clock.monotonic();
            }

            let counts = application.counts();
            let status = Status {
                watermark_ms: application.watermark(),
                state_bytes: state_bytes(application, lookups),
                late: counted.late + counts.late,
                bad_records: counted.bad_records + counts.dead,
                bad_lookup_records: lookups.bad_records.load(Ordering::Relaxed),
                ..Status::default()
            };
            if Some(&status) != written.as_ref() || clock.monotonic() >= repeat_at {
                if clock.monotonic() >= check_at {
                    check_at = clock.monotonic() + IDLE_CHECK_INTERVAL;
                    // The application itself reports an unreachable cluster.
                    if let Err(error) = self.check_topics(context).await
                        && error.kind == ErrorKind::UnknownTable
                    {
                        return error;
                    }
                }
                if let Err(error) = self.check_owner().await
                    && error.kind == ErrorKind::Denied
                {
                    return error;
                }
                self.report(context, &status).await;
                (written, repeat_at) = (Some(status), clock.monotonic() + HEARTBEAT_INTERVAL);
            }

            if is_idle {
                own.client().close_connections();
                timer::until(clock, repeat_at, application.wait_until_active()).await.ok();
            } else {
                timer::sleep(clock, STATUS_INTERVAL).await;
            }
        }
    }

    async fn check_owner(&self) -> Result<()> {
        let Some(owner) = &self.owner else { return Ok(()) };
        self.runner.owner_acls.check(&self.runner.monitoring, owner, &self.name, &self.view).await
    }

    async fn check_topics(&self, context: &StatementContext) -> Result<()> {
        let names: Vec<TopicName> =
            self.view.topic_ids.keys().map(|topic| TopicName::new(topic.as_str())).collect();
        for (topic, described) in context.admin().describe_topics(&names).await? {
            let id = match described {
                Ok(described) => Some(described.id.to_string()),
                Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => None,
                Err(error) => {
                    let what = format!("describing topic {topic}");
                    return Err(ClientError::Api { what, error }.into());
                }
            };
            if id.as_ref() != self.view.topic_ids.get(topic.as_str()) {
                return Err(ErrorKind::UnknownTable.error(format!(
                    "topic {topic} was deleted or recreated: drop the view and create it again"
                )));
            }
        }
        Ok(())
    }

    /// Reports that the view waits for its inputs, unless that ends quickly. Never returns.
    async fn report_waiting(&self, context: &StatementContext, counted: &Status) {
        let clock = &*context.client().env().clock;
        timer::sleep(clock, STATUS_INTERVAL).await;
        loop {
            self.report(context, &Status { is_waiting: true, ..counted.clone() }).await;
            timer::sleep(clock, HEARTBEAT_INTERVAL).await;
        }
    }

    async fn report(&self, context: &StatementContext, status: &Status) {
        let written_ms = context.client().env().clock.wall_ms();
        let status = Status { written_ms, revision: self.view.revision, ..status.clone() };
        self.write_status(context, Some(&status)).await;
    }

    async fn write_status(&self, context: &StatementContext, status: Option<&Status>) {
        if let Err(error) = status::write(context, &self.status_key, status).await {
            tracing::warn!(view = self.name, %error, "cannot write the status of the view");
        }
    }
}
