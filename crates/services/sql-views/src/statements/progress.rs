//! `SHOW VIEWS` and `WAIT FOR`.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMillisecondArray,
};
use keld_client::{ClientError, GroupId, TopicPartition};
use keld_sql_engine::definitions::{Definitions, View};
use keld_sql_engine::statement::Name;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::types::UTC;
use keld_sql_engine::{ErrorKind, OffsetRange, RangeReader, Result, Rows, StatementContext};

use super::{find, pause, unknown};
use crate::status::{Status, Statuses};

/// A busy view always has some lag, so only more offsets than this are reported.
pub(super) const LAG_MAX: u64 = 10_000;

/// `WAIT FOR` checks this often whether a runner still runs the view, in polls.
const POLLS_PER_CHECK: u32 = 40;

/// How long `WAIT FOR` waits for a runner to start the view.
const START_TIMEOUT_MS: i64 = 30_000;

/// The topics that a view consumes with its group, each after the ones that feed it.
fn consumed_topics(view: &View) -> Vec<&str> {
    let repartition_topics = view.repartition_topics.iter().map(String::as_str);
    consumed_inputs(view).into_iter().chain(repartition_topics).collect()
}

/// The input topics that a view consumes with its group.
pub(crate) fn consumed_inputs(view: &View) -> BTreeSet<&str> {
    // A stream reads its lookup tables without a group.
    let inputs =
        view.tables.values().filter(|it| view.is_materialized || it.rows == RowSource::Records);
    inputs.map(|table| table.topic.as_str()).collect()
}

/// The parts of `ranges` that the view has not committed.
pub(crate) async fn unprocessed(
    context: &StatementContext,
    view: &View,
    ranges: &[OffsetRange],
) -> Result<Vec<OffsetRange>> {
    let partitions: Vec<TopicPartition> =
        ranges.iter().map(|range| range.partition.clone()).collect();
    let group = GroupId::new(view.application.as_str());
    let mut committed = context.admin().list_group_offsets(&group, Some(&partitions)).await?;
    let mut rest = Vec::new();
    for range in ranges {
        let offset = committed.remove(&range.partition).transpose();
        let offset = offset.map_err(|error| ClientError::Api {
            what: format!("reading the offsets of group {group}"),
            error,
        })?;
        let start = offset.map_or(range.start, |it| it.offset.get().max(range.start));
        rest.extend((start < range.end).then(|| OffsetRange { start, ..range.clone() }));
    }
    Ok(rest)
}

/// The offsets of a consumed topic. A repartition topic has none until a runner creates it.
async fn ranges(context: &StatementContext, view: &View, topic: &str) -> Result<Vec<OffsetRange>> {
    match context.offsets_now(topic).await {
        Err(error)
            if error.kind == ErrorKind::UnknownTable && !view.topic_ids.contains_key(topic) =>
        {
            Ok(Vec::new())
        }
        snapshot => Ok(snapshot?.ranges),
    }
}

pub(super) async fn lag(context: &StatementContext, view: &View) -> Result<u64> {
    let mut all = Vec::new();
    for topic in consumed_topics(view) {
        all.extend(ranges(context, view, topic).await?);
    }
    Ok(unprocessed(context, view, &all).await?.iter().map(OffsetRange::offsets).sum())
}

