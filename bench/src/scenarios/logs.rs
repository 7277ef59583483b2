//! The CPU time and memory with which `keld pipe run` and rsyslog parse access logs into JSON
//! records. rsyslog does less: it leaves the time as text, and uses no transactions.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use keld_client::{
    Client, ClientConfig, Consumer, Env, IsolationLevel, OffsetReset, PartitionIndex, TopicName,
    TopicPartition,
};
use serde_json::Value;

use super::pipes::with_client;
use crate::child_process::Background;
use crate::clock::now;
use crate::cluster::Cluster;
use crate::external_programs::{RSYSLOG, keld_command};
use crate::metric::{LINES_PER_CPU, Metrics, PEAK_RSS};
use crate::procfs::{Cpu, Memory};
use crate::scenario::{Case, Scenario};
use crate::setup::Setup;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "logs",
    subjects: &[Subject::KeldFsync],
    cases: &[
        ONE_FILE,
        Case {
            name: "10,000 files to a topic",
            // rsyslog needs two descriptors per file, which can exceed the hard limit.
            extra_subjects: &[],
            seconds: 6.0,
            run: |testbed, subject| run(testbed, subject, 10_000),
            ..ONE_FILE
        },
    ],
    is_soak: false,
};

const ONE_FILE: Case = Case {
    name: "access log to a topic",
    extra_subjects: &[Subject::Rsyslog],
    metrics: &[LINES_PER_CPU, PEAK_RSS],
    headlines: 0,
    jit_seconds: 0,
    setup: Some(&SETUP),
    seconds: 4.0,
    run: |testbed, subject| run(testbed, subject, 1),
};

const SETUP: Setup = Setup {
    name: "one node for logs",
    seconds: 1.0,
    start: |program, tools, _| Cluster::start(program, tools, 1, |_| Ok(())),
};

const LINES: u64 = 300_000;

/// How long the next record may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Spreads the lines evenly over `files` logs in one directory.
fn run(testbed: &mut Testbed, subject: Subject, files: usize) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    let keld = testbed.tools().keld.clone();
    let lines = testbed.plan().amount(LINES);
    let server = testbed.cluster(subject)?.first();

    let directory = std::path::absolute(server.directory().join(format!("input-{topic}")))?;
    fs::create_dir_all(directory.join("logs"))?;
    for first in (0..lines).take(files) {
        let text: String = (first..lines).step_by(files).map(request).collect();
        fs::write(directory.join(format!("logs/access-{first}.log")), text)?;
    }

    let broker = server.address().to_string();
    let mut command = match subject {
        Subject::Rsyslog => rsyslog(&directory, &broker, &topic)?,
        _ => pipe(&keld, &directory, &broker, &topic)?,
    };
    let log = File::create(directory.join("output"))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);

    let process = Background::start(&mut command)?;
    let checked = with_client(server, |env, config| check_output(env, config, topic, lines));
    let cpu = Cpu::of(process.0.id());
    let memory = Memory::of(process.0.id());
    process.terminate()?;
    let log = fs::read_to_string(directory.join("output"))?;
    fs::remove_dir_all(directory)?;
    checked.with_context(|| format!("{} printed {log:?}", subject.label()))?;

    let mut metrics = Metrics::new();
    LINES_PER_CPU.set(&mut metrics, lines as f64 / cpu?.total());
    PEAK_RSS.set(&mut metrics, memory?.peak as f64 / 1e6);
    Ok(metrics)
}

/// A line in nginx's default format, whose response has `number` bytes.
fn request(number: u64) -> String {
    let host = number % 250;
    let minute = number / 60 % 60;
    let second = number % 60;
    let status = if number.is_multiple_of(50) { 502 } else { 200 };
    format!(
        "192.0.2.{host} - - [24/Dec/2026:13:{minute:02}:{second:02} +0100] \
         \"GET /products/{number}?ref=search HTTP/1.1\" {status} {number} \"https://shop.example/search\" \
         \"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0\"\n"
    )
}

fn pipe(keld: &Path, directory: &Path, broker: &str, topic: &str) -> anyhow::Result<Command> {
    let file = directory.join(format!("{topic}.properties"));
    let input = directory.join("logs/*.log");
    fs::write(&file, format!("source=file\nsource.paths={}\nto={topic}\n", input.display()))?;

    let mut command = keld_command(keld);
    command.args(["pipe", "run"]).arg(file).args(["-b", broker]);
    Ok(command)
}

fn rsyslog(directory: &Path, broker: &str, topic: &str) -> anyhow::Result<Command> {
    let config = include_str!("logs/rsyslog.conf")
        .replace("$DIRECTORY", &directory.to_string_lossy())
        .replace("$BROKER", broker)
        .replace("$TOPIC", topic);
    fs::write(directory.join("rsyslog.conf"), config)?;
    fs::write(directory.join("access.rulebase"), include_str!("logs/access.rulebase"))?;

    let mut command = Command::new(RSYSLOG);
    command.args(["-n", "-iNONE", "-f"]).arg(directory.join("rsyslog.conf"));
    Ok(command)
}

/// Waits for the records, and checks by the sum of their sizes that each line was parsed once.
async fn check_output(
    env: Env,
    config: ClientConfig,
    topic: String,
    lines: u64,
) -> anyhow::Result<()> {
    let client = Client::connect(env, config).await?;
    let builder = Consumer::builder(&client).isolation(IsolationLevel::ReadCommitted);
    let mut consumer = builder.offset_reset(OffsetReset::Earliest).build()?;
    consumer.assign([TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0))])?;

    let mut progressed = now();
    let mut count = 0;
    let mut sum = 0;
    while count < lines {
        ensure!(
            progressed.elapsed() < TIMEOUT,
            "no record after the first {count} for {TIMEOUT:?}"
        );
        for record in consumer.poll(Duration::from_secs(1)).await? {
            let value: Value = serde_json::from_slice(&record.value.unwrap_or_default())?;
            let bytes = value.get("attrs").unwrap_or(&value)["bytes"].as_u64();
            sum += bytes.with_context(|| format!("a line was not parsed: {value}"))?;
            count += 1;
            progressed = now();
        }
    }
    ensure!(sum == (0..lines).sum::<u64>(), "lines are repeated or missing");
    Ok(())
}
