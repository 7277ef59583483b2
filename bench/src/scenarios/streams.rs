//! Compares `keld-streams` with Kafka Streams, running each in turn against the same node.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::admin::Admin;
use crate::arena::{Arena, run_client};
use crate::metric::Figures;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::streams::{PARTITIONS, Task, WORDS};
use crate::subject::Subject;

/// The streams scenario.
pub(crate) const SCENARIO: Scenario = Scenario { id: "streams", title: "Stream processing", cases };

const PAIR: [Comparison; 1] =
    [Comparison { ours: Subject::KeldStreams, theirs: Subject::KafkaStreams }];

const WORK: &[&str] = &["records_s", "client_us_record", "client_peak_rss_mb", "cpu_us_record"];
const RESTORE: &[&str] = &["seconds", "client_peak_rss_mb"];
const LARGE: &[&str] = &["seconds", "client_peak_rss_mb", "again_s"];

const KEYS: u64 = 10_000;
const VALUE_BYTES: u64 = 100;

/// Calls of the last operator that show that all partitions are being processed.
const SIGNS: u64 = 2 * PARTITIONS as u64;

fn cases(plan: Plan) -> Vec<Case> {
    let work = |name: &str, task: Task, records: u64| {
        let records = plan.amount(records);
        let run = move |arena: &mut Arena, subject| work(arena, subject, task, records);
        case(name, false, &PAIR, WORK, run)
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
        case("state restored", false, &PAIR, RESTORE, move |arena, subject| {
            restore(arena, subject, few)
        })
        .goal("seconds", 0.2)
        .rounds_at_most(1)
        .takes(25)
        .memory(256 << 20),
        case("large state restored", false, &PAIR, LARGE, move |arena, subject| {
            restore_large(arena, subject, many)
        })
        .goal("seconds", 0.2)
        .rounds_at_most(3)
        .foremost()
        .takes(90)
        .memory(10 << 30),
        case("takeover after a crash", false, &PAIR, RESTORE, take_over)
            .goal("seconds", 0.5)
            .rounds_at_most(1)
            .takes(40)
            .memory(256 << 20),
    ]
}

/// An application with its topics and state directory.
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
        arena: &mut Arena,
        subject: Subject,
        task: Task,
        (input, table): (&'a str, &'a str),
        directory: &'a Path,
    ) -> anyhow::Result<Self> {
        let output = arena.fresh_topic(subject, PARTITIONS, &[])?;
        let application = format!("streams-{output}");
        for kind in ["repartition", "changelog"] {
            arena.expect_topic(subject, format!("{application}-{}-{kind}", task.name()));
        }
        Ok(Self { task, application, input, table, output, directory })
    }

    fn command(&self, arena: &mut Arena, subject: Subject, calls: u64) -> anyhow::Result<Command> {
        let address = arena.address(subject)?.to_string();
        let mut command = arena.tools().streams(subject)?;
        command.args([self.task.name(), &address, &self.application, self.input, self.table]);
        command.arg(&self.output).arg(self.directory).arg(calls.to_string());
        Ok(command)
    }
}

/// Writes records with `keys` distinct keys, or lines of words if `keys` is 0.
fn fill(arena: &mut Arena, topic: &str, records: u64, keys: u64) -> anyhow::Result<()> {
    fill_with(arena, topic, (records, keys), VALUE_BYTES)
}

fn fill_with(
    arena: &mut Arena,
    topic: &str,
    (records, keys): (u64, u64),
    value_bytes: u64,
) -> anyhow::Result<()> {
    let address = arena.address(Subject::KeldStreams)?.to_string();
    let mut command = arena.tools().own("streams-fill")?;
    command.args([&*address, topic, &records.to_string(), &keys.to_string()]);
    command.args(["--value-bytes", &value_bytes.to_string()]);
    run_client(command).map(drop)
}

fn work(arena: &mut Arena, subject: Subject, task: Task, records: u64) -> anyhow::Result<Figures> {
    // Both libraries read the same topic.
    let (input, is_new) = arena.kept_topic(Subject::KeldStreams, PARTITIONS)?;
    let (keys, calls) = match task {
        Task::Words => (0, records * WORDS),
        _ => (KEYS, records),
    };
    if is_new {
        fill(arena, &input, records, keys)?;
    }
    let table = arena.fresh_topic(subject, PARTITIONS, &[])?;
    if task == Task::Join {
        fill(arena, &table, KEYS, KEYS)?;
    }
    let folder = tempfile::tempdir_in(&arena.tools().scratch)?;
    let job = Job::new(arena, subject, task, (&input, &table), folder.path())?;
    let command = job.command(arena, subject, calls)?;
    arena.measure(subject, command)
}

fn restore(arena: &mut Arena, subject: Subject, keys: u64) -> anyhow::Result<Figures> {
    let input = arena.fresh_topic(subject, PARTITIONS, &[])?;
    fill(arena, &input, keys, keys)?;
    let folder = tempfile::tempdir_in(&arena.tools().scratch)?;
    let directory = folder.path().join("state");
    let job = Job::new(arena, subject, Task::Last, (&input, &input), &directory)?;
    run_client(job.command(arena, subject, keys)?)?;
    fs::remove_dir_all(&directory)?;
    fill(arena, &input, SIGNS, SIGNS)?;
    let command = job.command(arena, subject, SIGNS)?;
    arena.measure(subject, command)
}

/// Writes the changelog directly, because both libraries would take minutes to write the same
/// records.
fn restore_large(arena: &mut Arena, subject: Subject, keys: u64) -> anyhow::Result<Figures> {
    let input = arena.fresh_topic(subject, PARTITIONS, &[])?;
    let folder = tempfile::tempdir_in(&arena.tools().scratch)?;
    let job = Job::new(arena, subject, Task::Last, (&input, &input), folder.path())?;
    let changelog = format!("{}-{}-changelog", job.application, Task::Last.name());
    // Keys are unique, so compaction would only waste CPU.
    let options = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000")];
    let options = [subject.topic_options(), &options].concat();
    Admin::connect(arena.address(subject)?)?.create_topic(&changelog, PARTITIONS, 1, &options)?;
    fill_with(arena, &changelog, (keys, keys), 1_000)?;
    rustix::fs::sync();
    let mut start = || {
        fill(arena, &input, SIGNS, SIGNS)?;
        let command = job.command(arena, subject, SIGNS)?;
        arena.measure(subject, command)
    };
    let mut figures = start()?;
    figures.extend(start()?.remove("seconds").map(|seconds| ("again_s".to_owned(), seconds)));
    Ok(figures)
}

fn take_over(arena: &mut Arena, subject: Subject) -> anyhow::Result<Figures> {
    let input = arena.fresh_topic(subject, PARTITIONS, &[])?;
    fill(arena, &input, KEYS, KEYS)?;
    let folder = tempfile::tempdir_in(&arena.tools().scratch)?;
    let job = Job::new(arena, subject, Task::Last, (&input, &input), folder.path())?;
    let mut first = job.command(arena, subject, KEYS)?;
    first.arg("--dies");
    run_client(first)?;
    fill(arena, &input, SIGNS, SIGNS)?;
    let command = job.command(arena, subject, SIGNS)?;
    arena.measure(subject, command)
}
