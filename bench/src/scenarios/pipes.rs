//! The throughput and CPU time of topic-to-topic pipes, each in its own `keld pipe run` process.

mod orders;

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use keld_client::{
    Client, ClientConfig, Consumer, Env, IsolationLevel, OffsetReset, PartitionIndex, Producer,
    ProducerConfig, ProducerRecord, TopicName, TopicPartition, parse_addresses,
};
use keld_env::os::{OsRuntime, free_port};
use serde_json::Value;

use self::orders::{Format, Order};
use crate::child_process::{Background, output_of};
use crate::clock::now;
use crate::cluster::Cluster;
use crate::external_programs::{Tools, keld_command};
use crate::metric::{Metrics, PIPE_CPU, RECORDS_S};
use crate::procfs::Cpu;
use crate::scenario::{Case, Run, Scenario};
use crate::server_process::Server;
use crate::setup::{Plan, Setup};
use crate::system_under_test::{Program, Subject};
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "pipes",
    subjects: &[Subject::KeldFsync, Subject::BaselinePipe],
    cases: CASES,
    is_soak: false,
};

const CASES: &[Case] = {
    use Format::{Avro, Json, Protobuf};
    use Transform::{Convert, Filter, MaskAndCompute};
    &[
        case("JSON, filter", |it, subject| run(it, subject, Json, Filter)),
        case("JSON, mask and compute", |it, subject| run(it, subject, Json, MaskAndCompute)),
        case("JSON, convert", |it, subject| run(it, subject, Json, Convert)),
        case("Avro, filter", |it, subject| run(it, subject, Avro, Filter)),
        case("Avro, mask and compute", |it, subject| run(it, subject, Avro, MaskAndCompute)),
        case("Avro, convert", |it, subject| run(it, subject, Avro, Convert)),
        case("Protobuf, filter", |it, subject| run(it, subject, Protobuf, Filter)),
        case("Protobuf, mask and compute", |it, subject| {
            run(it, subject, Protobuf, MaskAndCompute)
        }),
        case("Protobuf, convert", |it, subject| run(it, subject, Protobuf, Convert)),
    ]
};

const SETUP: Setup = Setup { name: "orders in three formats", seconds: 8.0, start };

/// The number of orders in each input topic. It is even also in quick mode, so the last order is
/// paid and passes the filter.
const RECORDS: u64 = 80_000;

const REGISTRY_OPTION: &str = "keld.registry.listeners";

/// Timeout for writing an input topic, and for a pipe to copy it.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Transform {
    Filter,
    MaskAndCompute,
    Convert,
}

/// One run of a pipe, from the input topic of `format` to the empty topic `output`.
struct Pipe<'a> {
    keld: &'a Path,
    format: Format,
    transform: Transform,
    output: &'a str,
    records: u64,
}

const fn case(name: &'static str, run: Run) -> Case {
    let metrics = &[RECORDS_S, PIPE_CPU];
    Case {
        name,
        extra_subjects: &[],
        metrics,
        headlines: 0,
        jit_seconds: 0,
        setup: Some(&SETUP),
        seconds: 1.9,
        run,
    }
}

/// Starts a node with a Schema Registry, and writes the input topics.
fn start(program: Program, tools: &Tools, plan: Plan) -> anyhow::Result<Cluster> {
    let registry = format!("http://127.0.0.1:{}", free_port()?);
    let cluster =
        Cluster::start(program, tools, 1, |server| server.configure(REGISTRY_OPTION, &registry))?;
    let server = cluster.first();
    let records = plan.amount(RECORDS);

    for format in Format::ALL {
        let topic = format.topic();
        cluster.create_topic(topic, &cluster.on_all_nodes(1), &[])?;
        let target_id = register(server, tools, &format!("{topic}-target"), format)?;
        let schema_id = match format {
            Format::Json => target_id,
            Format::Avro | Format::Protobuf => {
                register(server, tools, &format!("{topic}-value"), format)?
            }
        };
        with_client(server, |env, config| write_input(env, config, format, schema_id, records))?;
    }

    // The first pipe creates internal topics.
    let output = "warm-up";
    cluster.create_topic(output, &cluster.on_all_nodes(1), &[])?;
    let transform = Transform::Filter;
    Pipe { keld: &tools.keld, format: Format::Avro, transform, output, records }.measure(server)?;
    Ok(cluster)
}

fn run(
    testbed: &mut Testbed,
    subject: Subject,
    format: Format,
    transform: Transform,
) -> anyhow::Result<Metrics> {
    let output = testbed.fresh_topic(subject, 1, &[])?;
    let keld = match subject {
        Subject::BaselinePipe => testbed.tools().baseline()?.to_owned(),
        _ => testbed.tools().keld.clone(),
    };
    let records = testbed.plan().amount(RECORDS);
    let pipe = Pipe { keld: &keld, format, transform, output: &output, records };
    pipe.measure(testbed.cluster(subject)?.first())
}

