//! `keld group explain` shows the record at which a group is stuck, and `keld group skip` skips it.

use std::process::{Child, Command, Stdio};

use crate::link_offset_sync::wait_for;
use crate::record_search::{ok, refused};
use crate::{Dev, KELD};

/// A consumer process, killed on drop.
struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn the_suggested_command_skips_the_stuck_record_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders -p 1", "");
    // The transaction's marker has offset 1, where the group waits.
    ok(&dev, "produce orders --transactional-id load", "first\n");
    let offsets = || ok(&dev, "topic describe orders --json", "");
    wait_for(&true, || offsets().contains("\"end\": 2"));
    let old = r#"{"key":"17","value":"poison","timestamp":1000}"#;
    ok(&dev, "produce orders -J -H source=web", old);
    ok(&dev, "produce orders", "last\n");
    ok(&dev, "group reset billing orders --to 1 --execute", "");

    // A member that never commits looks like one that fails on its first record.
    let mut command = Command::new(KELD);
    command.args(["kafka-console-consumer", "--bootstrap-server", &dev.address]);
    command.args(["--topic", "orders", "--group", "billing"]);
    command.args(["--consumer-property", "enable.auto.commit=false"]);
    command.args(["--consumer-property", "session.timeout.ms=6000"]);
    command.args(["--consumer-property", "heartbeat.interval.ms=500"]);
    let member = Member(command.stdout(Stdio::null()).spawn().expect("keld starts"));
    wait_for(&true, || ok(&dev, "group members billing", "").contains("orders-0"));

    let explained = ok(&dev, "group explain billing --watch 2", "");
    let record = "orders-0 at offset 2\n  key: 17\n  value: poison\n  header: source=web\n";
    assert!(explained.contains(record), "{explained}");
    let (_, skip) = explained.trim_end().split_once("to skip it: keld ").expect("a command");
    assert!(refused(&dev, skip).contains("has 1 active member"));

    let lag = ok(&dev, "group describe billing --watch 1", "");
    assert_eq!(lag.matches("no progress").count(), 2, "{lag}");
    assert!(ok(&dev, "group describe billing --watch 1 --json", "").contains("stands still"));
    assert_eq!(ok(&dev, "group dead-letters --json", ""), ok(&dev, "group letters --json", ""));

    drop(member);
    assert_eq!(ok(&dev, &format!("{skip} --wait 60"), ""), format!("skipped {record}"));
    assert_eq!(ok(&dev, skip, ""), "billing is already past that record\n");
    assert!(ok(&dev, "group skip billing orders -p 0", "").contains("value: last"));

    for (line, reason) in [
        ("group skip billing orders -p 0 --offset 9 --execute", "is at offset 3, not 9"),
        ("group skip billing orders -p 0 --execute", "--offset"),
        ("group skip billing orders -p 1", "orders-1 does not exist"),
        ("group skip biling orders -p 0", "group biling does not exist"),
    ] {
        let error = refused(&dev, line);
        assert!(error.contains(reason), "{line}: {error}");
    }
}
