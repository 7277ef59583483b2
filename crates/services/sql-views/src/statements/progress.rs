//! `SHOW VIEWS`, and the lag and the inputs of a view.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMillisecondArray,
};
use keld_client::{ClientError, ErrorCode, GroupId, PartitionIndex, TopicName, TopicPartition};
use keld_sql_engine::definitions::{Definitions, View};
use keld_sql_engine::table::RowSource;
use keld_sql_engine::types::UTC;
use keld_sql_engine::{ErrorKind, OffsetRange, Result, Rows, StatementContext};
use keld_streams::OutputProgress;

use super::refreshed_ms;
use crate::caveat::Caveat;
use crate::status::{Status, Statuses};

/// A busy view always has some lag, so only more offsets than this are reported.
pub(super) const LAG_MAX: u64 = 10_000;

/// A refresh may take this long, or one period if that is more, before its view counts as lagging.
const REFRESH_SLACK_MS: i64 = 60_000;

/// The last columns, which only `SHOW VIEWS EXTENDED` has.
const EXTENDED_COLUMNS: usize = 3;

/// The topics that a view consumes with its group, each after the ones that feed it.
pub(super) fn consumed_topics(view: &View) -> Vec<&str> {
    let repartition_topics = view.repartition_topics.iter().map(String::as_str);
    consumed_inputs(view).into_iter().chain(repartition_topics).collect()
}

/// The input topics that a view consumes with its group.
pub(crate) fn consumed_inputs(view: &View) -> BTreeSet<&str> {
    // A stream reads its lookup tables without a group.
    let inputs =
        view.tables.values().filter(|it| view.is_materialized || it.rows == RowSource::Records);
    inputs.filter(|_| view.refresh_ms.is_none()).map(|table| table.topic.as_str()).collect()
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

/// The state of the view's topic, if the view commits at transaction boundaries.
pub(crate) async fn output_progress(
    context: &StatementContext,
    view: &View,
) -> Result<Option<OutputProgress>> {
    let Some(topic) = consumed_inputs(view).pop_first().filter(|_| view.is_materialized) else {
        return Ok(None);
    };
    let partition = [TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0))];
    let group = GroupId::new(view.application.as_str());
    let mut committed = match context.admin().list_group_offsets(&group, Some(&partition)).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => return Ok(None),
        listed => listed?,
    };

    let offset = committed.remove(&partition[0]).transpose().map_err(|error| ClientError::Api {
        what: format!("reading the offsets of group {group}"),
        error,
    })?;
    Ok(offset.and_then(|it| OutputProgress::parse(&it.metadata)))
}

/// The offsets of a consumed topic. A repartition topic has none until a runner creates it.
pub(super) async fn ranges(
    context: &StatementContext,
    view: &View,
    topic: &str,
) -> Result<Vec<OffsetRange>> {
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
    if all.is_empty() {
        return Ok(0);
    }
    Ok(unprocessed(context, view, &all).await?.iter().map(OffsetRange::offsets).sum())
}

/// Whether `CREATE OR REPLACE` has stopped the view to publish its new rows.
pub(super) fn is_replacing(view: &View) -> bool {
    view.rebuild.is_none() && view.replacement.as_ref().is_some_and(|it| it.is_publishing)
}

/// Whether a view whose rows have this age has missed a scheduled refresh.
pub(super) fn is_overdue(view: &View, age_ms: i64) -> bool {
    view.refresh_ms
        .is_some_and(|period| period > 0 && age_ms > period + period.max(REFRESH_SLACK_MS))
}

