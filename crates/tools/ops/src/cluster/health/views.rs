//! The health check of SQL streams and materialized views, from the topics that `keld-sql` writes.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use keld_client::{Admin, ClientError};
use keld_definitions::sql::{STATUS_TOPIC, TOPIC as DEFINITIONS_TOPIC, is_status_live};
use keld_types::{ErrorCode, GroupId, TopicName};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::finding::Finding;
use super::lag::printable;
use crate::cluster::state_snapshot::ClusterSnapshot;
use crate::group_backlog::{backlog, failed};
use crate::severity::Severity;
use crate::sql_definitions::{read_existing, unowned_views};
use crate::topic_visibility::may_miss_topics;

/// The lag from which `SHOW VIEWS` says `lagging`.
const LAG_MAX: i64 = 10_000;

/// A refresh may take this long, or one period if that is more, as in `SHOW VIEWS`.
const REFRESH_SLACK_MS: i64 = 60_000;

const STATE_REMEDY: &str = "`keld sql 'show views'` shows its state";

const LAG_REMEDY: &str =
    "`keld sql 'show views'` shows whether the lag falls; if it grows, add servers or --threads";

/// The `rows` of an input whose records a view reads one by one.
const RECORDS: &str = "records";

/// Each view by name, with its problem if it has one.
pub(crate) type Views = BTreeMap<String, (View, Option<ViewProblem>)>;

#[derive(Deserialize)]
struct Definition {
    view: Option<View>,
}

#[derive(Deserialize)]
pub(crate) struct View {
    pub(crate) application: String,
    is_dropped: bool,
    replacement: Option<Replacement>,
    #[serde(default)]
    is_materialized: bool,
    #[serde(default)]
    pub(crate) tables: BTreeMap<String, Input>,
    #[serde(default)]
    repartition_topics: Vec<String>,
    refresh_ms: Option<i64>,
    #[serde(default)]
    built_ms: i64,
    pub(crate) rebuild: Option<String>,
    paused_by: Option<String>,
    #[serde(default)]
    drops_late: bool,
    #[serde(default)]
    first_defects: Vec<String>,
    /// Whether a server has recently reported on the view, without an error.
    #[serde(skip)]
    pub(crate) has_working_server: bool,
}

impl View {
    pub(crate) fn has_replacement(&self) -> bool {
        self.replacement.is_some()
    }
}

#[derive(Deserialize)]
pub(crate) struct Input {
    pub(crate) topic: String,
    /// Whether the view reads all records, or only the latest rows.
    #[serde(default)]
    rows: serde_json::Value,
}

#[derive(Deserialize)]
struct Replacement {
    is_publishing: bool,
}

/// One server's part of a view, under the key `<application>/<server>`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    written_ms: i64,
    error: Option<String>,
    late: u64,
    bad_records: u64,
    is_waiting: bool,
    current_ms: i64,
    caveats: Vec<Caveat>,
    snapshots: BTreeMap<String, i64>,
}

/// A reason why a view may differ from its query, although it runs.
#[derive(Deserialize)]
struct Caveat {
    kind: String,
    reason: String,
    until_after: Option<(String, i64)>,
}

/// The state of the view that writes a topic, for `keld why`.
#[derive(Default)]
pub(crate) struct ViewReport {
    pub(crate) problems: Vec<ViewProblem>,
    /// The view's lag, or why it is not known whether the topic is a view.
    pub(crate) summary: Option<String>,
}

/// A problem of a view.
pub(crate) struct ViewProblem {
    pub(crate) what: String,
    pub(crate) remedy: &'static str,
    /// Critical if the view has stopped or has lost rows.
    level: Severity,
}

impl ViewProblem {
    fn warning(what: impl Into<String>, remedy: &'static str) -> Self {
        Self { what: what.into(), remedy, level: Severity::Warning }
    }

    fn critical(what: impl Into<String>, remedy: &'static str) -> Self {
        Self { level: Severity::Critical, ..Self::warning(what, remedy) }
    }
}

/// Reports at most one problem of each view, and the views without an owner.
pub(super) async fn check(admin: &Admin, snapshot: &ClusterSnapshot) -> Vec<Finding> {
    let existing: Vec<TopicName> =
        state_topics().into_iter().filter(|topic| snapshot.topics.contains_key(topic)).collect();
    let read = async {
        let views = read_views(admin, &existing).await?;
        let unowned = if views.is_empty() { Vec::new() } else { unowned_views(admin).await? };
        Ok::<_, ClientError>((views, unowned))
    };
    match read.await {
        Ok((views, unowned)) => {
            let mut checks = Vec::new();
            for (name, (view, problem)) in views {
                checks.push(finding(admin, name, view, problem));
            }
            let unowned = unowned.into_iter().map(|(name, command)| {
                let what =
                    format!("SQL view {name} has no owner, so it has its server's permissions");
                let remedy = format!("its owner runs `{command}`");
                Finding::new(Severity::Critical, printable(&what), printable(&remedy))
            });
            join_all(checks).await.into_iter().flatten().chain(unowned).collect()
        }
        Err(error) => {
            let remedy =
                format!("run the check with Read on {DEFINITIONS_TOPIC} and {STATUS_TOPIC}");
            let what = format!("cannot check the SQL views: {error}");
            vec![Finding::skipped(what, remedy)]
        }
    }
}

