//! The state and lag of links. A value that is unknown is `None`, never zero.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Admin;
use keld_links::{LinkState, LinkStatus, PartitionReport, seconds};
use serde::Serialize;

use super::read_link_state::{self, LinkReport};
use crate::command_error::Failure;

/// Mirror topics that became writable within this time of each other count as one failover.
const SAME_FAILOVER: Duration = Duration::from_secs(60);

/// One entry in a list of cluster links.
#[derive(Clone, Debug, Serialize)]
pub struct LinkSummary {
    link: String,
    source: Option<String>,
    state: String,
    topics: usize,
    behind_records: Option<i64>,
    behind_s: Option<f64>,
    #[serde(rename = "what")]
    problem: String,
}

/// Lists all cluster links.
pub async fn list(admin: &Admin) -> Result<Vec<LinkSummary>, Failure> {
    let mut summaries = Vec::new();
    let links = read_link_state::links(admin).await?;
    let mirrors = if links.is_empty() {
        read_link_state::Mirrors::new()
    } else {
        read_link_state::mirrors(admin).await?
    };
    for (name, options) in links {
        let report = read_link_state::report(admin, &name, &mirrors).await?;
        let status = &report.status;
        let lag = status.lag();
        let problem = match status.problem.as_str() {
            "" => first_problem(status).unwrap_or_default(),
            problem => problem.to_owned(),
        };
        summaries.push(LinkSummary {
            link: name,
            source: options.get("bootstrap.servers").cloned(),
            state: report.state(),
            topics: status.mirrors.len(),
            behind_records: lag.records,
            behind_s: lag.seconds(),
            problem,
        });
    }
    Ok(summaries)
}

/// Returns the name and status of every cluster link.
pub(crate) async fn statuses(admin: &Admin) -> Result<Vec<(String, LinkReport)>, Failure> {
    let links = read_link_state::links(admin).await?;
    let mirrors = if links.is_empty() {
        read_link_state::Mirrors::new()
    } else {
        read_link_state::mirrors(admin).await?
    };
    let mut statuses = Vec::new();
    for name in links.into_keys() {
        let report = read_link_state::report(admin, &name, &mirrors).await?;
        statuses.push((name, report));
    }
    Ok(statuses)
}

/// Returns the first problem that keeps a cluster link from mirroring some of its data, although
/// the link as a whole is still working.
pub(crate) fn first_problem(status: &LinkStatus) -> Option<String> {
    let topics = status.topic_problems.iter().filter(|(_, it)| it.kind.is_failure());
    let topics = topics.map(|(name, it)| format!("{name}: {}", it.message));
    let partitions = status.partitions().filter(|it| is_stalled(it));
    let partitions = partitions.map(|it| format!("{}-{}: {}", it.topic, it.index, it.problem));
    let groups = status.group_problems.iter().map(|(name, why)| format!("group {name}: {why}"));
    let losses = status.mirror_losses().map(|it| it.message.clone());
    topics.chain(partitions).chain(groups).chain(losses).next()
}

pub(super) fn is_stalled(partition: &PartitionReport) -> bool {
    partition.confirmation_age.is_none() && !partition.problem.is_empty()
}

/// A cluster link's state and mirroring lag, by topic and partition.
#[derive(Clone, Debug, Serialize)]
pub struct LinkDetails {
    /// The name of the cluster link.
    pub link: String,
    /// The state of the link, or `unknown` if only brokers of an earlier release have responded.
    pub state: String,
    #[serde(rename = "what")]
    problem: String,
    /// The bootstrap servers of the cluster that the link mirrors from.
    pub source: String,
    source_cluster_id: String,
    behind_records: Option<i64>,
    behind_records_min: i64,
    behind_s: Option<f64>,
    groups_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cut: Option<CutSummary>,
    unsynced_groups: Vec<UnsyncedGroup>,
    /// The losses that `keld link promote` does not accept by default.
    losses: Vec<String>,
    silent_brokers: Vec<i32>,
    /// The link's mirror topics, and the selected source topics that could not be mirrored.
    pub topics: Vec<MirrorSummary>,
    failovers: Vec<TopicFailover>,
    partitions: Vec<MirrorPartition>,
    /// The name patterns that select the topics that the cluster link mirrors.
    #[serde(skip)]
    pub topic_patterns: String,
    /// The link's status, merged from the reports of all brokers. The other details of the link are
    /// derived from it.
    #[serde(skip)]
    pub status: LinkStatus,
    /// Whether a broker runs an earlier release, and therefore cannot report on the link.
    #[serde(skip)]
    pub has_outdated_broker: bool,
}

/// The cut of a link with `pipes=true`.
#[derive(Clone, Debug, Serialize)]
struct CutSummary {
    age_s: Option<f64>,
    #[serde(rename = "what")]
    problem: String,
}

