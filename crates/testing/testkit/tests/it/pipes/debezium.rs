//! Runs Debezium on Keld with exactly-once delivery, and checks that a pipe emits the same events
//! for the same tables.

use super::postgres_fixture::{Database, PASSWORD};
use super::postgres_table_generator::{Random, Table, tables, transactions};
use super::postgres_types::PRELUDE;
use super::{node, try_read};
use crate::ecosystem_applications::{add_connector, worker_settings};
use crate::transactions::commands::keld;
use keld_testkit::{Program, TestNode, eventually, eventually_within};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for waiting on Debezium, long enough for a Kafka Connect worker to start on a busy
/// machine.
const TIMEOUT: Duration = Duration::from_secs(150);

/// PostgreSQL column types, each with a sample value as an SQL literal.
const COLUMNS: [(&str, &str); 19] = [
    ("text", "'żółw \"a\"'"),
    ("boolean", "true"),
    ("bigint", "-9007199254740993"),
    ("float8", "1.5"),
    ("numeric(9,2)", "19.9"),
    ("char(3)", "'a'"),
    ("date", "'9999-12-31'"),
    ("time", "'12:30:01.5'"),
    ("time(0)", "'12:30:01'"),
    ("timestamp", "'1969-12-24 12:00:00.123456'"),
    ("timestamp(3)", "'9999-12-24 12:00:00.123'"),
    ("timestamptz", "'2026-12-24 12:00:00.5+02'"),
    ("timestamptz(3)", "'2026-12-24 12:00:00+02'"),
    ("bytea", "'hi'"),
    ("uuid", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"),
    ("jsonb", "'{\"a\":[1]}'"),
    ("inet", "'127.0.0.1'"),
    ("int[]", "ARRAY[1, NULL]"),
    ("text[]", "ARRAY['a b', 'NULL', '', '{,\"}']"),
];

const TABLES: [&str; 2] = ["plain", "whole"];

/// Waits until `topic` has `count` change events, and returns the fields of each that consumers
/// rely on.
fn told(node: &TestNode, topic: &str, count: usize) -> Vec<Value> {
    let lines = eventually_within(&format!("{count} records in {topic}"), TIMEOUT, || {
        let lines = try_read(node, topic, "%k\t%s\n")?;
        if lines.len() >= count { Ok(lines) } else { Err(format!("{lines:?}")) }
    });
    let taken = |line: &String| {
        let (key, value) = line.split_once('\t').expect("a key");
        let value: Value = serde_json::from_str(value).unwrap_or_default();
        let source = &value["source"];
        // Debezium and the pipe take separate snapshots.
        let place =
            (value["op"] != "r").then(|| [&source["txId"], &source["lsn"], &source["ts_ms"]]);
        let table = [&source["db"], &source["schema"], &source["table"]];
        json!([key, value["op"], value["before"], value["after"], table, place])
    };
    lines.iter().map(taken).collect()
}

/// Returns the events of `topic` like [`told`], or none if its table never had a row.
fn events(node: &TestNode, topic: &str) -> Vec<Value> {
    let topics = keld(node, &["topic", "list"], "").expect("listed");
    if topics.split_whitespace().any(|it| it == topic) { told(node, topic, 1) } else { Vec::new() }
}

#[test]
fn cdc_events_match_debezium() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let database = Database::start(data.path());
    let columns: String = (0..).zip(COLUMNS).map(|(at, (of, _))| format!(", c{at} {of}")).collect();
    let values = COLUMNS.map(|(_, value)| value).join(", ");
    for table in TABLES {
        database.sql(&format!(
            "CREATE TABLE {table} (id int PRIMARY KEY {columns}); INSERT INTO {table} VALUES (1, {values})"
        ));
    }
    database.sql("ALTER TABLE whole REPLICA IDENTITY FULL");
    let required = columns.replace(", c", " NOT NULL, c");
    database.sql(&format!(
        "CREATE TABLE strict (id int PRIMARY KEY {required} NOT NULL); INSERT INTO strict VALUES (1, {values})"
    ));
    let mut random = Random::seeded();
    let mut generated = tables(&mut random, 4, |of| of.is_like_debezium);
    let mut ddl = PRELUDE.to_owned();
    for table in &mut generated {
        ddl += &table.ddl();
        ddl.extend((0..12).map(|_| table.insert(&mut random)));
    }
    database.script("postgres", &ddl);
    let node = node(root.path());
    let settings = root.path().join("worker.properties");
    let port = worker_settings(&node, &settings);
    let _worker = Program::debezium(settings.to_str().expect("text")).expect("it starts");
    database.follow(&node, "ours", &["source.delete.placeholders=true"]);
    let converter = "org.apache.kafka.connect.json.JsonConverter";
    let connector = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "exactly.once.support": "required", "plugin.name": "pgoutput", "topic.prefix": "theirs",
        "decimal.handling.mode": "string", "database.hostname": "127.0.0.1",
        "database.port": database.port, "database.user": "keld", "database.password": PASSWORD,
        "database.dbname": "postgres", "key.converter": converter, "value.converter": converter,
        "key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
    });
    add_connector(port, "debezium", &connector);
    let compare = |count: usize| {
        for table in TABLES {
            let [ours, theirs] =
                ["ours", "theirs"].map(|who| told(&node, &format!("{who}.public.{table}"), count));
            for (ours, theirs) in ours.iter().zip(&theirs) {
                assert_eq!(ours.to_string(), theirs.to_string());
            }
            assert_eq!([ours.len(), theirs.len()], [count; 2], "{table}");
        }
    };
    compare(1);
    database.script("postgres", &transactions(&mut random, &mut generated, 60));
    for table in TABLES {
        database.sql(&format!(
            "INSERT INTO {table} VALUES (2, {values}); INSERT INTO {table} VALUES (3); \
             UPDATE {table} SET c0 = 'changed' WHERE id = 1; UPDATE {table} SET id = 4 WHERE id = 2; \
             DELETE FROM {table} WHERE id = 1"
        ));
    }
    // A key change emits a delete and an insert, and each delete has a tombstone.
    compare(9);
    database.sql("DELETE FROM strict");
    let [ours, theirs] =
        ["ours", "theirs"].map(|who| told(&node, &format!("{who}.public.strict"), 3));
    assert_eq!(Value::from(ours).to_string(), Value::from(theirs).to_string());

    // Both have now passed the random transactions, which came first.
    let mut differences = BTreeMap::new();
    for table in &generated {
        for leaf in table.leaves() {
            let [ours, theirs] = eventually(&format!("equally many events for {leaf}"), || {
                let both =
                    ["ours", "theirs"].map(|who| events(&node, &format!("{who}.public.{leaf}")));
                let counts = both.each_ref().map(Vec::len);
                if counts[0] == counts[1] { Ok(both) } else { Err(format!("{counts:?}")) }
            });
            for (ours, theirs) in ours.iter().zip(&theirs) {
                differences.extend(differences_of(table, ours, theirs));
            }
        }
    }
    let differences: Vec<String> = differences.into_values().collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Compares Keld's change event `ours` with Debezium's `theirs`, both as returned by [`told`].
