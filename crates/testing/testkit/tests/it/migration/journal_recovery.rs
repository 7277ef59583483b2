//! Tests the storage journal on real nodes. After a simulated power loss, records that exist only
//! in the journal must be recovered. Also tests starting Apache Kafka on the same data, with and
//! without running `keld storage recover` first.

use crate::console::keld;
use crate::support::{numbered, produce, read, start, unique};
use keld_testkit::{Broker, Client, NodeOptions, TestNode, setup};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

const RECORDS: usize = 20;

/// Produces records one at a time to a new topic, and returns the topic and the records.
fn produce_singly(node: &TestNode) -> (String, Vec<Value>) {
    let (topic, records) = (unique("journaled"), numbered(RECORDS, "journaled"));
    let mut driver = start(Client::Java, &node.bootstrap());
    driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
    // The first appends start the journal, which is created in the background.
    keld_testkit::eventually("the journal is in use", || {
        produce(&mut driver, &topic, 0, &records[..1]);
        let journal = fs::read(node.log_dir().join(".keld-journal-0")).unwrap_or_default();
        if journal.starts_with(b"KJR1") { Ok(()) } else { Err("it has no record") }
    });
    records.chunks(1).for_each(|record| drop(produce(&mut driver, &topic, 0, record)));
    (topic, records)
}

/// Kills the node and removes the end of the topic's last batch, as a power loss would.
fn lose_power(node: &mut TestNode, topic: &str) {
    node.kill();
    let segment = node.log_dir().join(format!("{topic}-0/00000000000000000000.log"));
    let file = fs::File::options().write(true).open(segment).expect("the segment");
    file.set_len(file.metadata().expect("its length").len() - 30).expect("truncated");
}

fn leases(node: &TestNode, topic: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(node.log_dir().join(format!("{topic}-0"))).expect("the partition");
    let paths = files.map(|file| file.expect("a file").path());
    paths.filter(|path| path.to_string_lossy().ends_with(".timeindex.deleted")).collect()
}

fn recover(node: &TestNode, flags: &[&str]) -> Output {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args(["storage", "recover", "-c"]).arg(node.properties_file()).args(flags);
    command.output().expect("it starts")
}

/// The values of the topic's last `count` records.
fn last_values(node: &TestNode, topic: &str, count: usize) -> Vec<Value> {
    let mut driver = start(Client::Java, &node.bootstrap());
    let end = driver.call("offset", json!({ "topic": topic, "partition": 0, "at": "latest" }));
    let from = end.as_u64().expect("an offset") - count as u64;
    values(&read(&mut driver, topic, 0, json!({ "offset": from }), count))
}

fn values(records: &[Value]) -> Vec<Value> {
    records.iter().map(|record| record["value"].clone()).collect()
}

#[test]
fn after_a_power_loss_keld_and_then_kafka_serve_every_acknowledged_record() {
    let mut node = TestNode::keld().expect("Keld starts");
    let (first, records) = produce_singly(&node);
    lose_power(&mut node, &first);
    node.start().expect("Keld restarts");
    assert_eq!(last_values(&node, &first, RECORDS), values(&records));

    let (second, records) = produce_singly(&node);
    let refused = recover(&node, &[]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("stop the node first"),
        "{refused:?}"
    );
    lose_power(&mut node, &second);
    // A new leader epoch had lengthened this file, but its bytes had not reached the disk.
    let epochs = node.log_dir().join(format!("{second}-0/leader-epoch-checkpoint"));
    fs::write(&epochs, [fs::read(&epochs).expect("the epochs"), vec![0; 4]].concat())
        .expect("torn");
    let recovered = recover(&node, &["--json"]);
    assert!(recovered.status.success(), "{recovered:?}");
    let report: Value = serde_json::from_slice(&recovered.stdout).expect("JSON");
    assert_eq!(
        (&report[0]["journal"], &report[0]["restored_segments"]),
        (&json!("replayed"), &json!(1))
    );
    let again = String::from_utf8(recover(&node, &[]).stdout).expect("text");
    assert!(again.lines().nth(1).is_some_and(|row| row.contains(" none ")), "{again}");

    let node = node.taken_over_by(Broker::Kafka).unwrap_or_else(|e| panic!("take over: {e:#}"));
    assert_eq!(last_values(&node, &second, RECORDS), values(&records));
}

#[test]
fn the_journal_is_not_replayed_over_a_log_that_kafka_has_continued() {
    let mut node = TestNode::keld().expect("Keld starts");
    let (topic, mut records) = produce_singly(&node);
    lose_power(&mut node, &topic);
    assert_eq!(leases(&node, &topic).len(), 1);

    // Kafka truncates the torn batch and reuses its offset.
    let mut node = node.taken_over_by(Broker::Kafka).unwrap_or_else(|e| panic!("take over: {e:#}"));
    records.splice(RECORDS - 1.., numbered(1, "by-kafka"));
    produce(&mut start(Client::Java, &node.bootstrap()), &topic, 0, &records[RECORDS - 1..]);
    node.kill();
    assert_eq!(leases(&node, &topic), [] as [PathBuf; 0], "Kafka removes the lease");
    assert!(node.log_dir().join(".keld-journal-0").exists());

    let node = node.taken_over_by(Broker::Keld).unwrap_or_else(|e| panic!("take back: {e:#}"));
    assert_eq!(last_values(&node, &topic, RECORDS), values(&records));
}

#[cfg(target_os = "linux")]
#[test]
fn workers_write_the_journal_unless_writes_have_a_time_limit() {
    const EXT4_AND_XFS: [u32; 2] = [0xEF53, 0x5846_5342];

    for is_limited in [false, true] {
        let timeout_ms = if is_limited { "30000" } else { "0" };
        // The limit does not apply to the directory of the metadata log.
        let metadata = tempfile::tempdir().expect("a directory");
        let options = NodeOptions::default()
            .with("metadata.log.dir", &metadata.path().join("log").display().to_string())
            .with("keld.disk.write.timeout.ms", timeout_ms);
        let mut node = TestNode::started(Broker::Keld, options).expect("Keld starts");
        let file_system = rustix::fs::statfs(node.log_dir()).expect("statfs").f_type as u32;
        let expects_aio = !is_limited && EXT4_AND_XFS.contains(&file_system);

        let topic = unique("journaled");
        keld(&node.bootstrap(), &["topic", "create", &topic, "-p", "1"], "");
        let lines: Vec<String> = (0..200).map(|number| format!("record {number}")).collect();
        let maps = format!("/proc/{}/maps", node.pid().expect("it runs"));
        keld_testkit::eventually("the expected path is in use", || {
            // One request per record, each soon after the last.
            keld(&node.bootstrap(), &["produce", &topic, "-X", "batch.size=1"], &lines.join("\n"));
            let journal = fs::read(node.log_dir().join(".keld-journal-0")).unwrap_or_default();
            if !journal.starts_with(b"KJR1") {
                return Err("the journal has no record".to_owned());
            }
            let has_aio = fs::read_to_string(&maps).expect("the node's maps").contains("[aio]");
            if has_aio == expects_aio { Ok(()) } else { Err(format!("AIO context: {has_aio}")) }
        });

        lose_power(&mut node, &topic);
        node.start().expect("Keld restarts");
        let from_end = format!("-{}", lines.len());
        let read =
            keld(&node.bootstrap(), &["consume", &topic, "-o", &from_end, "-e", "-f", "%s\n"], "");
        assert_eq!(read.lines().collect::<Vec<_>>(), lines);
    }
}
