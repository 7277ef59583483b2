//! Copies of topics that other pipes fill from captured tables are right, or have stopped.

use super::postgres_copy_fixture::Fixture;
use super::removals::{await_equal, create_with};
use super::try_read;

/// Creates a pipe from `tables` to the topic `name`, and a PostgreSQL sink for that.
fn chain(test: &Fixture, name: &str, tables: &[&str], steps: &[&str]) {
    let from: Vec<String> = tables.iter().map(|table| format!("db.public.{table}")).collect();
    let ends = [format!("from={}", from.join(",")), format!("to={name}")];
    create_with(&test.node, name, &ends.each_ref().map(String::as_str), steps);

    let (input, sink) = (format!("from={name}"), test.database.sink_settings("copy"));
    let settings: Vec<&str> = sink.iter().chain([&input]).map(String::as_str).collect();
    create_with(&test.node, &format!("{name}-copy"), &settings, &[]);
}

#[track_caller]
fn await_copy(test: &Fixture, columns: &str, copy: &str, source: &str) {
    let query = |from: &str| format!("SELECT {columns} FROM {from} ORDER BY 1");
    let expected = test.database.sql(&query(source));
    await_equal(copy, &expected, || test.database.ask_in("copy", &query(copy)));
}

#[test]
fn shifted_keys_merged_tables_and_large_values_reach_their_copies() {
    let rows = "CREATE TABLE places (id int PRIMARY KEY, place int UNIQUE DEFERRABLE);
        INSERT INTO places SELECT n, n FROM generate_series(1, 5) n;
        CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
        CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (11), (12);
        CREATE TABLE docs (id int PRIMARY KEY, shown boolean, body text);
        ALTER TABLE docs ALTER body SET STORAGE EXTERNAL;
        INSERT INTO docs VALUES (1, true, 'short'), (2, false, repeat('long', 2000));
        CREATE TABLE flags (n int, shown boolean); ALTER TABLE flags REPLICA IDENTITY FULL;
        INSERT INTO flags VALUES (1, true), (2, false)";
    let test = Fixture::without_source("SELECT 1", rows, &["places"]);
    test.database.follow(&test.node, "db", &[]);
    for table in ["places", "a", "b", "docs", "flags"] {
        await_equal(table, &false, || {
            Ok(try_read(&test.node, &format!("db.public.{table}"), "%k\n")?.is_empty())
        });
    }
    chain(&test, "ranks", &["places"], &["key .after.place"]);
    chain(&test, "merged", &["a", "b"], &[]);
    chain(&test, "shown", &["docs"], &["filter .after.shown = true"]);
    create_with(
        &test.node,
        "raised",
        &["from=db.public.flags", "to=raised"],
        &["filter .after.shown = true"],
    );
    let compare = || {
        await_copy(&test, "id, place", "ranks", "places");
        await_copy(&test, "id", "merged", "(TABLE a UNION TABLE b) t");
        await_copy(&test, "id, md5(body)", "shown", "docs WHERE shown");
    };
    compare();

    test.database.sql(
        "UPDATE places SET place = place + 1; UPDATE docs SET shown = true; UPDATE flags SET shown = true",
    );
    test.database
        .sql("DELETE FROM places WHERE id = 3; ALTER TABLE b ALTER id TYPE int USING id + 1");
    compare();
    test.keld(&["pipe", "resync", "shown"]);
    await_equal("the operations", &"ruc".to_owned(), || {
        let operation =
            |line: &String| line.parse::<serde_json::Value>().expect("JSON")["op"].take();
        let operations: Vec<_> =
            try_read(&test.node, "raised", "%s\n")?.iter().map(operation).collect();
        Ok(operations.iter().filter_map(|it| it.as_str()).collect())
    });

    test.database.sql("TRUNCATE b");
    test.await_status("merged-copy", "failed", "one of several tables");
    assert_eq!(test.database.ask_in("copy", "SELECT count(*) FROM merged"), Ok("3\n".to_owned()));
}

#[test]
fn a_masked_column_does_not_show_under_a_new_name() {
    let schema = "CREATE TABLE users (id int PRIMARY KEY, email text)";
    let test =
        Fixture::without_source(schema, "INSERT INTO users VALUES (1, 'secret1')", &["users"]);
    let node = &test.node;
    test.database.follow(node, "db", &[]);
    test.database.follow(node, "masked", &["step.1=mask .after.email"]);
    let ends = ["from=db.public.users", "to=copied"];
    create_with(node, "copied", &ends, &["mask .after.email"]);
    let await_count = |topic: &str, count: usize| {
        await_equal(topic, &true, || Ok(try_read(node, topic, "%s\n")?.len() >= count));
        assert!(!try_read(node, topic, "%s\n").expect("read").concat().contains("secret"));
    };
    await_count("masked.public.users", 1);
    await_count("copied", 1);

    test.database
        .sql("ALTER TABLE users RENAME email TO mail; INSERT INTO users VALUES (2, 'secret2')");
    for (pipe, topic) in [("masked", "masked.public.users"), ("copied", "copied")] {
        test.await_status(pipe, "failed", "which is now mail");
        await_count(topic, 1);
    }
    let step = "step.1=mask .after.mail";
    test.keld(&["pipe", "create", "copied", "--replace", "-c", ends[0], "-c", ends[1], "-c", step]);
    await_count("copied", 3);
}
