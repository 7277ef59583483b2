//! Compares `keld-streams` with Kafka Streams, running each in turn against the same node.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::streams_app::{PARTITIONS, Task, WORDS};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};
use crate::topic_admin::Admin;

/// The benchmark scenario that compares stream processing with `keld-streams` and Kafka Streams.
pub(crate) const SCENARIO: Scenario = Scenario { id: "streams", title: "Stream processing", cases };

const PAIR: [Comparison; 1] =
    [Comparison { ours: Subject::KeldStreams, theirs: Subject::KafkaStreams }];

const PROCESSING_METRICS: &[&str] =
    &["records_s", "client_us_record", "client_peak_rss_mb", "cpu_us_record"];
const RESTORE: &[&str] = &["seconds", "client_peak_rss_mb"];
const LARGE: &[&str] = &["seconds", "client_peak_rss_mb", "again_s"];

const KEYS: u64 = 10_000;
const VALUE_BYTES: u64 = 100;

/// Once the stream topology's last operator has been called this many times, the benchmark assumes
/// that all partitions are being processed.
const PROGRESS_CALLS: u64 = 2 * PARTITIONS as u64;

fn cases(plan: Plan) -> Vec<Case> {
    let work = |name: &str, task: Task, records: u64| {
        let records = plan.amount(records);
        let run = move |testbed: &mut Testbed, subject| work(testbed, subject, task, records);
        case(name, false, &PAIR, PROCESSING_METRICS, run)
            .goal("records_s", 3.0)
            .goal("client_us_record", 0.25)
            .goal("client_peak_rss_mb", 0.1)
            .takes(14)
            .memory(256 << 20)
    };
    let (few, many) = (plan.amount(400_000), plan.amount(5_000_000));
    vec![
        work("word count", Task::Words, 250_000),
        work("windowed count", Task::Minutes, 2_000_000),
        work("stream-table join", Task::Join, 2_000_000),
        case("state restored", false, &PAIR, RESTORE, move |testbed, subject| {
            restore(testbed, subject, few)
        })
        .goal("seconds", 0.2)
        .rounds_at_most(1)
        .takes(25)
        .memory(256 << 20),
        case("large state restored", false, &PAIR, LARGE, move |testbed, subject| {
            restore_large(testbed, subject, many)
        })
        .goal("seconds", 0.2)
        .rounds_at_most(3)
        .headline()
        .takes(90)
        .memory(10 << 30),
        case("takeover after a crash", false, &PAIR, RESTORE, take_over)
            .goal("seconds", 0.5)
            .rounds_at_most(1)
            .takes(40)
            .memory(256 << 20),
    ]
}

/// A stream processing application under test, with its topics and state directory.
struct Job<'a> {
    task: Task,
    application: String,
    input: &'a str,
    table: &'a str,
    output: String,
    directory: &'a Path,
}

impl<'a> Job<'a> {
    fn new(
        testbed: &mut Testbed,
        subject: Subject,
        task: Task,
        (input, table): (&'a str, &'a str),
        directory: &'a Path,
    ) -> anyhow::Result<Self> {
        let output = testbed.fresh_topic(subject, PARTITIONS, &[])?;
        let application = format!("streams-{output}");
        for kind in ["repartition", "changelog"] {
            testbed.expect_topic(subject, format!("{application}-{}-{kind}", task.name()));
        }
        Ok(Self { task, application, input, table, output, directory })
    }

    fn command(
        &self,
        testbed: &mut Testbed,
        subject: Subject,
        calls: u64,
    ) -> anyhow::Result<Command> {
        let address = testbed.address(subject)?.to_string();
        let mut command = testbed.tools().streams(subject)?;
        command.args([self.task.name(), &address, &self.application, self.input, self.table]);
        command.arg(&self.output).arg(self.directory).arg(calls.to_string());
        Ok(command)
    }
}

