//! `WAIT FOR`, with which views also wait for each other.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_sql_engine::definitions::{self, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, OffsetRange, RangeReader, Result, StatementContext};
use keld_transport::timer;

use super::progress::{add_with_inputs, consumed_topics, output_progress, ranges, unprocessed};
use super::{find, pause, unknown};
use crate::lineage::changed_topics;
use crate::status::Statuses;

/// A wait checks this often whether a runner still runs the view, in polls.
const POLLS_PER_CHECK: u32 = 40;

/// How often a wait checks a view that is stopped for a repair.
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a wait gives a runner to start the view.
const START_TIMEOUT_MS: i64 = 30_000;

/// How long a statement waits for the first status of the query that it has installed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The wait for one query of a view.
struct Wait<'w> {
    context: &'w StatementContext,
    name: &'w str,
    view: &'w View,
    statuses: Statuses,
    /// When the wait began, or last saw a runner.
    served_ms: i64,
    /// The time of the first failure that it saw, whose cause may have been fixed before it began.
    first_failure_ms: Option<i64>,
}

/// How a wait has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitEnd {
    CaughtUp,
    /// The view has another query or other topics now.
    Redefined,
}

/// Runs `WAIT FOR`: returns once the view, and the views that it reads, have processed everything
/// that their inputs held.
pub async fn wait_for(context: &StatementContext, name: &Name) -> Result<()> {
    let found = find(context.definitions().await?, name);
    let found = found.and_then(|(name, definition)| Some((name, definition.view.as_ref()?)));
    let (name, view) = found.ok_or_else(|| unknown("view", name))?;
    if view.refresh_ms.is_some() {
        context.progress().notice(format!(
            "{name} is not incremental, so its rows may be older: use REFRESH MATERIALIZED VIEW"
        ));
    }
    wait_with_inputs(context, vec![name.as_str()], None).await
}

/// Like [`wait_for`], for only the views among `tables`, the inputs of the view `name`.
pub(crate) async fn wait_for_inputs(
    context: &StatementContext,
    name: &str,
    tables: &Tables,
) -> Result<()> {
    let inputs: Vec<&str> = tables.values().map(|table| table.topic.as_str()).collect();
    wait_with_inputs(context, inputs, Some(name)).await
}

/// Like [`wait_for`], for only `view`, which need not be the current query of `name`.
pub(crate) async fn wait_until_caught_up(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<()> {
    match Wait::new(context, name, view).until_caught_up().await? {
        WaitEnd::CaughtUp => Ok(()),
        WaitEnd::Redefined => Err(ErrorKind::Cluster
            .error(format!("another statement has changed {name} in the meantime"))),
    }
}

/// Gives a server time to report on the new query of `name`, so that the next statement does not
/// warn that none runs it.
pub(super) async fn await_report(context: &StatementContext, name: &str) {
    let clock = &*context.client().env().clock;
    timer::until(clock, clock.monotonic() + REPORT_TIMEOUT, Box::pin(first_report(context, name)))
        .await
        .ok();
}

async fn first_report(context: &StatementContext, name: &str) -> Result<()> {
    let view = definitions::read(context).await?.valid.remove(name).and_then(|it| it.view);
    let Some(view) = view.filter(|it| it.refresh_ms.is_none()) else { return Ok(()) };

    let mut statuses = Statuses::default();
    while statuses.live(&view.application, context.client().env().clock.wall_ms()).is_empty() {
        pause(context).await;
        statuses.catch_up(context).await?;
    }
    Ok(())
}

async fn wait_with_inputs(
    context: &StatementContext,
    names: Vec<&str>,
    except: Option<&str>,
) -> Result<()> {
    let mut definitions = context.definitions().await?.clone();
    loop {
        let mut seen: BTreeSet<&str> = except.into_iter().collect();
        let mut order = Vec::new();
        for name in &names {
            add_with_inputs(&definitions, name, &mut seen, &mut order);
        }
        if wait_in_order(context, order).await? == WaitEnd::CaughtUp {
            return Ok(());
        }
        std::mem::drop(seen);
        definitions = definitions::read(context).await?.valid;
    }
}

async fn wait_in_order(context: &StatementContext, order: Vec<(&str, &View)>) -> Result<WaitEnd> {
    for (name, view) in order {
        let mut wait = Wait::new(context, name, view);
        if is_stopped(context, view).await? {
            while !wait.is_redefined().await? {
                wait.check_runners().await?;
                timer::sleep(&*context.client().env().clock, REPAIR_POLL_INTERVAL).await;
            }
            return Ok(WaitEnd::Redefined);
        }
        if wait.until_caught_up().await? == WaitEnd::Redefined {
            return Ok(WaitEnd::Redefined);
        }
    }
    Ok(WaitEnd::CaughtUp)
}

/// Whether the view's offsets say nothing, because it cannot continue with this definition.
async fn is_stopped(context: &StatementContext, view: &View) -> Result<bool> {
    if view.rebuild.is_some() || view.paused_by.is_some() {
        return Ok(true);
    }
    match changed_topics(context, view).await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(false),
        changed => Ok(!changed?.is_empty()),
    }
}

