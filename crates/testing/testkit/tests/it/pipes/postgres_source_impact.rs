//! Tests that a `postgres` source pipe does not harm the source database, and that it reports the
//! changes that it cannot capture.

use super::postgres_fixture::{Database, PASSWORD};
use super::{Killed, await_table, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually};
use serde_json::Value;
use std::io::Write as _;
use std::process::Stdio;
use tempfile::TempDir;

struct Fixture {
    node: TestNode,
    database: Database,
    _directories: [TempDir; 2],
}

impl Fixture {
    fn start(schema: &str) -> Self {
        let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let database = Database::start(directories[0].path());
        database.sql(schema);
        Self { node: node(directories[1].path()), database, _directories: directories }
    }

    /// Waits until `topic` has exactly the change events in `expected`. Each event is written as
    /// its Debezium operation code and the row's `id`.
    #[track_caller]
    fn await_events(&self, topic: &str, expected: &str) {
        self.await_events_that(topic, expected, |events| events == expected);
    }

    /// Waits until `topic` has the events `first`, and its repeated snapshots end with `last`.
    #[track_caller]
    fn await_read_again(&self, topic: &str, first: &str, last: &str) {
        self.await_events_that(topic, &format!("{first} … {last}"), |events| {
            let rest = events.strip_prefix(first).filter(|rest| rest.ends_with(last));
            // A row whose records have a key gets a delete.
            let is_of_snapshot = |it: &str| it.starts_with('r') || last.contains(it);
            rest.is_some_and(|rest| rest.split_whitespace().all(is_of_snapshot))
        });
    }

    #[track_caller]
    fn await_keyless(&self, table: &str) {
        await_table(&self.node, ("db", &format!("public.{table}")), "current", "only inserts");
    }

    #[track_caller]
    fn await_events_that(&self, topic: &str, expected: &str, is_expected: impl Fn(&str) -> bool) {
        eventually(&format!("{topic} has {expected}"), || {
            let lines = try_read(&self.node, topic, "%s\n")?;
            let events = lines.iter().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let events = events.map(|event| {
                let row = if event["after"].is_null() { &event["before"] } else { &event["after"] };
                format!("{}{}", event["op"].as_str().unwrap_or_default(), row["id"])
            });
            let events = events.collect::<Vec<_>>().join(" ");
            if is_expected(&events) { Ok(()) } else { Err(events) }
        });
    }

    #[track_caller]
    fn await_status(&self, pipe: &str, text: &str) {
        eventually(&format!("the status has {text:?}"), || {
            let status = keld(&self.node, &["pipe", "explain", pipe], "")?;
            status.contains(text).then_some(()).ok_or(status)
        });
    }

    #[track_caller]
    fn await_true(&self, query: &str) {
        eventually(query, || {
            let result = self.database.ask(query)?;
            (result == "t\n").then_some(()).ok_or(result)
        });
    }

    fn pause(&self, pipe: &str) {
        keld(&self.node, &["pipe", "pause", pipe], "").expect("paused");
        self.await_true(
            "SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'keld'",
        );
    }

    fn resume(&self, pipe: &str) {
        keld(&self.node, &["pipe", "resume", pipe], "").expect("resumed");
    }

    /// Produces one change of each kind in the PostgreSQL `table`: inserts the rows with IDs 2 and
    /// 3, updates row 2 and deletes row 3.
    #[track_caller]
    fn change(&self, table: &str) {
        self.database.sql(&format!(
            "INSERT INTO {table} VALUES (2), (3); UPDATE {table} SET id = id WHERE id = 2; \
             DELETE FROM {table} WHERE id = 3"
        ));
    }
}

