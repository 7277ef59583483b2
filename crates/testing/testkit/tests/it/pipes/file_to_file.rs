//! A log file goes through a topic to another file. This test needs no system package.

use std::fs::{self, File};
use std::io::Write as _;

use keld_testkit::eventually;
use serde_json::Value;

use super::{create, node};
use crate::transactions::commands::keld;

const LINES_PER_ROUND: usize = 100;

#[test]
fn each_line_arrives_once_and_in_order_across_a_node_kill() {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().display();
    let mut input = File::create(directory.path().join("shop.log")).expect("created");
    let mut node = node(directory.path());
    keld(&node, &["topic", "create", "lines", "--partitions", "1"], "").expect("created");
    create(&node, "in", &["source=file", &format!("source.paths={root}/shop.log"), "to=lines"]);
    create(&node, "out", &["from=lines", "sink=file", &format!("sink.folder={root}")]);

    let mut expected = Vec::new();
    for kills_node in [false, true] {
        for _ in 0..LINES_PER_ROUND {
            let line = format!("order {} was shipped", expected.len());
            input.write_all(format!("{line}\n").as_bytes()).expect("written");
            expected.push(line);
        }
        if kills_node {
            node.kill();
            node.start().expect("started");
        }

        let events = eventually("the output has all lines", || {
            let output = fs::read_to_string(directory.path().join("lines-0.jsonl"))?;
            let events = output.lines().map(serde_json::from_str);
            let events: Vec<Value> = events.collect::<Result<_, _>>()?;
            anyhow::ensure!(events.len() >= expected.len(), "{} lines", events.len());
            Ok(events)
        });
        let messages = events.iter().map(|event| event["msg"].as_str().expect("a message"));
        assert_eq!(Vec::from_iter(messages), expected);
    }
}
