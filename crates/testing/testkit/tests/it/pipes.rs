//! Pipes with stock clients, killed nodes and failing sinks. Every event must be accounted for.

mod bad_records;
mod chained_copies;
mod connect_offsets;
mod csv_json_input;
mod debezium;
mod doc_examples;
mod failover_cut;
mod failover_fences;
mod file_to_file;
mod grpc;
mod hidden_fields;
mod iceberg_columns;
mod iceberg_copies;
mod iceberg_engines;
mod iceberg_sink;
mod input_gaps;
mod json_units;
mod kept_values;
mod key_owners;
mod link_failover;
mod missing_rows;
mod model;
mod mysql_changes;
mod mysql_debezium;
mod mysql_failures;
mod mysql_fixture;
mod mysql_types;
mod node_crashes;
mod object_sink;
mod opensearch_key_changes;
mod pipe_positions;
mod postgres_authentication;
mod postgres_cdc_crashes;
mod postgres_copy_fixture;
mod postgres_defaults;
mod postgres_exact_copies;
mod postgres_failover;
mod postgres_fixture;
mod postgres_generated_columns;
mod postgres_lifecycle;
mod postgres_migrations;
mod postgres_random_round_trips;
mod postgres_sink_values;
mod postgres_snapshots;
mod postgres_source_impact;
mod postgres_source_states;
mod postgres_table_copy;
mod postgres_table_generator;
mod postgres_to_iceberg;
mod postgres_transactions;
mod postgres_types;
mod random_histories;
mod random_rotations;
mod real_loggers;
mod recreated_topics;
mod redrive;
mod removals;
mod renamed_secrets;
mod replay;
mod retention_holds;
mod rolling_upgrade;
mod schema_encoding;
mod several_nodes;
mod shared_sinks;
mod shared_topics;
mod sinks;
mod slow_batches;
mod source_order;
mod stalls;
mod standalone_positions;
mod table_states;
mod topic_to_topic;
mod typed_values;
mod unmatched_masks;

use crate::console::http;
use crate::dashboards::scrape;
use crate::registry::call;
use crate::support::unique;
use crate::transactions::commands::keld;
use keld_testkit::{Broker, NodeOptions, TestNode, free_port, setup};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;

/// Starts a node whose pipes may use the files in `folder`.
fn node(folder: &Path) -> TestNode {
    node_with(folder, &[])
}

/// Starts a node like [`node`], whose pipes may use the files in `folder`, with the additional
/// properties `others`.
fn node_with(folder: &Path, others: &[(&str, &str)]) -> TestNode {
    let options = NodeOptions::default()
        .with("keld.pipes.enable", "true")
        .with("keld.pipes.folders", &folder.display().to_string());
    let options = others.iter().fold(options, |options, (name, value)| options.with(name, value));
    TestNode::started(Broker::Keld, options).unwrap_or_else(|error| panic!("start: {error:#}"))
}

