//! Windows that watermarks close: in a backfill, across restarts and crashes, and without input.

mod processors;
mod time_limit;
mod validation;

use crate::fixture::await_read;
use crate::kafka_streams_parity::Random;
use crate::support::{RECORD_TIMEOUT, connect, read_all, seed, start_node, topics};
use keld_client::{
    Client, PartitionIndex, Producer, ProducerConfig, ProducerRecord, TopicName, TransactionConfig,
    TransactionalId, TransactionalProducer,
};
use keld_env::os::OsRuntime;
use keld_streams::{Application, Settings, Topology, Updates, Windows};
use keld_testkit::{TestNode, eventually_within, now_ms};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const MINUTE_MS: i64 = 60_000;

/// An idle timeout that no test reaches.
const NEVER_IDLE: Duration = Duration::from_hours(24);

/// A visit to a page: its partition, its timestamp and the page's name.
type Visit = (i32, i64, String);

struct Fixture {
    node: TestNode,
    runtime: OsRuntime,
    client: Client,
}

impl Fixture {
    fn start(wanted: &'static [(&'static str, i32)]) -> Self {
        let (node, runtime) = (start_node(), OsRuntime::start(1, 1).expect("threads"));
        let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
        let fixture = Self { node, runtime, client };
        fixture.run(|client| async move { topics(&client, wanted).await });
        fixture
    }

    fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Client) -> F,
    ) -> T {
        self.runtime.block_on(work(self.client.clone())).expect("no panic")
    }

    fn application(&self, id: &str, topology: Topology, updates: Updates) -> Application {
        let settings = Settings::builder(id, &self.node.bootstrap()).in_memory().updates(updates);
        Application::start(topology, settings.build().expect("valid settings")).expect("it starts")
    }

    fn produce(&self, topic: &'static str, visits: Vec<Visit>) {
        self.run(|client| async move {
            let producer = Producer::new(&client, ProducerConfig::default()).expect("a producer");
            for visit in visits {
                producer.send(record(topic, visit)).await.expect("accepted");
            }
            producer.close(RECORD_TIMEOUT).await.expect("written");
        });
    }

    /// Writes `visits` in a transaction. Their partitions are not idle until it has ended.
    fn open_transaction(&self, topic: &'static str, visits: Vec<Visit>) -> TransactionalProducer {
        self.run(|client| async move {
            let mut config = TransactionConfig::new(TransactionalId::new(topic));
            config.timeout = 5 * MINUTE;
            let producer =
                TransactionalProducer::init(&client, ProducerConfig::default(), config).await;
            let mut producer = producer.expect("a producer");
            producer.begin().expect("a transaction");
            for visit in visits {
                let sent = producer.send(record(topic, visit)).await;
                sent.expect("accepted").await.expect("written");
            }
            producer
        })
    }

    fn commit(&self, mut producer: TransactionalProducer) {
        self.run(|_| async move { producer.commit().await.expect("committed") });
    }

    fn read(&self, topic: &'static str, count: usize) -> Vec<String> {
        self.run(|client| async move { read_all(&client, topic, count).await })
    }
}

fn record(topic: &str, (partition, timestamp, page): Visit) -> ProducerRecord {
    ProducerRecord {
        partition: Some(PartitionIndex::new(partition)),
        timestamp: Some(timestamp),
        ..ProducerRecord::new(TopicName::new(topic), page)
    }
}

/// The start of a minute ten hours ago, which is within every topic's retention.
fn start_ms() -> i64 {
    (now_ms() / MINUTE_MS - 600) * MINUTE_MS
}

/// Counts the visits in `input` by page and window, behind a repartition topic, and writes each
/// final count to `<input>-counts`. Setting `crash` makes the aggregation panic once.
fn count_visits(topology: &Topology, input: &str, windows: Windows, crash: &Arc<AtomicBool>) {
    let crash = Arc::clone(crash);
    let add = move |_: &String, _: &String, count: &mut u64| {
        assert!(!crash.swap(false, Ordering::Relaxed), "a crash that the test injects");
        *count += 1;
    };
    let pages = topology.stream::<(), String>(input).group_by(|(), page| page.clone());
    let counts = pages.windowed(windows).on_close().aggregate(input, || 0, add).to_stream();
    let line = counts.map(|at, count| ((), format!("{} {} {count:?}", at.key, at.window.start)));
    line.to(&format!("{input}-counts"));
}

