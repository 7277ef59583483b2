//! A key of the `key` step passes from row to row, across restarts, partitions and snapshots.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::postgres_copy_fixture::Fixture;
use super::removals::{await_equal, create_with, emails};
use super::retention_holds::{pause, run};
use super::{node, try_read};
use keld_testkit::{TestNode, now_ms};

static BEGAN_MS: LazyLock<i64> = LazyLock::new(now_ms);

/// Writes Debezium's event for a change of row `id` that was committed at `second`.
pub(super) fn change(node: &TestNode, topic: &str, (id, second): (i64, i64), rows: [Value; 2]) {
    let [before, after] = rows;
    let op = if before.is_null() { "c" } else { "u" };
    let time_ms = *BEGAN_MS + second * 1000;
    let source = json!({ "connector": "postgresql", "table": topic, "ts_ms": time_ms });
    let value = json!({ "before": before, "after": after, "op": op, "source": source });
    let (key, value) = (json!({ "id": id }).to_string(), value.to_string());
    let record = json!({ "key": key, "value": value, "timestamp": time_ms });
    run(node, &format!("produce {topic} -J -p {}", id % 2), &format!("{record}\n"));
}

fn move_row(node: &TestNode, (id, second): (i64, i64), addresses: [Option<&str>; 2]) {
    let row =
        |email: Option<&str>| email.map_or(Value::Null, |it| json!({ "id": id, "email": it }));
    change(node, "users", (id, second), addresses.map(row));
}

#[test]
fn a_restart_within_a_transaction_deletes_no_key_that_another_row_has_taken() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    run(&node, "topic create users -p 2", "");
    create_with(&node, "keyed", &["from=users", "to=keyed"], &["key .after.email"]);
    move_row(&node, (1, 1), [None, Some("a")]);
    move_row(&node, (2, 1), [None, Some("b")]);
    move_row(&node, (1, 2), [Some("a"), Some("b")]);
    await_equal("the first half", &4, || Ok(try_read(&node, "keyed", "%S\n")?.len().min(4)));

    pause(&node, "keyed");
    move_row(&node, (2, 2), [Some("b"), Some("c")]);
    run(&node, "pipe resume keyed", "");

    await_equal("both rows", &["b", "c"].map(String::from).to_vec(), || emails(&node, "keyed"));
}

#[test]
fn a_sink_keeps_the_later_row_of_a_key_whose_earlier_row_arrives_last() {
    let test = Fixture::without_source("CREATE TABLE unused (id int)", "SELECT 1", &[]);
    let node = &test.node;
    test.database.script("copy", "CREATE TABLE users (id int, email text PRIMARY KEY)");
    run(node, "topic create users -p 2", "");
    let sink = test.database.sink_settings("copy");
    let mut settings = vec!["from=users", "sink.table=users", "sink.transactions=false"];
    settings.extend(sink.iter().map(String::as_str));
    create_with(node, "copy", &settings, &["key .after.email"]);
    let await_rows = |expected: &str| {
        await_equal("the copy", &expected.to_owned(), || {
            let query = "SELECT string_agg(email || id, ' ' ORDER BY email) FROM users";
            Ok(test.database.ask_in("copy", query)?.trim().to_owned())
        });
    };

    move_row(node, (1, 3), [None, Some("a")]);
    await_rows("a1");
    pause(node, "copy");
    move_row(node, (2, 1), [None, Some("a")]);
    move_row(node, (2, 2), [Some("a"), Some("b")]);
    run(node, "pipe resume copy", "");

    await_rows("a1 b2");
}

#[test]
fn a_log_of_changes_deletes_the_keys_that_a_migration_has_rewritten() {
    let schema = "CREATE TABLE users (id int PRIMARY KEY, email text)";
    let rows = "INSERT INTO users VALUES (1, 'a'), (2, 'b')";
    let test = Fixture::without_source(schema, rows, &["users"]);
    test.database.follow(&test.node, "db", &[]);
    let folder = format!("sink.folder={}", test.root.path().display());
    let settings = ["from=db.public.users", "sink=file", &folder];
    create_with(&test.node, "file", &settings, &["key .after.email"]);
    let await_lines = |count: usize| {
        await_equal("the files", &count, || {
            let files =
                (0..3).map(|it| test.root.path().join(format!("db.public.users-{it}.jsonl")));
            let text: String = files.filter_map(|it| std::fs::read_to_string(it).ok()).collect();
            Ok(text.lines().count())
        });
    };
    await_lines(2);

    test.database.sql("ALTER TABLE users ALTER email TYPE text USING replace(email, 'a', 'z')");
    // Both rows again, and the delete of `a`.
    await_lines(5);
}

#[test]
fn a_source_that_restarts_within_a_transaction_deletes_no_key_that_another_row_has_taken() {
    let schema = "CREATE TABLE users (id int PRIMARY KEY, email text); \
                  ALTER TABLE users REPLICA IDENTITY FULL; \
                  CREATE TABLE filler (id int PRIMARY KEY, email text, large text)";
    let rows = "INSERT INTO users VALUES (1, 'a'), (2, 'b')";
    let test = Fixture::without_source(schema, rows, &[]);
    let await_emails = |expected: &[&str]| {
        let expected: Vec<_> = expected.iter().map(ToString::to_string).collect();
        await_equal("the topic", &expected, || emails(&test.node, "db.public.users"));
    };
    test.database.follow(&test.node, "db", &["step.1=key .after.email"]);
    await_emails(&["a", "b"]);

    // The inserts fill a batch, and the pipe stops at the update, which lacks its old row.
    test.database.sql(
        "UPDATE users SET email = 'b' WHERE id = 1; \
         INSERT INTO filler SELECT n, n, repeat('x', 900000) FROM generate_series(1, 5) n; \
         UPDATE filler SET email = 'x' WHERE id = 1; UPDATE users SET email = 'c' WHERE id = 2",
    );
    test.await_status("db", "failed", "cannot find the key");
    await_emails(&["b"]);

    let steps = ["step.1=filter .source.table = users", "step.2=key .after.email", "--replace"];
    test.database.try_follow(&test.node, "db", &steps).expect("replaced");
    await_emails(&["b", "c"]);
}
