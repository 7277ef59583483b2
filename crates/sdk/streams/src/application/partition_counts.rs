//! Chooses the number of tasks of each subtopology, and checks that existing state fits it.
//!
//! State is divided by key, so the partition count of the topics that feed a store must never
//! change. A repartition topic therefore keeps its count when the application's inputs grow.

use super::{ApplicationError, changelog_reader};
use crate::topology_graph::{Log, Plan, Subtopology, Topic};
use keld_client::{Client, ClientError, ClusterMetadata, partition_for_key};
use keld_transport::timer;
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the check of an input's partitioner waits for records.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The partition counts of one subtopology.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionCounts {
    /// The largest partition count of its inputs.
    pub(crate) tasks: i32,
    /// The partition count of its repartition topics, and of the inputs that reach a store or a join.
    pub(crate) keys: i32,
}

/// The application's topics as they are in the cluster.
pub(super) struct ExistingTopics<'a> {
    pub(super) application: &'a str,
    /// The topic from which each store is restored.
    pub(super) logs: &'a [TopicName],
    /// The partition count of each topic that exists.
    pub(super) counts: &'a BTreeMap<TopicName, i32>,
}

/// The partition count of a topic, if it exists.
pub(super) fn partitions(known: &ClusterMetadata, name: &TopicName) -> Option<i32> {
    i32::try_from(known.topics.get(name)?.partitions.len()).ok()
}

impl ExistingTopics<'_> {
    fn name(&self, topic: &Topic) -> TopicName {
        TopicName::new(topic.name(self.application))
    }

    fn inputs<'p>(&self, part: &'p Subtopology, is_external: bool) -> Vec<(&'p Topic, i32)> {
        let topics =
            part.topics.iter().filter(|it| matches!(it, Topic::External(_)) == is_external);
        topics.filter_map(|it| Some((it, *self.counts.get(&self.name(it))?))).collect()
    }

    fn changelogs(&self, plan: &Plan, part: &Subtopology) -> Vec<(&TopicName, i32)> {
        let logged = part.stores.iter().filter(|store| plan.stores[store.0].log == Log::Changelog);
        let names = logged.map(|store| &self.logs[store.0]);
        names.filter_map(|name| Some((name, *self.counts.get(name)?))).collect()
    }
}

/// The indexes of the subtopologies that write the repartition topics of `reader`.
fn writers(plan: &Plan, parts: &[Subtopology], reader: &Subtopology) -> Vec<usize> {
    let writes =
        |writer: &Subtopology| reader.topics.iter().any(|it| writer.repartitions_to(it, plan));
    (0..parts.len()).filter(|index| writes(&parts[*index])).collect()
}

/// Computes the partition counts of each subtopology.
pub(super) fn choose(
    plan: &Plan,
    parts: &[Subtopology],
    existing: &ExistingTopics<'_>,
) -> Result<Vec<PartitionCounts>, String> {
    let counts = parts.iter().map(|part| of_existing_topics(plan, part, existing));
    let mut counts = counts.collect::<Result<Vec<_>, _>>()?;

    // The others get the largest task count among their writers. Foreign-key joins form cycles, in
    // which only some writers can be known.
    while counts.iter().any(Option::is_none) {
        let candidates = (0..parts.len()).filter(|index| counts[*index].is_none());
        let candidates = candidates.filter_map(|index| {
            let writers = writers(plan, parts, &parts[index]);
            let known: Vec<i32> =
                writers.iter().filter_map(|it| Some(counts[*it]?.tasks)).collect();
            Some((known.len() < writers.len(), index, *known.iter().max()?))
        });
        let Some((_, index, tasks)) = candidates.min() else {
            return Err(
                "the topology has no input topic other than those that it writes".to_owned()
            );
        };
        counts[index] = Some(PartitionCounts { tasks, keys: tasks });
    }
    Ok(counts.into_iter().flatten().collect())
}

/// The partition counts of a new application whose input topics have `counts`.
pub(crate) fn for_inputs(
    plan: &Plan,
    counts: &BTreeMap<TopicName, i32>,
) -> Result<Vec<PartitionCounts>, String> {
    // No input can have this name.
    let logs = vec![TopicName::new("<changelog>"); plan.stores.len()];
    choose(plan, &plan.parts(), &ExistingTopics { application: "<test>", logs: &logs, counts })
}

