//! Maps a topology onto a cluster: topic names, internal topics and task counts.

use super::{ApplicationError, Settings};
use crate::task_state::StoreId;
use crate::topology_graph::{Log, Plan, Subtopology, Topic};
use keld_client::{Admin, Client, ClusterMetadata, NewTopic, SubtopologySpec};
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// The extra retention of a window store's changelog topic, beyond the store's own retention, as in
/// Kafka Streams. The margin is needed because topics expire records by wall-clock time, while
/// windows expire by stream time.
const CHANGELOG_EXTRA_MS: i64 = 24 * 60 * 60 * 1000;

/// Identifies a task: one partition of one subtopology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TaskId {
    /// The index of the task's subtopology within the application's topology.
    pub(super) place: usize,
    pub(super) partition: i32,
}

/// A subtopology with the actual names and partition counts that its topics have in the cluster.
#[derive(Debug)]
pub(super) struct SubtopologyLayout {
    pub(super) part: Subtopology,
    /// The subtopology's number of stream tasks. There is one task per input partition.
    pub(super) partitions: i32,
    /// The subtopology's input topics. Each entry has the topic as the topology refers to it, its
    /// actual name in the cluster and its partition count.
    pub(super) topics: Vec<(Topic, TopicName, i32)>,
}

impl SubtopologyLayout {
    /// Returns the input partitions of the subtopology's stream task for partition `number`.
    pub(super) fn inputs(&self, number: i32) -> impl Iterator<Item = (Topic, TopicPartition)> {
        let topics = self.topics.iter().filter(move |(_, _, partitions)| number < *partitions);
        topics.map(move |(topic, name, _)| {
            (topic.clone(), TopicPartition::new(name.clone(), PartitionIndex::new(number)))
        })
    }
}

/// The application's topology, resolved to the topic names and task counts of one cluster.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) plan: Arc<Plan>,
    pub(super) subtopologies: Vec<SubtopologyLayout>,
    /// The topic that each sink node of the topology writes to.
    pub(super) sinks: Vec<TopicName>,
    /// For each state store, the topic from which it is restored: its changelog topic or its
    /// table's source topic.
    pub(super) logs: Vec<TopicName>,
    pub(super) dead_letters: TopicName,
    /// The repartition and changelog topics of each subtopology.
    own: Vec<(Vec<NewTopic>, Vec<NewTopic>)>,
}

impl Layout {
    /// Validates the input topics and creates the missing internal and output topics.
    pub(super) async fn prepare(
        client: Client,
        plan: Arc<Plan>,
        settings: &Settings,
    ) -> Result<Self, ApplicationError> {
        let application = &*settings.application;
        let name = |topic: &Topic| TopicName::new(topic.name(application));
        let sinks: Vec<TopicName> = plan.sinks.iter().map(|(topic, _)| name(topic)).collect();
        let read = plan.readers.iter().map(|reader| &reader.topic);
        let written = plan.sinks.iter().map(|(topic, _)| topic);
        let global: Vec<Topic> =
            plan.globals.iter().map(|global| Topic::External(global.topic.clone())).collect();
        let all: BTreeSet<&Topic> = read.chain(written).chain(&global).collect();
        let known = client.refresh_topics(all.iter().map(|topic| name(topic)), false).await?;
        let partitions = |topic: &Topic| partitions(&known, &name(topic));
        let is_read = |topic: &Topic| {
            plan.readers.iter().any(|reader| reader.topic == *topic) || global.contains(topic)
        };
        let missing: BTreeSet<&str> = all
            .iter()
            .filter_map(|topic| match topic {
                Topic::External(name) if is_read(topic) && partitions(topic).is_none() => {
                    Some(&**name)
                }
                Topic::External(_) | Topic::Repartition(_) => None,
            })
            .collect();
        if !missing.is_empty() {
            let missing = missing.into_iter().collect::<Vec<_>>().join(", ");
            let what = format!(
                "missing input topics: {missing}; create them before starting the application"
            );
            return Err(ApplicationError::Topics(what));
        }
        let parts = plan.parts();
        let counts = divide(&plan, &parts, partitions).map_err(ApplicationError::Topics)?;
        let place = |(part, count): (Subtopology, i32)| {
            let topics = part.topics.iter().map(|topic| {
                let own = matches!(topic, Topic::Repartition(_)).then_some(count);
                (topic.clone(), name(topic), own.or_else(|| partitions(topic)).unwrap_or(count))
            });
            SubtopologyLayout { topics: topics.collect(), partitions: count, part }
        };
        let subtopologies: Vec<SubtopologyLayout> =
            parts.into_iter().zip(counts).map(place).collect();
        let logs = plan.stores.iter().map(|store| match store.log {
            Log::Changelog => TopicName::new(format!("{application}-{}-changelog", store.name)),
            Log::Source => TopicName::new(&*store.name),
        });
        let dead_letters = settings.dead_letters.clone();
        let dead_letters = dead_letters.unwrap_or_else(|| format!("{application}-dead-letters"));
        let dead_letters = TopicName::new(dead_letters);
        let (logs, own) = (logs.collect(), Vec::new());
        let mut layout = Self { logs, sinks, dead_letters, subtopologies, plan, own };
        layout.own = layout
            .subtopologies
            .iter()
            .map(|place| layout.internal_topics(place, settings))
            .collect();
        layout.create_topics(client, settings).await?;
        Ok(layout)
    }

