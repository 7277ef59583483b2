//! A source with a failover slot continues on a promoted standby of PostgreSQL 17, and its
//! snapshots outlast the `transaction_timeout` of that version.

use super::postgres_fixture::{Database, install_postgres_17};
use super::{node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::eventually;
use serde_json::Value;

#[test]
fn a_promoted_standby_continues_the_stream_without_a_snapshot() {
    let [root, installation, first, second] =
        [(); 4].map(|()| tempfile::tempdir().expect("a directory"));
    let Some(programs) = install_postgres_17(installation.path()) else { return };
    let mut primary = Database::start_from(programs, first.path());
    primary.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)");
    let mut standby = primary.standby(second.path());
    primary.restart_with(&["synchronized_standby_slots=standby"]);

    let node = node(root.path());
    let await_events = |expected: &str| {
        eventually(&format!("the topic has the events {expected}"), || {
            let events = try_read(&node, "db.public.orders", "%s\n")?;
            let events = events.iter().filter_map(|it| serde_json::from_str::<Value>(it).ok());
            let found: String =
                events.filter_map(|it| it["op"].as_str().map(str::to_owned)).collect();
            (found == expected).then_some(()).ok_or(found)
        });
    };
    primary.follow(&node, "db", &["source.slot.failover=true"]);
    await_events("r");
    primary.sql("INSERT INTO orders VALUES (2)");
    await_events("rc");
    eventually("the standby has the slot", || {
        primary.sql("SELECT pg_log_standby_snapshot()");
        let slots = standby.sql("SELECT synced AND NOT temporary FROM pg_replication_slots");
        (slots == "t\n").then_some(()).ok_or(slots)
    });

    // The standby takes over the primary's address, and changes before the pipe can reach it.
    primary.stop();
    standby.sql("SELECT pg_promote()");
    standby.sql("DELETE FROM orders WHERE id = 1");
    standby.port.clone_from(&primary.port);
    standby.restart_with(&[]);
    await_events("rcd");

    // Decoding these rows, and then reading them, takes longer than the limit.
    standby.sql(
        "CREATE TABLE large AS SELECT generate_series(1, 200000) AS id;
         ALTER DATABASE postgres SET transaction_timeout = '1s';
         SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots",
    );
    eventually("the table is read again", || keld(&node, &["pipe", "resync", "large"], ""));
    assert!(!node.output().contains("snapshot of public.large failed"));
}
