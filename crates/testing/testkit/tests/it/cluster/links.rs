//! Tests mirror topics on a multi-broker cluster, killing partition leaders while records arrive.

use super::{ok, share};
use crate::links::{alone, link_at, shell, stored};
use crate::support::{numbered, produce, read, start, unique};
use keld_testkit::{Broker, Client, ClusterPlan, NodePlan, Roles, TestCluster, eventually};
use serde_json::json;

const PARTITIONS: i32 = 3;

/// Waits until the replicas of `topic` on the nodes `ids` are byte-identical to the topic on the
/// cluster link's source.
#[track_caller]
fn until_equal(cluster: &TestCluster, ids: &[i32], topic: &str, source: &str) {
    for partition in 0..PARTITIONS {
        eventually(&format!("all replicas of {topic}-{partition} have the source's bytes"), || {
            let there = stored(source, topic, partition, 0)?;
            for id in ids {
                let here = cluster.log_bytes(*id, topic, partition);
                let here = here.map_err(|error| format!("{error:#}"))?;
                if here != there {
                    return Err(format!("node {id}: {} of {} bytes", here.len(), there.len()));
                }
            }
            Ok(())
        });
    }
}

#[test]
fn mirroring_continues_when_mirror_leaders_are_killed() {
    let _share = share();
    let source = alone("d2VzdC13ZXN0LXdlc3QtMg");
    let mut cluster = ok(TestCluster::start(ClusterPlan::keld(3)));
    let topic = unique("mirrored");
    let mut driver = start(Client::FranzGo, &source.bootstrap());
    driver.call("create_topic", json!({ "topic": topic, "partitions": PARTITIONS }));
    let mut write = |round: usize| {
        for partition in 0..PARTITIONS {
            produce(&mut driver, &topic, partition, &numbered(50, &format!("round-{round}")));
        }
    };
    write(0);
    let addresses = [("FROM", source.bootstrap()), ("AT", cluster.bootstrap())];
    let run =
        |line: &str| shell(line, &addresses.each_ref().map(|(name, at)| (*name, at.as_str())));
    run(&format!("keld link create west --from $FROM --topics {topic} -b $AT"));
    until_equal(&cluster, &[1, 2, 3], &topic, &source.bootstrap());
    for (round, id) in (1..).zip(cluster.ids()) {
        cluster.kill(id);
        write(round);
        let left: Vec<i32> = cluster.ids().into_iter().filter(|other| *other != id).collect();
        until_equal(&cluster, &left, &topic, &source.bootstrap());
        cluster.restart(id);
        cluster.await_in_sync(&topic);
    }
    until_equal(&cluster, &[1, 2, 3], &topic, &source.bootstrap());
    run(&format!("keld link promote west {topic} -b $AT"));
    let mut here = start(Client::FranzGo, &cluster.bootstrap());
    let own = produce(&mut here, &topic, 1, &numbered(1, "own"));
    assert_eq!(own, [200], "behind four rounds of fifty");
}

/// Waits until the output of `keld link describe` for the cluster link `link` contains `words`.
/// `at` is the broker address to query.
#[track_caller]
fn until_told(link: &str, at: &str, words: &str) {
    eventually(&format!("the status reports: {words}"), || {
        let described = link_at(at, &format!("describe {link}"));
        if described.to_string().contains(words) { Ok(()) } else { Err(described) }
    });
}

/// Apache Kafka can run on cluster metadata that contains Keld's cluster links, and records that
/// clients write to a mirror topic under Kafka are not lost.
#[test]
fn a_cluster_with_mirror_topics_migrates_to_kafka_and_back() {
    let _share = share();
    let mut plan = ClusterPlan::keld_with_dedicated_controller(1);
    for name in
        ["default.replication.factor", "offsets.topic.replication.factor", "min.insync.replicas"]
    {
        plan = plan.with(name, "1");
    }
    let mut cluster = ok(TestCluster::start(plan));
    let source = alone("d2VzdC13ZXN0LXdlc3QtMw");
    let topics = ["early", "late", "forgotten"].map(unique);
    let [early, late, forgotten] = &topics;
    let mut there = start(Client::FranzGo, &source.bootstrap());
    for topic in &topics {
        there.call("create_topic", json!({ "topic": topic, "partitions": PARTITIONS }));
        produce(&mut there, topic, 0, &numbered(10, "old"));
    }
    let (from, at) = (source.bootstrap(), cluster.bootstrap());
    link_at(&at, &format!("create west --from {from} --topics {}", topics.join(",")));
    topics.iter().for_each(|topic| until_equal(&cluster, &[2], topic, &from));
    link_at(&at, &format!("failover west {early}"));

    // With a Kafka controller, mirrors continue and can be failed over.
    let hand_over = |cluster: &mut TestCluster, ids: &[i32], broker| {
        for id in ids {
            cluster.stop(*id);
            cluster.hand_over(*id, broker);
            cluster.restart(*id);
        }
        cluster.await_brokers(&[2]);
    };
    hand_over(&mut cluster, &[1], Broker::Kafka);
    produce(&mut there, late, 0, &numbered(5, "more"));
    until_equal(&cluster, &[2], late, &from);
    link_at(&at, &format!("failover west {late}"));

    // All nodes now run Kafka.
    hand_over(&mut cluster, &[2], Broker::Kafka);
    let mut kafka = start(Client::Java, &at);
    for (topic, count) in [(early, 10), (late, 15), (forgotten, 10)] {
        read(&mut kafka, topic, 0, json!({ "at": "earliest" }), count);
        assert_eq!(produce(&mut kafka, topic, 0, &numbered(2, "by-kafka")).len(), 2);
    }
    for topic in [late, forgotten] {
        let change = json!({ "topic": topic, "key": "retention.ms", "value": "987654321" });
        kafka.call("alter_config", change);
    }
    drop(kafka);

    // After the switch back to Keld, records that clients wrote meanwhile are not truncated.
    hand_over(&mut cluster, &[1, 2], Broker::Keld);
    until_told("west", &at, "clients wrote to it");
    link_at(&at, &format!("failover west {forgotten}"));
    let mut here = start(Client::FranzGo, &at);
    read(&mut here, forgotten, 0, json!({ "at": "earliest" }), 12);
    assert_eq!(produce(&mut here, forgotten, 0, &numbered(1, "by-keld")), [12]);

    // If the source loses records in an unclean election, the mirror follows it and reports that.
    cluster.add_node(&NodePlan::new(Broker::Keld, Roles::Broker));
    cluster.await_brokers(&[2, 3]);
    let lossy = unique("lossy");
    let line = format!(
        "keld topic create {lossy} -p 1 -r 2 -c unclean.leader.election.enable=true -b $AT"
    );
    shell(&line, &[("AT", &at)]);
    link_at(&from, &format!("create east --from {at} --topics {lossy}"));
    produce(&mut here, &lossy, 0, &numbered(5, "kept"));
    let leader = cluster.await_leader(&lossy, 0, None);
    let other = 5 - leader;
    cluster.kill(other);
    cluster.await_partitions("one is in sync", &lossy, |state| state.isr == [leader]);
    let mut here = start(Client::FranzGo, &cluster.node(leader).bootstrap());
    produce(&mut here, &lossy, 0, &numbered(5, "lost"));
    eventually("the mirror has all", || match stored(&from, &lossy, 0, 5)?.is_empty() {
        true => Err("not yet".to_owned()),
        false => Ok(()),
    });
    cluster.kill(leader);
    cluster.restart(other);
    until_told("east", &from, "were truncated");
}