#[test]
fn update_and_delete_work_on_every_kind_of_table() {
    let test = Fixture::start(
        "CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyed VALUES (1); \
         CREATE TABLE keyless (id int); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); \
         CREATE TABLE muted (id int PRIMARY KEY); ALTER TABLE muted REPLICA IDENTITY NOTHING; \
         CREATE TABLE whole (id int); ALTER TABLE whole REPLICA IDENTITY FULL; \
         CREATE TABLE child () INHERITS (keyed); CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); \
         CREATE TABLE indexed (id int NOT NULL); CREATE UNIQUE INDEX by_id ON indexed (id); \
         ALTER TABLE indexed REPLICA IDENTITY USING INDEX by_id; \
         CREATE TABLE parts (id int) PARTITION BY RANGE (id)",
    );
    test.database.follow(&test.node, "db", &[]);
    test.await_events("db.public.keyed", "r1");
    for table in ["keyed", "keyless", "deferred", "muted", "whole", "child", "scratch", "indexed"] {
        test.change(table);
    }
    // DDL needs no help from the running pipe.
    test.pause("db");
    test.database.sql(
        "CREATE TABLE late (id int); CREATE TABLE late_keyed (id int PRIMARY KEY); \
         CREATE TABLE part PARTITION OF parts DEFAULT; DROP INDEX by_id; DELETE FROM indexed",
    );
    for table in ["late", "late_keyed", "parts"] {
        test.change(table);
    }
    test.resume("db");
    for table in ["keyless", "deferred", "muted", "child", "late", "part"] {
        let last = if ["deferred", "muted"].contains(&table) { "d3 r2" } else { "r2" };
        test.await_read_again(&format!("db.public.{table}"), "c2 c3", last);
        test.await_keyless(table);
    }
    test.await_events("db.public.indexed", "c2 c3 u2 d3 tnull");
    for table in ["whole", "late_keyed"] {
        test.await_events(&format!("db.public.{table}"), "c2 c3 u2 d3");
    }
    await_table(&test.node, ("db", "public.scratch"), "failed", "unlogged");

    // A migration replaces the key in one transaction. The snapshot shows what changed meanwhile.
    test.database.sql(
        "ALTER TABLE keyed DROP CONSTRAINT keyed_pkey; UPDATE ONLY keyed SET id = id + 10; \
         ALTER TABLE keyed ADD PRIMARY KEY (id)",
    );
    test.await_events("db.public.keyed", "r1 c2 c3 u2 d3 r11 d1 d2 r12");
    test.database.sql("DELETE FROM keyed WHERE id = 11");
    test.await_events("db.public.keyed", "r1 c2 c3 u2 d3 r11 d1 d2 r12 d11");
}

#[test]
fn the_publication_of_an_earlier_release_is_repaired_without_losing_a_change() {
    let test = Fixture::start(
        "CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE keyless (id int); \
         INSERT INTO keyed VALUES (1); CREATE PUBLICATION keld_db FOR ALL TABLES",
    );
    test.database.follow(&test.node, "db", &[]);
    test.await_events("db.public.keyed", "r1");
    test.database.sql("DELETE FROM keyless");

    // The same with a position, a backlog, and a transaction that is open during the upgrade.
    test.pause("db");
    test.database.sql(
        "DROP SCHEMA \"keld_db-guard\" CASCADE; DROP PUBLICATION keld_db, \"keld_db-inserts\"; \
         CREATE PUBLICATION keld_db FOR ALL TABLES",
    );
    test.change("keyed");
    test.database.sql("INSERT INTO keyless VALUES (1)");
    assert!(test.database.ask("DELETE FROM keyless").is_err());
    let mut open =
        Killed(test.database.psql("postgres").stdin(Stdio::piped()).spawn().expect("psql"));
    let mut input = open.0.stdin.take().expect("piped");
    writeln!(input, "BEGIN; INSERT INTO keyless VALUES (9);").expect("written");
    test.await_true("SELECT count(*) = 1 FROM pg_stat_activity WHERE backend_xid IS NOT NULL");
    test.resume("db");
    test.await_status("db", "waiting for transactions");
    writeln!(input, "COMMIT;").expect("written");
    test.await_keyless("keyless");
    test.change("keyless");
    test.database.sql("DELETE FROM keyed WHERE id = 1");
    test.await_read_again("db.public.keyless", "c1 c9 c2 c3", "r1 r9 r2");
    test.await_events("db.public.keyed", "r1 c2 c3 u2 d3 d1");
}

