//! The events of an application.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_client::{ProducerRecord, partition_for_key};
use keld_streams::{Application, Event, Topology};
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use std::sync::mpsc;

#[test]
fn a_listener_sees_the_restore_and_a_table_with_another_partitioner() {
    let node = StringNode::start(vec![topic("names", 2)]);
    let events_of_one_record = |record: ProducerRecord| -> Vec<Event> {
        let topology = Topology::new();
        topology.table::<String, String>("names");
        let (sender, events) = mpsc::channel();
        let settings = node.settings("names").on_event(move |event| {
            sender.send(event.clone()).ok();
        });
        let settings = settings.build().expect("valid settings");
        let application = Application::start(topology, settings).expect("it starts");
        node.produce([record]);
        await_read(&application, 1);
        application.stop().expect("it stops");
        events.try_iter().collect()
    };
    let usual = partition_for_key(b"ann", 2).expect("a partition").get();

    let events = events_of_one_record(keyed("names", "ann", "Ann"));
    assert!(events.contains(&Event::TasksAssigned { thread: 0, tasks: vec![(1, 0), (1, 1)] }));
    assert!(events.contains(&Event::Running { task: (1, usual) }), "{events:?}");
    assert!(!events.iter().any(|it| matches!(it, Event::UnexpectedPartitioner { .. })));

    let other = PartitionIndex::new(1 - usual);
    let events = events_of_one_record(ProducerRecord {
        partition: Some(other),
        ..keyed("names", "ann", "Ann")
    });
    assert!(events.contains(&Event::Restoring { task: (1, usual), remaining: 1 }), "{events:?}");
    let partition = TopicPartition::new(TopicName::new("names"), other);
    assert!(events.contains(&Event::UnexpectedPartitioner { partition }), "{events:?}");
}