/// Kills a child process on drop.
pub(crate) struct Killed(pub(crate) Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // The process may have exited already.
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// Creates certificates for localhost in a subdirectory: `ca.pem`, and `node.pem` with its key.
fn certify(folder: &Path) -> PathBuf {
    let certs = folder.join("certs");
    crate::security::certify(&certs.display().to_string(), &[]);
    certs
}

/// Starts a TLS-terminating proxy in front of the plaintext server on `port`, using `node.pem` from
/// `certs`. Returns the proxy's process and address.
fn protect(port: &str, certs: &Path) -> (Killed, String) {
    let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
    let mut command = Command::new(python);
    command.arg(setup::tests_directory().join("python/tls_proxy.py"));
    command.arg(certs.join("node.pem")).arg(port).stdout(Stdio::piped());
    let mut child = command.spawn().expect("Python runs");
    let mut line = String::new();
    let output = child.stdout.take().expect("piped");
    BufReader::new(output).read_line(&mut line).expect("a port");
    (Killed(child), format!("127.0.0.1:{}", line.trim()))
}

/// Waits until `keld pipe list` shows `pipe` in `state`, with `reason` in its row.
#[track_caller]
fn await_status(node: &TestNode, pipe: &str, state: &str, reason: &str) {
    keld_testkit::eventually(&format!("{pipe} is {state}: {reason}"), || {
        let list = keld(node, &["pipe", "list", "-o", "json"], "").expect("listed");
        let rows: Vec<Value> = serde_json::from_str(&list).expect("JSON");
        let row = rows.iter().find(|row| row["pipe"] == pipe).expect("the pipe");
        (row["state"] == state && row.to_string().contains(reason)).then_some(()).ok_or(list)
    });
}

/// Waits until `keld pipe describe` shows `table` of `pipe` in `state`, with `reason` in its row.
#[track_caller]
fn await_table(node: &TestNode, (pipe, table): (&str, &str), state: &str, reason: &str) {
    mysql_fixture::eventually(&format!("{table} of {pipe} is {state}: {reason}"), || {
        let text = keld(node, &["pipe", "describe", pipe, "-o", "json"], "")?;
        let report: Value = serde_json::from_str(&text).expect("JSON");
        let row = report["tables"].as_array().into_iter().flatten().find(|it| it["table"] == table);
        row.is_some_and(|it| it["state"] == state && it.to_string().contains(reason))
            .then_some(())
            .ok_or(text)
    });
}

/// Waits until the source `db` has stored `expected` as the JSON `field` of its description of `topic`.
#[track_caller]
fn await_description(node: &TestNode, topic: &str, field: &str, expected: &Value) {
    mysql_fixture::eventually(&format!("{field} of {topic} is {expected}"), || {
        let positions = try_read(node, "__keld_pipe_positions", "%k %s\n")?;
        let key = format!("db/*/table/{topic} ");
        let newest = positions.iter().rev().find_map(|line| line.strip_prefix(&key));
        let description: Value = serde_json::from_str(newest.unwrap_or("null")).expect("JSON");
        (description[field] == *expected).then_some(()).ok_or(description.to_string())
    });
}

/// `words` without each setting that a later one replaces, because `keld` refuses a repeated name.
fn last_of_each<'a>(words: &[&'a str]) -> Vec<&'a str> {
    let name = |word: &'a str| word.split('=').next();
    let is_last = |index: usize| words[index + 1..].iter().all(|it| name(it) != name(words[index]));
    (0..words.len()).filter(|index| is_last(*index)).map(|index| words[index]).collect()
}

/// Creates a pipe, and returns the addresses on which it listens.
#[track_caller]
fn create(node: &TestNode, name: &str, settings: &[&str]) -> Vec<String> {
    let mut words = vec!["pipe", "create", name];
    words.extend(last_of_each(settings).into_iter().flat_map(|setting| ["-c", setting]));
    let said = keld(node, &words, "").unwrap_or_else(|error| panic!("{name}: {error}"));
    assert!(said.contains(" runs on "), "{said}");
    let at = said.trim().split_once(" at ").map_or("", |(_, at)| at);
    at.split(", ").map(str::to_owned).collect()
}

/// Committed records of a topic, as librdkafka reads them.
#[track_caller]
fn read(node: &TestNode, topic: &str, format: &str) -> Vec<String> {
    try_read(node, topic, format).unwrap_or_else(|error| panic!("{topic}: {error}"))
}

/// Reads the committed records of a topic like [`read`], but returns an error if the read fails,
/// for example because the topic does not exist yet.
fn try_read(node: &TestNode, topic: &str, format: &str) -> Result<Vec<String>, String> {
    let kcat = setup::kcat().unwrap_or_else(|error| panic!("kcat: {error:#}"));
    // kcat can hang on a topic that is still being created.
    let output = Command::new("timeout")
        .arg("20")
        .arg(kcat)
        .args([
            "-b",
            &node.bootstrap(),
            "-C",
            "-t",
            topic,
            "-o",
            "beginning",
            "-e",
            "-q",
            "-f",
            format,
        ])
        .output()
        .expect("kcat runs");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
}