async fn finding(
    admin: &Admin,
    name: String,
    view: View,
    problem: Option<ViewProblem>,
) -> Option<Finding> {
    if let Some(ViewProblem { what, remedy, level }) = problem {
        return Some(Finding::new(level, what, remedy));
    }
    let (level, what) = match lag(admin, &view).await {
        Ok(..LAG_MAX) => return None,
        Ok(lag) => (Severity::Warning, format!("SQL view {name} has a lag of {lag} offsets")),
        Err(error) => (Severity::Note, format!("the lag of SQL view {name} is unknown: {error}")),
    };
    Some(Finding::new(level, printable(&what), LAG_REMEDY))
}

/// Reports on the view that writes `topic`, if there is one.
pub(crate) async fn view_report(admin: &Admin, topic: &str) -> ViewReport {
    let unchecked = |reason: String| ViewReport {
        problems: Vec::new(),
        summary: Some(format!("not checked as a SQL view: {reason}")),
    };
    let denied = || unchecked(format!("that needs Read on {DEFINITIONS_TOPIC} and {STATUS_TOPIC}"));
    let mut views = match visible_views(admin).await {
        Ok(Some(views)) => views,
        Ok(None) => return denied(),
        Err(error) if error.is_topic_denied() => return denied(),
        Err(error) => return unchecked(error.to_string()),
    };
    let Some((view, problem)) = views.remove(topic) else { return ViewReport::default() };

    let mut problems: Vec<ViewProblem> = problem.into_iter().collect();
    let mut inputs: Vec<String> = view.tables.values().map(|it| it.topic.clone()).collect();
    while let Some(name) = inputs.pop() {
        let Some((input, problem)) = views.remove(&name) else { continue };
        inputs.extend(input.tables.into_values().map(|it| it.topic));
        problems.extend(problem.map(|problem| ViewProblem {
            what: printable(&format!("{topic} depends on another view: {}", problem.what)),
            ..problem
        }));
    }

    let summary = match lag(admin, &view).await {
        Ok(lag) => {
            let what = printable(&format!("SQL view {topic} has a lag of {lag} offsets"));
            if lag >= LAG_MAX {
                problems.push(ViewProblem::warning(&what, LAG_REMEDY));
            }
            what
        }
        Err(error) => printable(&format!("the lag of SQL view {topic} is unknown: {error}")),
    };
    ViewReport { problems, summary: Some(summary) }
}

/// `None` if the user may not describe the topics that would have them.
pub(crate) async fn visible_views(admin: &Admin) -> Result<Option<Views>, ClientError> {
    // Asking for a hidden topic by name would be audited as a denied request.
    if !admin.list_topics(true).await?.iter().any(|it| it.name.as_str() == DEFINITIONS_TOPIC) {
        let may_be_hidden = may_miss_topics(admin).await?;
        return Ok((!may_be_hidden).then(Views::new));
    }

    let mut existing = Vec::new();
    for (name, described) in admin.describe_topics(&state_topics()).await? {
        match described {
            Ok(_) => existing.push(name),
            Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => return Ok(None),
            Err(error) => return Err(failed("describing topic", &name, error)),
        }
    }
    read_views(admin, &existing).await.map(Some)
}

/// The unprocessed offsets of a view's inputs and repartition topics, as in `SHOW VIEWS`.
pub(crate) async fn lag(admin: &Admin, view: &View) -> Result<i64, ClientError> {
    if view.refresh_ms.is_some() {
        return Ok(0);
    }

    // A stream reads its lookup tables without a group.
    let is_consumed = |input: &&Input| view.is_materialized || input.rows == RECORDS;
    let inputs = view.tables.values().filter(is_consumed).map(|input| &input.topic);
    let topics = inputs.chain(&view.repartition_topics).map(|it| TopicName::new(it.as_str()));
    let topics = topics.collect();

    // A server creates the repartition topics when it first runs the view.
    backlog(admin, &GroupId::new(view.application.as_str()), topics, &view.repartition_topics).await
}

fn state_topics() -> [TopicName; 2] {
    [TopicName::new(DEFINITIONS_TOPIC), TopicName::new(STATUS_TOPIC)]
}