#[test]
fn a_partition_that_runs_ahead_makes_no_record_late() {
    let fixture = Fixture::start(&[("plain", 2), ("marked", 2)]);
    let (start, minutes) = (start_ms(), Windows::Tumbling { size: MINUTE, grace: Duration::ZERO });
    let visits = |partition| (0..10).map(move |at| (partition, start + at * MINUTE_MS, "a".into()));
    for topic in ["plain", "marked"] {
        let topology = Topology::new();
        count_visits(&topology, topic, minutes, &Arc::default());
        if topic == "marked" {
            topology.use_watermarks(NEVER_IDLE);
        }
        let slow = fixture.open_transaction(topic, visits(1).collect());
        fixture.produce(topic, visits(0).collect());
        let application = fixture.application(topic, topology, Updates::Each);
        // Each record is read twice: from the input and from the repartition topic.
        await_read(&application, 20);
        fixture.commit(slow);

        let output = if topic == "marked" { "marked-counts" } else { "plain-counts" };
        let expected = (0..9).map(|at| format!("a {} Some(2)", start + at * MINUTE_MS));
        assert_eq!(fixture.read(output, 9), expected.collect::<Vec<_>>(), "{topic}");
        assert_eq!(application.counts().late, 0);
        application.stop().expect("it stops");
    }

    let restart_with_watermarks = |topic| {
        let topology = Topology::new();
        count_visits(&topology, topic, minutes, &Arc::default());
        topology.use_watermarks(NEVER_IDLE);
        fixture.application(topic, topology, Updates::Each)
    };
    // A closed window stays closed after a restart, before any watermark has arrived.
    fixture.produce("marked", vec![(0, start, "a".into())]);
    let application = restart_with_watermarks("marked");
    await_read(&application, 2);
    assert_eq!(application.counts().late, 1);
    application.stop().expect("it stops");

    // An application that turns watermarks on does not emit its closed windows again.
    fixture.produce("plain", (0..2).map(|at| (at, start + 10 * MINUTE_MS, "a".into())).collect());
    let application = restart_with_watermarks("plain");
    let line = |at| format!("a {} Some(2)", start + at * MINUTE_MS);
    assert_eq!(fixture.read("plain-counts", 10), (0..10).map(line).collect::<Vec<_>>());
    application.stop().expect("it stops");
}

#[test]
fn each_window_is_emitted_once_for_any_arrival_order_across_crashes() {
    const ROUNDS: u64 = 4;
    let (fixture, mut random) = (Fixture::start(&[("visits", 3)]), Random(seed()));
    let (start, crash) = (start_ms(), Arc::new(AtomicBool::new(false)));
    let windows = Windows::Hopping { size: 2 * MINUTE, advance: MINUTE, grace: MINUTE };
    let application = || {
        let topology = Topology::new();
        count_visits(&topology, "visits", windows, &crash);
        topology.use_watermarks(NEVER_IDLE);
        // After a crash, the next instance waits for both timeouts.
        let timeout = Duration::from_secs(3);
        let settings = Settings::builder("visits", &fixture.node.bootstrap()).in_memory();
        let settings = settings.session_timeout(timeout).transaction_timeout(timeout).build();
        Application::start(topology, settings.expect("valid settings")).expect("it starts")
    };
    let (mut times, mut expected) = ([start; 3], BTreeMap::<(String, i64), u64>::new());
    let mut next_visits = |random: &mut Random| {
        let mut visits = Vec::new();
        for (partition, time) in (0..).zip(&mut times) {
            for _ in 0..=random.below(120) {
                *time += random.below(20_000) as i64;
                // Within a partition, records are out of order by less than the grace period.
                let timestamp = *time - random.below(MINUTE_MS as u64) as i64;
                let page = format!("page-{}", random.below(6));
                for back in 0..2 {
                    let window = (timestamp / MINUTE_MS - back) * MINUTE_MS;
                    *expected.entry((page.clone(), window)).or_default() += 1;
                }
                visits.push((partition, timestamp, page));
            }
        }
        visits
    };
    for round in 0..ROUNDS {
        let (running, visits) = (application(), next_visits(&mut random));
        let count = visits.len() as u64;
        fixture.produce("visits", visits);
        await_read(&running, count + random.below(count));
        if round % 2 == 0 {
            crash.store(true, Ordering::Relaxed);
            fixture.produce("visits", next_visits(&mut random));
            eventually_within("the crash happens", RECORD_TIMEOUT, || {
                (!crash.load(Ordering::Relaxed)).then_some(()).ok_or("no record was aggregated")
            });
            running.wait().expect_err("the aggregation panics");
        } else {
            running.stop().expect("it stops");
        }
    }
    let running = application();
    fixture.produce("visits", (0..3).map(|at| (at, now_ms(), "end".into())).collect());
    let line = |((page, window), count)| format!("{page} {window} Some({count})");
    let mut expected: Vec<String> = expected.into_iter().map(line).collect();
    expected.sort();
    assert_eq!(fixture.read("visits-counts", expected.len()), expected);
    running.stop().expect("it stops");
}

