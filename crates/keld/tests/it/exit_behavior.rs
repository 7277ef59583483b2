//! How commands exit on a signal, a failed write to standard output or an unreachable broker, and
//! which offsets they commit.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use serde_json::Value;

use crate::{Dev, KELD, free_port, keld, text};

/// A command with the broker's address in its environment.
fn at(dev: &Dev, line: &str) -> Command {
    let mut command = Command::new(KELD);
    command.args(line.split(' ')).env("KELD_BOOTSTRAP_SERVERS", &dev.address);
    command
}

fn run(dev: &Dev, line: &str) -> Output {
    at(dev, line).stdin(Stdio::null()).output().expect("keld runs")
}

fn ok(dev: &Dev, line: &str) -> String {
    let output = run(dev, line);
    assert!(output.status.success(), "{line}: {}", text(&output.stderr));
    text(&output.stdout)
}

fn produce(dev: &Dev, topic: &str, records: usize) {
    let mut child = at(dev, &format!("produce -t {topic}"))
        .stdin(Stdio::piped())
        .spawn()
        .expect("keld produce starts");
    let lines: String = (0..records).map(|number| format!("{number}\n")).collect();
    child.stdin.take().expect("its input").write_all(lines.as_bytes()).expect("written");
    assert!(child.wait().expect("exit status").success());
}

fn signal(child: &Child, signal: Signal) {
    let id = i32::try_from(child.id()).ok().and_then(Pid::from_raw).expect("an id");
    kill_process(id, signal).expect("the signal is sent");
}

/// The committed offset and lag of partition 0, from `group lag`.
fn lag(dev: &Dev, group: &str) -> (Option<i64>, Option<i64>) {
    let rows = ok(dev, &format!("group lag {group} --json"));
    let rows: Value = serde_json::from_str(&rows).expect("JSON");
    (rows[0]["committed"].as_i64(), rows[0]["lag"].as_i64())
}

#[test]
fn a_failed_write_to_stdout_is_an_error_and_commits_nothing() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create t");
    produce(&dev, "t", 2_000);
    let script = format!(
        "kafka-console-consumer --bootstrap-server {} --topic t --from-beginning --group script",
        dev.address
    );
    for (group, line) in [("verb", "consume -t t -o beginning -e -g verb"), ("script", &script)] {
        let full = || OpenOptions::new().write(true).open("/dev/full").expect("a full disk");
        let output = at(&dev, line).stdout(full()).output().expect("keld runs");
        let message = text(&output.stderr);
        assert!(
            !output.status.success() && message.contains("No space left on device"),
            "{message}"
        );
        assert_eq!(lag(&dev, group), (Some(0), Some(2_000)), "{line}");

        let mut child =
            at(&dev, line).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
        drop(child.stdout.take());
        assert!(!child.wait().expect("exit status").success(), "stdout is closed");
        assert_eq!(lag(&dev, group), (Some(0), Some(2_000)), "{line}");
    }
    for line in ["topic list", "consume -t t -o beginning -e", "help", "--version"] {
        let full = OpenOptions::new().write(true).open("/dev/full").expect("a full disk");
        let output = at(&dev, line).stdout(full).output().expect("keld runs");
        let message = text(&output.stderr);
        assert!(!output.status.success() && message.contains("No space left"), "{line}: {message}");
    }
    dev.stop();
}

#[test]
fn a_consumer_commits_and_leaves_its_group_on_a_signal() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create t");
    produce(&dev, "t", 3);
    let script = format!(
        "kafka-console-consumer --bootstrap-server {} --topic t --from-beginning --group script \
         --command-property auto.commit.interval.ms=600000",
        dev.address
    );
    let verb = "consume -t t -o beginning -g verb -X auto.commit.interval.ms=600000";
    for (group, line, stop_signal, is_new) in [
        ("verb", verb, Signal::TERM, true),
        ("verb", verb, Signal::INT, false),
        ("script", &*script, Signal::TERM, true),
    ] {
        if is_new {
            let unknown = run(&dev, &format!("group lag {group} --json"));
            let error = text(&unknown.stderr);
            assert_eq!(unknown.status.code(), Some(1), "{error}");
            assert!(error.contains(&format!("group {group} does not exist")), "{error}");
        }
        produce(&dev, "t", 1);
        let mut child =
            at(&dev, line).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("starts");
        let mut out = BufReader::new(child.stdout.take().expect("its output"));
        out.read_line(&mut String::new()).expect("a record");
        if is_new {
            // Nothing is committed, and the lag includes all pending records.
            let (committed, waiting) = lag(&dev, group);
            assert!(committed.is_none() && waiting >= Some(4), "{waiting:?}");
        }
        signal(&child, stop_signal);
        assert!(child.wait().expect("exit status").success(), "{line}");
        assert_eq!(lag(&dev, group).1, Some(0), "{line}");
        assert_eq!(ok(&dev, &format!("group members {group} --json")), "[]\n");
    }
    dev.stop();
}

