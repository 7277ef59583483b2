//! Timestamp extractors.

use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::RECORD_TIMEOUT;
use keld_client::ProducerRecord;
use keld_streams::{BadData, Data, Header, TestDriver, Topology, Windows};
use keld_testkit::eventually_within;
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

/// A time that is in a record's schema header, and in the bytes only after serialization.
#[derive(Clone, PartialEq, Debug)]
struct HeaderTime(i64);

impl Data for HeaderTime {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        self.0.write(bytes)
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        i64::read(bytes).map(Self)
    }

    fn read_with_schema_header(_: &[u8], header: &[u8]) -> Result<Self, BadData> {
        Self::read(header)
    }
}

#[test]
fn tables_with_schema_headers_and_an_extractor_are_restored() {
    let node = StringNode::start(vec![topic("rows", 1), topic("global", 1)]);
    let headers = vec![Header::new("__value_schema_id", 7_i64.to_be_bytes().to_vec())];
    let row = |topic| ProducerRecord { headers: headers.clone(), ..keyed(topic, "key", "") };
    node.produce(["rows", "global"].map(row));

    for unread in [1, 0] {
        let topology = Topology::new();
        topology.table::<String, HeaderTime>("rows");
        topology.global_table::<String, HeaderTime>("global");
        topology.extract_timestamps("rows", |_: &String, row: &HeaderTime| Some(row.0));
        let application = node.application("headers", topology).expect("it starts");
        await_read(&application, unread);

        for table in ["rows", "global"] {
            let found = eventually_within("the table is readable", RECORD_TIMEOUT, || {
                application.get(table, &"key".to_owned())
            });
            assert_eq!(found, Some(HeaderTime(7)), "{table}");
        }
        application.stop().expect("it stops");
    }
}