/// The counts of a subtopology, unless none of its topics exists yet.
fn of_existing_topics(
    plan: &Plan,
    part: &Subtopology,
    existing: &ExistingTopics<'_>,
) -> Result<Option<PartitionCounts>, String> {
    let external = existing.inputs(part, true);
    let requested = part.topics.iter().filter_map(|it| Some((it, *plan.partition_counts.get(it)?)));
    let keyed = external.iter().copied().filter(|(topic, _)| plan.is_keyed(topic));
    let keyed: Vec<(&Topic, i32)> = keyed.chain(requested).collect();
    if let Some((first, count)) = keyed.first()
        && let Some((other, found)) = keyed.iter().find(|(_, other)| other != count)
    {
        return Err(format!(
            "{first} has {count} partitions and {other} has {found}, but their records are joined \
             by key: use equal partition counts, or add `.repartition(..)` after one of them"
        ));
    }

    let widest = external.iter().map(|(_, count)| *count).max();
    let keys = (keyed.first().map(|(_, count)| *count))
        .or(existing.inputs(part, false).first().map(|(_, count)| *count))
        .or(existing.changelogs(plan, part).first().map(|(_, count)| *count))
        .or(widest);
    Ok(keys.map(|keys| PartitionCounts { tasks: widest.unwrap_or(keys).max(keys), keys }))
}

/// Fails if a task would get keys whose state is in another task.
pub(super) async fn check_state(
    client: &Client,
    plan: &Plan,
    (parts, counts): (&[Subtopology], &[PartitionCounts]),
    existing: &ExistingTopics<'_>,
    reset_advice: &str,
) -> Result<(), ApplicationError> {
    for (part, &PartitionCounts { tasks, keys }) in parts.iter().zip(counts) {
        let repartitions = existing.inputs(part, false);
        let changelogs = existing.changelogs(plan, part);
        let wrong_repartition = repartitions.iter().find(|(_, found)| *found != keys);
        if let Some((topic, found)) = wrong_repartition
            && plan.partition_counts.contains_key(*topic)
        {
            return Err(ApplicationError::Topics(format!(
                "topic {} has {found} partitions, but `repartition_into` asks for {keys}. To keep \
                 the state, ask for {found}. To start over, {reset_advice}",
                existing.name(topic)
            )));
        }
        let wrong_changelog = changelogs.iter().find(|(_, found)| !(keys..=tasks).contains(found));
        if let Some((name, found)) = wrong_changelog
            && part.topics.iter().any(|topic| plan.partition_counts.contains_key(topic))
        {
            return Err(ApplicationError::Topics(format!(
                "topic {name} has {found} partitions, but `repartition_into` asks for {keys}, so \
                 keys would be separated from their state. To keep the state, ask for {found}. To \
                 start over, {reset_advice}"
            )));
        }
        let wrong = wrong_changelog.map(|(name, found)| ((*name).clone(), *found));
        if let Some((name, found)) =
            wrong.or(wrong_repartition.map(|(topic, found)| (existing.name(topic), *found)))
        {
            return Err(ApplicationError::Topics(format!(
                "topic {name} has {found} partitions, but the application's input has {keys}, so \
                 keys would be separated from their state. To keep the state, add \
                 `.repartition(..)` after each input stream. To start over, {reset_advice}"
            )));
        }

        // A new repartition topic in front of existing state.
        if repartitions.is_empty() && !changelogs.is_empty() {
            for writer in writers(plan, parts, part) {
                for (topic, now) in existing.inputs(&parts[writer], true) {
                    if now > keys {
                        check_partitioner(client, existing.name(topic), keys, now, reset_advice)
                            .await?;
                    }
                }
            }
        }
    }
    Ok(())
}

/// Checks on the oldest records of `topic`, which has grown from `before` to `now` partitions, that
/// a repartition topic sends each key to the task that used to read it.
async fn check_partitioner(
    client: &Client,
    topic: TopicName,
    before: i32,
    now: i32,
    reset_advice: &str,
) -> Result<(), ApplicationError> {
    let mut consumer = changelog_reader::reader(client)?;
    let partition = |index| TopicPartition::new(topic.clone(), PartitionIndex::new(index));
    consumer.assign((0..before).map(partition))?;

    for record in consumer.poll(SAMPLE_TIMEOUT).await? {
        let Some(key) = &record.key else { continue };
        let actual = Some(record.partition.partition);
        if partition_for_key(key, before) != actual && partition_for_key(key, now) != actual {
            return Err(ApplicationError::Topics(format!(
                "topic {topic} has grown to {now} partitions, and was not partitioned by Kafka's \
                 default hash of the key, so a repartition topic would separate keys from their \
                 state. To start over, {reset_advice}"
            )));
        }
    }
    Ok(())
}

/// Waits until the metadata shows `count` partitions of `topic`. Brokers learn of new topics and
/// partitions after the controller has responded.
pub(super) async fn await_partitions(
    client: &Client,
    topic: &TopicName,
    count: i32,
) -> Result<(), ClientError> {
    let clock = &*client.env().clock;
    let deadline = clock.monotonic() + client.config().api_timeout;
    loop {
        let known = client.refresh_topics([topic.clone()], false).await?;
        if partitions(&known, topic) >= Some(count) || clock.monotonic() >= deadline {
            return Ok(());
        }
        timer::sleep(clock, client.config().retry_backoff).await;
    }
}
