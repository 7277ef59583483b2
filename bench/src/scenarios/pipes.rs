//! Benchmarks pipes, Keld's built-in connectors. It measures the latency of high-priority events
//! under overload, and compares the file source with rsyslog.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use hdrhistogram::Histogram;
use keld_env::os::free_port;
use serde_json::Value;

use super::support::{left, put};
use crate::footprint_broker_process::complete;
use crate::http::{Connection, post};
use crate::metric::Metrics;
use crate::procfs::{Cpu, Footprint};
use crate::raw_driver::Client;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::{Program, Subject};
use crate::testbed::{Testbed, derive, describe};
use crate::topic_admin::Admin;

/// The benchmark scenario for pipes, Keld's built-in connectors.
pub(crate) const SCENARIO: Scenario = Scenario { id: "events", title: "Connectors", cases };

const RSYSLOG: [Comparison; 1] =
    [Comparison { ours: Subject::KeldFsync, theirs: Subject::Rsyslog }];

/// The longest time that the connector benchmark waits for any one step.
pub(super) const TIMEOUT: Duration = Duration::from_mins(5);
const STEP: Duration = Duration::from_millis(2);

fn cases(plan: Plan) -> Vec<Case> {
    let seconds = plan.seconds(15);
    let lines = plan.amount(2_000_000);
    let metrics = &["records_s", "cpu_us_record", "peak_rss_mb"];
    let chatter = case(
        "critical events under 3× overload",
        false,
        &RSYSLOG,
        &["p50_ms", "p99_ms", "max_ms", "lost", "overload", "offered_s", "kept_s", "taken_s"],
        move |testbed, _| critical(testbed, seconds),
    )
    .only(Subject::KeldFsync);
    let cases = vec![
        chatter.limit("p99_ms", 20.0).limit("lost", 0.0),
        case("log file", false, &RSYSLOG, metrics, move |testbed, subject| {
            file(testbed, subject, lines)
        }),
    ];
    cases.into_iter().map(|case| case.with_own_servers().takes(40)).collect()
}

/// A helper process, killed when dropped.
pub(super) struct ChildProcess(pub(super) Child);

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // The child is not reaped yet, so its PID cannot have been reused.
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

impl ChildProcess {
    pub(super) fn start(mut command: Command) -> anyhow::Result<Self> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self(command.spawn().with_context(|| format!("cannot start {command:?}"))?))
    }
}

pub(super) fn node(testbed: &mut Testbed) -> anyhow::Result<Server> {
    let folders = testbed.tools().scratch.display().to_string();
    let options = [("keld.pipes.enable", "true"), ("keld.pipes.folders", &folders)];
    Server::start(Program::Keld, testbed.tools(), &options)
}

/// Creates a pipe (a built-in connector) on the node.
pub(super) fn declare(
    testbed: &Testbed,
    node: &Server,
    name: &str,
    settings: &[String],
) -> anyhow::Result<()> {
    let mut command = Command::new(&testbed.tools().keld);
    command.args(["pipe", "create", name, "-b", &node.address().to_string()]);
    for setting in settings {
        command.args(["-c", setting]);
    }
    complete(command)
}

/// The end offset of a single-partition topic, or 0 if it does not exist yet.
pub(super) fn end(client: &mut Client, topic: &str) -> u64 {
    let ends = client.ends(topic, 1).ok().flatten().unwrap_or_default();
    ends.into_iter().next().and_then(|end| u64::try_from(end).ok()).unwrap_or_default()
}

/// Measures a connector's ingestion into a topic, from the first record after offset `from` until
/// `records` records have been added.
pub(super) fn measure_ingestion(
    node: &Server,
    worker: u32,
    topic: &str,
    (from, records): (u64, u64),
) -> anyhow::Result<Metrics> {
    let (mut client, waited) = (Client::connect(node.address())?, now());
    let before = Cpu::of(worker)?;
    while end(&mut client, topic) <= from {
        left(waited, TIMEOUT).context("no record arrived")?;
        pause(STEP);
    }
    let began = now();
    while end(&mut client, topic) < from + records {
        left(began, TIMEOUT).with_context(|| format!("{} came", end(&mut client, topic) - from))?;
        pause(STEP);
    }
    let mut figures = Metrics::new();
    put(&mut figures, "seconds", began.elapsed());
    describe(Footprint::of(worker)?, Cpu::of(worker)? - before, &mut figures);
    figures.insert("records".to_owned(), records as f64);
    derive(&mut figures);
    Ok(figures)
}

