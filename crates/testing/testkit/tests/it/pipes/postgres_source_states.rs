//! The topic of each PostgreSQL table is right, or the table's state says why it is not.

use super::postgres_copy_fixture::Fixture;
use super::{await_description, await_table, try_read};
use keld_testkit::eventually;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const TABLES: &str = "
    CREATE TABLE users (id int PRIMARY KEY, password text, name text, age int,
        twice int GENERATED ALWAYS AS (id * 2) STORED);
    CREATE TABLE grants (name text, role text);
    CREATE TABLE pages (id int PRIMARY KEY, body text);
    CREATE TABLE gone AS SELECT 1 AS n;
    CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY);
    CREATE FUNCTION is_odd(int) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT $1 % 2 = 1';
    CREATE TABLE sums (id int PRIMARY KEY, n int, odd bool GENERATED ALWAYS AS (is_odd(n)) STORED);
    INSERT INTO users VALUES (1, 'hunter2', 'anna', 30);
    INSERT INTO grants VALUES ('anna', 'admin'), ('bob', 'admin');
    INSERT INTO pages VALUES (1, ''); INSERT INTO sums VALUES (1, 1)";

/// Waits until a record of `topic` contains `text`, and returns all records with their headers.
#[track_caller]
fn await_record(test: &Fixture, topic: &str, text: &str) -> String {
    eventually(&format!("{topic} has {text}"), || {
        let records = try_read(&test.node, topic, "%h %s\n")?.join("\n");
        if records.contains(text) { Ok(records) } else { Err(format!("{records:.2000}")) }
    })
}

/// Runs `sql` while the pipe `db` is paused, so that it sees only the final catalog.
fn while_paused(test: &Fixture, sql: &str) {
    test.keld(&["pipe", "pause", "db"]);
    eventually("the slot is free", || {
        let query = "SELECT active FROM pg_replication_slots WHERE slot_name = 'keld_db'";
        let active = test.database.sql(query);
        (active == "f\n").then_some(()).ok_or(active)
    });
    test.database.script("postgres", sql);
    test.keld(&["pipe", "resume", "db"]);
}

