//! Tests a share group while the leadership of its partitions and of its share coordinator state
//! moves to other brokers.

use super::{create, ok, share};
use crate::support::unique;
use keld_testkit::{ClusterPlan, Driver, TestCluster, eventually, start_share_driver};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const PARTITIONS: i32 = 3;
/// The number of records that one call of `produce` writes in the share group test.
const ROUND: usize = 300;

/// Produces the records of test round `round`, a third of them to each partition.
fn produce(driver: &mut Driver, topic: &str, round: usize) {
    for partition in 0..PARTITIONS {
        let numbers = (round * ROUND..(round + 1) * ROUND)
            .filter(|number| number % 3 == usize::try_from(partition).unwrap_or_default());
        let records: Vec<Value> =
            numbers.map(|number| json!({ "value": number.to_string() })).collect();
        driver
            .call("produce", json!({ "topic": topic, "partition": partition, "records": records }));
    }
}

/// Waits until the share group's members have together processed all records from `rounds` calls of
/// `produce`.
fn await_handled(driver: &mut Driver, rounds: usize) {
    eventually(&format!("{rounds} rounds are handled"), || {
        let worked = driver.call("worked", json!({}));
        let members = worked.as_object().into_iter().flat_map(|members| members.values());
        let values = members.flat_map(|values| values.as_array().into_iter().flatten());
        let seen: BTreeSet<&str> = values.filter_map(Value::as_str).collect();
        if seen.len() == rounds * ROUND {
            Ok(())
        } else {
            Err(format!("{}; {}", seen.len(), driver.stderr_tail()))
        }
    });
}

#[test]
fn a_share_group_keeps_consuming_while_each_broker_is_killed_in_turn() {
    let _share = share();
    let plan = ClusterPlan::keld(3)
        .with("share.coordinator.state.topic.num.partitions", "3")
        .with("share.coordinator.state.topic.replication.factor", "3")
        .with("share.coordinator.state.topic.min.isr", "2")
        .with("group.share.record.lock.duration.ms", "15000");
    let mut cluster = ok(TestCluster::start(plan));
    let (topic, group) = (unique("queue"), unique("workers"));
    create(&cluster, &topic, &[vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]], &[]);
    let mut driver = ok(start_share_driver(&cluster.bootstrap()));
    let configs = json!({ "share.auto.offset.reset": "earliest" });
    driver.call("configure", json!({ "group": group, "configs": configs }));
    for member in 0..3 {
        let work = json!({ "consumer": format!("w{member}"), "group": group, "topics": [topic] });
        driver.call("work", work);
    }
    produce(&mut driver, &topic, 0);
    await_handled(&mut driver, 1);
    for (round, id) in (1..).zip(cluster.ids()) {
        cluster.kill(id);
        produce(&mut driver, &topic, round);
        await_handled(&mut driver, round + 1);
        cluster.restart(id);
        cluster.await_in_sync(&topic);
    }
    driver.call("rest", json!({}));

    // Accepted records are not redelivered after the leaders and coordinators change.
    produce(&mut driver, &topic, 4);
    driver.call("join", json!({ "consumer": "last", "group": group, "topics": [topic] }));
    let poll = json!({ "consumer": "last", "count": ROUND, "timeout_ms": 60_000 });
    let found = driver.call("poll", poll);
    let values =
        found.as_array().into_iter().flatten().filter_map(|record| record["value"].as_str());
    let mut numbers: Vec<usize> = values.filter_map(|value| value.parse().ok()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (4 * ROUND..5 * ROUND).collect::<Vec<_>>());
    driver.call("close", json!({ "consumer": "last" }));
}
