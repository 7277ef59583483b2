//! A test driver that runs a topology without a broker, on a manually advanced clock.

mod tasks;

use crate::application::partition_counts;
use crate::dsl::{Topology, TopologyError};
use crate::serdes::{BadData, Data, Field, encode, schema_headers};
use crate::task_state::{
    Counts, Destination, GlobalId, Globals, OutputRecord, Source, StateError, StoreId,
};
use crate::topology_graph::{EXTRACTION_FAILED, Plan, Topic};
use crate::watermark::WatermarkRecord;
use crate::window::millis;
use keld_client::partition_for_key;
use keld_types::TopicName;
use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tasks::{DriverTask, DriverWatermark};

/// Runs a topology in memory for tests. [`new`](Self::new) runs it in one task, and
/// [`with_partitions`](Self::with_partitions) in the tasks that it would have on a cluster.
///
/// ```
/// use keld_streams::{TestDriver, Topology};
///
/// let topology = Topology::new();
/// topology.stream::<String, i64>("orders").filter(|_, cents| *cents > 0).to("paid");
///
/// let mut driver = TestDriver::new(topology)?;
/// driver.topic("orders").send("ann".to_owned(), 500_i64, 1);
/// driver.topic("orders").send("bob".to_owned(), 0_i64, 2);
/// assert_eq!(driver.topic("paid").read(), [("ann".to_owned(), 500_i64, 1)]);
/// # Ok::<(), keld_streams::TopologyError>(())
/// ```
#[derive(Debug)]
pub struct TestDriver {
    plan: Arc<Plan>,
    tasks: Vec<DriverTask>,
    /// The partition count of each topic. The default is 1.
    partitions: BTreeMap<Topic, i32>,
    /// The number of records without a key so far, which go to the partitions in turn.
    unkeyed: i32,
    globals: Arc<Globals>,
    wall_ms: i64,
    /// The offset of the next record in each partition.
    offsets: BTreeMap<(Topic, i32), i64>,
    /// The output records that the test has not read yet, by topic. The key `None` holds the
    /// dead-letter records.
    written: BTreeMap<Option<Topic>, VecDeque<OutputRecord>>,
    watermarks: Vec<DriverWatermark>,
}

impl TestDriver {
    /// Creates a driver with empty topics and the wall clock at the Unix epoch.
    pub fn new(topology: Topology) -> Result<Self, TopologyError> {
        let plan = Arc::new(topology.into_plan()?);
        let globals = Globals::new(plan.globals.len());
        let tasks = vec![DriverTask::new(&plan, &globals, None, 0)];
        let task_counts = vec![1; plan.parts().len()];
        Ok(Self::start(plan, globals, tasks, &task_counts, BTreeMap::new()))
    }

    /// Creates a driver with a task for each subtopology and partition, each with its own stores and
    /// stream time. `topics` has the partition counts of the input topics, for which the default is
    /// 1, and the topics that patterns can match.
    ///
    /// Fails where an application would not start, as with a join of topics whose counts differ.
    pub fn with_partitions(
        topology: Topology,
        topics: &[(&str, i32)],
    ) -> Result<Self, TopologyError> {
        let mut plan = topology.into_plan()?;
        let names: Vec<&str> = topics.iter().map(|(name, _)| *name).collect();
        plan.expand_patterns(&names).map_err(TopologyError::new)?;
        let plan = Arc::new(plan);

        let mut partitions = BTreeMap::new();
        for (name, count) in topics {
            if *count < 1 || !has_topic(&plan, name) && plan.patterns.is_empty() {
                return Err(TopologyError::new(format!(
                    "cannot give topic {name} {count} partitions: name a topic of the topology, \
                     and a positive count"
                )));
            }
            partitions.insert(Topic::External((*name).to_owned()), *count);
        }
        let inputs = plan.readers.iter().map(|reader| &reader.topic);
        let inputs = inputs.filter(|topic| matches!(topic, Topic::External(_)));
        let inputs =
            inputs.map(|topic| (topic_name(topic), partitions.get(topic).copied().unwrap_or(1)));
        let counts = partition_counts::for_inputs(&plan, &inputs.collect());
        let counts = counts.map_err(TopologyError::new)?;

        let globals = Globals::new(plan.globals.len());
        let mut tasks = Vec::new();
        for (subtopology, counts) in plan.parts().into_iter().zip(&counts) {
            for topic in subtopology.topics.iter().filter(|it| matches!(it, Topic::Repartition(_)))
            {
                partitions.insert(topic.clone(), counts.keys);
            }
            for partition in 0..counts.tasks {
                tasks.push(DriverTask::new(&plan, &globals, Some(subtopology.clone()), partition));
            }
        }
        let task_counts: Vec<i32> = counts.iter().map(|counts| counts.tasks).collect();
        Ok(Self::start(plan, globals, tasks, &task_counts, partitions))
    }