impl<'w> Wait<'w> {
    fn new(context: &'w StatementContext, name: &'w str, view: &'w View) -> Self {
        let served_ms = context.client().env().clock.wall_ms();
        Self {
            context,
            name,
            view,
            statuses: Statuses::default(),
            served_ms,
            first_failure_ms: None,
        }
    }

    async fn until_caught_up(&mut self) -> Result<WaitEnd> {
        let Self { context, name, view, .. } = *self;
        if view.refresh_ms.is_some() {
            return Ok(WaitEnd::CaughtUp);
        }

        for topic in consumed_topics(view) {
            if view.repartition_topics.iter().any(|it| it == topic) {
                context.await_transactions(topic).await?;
            }
            let ranges = ranges(context, view, topic).await?;
            if self.until_processed(ranges).await? == WaitEnd::Redefined {
                return Ok(WaitEnd::Redefined);
            }
        }
        // The offsets of a long step are committed before its rows.
        let mut poll = 0_u32;
        while output_progress(context, view).await?.is_some_and(|it| it.is_held) {
            poll += 1;
            if poll.is_multiple_of(POLLS_PER_CHECK) {
                if self.is_redefined().await? {
                    return Ok(WaitEnd::Redefined);
                }
                self.check_runners().await?;
            }
            pause(context).await;
        }
        match context.await_transactions(name).await {
            // A user who may not read the view cannot see the difference.
            Err(error) if error.kind != ErrorKind::Denied => Err(error),
            _ => Ok(WaitEnd::CaughtUp),
        }
    }

    async fn until_processed(&mut self, mut ranges: Vec<OffsetRange>) -> Result<WaitEnd> {
        let context = self.context;
        for poll in 1_u32.. {
            if !ranges.is_empty() {
                ranges = unprocessed(context, self.view, &ranges).await?;
            }
            let is_check = poll.is_multiple_of(POLLS_PER_CHECK) && !ranges.is_empty();
            if is_check && self.is_redefined().await? {
                return Ok(WaitEnd::Redefined);
            }

            // Transaction markers and aborted records at the end need no processing.
            while let Some(range) = ranges.last().filter(|_| is_check)
                && matches!(
                    RangeReader::new(context.client(), range.clone()).next().await,
                    Ok(None)
                )
            {
                ranges.pop();
            }
            if ranges.is_empty() {
                break;
            }
            if is_check {
                self.check_runners().await?;
            }
            pause(context).await;
        }
        Ok(WaitEnd::CaughtUp)
    }

    async fn is_redefined(&self) -> Result<bool> {
        let stored = definitions::read(self.context).await?.valid.remove(self.name);
        let stored = stored.and_then(|it| it.view);
        let stored = stored.ok_or_else(|| unknown("view", &Name::exact(self.name)))?;
        let is_same = |it: &View| {
            (&it.application, &it.topic_ids) == (&self.view.application, &self.view.topic_ids)
                && (&it.rebuild, &it.paused_by) == (&self.view.rebuild, &self.view.paused_by)
        };
        Ok(!is_same(&stored) && !stored.replacement.is_some_and(|next| is_same(&next.view)))
    }

    /// Fails if no runner is left, or if all have failed and one has tried again.
    async fn check_runners(&mut self) -> Result<()> {
        let Self { context, name, view, .. } = *self;
        self.statuses.catch_up(context).await?;
        let now_ms = context.client().env().clock.wall_ms();
        let runners = self.statuses.live(&view.application, now_ms);

        let Some(newest) = runners.iter().max_by_key(|it| it.written_ms) else {
            return match &view.paused_by {
                _ if now_ms - self.served_ms <= START_TIMEOUT_MS => Ok(()),
                Some(command) => Err(ErrorKind::Cluster
                    .error(format!("view {name} is paused until `{command}` has finished"))),
                None => Err(ErrorKind::Cluster
                    .error(format!("no server runs view {name}"))
                    .with_hint("start `keld sql --serve`")),
            };
        };
        self.served_ms = self.served_ms.max(newest.written_ms);

        if let Some(error) = &newest.error
            && runners.iter().all(|it| it.error.is_some())
            && *self.first_failure_ms.get_or_insert(newest.written_ms) != newest.written_ms
        {
            return Err(ErrorKind::Cluster.error(format!("view {name} has failed: {error}")));
        }
        Ok(())
    }
}