#[test]
fn a_non_superuser_pipe_handles_primary_key_and_table_list_changes() {
    let test = Fixture::start(&format!(
        "CREATE USER app REPLICATION PASSWORD '{PASSWORD}'; GRANT CREATE ON DATABASE postgres TO app; \
         GRANT CREATE ON SCHEMA public TO app; SET ROLE app; \
         CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1); \
         CREATE TABLE parts (id int) PARTITION BY RANGE (id); \
         CREATE TABLE refunds (id int PRIMARY KEY); INSERT INTO refunds VALUES (1)"
    ));
    test.database.follow(&test.node, "db", &["source.user=app", "source.tables=orders,parts"]);
    test.await_events("db.public.orders", "r1");
    test.database.sql("SET ROLE app; CREATE TABLE part PARTITION OF parts DEFAULT");
    test.change("parts");
    test.await_read_again("db.public.part", "c2 c3", "r2");
    test.database.sql("ALTER TABLE orders DROP CONSTRAINT orders_pkey");
    test.await_keyless("orders");
    test.change("orders");
    test.await_events("db.public.orders", "r1 c2 c3 r1 r2");

    test.pause("db");
    keld(&test.node, &["pipe", "delete", "db"], "").expect("deleted");
    test.database.follow(&test.node, "db", &["source.user=app", "source.tables=orders,refunds"]);
    test.await_events("db.public.refunds", "r1");
    test.change("refunds");
    test.await_events("db.public.refunds", "r1 c2 c3 u2 d3");
    test.await_events("db.public.orders", "r1 c2 c3 r1 r2");
}

#[test]
fn pipes_leave_other_slots_alone_and_release_wal_while_idle() {
    let test = Fixture::start(
        "CREATE TABLE one (id int PRIMARY KEY); CREATE TABLE two (id int PRIMARY KEY); \
         CREATE TABLE busy (id int); INSERT INTO one VALUES (1); INSERT INTO two VALUES (1)",
    );
    test.database.follow(&test.node, "eu-shop", &["source.tables=one"]);
    test.await_events("eu-shop.public.one", "r1");
    test.pause("eu-shop");
    test.change("one");
    test.database.follow(&test.node, "eu_shop", &["source.tables=two"]);
    test.await_events("eu_shop.public.two", "r1");
    test.resume("eu-shop");
    test.await_events("eu-shop.public.one", "r1 c2 c3 u2 d3");

    let lsn = test.database.sql("INSERT INTO busy VALUES (1); SELECT pg_current_wal_insert_lsn()");
    test.await_true(&format!(
        "INSERT INTO busy VALUES (2); \
         SELECT bool_and(confirmed_flush_lsn >= '{}') FROM pg_replication_slots",
        lsn.trim()
    ));

    test.database.sql("SELECT pg_create_logical_replication_slot('keld_taken', 'pgoutput')");
    let port = format!("source.port={}", test.database.port);
    let password = format!("source.password={PASSWORD}");
    let settings = ["source=postgres", "source.database=postgres", "source.user=keld"];
    let mut words = vec!["pipe", "create", "taken"];
    settings.into_iter().chain([&*port, &password]).for_each(|it| words.extend(["-c", it]));
    // The command may return before the pipe fails.
    keld(&test.node, &words, "").ok();
    test.await_status("taken", "replication slot keld_taken exists");
}

#[test]
fn a_snapshot_gives_way_to_ddl_and_is_repeated() {
    let test = Fixture::start("CREATE TABLE large AS SELECT generate_series(1, 2000000) AS id");
    test.database.follow(&test.node, "db", &["step.1=filter .after.id == 0"]);
    test.await_true(
        "SELECT count(*) = 1 FROM pg_stat_activity WHERE query LIKE 'SELECT * FROM %large%'",
    );
    test.database.sql("TRUNCATE large; INSERT INTO large VALUES (0)");
    test.await_events("db.public.large", "tnull r0");
    assert!(test.node.output().contains("snapshot of public.large postponed"));
}