/// The names of the users whose ACLs limit a view.
fn owner_names(context: &StatementContext, name: &str, view: &View) -> Option<String> {
    let owners = view.limiting_owners(context.owner(name));
    let mut names: Vec<String> = owners.iter().map(|it| it.principal.to_string()).collect();
    names.dedup();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Runs `SHOW VIEWS`. A value that is not known is null.
pub async fn show_views(context: &Arc<StatementContext>, is_extended: bool) -> Result<Rows> {
    let (mut statuses, now_ms) =
        (Statuses::read(context).await?, context.client().env().clock.wall_ms());
    let definitions = context.definitions().await?;
    for view in definitions.values().filter_map(|definition| definition.view.as_ref()) {
        statuses.add_committed_counts(context, &view.application).await;
    }
    let is_standby = Box::pin(crate::lineage::is_standby(context)).await == Ok(true);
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
                owner: owner_names(context, name, view),
                lag: lag.ok().filter(|_| view.refresh_ms.is_none()),
                age_ms: refreshed_ms(view, &statuses).map(|refreshed_ms| now_ms - refreshed_ms),
                inherited_state: None,
                caveats: statuses.caveats(view, now_ms),
                late: statuses.late(&view.application),
                bad_records: statuses.bad_records(&view.application, now_ms),
                // The statuses of a standby are those of the other cluster's servers.
                runners: if is_standby {
                    Vec::new()
                } else {
                    statuses.live(&view.application, now_ms)
                },
                is_standby,
            });
        }
    }
    inherit_states(context, definitions, &mut views);

    let texts = |of: &dyn for<'r> Fn(&'r ViewRow<'r>) -> Option<&'r str>| -> ArrayRef {
        Arc::new(views.iter().map(of).collect::<StringArray>())
    };
    let numbers = |of: &dyn Fn(&ViewRow<'_>) -> Option<u64>| -> ArrayRef {
        Arc::new(views.iter().map(|view| of(view).map(u64::cast_signed)).collect::<Int64Array>())
    };
    let watermarks = views.iter().map(|view| match view.age_ms {
        Some(age_ms) => Some(now_ms - age_ms),
        None => view.runners.iter().filter_map(|it| it.watermark_ms).min(),
    });
    let refreshes = views.iter().map(|view| Some(now_ms - view.age_ms?));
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
        ("reason", texts(&|view| view.caveats.last().map(|it| it.reason.as_str()))),
        (
            "refreshed",
            Arc::new(refreshes.collect::<TimestampMillisecondArray>().with_timezone(UTC)),
        ),
        ("age_seconds", numbers(&|view| Some(view.age_ms?.max(0).unsigned_abs() / 1000))),
    ];
    if views.iter().any(|view| view.state() == "no server") {
        context
            .progress()
            .notice("a view runs only while a `keld sql --serve` process is running".to_owned());
    }
    for row in &views {
        for caveat in &row.caveats {
            context.progress().notice(format!("view {} {}", row.name, caveat.describe()));
        }
    }
    for (_, error) in context.invalid_definitions() {
        context.progress().notice(error.message.clone());
    }
    let count = columns.len() - if is_extended { 0 } else { EXTENDED_COLUMNS };
    let columns = columns.into_iter().take(count).map(|(name, array)| (name, array, true));
    let batch = RecordBatch::try_from_iter_with_nullable(columns)?;
    Ok(Rows::of_batch(context, batch))
}

/// A view that runs can still lack the rows that a view before it has left out or not yet written.
fn inherit_states(
    context: &StatementContext,
    definitions: &Definitions,
    views: &mut [ViewRow<'_>],
) {
    let states: BTreeMap<&str, &str> = views.iter().map(|row| (row.name, row.state())).collect();
    for row in views.iter_mut().filter(|row| row.state() == "running") {
        let mut inputs = Vec::new();
        add_with_inputs(definitions, row.name, &mut BTreeSet::new(), &mut inputs);
        for (input, _) in inputs {
            let state = states.get(input).copied().unwrap_or_default();
            let inherited = match state {
                "incomplete" => "incomplete",
                "failed" | "rebuilding" | "paused" | "waiting" => "waiting",
                _ => continue,
            };
            row.inherited_state.get_or_insert(inherited);
            context
                .progress()
                .notice(format!("{} depends on view {input}, whose state is {state}", row.name));
        }
    }
}

struct ViewRow<'v> {
    name: &'v str,
    kind: &'v str,
    view: &'v View,
    owner: Option<String>,
    lag: Option<u64>,
    age_ms: Option<i64>,
    inherited_state: Option<&'static str>,
    caveats: Vec<Caveat>,
    late: Option<u64>,
    bad_records: Option<u64>,
    runners: Vec<&'v Status>,
    is_standby: bool,
}

impl ViewRow<'_> {
    fn state(&self) -> &'static str {
        match &self.runners[..] {
            _ if self.view.is_dropped => "dropping",
            _ if self.is_standby => "standby",
            _ if self.view.paused_by.is_some() => "paused",
            _ if is_replacing(self.view) => "replacing",
            [] if self.view.refresh_ms != Some(0) => "no server",
            runners if runners.iter().any(|it| it.error.is_some()) => "failed",
            runners if self.view.rebuild.is_some() || runners.iter().any(|it| it.is_rebuilding) => {
                "rebuilding"
            }
            runners @ [_, ..] if runners.iter().all(|it| it.is_waiting) => "waiting",
            _ if self.late.filter(|_| !self.view.drops_late).max(self.bad_records) > Some(0) => {
                "incomplete"
            }
            _ => self.caveats.last().and_then(|it| it.kind.state()).unwrap_or_else(|| self.pace()),
        }
    }

    /// The state of a view that has no problem of its own with its rows.
    fn pace(&self) -> &'static str {
        if self.lag >= Some(LAG_MAX)
            || self.age_ms.is_some_and(|age_ms| is_overdue(self.view, age_ms))
        {
            "lagging"
        } else if self.view.replacement.is_some() {
            "replacing"
        } else {
            self.inherited_state.unwrap_or("running")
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

/// Adds the view `name` to `order`, after the views that it reads.
pub(crate) fn add_with_inputs<'d>(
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
