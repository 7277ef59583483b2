//! `keld why`: diagnoses what a topic, group or client is waiting for, since when, and how to fix
//! it.
//!
//! [`samples`] collects live samples from the nodes, [`diagnose`] draws conclusions without any I/O, and
//! [`history`] provides the 24-hour history. Groups are diagnosed by `keld group explain`.

mod diagnose;
mod history;
mod keys;
mod samples;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use futures_util::future::{join, join4};
use futures_util::stream::{self, StreamExt as _};
use keld_client::Admin;
use keld_diagnostics::Subject;
use keld_env::Env;
use keld_types::{ErrorCode, GroupId, TopicName};
use serde_json::{Value, json};

use self::history::Histories;
use self::samples::Samples;
use super::group::{self, Measure};
use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::moment;
use keld_ops::slow;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, beside};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld why orders                    # the disk, a slow follower, a quota, one partition, a transaction
  keld why billing                   # a group: who holds it up
  keld why loader --is client        # a client, by its client.id or its user
  keld why                           # the cluster's last 24 hours";

/// Maximum number of groups described concurrently.
const ASKED_MAX: usize = 16;

/// Maximum number of slow requests reported.
const SLOW_MAX: usize = 5;

/// Seconds added to the sampling time to get the request timeout.
const TIMEOUT_MARGIN_S: u32 = 3;

#[derive(Debug, Args)]
pub(super) struct Why {
    /// Topic, group, client.id or user (default: the whole cluster).
    name: Option<String>,
    /// Resource type, if the name is ambiguous.
    #[arg(long, value_enum, value_name = "KIND")]
    is: Option<Kind>,
    /// Sampling time in seconds. 0 shows only the 24-hour history.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u32).range(..=10))]
    watch: u32,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Kind {
    Topic,
    Group,
    Client,
}

/// A cause of delay and its suggested fix.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Cause {
    /// A machine-readable category.
    kind: &'static str,
    what: String,
    next: String,
    /// The start of the condition in epoch milliseconds, if known.
    since_ms: Option<i64>,
}

/// The diagnosis.
#[derive(Debug)]
struct Answer {
    about: Subject,
    causes: Vec<Cause>,
    /// The status shown when no cause is found.
    summary: String,
    days: Histories,
    /// The slowest requests of the last hour.
    slow: Vec<Value>,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, why: Why) -> Outcome {
    // Use short timeouts, so that a stalled node does not stall the diagnosis.
    let patience = ((why.watch + TIMEOUT_MARGIN_S) * 1_000).to_string();
    let patience = ["default.api.timeout.ms", "request.timeout.ms"].map(|name| (name, &*patience));
    let admin = why.connect.admin_with(env, &patience)?;
    admin.client().refresh_topics([], false).await?;
    let about = subject(&admin, &why).await?;
    let answer = answer(&admin, about, why.watch).await?;
    match why.shown.form() {
        Form::Json => console.json(answer.json()),
        Form::Table => answer.print(console, env.clock.wall_ms()),
    }
    Ok(())
}

/// Resolves the name to a topic, a group or a client.
async fn subject(admin: &Admin, why: &Why) -> Result<Subject, Failure> {
    let Some(name) = why.name.clone() else { return Ok(Subject::Cluster) };
    if let Some(kind) = why.is {
        return Ok(match kind {
            Kind::Topic => Subject::Topic(name),
            Kind::Group => Subject::Group(name),
            Kind::Client => Subject::Client(name),
        });
    }
    let is_topic = async {
        let Ok(topic) = name.parse::<TopicName>() else { return Ok(false) };
        let found = admin.describe_topics(std::slice::from_ref(&topic)).await?;
        Ok::<_, Failure>(found.get(&topic).is_some_and(Result::is_ok))
    };
    let (is_topic, groups) = join(is_topic, admin.list_groups(&[], &[])).await;
    let (is_topic, groups) = match (is_topic?, groups) {
        // An unresponsive broker may be the very cause being diagnosed.
        (true, Err(_)) => (true, Vec::new()),
        (is_topic, groups) => (is_topic, groups?),
    };
    let is_group = groups.iter().any(|group| group.group.as_str() == name);
    match (is_topic, is_group) {
        (true, true) => Err(Failure::failed(format!("there are a topic and a group {name}"))
            .with_hint("say which is meant: --is topic, or --is group")),
        (true, false) => Ok(Subject::Topic(name)),
        (false, true) => Ok(Subject::Group(name)),
        (false, false) => Ok(Subject::Client(name)),
    }
}

async fn answer(admin: &Admin, about: Subject, watch: u32) -> Result<Answer, Failure> {
    let seen = async {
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
    let slow = async { slow::slowest(admin).await.unwrap_or_default() };
    let (days, cluster, seen, mut slow) =
        join4(Histories::take(admin, &about), cluster, seen, slow).await;
    let seen = seen?;
    slow.retain(|request| slow::is_about(request, &about));
    slow.truncate(SLOW_MAX);
    let (causes, summary) = match &about {
        Subject::Cluster => (diagnose::cluster(&seen, &days), diagnose::traffic(&days)),
        Subject::Topic(name) => of_topic(admin, name, (&seen, watch > 0), &cluster).await?,
        Subject::Group(name) => of_group(admin, name, watch, &days).await?,
        Subject::Client(name) => of_client(admin, name, watch, &seen, &days).await?,
    };
    Ok(Answer { about, causes, summary, days, slow })
}

async fn of_topic(
    admin: &Admin,
    name: &str,
    (seen, is_watched): (&Samples, bool),
    cluster: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    let topic = TopicName::new(name);
    let described = admin.describe_topics(std::slice::from_ref(&topic)).await?.remove(&topic);
    let described = match described {
        Some(Ok(described)) => described,
        Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            return Err(error.into());
        }
        _ => {
            return Err(Failure::failed(format!("there is no topic {name}"))
                .with_hint("`keld topic list` shows them all"));
        }
    };
    let held = seen.held(&topic);
    let open = match held.is_empty() || !is_watched {
        true => BTreeMap::new(),
        false => group::open(admin, &held).await?,
    };
    let key = match seen.hot() {
        Some(hot) => keys::most(admin, &hot.of(&topic)).await?,
        None => None,
    };
    let facts = diagnose::Facts {
        topic: &described,
        seen,
        open: &open,
        key: key.as_ref(),
        wall_ms: admin.client().env().clock.wall_ms(),
        cluster,
    };
    Ok((diagnose::topic(&facts), diagnose::writing(seen)))
}

