//! Schema registry performance and the overhead of schema validation.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use keld_env::os::free_port;
use serde_json::{Value, json};

use super::startup::rest;
use super::support::{BATCH, left, put};
use crate::http::{Connection, get, post};
use crate::metric::Metrics;
use crate::raw_driver::{Client, EVENT_SCHEMA, NewTopic, Replicas};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, derive, describe, run_client};

/// The benchmark scenario for the Schema Registry and schema validation.
pub(crate) const SCENARIO: Scenario = Scenario { id: "schemas", title: "Schema Registry", cases };

const REGISTRY: &[&str] = &[
    "registered_s",
    "more_rss_mb",
    "lookups_s",
    "p50_ms",
    "p99_ms",
    "p999_ms",
    "cpu_us_request",
    "ready_s",
];

const VALIDATION: &[&str] = &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "p50_ms", "p99_ms"];

/// The longest time that the Schema Registry benchmark waits for any one step.
const TIMEOUT: Duration = Duration::from_mins(2);

const TOPIC: &str = "visits";

fn cases(plan: Plan) -> Vec<Case> {
    let schemas = plan.amount(10_000);
    let registry = move |testbed: &mut Testbed, subject| registry(testbed, subject, schemas);
    let mut cases = vec![
        alone("10,000 Avro schemas", Subject::KeldFsync, REGISTRY, registry)
            .limit("more_rss_mb", 100.0)
            .limit("lookups_s", 20_000.0)
            .limit("p99_ms", 2.0)
            .limit("ready_s", 0.3)
            .takes(30)
            .memory(64 << 20),
    ];
    let requests = plan.amount(16_000);
    for validation in ["none", "id", "structure"] {
        let run =
            move |testbed: &mut Testbed, subject| checked(testbed, subject, validation, requests);
        let name = format!("validation: {validation}");
        cases.push(
            alone(name, Subject::KeldReplicated, VALIDATION, run)
                .takes(5)
                .memory(requests * BATCH * 1024),
        );
    }
    cases
}

/// Builds a benchmark case that runs only on Keld.
fn alone(
    name: impl Into<String>,
    subject: Subject,
    metrics: &'static [&'static str],
    run: impl Fn(&mut Testbed, Subject) -> anyhow::Result<Metrics> + 'static,
) -> Case {
    let comparison = Comparison { ours: subject, theirs: Subject::Kafka };
    case(name, false, &[comparison], metrics, run).only(subject).with_own_servers()
}

/// Starts a node and returns it with the address of its Schema Registry.
fn start(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<(Server, SocketAddr)> {
    let registry = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
    let listener = format!("http://{registry}");
    let options = [("keld.registry.listeners", &*listener)];
    let server = Server::start(subject.program(), testbed.tools(), &options)?;
    wait_until_ready(&server, registry)?;
    Ok((server, registry))
}

fn registry(testbed: &mut Testbed, subject: Subject, schemas: u64) -> anyhow::Result<Metrics> {
    let (mut server, address) = start(testbed, subject)?;
    rest(&|| server.cpu())?;
    let resident = |server: &Server| anyhow::Ok(server.footprint()?.memory.resident as f64 / 1e6);
    let idle_mb = resident(&server)?;
    let began = now();
    register_all(address, schemas)?;
    let registered_s = schemas as f64 / began.elapsed().as_secs_f64();
    rest(&|| server.cpu())?;
    let more_mb = resident(&server)? - idle_mb;

    let mut client = testbed.tools().own("raw")?;
    client.args(["lookups", "--bootstrap", &address.to_string()]);
    client.args(["--schemas", &schemas.to_string()]);
    client.args(["--seconds", &testbed.plan().seconds(5).to_string()]);
    let mut figures = beside(&server, client)?;
    let lookups_s = figures.get("requests_s").copied().context("the result has no lookup rate")?;

    server.stop()?;
    server.spawn()?;
    wait_until_ready(&server, address)?;
    let answer = ask(address, &format!("/schemas/ids/{schemas}"))?;
    ensure!(answer == 200, "a schema lookup returned HTTP {answer} after startup");
    put(&mut figures, "ready_s", server.started().elapsed());
    figures.insert("idle_rss_mb".to_owned(), idle_mb);
    figures.insert("more_rss_mb".to_owned(), more_mb);
    figures.insert("registered_s".to_owned(), registered_s);
    figures.insert("lookups_s".to_owned(), lookups_s);
    server.kill()?;
    Ok(figures)
}

/// Produces events to a topic with the given `keld.schema.validation` mode.
fn checked(
    testbed: &mut Testbed,
    subject: Subject,
    validation: &str,
    requests: u64,
) -> anyhow::Result<Metrics> {
    let (mut server, registry) = start(testbed, subject)?;
    let id = register(&mut Connection::open(registry)?, &format!("{TOPIC}-value"), EVENT_SCHEMA)?;
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let validation = ("keld.schema.validation", validation);
    let configs = subject.topic_options().iter().copied().chain([validation]).map(own).collect();
    let mut client = Client::connect(server.address())?;
    client
        .create_topics(&[NewTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replicas: Replicas::Count(1),
            configs,
        }])?
        .none()?;
    client.wait_for_leaders(&[TOPIC.to_owned()], TIMEOUT)?;
    client.wait_until_served(TOPIC, 1, TIMEOUT)?;
    let produce = |requests: u64| {
        let mut produce = testbed.tools().raw("produce", server.address(), TOPIC)?;
        produce.args(["--requests", &requests.to_string(), "--depth", "5"]);
        produce.args(["--records", &BATCH.to_string(), "--schema", &id.to_string()]);
        anyhow::Ok(produce)
    };
    // Warm up, because the broker loads a schema on first use.
    run_client(produce(1)?)?;
    let figures = beside(&server, produce(requests)?)?;
    server.kill()?;
    Ok(figures)
}

