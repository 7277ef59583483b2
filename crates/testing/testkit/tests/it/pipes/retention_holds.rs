//! Retention and compaction wait for declared pipes and views, up to their limits.

use super::{await_status, create, node_with, read, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, setup};
use serde_json::Value;
use std::process::Command;

/// Runs a command whose arguments have no spaces.
#[track_caller]
pub(super) fn run(node: &TestNode, line: &str, input: &str) -> String {
    keld(node, &line.split(' ').collect::<Vec<_>>(), input)
        .unwrap_or_else(|it| panic!("{line}: {it}"))
}

/// Waits until the values of `topic`, joined by spaces, are `expected`.
#[track_caller]
pub(super) fn await_values(node: &TestNode, topic: &str, expected: &str) {
    eventually(&format!("{topic} has {expected}"), || {
        let values = try_read(node, topic, "%s\n")?.join(" ");
        (values == expected).then_some(()).ok_or(values)
    });
}

/// Pauses `pipe` once it has committed all of its input, and waits until it has left its group.
#[track_caller]
pub(super) fn pause(node: &TestNode, pipe: &str) {
    eventually("the pipe has no lag", || {
        let text = run(node, &format!("pipe explain {pipe} -o json"), "");
        let report: Value = serde_json::from_str(&text).expect("JSON");
        (report["activity"]["lag"] == 0).then_some(()).ok_or(text)
    });
    run(node, &format!("pipe pause {pipe}"), "");
    eventually("the pipe has left its group", || {
        let members = run(node, &format!("group members keld-pipe-{pipe} -o json"), "");
        (members.trim() == "[]").then_some(()).ok_or(members)
    });
}

#[track_caller]
fn await_health(node: &TestNode, expected: &str) {
    eventually(expected, || {
        // The command exits with 1 for the view without a server.
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        let output = command.args(["cluster", "health", "-b", &node.bootstrap()]).output();
        let report = String::from_utf8(output.expect("it runs").stdout).expect("text");
        report.contains(expected).then_some(()).ok_or(report)
    });
}

#[test]
fn retention_and_compaction_wait_for_declared_pipes_up_to_the_limits() {
    let directory = tempfile::tempdir().expect("a directory");
    let bucket = tempfile::tempdir().expect("a directory");
    let location = format!("file://{}", bucket.path().display());
    let options = [
        ("log.retention.check.interval.ms", "200"),
        ("log.initial.task.delay.ms", "0"),
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.manager.task.interval.ms", "200"),
        ("keld.remote.location", location.as_str()),
    ];
    let mut node = node_with(directory.path(), &options);
    let topics = ["held", "tiered", "viewed", "named"];
    let tiering =
        "-c remote.storage.enable=true -c keld.remote.roll.ms=1000 -c local.retention.ms=1";
    run(&node, &format!("topic create tiered --partitions 1 {tiering}"), "");
    run(&node, "topic create held viewed named --partitions 1", "");
    for topic in topics {
        run(&node, &format!("produce -t {topic}"), "1\n");
    }
    run(
        &node,
        "topic create rows --partitions 1 -c cleanup.policy=compact -c delete.retention.ms=0",
        "",
    );
    run(&node, "produce -t rows -K |", "a|1\nb|2\n");
    for topic in ["held", "tiered", "rows"] {
        create(&node, topic, &[&format!("from={topic}"), &format!("to={topic}-copy")]);
    }
    for topic in ["held", "tiered", "rows"] {
        pause(&node, topic);
    }

    // No server runs this view.
    keld(&node, &["sql", "create stream waiting as select _offset as at from viewed"], "")
        .expect("created");

    // A group that only has the name of a pipe's holds nothing.
    run(&node, "group reset keld-pipe-named named --to 0 --execute --no-strict", "");
    for topic in topics {
        run(&node, &format!("produce -t {topic}"), "2\n3\n");
    }
    node.stop().expect("stopped");
    node.start().expect("started");
    for topic in topics {
        run(&node, &format!("config set topic:{topic} retention.ms=1"), "");
    }
    await_values(&node, "named", "");
    for reader in ["pipe held", "pipe tiered", "view waiting"] {
        await_health(&node, &format!("retention waits for {reader}"));
    }
    assert!(read(&node, "tiered", "%s\n").join(" ").ends_with("2 3"));

    run(&node, "pipe delete tiered", "");
    await_values(&node, "tiered", "");
    run(&node, "pipe resume held", "");
    await_values(&node, "held-copy", "1 2 3");
    await_values(&node, "held", "");

    // Each compaction needs a new record. The first gives a tombstone its horizon.
    let delete_and_compact = |key: &str, filler: &str| {
        run(&node, "produce -t rows -K | -Z", &format!("{key}|\n"));
        for _ in 0..3 {
            run(&node, "produce -t rows -K |", &format!("{filler}|0\n"));
            run(&node, "topic compact rows", "");
        }
    };
    let keys = |topic: &str| read(&node, topic, "%k:%S\n").join(" ");
    delete_and_compact("a", "x");
    assert_eq!(keys("rows"), "b:1 a:-1 x:1");
    await_health(&node, "pipe rows, which has not read expired tombstones");
    run(&node, "pipe resume rows", "");
    eventually("the copy has the tombstone", || {
        Some(keys("rows-copy")).filter(|it| it.contains("a:-1")).ok_or("no")
    });

    // Beyond the limits the data goes, and the pipes stop before the gap.
    for pipe in ["held", "rows"] {
        pause(&node, pipe);
    }
    run(&node, "config set brokers keld.retention.hold.ms=0", "");
    run(&node, "produce -t held", "4\n");
    await_values(&node, "held", "");
    delete_and_compact("b", "y");
    assert_eq!(keys("rows"), "x:1 y:1");
    for (pipe, cause) in
        [("held", "offsets 3 to 3 of held-0"), ("rows", "compaction removes unread")]
    {
        run(&node, &format!("pipe resume {pipe}"), "");
        await_status(&node, pipe, "failed", cause);
    }
    assert!(!keys("rows-copy").contains('y'));
    run(&node, "pipe resume rows --accept-gaps", "");
    eventually("the copy continues", || {
        Some(keys("rows-copy")).filter(|it| it.contains('y')).ok_or("no")
    });
}
