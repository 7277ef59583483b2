//! Integration tests of the `keld` binary: the demo, the development broker and the CLI.

mod apply_command;
mod apply_reports;
mod backup_restore;
mod cli_doc_examples;
mod cli_doc_tasks;
mod conditional_append;
mod console_topics;
mod container;
mod demo;
mod drop_in_replacement;
mod exit_behavior;
mod fixture;
mod group_lag;
mod guides;
mod input_validation;
mod interrupted_commands;
mod link_losses;
mod link_offset_sync;
mod link_promotion;
mod log_events;
mod log_pipes;
mod metrics_reference;
mod multi_node_dev;
mod no_side_effects;
mod no_silent_success;
mod open_transactions;
mod operations_docs;
mod portable;
mod record_search;
mod redrive;
mod request_counts;
mod skip_record;
mod sql_executable;
mod storage_tasks;
mod suggested_commands;
mod topic_erase;
mod topic_erase_copies;
mod topic_rename;
mod topic_repartition;
mod topics;
mod typed_commands;
mod unoptimized_build;
mod user_errors;
mod users_work;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

pub(crate) const KELD: &str = env!("CARGO_BIN_EXE_keld");

pub(crate) fn keld(arguments: &[&str]) -> Output {
    let mut command = Command::new(KELD);
    command.args(arguments).env(cli_doc_tasks::FREE_MIN, "0").stdin(Stdio::null());
    command.output().expect("keld runs")
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn free_port() -> u16 {
    keld_env::os::free_port().expect("a free port")
}

/// A `keld dev` process, killed on drop.
struct Dev {
    child: Child,
    address: String,
    http: u16,
    out: BufReader<std::process::ChildStdout>,
}

/// Options that enable the authorizer, with unauthenticated clients as super users.
pub(crate) const WITH_RIGHTS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

impl Dev {
    fn start(data: &Path) -> Self {
        Self::start_with(data, &[])
    }

    /// Starts the broker with `options` as overrides.
    fn start_with(data: &Path, options: &[&str]) -> Self {
        Self::spawn(Command::new(KELD).args(["dev", "--no-sql"]), data, options)
    }

    /// Starts the broker and `keld-sql`, which takes a free port.
    fn start_with_sql(data: &Path) -> Self {
        Self::spawn(Command::new(KELD).arg("dev"), data, &[])
    }

    fn spawn(dev: &mut Command, data: &Path, options: &[&str]) -> Self {
        let (port, http) = (free_port(), free_port());
        let mut child = dev
            .args(["--port", &port.to_string(), "--data"])
            .arg(data)
            .args(["--override", &format!("keld.http.listeners=127.0.0.1:{http}")])
            .args(["--override", "keld.registry.listeners=http://127.0.0.1:0"])
            .args(options.iter().flat_map(|option| ["--override", option]))
            .stdout(Stdio::piped())
            .spawn()
            .expect("keld dev starts");
        let mut out = BufReader::new(child.stdout.take().expect("stdout"));
        let mut line = String::new();
        out.read_line(&mut line).expect("a line");
        assert!(line.starts_with("Keld is ready on "), "{line}");
        Self { child, address: format!("127.0.0.1:{port}"), http, out }
    }

    fn get(&self, path: &str) -> String {
        self.get_with(path, "")
    }

    /// Sends a GET request, and returns the HTTP status and the body.
    fn answer(&self, path: &str) -> (u16, String) {
        let answer = self.get(path);
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        (status.expect("a status"), body.to_owned())
    }

    /// Sends a GET request with extra `headers`, each terminated by CRLF.
    fn get_with(&self, path: &str, headers: &str) -> String {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.http)).expect("connect");
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Connection: close\r\n\r\n"
        )
        .expect("request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("answer");
        answer
    }

    fn stop(mut self) -> String {
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).expect("an id");
        kill_process(id, Signal::TERM).expect("the signal is sent");
        let mut rest = String::new();
        self.out.read_to_string(&mut rest).expect("the rest of stdout");
        assert!(self.child.wait().expect("exit status").success());
        rest
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // Both calls fail harmlessly after `stop`.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

