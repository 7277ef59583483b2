//! A `keld-streams` application that runs as a separate process. `tests/java/StreamsLoad.java` is
//! its Kafka Streams equivalent, with the same arguments, topology and output.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use keld_client::{
    Client, ClientConfig, Producer, ProducerConfig, ProducerRecord, parse_addresses,
};
use keld_env::os::OsRuntime;
use keld_streams::{Application, Settings, Topology, Updates, Windows};
use keld_types::{PartitionIndex, TopicName};
use serde_json::json;

use crate::procfs::Memory;
use crate::server_process::{now, pause};

/// The partition count of every topic in the stream processing benchmark.
pub(crate) const PARTITIONS: u32 = 4;

/// The number of words in each generated input line of the word count benchmark. `VOCABULARY` is
/// the number of distinct words.
pub(crate) const WORDS: u64 = 8;
const VOCABULARY: u64 = 10_000;

/// Timeout for one run of the benchmark's stream processing application.
const TIMEOUT: Duration = Duration::from_mins(30);

/// An application's workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Task {
    /// Word count
    Words,
    /// Count per key in one-minute windows
    Minutes,
    /// Stream-table join
    Join,
    /// Keep the last value of each key
    Last,
}

impl Task {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Words => "words",
            Self::Minutes => "minutes",
            Self::Join => "join",
            Self::Last => "last",
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct Arguments {
    task: Task,
    bootstrap: String,
    application: String,
    input: String,
    /// The table's topic
    table: String,
    output: String,
    /// The state directory
    directory: PathBuf,
    /// Total number of calls to the last operator (at least 8)
    calls: u64,
    /// Exit as in a crash once every record is committed. The last operator is called once per
    /// record
    #[arg(long)]
    dies: bool,
}

/// Tracks the benchmark's progress by counting the calls of the stream topology's last operator. It
/// reports the time twice: after a quarter of the expected calls, which ends the warm-up allowed
/// for the JVM, and after the last call.
#[derive(Debug)]
struct Counter {
    calls: AtomicU64,
    all: u64,
    notes: mpsc::Sender<Instant>,
}

impl Counter {
    fn call(&self) {
        let call = self.calls.fetch_add(1, Ordering::Relaxed) + 1;
        if call == self.all / 4 || call == self.all {
            // The receiver is gone once the run has ended.
            self.notes.send(now()).ok();
        }
    }
}

/// Runs the `keld-streams` benchmark application to completion and prints its results.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let began = now();
    let (sender, notes) = mpsc::channel();
    let all = arguments.calls;
    let counter = Arc::new(Counter { calls: AtomicU64::new(0), all, notes: sender });
    let mut settings = Settings::new(&arguments.application, &arguments.bootstrap)?;
    settings.directory = Some(arguments.directory.clone());
    settings.updates = Updates::Last;
    let application = Application::start(topology(arguments, &counter), settings)?;
    let next = || {
        notes.recv_timeout(TIMEOUT).with_context(|| {
            format!("{} of {all} calls are done", counter.calls.load(Ordering::Relaxed))
        })
    };
    let (quarter, end) = (next()?, next()?);
    if arguments.dies {
        // Records count once they are committed.
        while application.counts().read < all {
            ensure!(end.elapsed() < TIMEOUT, "{:?} of {all} are committed", application.counts());
            pause(Duration::from_millis(10));
        }
        drop(application);
    } else {
        application.stop()?;
    }
    let figures = json!({
        "records": all,
        "seconds": (end - began).as_secs_f64(),
        "records_s": (all - all / 4) as f64 / (end - quarter).as_secs_f64(),
        "client_peak_rss_mb": Memory::of(std::process::id())?.peak as f64 / 1e6,
    });
    println!("{figures}");
    Ok(())
}

fn topology(arguments: &Arguments, counter: &Arc<Counter>) -> Topology {
    let topology = Topology::new();
    let (name, output, counter) = (arguments.task.name(), &arguments.output, Arc::clone(counter));
    let input = topology.stream::<String, String>(&arguments.input);
    match arguments.task {
        Task::Words => input
            .flat_map_values(|_, line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
            .group_by(|_, word| word.clone())
            .aggregate(
                name,
                || 0,
                move |_, _, count: &mut u64| {
                    counter.call();
                    *count += 1;
                },
            )
            .to(output),
        Task::Minutes => input
            .group_by_key()
            .windowed(Windows::Tumbling { size: Duration::from_mins(1), grace: Duration::ZERO })
            .aggregate(
                name,
                || 0,
                move |_, _, count: &mut u64| {
                    counter.call();
                    *count += 1;
                },
            )
            .to_stream()
            .map(|at, count| (format!("{}@{}", at.key, at.window.start), count.unwrap_or_default()))
            .to(output),
        Task::Join => {
            let table = topology.table::<String, String>(&arguments.table);
            input
                .left_join_table(name, &table, move |_, value, row| {
                    counter.call();
                    format!("{value}{}", row.map_or("", String::as_str))
                })
                .to(output);
        }
        Task::Last => input
            .group_by_key()
            .aggregate(name, String::new, move |_, value, last: &mut String| {
                counter.call();
                last.clone_from(value);
            })
            .to(output),
    }
    topology
}

#[derive(Args, Debug)]
pub(crate) struct FillArguments {
    bootstrap: String,
    topic: String,
    records: u64,
    /// Number of distinct keys, or 0 for lines of words
    keys: u64,
    /// Value size for keyed records
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
}

/// Produces records with timestamps one millisecond apart, ending now. Each key maps to one
/// partition.
pub(crate) fn fill(arguments: &FillArguments) -> anyhow::Result<()> {
    let runtime = OsRuntime::start(1, 1)?;
    let env = runtime.env();
    let config = ClientConfig::new(parse_addresses(&arguments.bootstrap)?);
    let (topic, records, keys) =
        (TopicName::new(&*arguments.topic), arguments.records, arguments.keys);
    let same: String = ('0'..='9').cycle().take(arguments.value_bytes).collect();
    let written = runtime.block_on(async move {
        let start = env.clock.wall_ms() - i64::try_from(records)?;
        let client = Client::connect(env, config).await?;
        let producer = Producer::new(&client, ProducerConfig::default())?;
        for number in 0..records {
            // A prime stride uses all keys equally and makes consecutive keys unrelated.
            let spread = |number: u64, of: u64| number * 7_919 % of;
            let (key, value) = if keys == 0 {
                let words = (0..WORDS).map(|at| spread(number * WORDS + at, VOCABULARY));
                (number, words.map(|word| format!("word-{word}")).collect::<Vec<_>>().join(" "))
            } else {
                (spread(number, keys), same.clone())
            };
            let partition = i32::try_from(key % u64::from(PARTITIONS))?;
            let record = ProducerRecord {
                partition: Some(PartitionIndex::new(partition)),
                timestamp: Some(start + i64::try_from(number)?),
                ..ProducerRecord::new(topic.clone(), value).with_key(format!("key-{key}"))
            };
            producer.send(record).await?;
        }
        producer.close(TIMEOUT).await?;
        anyhow::Ok(())
    });
    written.context("it panicked")??;
    println!("{}", json!({ "records": records }));
    Ok(())
}
