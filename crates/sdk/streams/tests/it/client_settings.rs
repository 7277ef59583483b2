//! The start position, compression and at-least-once output.

use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::RECORD_TIMEOUT;
use keld_client::ProducerRecord;
use keld_streams::{
    Application, Compression, GroupProtocol, Guarantee, SettingsBuilder, StartPosition, Topology,
};
use keld_testkit::{eventually_within, now_ms};
use std::sync::{Arc, Mutex, mpsc};

fn copy(to: &str, settings: SettingsBuilder) -> Application {
    let topology = Topology::new();
    topology.stream::<String, String>("in").repartition("moved").to(to);
    Application::start(topology, settings.build().expect("valid settings")).expect("it starts")
}

#[test]
fn the_start_position_applies_only_to_the_first_start() {
    let node = StringNode::start(vec![topic("in", 1), topic("latest", 1), topic("timed", 1)]);
    let now = now_ms();
    node.produce([("a", now - 2000), ("b", now - 1000)].map(|(value, time)| ProducerRecord {
        timestamp: Some(time),
        ..keyed("in", "key", value)
    }));
    let start = || {
        let latest = node.settings("latest").start_at(StartPosition::Latest);
        let timed = node.settings("timed").start_at(StartPosition::Timestamp(now - 1500));
        [copy("latest", latest), copy("timed", timed.protocol(GroupProtocol::Streams))]
    };

    for application in start() {
        application.stop().expect("it stops");
    }
    node.produce([keyed("in", "key", "c")]);
    let applications = start();
    assert_eq!(node.read("latest", 1), ["c"]);
    assert_eq!(node.read("timed", 2), ["b", "c"]);
    for application in applications {
        application.stop().expect("it stops");
    }
}

#[test]
fn compression_lets_a_record_pass_a_smaller_limit() {
    let small = topic("out", 1).with_config("max.message.bytes", "10000");
    let node = StringNode::start(vec![topic("in", 1), small]);
    let application = copy("out", node.settings("small").compression(Compression::Lz4));
    node.produce([keyed("in", "key", "x".repeat(100_000))]);

    assert_eq!(node.read("out", 1)[0].len(), 100_000);
    application.stop().expect("it stops");
}

#[test]
fn at_least_once_output_survives_an_abort_and_state_counts_once() {
    let node = StringNode::start(vec![topic("in", 1), topic("out", 1)]);
    let (failures, failure) = mpsc::channel();
    failures.send(()).expect("queued");
    let failure = Arc::new(Mutex::new(failure));

    // The batch ends at the commit, after the record is written, and aborts the first transaction.
    let topology = Topology::new();
    let input = topology.stream::<String, String>("in");
    input.to("out");
    input.group_by_key().count("counts");
    input.flat_map_batches::<(), ()>(100, move |_| {
        match failure.lock().expect("a lock").try_recv() {
            Ok(()) => Err(keld_streams::BatchError::Transient("unavailable".to_owned())),
            Err(_) => Ok(Vec::new()),
        }
    });
    let settings = node.settings("twice").guarantee(Guarantee::AtLeastOnce);
    let settings = settings.build().expect("valid settings");
    let application = Application::start(topology, settings).expect("it starts");
    node.produce([keyed("in", "key", "a")]);

    assert_eq!(node.read("out", 2), ["a", "a"]);
    await_read(&application, 1);
    let count = eventually_within("the count is readable", RECORD_TIMEOUT, || {
        application.get::<String, u64>("counts", &"key".to_owned())
    });
    assert_eq!(count, Some(1));
    application.stop().expect("it stops");
}
