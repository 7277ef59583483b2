//! Connection tests: version negotiation, malformed responses and unresponsive brokers.

use crate::fake_broker::{FakeBroker, HOST, PORT};
use keld_client::{Client, ClientConfig, ClientError, parse_addresses};
use keld_env::sim::Simulation;
use keld_env::{Address, Env};
use keld_types::TopicName;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::time::Duration;

pub(crate) fn config() -> ClientConfig {
    ClientConfig::new(parse_addresses(&format!("{HOST}:{PORT}")).expect("an address"))
}

#[test]
fn api_versions_falls_back_to_the_version_of_an_older_broker() {
    for newest in [0, 2, 3] {
        let mut simulation = Simulation::new(7);
        let (broker, _process) = FakeBroker::start(&mut simulation, 1);
        broker.state().api_versions_max = newest;
        let process = simulation.process("client");
        let env = process.env().clone();
        let connected = simulation.run(&process, async move {
            let client = Client::connect(env, config()).await?;
            Ok::<_, ClientError>(client.metadata().brokers.len())
        });
        assert_eq!(connected, Ok(Ok(1)), "newest version {newest}");
    }
}

#[test]
fn errors_name_the_unreachable_broker_or_missing_topic() {
    let mut simulation = Simulation::new(1);
    let (_broker, _process) = FakeBroker::start(&mut simulation, 1);
    let process = simulation.process("client");
    let env = process.env().clone();
    let (nobody, topic) = simulation
        .run(&process, async move {
            let mut absent = config();
            absent.bootstrap = parse_addresses("nobody:9092").expect("an address");
            absent.api_timeout = Duration::from_secs(2);
            let nobody = Client::connect(env.clone(), absent).await.expect_err("nobody is there");
            let client = Client::connect(env, config()).await.expect("the broker is there");
            let topic = client.topic(&TopicName::new("missing"), false).await;
            (nobody, topic.expect_err("no such topic"))
        })
        .expect("ends");
    assert!(nobody.to_string().contains("nobody:9092"), "{nobody}");
    assert!(nobody.advice().is_some());
    assert_eq!(topic.to_string(), "topic missing does not exist (UNKNOWN_TOPIC_OR_PARTITION)");
}

/// A listener that replies to each connection's first bytes with `answer`, or never if `None`.
async fn answer_with(env: Env, answer: Option<Vec<u8>>) {
    answer_on(HOST, env, answer).await;
}

async fn answer_on(host: &str, env: Env, answer: Option<Vec<u8>>) {
    let address = Address { host: host.to_owned(), port: PORT };
    let mut listener = env.network.listen(address, 4).await.expect("a free port");
    let mut kept = Vec::new();
    loop {
        let (mut stream, _) = poll_fn(|cx| listener.poll_accept(cx)).await.expect("accepts");
        let mut chunk = [0; 1024];
        poll_fn(|cx| stream.poll_read(cx, &mut chunk)).await.ok();
        if let Some(answer) = &answer {
            let slice = [IoSlice::new(answer)];
            poll_fn(|cx| stream.poll_write(cx, &slice)).await.ok();
        }
        kept.push(stream);
    }
}

#[test]
fn a_hung_broker_does_not_hold_up_a_request_that_any_broker_can_answer() {
    let mut simulation = Simulation::new(5);
    let (_broker, _process) = FakeBroker::start(&mut simulation, 1);
    let hung = simulation.process("hung");
    hung.env().spawn.spawn("server", Box::pin(answer_on("hung", hung.env().clone(), None)));
    let process = simulation.process("client");
    let env = process.env().clone();

    let mut config = config();
    config.bootstrap.insert(0, Address { host: "hung".to_owned(), port: PORT });
    config.api_timeout = Duration::from_secs(3);
    let connected = simulation.run(&process, async move {
        let client = Client::connect(env, config).await?;
        Ok::<_, ClientError>(client.metadata().brokers.len())
    });
    assert_eq!(connected, Ok(Ok(1)));
}

fn connect_to(answer: Option<Vec<u8>>) -> ClientError {
    let mut simulation = Simulation::new(3);
    let server = simulation.process(HOST);
    server.env().spawn.spawn("server", Box::pin(answer_with(server.env().clone(), answer)));
    let process = simulation.process("client");
    let env = process.env().clone();
    let mut config = config();
    config.request_timeout = Duration::from_secs(1);
    config.api_timeout = Duration::from_secs(3);
    simulation
        .run(&process, async move { Client::connect(env, config).await.expect_err("no broker") })
        .expect("ends")
}

#[test]
fn malformed_responses_and_timeouts_fail_the_connection_with_a_reason() {
    let huge = [&i32::MAX.to_be_bytes()[..], &[0; 8]].concat();
    for (answer, told) in [
        (None, "took longer than 1000 ms"),
        (Some(huge), "frame length 2147483647 is larger than"),
        (Some((-1i32).to_be_bytes().to_vec()), "invalid frame length -1"),
        (Some(vec![0, 0, 0, 4, 0, 0, 0, 99]), "received correlation ID 99, expected 0"),
        (Some(vec![0, 0, 0, 2, 0, 0]), "received a response without a header"),
        (Some(vec![0, 0, 0, 6, 0, 0, 0, 0, 0, 0]), "ApiVersions"),
        (Some(b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec()), "frame length 1213486160"),
    ] {
        let error = connect_to(answer).to_string();
        assert!(error.contains(told), "{told}: {error}");
    }
}

thread_local! {
    /// This test's log output. Each test runs its simulation on its own thread.
    static LOGGED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct Logged;

impl io::Write for Logged {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOGGED.with_borrow_mut(|logged| logged.extend_from_slice(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn an_unresponsive_broker_is_logged_once_while_retrying() {
    tracing_subscriber::fmt().with_ansi(false).with_writer(|| Logged).init();
    for (is_listening, reason) in
        [(false, "cannot connect to broker:9092"), (true, "no response from broker:9092")]
    {
        let mut simulation = Simulation::new(4);
        let server = simulation.process(HOST);
        if is_listening {
            let answer = answer_with(server.env().clone(), None);
            server.env().spawn.spawn("server", Box::pin(answer));
        }
        let process = simulation.process("client");
        let env = process.env().clone();
        let gave_up = simulation.run(&process, async move {
            let mut config = config();
            config.api_timeout = Duration::from_secs(10);
            Client::connect(env, config).await.is_err()
        });
        assert_eq!(gave_up, Ok(true));
        let told = String::from_utf8(LOGGED.take()).expect("text");
        assert_eq!(told.matches("still trying").count(), 1, "{told}");
        assert!(told.contains(reason), "{told}");
    }
}