/// Runs the load client process `client`, and returns its metrics together with the resource use of
/// `server`.
fn beside(server: &Server, client: Command) -> anyhow::Result<Metrics> {
    let before = server.cpu()?;
    let mut figures = run_client(client)
        .with_context(|| format!("the server's last output: {}", server.output_tail()))?;
    describe(server.footprint()?, server.cpu()? - before, &mut figures);
    derive(&mut figures);
    Ok(figures)
}

/// Polls until the registry has loaded its schemas.
fn wait_until_ready(server: &Server, registry: SocketAddr) -> anyhow::Result<()> {
    let began = now();
    while !matches!(ask(registry, "/status/ready"), Ok(200)) {
        left(began, TIMEOUT).with_context(|| format!("last output: {}", server.output_tail()))?;
        pause(Duration::from_micros(500));
    }
    Ok(())
}

/// Sends a GET request on a new connection and returns the status code.
fn ask(registry: SocketAddr, path: &str) -> anyhow::Result<u16> {
    let mut connection = Connection::open(registry)?;
    connection.send(&get(path, ""))?;
    Ok(connection.answer()?.status)
}

/// Registers `schemas` schemas sequentially, which get IDs starting at 1.
fn register_all(registry: SocketAddr, schemas: u64) -> anyhow::Result<()> {
    let mut connection = Connection::open(registry)?;
    for number in 1..=schemas {
        let id = register(&mut connection, &format!("topic{number}-value"), &schema(number))?;
        ensure!(id == number, "schema {number} got the id {id}");
    }
    Ok(())
}

/// Registers a schema as the next version of `subject` and returns its ID.
fn register(connection: &mut Connection, subject: &str, schema: &str) -> anyhow::Result<u64> {
    let body = json!({ "schema": schema }).to_string();
    connection.send(&post(&format!("/subjects/{subject}/versions"), &body))?;
    let answer = connection.answer()?;
    let text = String::from_utf8_lossy(answer.body);
    ensure!(answer.status == 200, "{subject} was refused with {}: {text}", answer.status);
    let answer: Value = serde_json::from_str(&text)?;
    answer["id"].as_u64().with_context(|| format!("no id in {answer}"))
}

/// Generates the text of a schema with ten fields. Each `number` gives a different schema.
fn schema(number: u64) -> String {
    let types = ["string", "long", "int", "double", "boolean"];
    let field = |(at, kind): (usize, &str)| json!({ "name": format!("field{at}"), "type": kind });
    let fields: Vec<Value> = types.into_iter().cycle().take(10).enumerate().map(field).collect();
    json!({
        "type": "record",
        "name": format!("Event{number}"),
        "namespace": "com.example.events",
        "doc": "What happened",
        "fields": fields,
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::schema;

    #[test]
    fn generated_schemas_differ_by_index() {
        assert!(schema(7).contains("Event7"));
        assert_ne!(schema(1), schema(2));
    }
}