    fn start(
        plan: Arc<Plan>,
        globals: Arc<Globals>,
        tasks: Vec<DriverTask>,
        task_counts: &[i32],
        partitions: BTreeMap<Topic, i32>,
    ) -> Self {
        let mut driver = Self {
            watermarks: tasks::watermarks(&plan, task_counts, &partitions),
            plan,
            tasks,
            partitions,
            unkeyed: 0,
            globals,
            wall_ms: 0,
            offsets: BTreeMap::new(),
            written: BTreeMap::new(),
        };
        driver.punctuate();
        driver
    }

    /// Replaces all tasks with new ones that restore their stores from the changelogs, as after a
    /// crash. Stream time, timers and idle timeouts start anew.
    pub fn restart(&mut self) {
        self.deliver();
        for task in &mut self.tasks {
            task.restart(&self.plan, &self.globals);
        }
        for watermark in &mut self.watermarks {
            watermark.tracker.note_activity(self.wall_ms);
        }
        self.punctuate();
    }

    /// Returns a handle for writing to or reading from topic `name`.
    ///
    /// # Panics
    ///
    /// If the topology has no such topic.
    pub fn topic<K: Field, V: Field>(&mut self, name: &str) -> TestTopic<'_, K, V> {
        let topic = Topic::External(name.to_owned());
        assert!(
            has_topic(&self.plan, name),
            "the topology neither reads nor writes a topic `{name}`"
        );
        TestTopic { driver: self, topic, types: PhantomData }
    }

    /// Whether the topology reads a topic.
    pub fn reads(&self, topic: &str) -> bool {
        self.plan.readers.iter().any(|reader| reader.topic == Topic::External(topic.to_owned()))
            || self.plan.globals.iter().any(|global| global.topic == topic)
    }

    /// Advances the wall clock and runs due punctuations. Only records advance stream time, but the
    /// watermark of an idle topic follows the clock.
    pub fn advance(&mut self, duration: Duration) {
        self.wall_ms += millis(duration);
        self.punctuate();
        self.deliver();
        for DriverWatermark { subtopology, tracker, .. } in &mut self.watermarks {
            for topic in &subtopology.topics {
                tracker.observe_end(&topic_name(topic), self.wall_ms);
            }
        }
        self.close_windows();
    }

    /// Returns the value of `key` in the state store `name`.
    ///
    /// # Panics
    ///
    /// If there is no such store, or its types differ from `K` and `V`.
    pub fn state<K: Data, V: Data>(&mut self, name: &str, key: &K) -> Option<V> {
        let place = self.plan.stores.iter().position(|store| store.name == name);
        let store =
            StoreId(place.unwrap_or_else(|| panic!("the topology has no state store `{name}`")));
        let key = encode(key).unwrap_or_else(|error| panic!("cannot serialize the key: {error}"));
        self.tasks.iter_mut().find_map(|task| {
            let found = task.task.state_mut().get::<V>(store, &key);
            found.unwrap_or_else(|error| unreadable(&error)).map(|(_, value)| value)
        })
    }

    /// Returns the error message of each record that was dead-lettered since the last call.
    pub fn dead_letters(&mut self) -> Vec<String> {
        let dead = self.written.remove(&None).unwrap_or_default();
        let reason = |record: OutputRecord| {
            let headers = record.headers.iter();
            let mut reasons = headers.filter(|header| *header.key == *b"__streams.errors.message");
            let value = reasons.next_back().and_then(|header| header.value.as_deref());
            String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
        };
        dead.into_iter().map(reason).collect()
    }

    /// Returns the counts of read, late and dead-lettered records.
    pub fn counts(&self) -> Counts {
        let mut total = Counts::default();
        for task in &self.tasks {
            for counts in task.earlier_counts.iter().copied().chain([task.task.counts()]) {
                total.read += counts.read;
                total.late += counts.late;
                total.dead += counts.dead;
                total.skipped += counts.skipped;
            }
        }
        total
    }

    fn punctuate(&mut self) {
        for task in &mut self.tasks {
            task.task.punctuate(self.wall_ms).unwrap_or_else(|error| unreadable(&error));
        }
    }

    fn partition_count(&self, topic: &Topic) -> i32 {
        self.partitions.get(topic).copied().unwrap_or(1)
    }

    /// The partition that a producer chooses by default.
    fn partition_for(&mut self, topic: &Topic, key: Option<&[u8]>) -> i32 {
        let count = self.partition_count(topic);
        if let Some(partition) = key.and_then(|key| partition_for_key(key, count)) {
            return partition.get();
        }
        self.unkeyed = self.unkeyed.wrapping_add(1);
        self.unkeyed.rem_euclid(count)
    }

    fn process(&mut self, topic: &Topic, mut source: Source) {
        let offset = self.offsets.entry((topic.clone(), source.partition)).or_default();
        source.offset = *offset;
        *offset += 1;
        let globals = self.plan.globals.iter().enumerate();
        for (place, global) in globals.filter(|(_, it)| Topic::External(it.topic.clone()) == *topic)
        {
            let Some(key) = &source.key else { continue };
            let value = source.value.as_ref();
            let fits = value.map_or(Ok(true), |value| (global.types.fit)(key, value));
            if fits.unwrap_or_else(|error| panic!("{error}")) {
                let entry = value.map(|value| (source.timestamp, &value[..]));
                self.globals.lock(GlobalId(place)).restore(key, entry);
            }
        }
        let fields = (source.key.as_deref(), source.value.as_deref(), &source.headers[..]);
        let time = self.plan.event_time(source.topic.as_str(), fields, source.timestamp);
        source.timestamp = time.unwrap_or(EXTRACTION_FAILED);

        // A global table has no task.
        let task = self.tasks.iter_mut().find(|task| task.reads(topic, source.partition));
        let Some(DriverTask { task, .. }) = task else { return };
        if task.timestamp_error(source.timestamp, self.wall_ms).is_none() {
            for watermark in &mut self.watermarks {
                if watermark.id.partition == source.partition {
                    watermark.tracker.observe_record(&source.topic, source.timestamp, self.wall_ms);
                }
            }
        }
        let done = task.process(&self.plan.readers_of(topic), source, self.wall_ms);
        done.and_then(|()| task.punctuate(self.wall_ms)).unwrap_or_else(|error| unreadable(&error));
    }

    /// Closes windows and passes the watermarks downstream. Each round passes them through at least
    /// one more repartition topic.
    fn close_windows(&mut self) {
        let rounds = self.watermarks.last().map_or(0, |last| last.id.subtopology + 1);
        let count = self.watermarks.len();
        for index in (0..rounds).flat_map(|_round| 0..count) {
            let DriverWatermark { id, subtopology, tracker } = &self.watermarks[index];
            let record = WatermarkRecord { sender: *id, watermark: tracker.watermark() };
            for task in &mut self.tasks {
                if subtopology.topics.iter().any(|topic| task.reads(topic, id.partition)) {
                    let closed = task.task.close_windows(&subtopology.stores, record.watermark);
                    closed.unwrap_or_else(|error| unreadable(&error));
                }
            }
            self.deliver();
            for DriverWatermark { subtopology, tracker, .. } in &mut self.watermarks {
                for topic in &subtopology.topics {
                    tracker.observe_upstream(&topic_name(topic), record);
                }
            }
        }
    }

    /// Commits the tasks and delivers their output records to the test driver's topics. Records for
    /// a topic that the topology also reads, such as a repartition topic, are processed in turn.
    fn deliver(&mut self) {
        let mut waiting: VecDeque<(Topic, Source)> = VecDeque::new();
        loop {
            let mut outputs = Vec::new();
            for task in &mut self.tasks {
                task.commit();
                outputs.append(task.task.written());
            }

            for written in outputs {
                let topic = match &written.destination {
                    Destination::Sink(sink) => Some(self.plan.sinks[sink.0].0.clone()),
                    Destination::Named(name) => Some(Topic::External(name.to_string())),
                    Destination::DeadLetters => None,
                };
                if let Some(topic) = &topic
                    && self.plan.readers.iter().any(|reader| reader.topic == *topic)
                {
                    let key = written.key.as_deref();
                    let count = self.partition_count(topic);
                    let partition = match written.partitioning.partition(key, count) {
                        Some(chosen) => chosen.get(),
                        None => self.partition_for(topic, key),
                    };
                    let source = Source {
                        topic: topic_name(topic),
                        partition,
                        offset: 0,
                        timestamp: written.timestamp,
                        key: written.key.clone(),
                        value: written.value.clone(),
                        headers: written.headers.clone(),
                    };
                    waiting.push_back((topic.clone(), source));
                }
                self.written.entry(topic).or_default().push_back(written);
            }
            let Some((topic, source)) = waiting.pop_front() else { return };
            self.process(&topic, source);
        }
    }
}