/// Runs `SHOW VIEWS`. A value that is not known is null.
pub async fn show_views(context: &Arc<StatementContext>) -> Result<Rows> {
    let (statuses, now_ms) =
        (Statuses::read(context).await?, context.client().env().clock.wall_ms());
    let definitions = context.definitions().await?;
    let mut views = Vec::new();
    for (name, definition) in definitions {
        if let Some(view) = &definition.view {
            let lag = lag(context, view).await;
            let lag = lag.map_err(|error| {
                context.progress().notice(format!("the lag of {name} is unknown: {error}"))
            });
            views.push(ViewRow {
                name,
                kind: definition.kind(),
                view,
                owner: context.owner(name).map(|owner| owner.principal.to_string()),
                lag: lag.ok(),
                late: statuses.late(&view.application),
                bad_records: statuses.bad_records(&view.application, now_ms),
                runners: statuses.live(&view.application, now_ms),
            });
        }
    }
    let texts = |of: &dyn for<'r> Fn(&'r ViewRow<'r>) -> Option<&'r str>| -> ArrayRef {
        Arc::new(views.iter().map(of).collect::<StringArray>())
    };
    let numbers = |of: &dyn Fn(&ViewRow<'_>) -> Option<u64>| -> ArrayRef {
        Arc::new(views.iter().map(|view| of(view).map(u64::cast_signed)).collect::<Int64Array>())
    };
    let watermarks =
        views.iter().map(|view| view.runners.iter().filter_map(|it| it.watermark_ms).min());
    let columns = [
        ("name", texts(&|view| Some(view.name))),
        ("kind", texts(&|view| Some(view.kind))),
        ("state", texts(&|view| Some(view.state()))),
        ("servers", numbers(&|view| Some(view.runners.len() as u64))),
        ("lag", numbers(&|view| view.lag)),
        (
            "watermark",
            Arc::new(watermarks.collect::<TimestampMillisecondArray>().with_timezone(UTC)),
        ),
        ("state_bytes", numbers(&|view| view.sum(|it| it.state_bytes))),
        ("late", numbers(&|row| row.late)),
        ("bad_records", numbers(&|row| row.bad_records)),
        ("error", texts(&|view| view.runners.iter().find_map(|it| it.error.as_deref()))),
        ("owner", texts(&|view| view.owner.as_deref())),
    ];
    if views.iter().any(|view| view.runners.is_empty()) {
        context
            .progress()
            .notice("a view runs only while a `keld sql --serve` process is running".to_owned());
    }
    warn_about_inputs(context, definitions, &views);
    for (_, error) in context.invalid_definitions() {
        context.progress().notice(error.message.clone());
    }
    let batch =
        RecordBatch::try_from_iter_with_nullable(columns.map(|(name, array)| (name, array, true)))?;
    Ok(Rows::of_batch(context, batch))
}

/// A view that is `running` can still lack the rows that a view before it has left out.
fn warn_about_inputs(context: &StatementContext, definitions: &Definitions, views: &[ViewRow<'_>]) {
    for row in views.iter().filter(|row| row.state() == "running") {
        let mut inputs = Vec::new();
        add_with_inputs(definitions, row.name, &mut BTreeSet::new(), &mut inputs);
        for input in views.iter().filter(|it| inputs.iter().any(|(name, _)| *name == it.name)) {
            if let state @ ("failed" | "incomplete") = input.state() {
                context.progress().notice(format!(
                    "{} depends on view {}, whose state is {state}",
                    row.name, input.name
                ));
            }
        }
    }
}

struct ViewRow<'v> {
    name: &'v str,
    kind: &'v str,
    view: &'v View,
    owner: Option<String>,
    lag: Option<u64>,
    late: Option<u64>,
    bad_records: Option<u64>,
    runners: Vec<&'v Status>,
}

impl ViewRow<'_> {
    fn state(&self) -> &'static str {
        match &self.runners[..] {
            _ if self.view.is_dropped => "dropping",
            _ if self.view.replacement.as_ref().is_some_and(|it| it.is_publishing) => "replacing",
            [] => "no server",
            runners if runners.iter().any(|it| it.error.is_some()) => "failed",
            runners if runners.iter().all(|it| it.is_waiting) => "waiting",
            _ if self.late.max(self.bad_records) > Some(0) => "incomplete",
            _ if self.lag >= Some(LAG_MAX) => "lagging",
            _ if self.view.replacement.is_some() => "replacing",
            _ => "running",
        }
    }

    fn sum(&self, of: impl Fn(&Status) -> u64) -> Option<u64> {
        self.runners
            .iter()
            .filter(|it| it.error.is_none())
            .map(|it| of(it))
            .reduce(|sum, next| sum + next)
    }
}