#[test]
fn a_producer_flushes_its_records_on_a_signal() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create t");
    let line = "produce -t t -X linger.ms=600000 -X batch.size=10000000";
    let mut child = at(&dev, line).stdin(Stdio::piped()).spawn().expect("keld produce starts");
    let mut input = child.stdin.take().expect("its input");
    // More than the pipe buffer holds, so the command has read some of it when the write returns.
    input.write_all("0123456789abcde\n".repeat(20_000).as_bytes()).expect("written");
    signal(&child, Signal::TERM);
    assert!(child.wait().expect("exit status").success());
    assert!(ok(&dev, "consume -t t -o beginning -e").lines().count() > 10_000);
    dev.stop();
}

#[test]
fn an_unreachable_broker_is_reported_while_retrying() {
    let mut child = Command::new(KELD)
        .args(["topic", "list", "-b", &format!("127.0.0.1:{}", free_port())])
        .stderr(Stdio::piped())
        .spawn()
        .expect("keld topic starts");
    let mut message = String::new();
    let mut err = BufReader::new(child.stderr.take().expect("its errors"));
    err.read_line(&mut message).expect("a line");
    assert!(message.starts_with("note: ") && message.contains("still trying"), "{message}");
    assert!(child.try_wait().expect("its state").is_none(), "it keeps retrying");
    child.kill().expect("killed");
    child.wait().expect("exit status");
}

#[test]
fn api_versions_and_features_are_listed() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    let script = |line: &str| {
        run(&dev, &line.replace("{b}", &format!("--bootstrap-server {}", dev.address)))
    };
    let versions = text(&script("kafka-broker-api-versions {b}").stdout);
    let head = format!("{} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): ", dev.address);
    assert!(versions.starts_with(&head), "{versions}");
    assert!(ok(&dev, "cluster apis").contains("Produce"));
    assert!(
        text(&script("kafka-features {b} describe --node-id 1").stdout)
            .contains("metadata.version")
    );
    let missing = script("kafka-features {b} describe --node-id 9");
    assert!(!missing.status.success());
    assert_eq!(text(&missing.stderr), "Unknown broker 9. Available IDs: 1\n");
    dev.stop();
}

/// Writes a node's configuration and formats its data directory.
fn formatted(directory: &Path) -> (String, String) {
    let (port, controller) = (free_port(), free_port());
    let file = directory.join("server.properties").display().to_string();
    let lines = [
        "process.roles=broker,controller".to_owned(),
        "node.id=1".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters=1@127.0.0.1:{controller}"),
        format!("log.dirs={}", directory.join("data").display()),
        "keld.http.listeners=".to_owned(),
    ];
    fs::write(&file, lines.join("\n")).expect("written");
    let format = keld(&["storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", &file]);
    assert!(format.status.success(), "{}", text(&format.stderr));
    (file, format!("127.0.0.1:{port}"))
}

#[test]
fn two_signals_at_once_are_one_clean_stop() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (file, address) = formatted(dir.path());
    let mut node = Command::new(KELD)
        .args(["start", &file])
        .stderr(Stdio::null())
        .spawn()
        .expect("keld start starts");
    // Waits for the node.
    assert!(keld(&["topic", "create", "t", "-b", &address]).status.success());
    signal(&node, Signal::TERM);
    signal(&node, Signal::INT);
    assert!(node.wait().expect("exit status").success());
    assert!(dir.path().join("data/.kafka_cleanshutdown").exists());
}

/// A guard that kills a process when dropped, even if the test fails. The process need not be a
/// child of the test.
struct KillOnDrop(OwnedFd);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // If the test passed, the process has already exited.
        pidfd_send_signal(&self.0, Signal::KILL).ok();
    }
}

#[test]
fn a_daemon_node_outlives_its_start_command() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (file, address) = formatted(dir.path());
    let script = |name: &str, arguments: &[&str]| {
        let link = dir.path().join(name);
        if !link.exists() {
            symlink(KELD, &link).expect("a link");
        }
        let mut command = Command::new(link);
        command.args(arguments).env("LOG_DIR", dir.path().join("logs")).output().expect("runs")
    };
    let started = script("kafka-server-start.sh", &["-daemon", &file]);
    let message = text(&started.stdout);
    assert!(started.status.success(), "{message}{}", text(&started.stderr));
    let words: Vec<&str> = message.split([' ', ';']).collect();
    let ["node", "1", "is", "process", id, ..] = words[..] else { panic!("{message}") };
    let id = Pid::from_raw(id.parse().expect("a number")).expect("an id");
    let process = KillOnDrop(pidfd_open(id, PidfdFlags::empty()).expect("it runs"));
    // Waits for the node.
    assert!(keld(&["topic", "create", "t", "-b", &address]).status.success());
    let output = fs::read_to_string(dir.path().join("logs/kafkaServer.out")).expect("its output");
    assert!(output.contains("started"), "{output}");

    assert!(!script("kafka-server-stop.sh", &["--node-id=2"]).status.success());
    assert!(script("kafka-server-stop.sh", &["--node-id=1"]).status.success());
    poll(&mut [PollFd::new(&process.0, PollFlags::IN)], None).expect("exit status");
    assert!(dir.path().join("data/.kafka_cleanshutdown").exists());
    let again = script("kafka-server-stop.sh", &[]);
    assert_eq!(text(&again.stdout), "No kafka server to stop\n");
}
