//! Ordinary `acks=all` workloads, on brokers with their default settings.

use std::process::Command;

use crate::floor;
use crate::metric::{
    CPU_PER_GB, CPU_PER_RECORD, CPU_PER_REQUEST, MB_S, Metric, Metrics, P50, P99, REQUESTS_S,
};
use crate::scenario::{Case, Run, Scenario};
use crate::secure_listener;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;
use crate::warm_up::{ONE_NODE, THREE_NODES};

pub(super) const SCENARIO: Scenario = Scenario {
    id: "defaults",
    // Keld's default runs between the baseline and the floor, from which it differs least.
    subjects: &[
        Subject::Kafka,
        Subject::KeldReplicated,
        Subject::BaselineFsync,
        Subject::KeldFsync,
    ],
    cases: CASES,
    is_soak: false,
};

const CASES: &[Case] = &[
    small("100 B records, 8 connections", |testbed, subject| single_records(testbed, subject, 8)),
    headline(small("100 B records, 64 connections", |testbed, subject| {
        single_records(testbed, subject, 64)
    })),
    headline(small("100 B records, one at a time", |testbed, subject| {
        single_records(testbed, subject, 1)
    })),
    small("offset commits, 16 groups", commit_offsets),
    Case {
        extra_subjects: &[Subject::Floor],
        ..case("idempotent librdkafka, 1 partition", THROUGHPUT, 3.9, |testbed, subject| {
            produce(testbed, subject, 1, IDEMPOTENT)
        })
    },
    case("idempotent librdkafka, 64 partitions", THROUGHPUT, 3.2, |testbed, subject| {
        produce(testbed, subject, 64, &[IDEMPOTENT, KEYED].concat())
    }),
    case("keyed librdkafka, 12 partitions", THROUGHPUT, 2.4, |testbed, subject| {
        produce(testbed, subject, 12, KEYED)
    }),
    Case {
        jit_seconds: 30,
        ..case("TLS and SCRAM, 12 partitions", THROUGHPUT, 3.0, produce_with_tls)
    },
    Case {
        jit_seconds: 15,
        ..case("zstd, 12 partitions", THROUGHPUT, 2.8, |testbed, subject| {
            produce(testbed, subject, 12, &[KEYED, ZSTD].concat())
        })
    },
    headline(case("Java producer, 1 partition", THROUGHPUT, 8.8, produce_with_java)),
    Case {
        headlines: 1,
        jit_seconds: 45,
        ..case("end-to-end latency", &[P50, P99, CPU_PER_RECORD], 5.4, latency)
    },
    case("backlog read", THROUGHPUT, 4.1, read_backlog),
    Case {
        headlines: 1,
        jit_seconds: 210,
        setup: Some(&THREE_NODES),
        ..case("3 replicas, 1 partition", THROUGHPUT, 3.0, |testbed, subject| {
            produce(testbed, subject, 1, LARGE_BATCHES)
        })
    },
];

const REQUESTS: &[Metric] = &[REQUESTS_S, CPU_PER_REQUEST];
const THROUGHPUT: &[Metric] = &[MB_S, CPU_PER_GB];

const IDEMPOTENT: &[&str] = &["-X", "batch.size=65536", "-X", "enable.idempotence=true"];
const LARGE_BATCHES: &[&str] = &["-X", "batch.size=1000000"];
const KEYED: &[&str] = &["--keyed"];
const ZSTD: &[&str] = &["--json", "-X", "compression.codec=zstd"];

const REQUEST_SECONDS: u64 = 2;
const LATENCY_SECONDS: u64 = 4;
const LIBRDKAFKA_RECORDS: u64 = 200_000;
const JAVA_RECORDS: u64 = 150_000;
const BACKLOG_RECORDS: u64 = 500_000;

/// Runs Kafka's `ProducerPerformance` and converts its summary to JSON. `$0` is the record count.
const JAVA_SCRIPT: &str = r#"set -o pipefail; "$@" | awk -v n="$0" '/steady state records sent/ {
    printf "{\"records\":%.0f,\"bytes\":%.0f,\"mb_s\":%f}\n", n, n * 1024, $6 * 1024 / 1e6 }'"#;

const fn case(name: &'static str, metrics: &'static [Metric], seconds: f64, run: Run) -> Case {
    let setup = Some(&ONE_NODE);
    Case { name, extra_subjects: &[], metrics, headlines: 0, jit_seconds: 0, setup, seconds, run }
}

/// A case of small requests, for which both floors are a bound.
const fn small(name: &'static str, run: Run) -> Case {
    Case {
        extra_subjects: &[Subject::Floor, Subject::FloorUnsynced],
        ..case(name, REQUESTS, 2.7, run)
    }
}

const fn headline(case: Case) -> Case {
    Case { headlines: 1, ..case }
}

