//! Tests that an application's state stores survive a restart, and that invalid topologies are
//! rejected.

use crate::support::{connect, read_all, start_node_of, topics, write};
use keld_client::{Admin, Client, NewTopic, Producer, ProducerConfig, ProducerRecord};
use keld_env::os::OsRuntime;
use keld_streams::{Application, JoinWindows, Settings, Topology, Windows};
use keld_testkit::{Broker, eventually, now_ms};
use keld_types::TopicName;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// Builds a test topology that joins each order with its customer's name, and also sums the amounts
/// of all orders.
fn orders() -> Topology {
    let topology = Topology::new();
    let customers = topology.table::<String, String>("customers");
    let orders = topology.stream::<String, i64>("orders");
    orders.join_table("named", &customers, |_, cents, name| format!("{name}: {cents}")).to("named");
    orders
        .group_by(|_, _| "all".to_owned())
        .windowed(Windows::Tumbling { size: 24 * 365 * 100 * HOUR, grace: HOUR })
        .aggregate("sum", || 0, |_, cents, sum: &mut i64| *sum += cents)
        .to_stream()
        .map(|all, sum| (all.key.clone(), sum.map(|sum| sum.to_string())))
        .to("sums");
    topology
}

/// Builds a topology that joins two topics. The test creates them with different partition counts,
/// so that they are not co-partitioned.
fn uneven() -> Topology {
    let topology = Topology::new();
    let (one, other) = (topology.stream::<String, i64>("orders"), topology.stream("odd"));
    let windows = JoinWindows { before: HOUR, after: HOUR, grace: HOUR };
    one.join("both", &other, windows, |_, one, other: &i64| one + other).to("sums");
    topology
}

/// A topology that counts records in one-minute windows.
fn minutes() -> Topology {
    let topology = Topology::new();
    let minutes = Windows::Tumbling { size: HOUR / 60, grace: Duration::ZERO };
    let visits = topology.stream::<String, String>("odd").group_by_key();
    let counts = visits.windowed(minutes).count("minutes").to_stream();
    counts.map(|at, count| (at.key.clone(), count.map(|it| it.to_string()))).to("visits");
    topology
}

fn start(id: &str, topology: Topology, bootstrap: &str) -> Result<Application, String> {
    let mut settings = Settings::new(id, bootstrap).expect("an address");
    // Restore all state from the cluster.
    settings.directory = None;
    settings.session_timeout = Duration::from_secs(1);
    Application::start(topology, settings).map_err(|error| error.to_string())
}

/// Produces one record for each `(timestamp, value)` pair in `visits`, all with the same key.
async fn visit(client: &Client, visits: &[(i64, &'static str)]) {
    let producer = Producer::new(client, ProducerConfig::default()).expect("good settings");
    for (timestamp, value) in visits {
        let record = ProducerRecord::new(TopicName::new("odd"), *value).with_key("ann");
        let record = ProducerRecord { timestamp: Some(*timestamp), ..record };
        producer.send(record).await.expect("taken");
    }
    producer.close(Duration::from_secs(30)).await.expect("written");
}

#[test]
fn tables_and_aggregates_survive_a_restart() {
    keep(Broker::under_test());
}

#[test]
fn tables_and_aggregates_survive_a_restart_on_apache_kafka() {
    keep(Broker::Kafka);
}

fn keep(broker: Broker) {
    let node = start_node_of(broker);
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let env = runtime.env();
    let bootstrap = node.bootstrap();
    let done = runtime.block_on(async move {
        let client = connect(env.clone(), bootstrap.clone()).await;
        let begin = || {
            let bootstrap = bootstrap.clone();
            env.block("start", move || start("keeping", orders(), &bootstrap))
        };
        let missing = begin().await.expect("no panic").expect_err("no topics");
        assert!(
            missing.contains("missing input topics: customers, orders; create them"),
            "{missing}"
        );

        topics(&client, &[("customers", 2), ("orders", 2)]).await;
        // Let the topic accept timestamps a year ahead.
        let odd = NewTopic::new(TopicName::new("odd")).with_partitions(3);
        let odd = odd.with_config("message.timestamp.after.max.ms", i64::MAX.to_string());
        let made = Admin::new(client.clone()).create_topics(&[odd], false).await;
        assert!(made.expect("an answer").values().all(Result::is_ok));
        write(&client, "customers", &[("1", b"ann"), ("2", b"bob"), ("3", b"cyd")]).await;
        let cents = |cents: i64| cents.to_be_bytes();
        write(&client, "orders", &[("1", &cents(5)), ("2", &cents(7)), ("4", &cents(1))]).await;
        let first = begin().await.expect("no panic").expect("it starts");
        assert_eq!(read_all(&client, "named", 2).await, ["ann: 5", "bob: 7"]);
        assert!(read_all(&client, "sums", 3).await.contains(&"13".to_owned()));
        env.block("stop", move || first.stop()).await.expect("no panic").expect("it stops");

        write(&client, "orders", &[("3", &cents(10)), ("1", b"no number"), ("1", &cents(20))])
            .await;
        let second = begin().await.expect("no panic").expect("it starts");
        let named = ["ann: 20", "ann: 5", "bob: 7", "cyd: 10"];
        assert_eq!(read_all(&client, "named", 4).await, named);
        assert!(read_all(&client, "sums", 5).await.contains(&"43".to_owned()));
        assert_eq!(read_all(&client, "keeping-dead-letters", 1).await, ["no number"]);
        let dead = || second.counts().dead;
        eventually("it is counted", || (dead() == 1).then_some(()).ok_or_else(dead));
        if broker == Broker::Kafka {
            // The rest is slow and does not depend on the broker.
            let stopped = env.block("stop", move || second.stop()).await;
            return stopped.expect("no panic").expect("it stops");
        }

        // Late and far-future records, and a different topology under a running application's ID.
        let at = bootstrap.clone();
        let other = env.block("start", move || {
            let visits = start("visits", minutes(), &at)?;
            Ok::<_, String>((visits, start("keeping", minutes(), &at)?))
        });
        let (visits, stranger) = other.await.expect("no panic").expect("they start");
        let (now, hour) = (now_ms(), 3_600_000);
        let times = [(now, "now"), (now - hour, "past"), (now + 9_000 * hour, "next year")];
        visit(&client, &times).await;
        visit(&client, &[(now, "now")]).await;
        assert_eq!(read_all(&client, "visits", 2).await, ["1", "2"]);
        assert_eq!(read_all(&client, "visits-dead-letters", 2).await, ["next year", "past"]);
        assert_eq!((visits.counts().late, visits.counts().dead), (1, 1));
        let told = env.block("wait", move || stranger.wait()).await.expect("no panic");
        let told = told.expect_err("it is refused").to_string();
        assert!(told.contains("a different topology uses this application ID"), "{told}");
        let stop = move || visits.stop().and_then(|()| second.stop());
        env.block("stop", stop).await.expect("no panic").expect("they stop");

        let refused = env.block("start", move || start("uneven", uneven(), &bootstrap)).await;
        let refused = refused.expect("no panic").expect_err("they differ");
        assert!(
            refused.contains("has 3 partitions") && refused.contains(".repartition"),
            "{refused}"
        );
    });
    assert!(done.is_some(), "it panicked");
}
