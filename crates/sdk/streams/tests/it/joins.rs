//! Joins whose inputs are interleaved by a repartition topic, or have different partitioners.

use crate::fixture::{StringNode, keyed, topic};
use keld_client::{ProducerRecord, partition_for_key};
use keld_streams::Topology;
use keld_testkit::now_ms;
use keld_types::PartitionIndex;

#[test]
fn a_newer_row_in_a_repartition_topic_hides_no_older_one() {
    let node = StringNode::start(Vec::new());
    let start = now_ms() - 30_000;
    // The second table does not fit a task's queue.
    for (name, newer_rows) in [("few", 1), ("many", 12_000)] {
        let [rows, events, joined] = ["rows", "events", "joined"].map(|it| format!("{name}-{it}"));
        node.create(vec![topic(&rows, 2), topic(&events, 1)]);
        let record = |topic: &str, partition, key: &str, time: i64| ProducerRecord {
            partition: Some(PartitionIndex::new(partition)),
            timestamp: Some(start + time),
            ..keyed(topic, key, format!("{key}@{time}"))
        };
        // Whichever task writes first, its newer rows precede the other's older one.
        for (partition, key) in [(0, "ann"), (1, "bob")] {
            node.produce([record(&rows, partition, key, 10)]);
            node.produce((0..newer_rows).map(|_| record(&rows, partition, "other", 100)));
        }
        node.produce(["ann", "bob"].map(|key| record(&events, 0, key, 50)));

        let topology = Topology::new();
        let table = topology.stream::<String, Option<String>>(&rows).repartition_into("rows", 1);
        let table = table.to_table("rows");
        let events = topology.stream::<String, String>(&events);
        events.left_join_table("join", &table, |_, _, row| format!("{row:?}")).to(&joined);
        let application = node.application(name, topology).expect("it starts");
        assert_eq!(node.read(&joined, 2), [r#"Some("ann@10")"#, r#"Some("bob@10")"#], "{name}");
        application.stop().expect("it stops");
    }
}

#[test]
fn a_join_stops_unless_its_topics_have_the_same_partitioner() {
    let node = StringNode::start(["rows", "alike", "usual"].map(|name| topic(name, 2)).into());
    let unusual = |topic: &str| {
        let usual = partition_for_key(b"ann", 2).expect("a partition").get();
        let partition = Some(PartitionIndex::new(1 - usual));
        ProducerRecord { partition, ..keyed(topic, "ann", topic) }
    };
    node.produce([ProducerRecord { timestamp: Some(now_ms() - 1000), ..unusual("rows") }]);
    node.produce([unusual("alike"), keyed("usual", "ann", "usual")]);
    let join = |id: &str, events: &str, repartitions: bool| {
        let topology = Topology::new();
        let rows = topology.table::<String, String>("rows");
        let mut events = topology.stream::<String, String>(events);
        if repartitions {
            events = events.repartition("events");
        }
        events.left_join_table("join", &rows, |_, _, row| format!("{row:?}")).to("joined");
        node.application(id, topology).expect("it starts")
    };

    for (id, events, repartitions) in [("direct", "usual", false), ("indirect", "alike", true)] {
        let error = node.failure(join(id, events, repartitions)).to_string();
        assert!(error.contains("different partitioners: read rows as a stream"), "{error}");
    }
    let application = join("same", "alike", false);
    assert_eq!(node.read("joined", 1), [r#"Some("rows")"#]);
    application.stop().expect("it stops");
}
