//! Differential tests: the same topologies and input must give identical output here and in Kafka
//! Streams.
//!
//! The Java side is `tests/java/Topologies.java`. Records are random, often late and sometimes have
//! null keys or values. `KELD_TEST_SEED` repeats a run.

use crate::support::seed;
use crate::topologies::{Nulls, TOPOLOGIES};
use keld_streams::{TestDriver, Topology};
use keld_testkit::setup;
use std::ffi::OsStr;
use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::thread;

const ROUNDS: u64 = 2;
const RECORDS: u64 = 80;

/// A seeded random number generator.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)) % bound
    }
}

type Text = Option<String>;

struct Input {
    topic: &'static str,
    key: Text,
    value: Text,
    timestamp: i64,
}

/// Whether Java's Kafka Streams emits some results of the test topology `name` later than this
/// library does, so that the order of the output differs.
fn is_told_late(name: &str) -> bool {
    matches!(name, "left join" | "outer join" | "outer join without grace")
}

fn inputs(random: &mut Random, name: &str, nulls: Nulls) -> Vec<Input> {
    // The exclusive bound on lateness. Where the libraries emit or expire at different times,
    // records later than the grace period would expose the difference.
    let late_max = match name {
        "sliding on close" | "left join" | "outer join" => 5,
        "outer join without grace" => 1,
        "cogroup tumbling" | "cogroup sessions" => 7,
        _ => 25,
    };
    // Half of the runs start at the Unix epoch, where windows are truncated.
    let mut time = if random.below(2) == 0 { 0 } else { 1_000 };
    let mut input = || {
        time += random.below(5);
        if random.below(25) == 0 {
            time += 40;
        }
        let late = if random.below(3) == 0 { random.below(late_max) } else { 0 };
        let null_key = nulls != Nulls::Values && random.below(15) == 0;
        let null_value = nulls != Nulls::Keys && random.below(8) == 0;
        Input {
            topic: if random.below(5) < 3 { "a" } else { "b" },
            key: (!null_key).then(|| ["x", "y", "xy"][random.below(3) as usize].to_owned()),
            value: (!null_value).then(|| random.below(6).to_string()),
            timestamp: time.saturating_sub(late) as i64,
        }
    };
    let mut inputs: Vec<Input> = (0..RECORDS).map(|_| input()).collect();
    if is_told_late(name) {
        // Advance stream time so that all pending results are emitted.
        inputs.extend([10_000, 20_000].map(|later| Input {
            topic: "a",
            key: Some("z".to_owned()),
            value: Some("0".to_owned()),
            timestamp: time as i64 + later,
        }));
    }
    inputs
}

fn driver(build: fn(&Topology)) -> TestDriver {
    let topology = Topology::new();
    build(&topology);
    TestDriver::new(topology).expect("a good topology")
}

fn ours(build: fn(&Topology), inputs: &[Input]) -> Vec<String> {
    let mut driver = driver(build);
    for input in inputs {
        let (key, value) = (input.key.clone(), input.value.clone());
        driver.topic::<Text, Text>(input.topic).send(key, value, input.timestamp);
    }
    let records = driver.topic::<Text, Text>("out").read();
    let text = |text: Text| text.unwrap_or_else(|| "~".to_owned());
    let line = |(key, value, time)| format!("{}\t{}\t{time}", text(key), text(value));
    records.into_iter().map(line).collect()
}

/// Returns the command that runs the test topologies in Java's Kafka Streams, for comparison.
pub(crate) fn java() -> Command {
    java_main("Topologies")
}

/// Returns the command that runs a class or a source file with Kafka Streams on its class path.
pub(crate) fn java_main(program: impl AsRef<OsStr>) -> Command {
    let jars = [setup::kafka_jars(), setup::program_jars()].map(|jars| jars.expect("Kafka's jars"));
    let classes = setup::topologies().expect("the program");
    let [kafka, streams] = jars.each_ref().map(|jars| jars.join("*"));
    let path = format!("{}:{}:{}", classes.display(), kafka.display(), streams.display());
    let mut java = keld_testkit::java(1024, path);
    java.arg(program);
    java
}

/// Runs the test cases in `input` through Java's Kafka Streams and returns the output of each case.
pub(crate) fn theirs(mut java: Command, input: String) -> Vec<Vec<String>> {
    let mut java = java
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("java starts");
    let mut pipe = java.stdin.take().expect("a pipe");
    let output = thread::scope(|scope| {
        scope.spawn(move || pipe.write_all(input.as_bytes()).ok());
        java.wait_with_output().expect("java ends")
    });
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let cases = text.split_terminator("\n\n").map(|case| case.trim_start_matches('\n'));
    cases.map(|case| case.lines().map(str::to_owned).collect()).collect()
}

#[test]
fn output_matches_kafka_streams() {
    let mut random = Random(seed());
    let rounds = (0..ROUNDS).flat_map(|_| TOPOLOGIES);
    let cases: Vec<_> = rounds
        .map(|(name, nulls, build)| {
            let (mut records, driver) = (inputs(&mut random, name, *nulls), driver(*build));
            records.retain(|record| driver.reads(record.topic));
            (name, records, build)
        })
        .collect();
    let mut input = String::new();
    for (name, records, _) in &cases {
        writeln!(input, "{name}").expect("memory");
        for Input { topic, key, value, timestamp } in records {
            let [key, value] = [key, value].map(|text| text.as_deref().unwrap_or("~"));
            writeln!(input, "{topic}\t{key}\t{value}\t{timestamp}").expect("memory");
        }
        writeln!(input).expect("memory");
    }
    let theirs = theirs(java(), input);
    assert_eq!(theirs.len(), cases.len());
    let mut told = String::new();
    for ((name, records, build), mut theirs) in cases.iter().zip(theirs) {
        let mut ours = ours(**build, records);
        if is_told_late(name) {
            ours.sort_unstable();
            theirs.sort_unstable();
        }
        let at = ours.iter().zip(&theirs).take_while(|(ours, theirs)| ours == theirs).count();
        if at < ours.len().max(theirs.len()) {
            let [ours, theirs] = [&ours, &theirs].map(|lines| &lines[at..lines.len().min(at + 6)]);
            writeln!(told, "\n{name}: from record {at} on\n here {ours:#?}\nthere {theirs:#?}")
                .expect("memory");
        }
    }
    assert!(told.is_empty(), "{told}");
}