/// The state and mirroring lag of one topic of a cluster link.
#[derive(Clone, Debug, Serialize)]
pub struct MirrorSummary {
    topic: String,
    state: &'static str,
    partitions: usize,
    behind_records: Option<i64>,
    behind_s: Option<f64>,
    #[serde(rename = "what")]
    problem: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
struct UnsyncedGroup {
    group: String,
    #[serde(rename = "what")]
    problem: String,
}

#[derive(Clone, Debug, Serialize)]
struct TopicFailover {
    topic: String,
    ago_s: f64,
    took_s: f64,
}

#[derive(Clone, Debug, Serialize)]
struct MirrorPartition {
    topic: String,
    partition: i32,
    source_end: Option<i64>,
    end: Option<i64>,
    behind_ms: Option<u64>,
    confirmed: bool,
    bytes: i64,
    #[serde(rename = "what")]
    problem: String,
}

/// Describes the state and mirroring lag of the cluster link `name`.
pub async fn describe(admin: &Admin, name: &str) -> Result<LinkDetails, Failure> {
    let mut options = read_link_state::link(admin, name).await?;
    let report =
        read_link_state::report(admin, name, &read_link_state::mirrors(admin).await?).await?;
    let (state, topics) = (report.state(), topics(&report));
    let LinkReport { status, outdated, .. } = report;
    let partitions = status.partitions().map(|it| MirrorPartition {
        topic: it.topic.clone(),
        partition: it.index,
        source_end: it.source_end,
        end: it.end,
        behind_ms: it.lag.and_then(|lag| u64::try_from(lag.as_millis()).ok()),
        confirmed: it.confirmation_age.is_some(),
        bytes: it.bytes,
        problem: it.problem.clone(),
    });
    let failovers = status.failovers.iter().map(|(topic, it)| TopicFailover {
        topic: topic.clone(),
        ago_s: seconds(it.age),
        took_s: seconds(it.downtime),
    });
    let groups = status.group_problems.iter();
    let groups = groups
        .map(|(group, it)| UnsyncedGroup { group: group.clone(), problem: it.message.clone() });
    let lag = status.lag();
    Ok(LinkDetails {
        link: name.to_owned(),
        state,
        problem: status.problem.clone(),
        source: options.remove("bootstrap.servers").unwrap_or_default(),
        source_cluster_id: status.cluster_id.clone(),
        behind_records: lag.records,
        behind_records_min: lag.records_min,
        behind_s: lag.seconds(),
        groups_s: status.groups_age.map(seconds),
        cut: status
            .cut
            .clone()
            .map(|it| CutSummary { age_s: it.age.map(seconds), problem: it.problem }),
        unsynced_groups: groups.collect(),
        losses: status.losses.iter().map(|it| it.message.clone()).collect(),
        silent_brokers: status.silent_brokers.keys().map(|id| id.get()).collect(),
        topics,
        failovers: failovers.collect(),
        partitions: partitions.collect(),
        topic_patterns: options.remove("topics").unwrap_or_else(|| "*".to_owned()),
        status,
        has_outdated_broker: !outdated.is_empty(),
    })
}

impl LinkDetails {
    /// Returns how long ago the cluster link's most recent failover happened, and the longest
    /// downtime among the topics that failed over then. `None` if there has been no failover.
    pub fn last_failover(&self) -> Option<(Duration, Duration)> {
        let age = self.status.failovers.values().map(|it| it.age).min()?;
        let of_last = self.status.failovers.values().filter(|it| it.age - age < SAME_FAILOVER);
        Some((age, of_last.map(|it| it.downtime).max()?))
    }
}

/// Summarizes each mirror topic of a cluster link, and each selected source topic that could not be
/// mirrored.
fn topics(report: &LinkReport) -> Vec<MirrorSummary> {
    let status = &report.status;
    let is_waiting = |it: &PartitionReport| {
        !report.is_unknown(it) && (it.source_end.is_none() || is_stalled(it))
    };
    let mut summaries = Vec::new();
    let names: BTreeSet<&String> =
        status.mirrors.keys().chain(status.topic_problems.keys()).collect();
    for name in names {
        let mirror = status.mirrors.get(name);
        let partitions = || mirror.into_iter().flat_map(|partitions| partitions.values());
        let reported = partitions().filter(|it| !it.problem.is_empty());
        let problem = reported
            .min_by_key(|it| (!is_stalled(it), report.is_unknown(it)))
            .map(|it| &it.problem);
        let problem = status.topic_problems.get(name).map(|it| &it.message).or(problem);
        let loss = status.losses.iter().find(|it| it.topics.contains(name));
        let problem = problem.or(loss.map(|it| &it.message));
        let state = match status.state {
            _ if mirror.is_none() => "not mirrored",
            LinkState::Paused => "paused",
            _ if partitions().any(is_waiting) => "waiting",
            _ if partitions().any(|it| report.is_unknown(it)) => "unknown",
            _ => "mirrored",
        };
        let lag = status.topic_lag(name);
        summaries.push(MirrorSummary {
            topic: name.clone(),
            state,
            partitions: partitions().count(),
            behind_records: lag.records,
            behind_s: lag.seconds(),
            problem: problem.cloned(),
        });
    }
    summaries
}
