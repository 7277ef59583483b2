//! Copies tables with constraints through random transactions, migrations, kills and restores of
//! either database, over topics of three partitions.
//!
//! `KELD_SEED` selects a history, and `KELD_TEST_ROUNDS` runs that many random ones. With either,
//! a history also has failovers of the source and of the cluster, and one of MySQL follows it.

use super::link_failover::fail_over;
use super::mysql_random_histories;
use super::postgres_copy_fixture::Fixture;
use super::postgres_fixture::Database;
use super::postgres_table_generator::Random;

const TABLES: [&str; 2] = ["lines", "orders"];

const SCHEMA: &str = "
    CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, n int, body text NOT NULL,
        follows int REFERENCES orders ON DELETE SET NULL ON UPDATE CASCADE);
    ALTER TABLE orders ALTER body SET STORAGE EXTERNAL;
    CREATE TABLE lines (id int PRIMARY KEY, n int CHECK (n >= 0),
        of_order int REFERENCES orders ON DELETE CASCADE ON UPDATE CASCADE)";

/// Statements use the keys below this. The rows above keep the tables from becoming empty.
const KEY_COUNT: usize = 16;

const ROWS: &str = "
    INSERT INTO orders SELECT n, n, n, repeat(md5(n::text), 70) FROM generate_series(8, 20) n;
    INSERT INTO lines SELECT n, n, n FROM generate_series(8, 20) n";

#[derive(Clone, Copy, Debug)]
enum Event {
    Migration,
    Kill,
    RestoreSource,
    RestoreCopy,
    SourceFailover,
    ClusterFailover,
}

fn statement(random: &mut Random) -> String {
    let [a, b, c] = [(); 3].map(|()| random.below(KEY_COUNT));
    let table = TABLES[random.below(2)];
    match random.below(10) {
        0 | 1 => format!("INSERT INTO orders VALUES ({a}, {b}, 0, repeat(md5('{c}'), 70));"),
        2 | 3 => format!("INSERT INTO lines SELECT {a}, {b}, min(id) FROM orders WHERE id >= {c};"),
        4 => format!("DELETE FROM {table} WHERE id = {a};"),
        5 | 6 => format!("UPDATE {table} SET id = {a} WHERE id = {b};"),
        7 => format!("UPDATE orders SET follows = {a} WHERE id = {b};"),
        8 => format!(
            "UPDATE orders SET code = -1 WHERE code = {a}; UPDATE orders SET code = {a} WHERE code = {b};
             UPDATE orders SET code = {b} WHERE code = -1;"
        ),
        _ => format!("UPDATE {table} SET n = n + 1 WHERE id >= {a};"),
    }
}

/// Transactions in which a statement that violates a constraint is rolled back alone.
fn transactions(random: &mut Random) -> String {
    let mut sql = String::new();
    for _ in 0..15 {
        sql += "DO $$ BEGIN ";
        for _ in 0..=random.below(4) {
            let statement = statement(random);
            sql += &format!(
                "BEGIN {statement} EXCEPTION WHEN integrity_constraint_violation THEN END; "
            );
        }
        sql += "END $$;\n";
    }
    sql
}

fn migration(random: &mut Random, number: usize) -> String {
    let table = TABLES[random.below(2)];
    let action = match random.below(4) {
        0 => format!("ADD c{number} int NOT NULL DEFAULT {number}"),
        1 => format!("ADD c{number} text; UPDATE {table} SET c{number} = 'new' WHERE id % 2 = 0"),
        2 => "ALTER n TYPE bigint USING n * 2".to_owned(),
        _ => format!(
            "ADD c{number} int DEFAULT 1; ALTER TABLE {table} RENAME c{number} TO d{number}"
        ),
    };
    format!("ALTER TABLE {table} {action};")
}

fn run_history(random: &mut Random, has_failovers: bool) {
    let data = tempfile::tempdir().expect("a directory");
    let mut test = Fixture::without_source(SCHEMA, ROWS, &TABLES);
    let target = Database::start(data.path());
    target.sql("CREATE DATABASE copy");
    target.script("copy", SCHEMA);
    test.target = Some(target);

    let part_rows = format!("source.snapshot.rows={}", [0, 7][random.below(2)]);
    test.database.follow(&test.node, "db", &["source.transactions=true", &part_rows]);
    let settings = ["sink.transactions=true", "sink.snapshot.delete=true", "sink.auto.create=true"];
    test.copy("copy", &TABLES, &settings);
    let is_ordered = has_failovers && random.below(2) == 0;
    test.lake_with(&TABLES, if is_ordered { &["sink.transactions=true"] } else { &[] });

    let mut events = vec![
        Event::Migration,
        Event::Migration,
        Event::Kill,
        Event::RestoreSource,
        Event::RestoreCopy,
    ];
    if has_failovers {
        events.extend([Event::SourceFailover, Event::ClusterFailover]);
    }
    while !events.is_empty() {
        let event = events.swap_remove(random.below(events.len()));
        println!("{event:?}");
        test.database.script("postgres", &transactions(random));
        match event {
            Event::Migration => test.database.script("postgres", &migration(random, events.len())),
            Event::Kill => {
                test.node.kill();
                test.node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
            }
            Event::RestoreSource => {
                test.database.back_up();
                test.restart("db");
                test.database.script("postgres", &transactions(random));
                test.await_copies(&TABLES);
                test.database.restore();
                test.restart("db");
            }
            Event::SourceFailover => {
                test.database.fail_over();
                test.restart("db");
            }
            Event::ClusterFailover => {
                let changes = transactions(random);
                let write = || test.database.script("postgres", &changes);
                fail_over(&mut test.node, test.root.path(), write);
            }
            Event::RestoreCopy => {
                test.target.iter_mut().for_each(Database::back_up);
                test.restart("copy");
                test.await_copies(&TABLES);
                test.target.iter_mut().for_each(Database::restore);
                test.restart("copy");
            }
        }
    }

    test.database.script("postgres", &transactions(random));
    test.await_copies(&TABLES);
    test.await_lake(&TABLES);
    test.assert_no_dead_letters();
}

#[test]
fn copies_equal_their_source_after_a_random_history() {
    let rounds = std::env::var("KELD_TEST_ROUNDS").map(|it| it.parse().expect("a number")).ok();
    let Some(rounds) = rounds.or(std::env::var_os("KELD_SEED").map(|_| 1_u32)) else {
        return run_history(&mut Random::seeded_or(1), false);
    };
    for _ in 0..rounds {
        let mut random = Random::seeded();
        run_history(&mut random, true);
        mysql_random_histories::run_history(&mut random);
    }
}
