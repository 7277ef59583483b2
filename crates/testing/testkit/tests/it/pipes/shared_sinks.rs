//! A sink shares its partitions and its tables with the same pipe on other nodes.

use super::postgres_fixture::Database;
use super::{Killed, await_status, create, node};
use crate::transactions::commands::keld;
use keld_testkit::{eventually, setup};
use std::io::Write;
use std::net::TcpListener;
use std::process::{Command, Stdio};

fn await_one(database: &Database, rows: &str) {
    eventually(rows, || {
        let count = database.ask(&format!("SELECT count(*) FROM {rows}"))?;
        (count.trim() == "1").then_some(()).ok_or(count)
    });
}

#[test]
fn a_failure_is_reported_only_while_the_node_has_its_partition() {
    let root = tempfile::tempdir().expect("a directory");
    let node = node(root.path());
    let frozen = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("sink.url=http://{}/", frozen.local_addr().expect("its address"));
    keld(&node, &["topic", "create", "in", "-p", "1"], "").expect("created");
    create(&node, "out", &["from=in", "sink=http", "sink.timeout.ms=200", &url]);
    keld(&node, &["produce", "in"], "{}\n").expect("written");
    await_status(&node, "out", "failed", "");

    // The range assignor gives the partition to the first member ID, which starts with the client ID.
    let mut kcat = Command::new(setup::kcat().expect("kcat"));
    kcat.args(["-b", &node.bootstrap(), "-X", "client.id=0", "-X", "enable.auto.commit=false"]);
    kcat.args(["-X", "session.timeout.ms=6000", "-G", "keld-pipe-out", "in"]);
    let other_member = Killed(kcat.stdout(Stdio::null()).spawn().expect("kcat runs"));
    await_status(&node, "out", "running", "");

    drop(other_member);
    await_status(&node, "out", "failed", "");
}

#[test]
fn a_table_that_another_session_creates_at_the_same_time_is_no_failure() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(root.path());
    let sink = database.sink_settings("postgres");
    let settings = ["from=items", "sink.auto.create=true"];
    keld(&node, &["topic", "create", "items", "-p", "1"], "").expect("created");
    create(&node, "copy", &[&sink.each_ref().map(String::as_str)[..], &settings].concat());

    let mut psql = Killed(database.psql("postgres").stdin(Stdio::piped()).spawn().expect("psql"));
    let mut session = psql.0.stdin.take().expect("piped");
    writeln!(session, "BEGIN; CREATE TABLE items (n numeric);").expect("sent");
    await_one(&database, "pg_stat_activity WHERE state ~ '^idle in' AND query ~ 'TABLE items'");

    keld(&node, &["produce", "items"], "{\"n\":1}\n").expect("written");
    await_one(&database, "pg_stat_activity WHERE wait_event = 'transactionid'");
    writeln!(session, "COMMIT;").expect("sent");

    await_one(&database, "items");
    assert!(!node.output().contains("sink failed"), "{}", node.output());
}