/// Returns a category name and a description for each difference.
fn differences_of(table: &Table, ours: &Value, theirs: &Value) -> Vec<(String, String)> {
    let mut parts = Vec::new();
    for (at, name) in ["key", "op", "before", "after", "table", "position"].into_iter().enumerate()
    {
        let (ours, theirs) = (&ours[at], &theirs[at]);
        let (Some(one), Some(other)) = (ours.as_object(), theirs.as_object()) else {
            parts.push((name.to_owned(), ours.clone(), theirs.clone()));
            continue;
        };
        let [one, other] = [one, other].map(|row| row.keys().cloned().collect::<Value>());
        parts.push((format!("{name}: columns"), one, other));
        for (column, of) in table.columns() {
            parts.push((
                format!("{name}: {}", of.sql),
                ours[&column].clone(),
                theirs[&column].clone(),
            ));
        }
    }
    // Java and Rust write the same `float8` differently, as in `1.0E10` and `10000000000.0`.
    let is_same = |one: &Value, other: &Value| match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_same_scalar(a, b))
        }
        _ => is_same_scalar(one, other),
    };
    parts.retain(|(_, one, other)| !is_same(one, other));
    let describe = |(name, one, other): (String, Value, Value)| {
        let kind = format!("op {}, {name}", ours[1]);
        let (one, other) = (one.to_string(), other.to_string());
        (format!("{kind} {one:.5}"), format!("{kind}: Keld {one:.80}, Debezium {other:.80}"))
    };
    parts.into_iter().map(describe).collect()
}

fn is_same_scalar(one: &Value, other: &Value) -> bool {
    one == other || one.is_f64() && other.is_f64() && one.as_f64() == other.as_f64()
}
