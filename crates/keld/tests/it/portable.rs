//! Keld as it runs on macOS: without Linux's system calls, and in directories that ignore case.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::fixture::Fixture;
use crate::{Dev, KELD, keld, text};

#[test]
fn records_and_offsets_survive_a_kill_without_linuxs_calls() {
    let mut command = Command::new(KELD);
    command.env("KELD_PORTABLE", "1");
    let mut fixture = Fixture::spawn(&mut command, &["--override", "keld.durability=fsync"]);
    // Far more than one copied chunk, which replaces `sendfile`.
    let lines: String = (1..=50_000).map(|number| format!("{number}\n")).collect();
    fixture.output_of("export KELD_PORTABLE=1; seq 50000 | $0 produce numbers");
    fixture.output_of("$0 consume numbers -g readers -o beginning -c 1");

    fixture.run(&json!({ "command": "kill", "node": 1 }));
    fixture.run(&json!({ "command": "start", "node": 1 }));
    assert!(fixture.output_of("$0 consume numbers -o beginning -e") == lines);
    assert_eq!(fixture.output_of("$0 consume numbers -g readers -c 1"), "2\n");
}

#[test]
fn congestion_control_is_refused_without_linuxs_calls() {
    let mut command = Command::new(KELD);
    command.args(["dev", "--override", "keld.tcp.congestion.control=reno", "--", "true"]);
    let output = command.env("KELD_PORTABLE", "1").output().expect("keld runs");
    assert!(text(&output.stderr).contains("only on Linux"), "{}", text(&output.stderr));
}

#[test]
fn names_that_differ_in_case_collide_only_in_a_directory_that_ignores_case() {
    let data = tempfile::tempdir().expect("a directory");
    let create = |dev: &Dev, name: &str| keld(&["topic", "create", name, "-b", &dev.address]);
    let dev = Dev::start(data.path());
    assert!(["orders", "Orders", "bills"].iter().all(|name| create(&dev, name).status.success()));
    dev.stop();

    // Such a directory finds `meta.properties` by this name too.
    fs::write(data.path().join("META.PROPERTIES"), "").expect("written");
    let dev = Dev::start(data.path());
    let refused = text(&create(&dev, "Bills").stderr);
    assert!(refused.contains("collides with existing topic: bills"), "{refused}");
    assert!(create(&dev, "Payments").status.success());
}
