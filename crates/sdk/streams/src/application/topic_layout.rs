//! Maps a topology onto a cluster: topic names, internal topics and task counts.

use super::added_partitions::AddedPartitions;
use super::manifest::{self, StoreRecord};
use super::partition_counts::{self, ExistingTopics, await_partitions, partitions};
use super::{ApplicationError, Settings, reset, topic_configs};
use crate::store::Kind;
use crate::task_state::StoreId;
use crate::topology_graph::{Log, Plan, Subtopology, Topic};
use keld_client::{Admin, Client, ClusterMetadata, NewTopic, SubtopologySpec};
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// How long a changelog keeps a record after its entry has expired, as in Kafka Streams. It exceeds
/// the age of any usable snapshot, so a restore from one misses no tombstone.
pub(super) const CHANGELOG_EXTRA_MS: i64 = 24 * 60 * 60 * 1000;

/// Identifies a task: one partition of one subtopology.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TaskId {
    /// The index of the task's subtopology within the application's topology.
    pub(super) place: usize,
    pub(super) partition: i32,
}

impl TaskId {
    /// The task as events name it.
    pub(super) fn for_event(self) -> (usize, i32) {
        (self.place + 1, self.partition)
    }
}

/// A subtopology with the actual names and partition counts that its topics have in the cluster.
#[derive(Debug)]
pub(super) struct SubtopologyLayout {
    pub(super) part: Subtopology,
    /// The subtopology's number of stream tasks. There is one task per input partition.
    pub(super) partitions: i32,
    /// The number of partitions between which the keys of its stores are divided. It is lower than
    /// `partitions` if an input that reaches no store has more.
    pub(super) key_partitions: i32,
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
    /// The changelogs whose expired records the application deletes itself.
    pub(super) trimmed: BTreeSet<TopicName>,
    pub(super) dead_letters: TopicName,
    /// `None` without stores, or without the ACLs for that topic.
    pub(super) manifest: Option<TopicName>,
    /// Whether added partitions can corrupt a result before the periodic check finds them: keys
    /// reach the wrong task, or windows close without the new partitions' records.
    pub(super) is_sensitive_to_growth: bool,
    pub(super) added_partitions: AddedPartitions,
    /// How to start this application over, for error messages.
    pub(super) reset_advice: String,
    /// The partition count of each global table's topic.
    globals: BTreeMap<TopicName, i32>,
    /// The repartition and changelog topics of each subtopology.
    own: Vec<(Vec<NewTopic>, Vec<NewTopic>)>,
}