/// Fills `topic` with `records` input records that have `keys` distinct keys. If `keys` is 0, the
/// records are lines of words instead.
fn fill(testbed: &mut Testbed, topic: &str, records: u64, keys: u64) -> anyhow::Result<()> {
    fill_with(testbed, topic, (records, keys), VALUE_BYTES)
}

fn fill_with(
    testbed: &mut Testbed,
    topic: &str,
    (records, keys): (u64, u64),
    value_bytes: u64,
) -> anyhow::Result<()> {
    let address = testbed.address(Subject::KeldStreams)?.to_string();
    let mut command = testbed.tools().own("streams-fill")?;
    command.args([&*address, topic, &records.to_string(), &keys.to_string()]);
    command.args(["--value-bytes", &value_bytes.to_string()]);
    run_client(command).map(drop)
}

fn work(
    testbed: &mut Testbed,
    subject: Subject,
    task: Task,
    records: u64,
) -> anyhow::Result<Metrics> {
    // Both libraries read the same topic.
    let (input, is_new) = testbed.shared_topic(Subject::KeldStreams, PARTITIONS)?;
    let (keys, calls) = match task {
        Task::Words => (0, records * WORDS),
        _ => (KEYS, records),
    };
    if is_new {
        fill(testbed, &input, records, keys)?;
    }
    let table = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    if task == Task::Join {
        fill(testbed, &table, KEYS, KEYS)?;
    }
    let folder = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let job = Job::new(testbed, subject, task, (&input, &table), folder.path())?;
    let command = job.command(testbed, subject, calls)?;
    testbed.measure(subject, command)
}

fn restore(testbed: &mut Testbed, subject: Subject, keys: u64) -> anyhow::Result<Metrics> {
    let input = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    fill(testbed, &input, keys, keys)?;
    let folder = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let directory = folder.path().join("state");
    let job = Job::new(testbed, subject, Task::Last, (&input, &input), &directory)?;
    run_client(job.command(testbed, subject, keys)?)?;
    fs::remove_dir_all(&directory)?;
    fill(testbed, &input, PROGRESS_CALLS, PROGRESS_CALLS)?;
    let command = job.command(testbed, subject, PROGRESS_CALLS)?;
    testbed.measure(subject, command)
}

/// Measures the restoration of a state store with `keys` keys. The changelog topic is filled
/// directly, because `keld-streams` and Kafka Streams would take minutes to write the same records.
fn restore_large(testbed: &mut Testbed, subject: Subject, keys: u64) -> anyhow::Result<Metrics> {
    let input = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    let folder = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let job = Job::new(testbed, subject, Task::Last, (&input, &input), folder.path())?;
    let changelog = format!("{}-{}-changelog", job.application, Task::Last.name());
    // Keys are unique, so compaction would only waste CPU.
    let options = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000")];
    let options = [subject.topic_options(), &options].concat();
    Admin::connect(testbed.address(subject)?)?.create_topic(&changelog, PARTITIONS, 1, &options)?;
    fill_with(testbed, &changelog, (keys, keys), 1_000)?;
    rustix::fs::sync();
    let mut start = || {
        fill(testbed, &input, PROGRESS_CALLS, PROGRESS_CALLS)?;
        let command = job.command(testbed, subject, PROGRESS_CALLS)?;
        testbed.measure(subject, command)
    };
    let mut figures = start()?;
    figures.extend(start()?.remove("seconds").map(|seconds| ("again_s".to_owned(), seconds)));
    Ok(figures)
}

fn take_over(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let input = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    fill(testbed, &input, KEYS, KEYS)?;
    let folder = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let job = Job::new(testbed, subject, Task::Last, (&input, &input), folder.path())?;
    let mut first = job.command(testbed, subject, KEYS)?;
    first.arg("--dies");
    run_client(first)?;
    fill(testbed, &input, PROGRESS_CALLS, PROGRESS_CALLS)?;
    let command = job.command(testbed, subject, PROGRESS_CALLS)?;
    testbed.measure(subject, command)
}
