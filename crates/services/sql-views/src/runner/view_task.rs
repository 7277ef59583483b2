//! Runs one view in this process: starts it, reports its status, and restarts it after a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use keld_definitions::writer::client_id_for;
use keld_sql_engine::definitions::{Owner, View};
use keld_sql_engine::statement::Query;
use keld_sql_engine::{
    ErrorKind, Result, Settings as SessionSettings, SqlError, StatementContext, with_current_format,
};
use keld_streams::{Application, ApplicationError, Settings};
use keld_transport::timer;
use tokio::sync::{Mutex, watch};

use super::start_checks::PlanDefects;
use super::suspension::{Activity, IdleCheck, InputEnds, SUSPENSION_MAX, skip_watermarks};
use super::upstream::Upstream;
use super::{Runner, corrections, frontier, integer_widths, repairs, resumption, start_checks};
use crate::caveat::Caveat;
use crate::compile::{Compiled, compile, version};
use crate::operators::input_guard::InputGuard;
use crate::operators::lookup::{Lookups, Spill};
use crate::statements::Repair;
use crate::status::{self, HEARTBEAT_INTERVAL, Status};
use crate::{lineage, lookup_copy};

mod failures;
mod monitoring;
mod owners;
mod schedule;
mod standby;

const RESTART_BACKOFF: Duration = Duration::from_secs(5);

/// A view whose data has made it fail runs briefly after each restart. It must last this long to be
/// reported as running, which with one more heartbeat is less than the expiry of its status.
const PROBATION_MS: i64 = 18_000;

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
    /// The next run can continue, for example with an input's new partitions.
    Restart,
    /// The view has nothing to do while its inputs end here, and has this status meanwhile.
    Idle(InputEnds, Status),
    NeedsRepair(Repair),
}

/// A running query.
struct Started {
    application: Application,
    lookups: Arc<Lookups>,
    guard: Arc<InputGuard>,
    /// How long windows and joins hold a row, if the view has any.
    hold_ms: Option<i64>,
    has_boundaries: bool,
    caveats: Vec<Caveat>,
}

/// One query of a view. Its task is restarted when any of this changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Job {
    /// The name of the view.
    pub(super) name: String,
    /// The topic that the query writes: the view's, or the staging topic of a replacement.
    pub(super) topic: String,
    pub(super) view: View,
    /// The users whose ACLs limit the view.
    pub(super) owners: Vec<Owner>,
    /// Whether a view that it reads has since got a time zone for a column.
    pub(super) lacks_input_zones: bool,
    /// Whether the view belongs to another cluster, which this one mirrors.
    pub(super) is_standby: bool,
}