/// Reads the committed records of a topic like [`read`], and parses their values as JSON.
#[track_caller]
fn values(node: &TestNode, topic: &str) -> Vec<Value> {
    let lines = read(node, topic, "%s\n");
    lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// The number of clients that flood the HTTP source with debug-level log events. Each sends
/// `BODIES` requests of `BODY_EVENTS` events.
const CHATTERERS: usize = 4;
const BODIES: usize = 15;
const BODY_EVENTS: usize = 400;
const CRITICAL: usize = 200;

#[test]
fn debug_events_wait_by_default_and_are_shed_on_request_while_all_critical_events_arrive() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path());
    let to = unique("load");
    let settings = ["source=http", "source.listen=127.0.0.1:0", "memory.bytes=65536"];
    let template = format!("to={to}-{{class}}");
    let at = create(&node, &to, &[&settings[..], &[&template]].concat());
    let post = |body: &Value| call(&at[0], "POST", "/", body).expect("an answer");
    // Even the sampled events of one body exceed the budget, however the senders interleave.
    let chatter: Vec<Value> = (0..BODY_EVENTS)
        .map(|number| json!({ "level": "debug", "msg": "x".repeat(700), "n": number }))
        .collect();
    let chatter = Value::from(chatter);
    assert_eq!(post(&chatter), (200, json!({ "written": BODY_EVENTS })));

    let classes = folder.path().join("classes.properties");
    std::fs::write(&classes, "debug.overload=sample\n").expect("written");
    keld(&node, &["pipe", "classes", classes.to_str().expect("text")], "").expect("changed");
    let mut earlier = [BODY_EVENTS as u64, 0, 0];
    keld_testkit::eventually("debug events are sampled", || {
        let (_, answer) = post(&chatter);
        for (sum, name) in earlier.iter_mut().zip(["written", "sampled", "shed"]) {
            *sum += answer[name].as_u64().unwrap_or_default();
        }
        answer.get("sampled").map(drop).ok_or(answer)
    });
    let told = thread::scope(|scope| {
        let chatterers: Vec<_> = (0..CHATTERERS)
            .map(|_| {
                scope.spawn(|| {
                    let mut told = [0; 3];
                    for _ in 0..BODIES {
                        let (status, answer) = post(&chatter);
                        assert_eq!(status, 200, "{answer}");
                        for (sum, name) in told.iter_mut().zip(["written", "sampled", "shed"]) {
                            *sum += answer[name].as_u64().unwrap_or_default();
                        }
                    }
                    told
                })
            })
            .collect();
        for number in 0..CRITICAL {
            let (status, answer) = post(&json!({ "level": "error", "msg": "m", "n": number }));
            assert_eq!((status, answer), (200, json!({ "written": 1 })), "{number}");
        }
        let told = chatterers.into_iter().map(|it| it.join().expect("ends"));
        told.reduce(|one, other| [0, 1, 2].map(|at| one[at] + other[at])).expect("several")
    });
    assert_eq!(told.iter().sum::<u64>(), (CHATTERERS * BODIES * BODY_EVENTS) as u64, "{told:?}");
    assert!(told[1] > 0 && told[2] > 0, "there was too little of it: {told:?}");
    let told = [0, 1, 2].map(|at| told[at] + earlier[at]);
    let critical = values(&node, &format!("{to}-critical"));
    let numbers: Vec<u64> =
        critical.iter().filter_map(|event| event["attrs"]["n"].as_u64()).collect();
    assert_eq!(numbers, (0..CRITICAL as u64).collect::<Vec<_>>());
    keld_testkit::eventually("chatter, which is answered first, is shown", || {
        let count = read(&node, &format!("{to}-debug"), "%o\n").len() as u64;
        (count == told[0]).then_some(()).ok_or(count)
    });

    // The status and the metrics have the same counts.
    keld_testkit::eventually("the counts are reported", || {
        let said = keld(&node, &["pipe", "explain", &to, "-o", "json"], "").expect("known");
        let said: Value = serde_json::from_str(&said).expect("JSON");
        let debug = said["counts"].as_array().into_iter().flatten();
        let debug = debug.into_iter().find(|row| row["class"] == "debug").cloned();
        let is_same = debug.is_some_and(|row| {
            row["written"] == told[0] && row["sampled"] == told[1] && row["shed"] == told[2]
        });
        is_same.then_some(()).ok_or(said)
    });
    let metrics = scrape(&http(&node), "/metrics");
    let shed = format!("{{pipe=\"{to}\",class=\"debug\",outcome=\"shed\"}} {}", told[2]);
    assert!(
        metrics.contains(&shed) && metrics.contains("keld_pipe_failed"),
        "no {shed} in {metrics}"
    );
    std::fs::write(&classes, "critical.levels=fatal,error,audit\n").expect("written");
    keld(&node, &["pipe", "classes", classes.to_str().expect("text")], "").expect("changed");
    keld_testkit::eventually("audit is critical", || {
        post(&json!({ "level": "AUDIT", "msg": "login" }));
        let last = values(&node, &format!("{to}-critical")).pop().expect("events");
        (last["level"] == "audit").then_some(()).ok_or(last)
    });
}

