//! Random topologies, each compared with Kafka Streams, and with itself across partition counts and
//! restarts.
//!
//! `KELD_TEST_SEED` sets the first seed, and `KELD_TEST_TOPOLOGIES` their number.

pub(crate) mod cluster;
mod operators;
mod plan;
mod processors;

use crate::kafka_streams_parity::{Random, java_main, theirs};
use keld_streams::{TestDriver, Topology, Windows};
use keld_testkit::setup;
use operators::{GRACE, JOIN, SIZE, add, window_updates};
use plan::{Input, OUTPUTS, Plan, Stage};
use processors::Differences;
use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

type Output = Vec<(String, i64, i64)>;

const RECORDS: i64 = 40;

fn seeds() -> Range<u64> {
    let number = |name: &str, default: u64| {
        std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
    };
    let first = number("KELD_TEST_SEED", 0);
    first..first + number("KELD_TEST_TOPOLOGIES", 48)
}

/// Returns the records of the topics [`OUTPUTS`]. `restarts` chooses when the driver restarts.
fn run(
    plan: &Plan,
    records: &[Input],
    partitions: i32,
    mut restarts: Option<Random>,
) -> [Output; 2] {
    let topology = Topology::new();
    plan.add_to(&topology);
    let inputs = plan.read_topics();
    let topics: Vec<(&str, i32)> = inputs.iter().map(|it| (it.as_str(), partitions)).collect();
    let mut driver = TestDriver::with_partitions(topology, &topics).expect("a valid topology");

    // The wall clock keeps pace with records that start at 100 ms.
    driver.advance(Duration::from_millis(100));
    for (topic, key, value, timestamp) in records {
        driver.topic(topic).send(key.clone(), *value, *timestamp);
        driver.advance(Duration::from_millis(2));
        if restarts.as_mut().is_some_and(|random| random.below(4) == 0) {
            driver.restart();
        }
    }
    if plan.last().uses_watermarks() {
        // All partitions become idle, which closes the last windows.
        driver.advance(Duration::from_secs(1));
        assert_eq!(driver.counts().late, 0, "{plan:?}");
    }

    assert_eq!(driver.counts().dead, 0, "{plan:?}");
    plan.outputs(&mut driver)
}

/// A case with ordered input, for the comparison with itself.
fn ordered_case(seed: u64) -> (Plan, Vec<Input>) {
    let mut random = Random(seed);
    let plan = Plan::draw(&mut random, |_| true).varied(&mut random, |_| true);
    // A shared topic can lead a repartition topic back to its writer, which watermarks reject.
    let plan = Plan { shares_side: !plan.last().uses_watermarks(), ..plan };
    let records = plan.records(&mut random, RECORDS, (100, 0));
    (plan, records)
}

#[test]
fn five_hundred_seeds_draw_every_stage() {
    let missing = |case: fn(u64) -> (Plan, Vec<Input>)| {
        let drawn: Vec<Stage> = (0..500).flat_map(|seed| case(seed).0.stages).collect();
        Stage::all().into_iter().filter(|stage| !drawn.contains(stage)).collect::<Vec<_>>()
    };
    assert_eq!(missing(ordered_case), Vec::<Stage>::new());
    assert_eq!(missing(comparable_case), [Stage::ForgetAfter]);
}

#[test]
fn results_do_not_depend_on_partitions_or_restarts() {
    let mut with_output = 0;
    for seed in seeds() {
        println!("KELD_TEST_SEED={seed}");
        let (plan, records) = ordered_case(seed);

        let [single, partitioned] = [1, 3].map(|partitions| {
            let outputs = run(&plan, &records, partitions, None);
            let restarted = run(&plan, &records, partitions, Some(Random(seed)));
            let compared = if plan.last().restarts_timers() { 1 } else { 2 };
            assert_eq!(restarted[..compared], outputs[..compared], "{plan:?}, with restarts");
            outputs
        });
        // Unlike stream time, a watermark does not depend on the keys that share a task.
        let compared = if plan.last().uses_watermarks() { 2 } else { 1 };
        assert_eq!(partitioned[..compared], single[..compared], "{plan:?}, with 3 partitions");
        with_output += usize::from(single.iter().all(|output| !output.is_empty()));
    }
    assert!(with_output >= seeds().count() / 2, "only {with_output} topologies have output");
}

fn emits_unmatched(plan: &Plan) -> bool {
    matches!(plan.last(), Stage::OuterJoin | Stage::LeftJoin)
}

/// A case that avoids the deliberate differences in `topologies.rs`.
fn comparable_case(seed: u64) -> (Plan, Vec<Input>) {
    let mut random = Random(seed);
    // A foreign-key join drops the response to an update that the next update has overtaken, so its
    // results for a burst depend on the order in which a driver serves the internal topics.
    let plan = Plan::draw(&mut random, |stage| stage != Stage::ForeignKeyJoin);
    // Kafka Streams has no tables with a time to live.
    let plan = plan.varied(&mut random, |stage| stage != Stage::ForgetAfter);
    if !emits_unmatched(&plan) {
        // The libraries close or expire these windows at different times, which records later than
        // the grace period would expose.
        let last = plan.last();
        let is_sensitive = last.uses_watermarks()
            || matches!(
                last,
                Stage::CogroupWindows | Stage::CogroupSessions | Stage::SlidingOnClose
            );
        let records = plan.records(&mut random, RECORDS, (100, if is_sensitive { 4 } else { 16 }));
        return (plan, records);
    }

    // Kafka Streams emits unmatched records later, so none may be too late, and the last two
    // records flush the others.
    let mut records = plan.records(&mut random, RECORDS, (100, 4));
    let side = plan.side_topic(plan.stages.len() - 1);
    records.extend([10_000, 20_000].map(|time| (side.clone(), "flush".to_owned(), 0, time)));
    (plan, records)
}