#[test]
fn the_development_broker_serves_clients_and_keeps_its_data() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    let mut produce = Command::new(KELD)
        .args(["produce", "-b", &dev.address, "-t", "greetings"])
        .stdin(Stdio::piped())
        .spawn()
        .expect("keld produce starts");
    produce.stdin.take().expect("stdin").write_all(b"hello\nagain\n").expect("written");
    assert!(produce.wait().expect("exit status").success());
    assert_eq!(dev.answer("/health/live"), (200, "live\n".to_owned()));
    assert_eq!(dev.answer("/health/ready"), (200, "ready\n".to_owned()));
    let metrics = dev.get("/metrics");
    assert!(metrics.contains("keld_requests_total{api=\"Produce\"}"), "{metrics}");
    assert!(metrics.ends_with("# EOF\n"), "{metrics}");
    let metrics = dev.get_with("/metrics", "Accept: */*\r\n");
    assert!(metrics.contains("# HELP keld_requests_total "), "{metrics}");
    assert_eq!(dev.answer("/client-metrics"), (200, String::new()), "no client pushes any");
    assert_eq!(dev.answer("/client-metrics/nobody").0, 404);
    assert!(dev.stop().contains("Stopped"));

    let dev = Dev::start(dir.path());
    let consume = ["consume", "-b", &dev.address, "-t", "greetings", "-o", "beginning", "-e"];
    let read = keld(&consume);
    assert_eq!(text(&read.stdout), "hello\nagain\n", "{}", text(&read.stderr));

    let to = ["--bootstrap-server", &dev.address];
    let earliest =
        ["--alter", "--group", "workers", "--add-config", "share.auto.offset.reset=earliest"];
    let set = keld(&[&["kafka-configs"], &to[..], &earliest].concat());
    assert!(set.status.success(), "{}", text(&set.stderr));
    let shared = ["--topic", "greetings", "--group", "workers", "--max-messages", "2"];
    let read = keld(&[&["kafka-console-share-consumer"], &to[..], &shared].concat());
    assert_eq!(text(&read.stdout), "hello\nagain\n", "{}", text(&read.stderr));
    dev.stop();
}

#[test]
fn a_symlink_named_after_a_script_runs_that_script() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    let link = dir.path().join("kafka-topics.sh");
    symlink(KELD, &link).expect("a link");
    let topics = |arguments: &[&str]| {
        let output = Command::new(&link)
            .args(["--bootstrap-server", &dev.address])
            .args(arguments)
            .output()
            .expect("the script runs");
        (output.status.success(), text(&output.stdout))
    };
    let created = topics(&["--create", "--topic", "orders", "--partitions", "2"]);
    assert_eq!(created, (true, "Created topic orders.\n".to_owned()));
    assert_eq!(topics(&["--list"]), (true, "orders\n".to_owned()));
    dev.stop();
}

#[test]
fn misspelt_commands_and_flags_get_a_suggestion() {
    let command = keld(&["topci"]);
    assert!(!command.status.success());
    assert!(text(&command.stderr).contains("did you mean `topic`?"), "{}", text(&command.stderr));
    let command = keld(&["zebra"]);
    assert_eq!(
        text(&command.stderr),
        "keld: unknown command `zebra`; `keld help` lists them all\n"
    );
    let flag = keld(&["dev", "--prot", "1"]);
    assert!(!flag.status.success());
    assert!(text(&flag.stderr).contains("--port"), "{}", text(&flag.stderr));
}

#[test]
fn help_has_an_example() {
    for arguments in
        [&["--help"][..], &["start", "--help"], &["dev", "--help"], &["demo", "--help"]]
    {
        let output = keld(arguments);
        assert!(output.status.success());
        assert!(text(&output.stdout).contains("Example"), "{arguments:?}");
    }
}