#[test]
fn windows_close_without_input_but_wait_for_an_open_transaction() {
    let fixture = Fixture::start(&[("quiet", 3), ("blocked", 1)]);
    let (start, minutes) = (start_ms(), Windows::Tumbling { size: MINUTE, grace: Duration::ZERO });
    fixture.produce("quiet", vec![(0, start, "a".into()), (1, start + 1, "a".into())]);
    fixture.produce("blocked", vec![(0, start, "b".into())]);
    let producer = fixture.open_transaction("blocked", vec![(0, start + 1, "b".into())]);
    let topology = Topology::new();
    for input in ["blocked", "quiet"] {
        count_visits(&topology, input, minutes, &Arc::default());
    }
    topology.use_watermarks(Duration::from_millis(200));
    let application = fixture.application("idle", topology, Updates::Each);

    assert_eq!(fixture.read("quiet-counts", 1), [format!("a {start} Some(2)")]);
    fixture.commit(producer);
    assert_eq!(fixture.read("blocked-counts", 1), [format!("b {start} Some(2)")]);
    assert_eq!(application.counts().late, 0);
    application.stop().expect("it stops");
}

#[test]
fn a_partition_without_new_input_keeps_its_watermark_across_a_restart() {
    let (fixture, start) = (Fixture::start(&[("kept", 2)]), start_ms());
    let application = || {
        let topology = Topology::new();
        let minutes = Windows::Tumbling { size: MINUTE, grace: Duration::ZERO };
        count_visits(&topology, "kept", minutes, &Arc::default());
        topology.use_watermarks(NEVER_IDLE);
        fixture.application("kept", topology, Updates::Each)
    };
    fixture.produce("kept", vec![(0, start, "a".into()), (0, start + MINUTE_MS, "a".into())]);
    let first = application();
    await_read(&first, 4);
    first.stop().expect("it stops");

    let second = application();
    fixture.produce("kept", vec![(1, start + MINUTE_MS, "a".into())]);
    assert_eq!(fixture.read("kept-counts", 1), [format!("a {start} Some(1)")]);
    second.stop().expect("it stops");
}

#[test]
fn many_windows_that_one_watermark_closes_are_each_emitted_once() {
    const COUNT: i64 = 10_000;
    let (fixture, start) = (Fixture::start(&[("many", 1)]), start_ms());
    let topology = Topology::new();
    let instants = Windows::Tumbling { size: Duration::from_millis(1), grace: MINUTE };
    count_visits(&topology, "many", instants, &Arc::default());
    topology.use_watermarks(NEVER_IDLE);
    let times = (start..start + COUNT).chain([start + 2 * MINUTE_MS]);
    fixture.produce("many", times.map(|time| (0, time, "a".into())).collect());

    let application = fixture.application("many", topology, Updates::Each);
    let expected: Vec<_> = (start..start + COUNT).map(|time| format!("a {time} Some(1)")).collect();
    assert_eq!(fixture.read("many-counts", expected.len()), expected);
    application.stop().expect("it stops");
}

#[test]
fn a_record_from_the_future_makes_no_other_record_late() {
    let fixture = Fixture::start(&[("ahead", 1)]);
    let start = start_ms();
    let topology = Topology::new();
    let minutes = Windows::Tumbling { size: MINUTE, grace: Duration::ZERO };
    count_visits(&topology, "ahead", minutes, &Arc::default());
    topology.use_watermarks(NEVER_IDLE);
    let application = fixture.application("ahead", topology, Updates::Each);

    fixture
        .produce("ahead", vec![(0, start, "a".into()), (0, now_ms() + 50 * MINUTE_MS, "a".into())]);
    await_read(&application, 4);
    fixture.produce("ahead", vec![(0, start + 1, "a".into()), (0, start + MINUTE_MS, "a".into())]);
    assert_eq!(fixture.read("ahead-counts", 1), [format!("a {start} Some(2)")]);
    application.stop().expect("it stops");
}

/// With `Updates::Last`, a table emits its changes at the commit that also advances the watermark.
#[test]
fn changes_that_a_table_holds_until_the_commit_are_not_late() {
    let (fixture, start) = (Fixture::start(&[("pages", 1)]), start_ms());
    fixture.run(|client| async move {
        let producer = Producer::new(&client, ProducerConfig::default()).expect("a producer");
        for at in 0..10 {
            let page = record("pages", (0, start + at * MINUTE_MS, "GET".into()));
            producer.send(page.with_key(format!("page-{at}"))).await.expect("accepted");
        }
        producer.close(RECORD_TIMEOUT).await.expect("written");
    });
    let topology = Topology::new();
    let totals = topology.stream::<String, String>("pages").group_by_key().count("totals");
    let minutes = Windows::Tumbling { size: MINUTE, grace: Duration::ZERO };
    let changes = totals
        .to_stream()
        .map_values(|_, _| ())
        .group_by_key()
        .windowed(minutes)
        .on_close()
        .count("changes");
    changes.to_stream().map(|at, _| ((), at.key.clone())).to("changed");
    topology.use_watermarks(NEVER_IDLE);
    let application = fixture.application("last", topology, Updates::Last);
    let expected: Vec<String> = (0..9).map(|at| format!("page-{at}")).collect();
    assert_eq!(fixture.read("changed", 9), expected);
    application.stop().expect("it stops");
}
