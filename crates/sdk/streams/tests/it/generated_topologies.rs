//! Random topologies, each compared with itself across partition counts and restarts.
//!
//! Every stage maps a `Stream<String, i64>` to another, so each operator is compiled once.
//! `KELD_TEST_SEED` sets the first seed, and `KELD_TEST_TOPOLOGIES` their number.

use keld_streams::{
    Context, JoinWindows, ProcessError, Processor, Record, Sessions, Stream, Table, TestDriver,
    Topology, Windowed, Windows,
};
use std::time::Duration;

type Numbers<'t> = Stream<'t, String, i64>;
type Output = Vec<(String, i64, i64)>;

const RECORDS: i64 = 30;
const SIZE: Duration = Duration::from_millis(10);
const GRACE: Duration = Duration::from_millis(4);
const JOIN: JoinWindows = JoinWindows { before: GRACE, after: GRACE, grace: GRACE };

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

/// Emits the difference from the key's previous value.
struct Differences;

impl Processor for Differences {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let difference = record.value - context.get(record.key)?.unwrap_or(0);
        context.put(record.key, record.value)?;
        context.forward(Record { value: &difference, ..record })
    }
}

fn key_of(number: i64) -> String {
    format!("key-{}", number.rem_euclid(5))
}

fn add(sum: &mut i64, number: &i64) {
    *sum += number;
}

fn updates<'t>(table: &Table<'t, String, i64>) -> Numbers<'t> {
    table.to_stream().map_values(|_, value| value.unwrap_or(-1))
}

fn window_updates<'t>(table: &Table<'t, Windowed<String>, i64>) -> Numbers<'t> {
    table.to_stream().map(|key, sum| (key.key.clone(), sum.unwrap_or(-1) + 100 * key.window.start))
}

/// Adds a stage whose results do not depend on a task's stream time, given ordered input.
fn stage<'t>(kind: u64, name: &str, input: &Numbers<'t>, other: &Numbers<'t>) -> Numbers<'t> {
    let rows = || other.to_table(&format!("{name}-rows"));
    let sums = || input.group_by_key().reduce(&format!("{name}-sums"), add);
    match kind {
        0 => input.filter(|_, number| number % 7 != 0),
        1 => input.select_key(|_, number| key_of(*number)),
        2 => input.flat_map_values(|_, number| [*number, number + 1]),
        3 => input.merge(other),
        4 => updates(&sums()),
        5 => input.repartition(name).process(name, Differences),
        6 => input.left_join_table(name, &rows(), |_, number, row| number + row.unwrap_or(&0)),
        7 => updates(&sums().left_join(&rows(), |_, sum, row| sum - row.unwrap_or(&0))),
        8 => {
            let regrouped = sums().group_by(|_, sum| (key_of(*sum), *sum));
            updates(&regrouped.reduce(name, add, |sum, number| *sum -= number))
        }
        9 => input.join(name, other, JOIN, |_, left, right| left + right),
        10 => {
            let windows = Windows::Hopping { size: SIZE, advance: SIZE / 2, grace: SIZE };
            window_updates(&input.group_by_key().windowed(windows).reduce(name, add))
        }
        11 => {
            let both = input.group_by_key().cogroup(|_, number, sum: &mut i64| *sum += number);
            let both = both.cogroup(&other.group_by_key(), |_, number, sum| *sum -= number);
            updates(&both.aggregate(name, || 0))
        }
        _ => {
            updates(&sums().join_by(name, |_, sum| key_of(*sum), &rows(), |_, sum, row| sum + row))
        }
    }
}

/// Adds a stage whose results depend on stream time, and so on the keys that share a task.
fn timed_stage<'t>(kind: u64, input: &Numbers<'t>, other: &Numbers<'t>) -> Numbers<'t> {
    let grouped = input.group_by_key();
    let tumbling = grouped.windowed(Windows::Tumbling { size: SIZE, grace: GRACE });
    match kind {
        0 => updates(&grouped.reduce("last", add).suppress("held", SIZE)),
        1 => window_updates(&tumbling.reduce("last", add).suppress_until_closed("held")),
        2 => window_updates(&tumbling.on_close().reduce("last", add)),
        3 => window_updates(
            &grouped.sessions(Sessions { gap: GRACE, grace: GRACE }).reduce("last", add),
        ),
        4 => {
            let sliding = grouped.windowed(Windows::Sliding { difference: SIZE, grace: GRACE });
            window_updates(&sliding.reduce("last", add))
        }
        _ => input.outer_join("last", other, JOIN, |_, left, right| {
            left.unwrap_or(&100) + right.unwrap_or(&200)
        }),
    }
}

/// Returns the records of the topics `untimed` and `timed`.
fn run(seed: u64, partitions: i32, restarts: bool) -> [Output; 2] {
    let mut random = Random(seed);
    let topology = Topology::new();
    let other = topology.stream::<String, i64>("other");
    let mut numbers = topology.stream::<String, i64>("numbers");
    for index in 0..=random.below(3) {
        numbers = stage(random.below(13), &format!("stage-{index}"), &numbers, &other);
    }
    numbers.to("untimed");
    timed_stage(random.below(6), &numbers, &other).to("timed");

    let topics = [("numbers", partitions), ("other", partitions)];
    let mut driver = TestDriver::with_partitions(topology, &topics).expect("a valid topology");
    for step in 0..RECORDS {
        let topic = if random.below(3) == 0 { "other" } else { "numbers" };
        let key = key_of(random.below(5).cast_signed());
        driver.topic(topic).send(key, random.below(20).cast_signed(), 100 + 2 * step);
        if random.below(4) == 0 && restarts {
            driver.restart();
        }
    }
    assert_eq!(driver.counts().dead, 0, "seed {seed}");
    ["untimed", "timed"].map(|topic| driver.topic(topic).read())
}

#[test]
fn results_do_not_depend_on_partitions_or_restarts() {
    let number = |name: &str, default: u64| {
        std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
    };
    let first = number("KELD_TEST_SEED", 0);
    let count = number("KELD_TEST_TOPOLOGIES", 48);

    let mut with_output = 0;
    for seed in first..first + count {
        println!("KELD_TEST_SEED={seed}");
        let [single, partitioned] = [1, 3].map(|partitions| {
            let outputs = run(seed, partitions, false);
            assert_eq!(run(seed, partitions, true), outputs, "seed {seed}, with restarts");
            outputs
        });
        assert_eq!(partitioned[0], single[0], "seed {seed}, with 3 partitions");
        with_output += u64::from(single.iter().all(|output| !output.is_empty()));
    }
    assert!(with_output >= count / 2, "only {with_output} topologies have output");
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
