//! Diagnoses what a topic, group or client is waiting for, since when, and how to fix it.
//!
//! `live_sampling` collects live samples from the nodes, `diagnose` draws conclusions without any I/O,
//! and `metric_history` provides the 24-hour history. Groups are diagnosed by `keld group explain`.

mod cause;
mod diagnose;
mod disk_limit;
mod hot_keys;
mod live_sampling;
mod metric_history;
mod store_waits;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use futures_util::future::{join5, try_join};
use futures_util::stream::{self, StreamExt as _};
use keld_client::{Admin, OutagePolicy};
use keld_diagnostics::Subject;
use keld_types::{ErrorCode, GroupId, TopicName};
use serde::Serialize;

pub use self::cause::Cause;
use self::live_sampling::{Samples, topic_partition};
use self::metric_history::Histories;
pub use self::metric_history::MetricHistory;
use crate::cluster::health::view_report;
use crate::cluster::{is_any_denied, may_miss_topics};
use crate::command_error::Failure;
use crate::groups::{self, LagOptions};
use crate::partial_results::named;
use crate::slow_requests::{self, SlowRequestReport};
use crate::text_formatting::plural;
use crate::tiering_status;

/// Maximum number of groups described concurrently.
const CONCURRENT_GROUPS_MAX: usize = 16;

/// Maximum number of slow requests reported.
const SLOW_MAX: usize = 5;

/// The default time in seconds for which `keld why` samples the brokers' activity.
pub const SAMPLE_SECONDS: u32 = 2;

/// The longest time in seconds for which `keld why` may sample the brokers' activity.
pub const SAMPLE_SECONDS_MAX: u32 = 10;

/// The type of the resource to diagnose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResourceKind {
    /// The resource to diagnose is a topic.
    Topic,
    /// The resource to diagnose is a consumer group.
    Group,
    /// The resource to diagnose is a client, identified by its client ID or user name.
    Client,
}

impl FromStr for ResourceKind {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "topic" => Ok(Self::Topic),
            "group" => Ok(Self::Group),
            "client" => Ok(Self::Client),
            _ => Err("expected topic, group or client"),
        }
    }
}

/// A request of `keld why`, which diagnoses what is delaying a topic, a group, a client or the
/// whole cluster.
#[derive(Clone, Debug)]
pub struct WhyRequest {
    /// The name of the topic, group, client ID or user to diagnose. `None` diagnoses the whole
    /// cluster.
    pub name: Option<String>,
    /// The type of the resource to diagnose. Needed only if its name is ambiguous.
    pub kind: Option<ResourceKind>,
    /// How many seconds to sample the brokers' activity, at most [`SAMPLE_SECONDS_MAX`]. With 0,
    /// only their recorded metric history is used.
    pub sample_seconds: u32,
}

/// The result of `keld why`: the causes of delay found for a resource, and the related metrics.
#[derive(Clone, Debug, Serialize)]
pub struct Diagnosis {
    /// The type of the diagnosed resource: `cluster`, `topic`, `group` or `client`.
    pub kind: &'static str,
    /// The name of the diagnosed topic, group or client. `None` if the whole cluster was diagnosed.
    pub name: Option<String>,
    /// The causes of delay, most severe first.
    pub causes: Vec<Cause>,
    /// A summary of the resource's activity, to show when no cause of delay is found.
    pub summary: String,
    /// The values of the diagnosed resource's metrics over the last 24 hours.
    #[serde(rename = "day")]
    pub history: Vec<MetricHistory>,
    /// The slowest requests of the last hour.
    pub slow: Vec<SlowRequestReport>,
}

/// Samples the brokers' activity, and diagnoses what is delaying the topic, group, client or
/// cluster that `request` names.
pub async fn explain(admin: &Admin, request: &WhyRequest) -> Result<Diagnosis, Failure> {
    if request.sample_seconds > SAMPLE_SECONDS_MAX {
        return Err(Failure::usage(format!("the sampling time is at most {SAMPLE_SECONDS_MAX} s")));
    }

    let sampling = Duration::from_secs(request.sample_seconds.into());
    let admin = &Admin::new(admin.client().for_diagnosis(sampling));
    admin.client().refresh_topics([], false).await?;
    let subject = match (request.name.clone(), request.kind) {
        (None, _) => Subject::Cluster,
        (Some(name), Some(ResourceKind::Topic)) => Subject::Topic(name),
        (Some(name), Some(ResourceKind::Group)) => Subject::Group(name),
        (Some(name), Some(ResourceKind::Client)) => Subject::Client(name),
        (Some(name), None) => return diagnose_name(admin, name, request.sample_seconds).await,
    };
    Box::pin(diagnose_subject(admin, subject, request.sample_seconds)).await
}

