//! Pipes move to another cluster over a link, by a promotion and then by a failover.

use super::postgres_copy_fixture::Fixture;
use super::postgres_to_iceberg::read_tables;
use super::{create, try_read};
use crate::links::alone_with;
use crate::transactions::commands::keld;
use keld_testkit::{NodeOptions, TestNode, eventually};
use serde_json::Value;
use std::path::Path;

const TABLES: [&str; 2] = ["log", "orders"];

/// Starts a node like [`super::node`], with the cluster ID `id`.
fn other_cluster(folder: &Path, id: &str) -> TestNode {
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    alone_with(id, options.with("keld.pipes.folders", &folder.display().to_string()))
}

/// Starts a node that mirrors `node` over the link `west`. Waits until it has the record `last_pipe`
/// and a table of the source `db`.
fn start_standby(node: &TestNode, folder: &Path, last_pipe: &str) -> TestNode {
    let standby = other_cluster(folder, "cGlwZXMtc3RhbmRieS0wMQ");
    let from = node.bootstrap();
    keld(&standby, &["link", "create", "west", "--from", &from, "--pipes"], "").expect("created");
    eventually("the standby has the pipes and their positions", || {
        let definitions = try_read(&standby, "__keld_mirrored_pipes", "%k\n")?;
        let positions = try_read(&standby, "__keld_mirrored_pipe_positions", "%k\n")?;
        let has_all = definitions.iter().any(|key| key == last_pipe)
            && positions.iter().any(|key| key.starts_with("db/*/table/"));
        has_all.then_some(()).ok_or(format!("{definitions:?} {positions:?}"))
    });
    standby
}

/// Waits until the operations in the topic of `orders` are `expected`.
#[track_caller]
fn await_events(node: &TestNode, expected: &str) {
    eventually(&format!("the topic has the events {expected}"), || {
        let events = try_read(node, "db.public.orders", "%s\n")?;
        let events = events.iter().filter_map(|it| serde_json::from_str::<Value>(it).ok());
        let found: String = events.filter_map(|it| it["op"].as_str().map(str::to_owned)).collect();
        (found == expected).then_some(()).ok_or(found)
    });
}

/// Waits until the append-only Iceberg table has one row for each record of its topic.
#[track_caller]
fn await_history(test: &Fixture) {
    eventually("the table has each record once", || {
        let count = try_read(&test.node, "db.public.log", "%o\n")?.len();
        let response = read_tables(&[test.directory("log")]).concat();
        let parsed: Value = serde_json::from_str(&response).expect("JSON");
        let is_equal = parsed["rows"].as_array().map(Vec::len) == Some(count);
        is_equal.then_some(()).ok_or(format!("{count} records: {response:.600}"))
    });
}

#[test]
fn pipes_continue_in_another_cluster_without_duplicates_or_a_missed_delete() {
    // A record that is written twice doubles its row in `log`, which has no key.
    let mut test = Fixture::start(
        "CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE log (n int)",
        "INSERT INTO orders VALUES (1), (2), (3); INSERT INTO log VALUES (1)",
        &[],
    );
    test.copy("copy", &TABLES, &["sink.snapshot.delete=true"]);
    let location = format!("sink.location={}", test.root.path().display());
    let history = ["from=db.public.log", "sink=table", "sink.interval.ms=100", &location];
    create(&test.node, "history", &history);
    test.await_copies(&TABLES);
    await_history(&test);

    // Without group offsets, only the destinations know how far the sinks have come.
    let second = other_cluster(test.root.path(), "cGlwZXMtc3RhbmRieS0wMg");
    let from = test.node.bootstrap();
    let link = ["link", "create", "old", "--from", &from, "--pipes", "--groups", ""];
    let refusal = keld(&second, &[&link[..], &["--prefix", "a."]].concat(), "");
    assert!(refusal.is_err_and(|error| error.contains("pipes cannot be mirrored with a prefix")));
    keld(&second, &link, "").expect("the link is created");
    for pipe in ["copy", "db", "history"] {
        test.keld(&["pipe", "pause", pipe]);
    }
    eventually("the source has released its slot", || {
        let active = test.database.sql("SELECT active FROM pg_replication_slots");
        (active == "f\n").then_some(()).ok_or(active)
    });
    test.database.sql("DELETE FROM orders WHERE id = 1; INSERT INTO log VALUES (2)");
    keld(&second, &["link", "promote", "old", "--timeout", "120"], "").expect("promoted");
    test.node = second;
    test.keld(&["link", "delete", "old"]);
    for pipe in ["copy", "db", "history"] {
        test.keld(&["pipe", "resume", pipe]);
    }
    await_events(&test.node, "rrrd");
    test.await_copies(&TABLES);
    await_history(&test);

    // The destinations get ahead of this standby, and so does the replication slot.
    let third = start_standby(&test.node, test.root.path(), "pipe/history");
    await_events(&third, "rrrd");
    eventually("the standby has the log", || {
        let log = try_read(&third, "db.public.log", "%o\n")?;
        (log.len() == 2).then_some(()).ok_or(format!("{log:?}"))
    });
    keld(&third, &["link", "pause", "west"], "").expect("paused");
    test.database.sql("INSERT INTO orders VALUES (4), (5), (6), (7), (8), (9)");
    test.await_copies(&TABLES);
    test.node.kill();
    test.database.sql("DELETE FROM orders WHERE id = 2; INSERT INTO log VALUES (3)");

    test.node = third;
    test.keld(&["link", "failover", "west"]);
    // Without a cut, which a new link may lack, the pipes are paused.
    for pipe in ["copy", "db", "history"] {
        test.keld(&["pipe", "resume", pipe]);
    }
    eventually("the topics have the delete and the new snapshots", || {
        let orders = try_read(&test.node, "db.public.orders", "%k %s\n")?;
        let is_delete = |it: &String| it.starts_with(r#"{"id":2}"#) && it.contains(r#""op":"d""#);
        let is_read = |it: &String| it.starts_with(r#"{"id":9}"#) && it.contains(r#""op":"r""#);
        let log = try_read(&test.node, "db.public.log", "%o\n")?;
        let is_done = orders.iter().any(is_delete) && orders.iter().any(is_read) && log.len() >= 6;
        is_done.then_some(()).ok_or(format!("{orders:?} {log:?}"))
    });
    test.await_copies(&TABLES);
    await_history(&test);
    test.assert_no_dead_letters();
}
