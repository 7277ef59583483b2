//! Runs the same topologies with this library and with Kafka Streams on a real node, and compares
//! the topic `out`.

use crate::kafka_streams_parity::{Random, java};
use crate::support::{RECORD_TIMEOUT, connect, reader, seed, start_node, topics};
use crate::topologies::TOPOLOGIES;
use keld_client::{Admin, Client, OffsetSpec, Producer, ProducerConfig, ProducerRecord};
use keld_env::os::OsRuntime;
use keld_streams::{Application, Settings, TestDriver, Topology};
use keld_testkit::eventually_within;
use keld_types::{GroupId, IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::process::Stdio;
use std::time::Duration;

const NAMES: [&str; 12] = [
    "branch",
    "count by new key",
    "cogroup",
    "tumbling suppressed",
    "hopping",
    "sliding",
    "sessions",
    "join",
    "left join table",
    "join global table",
    "tables outer join",
    "tables join by value",
];

const RECORDS: u64 = 150;
const POLL: Duration = Duration::from_millis(200);

/// Produces the test's input records to two topics. Some records arrive late for their window. No
/// timestamp occurs in both topics.
async fn write_all(client: &Client, random: &mut Random) {
    let producer = Producer::new(client, ProducerConfig::default()).expect("good settings");
    let mut time = 1_000;
    for _ in 0..RECORDS {
        time += 2 * random.below(4);
        let late = if random.below(4) == 0 { 2 * random.below(3) } else { 0 };
        let place = random.below(2);
        let key = ["x", "y", "xy"][usize::try_from(random.below(3)).expect("small")];
        let topic = TopicName::new(["a", "b"][usize::try_from(place).expect("small")]);
        // 5 has no foreign key, and the join by value must keep one row.
        let value = random.below(if key == "x" { 5 } else { 6 });
        let record = ProducerRecord {
            timestamp: i64::try_from(time - late + place).ok(),
            ..ProducerRecord::new(topic, value.to_string()).with_key(key)
        };
        producer.send(record).await.expect("taken");
    }
    producer.close(Duration::from_secs(30)).await.expect("written");
}

/// The end offsets of single-partition topics.
async fn ends(client: &Client, names: &[String]) -> BTreeMap<String, i64> {
    let partition =
        |name: &String| TopicPartition::new(TopicName::new(&**name), PartitionIndex::new(0));
    let wanted = names.iter().map(|name| (partition(name), OffsetSpec::Latest)).collect();
    let admin = Admin::new(client.clone());
    let listed = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await;
    let listed = listed.expect("an answer").into_iter();
    let end = |(partition, listed): (TopicPartition, keld_client::ApiResult<_>)| {
        let listed: keld_client::ListedOffset = listed.expect("it is there");
        (partition.topic.to_string(), listed.offset.get())
    };
    listed.map(end).collect()
}

/// Checks that the stream processing application `id` has consumed all its input, by comparing its
/// committed offsets with the end offsets. The input is the topics `sources` and the application's
/// repartition topics. The transaction marker at the end of a repartition topic is ignored.
async fn check_done(client: &Client, id: &str, sources: &[&str]) -> Result<(), String> {
    let group = GroupId::new(id);
    let read = Admin::new(client.clone()).list_group_offsets(&group, None).await;
    let read = read.expect("an answer");
    let all = client.refresh_all().await.expect("an answer");
    let own = all.topics.keys().map(ToString::to_string).filter(|name| {
        // Kafka Streams' foreign-key join topics end in `-topic`.
        name.starts_with(id) && (name.ends_with("-repartition") || name.ends_with("-topic"))
    });
    let names: Vec<String> = own.chain(sources.iter().map(ToString::to_string)).collect();
    for (name, end) in ends(client, &names).await {
        let end = if sources.contains(&&*name) { end } else { end - 1 };
        let committed = read.iter().find(|(partition, _)| *partition.topic.as_str() == *name);
        let committed = committed.and_then(|(_, offset)| Some(offset.as_ref().ok()?.offset.get()));
        if end > 0 && committed.is_none_or(|committed| committed < end) {
            return Err(format!("{name} is read up to {committed:?} of {end}"));
        }
    }
    Ok(())
}

fn topology(name: &str) -> Topology {
    let (_, _, build) = TOPOLOGIES.iter().find(|(known, ..)| *known == name).expect("it is known");
    let topology = Topology::new();
    build(&topology);
    topology
}

/// A test fixture with a client of the test broker, and the runtime that the client runs on. The
/// broker holds the input records for all applications under test.
struct Fixture {
    client: Client,
    runtime: OsRuntime,
}

impl Fixture {
    fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        ask: impl FnOnce(Client) -> F,
    ) -> T {
        self.runtime.block_on(ask(self.client.clone())).expect("no panic")
    }

    fn end_of_out(&self) -> i64 {
        self.ask(|client| async move { ends(&client, &["out".to_owned()]).await["out"] })
    }

    /// Runs a stream processing application under test, and returns the range of offsets that it
    /// wrote to the topic `out`.
    ///
    /// The callback `work` runs the application. It receives the application ID, and a function
    /// that blocks until the application has read all its input.
    fn run(&self, side: &str, name: &str, work: impl FnOnce(&str, &dyn Fn())) -> Range<i64> {
        let id = format!("{side}-{}", name.replace(' ', "-"));
        // Global tables commit no offsets.
        let is_global = name.contains("global");
        let driver = TestDriver::new(topology(name)).expect("a good topology");
        let sources: Vec<&str> = ["a", "b"]
            .into_iter()
            .filter(|it| driver.reads(it) && !(is_global && *it == "b"))
            .collect();
        let from = self.end_of_out();
        work(&id, &|| {
            eventually_within(&format!("{id} has read all"), RECORD_TIMEOUT, || {
                let (id, sources) = (id.clone(), sources.clone());
                self.ask(|client| async move { check_done(&client, &id, &sources).await })
            });
        });
        from..self.end_of_out()
    }
}

