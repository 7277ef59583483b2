//! Timestamp extractors.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_streams::{TestDriver, Topology, Windows};
use std::time::Duration;

/// Each value is its own event time.
fn closed_windows() -> Topology {
    let topology = Topology::new();
    topology.extract_timestamps("times", |_: &String, time: &String| time.parse().ok());
    let windows = Windows::Tumbling { size: Duration::from_millis(10), grace: Duration::ZERO };
    let times = topology.stream::<String, String>("times").group_by_key().windowed(windows);
    let counts = times.on_close().count("counts").to_stream();
    counts.map(|key, count| ((), format!("{} {count:?}", key.window.start))).to("closed");
    topology
}

#[test]
fn windows_follow_the_extracted_time_and_a_failed_extraction_closes_none() {
    let node = StringNode::start(vec![topic("times", 1), topic("closed", 1)]);
    let start = keld_testkit::now_ms() / 10 * 10 - 60_000;
    let application = node.application("time", closed_windows()).expect("it starts");
    let times = [start + 1, -5, start + 2, start + 11];
    node.produce(times.map(|time| keyed("times", "key", time.to_string())));

    await_read(&application, 4);
    assert_eq!(node.read("closed", 1), [format!("{start} Some(2)")]);
    assert_eq!(node.read("time-dead-letters", 1), ["-5"]);
    application.stop().expect("it stops");
}

#[test]
fn a_record_without_an_event_time_keeps_its_timestamp() {
    let mut driver = TestDriver::new(closed_windows()).expect("a valid topology");
    for (value, timestamp) in [("1", 500), ("none", 2), ("-5", 500), ("11", 0)] {
        driver.topic("times").send("key".to_owned(), value.to_owned(), timestamp);
    }
    assert_eq!(driver.topic("closed").read(), [((), "0 Some(2)".to_owned(), 2)]);
    assert_eq!(driver.dead_letters(), ["the extracted timestamp -5 is negative"]);

    let misspelt = closed_windows();
    misspelt.extract_timestamps("tims", |_: &String, _: &String| None);
    let error = TestDriver::new(misspelt).expect_err("a refusal").to_string();
    assert!(error.contains("topic tims has a timestamp extractor"), "{error}");
}