/// Runs `WAIT FOR`: returns once the view, and the views that it reads, have processed everything
/// that their inputs held.
pub async fn wait_for(context: &StatementContext, name: &Name) -> Result<()> {
    let definitions = context.definitions().await?;
    let found = find(definitions, name).filter(|(_, definition)| definition.view.is_some());
    let mut order = Vec::new();
    add_with_inputs(
        definitions,
        found.ok_or_else(|| unknown("view", name))?.0,
        &mut BTreeSet::new(),
        &mut order,
    );
    wait_in_order(context, order).await
}

/// Like [`wait_for`], for only the views that the view `name` reads.
pub(crate) async fn wait_for_inputs(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<()> {
    let definitions = context.definitions().await?;
    let mut seen = BTreeSet::from([name]);
    let mut order = Vec::new();
    for table in view.tables.values() {
        add_with_inputs(definitions, &table.topic, &mut seen, &mut order);
    }
    wait_in_order(context, order).await
}

/// Like [`wait_for`], for only `view`, which need not be the current query of `name`.
pub(crate) async fn wait_until_caught_up(
    context: &StatementContext,
    name: &str,
    view: &View,
) -> Result<()> {
    wait_in_order(context, vec![(name, view)]).await
}

async fn wait_in_order(context: &StatementContext, order: Vec<(&str, &View)>) -> Result<()> {
    for (name, view) in order {
        for topic in consumed_topics(view) {
            if view.repartition_topics.iter().any(|it| it == topic) {
                context.await_transactions(topic).await?;
            }
            wait_until_processed(context, name, view, ranges(context, view, topic).await?).await?;
        }
        match context.await_transactions(name).await {
            // A user who may not read the view cannot see the difference.
            Err(error) if error.kind == ErrorKind::Denied => {}
            ended => ended?,
        }
    }
    Ok(())
}

/// Adds the view `name` to `order`, after the views that it reads.
pub(super) fn add_with_inputs<'d>(
    definitions: &'d Definitions,
    name: &'d str,
    seen: &mut BTreeSet<&'d str>,
    order: &mut Vec<(&'d str, &'d View)>,
) {
    if let Some(view) = definitions.get(name).and_then(|it| it.view.as_ref())
        && seen.insert(name)
    {
        view.tables
            .values()
            .for_each(|table| add_with_inputs(definitions, &table.topic, seen, order));
        order.push((name, view));
    }
}

async fn wait_until_processed(
    context: &StatementContext,
    name: &str,
    view: &View,
    mut ranges: Vec<OffsetRange>,
) -> Result<()> {
    let clock = &context.client().env().clock;
    let started_ms = clock.wall_ms();
    for poll in 1_u32.. {
        if !ranges.is_empty() {
            ranges = unprocessed(context, view, &ranges).await?;
        }
        // Transaction markers and aborted records at the end need no processing.
        while let Some(range) = ranges.last().filter(|_| poll.is_multiple_of(POLLS_PER_CHECK))
            && matches!(RangeReader::new(context.client(), range.clone()).next().await, Ok(None))
        {
            ranges.pop();
        }
        if ranges.is_empty() {
            break;
        }
        if poll.is_multiple_of(POLLS_PER_CHECK) {
            let (statuses, now_ms) = (Statuses::read(context).await?, clock.wall_ms());
            let runners = statuses.live(&view.application, now_ms);
            if let Some(error) = runners
                .first()
                .and_then(|it| it.error.as_ref())
                .filter(|_| runners.iter().all(|it| it.error.is_some()))
            {
                return Err(ErrorKind::Cluster.error(format!("view {name} has failed: {error}")));
            }
            if runners.is_empty() && now_ms - started_ms > START_TIMEOUT_MS {
                return Err(ErrorKind::Cluster
                    .error(format!("no server runs view {name}"))
                    .with_hint("start `keld sql --serve`"));
            }
        }
        pause(context).await;
    }
    Ok(())
}
