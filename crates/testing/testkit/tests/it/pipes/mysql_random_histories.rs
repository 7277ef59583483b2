//! The MySQL part of `postgres_random_histories`: two tables are copied to PostgreSQL and Iceberg
//! through random transactions, migrations, a kill, restores and failovers.

use super::create;
use super::link_failover::fail_over;
use super::mysql_fixture::{Fixture, Flavor, eventually};
use super::postgres_fixture::Database;
use super::postgres_table_generator::Random;
use super::postgres_to_iceberg::read_tables;
use serde_json::Value;

const TABLES: [&str; 2] = ["items", "orders"];

const SCHEMA: &str = "
    CREATE TABLE orders (id int PRIMARY KEY, n int, code int UNIQUE);
    CREATE TABLE items (id int PRIMARY KEY, n int, code int, FOREIGN KEY (code) REFERENCES orders (id));
    INSERT INTO orders VALUES (1, 1, 1), (2, 2, 2), (20, 0, 20); INSERT INTO items VALUES (20, 0, 20)";

/// Statements use the keys below this. The rows above keep the tables from becoming empty.
const KEY_COUNT: usize = 12;

#[derive(Clone, Copy, Debug)]
enum Event {
    Migration,
    Kill,
    RestoreSource,
    RestoreCopy,
    SourceFailover,
    ClusterFailover,
}

/// Transactions in which `IGNORE` skips each row that would violate a constraint.
fn transactions(random: &mut Random) -> String {
    let mut sql = String::new();
    for _ in 0..15 {
        sql += "BEGIN; ";
        for _ in 0..=random.below(4) {
            let [a, b] = [(); 2].map(|()| random.below(KEY_COUNT));
            let table = TABLES[random.below(2)];
            sql += &match random.below(6) {
                0 | 1 => format!("INSERT IGNORE INTO {table} (id, n, code) VALUES ({a}, 0, {b}); "),
                2 => format!("DELETE IGNORE FROM {table} WHERE id = {a}; "),
                3 => format!("UPDATE IGNORE {table} SET id = {a} WHERE id = {b}; "),
                4 => format!("UPDATE IGNORE {table} SET code = {a} WHERE id = {b}; "),
                _ => format!("UPDATE {table} SET n = n + 1 WHERE id >= {a}; "),
            };
        }
        sql += "COMMIT;\n";
    }
    sql
}

fn migration(random: &mut Random, number: usize) -> String {
    let table = TABLES[random.below(2)];
    let action = match random.below(4) {
        0 => format!("ADD c{number} int NOT NULL DEFAULT {number}"),
        1 => format!("ADD c{number} int; UPDATE {table} SET c{number} = 1 WHERE id % 2 = 0"),
        2 => "MODIFY n bigint".to_owned(),
        _ => format!("DROP n; ALTER TABLE {table} ADD n int DEFAULT {number}"),
    };
    format!("ALTER TABLE {table} {action}")
}

/// The columns of `table`, and its rows as sorted lines with `|` between the values.
fn source_rows(test: &Fixture, table: &str) -> (Vec<String>, Vec<String>) {
    let described = test.server.sql(&format!("SHOW COLUMNS FROM {table}"));
    let columns = described.lines().filter_map(|line| line.split('\t').next()).map(str::to_owned);
    let rows = test.server.sql(&format!("SELECT * FROM {table}"));
    (columns.collect(), sorted(&rows.replace("NULL", "").replace('\t', "|")))
}

fn sorted(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

fn await_copies(test: &Fixture, copy: &Database) {
    for table in TABLES {
        let (columns, expected) = source_rows(test, table);
        eventually(&format!("{table} is copied"), || {
            let rows = copy.ask(&format!("SELECT {} FROM {table}", columns.join(", ")))?;
            (sorted(&rows) == expected).then_some(()).ok_or_else(|| rows + &test.status())
        });
    }
}

fn await_lake(test: &Fixture) {
    for table in TABLES {
        let (columns, expected) = source_rows(test, table);
        eventually(&format!("Iceberg has {table}"), || {
            let response = read_tables(&[test.root().join(format!("db.shop.{table}"))]).concat();
            let parsed: Value = serde_json::from_str(&response).expect("JSON");
            let line = |row: &Value| {
                let values: Vec<String> = columns.iter().map(|it| row[it].to_string()).collect();
                values.join("|").replace("null", "") + "\n"
            };
            let rows: String = parsed["rows"].as_array().into_iter().flatten().map(line).collect();
            (sorted(&rows) == expected).then_some(()).ok_or_else(|| response + &test.status())
        });
    }
}

fn restart(test: &Fixture, pipe: &str) {
    test.keld(&["pipe", "pause", pipe]);
    test.keld(&["pipe", "resume", pipe]);
}

pub(super) fn run_history(random: &mut Random) {
    let flavor = [Flavor::MySql, Flavor::MariaDb][random.below(2)];
    println!("{flavor:?}");
    let mut test = Fixture::start(flavor);
    let data = tempfile::tempdir().expect("a directory");
    let mut copy = Database::start(data.path());
    test.server.sql(SCHEMA);
    for table in TABLES {
        test.keld(&["topic", "create", &format!("db.shop.{table}"), "--partitions", "3"]);
    }
    let part_rows = format!("source.snapshot.rows={}", [0, 5][random.below(2)]);
    test.follow(&["source.transactions=true", &part_rows]);
    for table in TABLES {
        test.await_changes(table, 1);
    }

    let from = "from=db.shop.items,db.shop.orders";
    let sink = copy.sink_settings("postgres");
    let more =
        [from, "sink.auto.create=true", "sink.snapshot.delete=true", "sink.transactions=true"];
    create(&test.node, "copy", &[&sink.each_ref().map(String::as_str)[..], &more].concat());
    let folder = test.root().to_owned();
    let location = format!("sink.location={}", folder.display());
    let is_ordered = format!("sink.transactions={}", random.below(2) == 0);
    let lake =
        [from, "sink=table", "sink.mode=upsert", "sink.interval.ms=200", &location, &is_ordered];
    create(&test.node, "lake", &lake);

    let mut events = vec![
        Event::Migration,
        Event::Migration,
        Event::Kill,
        Event::RestoreSource,
        Event::RestoreCopy,
        Event::SourceFailover,
        Event::ClusterFailover,
    ];
    while !events.is_empty() {
        let event = events.swap_remove(random.below(events.len()));
        println!("{event:?}");
        test.server.sql(&transactions(random));
        match event {
            Event::Migration => drop(test.server.sql(&migration(random, events.len()))),
            Event::Kill => {
                test.node.kill();
                test.node.start().expect("it restarts");
            }
            Event::RestoreSource => {
                test.server.stop();
                let backup = test.server.backup();
                test.server.run();
                restart(&test, "db");
                test.server.sql(&transactions(random));
                await_copies(&test, &copy);
                test.server = backup;
                test.server.run();
                restart(&test, "db");
            }
            Event::RestoreCopy => {
                copy.back_up();
                restart(&test, "copy");
                await_copies(&test, &copy);
                copy.restore();
                restart(&test, "copy");
            }
            Event::SourceFailover => {
                test.server.fail_over(&transactions(random), "DO 0");
                restart(&test, "db");
            }
            Event::ClusterFailover => {
                let changes = transactions(random);
                fail_over(&mut test.node, &folder, || drop(test.server.sql(&changes)));
            }
        }
    }

    test.server.sql(&transactions(random));
    await_copies(&test, &copy);
    await_lake(&test);
    test.keld(&["pipe", "verify", "copy"]);
}