async fn of_group(
    admin: &Admin,
    name: &str,
    watch: u32,
    days: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    let measure = Measure::over(watch);
    let (lag, findings) = group::reasons(admin, GroupId::new(name), &measure).await?;
    let since_ms = days.since("lag", |lag| lag > 0);
    let causes = findings.into_iter().map(|finding| Cause {
        kind: finding.kind,
        what: finding.what,
        next: format!("`{}`", finding.next.split("    #").next().unwrap_or_default()),
        since_ms,
    });
    let summary = match lag {
        0 => "it has read everything".to_owned(),
        _ => format!("it gets on; records left: {lag}"),
    };
    Ok((causes.collect(), summary))
}

/// Diagnoses a client through its quotas, the slowest topic that it writes to, and its groups.
async fn of_client(
    admin: &Admin,
    name: &str,
    watch: u32,
    seen: &Samples,
    days: &Histories,
) -> Result<(Vec<Cause>, String), Failure> {
    let groups = groups_of(admin, name).await?;
    if seen.clients.is_empty() && groups.is_empty() && days.is_empty() {
        return Err(Failure::failed(format!(
            "there is no topic or group {name}, and no client or user of that name asked for anything in {watch} s"
        ))
        .with_hint("`keld topic list` and `keld group list` show names; --watch 10 looks longer"));
    }
    let mut causes = diagnose::quotas(seen, days);
    if let Some(topic) = seen.slowest_topic() {
        let slowest = Subject::Topic(topic.clone());
        let looked = Samples::take(admin, &slowest, watch.min(2)).await?;
        let cluster = Histories::take(admin, &Subject::Cluster).await;
        let (found, _) = of_topic(admin, &topic, (&looked, true), &cluster).await?;
        causes.extend(found.into_iter().filter(|cause| cause.kind != "quota"));
    }
    for group in groups {
        let (found, _) = of_group(admin, &group, watch, &Histories::default()).await?;
        causes.extend(found);
    }
    Ok((causes, diagnose::writing(seen)))
}

/// Groups that a client is a member of.
async fn groups_of(admin: &Admin, client: &str) -> Result<Vec<String>, Failure> {
    let groups = admin.list_groups(&[], &[]).await?;
    let groups = groups.into_iter().filter(|group| !matches!(&*group.state, "Empty" | "Dead"));
    let asked = stream::iter(groups).map(|group| async move {
        let found = group::described(admin, &group.group).await.ok()?.ok()?;
        let is_in = found.members.iter().any(|member| member.client_id == client);
        is_in.then(|| group.group.as_str().to_owned())
    });
    Ok(asked.buffered(ASKED_MAX).filter_map(async |found| found).collect().await)
}

impl Answer {
    fn name(&self) -> (&'static str, Option<&str>) {
        match &self.about {
            Subject::Cluster => ("cluster", None),
            Subject::Topic(name) => ("topic", Some(name)),
            Subject::Group(name) => ("group", Some(name)),
            Subject::Client(name) => ("client", Some(name)),
        }
    }

    fn json(&self) -> Value {
        let (kind, name) = self.name();
        let causes = self.causes.iter().map(|cause| {
            json!({
                "kind": cause.kind, "what": cause.what, "next": cause.next, "since_ms": cause.since_ms,
            })
        });
        json!({
            "kind": kind,
            "name": name,
            "causes": causes.collect::<Vec<_>>(),
            "summary": self.summary,
            "day": self.days.json(),
            "slow": self.slow,
        })
    }

    fn print(&self, console: &mut Terminal, wall_ms: i64) {
        let (kind, name) = self.name();
        let now = moment::now(wall_ms);
        let columns = console.columns;
        if self.causes.is_empty() {
            let name =
                name.map_or_else(|| "the cluster".to_owned(), |name| format!("{kind} {name}"));
            console.line(format!("nothing holds up {name}: {}", self.summary));
        }
        for cause in &self.causes {
            let since = cause.since_ms.map(|ms| format!(", since {}", moment::shown(ms, &now)));
            console.line(format!("{}{}", cause.what, since.unwrap_or_default()));
            console.line(beside("  do:", &cause.next, columns));
        }
        if let Some(slowest) = self.slow.first() {
            let text = |name: &str| slowest[name].as_str().unwrap_or_default();
            let at = moment::shown(slowest["at_ms"].as_i64().unwrap_or_default(), &now);
            let said = format!(
                "{} of {} took {} ms at {at}: {}",
                text("api"),
                text("client"),
                slowest["took_ms"],
                slow::spent(slowest)
            );
            console.line(beside("slowest of the last hour:", &said, columns));
        }
        for line in self.days.lines(&now) {
            console.line(line);
        }
    }
}
