//! With default settings, an Iceberg copy equals its PostgreSQL table, also without a key, without
//! an earlier row, and after the table has lost columns or its name.

use std::path::Path;

use keld_testkit::eventually;
use serde_json::{Value, json};

use super::postgres_copy_fixture::Fixture;
use super::postgres_to_iceberg::ask_reader;
use super::{await_table, create, read};
use crate::transactions::commands::keld;

/// Waits until `sql` gives `rows` in the copy of `table`. Returns the copy's column types.
#[track_caller]
fn expect(test: &Fixture, table: &str, sql: &str, rows: &Value) -> Value {
    expect_in(test, &test.directory(table), sql, rows)
}

#[track_caller]
fn expect_in(test: &Fixture, directory: &Path, sql: &str, rows: &Value) -> Value {
    eventually(sql, || {
        let response = ask_reader(&[json!({ "table": directory, "sql": sql })]).remove(0);
        let parsed: Value = serde_json::from_str(&response).expect("JSON");
        let status = || format!("{response}\n{}", test.keld(&["pipe", "list"]));
        (parsed["rows"] == *rows).then(|| parsed["types"].clone()).ok_or_else(status)
    })
}

#[test]
fn a_copy_follows_keyless_changes_missing_values_and_lost_columns() {
    let test = Fixture::without_source(
        "CREATE TABLE tags (name text, price numeric(6,2), day date);
         ALTER TABLE tags REPLICA IDENTITY FULL;
         CREATE TABLE notes (id int PRIMARY KEY, n int, body text);
         ALTER TABLE notes ALTER body SET STORAGE EXTERNAL;
         CREATE TABLE users (id int PRIMARY KEY, mail text, password text);
         CREATE TABLE times (id int PRIMARY KEY, at timestamp(3), zoned timestamptz)",
        "INSERT INTO tags SELECT 'a', 1.5, '2026-01-02' FROM generate_series(1, 3);
         INSERT INTO notes VALUES (1, 0, repeat(md5('a'), 300));
         INSERT INTO users VALUES (1, 'a@example.com', 'secret');
         INSERT INTO times VALUES (1, 'infinity', 'infinity'), (2, '-infinity', '2026-01-02Z')",
        &["tags"],
    );
    test.database.follow(&test.node, "db", &[]);
    test.lake_with(&["tags", "notes", "users", "times"], &["from=db.public.*"]);

    let sql = "select \"at\"::text, isinf(zoned) from events order by id";
    let types = expect(&test, "times", sql, &json!([["infinity", true], ["-infinity", false]]));
    assert_eq!([&types["at"], &types["zoned"]], ["timestamp", "timestamptz"]);

    // One of three equal rows is updated, and one deleted.
    let one = "WHERE ctid = (SELECT min(ctid) FROM tags WHERE name = 'a')";
    test.database.sql(&format!("UPDATE tags SET name = 'b' {one}; DELETE FROM tags {one}"));
    let sql = "select name, price::text, _key from events order by name";
    expect(&test, "tags", sql, &json!([["a", "1.50", null], ["b", "1.50", null]]));
    assert_eq!(read(&test.node, "db.public.tags", "%o\n").len(), 6, "no snapshot was needed");

    // A stray tombstone deletes the row from which the update would take its large value.
    let tombstone = ["produce", "db.public.notes", "--key-delimiter", "\t", "--null-empty"];
    let sql = "select n, length(body), _other from events";
    expect(&test, "notes", sql, &json!([[0, 9600, null]]));
    keld(&test.node, &tombstone, "{\"id\":1}\t\n").expect("produced");
    test.database.sql("UPDATE notes SET n = 1");
    expect(&test, "notes", sql, &json!([[1, 9600, null]]));

    // The same happens without whole transactions.
    let loose = test.root.path().join("loose");
    std::fs::create_dir(&loose).expect("created");
    let location = format!("sink.location={}", loose.display());
    let settings =
        ["sink=table", "sink.mode=upsert", "sink.transactions=false", "sink.interval.ms=200"];
    create(&test.node, "loose", &[&settings[..], &["from=db.public.notes", &location]].concat());
    let loose = loose.join("db.public.notes");
    expect_in(&test, &loose, sql, &json!([[1, 9600, null]]));
    keld(&test.node, &tombstone, "{\"id\":1}\t\n").expect("produced");
    test.database.sql("UPDATE notes SET n = 2");
    expect_in(&test, &loose, sql, &json!([[2, 9600, null]]));
    test.await_status("loose", "running", "");

    test.database.sql(
        "ALTER TABLE users DROP password; ALTER TABLE users RENAME mail TO email;
         INSERT INTO users VALUES (2, 'b@example.com')",
    );
    let sql =
        "select * exclude (_topic_partition, _offset, _time, _key, _lsn) from events order by id";
    expect(&test, "users", sql, &json!([[null, 1, "a@example.com"], [null, 2, "b@example.com"]]));
    assert_eq!(test.keld(&["pipe", "verify", "lake"]).matches("equal").count(), 4);

    test.database.sql("ALTER TABLE users RENAME TO people; DROP TABLE times");
    expect(&test, "people", "select count(email) from events", &json!([[2]]));
    expect(&test, "users", "select count(*) from events", &json!([[0]]));
    await_table(&test.node, ("lake", "public.times"), "failed", "was dropped");
    test.assert_no_dead_letters();
}
