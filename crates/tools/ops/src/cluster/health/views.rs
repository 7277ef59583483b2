//! The health check of SQL streams and materialized views, from the topics that `keld-sql` writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, ApiError, ClientError, OffsetSpec, SharedLog};
use keld_definitions::sql::{STATUS_TOPIC, TOPIC as DEFINITIONS_TOPIC};
use keld_types::{ErrorCode, GroupId, IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::finding::{Finding, Level};
use super::lag::printable;
use crate::cluster::state_snapshot::ClusterSnapshot;
use crate::topic_visibility::may_miss_topics;

/// A status that is older than this is from a server that has stopped. `SHOW VIEWS` has the same limit.
const EXPIRY_MS: i64 = 30_000;

/// The lag from which `SHOW VIEWS` says `lagging`.
const LAG_MAX: i64 = 10_000;

/// The `rows` of an input whose records a view reads one by one.
const RECORDS: &str = "records";

/// Each view by name, with its problem if it has one.
type Views = BTreeMap<String, (View, Option<ViewProblem>)>;

#[derive(Deserialize)]
struct Definition {
    view: Option<View>,
}

#[derive(Deserialize)]
struct View {
    application: String,
    is_dropped: bool,
    replacement: Option<Replacement>,
    #[serde(default)]
    is_materialized: bool,
    #[serde(default)]
    tables: BTreeMap<String, Input>,
    #[serde(default)]
    repartition_topics: Vec<String>,
}

#[derive(Deserialize)]
struct Input {
    topic: String,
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
}

/// Reports at most one finding for each view. The check of consumer lag covers a slow view.
pub(super) async fn check(admin: &Admin, snapshot: &ClusterSnapshot) -> Vec<Finding> {
    let existing: Vec<TopicName> =
        state_topics().into_iter().filter(|topic| snapshot.topics.contains_key(topic)).collect();
    match read_views(admin, &existing).await {
        Ok(views) => views
            .into_values()
            .filter_map(|(_, problem)| problem)
            .map(|it| Finding::new(Level::Warning, it.what, it.remedy))
            .collect(),
        Err(error) => {
            let remedy =
                format!("run the check with Read on {DEFINITIONS_TOPIC} and {STATUS_TOPIC}");
            let what = format!("cannot check the SQL views: {error}");
            vec![Finding::new(Level::Note, what, remedy)]
        }
    }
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
        problems.extend(problem.map(|ViewProblem { what, remedy }| ViewProblem {
            what: printable(&format!("{topic} depends on another view: {what}")),
            remedy,
        }));
    }

    let summary = match lag(admin, &view).await {
        Ok(lag) => {
            let what = printable(&format!("SQL view {topic} has a lag of {lag} offsets"));
            if lag >= LAG_MAX {
                let remedy = "`keld sql 'show views'` shows whether the lag falls; if it grows, \
                              add servers or --threads";
                problems.push(ViewProblem { what: what.clone(), remedy });
            }
            what
        }
        Err(error) => printable(&format!("the lag of SQL view {topic} is unknown: {error}")),
    };
    ViewReport { problems, summary: Some(summary) }
}

/// `None` if the user may not describe the topics that would have them.
async fn visible_views(admin: &Admin) -> Result<Option<Views>, ClientError> {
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

fn failed(action: &str, object: &dyn std::fmt::Display, error: ApiError) -> ClientError {
    ClientError::Api { what: format!("{action} {object}"), error }
}

/// The unprocessed offsets of a view's inputs and repartition topics, as in `SHOW VIEWS`.
async fn lag(admin: &Admin, view: &View) -> Result<i64, ClientError> {
    // A stream reads its lookup tables without a group.
    let is_consumed = |input: &&Input| view.is_materialized || input.rows == RECORDS;
    let inputs = view.tables.values().filter(is_consumed).map(|input| &input.topic);
    let topics = inputs.chain(&view.repartition_topics).map(|it| TopicName::new(it.as_str()));
    let topics: Vec<TopicName> = topics.collect::<BTreeSet<_>>().into_iter().collect();

    let mut partitions = Vec::new();
    for (name, described) in admin.describe_topics(&topics).await? {
        match described {
            Ok(topic) => {
                let indexes = topic.partitions.iter().map(|partition| partition.index);
                partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
            }
            // A server creates the repartition topics when it first runs the view.
            Err(error)
                if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    && view.repartition_topics.iter().any(|it| it == name.as_str()) => {}
            Err(error) => return Err(failed("describing topic", &name, error)),
        }
    }

    let group = GroupId::new(view.application.as_str());
    let mut committed = admin.list_group_offsets(&group, Some(&partitions[..])).await?;
    let starts = offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, &partitions, OffsetSpec::Latest).await?;

    let mut lag = 0;
    for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
        let offset = committed.remove(&partition).transpose();
        let offset = offset.map_err(|error| failed("reading the offsets of", &group, error))?;
        lag += (end - offset.map_or(start, |it| it.offset.get().max(start))).max(0);
    }
    Ok(lag)
}

async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    for (partition, listed) in admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await? {
        let listed = listed.map_err(|error| failed("listing the offsets of", &partition, error))?;
        offsets.insert(partition, listed.offset.get());
    }
    Ok(offsets)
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
        let view = definition.view.filter(|it| !it.is_dropped)?;
        let prefix = format!("{}/", view.application);
        let own = statuses.iter().filter(|(key, _)| key.starts_with(&prefix));
        let own: Vec<&Status> = own.map(|(_, status)| status).collect();
        let problem = if view.replacement.as_ref().is_some_and(|it| it.is_publishing) {
            let paused = "is paused by CREATE OR REPLACE".to_owned();
            Some((paused, "run that again if it was interrupted"))
        } else {
            diagnose(&own, now_ms)
        };

        let problem = problem.map(|(problem, remedy)| ViewProblem {
            what: printable(&format!("SQL view {name} {problem}")),
            remedy,
        });
        Some((name, (view, problem)))
    });
    Ok(views.collect())
}

/// The problem of a view with these statuses, and its remedy.
fn diagnose(statuses: &[&Status], now_ms: i64) -> Option<(String, &'static str)> {
    let live = || statuses.iter().filter(|it| now_ms.saturating_sub(it.written_ms) < EXPIRY_MS);
    if live().next().is_none() {
        return Some(("is out of date: no server runs it".to_owned(), "start `keld sql --serve`"));
    }
    if let Some(error) = live().find_map(|it| it.error.as_ref()) {
        return Some((format!("has failed: {error}"), "`keld sql 'show views'` shows its state"));
    }
    if live().all(|it| it.is_waiting) {
        let problem = "is out of date: it waits for the views that it reads".to_owned();
        return Some((problem, "`keld sql 'show views'` shows their state"));
    }

    statuses.iter().any(|it| it.late > 0 || it.bad_records > 0).then(|| {
        (
            "is incomplete: it has left out bad or late records".to_owned(),
            "`keld sql 'show views'` counts them; fix the cause, then create the view again",
        )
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

    let log = SharedLog::new(admin.client(), TopicPartition::new(topic, PartitionIndex::new(0)));
    let mut next = log.start().await?;
    let end = log.end().await?;
    while next < end {
        let read = log.read(next, Duration::ZERO).await?;
        for record in read.records {
            let key = String::from_utf8_lossy(&record.key.unwrap_or_default()).into_owned();
            match record.value.and_then(|json| serde_json::from_slice(&json).ok()) {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        next = read.next;
    }
    Ok(values)
}