/// `existing` has those of the two state topics that exist.
async fn read_views(admin: &Admin, existing: &[TopicName]) -> Result<Views, ClientError> {
    let definitions = latest::<Definition>(admin, existing, DEFINITIONS_TOPIC).await?;
    let statuses = latest::<Status>(admin, existing, STATUS_TOPIC).await?;

    let now_ms = admin.client().env().clock.wall_ms();
    let views = definitions.into_iter().filter_map(|(name, definition)| {
        let mut view = definition.view.filter(|it| !it.is_dropped)?;
        let prefix = format!("{}/", view.application);
        let own = statuses.iter().filter(|(key, _)| key.starts_with(&prefix));
        let own: Vec<&Status> = own.map(|(_, status)| status).collect();
        view.has_working_server =
            own.iter().any(|it| it.error.is_none() && is_status_live(it.written_ms, now_ms));
        let is_publishing = view.replacement.as_ref().is_some_and(|it| it.is_publishing);
        let problem = if let Some(command) = &view.paused_by {
            let paused = format!("is paused by `{command}`");
            Some(ViewProblem::warning(paused, "run that again if it was interrupted"))
        } else if is_publishing && view.rebuild.is_none() {
            let paused = "is paused by CREATE OR REPLACE".to_owned();
            Some(ViewProblem::warning(paused, "run that again if it was interrupted"))
        } else {
            diagnose(&view, &own, now_ms)
        };

        let problem = problem.map(|problem| ViewProblem {
            what: printable(&format!("SQL view {name} {}", problem.what)),
            ..problem
        });
        Some((name, (view, problem)))
    });
    Ok(views.collect())
}

/// The problem of a view with these statuses, and its remedy.
fn diagnose(view: &View, statuses: &[&Status], now_ms: i64) -> Option<ViewProblem> {
    let live = || statuses.iter().filter(|it| is_status_live(it.written_ms, now_ms));
    let needs_server = view.refresh_ms != Some(0) || view.rebuild.is_some();
    if needs_server && live().next().is_none() {
        return Some(ViewProblem::critical(
            "is out of date: no server runs it",
            "start `keld sql --serve`",
        ));
    }
    if let Some(error) = live().find_map(|it| it.error.as_ref()) {
        return Some(ViewProblem::critical(format!("has failed: {error}"), STATE_REMEDY));
    }
    if let Some(reason) = &view.rebuild {
        let problem = format!("is out of date: it is being rebuilt, because {reason}");
        return Some(ViewProblem::warning(problem, STATE_REMEDY));
    }
    if let Some(problem) = caveat(view, statuses, now_ms) {
        return Some(problem);
    }
    if let Some(period_ms) = view.refresh_ms {
        let age_ms = now_ms - statuses.iter().map(|it| it.current_ms).fold(view.built_ms, i64::max);
        let problem = format!("is out of date: its last refresh was {} s ago", age_ms / 1000);
        let is_overdue = period_ms > 0 && age_ms > period_ms + period_ms.max(REFRESH_SLACK_MS);
        return is_overdue.then(|| {
            ViewProblem::warning(problem, "make its query cheaper, or its period longer")
        });
    }
    if live().all(|it| it.is_waiting) {
        let problem = "is out of date: it waits for the views that it reads".to_owned();
        return Some(ViewProblem::warning(problem, "`keld sql 'show views'` shows their state"));
    }

    statuses.iter().any(|it| it.late > 0 && !view.drops_late || it.bad_records > 0).then(|| {
        ViewProblem::warning(
            "is incomplete: it has left out bad or late records",
            "`keld sql 'show views'` counts them; fix the cause, then rebuild the view",
        )
    })
}

/// The first caveat that changes the view's state in `SHOW VIEWS`.
fn caveat(view: &View, statuses: &[&Status], now_ms: i64) -> Option<ViewProblem> {
    let is_refreshed = statuses.iter().any(|it| it.current_ms > 0);
    if let Some(reason) = view.first_defects.first().filter(|_| !is_refreshed) {
        return Some(ViewProblem::critical(format!("is incomplete: {reason}"), STATE_REMEDY));
    }

    let is_repaired = |(table, snapshot): &(String, i64)| {
        statuses.iter().any(|it| it.snapshots.get(table) > Some(snapshot))
    };
    let valid =
        statuses.iter().filter(|it| it.written_ms == 0 || is_status_live(it.written_ms, now_ms));
    let found = valid
        .flat_map(|it| &it.caveats)
        .find(|it| it.kind != "note" && !it.until_after.as_ref().is_some_and(is_repaired))?;
    let what = format!("is {}: {}", found.kind, found.reason);
    Some(match found.kind.as_str() {
        "waiting" => ViewProblem::warning(what, STATE_REMEDY),
        _ => ViewProblem::critical(what, STATE_REMEDY),
    })
}

/// The latest valid value of each key in a compacted topic of one partition, which need not exist.
async fn latest<T: DeserializeOwned>(
    admin: &Admin,
    existing: &[TopicName],
    topic: &str,
) -> Result<BTreeMap<String, T>, ClientError> {
    let mut values = BTreeMap::new();
    let topic = TopicName::new(topic);
    if !existing.contains(&topic) {
        return Ok(values);
    }

    for (key, record) in read_existing(admin, topic).await? {
        if let Some(value) = record.value.and_then(|json| serde_json::from_slice(&json).ok()) {
            values.insert(key, value);
        }
    }
    Ok(values)
}