impl Pipe<'_> {
    /// Measures from the start of the process until the last record is committed, and checks the
    /// number of output records.
    fn measure(&self, server: &Server) -> anyhow::Result<Metrics> {
        // The file's name is the pipe's, so no run resumes from the position of another.
        let file = server.directory().join(format!("{}.properties", self.output));
        fs::write(&file, self.properties())?;
        let log_path = file.with_extension("out");
        let log = File::create(&log_path)?;
        let mut command = keld_command(self.keld);
        command.args(["pipe", "run"]).arg(&file).args(["-b", &server.address().to_string()]);
        command.args(["-X", &format!("schema.registry.url={}", server.option(REGISTRY_OPTION)?)]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);

        let began = now();
        let process = Background::start(&mut command)?;
        let (topic, last_key) = (TopicName::new(self.output), self.records.to_string());
        let counted = with_client(server, |env, config| count_output(env, config, topic, last_key));
        let seconds = began.elapsed().as_secs_f64();
        let cpu = Cpu::of(process.0.id())?;
        // A killed pipe could leave a transaction open, for which the next one would wait.
        process.terminate()?;

        let log = fs::read_to_string(log_path)?;
        let count = counted.with_context(|| format!("the pipe printed {log:?}"))?;
        let expected = self.output_records();
        ensure!(count == expected, "the pipe wrote {count} of {expected} records: {log}");

        let mut metrics = Metrics::new();
        RECORDS_S.set(&mut metrics, self.records as f64 / seconds);
        PIPE_CPU.set(&mut metrics, cpu.total() * 1e6 / self.records as f64);
        Ok(metrics)
    }

    fn properties(&self) -> String {
        let input = self.format.topic();
        let steps = match self.transform {
            Transform::Filter => "step.1=filter .state = paid".to_owned(),
            Transform::MaskAndCompute => {
                "step.1=mask .card keep 4\nstep.2=compute .twice = .count * 2".to_owned()
            }
            Transform::Convert => format!("step.1=convert {input}-target"),
        };
        format!("from={input}\nto={}\n{steps}\n", self.output)
    }

    fn output_records(&self) -> u64 {
        match self.transform {
            Transform::Filter => {
                (1..=self.records).filter(|id| Order(*id).is_paid()).count() as u64
            }
            Transform::MaskAndCompute | Transform::Convert => self.records,
        }
    }
}

/// Registers the schema of `format` under `subject`, and returns its ID.
fn register(server: &Server, tools: &Tools, subject: &str, format: Format) -> anyhow::Result<u32> {
    let (extension, schema) = format.schema();
    let file = server.directory().join(format!("{subject}.{extension}"));
    fs::write(&file, schema)?;

    let mut command = keld_command(&tools.keld);
    command.args(["schema", "register", subject]).arg(file);
    command.args(["-o", "json", "-b", &server.address().to_string()]);
    let response: Value = serde_json::from_str(&output_of(command)?)?;
    Ok(u32::try_from(response["id"].as_u64().with_context(|| format!("no ID in {response}"))?)?)
}

/// Runs a task of `keld-client` to completion.
pub(super) fn with_client<T, Task>(
    server: &Server,
    task: impl FnOnce(Env, ClientConfig) -> Task,
) -> anyhow::Result<T>
where
    T: Send + 'static,
    Task: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let runtime = OsRuntime::start(1, 1)?;
    let config = ClientConfig::new(parse_addresses(&server.address().to_string())?);
    runtime.block_on(task(runtime.env(), config)).context("the client panicked")?
}

/// Writes the orders 1 to `records`, each with its number as the key.
async fn write_input(
    env: Env,
    config: ClientConfig,
    format: Format,
    schema_id: u32,
    records: u64,
) -> anyhow::Result<()> {
    let client = Client::connect(env, config).await?;
    let producer = Producer::new(&client, ProducerConfig::default())?;
    let topic = TopicName::new(format.topic());
    let mut deliveries = Vec::new();
    for id in 1..=records {
        let record = ProducerRecord::new(topic.clone(), Order(id).encode(format, schema_id));
        deliveries.push(producer.send(record.with_key(id.to_string())).await?);
    }
    producer.close(TIMEOUT).await?;
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

/// Counts the committed records of `topic`, up to the one with `last_key`.
async fn count_output(
    env: Env,
    config: ClientConfig,
    topic: TopicName,
    last_key: String,
) -> anyhow::Result<u64> {
    let client = Client::connect(env, config).await?;
    let mut consumer = Consumer::builder(&client)
        .isolation(IsolationLevel::ReadCommitted)
        .offset_reset(OffsetReset::Earliest)
        .build()?;
    consumer.assign([TopicPartition::new(topic, PartitionIndex::new(0))])?;

    let began = now();
    let mut count = 0;
    loop {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        count += records.len() as u64;
        if records.last().and_then(|record| record.key.as_deref()) == Some(last_key.as_bytes()) {
            return Ok(count);
        }
        ensure!(began.elapsed() < TIMEOUT, "only {count} records within {TIMEOUT:?}");
    }
}
