//! A second run must count the records of the first that are still above the high watermark.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use serde_json::json;

use crate::KELD;
use crate::fixture::Fixture;

#[test]
fn a_second_run_waits_for_the_unreplicated_records_of_the_first() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("orders.keld").display().to_string();
    // The leader must not give up on the paused follower meanwhile.
    let flags = "--nodes 3 --override broker.session.timeout.ms=120000 \
                 --override replica.lag.time.max.ms=120000";
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let mut fixture = Fixture::spawn(&mut Command::new(KELD), &flags);
    let servers = fixture.field("bootstrap_servers");
    let leader = servers.split(',').next().expect("node 1");
    for topic in ["orders", "loaded"] {
        fixture.output_of(&format!("$0 topic create {topic} -p 1"));
        fixture
            .run(&json!({ "command": "move-leader", "topic": topic, "partition": 0, "node": 1 }));
    }
    fixture.output_of(&format!("echo first | $0 produce orders; $0 topic save orders {file}"));

    fixture.run(&json!({ "command": "pause", "node": 3 }));
    fixture.output_of(&format!("echo first | $0 produce loaded -X acks=1 -b {leader}"));
    let mut load = Command::new(KELD);
    load.args(["topic", "load", &file, "--as", "loaded", "--resume", "-b", leader]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("keld runs");
    let mut notes = BufReader::new(load.stderr.take().expect("a pipe")).lines();
    let has_waited = notes.any(|it| it.expect("text").contains("the replication of 1 record"));
    fixture.run(&json!({ "command": "resume", "node": 3 }));

    assert!(load.wait().expect("its end").success() && has_waited);
    assert_eq!(fixture.output_of("$0 consume loaded -o beginning -e"), "first\n");
}