/// Diagnoses the topic, group or client `name`. Listing the groups waits for every broker, and
/// sampling must not add to that wait.
async fn diagnose_name(admin: &Admin, name: String, watch: u32) -> Result<Diagnosis, Failure> {
    if is_topic(admin, &name).await? {
        let uniqueness = async {
            // An unresponsive broker may be the very cause being diagnosed.
            if is_group(&Admin::new(admin.client().separate()), &name).await.unwrap_or(false) {
                return Err(Failure::failed(format!("both a topic and a group are named {name}"))
                    .with_hint("add --is topic or --is group"));
            }
            Ok(())
        };
        let diagnosis = Box::pin(diagnose_subject(admin, Subject::Topic(name.clone()), watch));
        return Ok(try_join(uniqueness, diagnosis).await?.1);
    }

    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + OutagePolicy::TIMEOUT;
    let is_group = is_group(admin, &name).await?;
    let is_late = clock.monotonic() >= deadline && watch == SAMPLE_SECONDS;
    let subject = if is_group { Subject::Group(name) } else { Subject::Client(name) };

    let seconds = if is_late { 0 } else { watch };
    let mut diagnosis = Box::pin(diagnose_subject(admin, subject, seconds)).await?;
    if is_late {
        diagnosis.causes.push(Cause {
            kind: "unresponsive",
            what: "current activity was not sampled, because a broker did not respond".to_owned(),
            next: format!("add --is {}", diagnosis.kind),
            since_ms: None,
        });
    }
    Ok(diagnosis)
}

async fn is_topic(admin: &Admin, name: &str) -> Result<bool, Failure> {
    let Ok(topic) = name.parse::<TopicName>() else { return Ok(false) };
    let found = admin.describe_topics(std::slice::from_ref(&topic)).await?;
    Ok(found.get(&topic).is_some_and(Result::is_ok))
}

async fn is_group(admin: &Admin, name: &str) -> Result<bool, Failure> {
    Ok(admin.list_groups(&[], &[]).await?.iter().any(|group| group.group.as_str() == name))
}

async fn diagnose_subject(admin: &Admin, about: Subject, watch: u32) -> Result<Diagnosis, Failure> {
    let samples = async {
        match &about {
            // Diagnosing a group must not require permission to describe brokers.
            Subject::Group(_) => Ok(Samples::default()),
            about => Samples::take(admin, about, watch).await,
        }
    };
    let cluster = async {
        match &about {
            Subject::Topic(_) => Histories::take(admin, &Subject::Cluster).await,
            _ => Histories::default(),
        }
    };
    // Without permission to see slow requests, report the rest.
    let slow = async { slow_requests::slowest(admin).await.unwrap_or_default() };
    let (history, cluster, samples, mut slow, outages) =
        join5(Histories::take(admin, &about), cluster, samples, slow, outages(admin, &about)).await;
    let samples = samples?;
    slow.retain(|request| request.is_about(&about));
    slow.truncate(SLOW_MAX);
    let (mut causes, summary) = match &about {
        Subject::Cluster => {
            (diagnose::cluster(&samples, &history), diagnose::traffic(&samples, &history))
        }
        Subject::Topic(name) => of_topic(admin, name, (&samples, watch > 0), &cluster).await?,
        Subject::Group(name) => of_group(admin, name, watch, &history).await?,
        Subject::Client(name) => of_client(admin, name, watch, &samples, &history).await?,
    };
    causes.splice(..0, outages);
    causes.extend(samples.unresponsive);

    let (kind, name) = match about {
        Subject::Cluster => ("cluster", None),
        Subject::Topic(name) => ("topic", Some(name)),
        Subject::Group(name) => ("group", Some(name)),
        Subject::Client(name) => ("client", Some(name)),
    };
    Ok(Diagnosis { kind, name, causes, summary, history: history.report(), slow })
}

/// The samples already name a broker that does not respond, or denies the query.
async fn outages(admin: &Admin, about: &Subject) -> Vec<Cause> {
    if !matches!(about, Subject::Cluster | Subject::Topic(_)) {
        return Vec::new();
    }
    let brokers = Vec::from_iter(admin.client().metadata().brokers.keys().copied());
    let statuses = tiering_status::query(admin, &brokers).await.into_values();
    store_waits::outages(&Vec::from_iter(statuses.flatten().flatten()), about)
}