#[test]
fn results_equal_those_of_kafka_streams() {
    let cases: Vec<(Plan, Vec<Input>)> = seeds().map(comparable_case).collect();
    let mut input = String::new();
    for (plan, records) in &cases {
        let stages: Vec<String> = plan.stages.iter().map(|stage| format!("{stage:?}")).collect();
        writeln!(input, "{}", stages.join(" ")).expect("memory");
        for (topic, key, value, timestamp) in records {
            writeln!(input, "{topic}\t{key}\t{value}\t{timestamp}").expect("memory");
        }
        writeln!(input).expect("memory");
    }
    let program = setup::tests_directory().join("java/GeneratedTopologies.java");
    let state_directory = tempfile::tempdir().expect("a directory");
    let mut java = java_main(program);
    java.arg(state_directory.path());
    let expected = theirs(java, input);
    assert_eq!(expected.len(), cases.len());

    let mut differences = String::new();
    let mut compared = 0;
    for ((seed, (plan, records)), mut expected) in seeds().zip(&cases).zip(expected) {
        // Kafka Streams does not restart here. In both libraries `suppress` can forget its stream
        // time in a restart, and then holds a late update back instead of emitting it at once.
        let suppresses = matches!(plan.last(), Stage::Suppress | Stage::SuppressBounded);
        let restarts = (!suppresses && !plan.last().restarts_timers()).then_some(Random(seed));
        let mut found = Vec::new();
        for (topic, output) in OUTPUTS.into_iter().zip(run(plan, records, 1, restarts)) {
            let line = |(key, value, time)| format!("{topic}\t{key}\t{value}\t{time}");
            found.extend(output.into_iter().map(line));
        }
        found.push("end".to_owned());
        if emits_unmatched(plan) || plan.last().uses_watermarks() {
            // The sort is stable, so the records of `untimed` keep their order.
            let order = |line: &String| line.starts_with("timed").then(|| line.clone());
            found.sort_by_key(order);
            expected.sort_by_key(order);
        }

        compared += found.len() - 1;
        if found != expected {
            let at = found.iter().zip(&expected).take_while(|(ours, its)| ours == its).count();
            let [found, expected] = [&found, &expected].map(|it| &it[at..it.len().min(at + 4)]);
            let stages = &plan.stages;
            let what = format!("from record {at} on\n here {found:?}\nthere {expected:?}");
            writeln!(differences, "KELD_TEST_SEED={seed} {stages:?}: {what}").expect("memory");
        }
    }
    assert!(differences.is_empty(), "{differences}");
    assert!(compared >= cases.len(), "only {compared} records were compared");
    println!("{} topologies agree on {compared} records", cases.len());
}

#[test]
fn the_partitioned_driver_shows_what_one_task_hides() {
    let join = || {
        let topology = Topology::new();
        let rows = topology.table::<String, i64>("rows");
        topology.stream::<String, i64>("events").join_table("join", &rows, |_, _, row| *row);
        topology
    };
    let error = TestDriver::with_partitions(join(), &[("rows", 2)]).expect_err("a refusal");
    assert!(error.to_string().contains("use equal partition counts"), "{error}");
    assert!(TestDriver::with_partitions(join(), &[("row", 2)]).is_err());

    // Without a repartition, the processor has the state of one key in several tasks.
    let differences = |partitions| {
        let topology = Topology::new();
        let numbers = topology.stream::<String, i64>("numbers").select_key(|_, _| "all".to_owned());
        numbers.process("differences", Differences).to("out");
        let topics = [("numbers", partitions)];
        let mut driver = TestDriver::with_partitions(topology, &topics).expect("a valid topology");
        for key in 0..20 {
            driver.topic("numbers").send(key.to_string(), 1_i64, 0);
            driver.restart();
        }
        let output: Output = driver.topic("out").read();
        output.iter().map(|(_, difference, _)| difference).sum::<i64>()
    };
    assert_eq!([1, 2].map(differences), [1, 2]);
}

#[test]
fn a_watermark_waits_for_every_partition_also_after_a_restart() {
    let topology = Topology::new();
    let numbers = topology.stream::<String, i64>("numbers").group_by(|_, _| "all".to_owned());
    let windows = numbers.windowed(Windows::Tumbling { size: SIZE, grace: GRACE });
    window_updates(&windows.on_close().reduce("sums", add)).to("out");
    topology.use_watermarks(Duration::from_secs(1));
    let mut driver =
        TestDriver::with_partitions(topology, &[("numbers", 2)]).expect("a valid topology");

    driver.topic("numbers").send("ann".to_owned(), 7_i64, 1);
    driver.topic("numbers").send("ann".to_owned(), 1_i64, 5_000);
    assert_eq!(driver.topic("out").read(), Output::new());

    driver.restart();
    driver.advance(Duration::from_secs(2));
    assert_eq!(driver.topic("out").read(), [("all".to_owned(), 7_i64, 1)]);
}

#[test]
fn a_join_remembers_the_stream_time_of_its_right_side_across_a_restart() {
    let topology = Topology::new();
    let right = topology.stream::<String, i64>("right");
    let left = topology.stream::<String, i64>("left");
    left.left_join("join", &right, JOIN, |_, left, _| *left).to("out");
    let mut driver = TestDriver::new(topology).expect("a valid topology");
    driver.topic("right").send("bob".to_owned(), 1_i64, 100);
    driver.restart();

    // Its window has closed, so the record does not wait for a match.
    driver.topic("left").send("ann".to_owned(), 2_i64, 10);
    assert_eq!(driver.topic("out").read(), [("ann".to_owned(), 2_i64, 10)]);
}
