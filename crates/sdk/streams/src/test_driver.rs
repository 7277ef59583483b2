//! A test driver that runs a topology without a broker, on a manually advanced clock.

use crate::dsl::{Topology, TopologyError};
use crate::serdes::{BadData, Data, Field, schema_headers};
use crate::task::Task;
use crate::task_state::{
    Counts, Destination, GlobalId, Globals, OutputRecord, Source, StateError, StoreId, TaskConfig,
};
use crate::topology_graph::{EXTRACTION_FAILED, Plan, Subtopology, Topic};
use crate::watermark::{UpstreamTask, WatermarkRecord, WatermarkTracker};
use crate::window::millis;
use keld_types::TopicName;
use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// Runs a topology in memory for tests, as if every topic had one partition.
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
    task: Task,
    globals: Arc<Globals>,
    wall_ms: i64,
    /// For each topic of the test driver, the offset that its next record will get.
    offsets: BTreeMap<Topic, i64>,
    /// The output records that the test has not read yet, by topic. The key `None` holds the
    /// dead-letter records.
    written: BTreeMap<Option<Topic>, VecDeque<OutputRecord>>,
    /// Each subtopology with its watermark. Empty unless the topology uses watermarks.
    watermarks: Vec<(Subtopology, WatermarkTracker)>,
}

impl TestDriver {
    /// Creates a driver with empty topics and the wall clock at the Unix epoch.
    pub fn new(topology: Topology) -> Result<Self, TopologyError> {
        let plan = Arc::new(topology.into_plan()?);
        let globals = Globals::new(plan.globals.len());
        let mut task = Task::new(&plan, &globals, TaskConfig::default());
        let started = task.load_watermarks().and_then(|()| task.punctuate(0));
        started.unwrap_or_else(|error| unreadable(&error));
        let watermarks = watermark_trackers(&plan);
        let (offsets, written) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self { task, plan, globals, wall_ms: 0, offsets, written, watermarks })
    }

    /// Returns a handle for writing to or reading from topic `name`.
    ///
    /// # Panics
    ///
    /// If the topology has no such topic.
    pub fn topic<K: Field, V: Field>(&mut self, name: &str) -> TestTopic<'_, K, V> {
        let topic = Topic::External(name.to_owned());
        let is_known = self.plan.has_dynamic_sinks
            || self.plan.readers.iter().any(|reader| reader.topic == topic)
            || self.plan.sinks.iter().any(|(sink, _)| *sink == topic)
            || self.plan.globals.iter().any(|global| global.topic == name);
        assert!(is_known, "the topology neither reads nor writes a topic `{name}`");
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
        self.task.punctuate(self.wall_ms).unwrap_or_else(|error| unreadable(&error));
        self.deliver();
        for (subtopology, tracker) in &mut self.watermarks {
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
        let state = self.task.state_mut();
        let key =
            state.raw(key).unwrap_or_else(|error| panic!("cannot serialize the key: {error}"));
        let found = state.get(store, &key);
        found.unwrap_or_else(|error| unreadable(&error)).map(|(_, value)| value)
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
        self.task.counts()
    }

    fn process(&mut self, topic: &Topic, mut source: Source) {
        let offset = self.offsets.entry(topic.clone()).or_default();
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
        let fields = (source.key.as_deref(), source.value.as_deref());
        let time = self.plan.event_time(source.topic.as_str(), fields, source.timestamp);
        source.timestamp = time.unwrap_or(EXTRACTION_FAILED);
        if self.task.timestamp_error(source.timestamp, self.wall_ms).is_none() {
            for (_, tracker) in &mut self.watermarks {
                tracker.observe_record(&source.topic, source.timestamp, self.wall_ms);
            }
        }
        let readers = self.plan.readers_of(topic);
        let done = self.task.process(&readers, source, self.wall_ms);
        done.and_then(|()| self.task.punctuate(self.wall_ms))
            .unwrap_or_else(|error| unreadable(&error));
    }

    /// Closes windows and passes the watermarks downstream. Each round passes them through at least
    /// one more repartition topic.
    fn close_windows(&mut self) {
        let count = self.watermarks.len();
        for index in (0..count).flat_map(|_round| 0..count) {
            let (subtopology, tracker) = &self.watermarks[index];
            let sender = UpstreamTask { subtopology: index, partition: 0 };
            let record = WatermarkRecord { sender, watermark: tracker.watermark() };
            let closed = self.task.close_windows(&subtopology.stores, record.watermark);
            closed.unwrap_or_else(|error| unreadable(&error));
            self.deliver();
            for (reader, tracker) in &mut self.watermarks {
                for topic in &reader.topics {
                    tracker.observe_upstream(&topic_name(topic), record);
                }
            }
        }
    }

    /// Delivers the stream task's output records to the test driver's topics. Records for a topic
    /// that the topology also reads, such as a repartition topic, are processed in turn.
    fn deliver(&mut self) {
        let mut waiting: VecDeque<(Topic, Source)> = VecDeque::new();
        loop {
            self.task.flush_batches().unwrap_or_else(|error| unreadable(&error));
            self.task.commit();
            for written in std::mem::take(self.task.written()) {
                let topic = match &written.destination {
                    Destination::Sink(sink) => Some(self.plan.sinks[sink.0].0.clone()),
                    Destination::Named(name) => Some(Topic::External(name.to_string())),
                    Destination::DeadLetters => None,
                };
                if let Some(topic) = &topic
                    && self.plan.readers.iter().any(|reader| reader.topic == *topic)
                {
                    let source = Source {
                        topic: topic_name(topic),
                        partition: 0,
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

fn topic_name(topic: &Topic) -> TopicName {
    TopicName::new(topic.name("test"))
}

fn watermark_trackers(plan: &Plan) -> Vec<(Subtopology, WatermarkTracker)> {
    let Some(idle_timeout_ms) = plan.idle_timeout_ms else { return Vec::new() };
    let all = plan.parts();
    let tracker = |reader: &Subtopology| {
        let mut tracker = WatermarkTracker::new(idle_timeout_ms);
        for topic in &reader.topics {
            if let Topic::External(_) = topic {
                tracker.add_input(topic_name(topic), 0);
            }
            for subtopology in (0..all.len()).filter(|it| all[*it].repartitions_to(topic, plan)) {
                tracker.add_upstream(topic_name(topic), UpstreamTask { subtopology, partition: 0 });
            }
        }
        tracker
    };
    all.iter().map(|reader| (reader.clone(), tracker(reader))).collect()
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
        let source = Source {
            topic: topic_name(&self.topic),
            partition: 0,
            offset: 0,
            timestamp,
            key: fitting(key.to_field(), &self.topic),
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