/// The number of threads that send low-priority events. Each waits for its response, so it takes
/// many to overload the node.
const DEBUG_SENDERS: u32 = 48;

/// The number of low-priority events in the body of each HTTP request.
const BODY_EVENTS: u64 = 500;

/// How many low-priority events were sent, and how many the node wrote or dropped according to its
/// HTTP responses.
#[derive(Clone, Copy, Default)]
struct EventCounts {
    sent: u64,
    written: u64,
    /// The number of events that the node dropped by sampling or load shedding.
    left_out: u64,
}

/// Sends HTTP requests with low-priority events, with the interval `apart` between them, until
/// `is_over` is set.
fn send_debug_events(
    at: SocketAddr,
    level: &str,
    apart: Duration,
    is_over: &AtomicBool,
) -> anyhow::Result<EventCounts> {
    let event = format!("{{\"level\":\"{level}\",\"msg\":\"{}\"}}", "x".repeat(100));
    let body = format!("[{}]", vec![event; usize::try_from(BODY_EVENTS)?].join(","));
    let (request, mut connection) = (post("/", &body), Connection::open(at)?);
    let (mut told, mut due) = (EventCounts::default(), now());
    while !is_over.load(Ordering::Relaxed) {
        pause(due.saturating_duration_since(now()));
        due += apart;
        connection.send(&request)?;
        let answer = connection.answer()?;
        ensure!(answer.status == 200, "{}", String::from_utf8_lossy(answer.body));
        let counts: Value = serde_json::from_slice(answer.body)?;
        let count = |name: &str| counts[name].as_u64().unwrap_or_default();
        told.sent += BODY_EVENTS;
        told.written += count("written");
        told.left_out += count("sampled") + count("shed");
    }
    Ok(told)
}

/// Runs the closure `beside` while `senders` threads send low-priority events to an HTTP source
/// connector at the address `at`. The events have the log level `level`. `apart` is the interval
/// between one thread's requests.
fn under_debug_load<T>(
    at: SocketAddr,
    senders: u32,
    level: &str,
    apart: Duration,
    beside: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(EventCounts, T)> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let senders: Vec<_> = (0..senders)
            .map(|_| scope.spawn(|| send_debug_events(at, level, apart, &is_over)))
            .collect();
        let done = beside();
        is_over.store(true, Ordering::Relaxed);
        let mut all = EventCounts::default();
        for sender in senders {
            let told = sender.join().map_err(|_| anyhow::anyhow!("a sender panicked"))??;
            all.sent += told.sent;
            all.written += told.written;
            all.left_out += told.left_out;
        }
        Ok((all, done?))
    })
}

/// The rate, per second, at which the connector benchmark sends high-priority (error level) events.
/// `SENDERS` threads take turns sending them.
const CRITICAL: u64 = 100;
const SENDERS: usize = 8;

/// Sends a critical event and waits until it is durable.
fn send_critical_event(connection: &mut Connection) -> anyhow::Result<()> {
    connection.send(&post("/", "{\"level\":\"error\",\"msg\":\"it matters\"}"))?;
    let status = connection.answer()?.status;
    ensure!(status == 200, "a critical event got HTTP {status}");
    Ok(())
}

/// Sends high-priority (critical) events at a fixed rate to the HTTP source at `at` for `seconds`,
/// and returns their latencies.
fn times(at: SocketAddr, seconds: u64) -> anyhow::Result<Histogram<u64>> {
    let began = now();
    thread::scope(|scope| {
        let send = |first| {
            move || {
                let mut connection = Connection::open(at)?;
                let mut times = Histogram::<u64>::new(3)?;
                for number in (first..seconds * CRITICAL).step_by(SENDERS) {
                    let due = began + Duration::from_micros(number * 1_000_000 / CRITICAL);
                    pause(due.saturating_duration_since(now()));
                    send_critical_event(&mut connection)?;
                    times.record(u64::try_from(due.elapsed().as_micros())?)?;
                }
                anyhow::Ok(times)
            }
        };
        let senders: Vec<_> = (0..SENDERS as u64).map(|first| scope.spawn(send(first))).collect();
        let mut all = Histogram::new(3)?;
        for sender in senders {
            all.add(sender.join().map_err(|_| anyhow::anyhow!("a sender panicked"))??)?;
        }
        Ok(all)
    })
}