/// Whether the topology can read or write the topic `name`.
fn has_topic(plan: &Plan, name: &str) -> bool {
    let topic = Topic::External(name.to_owned());
    plan.has_dynamic_sinks
        || plan.readers.iter().any(|reader| reader.topic == topic)
        || plan.sinks.iter().any(|(sink, _)| *sink == topic)
        || plan.globals.iter().any(|global| global.topic == name)
}

fn topic_name(topic: &Topic) -> TopicName {
    TopicName::new(topic.name("test"))
}

fn unreadable(error: &StateError) -> ! {
    panic!("{error}")
}

/// Unwraps the result of serializing or deserializing a record's key or value in the test driver.
/// Panics on an error, which means that the test used the wrong type for `topic`.
fn fitting<T>(field: Result<T, BadData>, topic: &Topic) -> T {
    field.unwrap_or_else(|error| {
        panic!("a record of {topic} does not match the requested types: {error}")
    })
}

/// A topic of a [`TestDriver`].
#[derive(Debug)]
pub struct TestTopic<'d, K, V> {
    driver: &'d mut TestDriver,
    topic: Topic,
    types: PhantomData<(K, V)>,
}

impl<K: Field, V: Field> TestTopic<'_, K, V> {
    /// Sends a record and runs the topology until all resulting records are processed. `timestamp`
    /// is in Unix milliseconds.
    ///
    /// # Panics
    ///
    /// If the key or value cannot be serialized, or state cannot be read.
    pub fn send(&mut self, key: K, value: V, timestamp: i64) {
        let key = fitting(key.to_field(), &self.topic);
        let source = Source {
            topic: topic_name(&self.topic),
            partition: self.driver.partition_for(&self.topic, key.as_deref()),
            offset: 0,
            timestamp,
            key,
            value: fitting(value.to_field(), &self.topic),
            headers: Vec::new(),
        };
        self.driver.process(&self.topic, source);
        self.driver.deliver();
        self.driver.close_windows();
    }

    /// Returns the key, value and timestamp of each record that the topology has written to this
    /// topic since the last call.
    ///
    /// # Panics
    ///
    /// If the keys and values cannot be deserialized as `K` and `V`.
    pub fn read(&mut self) -> Vec<(K, V, i64)> {
        let found = self.driver.written.remove(&Some(self.topic.clone())).unwrap_or_default();
        let read = |record: OutputRecord| {
            let key = fitting(
                schema_headers::read_key::<K>(record.key.as_deref(), &record.headers),
                &self.topic,
            );
            (
                key,
                fitting(
                    schema_headers::read_value::<V>(record.value.as_deref(), &record.headers),
                    &self.topic,
                ),
                record.timestamp,
            )
        };
        found.into_iter().map(read).collect()
    }
}