#[test]
fn output_matches_kafka_streams_on_a_real_broker() {
    let node = start_node();
    let mut random = Random(seed());
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let (env, bootstrap) = (runtime.env(), node.bootstrap());
    let connected = connect(env, bootstrap.clone());
    let client = runtime.block_on(async move {
        let client = connected.await;
        topics(&client, &[("a", 1), ("b", 1), ("out", 1)]).await;
        write_all(&client, &mut random).await;
        client
    });
    let place = Fixture { client: client.expect("no panic"), runtime };

    let mut java = java();
    java.arg(&bootstrap).arg(folder.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut java = java.spawn().expect("java starts");
    let mut orders = java.stdin.take().expect("a pipe");
    let mut ended = BufReader::new(java.stdout.take().expect("a pipe")).lines();
    let theirs = NAMES.map(|name| {
        place.run("java", name, |id, until_done| {
            writeln!(orders, "{id}\t{name}").expect("java runs");
            until_done();
            writeln!(orders).expect("java runs");
            let ended = ended.find(|line| line.as_ref().is_ok_and(|line| line == id));
            assert!(ended.is_some(), "{name}: java has ended");
        })
    });
    drop(orders);
    assert!(java.wait().expect("it ran").success());

    let ours = NAMES.map(|name| {
        place.run("rust", name, |id, until_done| {
            let mut settings = Settings::new(id, &bootstrap).expect("an address");
            settings.directory = None;
            let application = Application::start(topology(name), settings);
            let application = application.unwrap_or_else(|error| panic!("{name}: {error}"));
            until_done();
            application.stop().unwrap_or_else(|error| panic!("{name}: {error}"));
        })
    });

    let end = ours.iter().map(|places| places.end).max().expect("some");
    let all = place.ask(|client| async move {
        let mut consumer = reader(&client, "out");
        let mut all = Vec::new();
        let partition = TopicPartition::new(TopicName::new("out"), PartitionIndex::new(0));
        let is_read = |consumer: &keld_client::Consumer| {
            consumer.next_offsets().get(&partition).is_some_and(|it| it.offset.get() >= end)
        };
        while !is_read(&consumer) {
            all.extend(consumer.poll(POLL).await.expect("readable"));
        }
        all
    });
    for ((name, theirs), ours) in NAMES.iter().zip(theirs).zip(ours) {
        let [theirs, ours] = [theirs, ours].map(|places| {
            let within = all.iter().filter(|record| places.contains(&record.offset.get()));
            let text = |bytes: &Option<bytes::Bytes>| {
                bytes.as_ref().map_or("~".into(), |it| String::from_utf8_lossy(it).into_owned())
            };
            let line = |record: &keld_client::ConsumerRecord| {
                format!("{}\t{}\t{}", text(&record.key), text(&record.value), record.timestamp)
            };
            // The order and timestamps of foreign-key join results depend on response timing, so
            // compare only the final rows.
            let is_settled_later = *name == "tables join by value";
            let mut last = BTreeMap::new();
            let mut lines = Vec::new();
            for record in within {
                if !is_settled_later {
                    lines.push(line(record));
                } else if record.value.is_some() {
                    last.insert(text(&record.key), text(&record.value));
                } else {
                    last.remove(&text(&record.key));
                }
            }
            let last = last.into_iter().map(|(key, value)| format!("{key}\t{value}"));
            lines.extend(last);
            lines
        });
        assert!(!theirs.is_empty(), "{name}: nothing came out");
        assert_eq!(ours, theirs, "{name}");
    }
}