fn critical(testbed: &mut Testbed, seconds: u64) -> anyhow::Result<Metrics> {
    let node = node(testbed)?;
    let at = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
    let listen = format!("source.listen={at}");
    declare(testbed, &node, "web", &["source=http".to_owned(), listen])?;
    let waited = now();
    while TcpStream::connect(at).is_err() {
        left(waited, TIMEOUT).context("the pipe is not listening")?;
        pause(STEP);
    }
    let wait = |seconds| {
        move || {
            pause(Duration::from_secs(seconds));
            Ok(())
        }
    };
    // The first events create the topics.
    send_critical_event(&mut Connection::open(at)?)?;
    under_debug_load(at, 1, "info", Duration::ZERO, wait(1))?;
    let (first, ()) = under_debug_load(at, 6, "debug", Duration::ZERO, wait(seconds.div_ceil(3)))?;
    let (alone, ()) = under_debug_load(at, 6, "info", Duration::ZERO, wait(seconds.div_ceil(3)))?;
    let taken_s = alone.written.max(first.written) as f64 / seconds.div_ceil(3) as f64;
    let apart =
        Duration::from_secs_f64(f64::from(DEBUG_SENDERS) * BODY_EVENTS as f64 / (3.0 * taken_s));
    let (offered, times) =
        under_debug_load(at, DEBUG_SENDERS, "debug", apart, || times(at, seconds))?;
    let mut client = Client::connect(node.address())?;
    let missing = (seconds * CRITICAL + 1).saturating_sub(end(&mut client, "events-critical"));
    ensure!(offered.sent == offered.written + offered.left_out, "the counters do not add up");
    // Low-priority events are acknowledged before they become visible.
    let written = first.written + offered.written;
    client.wait_for_end("events-debug", i64::try_from(written)?, Duration::from_secs(10))?;
    let kept = end(&mut client, "events-debug");
    ensure!(kept == written, "the topic has {kept} debug events");
    let mut figures = Metrics::new();
    for (name, part) in [("p50_ms", 0.5), ("p99_ms", 0.99), ("max_ms", 1.0)] {
        figures.insert(name.to_owned(), times.value_at_quantile(part) as f64 / 1e3);
    }
    figures.insert("lost".to_owned(), missing as f64);
    figures.insert("taken_s".to_owned(), taken_s);
    let offered_s = offered.sent as f64 / seconds as f64;
    figures.insert("offered_s".to_owned(), offered_s);
    figures.insert("kept_s".to_owned(), offered.written as f64 / seconds as f64);
    figures.insert("overload".to_owned(), offered_s / taken_s);
    Ok(figures)
}

fn file(testbed: &mut Testbed, subject: Subject, lines: u64) -> anyhow::Result<Metrics> {
    let node = node(testbed)?;
    let folder = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let path = folder.path().join("shop.log");
    let line = |number: u64| format!("INFO {number:010} {}\n", "x".repeat(83));
    let text: String = (0..lines).map(line).collect();
    fs::write(&path, text)?;
    Admin::connect(node.address())?.create_topic("lines", 1, 1, &[])?;
    if subject == Subject::Rsyslog {
        let conf = folder.path().join("rsyslog.conf");
        let text = format!(
            "global(workDirectory=\"{}\")\nmodule(load=\"imfile\")\nmodule(load=\"omkafka\")\n\
             template(name=\"line\" type=\"string\" string=\"%msg%\")\n\
             input(type=\"imfile\" File=\"{}\" Tag=\"shop\" reopenOnTruncate=\"on\")\n\
             action(type=\"omkafka\" broker=[\"{}\"] topic=\"lines\" template=\"line\" partitions.auto=\"on\" \
             confParam=[\"acks=all\", \"queue.buffering.max.messages={lines}\"] action.resumeRetryCount=\"-1\")\n",
            folder.path().display(),
            path.display(),
            node.address()
        );
        fs::write(&conf, text)?;
        let module = "/usr/lib/x86_64-linux-gnu/rsyslog/omkafka.so";
        ensure!(
            fs::exists(module)?,
            "rsyslog's Kafka output is missing: apt install rsyslog-kafka"
        );
        let mut command = Command::new("rsyslogd");
        command.args(["-n", "-i"]).arg(folder.path().join("pid")).arg("-f").arg(conf);
        let beside = ChildProcess::start(command)?;
        return measure_ingestion(&node, beside.0.id(), "lines", (0, lines));
    }
    let paths = format!("source.paths={}", path.display());
    declare(testbed, &node, "lines", &["source=file".to_owned(), "to=lines".to_owned(), paths])?;
    measure_ingestion(&node, node.pid()?, "lines", (0, lines))
}