    /// A subtopology's repartition topics and changelog topics.
    fn internal_topics(
        &self,
        place: &SubtopologyLayout,
        settings: &Settings,
    ) -> (Vec<NewTopic>, Vec<NewTopic>) {
        let new = |name: &TopicName| {
            let mut topic = NewTopic::new(name.clone()).with_partitions(place.partitions);
            topic.replication_factor = settings.replication_factor;
            topic
        };
        let own = place.topics.iter().filter(|(topic, ..)| matches!(topic, Topic::Repartition(_)));
        let repartitions = own.map(|(_, name, _)| {
            // Only consumed records may be deleted, by purging, so retention is unlimited.
            let topic = new(name).with_config("cleanup.policy", "delete");
            topic.with_config("retention.ms", "-1")
        });
        let logged = place.part.stores.iter().filter(|store| !self.is_table(**store));
        let changelogs = logged.map(|store| {
            let topic = new(&self.logs[store.0]);
            match self.plan.stores[store.0].shape.kind.retention() {
                None => topic.with_config("cleanup.policy", "compact"),
                Some(retention) => {
                    let kept = retention.saturating_add(CHANGELOG_EXTRA_MS).to_string();
                    let topic = topic.with_config("cleanup.policy", "compact,delete");
                    topic.with_config("retention.ms", kept)
                }
            }
        });
        (repartitions.collect(), changelogs.collect())
    }

    /// Returns the topics that the application reads or writes, other than its internal topics.
    pub(super) fn outside(&self) -> impl Iterator<Item = TopicName> {
        let read = self.plan.readers.iter().map(|reader| &reader.topic);
        let topics = read.chain(self.plan.sinks.iter().map(|(topic, _)| topic));
        let named = topics.filter_map(|topic| match topic {
            Topic::External(name) => Some(TopicName::new(&**name)),
            Topic::Repartition(_) => None,
        });
        named.chain(self.plan.globals.iter().map(|global| TopicName::new(&*global.topic)))
    }

    /// Whether the state store holds a table that is read directly from a topic. Such a store is
    /// restored from that topic instead of a changelog.
    pub(super) fn is_table(&self, store: StoreId) -> bool {
        self.plan.stores[store.0].log == Log::Source
    }

    /// The index of the subtopology that owns `store`.
    pub(super) fn subtopology_of(&self, store: StoreId) -> Option<usize> {
        self.subtopologies.iter().position(|place| place.part.stores.contains(&store))
    }

    /// The number of tasks that have a state store.
    pub(super) fn stateful_tasks(&self) -> usize {
        let stateful = self.subtopologies.iter().filter(|place| !place.part.stores.is_empty());
        stateful.map(|place| usize::try_from(place.partitions).unwrap_or(0)).sum()
    }

    /// A hash of the application's input and changelog topics. Application instances must have the
    /// same hash to be in one group.
    pub(super) fn fingerprint(&self) -> String {
        let mut text = String::new();
        for place in &self.subtopologies {
            for (_, name, _) in &place.topics {
                // Writing to a `String` cannot fail.
                let _ = write!(text, "{name} ");
            }
            for store in &place.part.stores {
                let _ = write!(text, "{} ", self.logs[store.0]);
            }
            text.push('\n');
        }
        format!("{:016x}", XxHash3_64::oneshot(text.as_bytes()))
    }

