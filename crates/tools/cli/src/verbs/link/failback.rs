//! `keld link failback`: turns local topics into mirrors, after checking that they share a history
//! with the source.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use keld_client::{Admin, ConfigOperation};
use keld_env::Env;
use keld_links::{History, MIRROR_LINK, MIRROR_SOURCE_ID, ProblemKind, history_option};
use keld_types::TopicName;

use super::LinkTopics;
use super::change::alter;
use super::query;
use keld_ops::failure::{Failure, Outcome};
use keld_terminal::console::Terminal;

/// How long a broker may take to compare a topic. Longer than its own timeout for the source.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a comparison that gave no verdict is retried. A new link takes a moment to connect.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

const REPLACE: &str = "to replace the topic with a mirror of the source's, delete it here";

#[derive(Debug, Args)]
pub(in crate::verbs) struct Failback {
    #[command(flatten)]
    target: LinkTopics,
    /// Fail back even if a topic cannot be compared with the source now.
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, failback: Failback) -> Outcome {
    let Failback { target, force } = failback;
    let (admin, link) = (target.connect.admin(env)?, &target.link);
    query::link(&admin, link).await?;
    let mirrors = query::mirrors(&admin).await?;
    let mut topics: BTreeSet<TopicName> = target.topics.any()?.into_iter().collect();
    if topics.is_empty() {
        let problems = query::status(&admin, link, &mirrors).await?.topic_problems;
        let taken = problems.into_iter().filter(|(_, problem)| problem.kind == ProblemKind::Taken);
        let taken = taken.map(|(name, _)| TopicName::new(name));
        topics = taken.filter(|name| !mirrors.contains_key(name)).collect();
    }
    if let Some((name, of)) = topics.iter().find_map(|name| Some((name, mirrors.get(name)?))) {
        return Err(Failure::failed(format!("{name} is already a mirror of link {of}")));
    }
    if topics.is_empty() {
        return Err(Failure::failed("no topic of this cluster has the name of one at the source")
            .with_hint(format!("name the topics: keld link failback {link} TOPIC")));
    }
    for topic in &topics {
        let (reason, hint) = match compare(&admin, link, topic).await? {
            History::Shared | History::Compatible => continue,
            History::Unknown(reason) if force => {
                console
                    .error(format!("warning: {topic} was not compared with the source: {reason}"));
                continue;
            }
            History::Unknown(reason) => (
                format!("it cannot be compared with the source: {reason}"),
                "try again when the link is active, or add --force if the topics are related",
            ),
            History::Disjoint => {
                ("it has no record in common with the source's".to_owned(), REPLACE)
            }
            History::Conflict(reason) => (reason, REPLACE),
        };
        return Err(Failure::failed(format!("cannot fail back {topic}: {reason}"))
            .with_hint(format!("nothing was changed; {hint}")));
    }
    let names = topics.iter().map(TopicName::as_str).collect::<Vec<_>>().join(", ");
    let action = format!("mirror {names} from {link} and truncate records that the source lacks");
    if target.dry_run {
        target.shown.done(console, &format!("would {action}; nothing was changed"));
        return Ok(());
    }
    target.connect.confirm(console, &action)?;
    // Without a source id, the link adopts the source's topic and raises the leader epochs.
    let marks = vec![
        (MIRROR_LINK.to_owned(), ConfigOperation::Set(link.clone())),
        (MIRROR_SOURCE_ID.to_owned(), ConfigOperation::Delete),
    ];
    let changes = topics.iter().map(|name| (query::topic_resource(name.as_str()), marks.clone()));
    alter(&admin, &changes.collect()).await?;
    let done =
        format!("mirroring {names} from {link}; records that the source lacks are truncated");
    target.shown.done(console, &done);
    Ok(())
}

/// Has the leaders of `topic` compare it with the source's.
async fn compare(admin: &Admin, link: &str, topic: &TopicName) -> Result<History, Failure> {
    let partitions = query::partition_count(admin, topic).ok_or_else(|| {
        Failure::failed(format!("topic {topic} does not exist")).with_hint("see `keld topic list`")
    })?;
    let option = history_option(link, topic.as_str());
    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + RETRY_TIMEOUT;
    loop {
        let responses = query::ask_brokers(admin, &option, COMPARE_TIMEOUT).await?;
        let lines = responses.into_iter().filter_map(|(_, lines)| lines.ok()).flatten();
        let verdicts = lines.filter_map(|line| History::parse(&line)).collect();
        match History::of_topic(partitions, &verdicts) {
            History::Unknown(_) if clock.monotonic() < deadline => {
                clock.sleep_until(clock.monotonic() + RETRY_INTERVAL).await;
            }
            verdict => return Ok(verdict),
        }
    }
}