fn check_changes_without_events(test: &Fixture) {
    test.database.sql(
        "UPDATE grants SET role = 'guest' WHERE name = 'anna'; DELETE FROM grants WHERE name = 'bob';
         UPDATE sums SET n = 2",
    );
    test.await_copies(&["grants"]);
    await_record(test, "db.public.sums", r#""after":{"id":1,"n":2,"odd":false}"#);

    await_table(&test.node, ("db", "public.scratch"), "failed", "SET LOGGED");
    test.database.sql("INSERT INTO scratch VALUES (1); ALTER TABLE scratch SET LOGGED");
    await_record(test, "db.public.scratch", r#"{"id":1}"#);
}

fn check_large_rows(test: &Fixture) {
    test.database.sql("UPDATE pages SET body = repeat('a', 2000000)");
    test.await_copies(&["pages"]);

    test.database.sql("UPDATE pages SET body = 'before'");
    test.database
        .sql("INSERT INTO pages VALUES (2, 'sibling'), (3, repeat('a', 17000000)), (4, 'sibling')");
    await_table(&test.node, ("db", "public.pages"), "failed", "too large");
    test.database.sql("DELETE FROM pages WHERE id = 3");
    await_record(test, "db-errors", r#""op":"d""#);
    assert!(!await_record(test, "db.public.pages", "before").contains("sibling"));
    test.keld(&["pipe", "resync", "pages"]);
    test.await_copies(&["pages"]);
}

fn check_renames(test: &Fixture) {
    while_paused(
        test,
        "ALTER TABLE users RENAME password TO brief; INSERT INTO users VALUES (2, 'hunter2');
         ALTER TABLE users RENAME brief TO hash; ALTER TABLE users RENAME name TO title;
         ALTER TABLE users DROP age; INSERT INTO users VALUES (3, 'hunter2'); DROP TABLE gone",
    );
    let lost = json!({ "name": "title", "age": null });
    await_description(&test.node, "db.public.users", "lost_columns", &lost);
    await_description(&test.node, "db.public.gone", "end", &json!("dropped"));
    assert!(!await_record(test, "db.public.users", "__keld.snapshot=").contains("hunter2"));

    test.database
        .sql("ALTER TABLE users RENAME TO people; INSERT INTO people VALUES (4, 'hunter2')");
    let end = json!({ "renamed": { "topic": "db.public.people" } });
    await_description(&test.node, "db.public.users", "end", &end);
    assert!(!await_record(test, "db.public.people", "__keld.snapshot=").contains("hunter2"));
}

fn check_lag(test: &Fixture) {
    await_table(&test.node, ("db", "public.sums"), "current", "");
    test.database.sql("UPDATE sums SET n = 3");
    await_record(test, "db.public.sums", r#""n":3"#);
    let sender = "SELECT active_pid FROM pg_replication_slots WHERE slot_name = 'keld_db'";
    let sender = Pid::from_raw(test.database.sql(sender).trim().parse().expect("a process ID"));
    let signal = |signal| kill_process(sender.expect("positive"), signal).expect("sent");

    signal(Signal::STOP);
    test.database.sql("UPDATE sums SET n = 4");
    await_table(&test.node, ("db", "public.sums"), "behind", "behind the database");
    signal(Signal::CONT);
    await_table(&test.node, ("db", "public.sums"), "current", "");
}

fn check_recreated_slot(test: &Fixture) {
    let records = await_record(test, "db.public.sums", r#""n":4"#);
    assert!(!records.contains("__keld.snapshot"), "an ordinary pause causes no snapshot");
    while_paused(
        test,
        "UPDATE sums SET n = 5; SELECT pg_drop_replication_slot('keld_db');
         SELECT pg_create_logical_replication_slot('keld_db', 'pgoutput')",
    );
    await_record(test, "db.public.sums", r#""n":5"#);
}

fn check_invalid_text_and_own_publication(test: &Fixture) {
    test.database.sql("CREATE DATABASE legacy ENCODING 'SQL_ASCII' TEMPLATE template0");
    let insert = r"INSERT INTO names VALUES (@1, E'Ren\xe9 @'), (@2, 'Zoë @')";
    // The pipe leaves a publication with options to its administrator.
    test.database.script(
        "legacy",
        "CREATE TABLE names (id int PRIMARY KEY, name text, twice int GENERATED ALWAYS AS (id * 2) STORED);
         CREATE TABLE listed (LIKE names INCLUDING ALL);
         CREATE PUBLICATION keld_old FOR TABLE names, listed (id) WITH (publish_via_partition_root)",
    );
    test.database.script("legacy", &insert.replace('@', "1"));
    test.database.follow(&test.node, "old", &["source.database=legacy"]);
    await_record(test, "old.public.names", "Zoë 1");
    test.database.script("legacy", &insert.replace('@', "2"));
    test.database.script("legacy", "INSERT INTO listed VALUES (1)");

    assert!(!await_record(test, "old.public.names", r#""Zoë 2","twice":44"#).contains("Ren"));
    await_record(test, "old.public.listed", r#""after":{"id":1}"#);
    assert!(await_record(test, "old-errors", r"Ren\\xe9 2").contains(r"Ren\\xe9 1"));
    await_table(&test.node, ("old", "public.names"), "failed", "old-errors");
}

#[test]
fn a_table_is_right_or_its_state_says_why_not() {
    let test = Fixture::without_source("SELECT", TABLES, &[]);
    test.database.try_follow(&test.node, "db", &["source.exclude.columns=users.pasword"]).ok();
    test.await_status("db", "failed", "users.pasword in source.exclude.columns matches no column");
    test.database.follow(&test.node, "db", &["--replace", "source.exclude.columns=users.password"]);
    test.copy("copy", &["grants", "pages"], &[]);
    test.await_copies(&["grants", "pages"]);

    check_changes_without_events(&test);
    check_large_rows(&test);
    check_renames(&test);
    check_lag(&test);
    check_recreated_slot(&test);
    check_invalid_text_and_own_publication(&test);
}
