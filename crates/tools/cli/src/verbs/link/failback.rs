//! `keld link failback`: turns local topics into mirrors, after checking that they share a history
//! with the source.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::{Admin, ConfigOperation};
use keld_env::Env;
use keld_links::{History, MIRROR_LINK, MIRROR_SOURCE_ID, ProblemKind, history_option};
use keld_types::TopicName;

use super::LinkTopics;
use super::change::alter;
use super::query;
use crate::console::Terminal;
use crate::failure::{Failure, Outcome};

/// How long a broker may take to compare a topic. Longer than its own timeout for the source.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(25);

pub(super) async fn run(console: &mut Terminal, env: &Env, target: LinkTopics) -> Outcome {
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
        check_history(console, &admin, link, topic).await?;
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

/// Refuses a topic that is unrelated to the source's. If that cannot be told now, the failback goes
/// ahead: each leader repeats the comparison before it changes its log.
async fn check_history(
    console: &mut Terminal,
    admin: &Admin,
    link: &str,
    topic: &TopicName,
) -> Outcome {
    let partitions = query::partition_count(admin, topic).ok_or_else(|| {
        Failure::failed(format!("topic {topic} does not exist")).with_hint("see `keld topic list`")
    })?;
    let option = history_option(link, topic.as_str());
    let responses = query::ask_brokers(admin, &option, COMPARE_TIMEOUT).await?;
    let lines = responses.into_iter().filter_map(|(_, lines)| lines.ok()).flatten();
    let verdicts = lines.filter_map(|line| History::parse(&line)).collect();
    let reason = match History::of_topic(partitions, &verdicts) {
        History::Shared | History::Compatible => return Ok(()),
        History::Unknown(reason) => {
            console.error(format!("warning: cannot compare {topic} with the source yet: {reason}"));
            return Ok(());
        }
        History::Disjoint => "it has no record in common with the source's topic".to_owned(),
        History::Conflict(reason) => reason,
    };
    Err(Failure::failed(format!("cannot fail back {topic}: {reason}")).with_hint(
        "nothing was changed; to replace the topic with a mirror of the source's, delete it here",
    ))
}
