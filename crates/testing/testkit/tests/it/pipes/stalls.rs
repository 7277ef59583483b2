//! A pipe that makes no progress shows in `keld pipe list`, in `keld cluster health` and in a metric.

use super::{Killed, create, node, node_with, try_read};
use crate::console::http;
use crate::dashboards::scrape;
use crate::transactions::commands::keld;
use keld_testkit::{eventually, setup};
use serde_json::Value;
use std::io::Write as _;
use std::net::TcpListener;
use std::process::{Command, Stdio};

#[test]
fn a_pipe_without_progress_is_reported_without_its_secrets() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node_with(directory.path(), &[("transaction.state.log.replication.factor", "3")]);
    keld(&node, &["produce", "in"], "{}\n").expect("written");
    // It never accepts a connection.
    let frozen = TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = frozen.local_addr().expect("its address");
    let pipes = [
        ("copy", "to=out".to_owned(), "transaction.state.log.replication.factor"),
        (
            "frozen",
            format!("sink=http sink.timeout.ms=200 sink.url=http://{at}/?key=hush"),
            "http://",
        ),
        ("login", format!("sink=http sink.url=http://anna:hush@{at}/"), "invalid URL"),
    ];
    let mut output = String::new();
    for (pipe, settings, _) in &pipes {
        let mut words = vec!["pipe", "create", pipe, "-c", "from=in"];
        settings.split(' ').for_each(|setting| words.extend(["-c", setting]));
        output += &keld(&node, &words, "").unwrap_or_else(|error| error);
    }
    let mut has_failed = [false; 3];
    eventually("all pipes have failed", || {
        let list = keld(&node, &["pipe", "list", "-o", "json"], "")?;
        let rows: Value = serde_json::from_str(&list).expect("JSON");
        for (index, (_, _, reason)) in pipes.iter().enumerate() {
            let problem = rows[index]["what_is_wrong"].as_str().unwrap_or_default();
            let is_failed = rows[index]["state"] == "failed" && problem.contains(reason);
            assert!(is_failed || !has_failed[index], "the error has disappeared: {list}");
            has_failed[index] = is_failed;
        }
        (has_failed == [true; 3]).then_some(()).ok_or(list)
    });
    keld(
        &node,
        &[
            "pipe",
            "create",
            "typo",
            "-c",
            "from=inn",
            "-c",
            "sink=opensearch",
            "-c",
            &format!("sink.url=http://{at}"),
        ],
        "",
    )
    .expect("created");
    eventually("the missing topic is named", || {
        let list = keld(&node, &["pipe", "list"], "")?;
        list.contains("input topic inn does not exist").then_some(()).ok_or(list)
    });
    let mut health = Command::new(setup::keld_binary().expect("the binary"));
    let health =
        health.args(["cluster", "health", "-b", &node.bootstrap()]).output().expect("runs");
    let findings = String::from_utf8_lossy(&health.stdout);
    assert!(!health.status.success(), "{findings}");
    let metrics = scrape(&http(&node), "/metrics");
    for (pipe, ..) in &pipes {
        assert!(findings.contains(&format!("pipe {pipe} is failing on node")), "{findings}");
        assert!(metrics.contains(&format!("keld_pipe_failed{{pipe=\"{pipe}\"}} 1")), "{pipe}");
        output += &keld(&node, &["pipe", "explain", pipe, "-o", "json"], "").expect("known");
    }
    let all = format!("{output}{findings}{}", node.output());
    assert!(output.contains("(hidden)@") && !all.contains("hush"), "{all}");
}

#[test]
fn an_open_transaction_in_the_positions_topic_does_not_delay_a_new_pipe() {
    const TOPIC: &str = "__keld_pipe_positions";
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path());
    create(&node, "first", &["source=generate", "source.count=1"]);
    eventually("a position is stored", || try_read(&node, TOPIC, "%k\n"));

    // The transaction stays open for as long as the input does.
    let mut kcat = Command::new(setup::kcat().expect("installed"));
    kcat.args(["-b", &node.bootstrap(), "-P", "-t", TOPIC, "-k", "killed/host/file"]);
    kcat.args(["-X", "transactional.id=killed", "-X", "transaction.timeout.ms=600000"]);
    let mut kcat = Killed(kcat.stdin(Stdio::piped()).spawn().expect("kcat runs"));
    let input = kcat.0.stdin.as_mut().expect("piped");
    input.write_all("{}\n".repeat(2000).as_bytes()).expect("written");
    eventually("the transaction is open", || {
        let words =
            format!("consume {TOPIC} -o beginning -e -f %k -X isolation.level=read_uncommitted");
        let keys = keld(&node, &Vec::from_iter(words.split(' ')), "")?;
        keys.contains("killed/").then_some(()).ok_or(keys)
    });

    let log = directory.path().join("a.log");
    std::fs::write(&log, "one\n").expect("written");
    create(&node, "logs", &["source=file", &format!("source.paths={}", log.display()), "to=lines"]);
    eventually("the line arrives", || {
        let lines = try_read(&node, "lines", "%s\n")?;
        (lines.len() == 1).then_some(()).ok_or(format!("{lines:?}"))
    });
}