    /// Returns the application's subtopologies as a member describes them to the coordinator in the
    /// streams group protocol (KIP-1071).
    pub(super) fn for_broker(&self) -> Vec<SubtopologySpec> {
        let subtopologies = self.subtopologies.iter().zip(&self.own).enumerate();
        let parts = subtopologies.map(|(number, (place, (repartitions, changelogs)))| {
            let outside = place.topics.iter().filter(|(it, ..)| matches!(it, Topic::External(_)));
            let written = self.plan.sinks.iter().zip(&self.sinks).filter(|((topic, node), _)| {
                matches!(topic, Topic::Repartition(_)) && place.part.nodes.contains(node)
            });
            let mut changelogs = changelogs.clone();
            // The broker derives the partition count from the number of tasks.
            changelogs.iter_mut().for_each(|topic| topic.partitions = None);
            SubtopologySpec {
                id: number.to_string(),
                sources: outside.map(|(_, name, _)| name.clone()).collect(),
                repartitions: repartitions.clone(),
                changelogs,
                written: written.map(|(_, name)| name.clone()).collect(),
            }
        });
        parts.collect()
    }

    /// Creates the missing output, dead-letter and internal topics.
    async fn create_topics(
        &self,
        client: Client,
        settings: &Settings,
    ) -> Result<(), ApplicationError> {
        let written = self.plan.sinks.iter().zip(&self.sinks);
        let written = written.filter(|((topic, _), _)| matches!(topic, Topic::External(_)));
        let written: BTreeSet<&TopicName> = written.map(|(_, name)| name).collect();
        // Output topics get the cluster's default partition count.
        let mut wanted: Vec<NewTopic> =
            written.into_iter().map(|name| NewTopic::new(name.clone())).collect();
        wanted.push(NewTopic::new(self.dead_letters.clone()).with_partitions(1));
        for topic in &mut wanted {
            topic.replication_factor = settings.replication_factor;
        }
        for (repartitions, changelogs) in &self.own {
            wanted.extend(repartitions.iter().chain(changelogs).cloned());
        }
        let names = wanted.iter().map(|topic| topic.name.clone());
        let known = client.refresh_topics(names, false).await?;
        for topic in &wanted {
            if let (Some(found), Some(needed)) = (partitions(&known, &topic.name), topic.partitions)
                && found != needed
                && topic.name != self.dead_letters
            {
                return Err(ApplicationError::Topics(format!(
                    "topic {} has {found} partitions, but the application needs {needed}: delete it, or \
                     use another application ID",
                    topic.name,
                )));
            }
        }
        wanted.retain(|topic| partitions(&known, &topic.name).is_none());
        if wanted.is_empty() {
            return Ok(());
        }
        for (name, made) in Admin::new(client).create_topics(&wanted, false).await? {
            match made {
                Ok(_) => {}
                // Another instance created it first.
                Err(error) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
                Err(error) => {
                    let what = format!("cannot create topic {name}: {error}");
                    return Err(ApplicationError::Topics(what));
                }
            }
        }
        Ok(())
    }
}

fn partitions(known: &ClusterMetadata, name: &TopicName) -> Option<i32> {
    i32::try_from(known.topics.get(name)?.partitions.len()).ok()
}

/// Computes the number of stream tasks of each subtopology, which is the partition count of its
/// non-internal input topics. If a subtopology reads only repartition topics, it gets the largest
/// task count among the subtopologies that write those topics.
fn divide(
    plan: &Plan,
    parts: &[Subtopology],
    partitions: impl Fn(&Topic) -> Option<i32>,
) -> Result<Vec<i32>, String> {
    let mut counts: Vec<Option<i32>> = vec![None; parts.len()];
    // Subtopologies form a DAG, so each round resolves at least one.
    for _ in parts {
        for (place, part) in parts.iter().enumerate() {
            let outside = part.topics.iter().filter(|topic| matches!(topic, Topic::External(_)));
            let outside: Vec<(&Topic, i32)> =
                outside.filter_map(|topic| Some((topic, partitions(topic)?))).collect();
            if let Some((first, count)) = outside.first() {
                let other = outside.iter().find(|(_, other)| other != count);
                if let Some((other, found)) = other
                    && !part.stores.is_empty()
                {
                    return Err(format!(
                        "{first} has {count} partitions and {other} has {found}, but their records are \
                         joined by key: use equal partition counts, or add `.repartition(..)` \
                         after one of them"
                    ));
                }
                counts[place] = outside.iter().map(|(_, count)| *count).max();
                continue;
            }
            let writers = plan.sinks.iter().filter(|(topic, _)| part.topics.contains(topic));
            let writers = writers
                .filter_map(|(_, node)| parts.iter().position(|part| part.nodes.contains(node)));
            let known: Option<Vec<i32>> = writers.map(|writer| counts[writer]).collect();
            counts[place] = known.and_then(|known| known.into_iter().max());
        }
    }
    let settled: Option<Vec<i32>> = counts.into_iter().collect();
    settled
        .ok_or_else(|| "the topology has no input topic other than those that it writes".to_owned())
}
