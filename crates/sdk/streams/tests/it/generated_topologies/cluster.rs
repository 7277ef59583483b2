//! Generated topologies on three nodes, while the application and a broker are killed.
//!
//! The results must be those of the test driver. Each step waits for the one before it, because the
//! order of records in different partitions is otherwise undefined.

use super::plan::{Input, OUTPUTS, Plan, Stage};
use super::{Output, run, seeds};
use crate::crash_recovery::{Instance, start_cluster};
use crate::kafka_streams_parity::Random;
use crate::support::{RECORD_TIMEOUT, connect, reader, topics};
use keld_client::{Admin, Client, OffsetSpec, Producer, ProducerConfig, ProducerRecord, SharedLog};
use keld_env::os::OsRuntime;
use keld_streams::Topology;
use keld_testkit::{eventually_within, now_ms};
use keld_types::{GroupId, IsolationLevel, Offset, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const APPLICATION: &str = "generated";
const PARTITIONS: i32 = 3;
const STEPS: i64 = 16;

/// Only the last untimed stage may fan out. Its results could overtake each other in later ones.
fn plans() -> Vec<Plan> {
    let plan = |index: u64| Plan {
        prefix: format!("plan-{index}-"),
        ..Plan::draw(&mut Random(seeds().start + index), |_| false)
    };
    (0..4).map(plan).collect()
}

pub(crate) fn topology() -> Topology {
    let topology = Topology::new();
    plans().iter().for_each(|plan| plan.add_to(&topology));
    topology
}

async fn produce(client: Client, records: Vec<Input>) {
    let producer = Producer::new(&client, ProducerConfig::default()).expect("valid settings");
    for (topic, key, value, timestamp) in records {
        let record = ProducerRecord::new(TopicName::new(topic), value.to_be_bytes().to_vec());
        let record = ProducerRecord { timestamp: Some(timestamp), ..record.with_key(key) };
        producer.send(record).await.expect("buffered").await.expect("written");
    }
}

/// The end offsets of the topics that `select` accepts. Fails while a transaction is open in one.
async fn ends(
    client: &Client,
    select: impl Fn(&str) -> bool,
) -> Result<BTreeMap<TopicPartition, Offset>, String> {
    let metadata = client.refresh_all().await.map_err(|error| error.to_string())?;
    let mut wanted = BTreeMap::new();
    for topic in metadata.topics.values() {
        if select(topic.name.as_str()) {
            for partition in &topic.partitions {
                wanted.insert(
                    TopicPartition::new(topic.name.clone(), partition.index),
                    OffsetSpec::Latest,
                );
            }
        }
    }

    let admin = Admin::new(client.clone());
    let mut ends = BTreeMap::new();
    for isolation in [IsolationLevel::ReadCommitted, IsolationLevel::ReadUncommitted] {
        let listed = admin.list_offsets(&wanted, isolation).await;
        for (partition, listed) in listed.map_err(|error| error.to_string())? {
            let end = listed.map_err(|error| format!("{partition}: {error}"))?.offset;
            if ends.insert(partition.clone(), end).is_some_and(|stable| stable != end) {
                return Err(format!("{partition} has an open transaction"));
            }
        }
    }
    Ok(ends)
}

/// Checks that the application has committed all its inputs and repartition topics, apart from the
/// watermarks, which keep coming and have no key.
async fn check_idle(client: Client, inputs: Vec<String>) -> Result<(), String> {
    let admin = Admin::new(client.clone());
    let committed = admin.list_group_offsets(&GroupId::new(APPLICATION), None).await;
    let committed = committed.map_err(|error| error.to_string())?;

    let metadata = client.refresh_all().await.map_err(|error| error.to_string())?;
    for topic in metadata.topics.values() {
        let name = topic.name.as_str();
        if !name.ends_with("-repartition") && !inputs.iter().any(|it| it == name) {
            continue;
        }
        for partition in &topic.partitions {
            let partition = TopicPartition::new(topic.name.clone(), partition.index);
            let offset = committed.get(&partition).and_then(|it| it.as_ref().ok());
            let mut next = offset.map_or(Offset::ZERO, |it| it.offset);
            let log = SharedLog::sharing(&client, partition.clone(), 1 << 20);
            loop {
                let read = log.read(next, Duration::ZERO).await.map_err(|it| it.to_string())?;
                if let Some(record) = read.records.iter().find(|record| record.key.is_some()) {
                    return Err(format!(
                        "offset {} of {partition} is not committed",
                        record.offset
                    ));
                }
                if read.next >= read.high_watermark {
                    break;
                }
                next = read.next;
            }
        }
    }
    Ok(())
}

/// Reads all of `topic`, once its last transaction has ended.
async fn read(client: Client, topic: String) -> Result<Output, String> {
    let name = topic.clone();
    let ends = ends(&client, move |it: &str| it == name).await?;
    let mut consumer = reader(&client, &topic);
    let deadline = client.env().clock.monotonic() + RECORD_TIMEOUT;
    let mut output = Output::new();
    loop {
        let positions = consumer.next_offsets();
        if ends.iter().all(|(it, end)| positions.get(it).is_some_and(|at| at.offset >= *end)) {
            return Ok(output);
        }
        assert!(client.env().clock.monotonic() < deadline, "{topic}: {positions:?}");
        for record in consumer.poll(Duration::from_millis(50)).await.expect("readable") {
            let key = String::from_utf8(record.key.expect("a key").to_vec()).expect("text");
            let value = record.value.expect("a value")[..].try_into().map(i64::from_be_bytes);
            output.push((key, value.expect("eight bytes"), record.timestamp));
        }
    }
}

#[test]
fn results_equal_the_drivers_although_the_application_and_a_broker_are_killed() {
    let plans = plans();
    println!("KELD_TEST_SEED={} {plans:?}", seeds().start);
    let mut random = Random(seeds().start);
    let start_ms = now_ms() / 1000 * 1000;
    let records: Vec<Vec<Input>> =
        plans.iter().map(|plan| plan.records(&mut random, STEPS, (start_ms, 0))).collect();
    let inputs: Vec<String> = plans.iter().flat_map(Plan::inputs).collect();

    let mut cluster = start_cluster();
    let bootstrap = cluster.bootstrap();
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let client = runtime.block_on(connect(runtime.env(), bootstrap.clone())).expect("no panic");
    let (admin, names) = (client.clone(), inputs.clone());
    let create = async move {
        let wanted: Vec<(&str, i32)> = names.iter().map(|it| (it.as_str(), PARTITIONS)).collect();
        topics(&admin, &wanted).await;
    };
    runtime.block_on(create).expect("no panic");
    inputs.iter().for_each(|topic| drop(cluster.await_in_sync(topic)));

    let directory = tempfile::tempdir().expect("a directory");
    let start = || Instance::start(&bootstrap, APPLICATION, directory.path());
    let mut instance = start();
    for step in 0..records[0].len() {
        let batch = records.iter().map(|records| records[step].clone()).collect();
        runtime.block_on(produce(client.clone(), batch)).expect("no panic");

        // These records are in flight now.
        if step % 7 == 6 {
            drop(instance);
            instance = start();
        } else if step == 10 {
            let leader = cluster.await_leader(&inputs[0], 0, None);
            cluster.kill(leader);
            cluster.await_leader(&inputs[0], 0, Some(leader));
            cluster.restart(leader);
        }
        eventually_within(&format!("step {step} is committed"), RECORD_TIMEOUT, || {
            runtime.block_on(check_idle(client.clone(), inputs.clone())).expect("no panic")
        });
    }

    let mut compared = 0;
    for (plan, records) in plans.iter().zip(&records) {
        for (topic, mut expected) in OUTPUTS.into_iter().zip(run(plan, records, PARTITIONS, None)) {
            // The last windows close once the quiet partitions are idle.
            let mut found = eventually_within("the output is complete", RECORD_TIMEOUT, || {
                let found = runtime.block_on(read(client.clone(), plan.name(topic)));
                let found = found.expect("no panic")?;
                let shortfall = format!("{topic} of {plan:?} has only {found:?}");
                (found.len() >= expected.len()).then_some(found).ok_or(shortfall)
            });
            // Only the records of one key have a defined order. An unmatched record waits for the
            // watermark, so later matches can overtake it.
            let is_unordered = topic == "timed" && plan.last() == Stage::OuterJoin;
            for output in [&mut found, &mut expected] {
                output.sort_by_key(|it| (it.0.clone(), is_unordered.then_some((it.1, it.2))));
            }
            assert_eq!(found, expected, "{topic} of {plan:?}");
            compared += found.len();
        }
    }
    assert!(compared > 0, "no topology has output");
    drop(instance);
}