#[test]
fn apply_declares_pipes_and_errors_are_reported_at_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path());
    let path = folder.path().to_str().expect("text");
    let port = free_port().expect("a port");
    let pipes = folder.path().join("pipes");
    std::fs::create_dir(&pipes).expect("made");
    let web = format!("source=http\nsource.listen=127.0.0.1:{port}\nsource.token=very-secret\n");
    std::fs::write(pipes.join("web.properties"), web).expect("written");
    let apply = |more: &[&str]| keld(&node, &[&["apply", "-f", path], more].concat(), "");
    let said = apply(&[]).expect("applied");
    assert!(said.starts_with("create pipe web: ") && !said.contains("very-secret"), "{said}");
    assert_eq!(apply(&[]).expect("applied"), "no changes: the cluster matches the directory\n");
    let at = format!("127.0.0.1:{port}");
    let refused = keld_testkit::eventually("it listens", || call(&at, "POST", "/", &json!({})));
    assert_eq!(refused.0, 401, "without the token");

    let listen = format!("source.listen=127.0.0.1:{port}");
    for (settings, reason) in [
        (&["source=http", &listen][..], "Address already in use"),
        (&["source=file", "source.paths=/etc/passwd"], "keld.pipes.folders"),
        (&["from=web", "sink=file", "sink.folder=/etc"], "keld.pipes.folders"),
        (&["source=htp"], "did you mean http?"),
        (&["source=generate", "step.1=enrich nowhere by .a as .b"], "needs topic nowhere"),
    ] {
        let name = unique("wrong");
        let mut words = vec!["pipe", "create", &name];
        settings.iter().for_each(|setting| words.extend(["-c", setting]));
        let told = keld(&node, &words, "").err();
        // A file source keeps running despite a forbidden path, so only its status has the reason.
        keld_testkit::eventually("the reason is reported", || {
            let explain = || keld(&node, &["pipe", "explain", &name], "").expect("known");
            let told = told.clone().unwrap_or_else(explain);
            told.contains(reason).then_some(()).ok_or(told)
        });
    }
    std::fs::remove_file(pipes.join("web.properties")).expect("removed");
    std::fs::write(folder.path().join("owned"), "pipe:web\n").expect("written");
    assert_eq!(apply(&["--prune"]).expect("applied"), "delete pipe web\n");
    keld_testkit::eventually("nobody listens", || match call(&at, "POST", "/", &json!({})) {
        Err(_) => Ok(()),
        Ok(answer) => Err(format!("{answer:?}")),
    });
}

#[test]
fn debug_events_use_only_their_own_quota() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path());
    let at = create(&node, "web", &["source=http", "source.listen=127.0.0.1:0"]);
    let quota = "kafka-configs --alter --entity-type clients --entity-default --add-config producer_byte_rate=2000";
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    let set =
        command.args(quota.split(' ')).args(["--bootstrap-server", &node.bootstrap()]).output();
    assert!(set.as_ref().is_ok_and(|set| set.status.success()), "{set:?}");
    // The first event uses seven minutes of quota, far longer than an event waits.
    for (level, length) in [("debug", 900_000), ("error", 1), ("error", 1), ("error", 1)] {
        let event = json!({ "level": level, "msg": "x".repeat(length) });
        let answer = call(&at[0], "POST", "/", &event).expect("an answer");
        assert_eq!(answer, (200, json!({ "written": 1 })), "{level}");
    }
    let metrics = scrape(&http(&node), "/metrics");
    assert!(metrics.contains("keld-pipes-debug"), "the quota has not counted: {metrics}");
}

#[test]
fn a_paused_pipe_leaves_no_transaction_open() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path());
    // So many lines that the source is nearly always within a transaction.
    let file = folder.path().join("long.log");
    std::fs::write(&file, "a line\n".repeat(5_000_000)).expect("written");
    create(&node, "lines", &["source=file", &format!("source.paths={}", file.display())]);
    let is_open = |wanted: bool| {
        let said = keld(&node, &["transaction", "list", "--state", "Ongoing"], "")?;
        (said.contains("keld-pipe-lines") == wanted).then_some(()).ok_or(said)
    };
    keld_testkit::eventually("it writes", || is_open(true));
    keld(&node, &["pipe", "pause", "lines"], "").expect("paused");
    // The coordinator would abort it after a minute. Check repeatedly, to skip a gap between two.
    let patience = std::time::Duration::from_secs(40);
    keld_testkit::eventually_within("it is ended", patience, || {
        (0..5).try_for_each(|_| is_open(false))
    });
}
