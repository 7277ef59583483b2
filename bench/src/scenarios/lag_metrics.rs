//! Consumer lag metrics: the time of a Prometheus scrape on a node with many groups.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use keld_client::{
    Admin, Client, ClientConfig, GroupOffset, NewTopic, Producer, ProducerConfig, ProducerRecord,
    parse_addresses,
};
use keld_env::os::{OsRuntime, free_port};
use keld_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::http::{Connection, get};
use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(crate) const SCENARIO: Scenario =
    Scenario { id: "lag-metrics", title: "Consumer lag metrics", cases };

const METRICS: &[&str] = &["scrape_ms", "kafka_scrape_ms"];

/// The system under test: Keld without fsync. Durability does not affect a metrics scrape, and the
/// setup is faster this way.
const SUBJECT: Subject = Subject::KeldReplicated;

const TOPICS: u64 = 20;
const PARTITIONS: i32 = 3;

/// The number of times that each metrics endpoint is scraped. The slowest scrape is reported, and
/// the first is not excluded as a warm-up.
const SCRAPES: usize = 5;

const TIMEOUT: Duration = Duration::from_secs(60);

fn cases(plan: Plan) -> Vec<Case> {
    let pair = [Comparison { ours: SUBJECT, theirs: Subject::Kafka }];
    let groups = plan.amount(10_000);
    let case = case("10,000 groups", false, &pair, METRICS, move |testbed, _| run(testbed, groups));
    let case = case.limit("scrape_ms", 1000.0).limit("kafka_scrape_ms", 1000.0).rounds_at_most(2);
    vec![case.only(SUBJECT).takes(30).with_own_servers().memory(256 << 20)]
}

fn run(testbed: &mut Testbed, groups: u64) -> anyhow::Result<Metrics> {
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
    let options = [("keld.http.listeners", &*http.to_string())];
    let mut server = Server::start(SUBJECT.program(), testbed.tools(), &options)?;
    let runtime = OsRuntime::start(1, 1)?;
    let (env, addresses) = (runtime.env(), parse_addresses(&server.address().to_string())?);
    let filled = runtime.block_on(async move {
        fill(&Client::connect(env, ClientConfig::new(addresses)).await?, groups).await
    });
    filled.context("the setup panicked")??;
    let mut metrics = Metrics::new();
    for (name, path, series) in [
        ("scrape_ms", "/metrics", "keld_group_lag_seconds{"),
        ("kafka_scrape_ms", "/metrics/kafka", "kafka_consumergroup_lag_sum{"),
    ] {
        let mut slowest = Duration::ZERO;
        for _ in 0..SCRAPES {
            let (mut connection, began) = (Connection::open(http)?, now());
            connection.send(&get(path, ""))?;
            let response = connection.answer()?;
            slowest = slowest.max(began.elapsed());
            let text = String::from_utf8_lossy(response.body);
            let found =
                u64::try_from(text.lines().filter(|line| line.starts_with(series)).count())?;
            ensure!(found == groups, "{path} has the lag of {found} of {groups} groups");
        }
        metrics.insert(name.to_owned(), slowest.as_secs_f64() * 1e3);
    }
    server.kill()?;
    Ok(metrics)
}

/// Creates the topics and commits offsets for `groups` consumer groups, each on all partitions of
/// one topic. Each group's offset is in a different record batch, so that a lag scrape cannot serve
/// two groups with one log read.
async fn fill(client: &Client, groups: u64) -> anyhow::Result<()> {
    let admin = Admin::new(client.clone());
    let topic = |number: u64| TopicName::new(format!("topic-{:02}", number % TOPICS));
    let partitions = |number| {
        (0..PARTITIONS).map(move |it| TopicPartition::new(topic(number), PartitionIndex::new(it)))
    };
    let topics = (0..TOPICS).map(|number| NewTopic::new(topic(number)).with_partitions(PARTITIONS));
    for created in admin.create_topics(&topics.collect::<Vec<_>>(), false).await?.into_values() {
        created?;
    }
    let producer = Producer::new(client, ProducerConfig::default())?;
    for _ in 0..groups.div_ceil(TOPICS) {
        let mut deliveries = Vec::new();
        for TopicPartition { topic, partition } in (0..TOPICS).flat_map(partitions) {
            let record = ProducerRecord::new(topic, "x".repeat(100));
            let record = ProducerRecord { partition: Some(partition), ..record };
            deliveries.push(producer.send(record).await?);
        }
        for delivery in deliveries {
            delivery.await?;
        }
    }
    producer.close(TIMEOUT).await?;
    for number in 0..groups {
        let offset = GroupOffset {
            offset: Offset::new(i64::try_from(number / TOPICS)?),
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
        };
        let offsets: BTreeMap<_, _> = partitions(number).map(|it| (it, offset.clone())).collect();
        let group = GroupId::new(format!("group-{number:05}"));
        for committed in admin.alter_group_offsets(&group, &offsets).await?.into_values() {
            committed?;
        }
    }
    Ok(())
}
