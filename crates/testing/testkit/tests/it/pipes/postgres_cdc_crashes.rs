//! PostgreSQL CDC while the database and the node are killed.

use super::postgres_fixture::{Database, PASSWORD};
use super::{await_status, create, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::eventually;
use serde_json::Value;
use std::collections::BTreeMap;

/// The number of rows that the PostgreSQL table starts with. `ROUNDS` is how many rounds of changes
/// follow.
const ROWS: usize = 3000;
const ROUNDS: usize = 30;

/// Applies CDC events, given as lines of a key, a tab and a value, to an empty table. Returns the
/// resulting rows by primary key, and the number of events of each operation type.
fn added_up(lines: &[String]) -> (BTreeMap<i64, String>, BTreeMap<String, usize>) {
    let (mut rows, mut counts) = (BTreeMap::new(), BTreeMap::new());
    for line in lines {
        let (key, value) = line.split_once('\t').expect("a key");
        let key: Value = serde_json::from_str(key).expect("JSON");
        let id = key["id"].as_i64().expect("an id");
        // A tombstone.
        if value.is_empty() {
            assert!(!rows.contains_key(&id), "{id} was not deleted before");
            continue;
        }
        let value: Value = serde_json::from_str(value).expect("JSON");
        let op = value["op"].as_str().expect("an operation").to_owned();
        match &value["after"] {
            Value::Null => drop(rows.remove(&id)),
            after => {
                let text = |name: &str| after[name].as_str().unwrap_or_default().to_owned();
                rows.insert(id, format!("{}|{}", text("note"), text("total")));
            }
        }
        *counts.entry(op).or_default() += 1;
    }
    (rows, counts)
}

#[test]
fn cdc_captures_every_change_across_kills() {
    let (root, data) =
        (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let mut database = Database::start(data.path());
    database.sql("CREATE TABLE orders (id int PRIMARY KEY, note text, total numeric(9,2))");
    database.sql(&format!(
        "INSERT INTO orders SELECT n, 'żółw ' || n, n / 4.0 FROM generate_series(1, {ROWS}) n"
    ));
    let mut node = node(root.path());
    let port = format!("source.port={}", database.port);
    let password = format!("source.password={PASSWORD}");
    let authority = root.path().join("ca.pem");
    std::fs::copy(data.path().join("certs/ca.pem"), &authority).expect("copied");
    let trust = format!("source.tls.authorities={}", authority.display());
    database.follow(&node, "shop", &["source.tls=true", &trust]);
    let read = |node: &keld_testkit::TestNode| {
        added_up(&try_read(node, "shop.public.orders", "%k\t%s\n").unwrap_or_default())
    };
    eventually("all rows are there", || {
        let count = read(&node).0.len();
        (count == ROWS).then_some(()).ok_or(count)
    });
    // Write the changes to another database, whose table rejects one row.
    database.sql("CREATE DATABASE copy");
    let table =
        "CREATE TABLE orders (id int PRIMARY KEY, note text, total numeric(9,2), CHECK (id <> 7))";
    database.ask_in("copy", table).unwrap_or_else(|error| panic!("{error}"));
    let [port, password, trust] = [&port, &password, &trust].map(|it| it.replace("source", "sink"));
    let settings = [
        "from=shop.public.orders",
        "sink=postgres",
        "sink.database=copy",
        "sink.transactions=false",
    ];
    create(
        &node,
        "copy",
        &[&settings[..], &["sink.user=keld", &port, &password, "sink.tls=true", &trust]].concat(),
    );
    for round in 0..ROUNDS {
        let (new, old) = (ROWS + 1 + round * 10, 1 + round * 10);
        let changes = format!(
            "BEGIN; INSERT INTO orders SELECT n, 'new', 1 FROM generate_series({new}, {new} + 9) n; \
             UPDATE orders SET note = 'changed' WHERE id BETWEEN {old} AND {old} + 4; \
             DELETE FROM orders WHERE id BETWEEN {old} + 5 AND {old} + 7; COMMIT"
        );
        database.sql(&changes);
        if round == ROUNDS / 3 {
            node.kill();
            node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
        }
        if round == ROUNDS * 2 / 3 {
            database.kill();
            database.run();
        }
    }
    let expected: BTreeMap<i64, String> = database
        .sql("SELECT id, note, total FROM orders")
        .lines()
        .filter_map(|line| line.split_once('|'))
        .map(|(id, rest)| (id.parse().expect("a number"), rest.to_owned()))
        .collect();
    let counts = eventually("the topic says what the table says", || {
        let (rows, counts) = read(&node);
        if rows == expected { Ok(counts) } else { Err(format!("{counts:?}")) }
    });
    let each = [("c", 10 * ROUNDS), ("d", 3 * ROUNDS), ("r", ROWS), ("u", 5 * ROUNDS)];
    let each = each.map(|(op, count)| (op.to_owned(), count));
    assert_eq!(counts, each.into(), "each change once");
    await_status(&node, "copy", "failed", "violates check constraint");
    database.script("copy", "ALTER TABLE orders DROP CONSTRAINT orders_id_check");
    for command in ["pause", "resume"] {
        keld(&node, &["pipe", command, "copy"], "").expect("its backoff ends");
    }
    let expected = database.sql("SELECT * FROM orders ORDER BY id");
    eventually("the copy says the same", || {
        let copy = database.ask_in("copy", "SELECT * FROM orders ORDER BY id")?;
        (copy == expected).then_some(()).ok_or(format!("{} rows", copy.lines().count()))
    });

    // Add a column that the copy initially lacks.
    let change =
        "ALTER TABLE orders ADD colour text; INSERT INTO orders VALUES (9000, 'new', 1, 'red')";
    database.sql(change);
    eventually("the copy says what it lacks", || {
        let said = keld(&node, &["pipe", "explain", "copy"], "")?;
        said.contains("has no column colour").then_some(()).ok_or(said)
    });
    database.ask_in("copy", "ALTER TABLE orders ADD colour text").expect("changed");
    let copied = |id: i32| {
        let found = format!("SELECT colour FROM orders WHERE id = {id}");
        let found = database.ask_in("copy", &found)?;
        (found == "red\n").then_some(()).ok_or(found)
    };
    eventually("the new column is copied", || copied(9000));
    // Without the replication slot, later changes are not retained.
    drop_slot(&database);
    database.sql("INSERT INTO orders VALUES (9001, 'new', 1, 'red')");
    eventually("the table is read anew", || copied(9001));
    assert!(!node.output().contains(PASSWORD));
}

fn drop_slot(database: &Database) {
    eventually("the slot is dropped", || {
        database.ask(
            "SELECT pg_terminate_backend(active_pid, 5000) FROM pg_replication_slots WHERE active; \
             SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots",
        )
    });
}

#[test]
fn a_failed_snapshot_is_repeated() {
    repeat_failed_snapshot(&["source.user=reader"], "permission denied");
}

#[test]
fn a_failed_snapshot_of_listed_tables_names_the_missing_grant() {
    let settings = ["source.user=reader", "source.tables=public.orders"];
    repeat_failed_snapshot(&settings, "run GRANT SELECT ON public.orders TO reader;");
}

/// Tests that a PostgreSQL CDC source retries a table snapshot that failed. The test revokes a
/// privilege, waits for the snapshot to fail with `error`, and then grants the privilege again.
fn repeat_failed_snapshot(settings: &[&str], error: &str) {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let database = Database::start(data.path());
    database.sql(&format!(
        "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1); \
         CREATE PUBLICATION keld_shop FOR TABLE orders; \
         CREATE USER reader REPLICATION PASSWORD '{PASSWORD}'; GRANT SELECT ON orders TO reader"
    ));
    let mut node = node(root.path());
    database.follow(&node, "shop", settings);
    let await_row = |node: &keld_testkit::TestNode, id: i64| {
        eventually("the row is there", || {
            let (rows, _) = added_up(&try_read(node, "shop.public.orders", "%k\t%s\n")?);
            rows.contains_key(&id).then_some(()).ok_or(format!("{rows:?}"))
        });
    };
    await_row(&node, 1);
    database.sql("INSERT INTO orders VALUES (2)");
    await_row(&node, 2);
    node.stop().unwrap_or_else(|error| panic!("{error:#}"));
    drop_slot(&database);
    database.sql("INSERT INTO orders VALUES (3); REVOKE SELECT ON orders FROM reader");
    node.start().unwrap_or_else(|error| panic!("{error:#}"));
    eventually("the reading fails", || {
        let said = node.output();
        said.contains(error).then_some(()).ok_or(said)
    });
    database.sql("GRANT SELECT ON orders TO reader");
    await_row(&node, 3);
}
