//! Test driver tests of features without a Kafka Streams counterpart: clocks, TTLs, dead letters
//! and diagrams.

use keld_streams::{Context, Every, ProcessError, Processor, Record, Stream, TestDriver, Topology};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn send(driver: &mut TestDriver, key: &str, value: &str, timestamp: i64) {
    driver.topic("in").send(key.to_owned(), value.to_owned(), timestamp);
}

fn values(driver: &mut TestDriver, topic: &str) -> Vec<String> {
    let records = driver.topic::<String, String>(topic).read();
    records.into_iter().map(|(_, value, _)| value).collect()
}

/// A test processor that stores the last value of each key and forwards all stored values every ten
/// seconds.
struct Collecting;

impl Processor for Collecting {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = String;
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        context.put(record.key, record.value)
    }

    fn every(&self) -> Option<Every> {
        Some(Every::WallClock(10 * SECOND))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        for (key, value) in context.all()? {
            context.forward(Record { key: &key, value: &value, timestamp: now })?;
        }
        Ok(())
    }
}

#[test]
fn wall_clock_punctuation_fires_once_for_missed_intervals() {
    let topology = Topology::new();
    topology.stream::<String, String>("in").process("last", Collecting).to("out");
    let mut driver = TestDriver::new(topology).expect("a good topology");
    send(&mut driver, "ann", "here", 60_000);
    for (seconds, called) in
        [(9, None), (1, Some(10_000)), (35, Some(45_000)), (4, None), (1, Some(50_000))]
    {
        driver.advance(seconds * SECOND);
        let expected = called.map(|now: i64| ("ann".to_owned(), "here".to_owned(), now));
        assert_eq!(driver.topic::<String, String>("out").read(), Vec::from_iter(expected));
    }
}

#[test]
fn a_failed_record_or_a_negative_timestamp_produces_a_dead_letter() {
    let topology = Topology::new();
    let seen: Arc<Mutex<Vec<String>>> = Arc::default();
    let notes = Arc::clone(&seen);
    topology
        .stream::<String, String>("in")
        .peek(move |_, text| notes.lock().expect("no panic").push(text.clone()))
        .try_map_values(|_, text| text.parse::<i64>())
        .to("out");
    let mut driver = TestDriver::new(topology).expect("a good topology");
    // A record without a timestamp has −1.
    for (text, timestamp) in [("1", 0), ("two", 1), ("3", -1), ("4", i64::MIN), ("5", 2)] {
        send(&mut driver, "ann", text, timestamp);
    }
    let out = driver.topic::<String, i64>("out").read();
    assert_eq!(out, [("ann".to_owned(), 1, 0), ("ann".to_owned(), 5, 2)]);
    assert_eq!(*seen.lock().expect("no panic"), ["1", "two", "5"]);
    let timeless = |time: i64| format!("the record timestamp {time} is negative");
    let reasons = ["invalid digit found in string".to_owned(), timeless(-1), timeless(i64::MIN)];
    assert_eq!(driver.dead_letters(), reasons);
    assert_eq!((driver.counts().read, driver.counts().dead), (5, 3));
}

fn picky(text: &str) -> String {
    assert!(text != "bad", "it is {text}");
    text.to_owned()
}

#[test]
fn a_panic_in_a_stateless_operator_produces_a_dead_letter() {
    let topology = Topology::new();
    let texts = topology.stream::<String, String>("in");
    let [branch] = texts.branch(|_, text| usize::from(picky(text).is_empty()));
    let steps: [Stream<'_, String, String>; 11] = [
        branch,
        texts.filter(|_, text| !picky(text).is_empty()),
        texts.map(|key, text| (key.clone(), picky(text))),
        texts.map_values(|_, text| picky(text)),
        texts.try_map_values(|_, text| Ok::<_, String>(picky(text))),
        texts.flat_map(|key, text| [(key.clone(), picky(text))]),
        texts.flat_map(|key, text| {
            [(key.clone(), text.clone())].into_iter().inspect(|it| drop(picky(&it.1)))
        }),
        texts.flat_map_values(|_, text| [picky(text)]),
        texts.flat_map_values(|_, text| [text.clone()].into_iter().map(|it| picky(&it))),
        texts.select_key(|_, text| picky(text)),
        texts.peek(|_, text| drop(picky(text))),
    ];
    steps.into_iter().for_each(|step| step.to("out"));
    texts.to("beside");
    let mut driver = TestDriver::new(topology).expect("a good topology");
    send(&mut driver, "ann", "bad", 1);
    send(&mut driver, "ann", "good", 2);
    assert_eq!(driver.dead_letters(), ["a function panicked: it is bad"; 11]);
    assert_eq!(values(&mut driver, "out"), ["good"; 11]);
    assert_eq!(values(&mut driver, "beside"), ["bad", "good"]);
}

#[test]
fn the_count_of_an_expired_key_restarts() {
    let topology = Topology::new();
    topology.stream::<String, String>("in").group_by_key().count("visitors").to("out");
    topology.forget_after("visitors", 10 * SECOND);
    let mut driver = TestDriver::new(topology).expect("a good topology");
    for (name, timestamp) in [("ann", 0), ("bob", 0), ("bob", 9_000), ("bob", 15_000)] {
        send(&mut driver, name, "", timestamp);
    }
    let kept = ["ann", "bob"].map(|name| driver.state::<String, u64>("visitors", &name.to_owned()));
    assert_eq!(kept, [None, Some(3)]);
    send(&mut driver, "ann", "", 16_000);
    let out = driver.topic::<String, u64>("out").read();
    assert_eq!(out.last(), Some(&("ann".to_owned(), 1, 16_000)));
}

#[test]
fn the_mermaid_diagram_shows_subtopologies_stores_and_repartition_topics() {
    let topology = Topology::new();
    topology.stream::<String, String>("in").group_by(|_, word| word.clone()).count("words");
    let picture = r#"flowchart TD
  subgraph part1 [part 1]
    n0["topic in"]
    n1["select_key"]
    n0 --> n1
    n2["to topic #lt;application#gt;-words-repartition"]
    n1 --> n2
  end
  subgraph part2 [part 2]
    n3["topic #lt;application#gt;-words-repartition"]
    n4["aggregate words"]
    n3 --> n4
    n4 --- s4_words[("words")]
  end
  n2 -.-> n3
"#;
    assert_eq!(topology.to_mermaid(), picture);
}
