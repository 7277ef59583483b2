//! Tests `keld cluster health` when the brokers are healthy but consumers or pipes have problems.

use std::process::Command;

use keld_testkit::{Broker, NodeOptions, TestNode, eventually, setup};
use serde_json::Value;

use super::{create_rejecting_pipe, produce_aged, run};
use crate::console::keld;
use crate::links::alone_with;

/// Returns whether `keld cluster health` exited with 0, and its report.
fn health(bootstrap: &str, flags: &[&str]) -> (bool, Value) {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args(["cluster", "health", "--free-min", "0", "--json", "-b", bootstrap]);
    let output = command.args(flags).output().expect("keld runs");
    (output.status.success(), serde_json::from_slice(&output.stdout).expect("JSON"))
}

/// Waits until the warnings in the cluster health report are exactly `expected`, and returns the
/// report. Each entry has the warning's `area` field and a substring of its message.
#[track_caller]
fn await_warnings(bootstrap: &str, expected: &[(&str, &str)]) -> Value {
    eventually(&format!("the warnings are {expected:?}"), || {
        let (_, report) = health(bootstrap, &[]);
        let findings = report["findings"].as_array().expect("findings").iter();
        let warnings: Vec<&Value> = findings.filter(|it| it["level"] != "note").collect();
        let is_expected = warnings.len() == expected.len()
            && warnings.iter().zip(expected).all(|(warning, (area, text))| {
                warning["area"] == *area
                    && warning["what"].as_str().is_some_and(|it| it.contains(text))
            });
        if is_expected && !report["lag"].is_null() { Ok(report) } else { Err(report.to_string()) }
    })
}

fn json(bootstrap: &str, line: &str) -> Value {
    serde_json::from_str(&run(bootstrap, &format!("{line} -o json"))).expect("JSON")
}

#[test]
fn workload_warnings_are_reported_without_blocking_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().display().to_string();
    let options =
        NodeOptions::default().with("keld.pipes.enable", "true").with("keld.pipes.folders", &path);
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let mut source = alone_with("MkU3OEVBNTcwNTJENDM2Qg", NodeOptions::default());
    let bootstrap = &node.bootstrap();
    pipes_have_no_lag_of_their_own(bootstrap, &path);
    keld(&source.bootstrap(), &["produce", "mirrored"], "record\n");
    run(bootstrap, &format!("link create west --from {} --topics mirrored", source.bootstrap()));
    let report = await_warnings(bootstrap, &[]);
    assert_eq!((&report["healthy"], &report["needs_attention"]), (&true.into(), &false.into()));
    assert!(report["disks"][0]["free_bytes"].as_i64() > Some(0), "{report}");

    source.kill();
    run(bootstrap, "topic create orders _schemas -c cleanup.policy=delete");
    produce_aged(bootstrap, "orders", 0, &[7_200, 0]);
    run(bootstrap, "group reset billing orders --to earliest --execute");
    // The group of a paused pipe is as far behind, but that is intended.
    run(bootstrap, "pipe pause archive");
    produce_aged(bootstrap, "payments", 0, &[7_200]);
    create_rejecting_pipe(bootstrap, "strict", "orders");
    let warnings = [
        ("groups", "group billing has no members and is 2 h"),
        ("dead_letters", "pipe strict rejected records"),
        ("links", "link west "),
        ("registry", "the Schema Registry can lose schemas"),
    ];
    let report = await_warnings(bootstrap, &warnings);
    assert_eq!((&report["healthy"], &report["needs_attention"]), (&true.into(), &true.into()));
    assert!(health(bootstrap, &[]).0 && !health(bootstrap, &["--strict"]).0);
    let text = run(bootstrap, "cluster health --free-min 0");
    assert!(text.contains("is healthy, but needs attention: "), "{text}");

    // The suggested commands clear the warnings.
    run(bootstrap, "group delete billing");
    run(bootstrap, "config set topic:_schemas cleanup.policy=compact");
    run(bootstrap, "link pause west");
    eventually("the pipe has rejected both records", || {
        let lags = json(bootstrap, "group lag keld-pipe-strict");
        (lags[0]["lag"] == 0).then_some(()).ok_or(lags)
    });
    eventually("the dead letters are deleted", || {
        run(bootstrap, "topic trim strict-errors --to latest --execute");
        let (passes, report) = health(bootstrap, &["--strict"]);
        passes.then_some(()).ok_or(report)
    });
}

/// Tests that the health report shows no consumer lag for idle pipes (built-in connectors). A
/// single-node source pipe, such as `postgres`, uses a group's partition assignment only to choose
/// its node, and consumes nothing. A sink pipe must count as caught up when only a transaction
/// marker follows its last record.
fn pipes_have_no_lag_of_their_own(bootstrap: &str, directory: &str) {
    run(bootstrap, "topic create payments");
    std::fs::write(format!("{directory}/in.log"), "one\ntwo\n").expect("written");
    let source = format!("-c source=file -c source.paths={directory}/in.log -c to=payments");
    run(bootstrap, &format!("pipe create lines {source}"));
    let sink = format!("-c from=payments -c sink=file -c sink.folder={directory}");
    run(bootstrap, &format!("pipe create archive {sink}"));
    eventually("the sink commits past the marker", || {
        let groups = json(bootstrap, "group list --lag --watch 0");
        let groups = groups.as_array().expect("groups");
        let sink = groups.iter().find(|it| it["group"] == "keld-pipe-archive");
        let is_done = sink.is_some_and(|it| it["lag"] == 0)
            && json(bootstrap, "group lag keld-pipe-archive")[0]["committed"].as_i64() > Some(2);
        is_done.then_some(()).ok_or(format!("{groups:?}"))
    });
    run(bootstrap, "pipe create samples -c source=generate -c source.count=1 -c to=samples");
    eventually("the source's node is elected", || {
        let topics = run(bootstrap, "topic list");
        topics.contains("samples").then_some(()).ok_or(topics)
    });
    let source = json(bootstrap, "group describe keld-pipe-samples --watch 0");
    assert_eq!((&source["members"], &source["lag"]), (&1.into(), &0.into()), "{source}");
    let diagnosis = json(bootstrap, "group explain keld-pipe-samples");
    assert_eq!(diagnosis["findings"], Value::Array(Vec::new()), "{diagnosis}");
}