/// Sends one record per request, with one request in flight and one partition per connection.
fn single_records(
    testbed: &mut Testbed,
    subject: Subject,
    connections: usize,
) -> anyhow::Result<Metrics> {
    let mut driver = closed_loop(testbed, subject, "produce", connections)?;
    driver.args(["--record-size", "100"]);
    testbed.measure(subject, driver)
}

/// Commits one offset per request, with one group per connection.
fn commit_offsets(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    if subject.program().is_keld() {
        // The warm-up has created the topic.
        let mut client = testbed.cluster(subject)?.client()?;
        client.alter_topic("__consumer_offsets", subject.topic_options())?;
    }
    let driver = closed_loop(testbed, subject, "offset-commit", 16)?;
    testbed.measure(subject, driver)
}

/// The raw driver's command, for a new topic with as many partitions as connections.
fn closed_loop(
    testbed: &mut Testbed,
    subject: Subject,
    kind: &str,
    connections: usize,
) -> anyhow::Result<Command> {
    let topic = testbed.fresh_topic(subject, connections, &[])?;
    let mut driver = testbed.raw(subject, kind, &topic)?;
    let count = connections.to_string();
    driver.args(["--partitions", &count, "--connections", &count]);
    driver.args(["--seconds", &testbed.plan().seconds(REQUEST_SECONDS).to_string()]);
    Ok(driver)
}

/// Writes 1 KiB records with librdkafka, whose command also gets `arguments`.
fn produce(
    testbed: &mut Testbed,
    subject: Subject,
    partitions: usize,
    arguments: &[&str],
) -> anyhow::Result<Metrics> {
    let mut producer = producer(testbed, subject, partitions)?;
    producer.args(arguments);
    testbed.measure(subject, producer)
}

fn produce_with_tls(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let mut producer = producer(testbed, subject, 12)?;
    secure_listener::connect_producer(producer.args(KEYED), testbed.cluster(subject)?.first())?;
    testbed.measure(subject, producer)
}

/// The command of a librdkafka producer for a new topic. Both properties have their defaults.
fn producer(testbed: &mut Testbed, subject: Subject, partitions: usize) -> anyhow::Result<Command> {
    // For large batches, the floor is faster if it appends them after their acks.
    let options = (subject == Subject::Floor).then_some(floor::BUFFERED);
    let topic = testbed.fresh_topic(subject, partitions, options.as_slice())?;
    let mut producer = testbed.librdkafka(subject, "produce", &topic)?;
    producer.args(["--partitions", &partitions.to_string(), "--size", "1024"]);
    producer.args(["--records", &testbed.plan().amount(LIBRDKAFKA_RECORDS).to_string()]);
    producer.args(["-X", "acks=all", "-X", "linger.ms=5"]);
    Ok(producer)
}

/// Writes 1 KiB records with `ProducerPerformance`. The rate excludes the first third of them,
/// during which the client's JVM compiles.
fn produce_with_java(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    let server = testbed.cluster(subject)?.first();
    let bootstrap = format!("bootstrap.servers={}", server.address());
    // Without a payload file, the tool would generate every byte randomly.
    let payload = server.directory().join("payload");
    std::fs::write(&payload, "x".repeat(1024))?;

    let count = testbed.plan().amount(JAVA_RECORDS);
    let (records, warm_up) = (count.to_string(), (count / 3).to_string());
    let java = testbed.tools().java(&["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"]);
    let mut client = Command::new("bash");
    client.args(["-c", JAVA_SCRIPT, &records]).arg(java.get_program()).args(java.get_args());
    client.args(["org.apache.kafka.tools.ProducerPerformance", "--topic", &topic]);
    client.args(["--num-records", &records, "--warmup-records", &warm_up, "--throughput", "-1"]);
    client.arg("--payload-file").arg(payload).args(["--command-property", &bootstrap]);
    testbed.measure(subject, client)
}

fn latency(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    let mut client = testbed.librdkafka(subject, "latency", &topic)?;
    let seconds = testbed.plan().seconds(LATENCY_SECONDS).to_string();
    client.args(["--rate", "1000", "--seconds", &seconds]);
    client.args(["--size", "1024", "-X", "acks=all", "-X", "linger.ms=0"]);
    client.args(["-C", "fetch.wait.max.ms=500", "-C", "fetch.min.bytes=1"]);
    testbed.measure(subject, client)
}

/// Reads records that were just written, and so are in the page cache.
fn read_backlog(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    let address = testbed.cluster(subject)?.address();
    let records = testbed.tools().fill(address, &topic, testbed.plan().amount(BACKLOG_RECORDS))?;
    // Writeback must not compete with the read.
    rustix::fs::sync();

    let mut consumer = testbed.librdkafka(subject, "consume", &topic)?;
    consumer.args(["--records", &records.to_string()]);
    // By default librdkafka stops fetching for a second whenever its queue is full.
    consumer.args(["-C", "fetch.queue.backoff.ms=10"]);
    testbed.measure(subject, consumer)
}