pub(super) struct ViewTask {
    runner: Arc<Runner>,
    name: String,
    topic: String,
    view: View,
    owners: Vec<Owner>,
    is_standby: bool,
    /// The monotonic time until which the last check of the owners is valid.
    permitted_until: parking_lot::Mutex<Duration>,
    /// Unique to the task, so that it does not overwrite the counts of an earlier one.
    status_key: String,
    /// The last reported status, without the caveats of the sources. It is locked during a write.
    reported: Mutex<Option<Status>>,
    /// Until this time, in Unix milliseconds, only a failure replaces the last status.
    probation_end_ms: AtomicI64,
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
        let Job { name, topic, view, owners, is_standby, .. } = job;
        let id = format!("{:016x}", runner.client.env().random.next_u64());
        let status_key = status::key(&view.application, &id);
        Self {
            runner,
            name,
            topic,
            view,
            owners,
            is_standby,
            permitted_until: parking_lot::Mutex::default(),
            status_key,
            reported: Mutex::default(),
            probation_end_ms: AtomicI64::new(0),
            stop,
        }
    }

    pub(super) async fn run(self) {
        let counted = tokio::select! {
            counted = self.run_until_stopped() => counted,
            never = self.follow_sources() => match never {},
        };

        // Without a time, the status keeps its counts but does not stand for a live runner.
        let is_kept = *self.stop.borrow() == StopReason::Shutdown && counted != Status::default();
        self.write_status(&self.runner.monitoring, is_kept.then_some(&counted)).await;
    }

    /// Returns the counts of all runs.
    async fn run_until_stopped(&self) -> Status {
        let mut stop = self.stop.clone();
        // The counts of this runner's earlier runs.
        let mut counted = Status::default();
        let mut activity = Activity::default();
        let mut last_error = None;
        loop {
            let error = match Box::pin(self.run_once(&mut counted, &mut activity)).await {
                Ok(RunEnd::Stopped) => break,
                Ok(RunEnd::Restart) => continue,
                Ok(RunEnd::NeedsRepair(needed)) => tokio::select! {
                    biased;
                    _ = stop.changed() => break,
                    repaired = self.repair(needed, &counted) => match repaired {
                        Ok(()) => continue,
                        Err(error) => SqlError { kind: ErrorKind::Data, ..error },
                    },
                },
                Ok(RunEnd::Idle(ends, status)) => {
                    tokio::select! {
                        biased;
                        _ = stop.changed() => break,
                        () = self.suspend(ends, &status) => continue,
                        _ = integer_widths::await_change(&self.runner, &self.view) => continue,
                        _ = self.await_deposed() => continue,
                    }
                }
                Err(error) => error,
            };
            if last_error.replace(error.clone()).as_ref() != Some(&error) || !self.is_on_probation()
            {
                tracing::warn!(view = self.name, %error, "the view has failed and will be restarted");
            }
            if error.kind == ErrorKind::Data {
                let now_ms = self.runner.client.env().clock.wall_ms();
                self.probation_end_ms.store(now_ms + PROBATION_MS, Ordering::Relaxed);
            }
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
        counted
    }

    fn is_on_probation(&self) -> bool {
        self.runner.client.env().clock.wall_ms() < self.probation_end_ms.load(Ordering::Relaxed)
    }

    async fn run_once(&self, counted: &mut Status, activity: &mut Activity) -> Result<RunEnd> {
        // Its connections close with the run.
        let context = &StatementContext::new(&self.runner.client, SessionSettings::default());
        let mut stop = self.stop.clone();
        self.check_owner().await?;
        if self.is_standby {
            return Box::pin(self.stand_by(context)).await;
        }
        self.check_deposed()?;
        if let Some(needed) = self.needed_repair(context).await? {
            return Ok(RunEnd::NeedsRepair(needed));
        }
        self.check_restore()?;
        if let Some(period_ms) = self.view.refresh_ms {
            self.claim_topic(context).await;
            context.client().close_connections();
            return tokio::select! {
                ended = self.follow_schedule(period_ms) => ended,
                error = self.await_deposed() => Err(error),
            };
        }

        // `DROP` deletes the topics that a starting view reads, and the runner waits for this task.
        let started = tokio::select! {
            biased;
            _ = stop.changed() => return Ok(RunEnd::Stopped),
            started = self.start(context, counted) => started?,
        };
        tracing::info!(view = self.name, "started a view");
        let Started { application, lookups, guard, hold_ms, .. } = &started;
        let ended = tokio::select! {
            // An interruption explains the exit that follows it.
            biased;
            interruption = guard.interrupted() => self.after_interruption(interruption),
            ended = application.wait_async() => self.after_exit(ended),
            never = lookup_copy::keep_current(&self.runner.monitoring, &self.view) => match never {},
            cause = integer_widths::await_change(&self.runner, &self.view) => {
                Ok(RunEnd::NeedsRepair(Repair::LostState(cause)))
            }
            () = Box::pin(frontier::await_boundaries(&self.runner, &self.view)),
                if !started.has_boundaries => Ok(RunEnd::Restart),
            error = self.monitor(context, &started, counted) => Err(error),
            error = self.await_deposed() => Err(error),
            ends = self.await_idle(application, lookups, *hold_ms, activity) => {
                let status = self.status(&started, counted);
                Ok(RunEnd::Idle(ends, Status { watermark_ms: None, state_bytes: 0, ..status }))
            }
            _ = stop.changed() => Ok(RunEnd::Stopped),
        };

        let application = started.application;
        let counts = application.total_counts();
        counted.late = counted.late.max(counts.late);
        counted.bad_records = counted.bad_records.max(counts.dead);
        let is_abandoned = matches!(ended, Err(_) | Ok(RunEnd::NeedsRepair(_)))
            || *stop.borrow() == StopReason::Dropped;
        let stopped = if is_abandoned {
            application.stop_within(ABANDONED_STOP_TIMEOUT).await
        } else {
            self.note_running().await;
            application.stop_async().await
        };
        if let Err(error) = stopped
            && matches!(ended, Ok(RunEnd::Stopped))
        {
            tracing::warn!(view = self.name, %error, "the view did not stop cleanly");
        }

        // The next run finds out what has happened to a topic, and has better advice for it.
        if matches!(ended, Err(_) | Ok(RunEnd::NeedsRepair(_))) && self.has_changed_topics().await {
            return Ok(RunEnd::Restart);
        }
        ended
    }

    async fn needed_repair(&self, context: &StatementContext) -> Result<Option<Repair>> {
        if self.view.rebuild.is_some() {
            return Ok(Some(Repair::Requested));
        }
        if !lineage::successors(context, &self.name, &self.view).await?.is_empty() {
            return Ok(Some(Repair::NewTopicIds));
        }
        if self.view.refresh_ms.is_some() {
            return Ok(None);
        }
        if let Some(cause) = integer_widths::change(&self.runner, &self.view).await? {
            return Ok(Some(Repair::LostState(cause)));
        }
        Ok(resumption::obstacle(context, &self.name, &self.view).await?.map(Repair::LostState))
    }

    async fn repair(&self, needed: Repair, counted: &Status) -> Result<()> {
        // The statement or the server that has started a replacement gives it up.
        if self.topic != self.name {
            return Err(ErrorKind::Data.error(match needed {
                Repair::LostState(cause) | Repair::WiderColumns { cause, .. } => cause,
                Repair::Requested => "an input of the new query was rebuilt".to_owned(),
                Repair::NewTopicIds => "a topic of the view was undeleted or restored".to_owned(),
            }));
        }

        let attempt = repairs::start(&self.runner, &self.name, &self.view.application, needed);
        let status = Status { is_rebuilding: true, ..counted.clone() };
        let repaired = async {
            let result = repairs::result(attempt).await;
            if result.is_ok() {
                // The new definition stops this task.
                timer::sleep(&*self.runner.client.env().clock, RESTART_BACKOFF).await;
            }
            result
        };
        self.reporting(&status, repaired).await
    }

    async fn start(&self, context: &Arc<StatementContext>, counted: &Status) -> Result<Started> {
        let mut upstream = None;
        if !self.view.is_materialized && !self.is_standby {
            let status = Status { is_waiting: true, ..counted.clone() };
            let wait = Box::pin(Upstream::caught_up(context, &self.name, &self.view));
            upstream = Some(self.reporting(&status, wait).await?);
        }

        let mut tables = self.view.tables.clone();
        for table in tables.values_mut() {
            let input = context.definitions().await?.get(&table.name);
            Arc::make_mut(table).is_stream_output = input.is_some_and(|it| it.view.is_some());
            if table.is_unsampled {
                *table = Arc::new(with_current_format(context, table).await?);
            }
        }
        let mut session = self.runner.engine.session(
            self.runner.client.clone(),
            "",
            SessionSettings::default(),
        )?;
        let query = Query::of_view(&self.view, version(&self.view).1)?;
        let planned = session.plan(context, &query, &tables).await?;
        // The ACL checks cover only the inputs that the definition lists.
        let is_limited = self.owners.iter().any(|owner| !owner.is_admin);
        if is_limited && planned.tables.keys().any(|it| !tables.contains_key(it)) {
            return Err(ErrorKind::Denied.error(
                "the query reads a table that its definition does not list: drop the view and \
                 create it again",
            ));
        }

        // The group's offsets in a standby cluster are older than its mirrors.
        if !self.view.accepts_lost_records()
            && !self.is_standby
            && let Some(cause) = start_checks::lost_input(context, &self.view, &planned).await?
        {
            return Err(self.lost_records(&cause));
        }
        let view = (self.name.as_str(), &self.view);
        let PlanDefects { caveats, has_old_rules } =
            Box::pin(start_checks::plan_defects(&mut session, context, view, &query, &planned))
                .await?;

        let has_boundaries = Box::pin(frontier::has_boundaries(&self.runner, &self.view)).await?;
        let view = View { has_boundaries, ..self.view.clone() };
        let client_id = self.client_id();
        let (starting, lookups, guard, hold_ms) = {
            let Compiled { topology, layout, has_windows, hold_ms, lookups, guard, .. } =
                compile(&planned, &view, &self.topic, context)?;
            if layout != self.view.layout {
                return Err(ErrorKind::Unsupported.error(format!(
                    "this version of keld-sql would lay out the view's state differently: run the version \
                     that created the view, or {}",
                    lineage::rebuild_statement(&self.name, &self.view)
                )));
            }
            let own = &self.runner.settings;
            lookups.spill.get_or_init(|| Spill {
                directory: own.state_directory.join(&self.view.application),
                memory_bytes_max: own.lookup_memory_bytes,
            });
            if let Some(upstream) = upstream {
                if has_windows {
                    upstream.hold_watermarks(&topology);
                }
                upstream.hold_lookups(&guard, own.failover_timeout / 2);
            }
            let mut settings = self.settings(has_windows, client_id)?;
            if has_boundaries && !self.is_standby {
                frontier::install(&self.runner, &self.view, &topology);
                settings.threads = 1;
            }
            let starting = Application::start_async(topology, settings);
            (starting, lookups, guard, has_windows.then_some(hold_ms))
        };
        let application = starting.await.map_err(application_error)?;
        let is_own = self.topic == self.name && !self.is_standby;
        if has_old_rules && self.view.is_materialized && is_own {
            corrections::start(&self.runner, &self.name, &self.view.application);
        }
        Ok(Started { application, lookups, guard, hold_ms, has_boundaries, caveats })
    }

    /// The client ID with which the view's requests count against a user's quotas. Only the last
    /// owner is known not to be forged.
    fn client_id(&self) -> Option<String> {
        let own = &self.runner.client.config().client_id;
        let owner = self.owners.iter().rfind(|owner| !owner.is_admin);
        owner.map(|owner| client_id_for(owner.principal.name(), own))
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
            // The view holds no row, so its watermark would follow the clock.
            let by_clock = Some(clock.wall_ms() - self.view.idle_timeout_ms);
            let status = Status { progress_ms: status.progress_ms.max(by_clock), ..status.clone() };
            self.report(context, &status).await;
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
            .keep_late(false)
            .commit_interval(COMMIT_INTERVAL)
            .backlog_commit_interval(BACKLOG_COMMIT_INTERVAL);
        if !has_windows {
            builder = builder.ahead_max(NO_TIMESTAMP_LIMIT);
        } else if self.view.time_field.is_some() {
            builder = builder.ahead_max(FIELD_AHEAD_MAX);
        }
        let mut settings =
            builder.build().map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;
        settings.client = self.runner.client.config().clone();
        settings.is_standby_cluster = self.is_standby;
        if let Some(client_id) = client_id {
            settings.client.client_id = client_id;
        }
        Ok(settings)
    }
}
