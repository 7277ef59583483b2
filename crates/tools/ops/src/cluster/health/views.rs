//! The health check of SQL streams and materialized views, from the topics that `keld-sql` writes.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, ClientError, SharedLog};
use keld_definitions::sql::{STATUS_TOPIC, TOPIC as DEFINITIONS_TOPIC};
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::finding::{Finding, Level};
use super::lag::printable;
use crate::cluster::state_snapshot::ClusterSnapshot;

/// A status that is older than this is from a server that has stopped. `SHOW VIEWS` has the same limit.
const EXPIRY_MS: i64 = 30_000;

#[derive(Deserialize)]
struct Definition {
    view: Option<View>,
}

#[derive(Deserialize)]
struct View {
    application: String,
    is_dropped: bool,
    replacement: Option<Replacement>,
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
    match problems(admin, &existing).await {
        Ok(problems) => problems
            .into_values()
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

/// The problem of the view that writes `topic`. For a user who may not read the definitions and the
/// statuses, it is an ordinary topic.
pub(crate) async fn view_problem(
    admin: &Admin,
    topic: &str,
) -> Result<Option<ViewProblem>, ClientError> {
    // Asking for a hidden topic by name would be audited as a denied request.
    if !admin.list_topics(true).await?.iter().any(|it| it.name.as_str() == DEFINITIONS_TOPIC) {
        return Ok(None);
    }

    let mut existing = Vec::new();
    for (name, described) in admin.describe_topics(&state_topics()).await? {
        match described {
            Ok(_) => existing.push(name),
            Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            Err(_) => return Ok(None),
        }
    }

    match problems(admin, &existing).await {
        Err(error) if error.is_topic_denied() => Ok(None),
        problems => Ok(problems?.remove(topic)),
    }
}

fn state_topics() -> [TopicName; 2] {
    [TopicName::new(DEFINITIONS_TOPIC), TopicName::new(STATUS_TOPIC)]
}

/// The problems by view. `existing` has those of the two state topics that exist.
async fn problems(
    admin: &Admin,
    existing: &[TopicName],
) -> Result<BTreeMap<String, ViewProblem>, ClientError> {
    let definitions = latest::<Definition>(admin, existing, DEFINITIONS_TOPIC).await?;
    let statuses = latest::<Status>(admin, existing, STATUS_TOPIC).await?;

    let now_ms = admin.client().env().clock.wall_ms();
    let problems = definitions.into_iter().filter_map(|(name, definition)| {
        let view = definition.view.filter(|it| !it.is_dropped)?;
        let prefix = format!("{}/", view.application);
        let own = statuses.iter().filter(|(key, _)| key.starts_with(&prefix));
        let own: Vec<&Status> = own.map(|(_, status)| status).collect();
        let (problem, remedy) = if view.replacement.is_some_and(|it| it.is_publishing) {
            ("is paused by CREATE OR REPLACE".to_owned(), "run that again if it was interrupted")
        } else {
            diagnose(&own, now_ms)?
        };
        let what = printable(&format!("SQL view {name} {problem}"));
        Some((name, ViewProblem { what, remedy }))
    });
    Ok(problems.collect())
}

/// The problem of a view with these statuses, and its remedy.
fn diagnose(statuses: &[&Status], now_ms: i64) -> Option<(String, &'static str)> {
    let mut live =
        statuses.iter().filter(|it| now_ms.saturating_sub(it.written_ms) < EXPIRY_MS).peekable();
    if live.peek().is_none() {
        return Some(("is out of date: no server runs it".to_owned(), "start `keld sql --serve`"));
    }
    if let Some(error) = live.find_map(|it| it.error.as_ref()) {
        return Some((format!("has failed: {error}"), "`keld sql 'show views'` shows its state"));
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
