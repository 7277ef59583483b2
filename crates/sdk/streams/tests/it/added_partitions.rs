//! Input topics that get more partitions.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_client::{ProducerRecord, partition_for_key};
use keld_streams::{Application, ApplicationError, GroupProtocol, Topology};
use keld_types::PartitionIndex;
use std::time::Duration;

const KEYS: usize = 12;

fn one_per_key(topic: &str) -> impl Iterator<Item = ProducerRecord> {
    (0..KEYS).map(move |key| keyed(topic, &format!("key-{key}"), "visit"))
}

/// Writes each key's count so far to `<input>-counts`.
fn counts(input: &str, repartitions: bool) -> Topology {
    let topology = Topology::new();
    let mut visits = topology.stream::<String, String>(input);
    if repartitions {
        visits = visits.repartition("visits");
    }
    let counts = visits.group_by_key().count("counts").to_stream();
    counts.map_values(|_, count| count.unwrap_or(0).to_string()).to(&format!("{input}-counts"));
    topology
}

/// The output of [`counts`] after two records of each key.
fn counted_twice() -> Vec<&'static str> {
    [["1"; KEYS], ["2"; KEYS]].concat()
}

#[test]
fn state_behind_a_repartition_topic_continues_after_a_restart() {
    let node = StringNode::start(vec![topic("classic", 2), topic("streams", 2)]);
    for (name, protocol) in
        [("classic", GroupProtocol::Classic), ("streams", GroupProtocol::Streams)]
    {
        let start = || {
            let settings = node.settings(name).protocol(protocol).build().expect("valid settings");
            Application::start(counts(name, true), settings).expect("it starts")
        };
        let application = start();
        node.produce(one_per_key(name));
        await_read(&application, 2 * KEYS as u64);

        node.grow(name, 4);
        node.produce(one_per_key(name));
        let error = node.failure(application);
        assert!(
            matches!(error, ApplicationError::PartitionsAdded { before: 2, now: 4, .. }),
            "{error}"
        );

        let application = start();
        assert_eq!(node.read(&format!("{name}-counts"), 2 * KEYS), counted_twice());
        assert_eq!(application.get("counts", &"key-7".to_owned()).expect("a count"), Some(2_u64));
        application.stop().expect("it stops");
    }
}

#[test]
fn a_static_member_reads_added_partitions_after_a_prompt_restart() {
    let node = StringNode::start(vec![topic("visits", 2)]);
    let start = || {
        // The old member's session outlasts the test.
        let settings = node.settings("static").instance_id("one");
        let settings = settings.session_timeout(Duration::from_secs(600));
        let settings = settings.build().expect("valid settings");
        Application::start(counts("visits", true), settings).expect("it starts")
    };
    let application = start();
    node.produce(one_per_key("visits"));
    await_read(&application, 2 * KEYS as u64);
    application.stop().expect("it stops");

    node.grow("visits", 4);
    node.produce(one_per_key("visits"));
    let application = start();
    assert_eq!(node.read("visits-counts", 2 * KEYS), counted_twice());
    application.stop().expect("it stops");
}

#[test]
fn state_on_the_input_itself_continues_only_behind_a_new_repartition_topic() {
    let node = StringNode::start(vec![topic("visits", 2), topic("other", 2), topic("names", 2)]);
    let application = node.application("direct", counts("visits", false)).expect("it starts");
    node.produce(one_per_key("visits"));
    await_read(&application, KEYS as u64);

    // From 2 to 3 partitions, keys also move between the old ones. None of them may be counted.
    node.grow("visits", 3);
    node.produce(one_per_key("visits"));
    assert!(matches!(node.failure(application), ApplicationError::PartitionsAdded { .. }));
    let refused = node.application("direct", counts("visits", false)).expect_err("a refusal");
    assert!(refused.to_string().contains("add `.repartition(..)`"), "{refused}");

    let wider = Topology::new();
    let visits = wider.stream::<String, String>("visits").repartition_into("visits", 3);
    visits.group_by_key().count("counts");
    let refused = node.application("direct", wider).expect_err("a refusal");
    assert!(refused.to_string().contains("To keep the state, ask for 2"), "{refused}");

    let application = node.application("direct", counts("visits", true)).expect("it starts");
    assert_eq!(node.read("visits-counts", 2 * KEYS), counted_twice());
    application.stop().expect("it stops");

    // Another partitioner has put the state of each key into the other task.
    node.produce(one_per_key("other").map(|record| {
        let usual =
            partition_for_key(record.key.as_deref().expect("a key"), 2).expect("a partition");
        ProducerRecord { partition: Some(PartitionIndex::new(1 - usual.get())), ..record }
    }));
    node.application("other", counts("other", false)).expect("it starts").stop().expect("it stops");
    node.grow("other", 4);
    let refused = node.application("other", counts("other", true)).expect_err("a refusal");
    assert!(refused.to_string().contains("default hash"), "{refused}");

    // A table's rows stay in their old partitions.
    let table = || {
        let topology = Topology::new();
        topology.table::<String, String>("names").to("copies");
        topology
    };
    node.application("table", table()).expect("it starts").stop().expect("it stops");
    node.grow("names", 4);
    let refused = node.application("table", table()).expect_err("a refusal");
    assert!(refused.to_string().contains("divided between 2 partitions"), "{refused}");
}

#[test]
fn an_added_partition_waits_for_the_unread_records_of_the_older_ones() {
    // More than a worker takes from one poll.
    const BACKLOG: usize = 20_000;
    let node = StringNode::start(vec![topic("changes", 1), topic("copies", 1)]);
    let start = || {
        let topology = Topology::new();
        topology.stream::<String, String>("changes").to("copies");
        node.application("copy", topology).expect("it starts")
    };
    let application = start();
    node.produce([keyed("changes", "ann", "old")]);
    await_read(&application, 1);
    application.stop().expect("it stops");

    node.produce((0..BACKLOG).map(|_| keyed("changes", "ann", "old".repeat(20))));
    node.grow("changes", 2);
    let partition = Some(PartitionIndex::new(1));
    node.produce([ProducerRecord { partition, ..keyed("changes", "ann", "new") }]);
    let application = start();
    let copies = node.records("copies", BACKLOG + 2);
    let position = copies.iter().position(|it| it.value.as_deref() == Some(b"new"));
    assert_eq!(position, Some(BACKLOG + 1));
    application.stop().expect("it stops");
}