impl Layout {
    /// Validates the input topics and creates the missing internal and output topics.
    pub(super) async fn prepare(
        client: Client,
        mut plan: Plan,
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
        let logs = plan.stores.iter().map(|store| match store.log {
            Log::Changelog => TopicName::new(format!("{application}-{}-changelog", store.name)),
            Log::Source => TopicName::new(&*store.name),
        });
        let logs: Vec<TopicName> = logs.collect();
        let names = all.iter().map(|topic| name(topic)).chain(logs.iter().cloned());
        let known = client.refresh_topics(names, false).await?;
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
        let names = known.topics.keys();
        let existing: BTreeMap<TopicName, i32> = names
            .filter_map(|name| Some((name.clone(), partition_counts::partitions(&known, name)?)))
            .collect();
        let existing = ExistingTopics { application, logs: &logs, counts: &existing };
        let counts = partition_counts::choose(&plan, &parts, &existing);
        let counts = counts.map_err(ApplicationError::Topics)?;
        let reset_advice = reset::advice(&plan, settings);
        partition_counts::check_state(&client, &plan, (&parts, &counts), &existing, &reset_advice)
            .await?;
        let place = |(part, counts): (Subtopology, partition_counts::PartitionCounts)| {
            let topics = part.topics.iter().map(|topic| {
                let count = match topic {
                    Topic::External(_) => partitions(topic).unwrap_or(counts.tasks),
                    Topic::Repartition(_) => counts.keys,
                };
                (topic.clone(), name(topic), count)
            });
            let topics = topics.collect();
            SubtopologyLayout {
                topics,
                partitions: counts.tasks,
                key_partitions: counts.keys,
                part,
            }
        };
        let subtopologies: Vec<SubtopologyLayout> =
            parts.into_iter().zip(counts).map(place).collect();

        let dead_letters = settings.dead_letters.clone();
        let dead_letters = dead_letters.unwrap_or_else(|| format!("{application}-dead-letters"));
        let dead_letters = TopicName::new(dead_letters);
        let globals = global.iter().filter_map(|it| Some((name(it), partitions(it)?))).collect();
        let mut inputs = all.iter().filter(|topic| matches!(topic, Topic::External(_)));
        let has_keyed_input = inputs.any(|topic| plan.is_keyed(topic));
        let writer_tasks = |topic: &Topic| -> i32 {
            let writers = subtopologies.iter().filter(|it| it.part.repartitions_to(topic, &plan));
            writers.map(|writer| writer.partitions).sum()
        };
        if all.iter().any(|topic| writer_tasks(topic) > 1) {
            plan.limit_stream_time();
        }

        let is_sensitive_to_growth =
            plan.idle_timeout_ms.is_some() || plan.boundaries.is_some() || has_keyed_input;
        let added_partitions = AddedPartitions::read(&client, application, existing.counts).await?;
        let mut layout = Self {
            plan: Arc::new(plan),
            added_partitions,
            subtopologies,
            sinks,
            logs,
            trimmed: BTreeSet::new(),
            dead_letters,
            manifest: None,
            is_sensitive_to_growth,
            reset_advice,
            globals,
            own: Vec::new(),
        };
        layout.own = layout
            .subtopologies
            .iter()
            .map(|place| layout.internal_topics(place, settings))
            .collect();
        if settings.trim_changelogs {
            layout.trimmed = layout.wall_clock_retentions().into_keys().collect();
        }

        if settings.is_standby_cluster {
            return Ok(layout);
        }

        // This comes before any topic is created, so that a refused start changes nothing.
        let stores = layout.store_records(&known);
        layout.manifest =
            manifest::check_and_update(&client, settings, stores, &layout.reset_advice).await?;
        layout.create_topics(client.clone(), settings).await?;
        let required = layout.required_configs(settings);
        topic_configs::apply(&client, required, &layout.wall_clock_retentions()).await;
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
            let topic = new(name).with_partitions(place.key_partitions);
            let topic = topic.with_config("cleanup.policy", "delete");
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

    /// Describes each store for the manifest, and says whether the topic with its state exists.
    fn store_records(&self, known: &ClusterMetadata) -> Vec<(String, StoreRecord, bool)> {
        let mut records = Vec::new();
        for place in &self.subtopologies {
            for &id in &place.part.stores {
                let store = &self.plan.stores[id.0];
                let log = known.topics.get(&self.logs[id.0]);
                let kind = match store.shape.kind {
                    Kind::Keys { .. } => "key-value",
                    Kind::Windows { .. } => "window",
                    Kind::Sessions { .. } => "session",
                    Kind::Buffer => "suppression",
                };
                let record = StoreRecord {
                    kind: Some(kind.to_owned()),
                    formats: (store.types.formats)(),
                    partitions: place.key_partitions,
                    source_id: log.filter(|_| self.is_table(id)).map(|it| it.id.to_string()),
                };
                records.push((store.name.clone(), record, log.is_some()));
            }
        }
        records
    }

    /// The configs without which a valid record could be rejected or lose its timestamp. They are
    /// not part of [`Self::for_broker`], because a streams group rejects any change of that.
    fn required_configs(&self, settings: &Settings) -> topic_configs::RequiredConfigs {
        let size = ("max.message.bytes", settings.batch_bytes_max().to_string());
        let time = ("message.timestamp.type", "CreateTime".to_owned());
        let internal =
            self.internal().map(|it| (it.name.clone(), vec![size.clone(), time.clone()]));
        let mut configs: topic_configs::RequiredConfigs = internal.collect();

        // The changelog record of a suppressed window has the window's end as its timestamp.
        for (store, log) in self.plan.stores.iter().zip(&self.logs) {
            if store.shape.kind == Kind::Buffer {
                let ahead = ("message.timestamp.after.max.ms", i64::MAX.to_string());
                configs.entry(log.clone()).or_default().push(ahead);
            }
        }

        for log in &self.trimmed {
            configs.entry(log.clone()).or_default().push(("retention.ms", "-1".to_owned()));
        }

        if let Some(late) = &self.plan.late_inputs {
            // This topic can have the only copy of a record, so no limit may delete one.
            let unlimited = ("retention.bytes", "-1".to_owned());
            configs.insert(late.topic.clone(), vec![size.clone(), unlimited]);
        }
        if settings.dead_letters.is_none() {
            configs.insert(self.dead_letters.clone(), vec![size]);
        }
        configs
    }

    /// The changelogs whose entries expire, with the `retention.ms` that [`Self::for_broker`] gives
    /// them. That value would delete the live windows of a backfill, so the application replaces it
    /// with unlimited retention on those that it trims itself.
    fn wall_clock_retentions(&self) -> BTreeMap<TopicName, String> {
        let stores = self.plan.stores.iter().zip(&self.logs);
        let stores = stores.filter(|(store, _)| store.log == Log::Changelog);
        let retentions = stores.filter_map(|(store, log)| {
            let retention = store.shape.kind.retention()?.saturating_add(CHANGELOG_EXTRA_MS);
            Some((log.clone(), retention.to_string()))
        });
        retentions.collect()
    }

    /// The repartition and changelog topics.
    pub(super) fn internal(&self) -> impl Iterator<Item = &NewTopic> {
        self.own.iter().flat_map(|(repartitions, changelogs)| repartitions.iter().chain(changelogs))
    }

    /// Fails if an input topic has more partitions in `metadata` than when this layout was made.
    pub(super) fn check_growth(&self, metadata: &ClusterMetadata) -> Result<(), ApplicationError> {
        let inputs = self.subtopologies.iter().flat_map(|place| &place.topics);
        let inputs = inputs.filter(|(topic, ..)| matches!(topic, Topic::External(_)));

        for (name, &before) in inputs.map(|(_, name, count)| (name, count)).chain(&self.globals) {
            if let Some(now) = partitions(metadata, name).filter(|now| *now > before) {
                let topic = name.to_string();
                return Err(ApplicationError::PartitionsAdded { topic, before, now });
            }
        }
        Ok(())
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

    fn is_log_of_added_store(&self, log: &TopicName) -> bool {
        let mut stores = self.plan.stores.iter().zip(&self.logs);
        stores
            .any(|(store, its_log)| its_log == log && self.plan.added_stores.contains(&store.name))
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
            let logs = place.part.stores.iter().map(|store| &self.logs[store.0]);
            for log in logs.filter(|log| !self.is_log_of_added_store(log)) {
                let _ = write!(text, "{log} ");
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
            changelogs.retain(|topic| !self.is_log_of_added_store(&topic.name));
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
        wanted.extend(self.plan.late_inputs.iter().map(|late| {
            NewTopic::new(late.topic.clone()).with_partitions(1).with_config("retention.ms", "-1")
        }));
        for topic in &mut wanted {
            topic.replication_factor = settings.replication_factor;
        }
        wanted.extend(self.internal().map(|topic| match self.trimmed.contains(&topic.name) {
            true => topic.clone().with_config("retention.ms", "-1"),
            false => topic.clone(),
        }));
        let names = wanted.iter().map(|topic| topic.name.clone());
        let known = client.refresh_topics(names, false).await?;
        for topic in self.internal() {
            if let (Some(found), Some(needed)) = (partitions(&known, &topic.name), topic.partitions)
                && found < needed
            {
                add_partitions(&client, &topic.name, needed).await?;
            }
        }
        wanted.retain(|topic| partitions(&known, &topic.name).is_none());
        if wanted.is_empty() {
            return Ok(());
        }
        for (name, made) in Admin::new(client.clone()).create_topics(&wanted, false).await? {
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
        for topic in &wanted {
            await_partitions(&client, &topic.name, 1).await?;
        }
        Ok(())
    }
}

/// Gives a changelog topic a partition for each task. The new ones stay empty, because their tasks
/// read only inputs that reach no store.
async fn add_partitions(
    client: &Client,
    topic: &TopicName,
    total: i32,
) -> Result<(), ApplicationError> {
    match Admin::new(client.clone()).create_partitions(topic, total, None, false).await? {
        // Another instance may have added them first.
        Err(error) if error.code != ErrorCode::INVALID_PARTITIONS => Err(ApplicationError::Topics(
            format!("cannot grow topic {topic} to {total} partitions: {error}"),
        )),
        _ => Ok(await_partitions(client, topic, total).await?),
    }
}
