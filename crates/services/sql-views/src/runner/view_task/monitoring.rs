//! Reports the status of a view, and watches its topics and its owners' ACLs.

use std::sync::atomic::Ordering;
use std::time::Duration;

use keld_definitions::sql::STANDBY_TOPIC;
use keld_sql_engine::definitions::repeat_entry;
use keld_sql_engine::{ErrorKind, SqlError, StatementContext};
use keld_transport::timer;

use super::{Started, ViewTask, state_bytes};
use crate::lineage::changed_topics;
use crate::runner::resumption::needs_tombstones;
use crate::status::{self, HEARTBEAT_INTERVAL, Status};

/// How often the status is compared with the one that was last written.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// How often an idle view checks its topics. A change of any but a lookup table also wakes it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How often a view stores that it runs. That time outlives a failure, unlike a heartbeat's.
const RUNNING_INTERVAL: Duration = Duration::from_secs(600);

impl ViewTask {
    /// Writes the status when it changes. Returns only if a topic has been replaced, or the owner
    /// has lost a permission. `own` has the connections for the view's schemas and lookup tables.
    pub(super) async fn monitor(
        &self,
        own: &StatementContext,
        started: &Started,
        counted: &Status,
    ) -> SqlError {
        let context = &*self.runner.monitoring;
        let clock = &*context.client().env().clock;
        let (mut written, mut repeat_at) = (None, clock.monotonic());
        let mut check_at = clock.monotonic();
        let mut running_at = clock.monotonic() + HEARTBEAT_INTERVAL;
        let application = &started.application;
        loop {
            // An application that is idle now has no changes that the status below lacks.
            let is_idle = application.is_idle();
            if !is_idle {
                check_at = clock.monotonic();
            }

            if clock.monotonic() >= running_at {
                running_at = clock.monotonic() + RUNNING_INTERVAL;
                self.note_running().await;
            }

            let status = self.status(started, counted);
            if Some(&status) != written.as_ref() || clock.monotonic() >= repeat_at {
                if clock.monotonic() >= check_at {
                    check_at = clock.monotonic() + IDLE_CHECK_INTERVAL;
                    if self.has_changed_topics().await {
                        return ErrorKind::UnknownTable
                            .error("a topic of the view has been replaced");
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

    pub(super) fn status(&self, started: &Started, counted: &Status) -> Status {
        let Started { application, lookups, hold_ms, .. } = started;
        let counts = application.total_counts();
        // Each operator holds a row for one more millisecond.
        let margin_ms = i64::try_from(self.view.repartition_topics.len()).unwrap_or(0);
        Status {
            watermark_ms: application.watermark(),
            progress_ms: hold_ms.map_or(Some(i64::MAX), |_| application.event_time_progress()),
            delay_ms: hold_ms.map_or(0, |hold_ms| hold_ms + self.view.grace_ms + margin_ms),
            state_bytes: state_bytes(application, lookups),
            late: counted.late.max(counts.late),
            bad_records: counted.bad_records.max(counts.dead),
            bad_lookup_records: lookups.bad_records.load(Ordering::Relaxed),
            caveats: started.caveats.clone(),
            ..Status::default()
        }
    }

    /// The application itself reports an unreachable cluster.
    pub(super) async fn has_changed_topics(&self) -> bool {
        changed_topics(&self.runner.monitoring, &self.view).await.is_ok_and(|it| !it.is_empty())
    }

    pub(super) async fn note_running(&self) {
        let now_ms = self.runner.client.env().clock.wall_ms();
        if needs_tombstones(&self.view)
            && let Err(error) = status::write_current(
                &self.runner.monitoring,
                &self.view.application,
                now_ms,
                Vec::new(),
            )
            .await
        {
            tracing::warn!(view = self.name, %error, "cannot write the status of the view");
        }
    }

    /// Runs `work`, and reports `status` meanwhile, unless it ends quickly.
    pub(super) async fn reporting<T>(&self, status: &Status, work: impl Future<Output = T>) -> T {
        tokio::select! {
            result = work => result,
            never = self.repeat(status) => match never {},
        }
    }

    async fn repeat(&self, status: &Status) -> std::convert::Infallible {
        let clock = &*self.runner.client.env().clock;
        timer::sleep(clock, STATUS_INTERVAL).await;
        loop {
            self.report(&self.runner.monitoring, status).await;
            timer::sleep(clock, HEARTBEAT_INTERVAL).await;
        }
    }

    pub(super) async fn report(&self, context: &StatementContext, status: &Status) {
        if status.error.is_none() && self.is_on_probation() {
            return;
        }
        let written_ms = context.client().env().clock.wall_ms();
        let status = Status { written_ms, revision: self.view.revision, ..status.clone() };
        let mut reported = self.reported.lock().await;
        *reported = Some(status.clone());
        self.write_with_sources(context, status).await;
    }

    /// Writes the last status again whenever the state of one of the view's source tables changes.
    pub(super) async fn follow_sources(&self) -> std::convert::Infallible {
        let sources = &self.runner.sources;
        let mut changes = sources.subscribe();
        let mut known = sources.caveats(&self.view);
        loop {
            // The runner holds the sender, so the channel cannot close.
            changes.changed().await.ok();
            let reported = self.reported.lock().await;
            if std::mem::replace(&mut known, sources.caveats(&self.view)) != known
                && let Some(status) = reported.clone()
            {
                self.write_with_sources(&self.runner.monitoring, status).await;
            }
        }
    }

    async fn write_with_sources(&self, context: &StatementContext, mut status: Status) {
        status.caveats.extend(self.runner.sources.caveats(&self.view));
        self.write_status(context, Some(&status)).await;
    }

    pub(super) async fn write_status(&self, context: &StatementContext, status: Option<&Status>) {
        let status = status.map(|status| Status { has_totals: true, ..status.clone() });
        let topic = if self.is_standby { STANDBY_TOPIC } else { status::TOPIC };
        if let Err(error) = repeat_entry(context, topic, &self.status_key, status.as_ref()).await {
            tracing::warn!(view = self.name, %error, "cannot write the status of the view");
        }
    }
}
