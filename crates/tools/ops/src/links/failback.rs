//! Turns local topics into mirrors, after checking that they share a history
//! with the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, ConfigOperation};
use keld_connect::link_takeover;
use keld_links::{
    History, MIRROR_LINK, MIRROR_SOURCE_ID, MIRRORED_PIPE_POSITIONS, MIRRORED_PIPES, ProblemKind,
};
use keld_node_requests::CompareWithSource;
use keld_types::{Backoff, TopicName};

use super::pause_resume_delete::alter;
use super::read_link_state;
use crate::command_error::Failure;
use crate::polling::FIRST_INTERVAL;
use crate::shared_reports::Done;
use crate::text_formatting::shell_quote;

/// How long a broker may take to compare a local topic with the source cluster's. Longer than the
/// broker's own timeout for requests to the source.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(25);
/// How long to retry an inconclusive comparison of a topic with the source cluster's. A new cluster
/// link takes a moment to connect.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

const REPLACE: &str = "to replace the topic with a mirror of the source's, delete it here";

/// The plan for a failback: local topics that have been checked and can be turned into mirrors of a
/// cluster link's source topics.
#[derive(Clone, Debug)]
pub struct FailbackPlan {
    link: String,
    topics: BTreeSet<TopicName>,
    has_pipes: bool,
    /// The former mirrors of the source's pipes and positions, which the link copies again.
    outdated: Vec<TopicName>,
    /// A warning for each local topic that could not be compared with the source cluster's topic,
    /// and that the user forces to become a mirror anyway.
    pub warnings: Vec<String>,
}

impl FailbackPlan {
    fn names(&self) -> String {
        self.topics
            .iter()
            .chain(&self.outdated)
            .map(TopicName::as_str)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Describes which local topics the failback would turn into mirrors, for a confirmation prompt
    /// or a dry run.
    pub fn action(&self) -> String {
        let (names, link) = (self.names(), &self.link);
        let pause = if self.has_pipes { "pause all pipes, " } else { "" };
        format!(
            "{pause}mirror {names} from {link} and save and truncate records that the source lacks"
        )
    }

    /// Turns the planned local topics into mirror topics of the cluster link.
    pub async fn apply(&self, admin: &Admin) -> Result<Done, Failure> {
        let (names, link, topics) = (self.names(), &self.link, &self.topics);
        // Their sinks would write the source's records a second time.
        let is_deposed = self.has_pipes
            && link_takeover::depose(admin.client(), link).await.map_err(|error| {
                Failure::failed(format!("cannot pause this cluster's pipes: {error}"))
            })?;
        let paused = if is_deposed { ", and this cluster's pipes are paused" } else { "" };

        for (name, result) in admin.delete_topics(&self.outdated).await? {
            result.map_err(|error| Failure::failed(format!("cannot delete {name}: {error}")))?;
        }

        // Without a source id, the link adopts the source's topic and raises the leader epochs.
        let marks = vec![
            (MIRROR_LINK.to_owned(), ConfigOperation::Set(link.clone())),
            (MIRROR_SOURCE_ID.to_owned(), ConfigOperation::Delete),
        ];
        let changes = topics
            .iter()
            .map(|name| (read_link_state::topic_resource(name.as_str()), marks.clone()));
        alter(admin, &changes.collect()).await?;
        Ok(Done::new(format!(
            "mirroring {names} from {link}{paused}; records that the source lacks are truncated, and \
             saved in files that `keld cluster health` lists"
        )))
    }
}

/// Plans to turn local `topics` into mirrors, after checking that their logs share a history with
/// the topics on the cluster link's source cluster. If `topics` is empty, checks every local topic
/// that the source also has. With `force`, also accepts topics that cannot be compared now.
pub async fn plan_failback(
    admin: &Admin,
    link: &str,
    topics: &[TopicName],
    force: bool,
) -> Result<FailbackPlan, Failure> {
    let has_pipes = read_link_state::has_pipes(admin, link).await?;
    let mirrors = read_link_state::mirrors(admin).await?;
    let mut topics: BTreeSet<TopicName> = topics.iter().cloned().collect();
    if topics.is_empty() {
        let problems = read_link_state::status(admin, link, &mirrors).await?.topic_problems;
        let taken = problems.into_iter().filter(|(_, problem)| {
            matches!(problem.kind, ProblemKind::Taken | ProblemKind::Conflict)
        });
        let taken = taken.map(|(name, _)| TopicName::new(name));
        // The link may not have noticed a deletion yet.
        let exists = |name: &TopicName| read_link_state::partition_count(admin, name).is_some();
        topics = taken.filter(|name| !mirrors.contains_key(name) && exists(name)).collect();
    }
    if let Some((name, of)) = topics.iter().find_map(|name| Some((name, mirrors.get(name)?))) {
        return Err(Failure::failed(format!("{name} is already a mirror of link {of}")));
    }
    // They have no records of their own, but a failover has written markers that the source lacks.
    let copies = [MIRRORED_PIPES, MIRRORED_PIPE_POSITIONS].map(TopicName::new);
    let mut outdated = Vec::new();
    if has_pipes {
        let listed = admin.list_topics(true).await?.into_iter().map(|topic| topic.name);
        outdated.extend(listed.filter(|it| copies.contains(it) && !mirrors.contains_key(it)));
        topics.retain(|name| !copies.contains(name));
    }
    if topics.is_empty() && outdated.is_empty() {
        return Err(Failure::failed("no topic of this cluster has the name of one at the source")
            .with_hint(format!(
                "name the topics: keld link failback {} TOPIC",
                shell_quote(link)
            )));
    }
    let mut warnings = Vec::new();
    for topic in &topics {
        let (reason, hint) = match compare(admin, link, topic).await? {
            History::Shared | History::Compatible => continue,
            History::Unknown(reason) if force => {
                warnings
                    .push(format!("warning: {topic} was not compared with the source: {reason}"));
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
    Ok(FailbackPlan { link: link.to_owned(), topics, has_pipes, outdated, warnings })
}

/// Asks the partition leaders of `topic` to compare its log with that of the same topic on the
/// link's source cluster.
async fn compare(admin: &Admin, link: &str, topic: &TopicName) -> Result<History, Failure> {
    let partitions = read_link_state::partition_count(admin, topic).ok_or_else(|| {
        Failure::failed(format!("topic {topic} does not exist")).with_hint("see `keld topic list`")
    })?;
    let request = CompareWithSource { link: link.to_owned(), topic: topic.to_string() };
    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + RETRY_TIMEOUT;
    let mut backoff = Backoff::new(FIRST_INTERVAL, RETRY_INTERVAL);
    loop {
        let mut verdicts: BTreeMap<i32, History> = BTreeMap::new();
        let mut silence = None;
        for (_, response) in
            read_link_state::query_brokers(admin, &request, COMPARE_TIMEOUT).await?
        {
            match response {
                Ok(of_broker) => verdicts.extend(of_broker.unwrap_or_default()),
                Err(reason) => silence = Some(reason),
            }
        }
        match History::of_topic(partitions, &verdicts) {
            History::Unknown(_) if clock.monotonic() < deadline => {
                clock.sleep_until(clock.monotonic() + backoff.next_delay()).await;
            }
            History::Unknown(why) if let Some(reason) = silence => {
                return Ok(History::Unknown(format!("{why} ({reason})")));
            }
            verdict => return Ok(verdict),
        }
    }
}