async fn of_topic(
    admin: &Admin,
    name: &str,
    (samples, is_watched): (&Samples, bool),
    cluster: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    let topic = TopicName::new(name);
    let described = admin.describe_topics(std::slice::from_ref(&topic)).await?.remove(&topic);
    let described = match described {
        Some(Ok(described)) => described,
        Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            return Err(error.into());
        }
        _ => return Err(Failure::unknown_topic(name)),
    };
    let held = samples.held(&topic);
    let open = match held.is_empty() || !is_watched {
        true => BTreeMap::new(),
        false => groups::open_transactions(admin, &held).await?,
    };
    let key = match samples.hot() {
        Some(hot) => hot_keys::most(admin, &topic_partition(&topic, hot)).await?,
        None => None,
    };
    let view = view_report(admin, name).await;
    let view_causes = view.problems.into_iter().map(|problem| Cause {
        kind: "sql-view",
        what: problem.what,
        next: problem.remedy.to_owned(),
        since_ms: None,
    });
    let evidence = diagnose::TopicEvidence {
        topic: &described,
        samples,
        open: &open,
        key: key.as_ref(),
        wall_ms: admin.client().env().clock.wall_ms(),
        cluster,
    };
    let summary = match view.summary {
        Some(of_view) => format!("{}; {of_view}", diagnose::writing(samples)),
        None => diagnose::writing(samples),
    };
    Ok((view_causes.chain(diagnose::topic(&evidence)).collect(), summary))
}

async fn of_group(
    admin: &Admin,
    name: &str,
    watch: u32,
    history: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    // In less time, a healthy consumer may not commit at all.
    let seconds = if watch == 0 { 0 } else { watch.max(LagOptions::DEFAULT_WATCH_SECONDS) };
    let groups::Diagnosis { lag, findings, .. } =
        groups::explain(admin, &GroupId::new(name), &LagOptions::over(seconds)).await?;
    let since_ms = history.since("lag", |lag| lag > 0);
    let causes = findings.into_iter().map(|finding| Cause {
        kind: finding.kind,
        what: finding.what,
        next: format!("`{}`", finding.next.split("    #").next().unwrap_or_default()),
        since_ms,
    });
    let summary = match lag {
        0 if may_miss_topics(admin).await? => {
            "only partly checked: it has no lag in the topics that this user may describe"
                .to_owned()
        }
        0 => "it has no lag".to_owned(),
        _ => format!("it has a lag of {}", plural(lag, "record")),
    };
    Ok((causes.collect(), summary))
}

/// Diagnoses what is delaying a client, by examining its quotas, the slowest topic that it writes
/// to, and its consumer groups.
async fn of_client(
    admin: &Admin,
    name: &str,
    watch: u32,
    samples: &Samples,
    history: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    let groups = groups_of(admin, name).await?;
    if samples.clients.is_empty() && groups.is_empty() && history.is_empty() {
        let omitted = admin.client().outage_policy().map(OutagePolicy::omitted_brokers);
        if let Some(brokers) = omitted.filter(|it| !it.is_empty()).map(named) {
            return Err(Failure::failed(format!(
                "cannot tell whether {name} is a group or a client: {brokers} did not respond"
            ))
            .with_hint("`keld cluster health` shows the state of the brokers"));
        }
        if let Ok(topic) = name.parse::<TopicName>()
            && is_any_denied(admin, &[topic]).await?
        {
            return Err(Failure::failed(format!(
                "not authorized to describe a topic named {name}, and no client or user of that name sent a request in {watch} s"
            ))
            .with_hint("grant the user `describe` on the topic; --watch 10 samples for longer"));
        }
        return Err(Failure::failed(format!(
            "there is no topic or group {name}, and no client or user of that name sent a request in {watch} s"
        ))
        .with_hint("`keld topic list` and `keld group list` list the names; --watch 10 samples for longer"));
    }
    let mut causes = diagnose::rejections(samples);
    causes.extend(diagnose::quotas(samples, history));
    if let Some(topic) = samples.slowest_topic() {
        let slowest = Subject::Topic(topic.clone());
        let looked = Samples::take(admin, &slowest, watch.min(2)).await?;
        let cluster = Histories::take(admin, &Subject::Cluster).await;
        let (found, _) = of_topic(admin, &topic, (&looked, true), &cluster).await?;
        causes
            .extend(found.into_iter().filter(|cause| !matches!(cause.kind, "quota" | "rejected")));
    }
    for group in groups {
        let (found, _) = of_group(admin, &group, watch, &Histories::default()).await?;
        causes.extend(found);
    }
    Ok((causes, diagnose::writing(samples)))
}

/// Groups that a client is a member of.
async fn groups_of(admin: &Admin, client: &str) -> Result<Vec<String>, Failure> {
    let groups = admin.list_groups(&[], &[]).await?;
    let groups = groups.into_iter().filter(|group| !matches!(&*group.state, "Empty" | "Dead"));
    let asked = stream::iter(groups).map(|group| async move {
        let found = groups::described(admin, &group.group).await.ok()?.ok()?;
        let is_in = found.members.iter().any(|member| member.client_id == client);
        is_in.then(|| group.group.as_str().to_owned())
    });
    Ok(asked.buffered(CONCURRENT_GROUPS_MAX).filter_map(async |found| found).collect().await)
}
