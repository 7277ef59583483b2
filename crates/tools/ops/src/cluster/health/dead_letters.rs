//! The health checks of the dead-letter topics of pipes and share groups.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::future::try_join3;
use keld_client::{Admin, ClientError, OffsetSpec};
use keld_connect::KINDS;
use keld_node_requests::{ListStalledDeadLetters, StalledDeadLetters};
use keld_pipes::State;
use keld_types::{IsolationLevel, TopicName, TopicPartition};

use super::finding::Finding;
use super::lag::printable;
use crate::cluster::state_snapshot::ClusterSnapshot;
use crate::groups::dead_letter_queues;
use crate::node_requests;
use crate::severity::Severity;
use crate::text_formatting::{grouped_plural, human_seconds, shell_arguments};

/// A pipe's dead letters are a warning for this many seconds after the last one, and then a note.
/// Nothing marks them as handled, so the warning could otherwise last as long as their retention.
const RECENT_S_MAX: i64 = 24 * 3_600;

/// The topic that exists once a cluster has had a share group.
const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Reports each dead-letter topic of a pipe that holds records.
pub(super) async fn of_pipes(
    admin: &Admin,
    snapshot: &ClusterSnapshot,
    state: &State,
) -> Vec<Finding> {
    let mut writers: BTreeMap<TopicName, Vec<&str>> = BTreeMap::new();
    for (name, definition) in &state.pipes {
        if let Ok(pipe) = definition.parse(name, KINDS) {
            writers.entry(TopicName::new(pipe.errors)).or_default().push(name);
        }
    }
    let mut partitions = Vec::new();
    for topic in writers.keys().filter_map(|name| snapshot.topics.get(name)) {
        let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        partitions.extend(led.map(|it| TopicPartition::new(topic.name.clone(), it.index)));
    }
    if partitions.is_empty() {
        return Vec::new();
    }
    let newest = match newest_records(admin, &partitions).await {
        Ok(newest) => newest,
        Err(error) => return vec![unchecked("pipes", &error)],
    };
    let wall_ms = admin.client().env().clock.wall_ms();
    let findings = newest.into_iter().filter_map(|(topic, written_ms)| {
        let pipes = writers.get(&topic)?;
        let age_s = wall_ms.saturating_sub(written_ms).max(0) / 1000;
        let what = format!(
            "{} {} rejected records, most recently {} ago: they are in the dead-letter topic {topic}",
            if pipes.len() == 1 { "pipe" } else { "pipes" },
            pipes.join(", "),
            human_seconds(age_s)
        );
        let remedy = format!(
            "`keld consume {}` shows the reasons in their headers; correct the cause and run `keld topic redrive {}`, then delete them with `keld topic trim {}`",
            shell_arguments(topic.as_str(), &["--last", "10", "-J"]),
            shell_arguments(topic.as_str(), &["--execute"]),
            shell_arguments(topic.as_str(), &["--to", "latest", "--execute"]),
        );
        let level = if age_s < RECENT_S_MAX { Severity::Warning } else { Severity::Note };
        Some(Finding::new(level, what, remedy))
    });
    findings.collect()
}

/// Returns the highest record timestamp of each topic in `partitions`. Empty topics are left out.
async fn newest_records(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicName, i64>, ClientError> {
    let [earliest, latest, newest] =
        [OffsetSpec::Earliest, OffsetSpec::Latest, OffsetSpec::MaxTimestamp]
            .map(|spec| partitions.iter().map(|it| (it.clone(), spec)).collect::<BTreeMap<_, _>>());
    let isolation = IsolationLevel::ReadUncommitted;
    let (starts, ends, newest) = try_join3(
        admin.list_offsets(&earliest, isolation).boxed(),
        admin.list_offsets(&latest, isolation).boxed(),
        admin.list_offsets(&newest, isolation).boxed(),
    )
    .await?;
    let mut topics: BTreeMap<TopicName, i64> = BTreeMap::new();
    for partition in partitions {
        let found = [&starts, &ends, &newest].map(|all| all.get(partition)?.as_ref().ok());
        if let [Some(start), Some(end), Some(newest)] = found
            && start.offset < end.offset
            && newest.timestamp >= 0
        {
            let latest = topics.entry(partition.topic.clone()).or_default();
            *latest = newest.timestamp.max(*latest);
        }
    }
    Ok(topics)
}

/// Reports each share group whose dead letters have not been redriven.
pub(super) async fn of_share_groups(admin: &Admin, snapshot: &ClusterSnapshot) -> Vec<Finding> {
    if !snapshot.topics.contains_key(&TopicName::new(SHARE_STATE_TOPIC)) {
        return Vec::new();
    }
    if !snapshot.is_responsive() {
        return vec![unchecked("share groups", &"a broker does not respond")];
    }
    let queues = match dead_letter_queues(admin).await {
        Ok(queues) => queues,
        Err(error) => return vec![unchecked("share groups", &error.message())],
    };
    let findings = queues.into_iter().filter(|queue| queue.waiting > 0).map(|queue| {
        let what = format!(
            "share group {} has {} waiting in its dead-letter topic {}",
            queue.group,
            grouped_plural(queue.waiting.unsigned_abs(), "record"),
            queue.topic
        );
        let remedy = format!(
            "fix the consumers, then deliver the records again with `keld group redrive {}`",
            shell_arguments(&queue.group, &["--to-source"])
        );
        Finding::new(Severity::Warning, printable(&what), printable(&remedy))
    });
    findings.collect()
}

/// Reports each share partition whose dead-letter records cannot be written.
pub(super) async fn stalled(admin: &Admin, snapshot: &ClusterSnapshot) -> Vec<Finding> {
    if !snapshot.topics.contains_key(&TopicName::new(SHARE_STATE_TOPIC)) {
        return Vec::new();
    }

    let brokers = snapshot.responsive_brokers();
    let mut findings = Vec::new();
    let mut unanswered = None;
    for (id, response) in node_requests::ask_each(admin, &brokers, &ListStalledDeadLetters {}).await
    {
        match response {
            Ok(stalled) => findings.extend(stalled.iter().flatten().map(stalled_finding)),
            Err(error) => {
                let subject = "the writes of dead-letter records";
                unanswered.get_or_insert_with(|| Finding::unanswered(subject, id, &error));
            }
        }
    }
    findings.extend(unanswered);
    findings
}

fn stalled_finding(stalled: &StalledDeadLetters) -> Finding {
    let StalledDeadLetters { group, partition, dead_letter_topic, records, reason } = stalled;
    let what = format!(
        "share group {group} cannot write {} of {partition} to its dead-letter topic \
         {dead_letter_topic}: {reason}",
        grouped_plural(*records, "record")
    );
    let remedy = format!(
        "create {dead_letter_topic} or correct its settings, and the broker writes the records; to \
         drop them, unset errors.deadletterqueue.topic.name on the group"
    );
    Finding::new(Severity::Critical, printable(&what), printable(&remedy))
}

fn unchecked(whose: &str, error: &impl std::fmt::Display) -> Finding {
    let what = format!("cannot check the dead letters of {whose}: {error}");
    Finding::skipped(what, "run the check again")
}
