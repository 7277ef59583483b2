//! Processors with event timers and stores of events.

use super::NEVER_IDLE;
use keld_streams::{Context, EventStore, ProcessError, Processor, Record, TestDriver, Topology};
use std::time::Duration;

const DELAY_MS: i64 = 10;
const DELAY: Duration = Duration::from_millis(DELAY_MS.unsigned_abs());

/// Reports the stored values of a key when the timer of one of its records fires.
struct Report(EventStore<String, String>);

impl Processor for Report {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = ();
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        if value == "optional" && timestamp + DELAY_MS < context.watermark() {
            context.drop_late();
            return Ok(());
        }
        context.set_event_timer(key, timestamp)?;
        self.0.add(context, key, value).map(drop)
    }

    fn event_timer_delay(&self) -> Option<Duration> {
        Some(DELAY)
    }

    fn on_event_timer(
        &self,
        key: &String,
        timestamp: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let events = self.0.between(context, key, 0, timestamp)?;
        let value: String = events.into_iter().map(|event| event.value).collect();
        context.forward(Record { key, value: &value, timestamp })
    }
}

fn reports(topology: &Topology) {
    let (left, right) = (topology.stream::<String, String>("left"), topology.stream("right"));
    let both = left.repartition_with(&right, "both");
    both.process_with_stores("report", |stores| Report(stores.events("recent", DELAY))).to("out");
}

fn driver() -> TestDriver {
    let topology = Topology::new();
    reports(&topology);
    topology.use_watermarks(NEVER_IDLE);
    TestDriver::new(topology).expect("a valid topology")
}

fn send(driver: &mut TestDriver, topic: &str, value: &str, timestamp: i64) {
    driver.topic(topic).send("key".to_owned(), value.to_owned(), timestamp);
}

/// Moves the watermark to `timestamp` with records of another key, and returns the new reports.
fn advance(driver: &mut TestDriver, timestamp: i64) -> Vec<(String, i64)> {
    for topic in ["left", "right"] {
        driver.topic(topic).send("other".to_owned(), String::new(), timestamp);
    }
    let all = driver.topic::<String, String>("out").read().into_iter();
    all.filter(|(key, ..)| key == "key").map(|(_, value, timestamp)| (value, timestamp)).collect()
}

#[test]
fn a_timer_fires_once_when_both_inputs_have_passed_it() {
    let mut driver = driver();
    send(&mut driver, "left", "a", 100);
    send(&mut driver, "right", "b", 100);
    assert_eq!(advance(&mut driver, 100 + DELAY_MS), []);

    driver.restart();
    assert_eq!(advance(&mut driver, 101 + DELAY_MS), [("ab".to_owned(), 100)]);
    driver.restart();
    assert_eq!(advance(&mut driver, 200), []);
}

#[test]
fn events_expire_by_the_watermark_and_not_by_the_newest_record() {
    let mut driver = driver();
    send(&mut driver, "left", "a", 100);
    send(&mut driver, "left", "c", 1000);
    send(&mut driver, "right", "b", 105);
    assert_eq!(advance(&mut driver, 200), [("a".to_owned(), 100), ("ab".to_owned(), 105)]);
    assert_eq!(advance(&mut driver, 2000), [("c".to_owned(), 1000)]);
}

#[test]
fn a_timer_that_could_never_fire_is_an_error() {
    let mut driver = driver();
    advance(&mut driver, 200);
    send(&mut driver, "left", "optional", 199 - DELAY_MS);
    assert_eq!(driver.counts().late, 1);
    assert_eq!(driver.dead_letters(), ["the record arrived after its window closed"]);

    send(&mut driver, "left", "a", 199 - DELAY_MS);
    assert_eq!(driver.dead_letters(), ["the time 189 of a timer has passed"]);
    send(&mut driver, "left", "b", 200 - DELAY_MS);
    assert_eq!(advance(&mut driver, 201), [("b".to_owned(), 190)]);
}

#[test]
fn timers_and_events_need_watermarks() {
    let topology = Topology::new();
    reports(&topology);
    let error = TestDriver::new(topology).expect_err("no watermarks").to_string();
    for store in ["recent", "report-timers"] {
        assert!(error.contains(&format!("`{store}` needs `use_watermarks`")), "{error}");
    }
}
