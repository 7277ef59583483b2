//! Processors with headers, offsets, several stores and several timers.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_client::ProducerRecord;
use keld_streams::{
    Context, Every, Header, KeyValueStore, ProcessError, Processor, Record, TestDriver, Topology,
    WindowStore,
};
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;

/// Reports each visit with its offset, its key's total and its key's visits in the last hour.
struct Visits {
    totals: KeyValueStore<String, u64>,
    recent: WindowStore<String, String>,
}

impl Processor for Visits {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = ();
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let total = self.totals.get(context, record.key)?.unwrap_or(0) + 1;
        self.totals.put(context, record.key, &total)?;
        self.recent.put(context, record.key, record.timestamp, record.value)?;

        let recent = self.recent.fetch(context, record.key, 0, i64::MAX)?;
        let recent: String = recent.into_iter().map(|(_, page)| page).collect();
        let offset = context.input().map_or(-1, |input| input.offset);
        let headers = [context.headers(), &[Header::new("seen", "yes")]].concat();
        let value = format!("{offset} {total} {recent}");
        context.forward_with_headers(Record { value: &value, ..record }, headers)
    }

    fn timers(&self) -> Vec<Every> {
        [24, 48].map(|hours| Every::WallClock(Duration::from_hours(hours))).to_vec()
    }

    fn on_timer(
        &self,
        timer: usize,
        now: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        for (key, total) in self.totals.with_prefix(context, &[])? {
            let value = format!("timer {timer}: {total}");
            context.forward(Record { key: &key, value: &value, timestamp: now })?;
            if timer == 1 {
                self.totals.remove(context, &key)?;
            }
        }
        Ok(())
    }
}

fn visits() -> Topology {
    let topology = Topology::new();
    let visits = topology.stream::<String, String>("visits");
    let reports = visits.process_with_stores("visits", |stores| Visits {
        totals: stores.key_value("totals"),
        recent: stores.windows("recent", Duration::from_hours(1)),
    });
    reports.to("reports");
    topology
}

#[test]
fn a_processor_sees_offsets_and_headers_and_keeps_its_stores_across_a_restart() {
    let node = StringNode::start(vec![topic("visits", 1), topic("reports", 1)]);
    let start = keld_testkit::now_ms() - 3 * HOUR_MS;
    let visit = |(page, after): (&str, i64)| ProducerRecord {
        timestamp: Some(start + after),
        headers: vec![Header::new("trace", "7")],
        ..keyed("visits", "ann", page)
    };
    for pages in [[("a", 0), ("b", HOUR_MS / 2)], [("c", HOUR_MS), ("late", 0)]] {
        let application = node.application("visits", visits()).expect("it starts");
        node.produce(pages.map(visit));
        await_read(&application, 2);
        application.stop().expect("it stops");
    }

    assert_eq!(node.read("reports", 4), ["0 1 a", "1 2 ab", "2 3 bc", "3 4 bc"]);
    let headers = [Header::new("trace", "7"), Header::new("seen", "yes")];
    assert_eq!(node.records("reports", 1)[0].headers, headers);
}

#[test]
fn each_timer_has_its_own_schedule() {
    let mut driver = TestDriver::new(visits()).expect("a valid topology");
    driver.topic("visits").send("ann".to_owned(), "a".to_owned(), 0);
    for _ in 0..3 {
        driver.advance(Duration::from_hours(24));
    }

    let reports: Vec<(String, String, i64)> = driver.topic("reports").read();
    let reports: Vec<String> = reports.into_iter().map(|(_, report, _)| report).collect();
    assert_eq!(reports, ["0 1 a", "timer 0: 1", "timer 0: 1", "timer 1: 1"]);
}

/// Reports each step of stream time.
struct Ticks;

impl Processor for Ticks {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = ();
    type OutKey = ();
    type OutValue = String;

    fn process(
        &self,
        _: Record<'_, String, String>,
        _: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        Ok(())
    }

    fn every(&self) -> Option<Every> {
        Some(Every::StreamTime(Duration::from_millis(1)))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        context.forward(Record { key: &(), value: &"tick".to_owned(), timestamp: now })
    }
}

#[test]
fn a_timer_runs_only_in_the_tasks_of_its_processor() {
    let node = StringNode::start(vec![topic("visits", 1), topic("ticks", 1)]);
    let topology = Topology::new();
    let visits = topology.stream::<String, String>("visits");
    visits.repartition("moved").process("ticks", Ticks).to("ticks");
    let application = node.application("ticks", topology).expect("it starts");
    node.produce([keyed("visits", "ann", "a")]);
    await_read(&application, 2);
    application.stop().expect("it stops");

    node.produce([keyed("ticks", "", "written last")]);
    let mut count = 2;
    while node.read("ticks", count).last().is_some_and(|last| last == "tick") {
        count += 1;
    }
    assert_eq!(node.read("ticks", count), ["tick", "written last"]);
}
