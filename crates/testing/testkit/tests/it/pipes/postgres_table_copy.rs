//! Copies ordinary PostgreSQL tables through topics, and compares the copy with its source.

use super::postgres_fixture::{Database, PASSWORD};
use super::{create, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::eventually;
use std::collections::BTreeSet;

const SCHEMA: &str = r#"
    CREATE DOMAIN item_id AS bigint;
    CREATE TABLE customers (id bigint GENERATED ALWAYS AS IDENTITY (START 500) PRIMARY KEY, name text,
        initial text GENERATED ALWAYS AS (left(name, 1)) STORED);
    CREATE TABLE orders (id int PRIMARY KEY, customer bigint REFERENCES customers DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE articles (id item_id, likes int, body text NOT NULL, PRIMARY KEY (id) INCLUDE (likes));
    CREATE TABLE measures (id int PRIMARY KEY, real float8, exact numeric, document jsonb, span interval,
        until timestamp, day date, at time);
    CREATE TABLE scratch (id int PRIMARY KEY);
    CREATE TABLE ranks (id int PRIMARY KEY, player int);
    CREATE TABLE "Order Lines" (id int PRIMARY KEY, code text NOT NULL UNIQUE, body text);
    ALTER TABLE "Order Lines" REPLICA IDENTITY USING INDEX "Order Lines_code_key""#;

const COPIED: [&str; 6] = ["customers", "orders", "articles", "measures", "scratch", "ranks"];

/// A text of `count` MD5 digests, which does not compress.
fn noise(count: usize) -> String {
    format!("(SELECT string_agg(md5(n::text), '') FROM generate_series(1, {count}) n)")
}

#[test]
fn a_copy_equals_its_source() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    database.sql("CREATE DATABASE copy");
    let in_copy =
        |sql: &str| database.ask_in("copy", sql).unwrap_or_else(|error| panic!("{error}"));
    in_copy(SCHEMA);
    database.sql(SCHEMA);
    database.sql(&format!(
        r#"INSERT INTO customers (name) VALUES ('anna'); INSERT INTO articles VALUES (1, 0, {});
        INSERT INTO measures VALUES (1, 51.248178375505404, 1234567890.1234567890123,
            '{{"wei":123456789012345678901}}', '1 mon 2 days 00:00:03.5', 'infinity', '0044-03-15 BC', '24:00');
        INSERT INTO ranks SELECT n, n FROM generate_series(1, 20) n;
        INSERT INTO scratch VALUES (1); INSERT INTO "Order Lines" VALUES (1, 'a', '')"#,
        noise(400)
    ));
    let node = node(root.path());
    let topics = COPIED.map(|table| format!("shop.public.{table}"));
    for topic in &topics {
        let partitions = if topic.ends_with("ranks") { "4" } else { "1" };
        keld(&node, &["topic", "create", topic, "--partitions", partitions], "").expect("created");
    }
    database.follow(&node, "shop", &[]);
    let (port, password) =
        (format!("sink.port={}", database.port), format!("sink.password={PASSWORD}"));
    let sink = ["sink=postgres", "sink.database=copy", "sink.user=keld", &port, &password];
    let from = format!("from={}", topics.join(","));
    create(
        &node,
        "copy",
        &[&sink[..], &[&from, "sink.truncate=true", "sink.transactions=false"]].concat(),
    );
    let await_copy = || {
        for table in COPIED {
            let query = format!("SELECT * FROM {table} ORDER BY id");
            let expected = database.sql(&query);
            eventually(&format!("{table} is copied"), || {
                let copy = in_copy(&query);
                if copy == expected {
                    Ok(())
                } else {
                    Err(keld(&node, &["pipe", "explain", "copy"], "")?)
                }
            });
        }
    };
    await_copy();

    // Each row takes the key that another has just given up, and the events cross partitions.
    database.sql(
        "DO $$ BEGIN FOR n IN REVERSE 20..1 LOOP UPDATE ranks SET id = n + 1 WHERE id = n; END LOOP; END $$",
    );
    await_copy();

    // The parent row is missing in the copy, so its child waits while other tables are written.
    in_copy("DELETE FROM customers");
    database.sql("INSERT INTO orders VALUES (1, 500)");
    eventually("the order waits", || {
        let status = keld(&node, &["pipe", "explain", "copy"], "")?;
        status.contains("violates foreign key constraint").then_some(()).ok_or(status)
    });
    database.sql(&format!(
        r#"UPDATE "Order Lines" SET body = {}; UPDATE "Order Lines" SET body = 'small';
        UPDATE customers SET name = 'eve'; UPDATE articles SET likes = 1; UPDATE articles SET id = 2;
        TRUNCATE scratch; INSERT INTO scratch VALUES (2)"#,
        noise(40_000)
    ));
    await_copy();

    // The snapshot and the stream give a row the same key, and a change above 1 MiB is written.
    for (topic, count, expected) in [
        ("shop.public.Order_Lines", 3, &[r#"{"code":"a"}"#][..]),
        ("shop.public.articles", 5, &[r#"{"id":1}"#, r#"{"id":2}"#]),
    ] {
        let keys = eventually(topic, || {
            let keys = try_read(&node, topic, "%k\n")?;
            if keys.len() == count { Ok(keys) } else { Err(format!("{keys:?}")) }
        });
        let keys: BTreeSet<&str> = keys.iter().map(String::as_str).collect();
        assert_eq!(Vec::from_iter(keys), expected, "{topic}");
    }

    // The topic's name cannot spell the table's.
    create(&node, "lines", &[&sink[..], &["from=shop.public.Order_Lines"]].concat());
    eventually("the order lines are copied", || {
        let rows = in_copy(r#"SELECT body FROM "Order Lines""#);
        (rows == "small\n").then_some(()).ok_or(rows)
    });

    // An orphan row goes to the dead-letter topic if it may not wait.
    keld(&node, &["topic", "create", "orders", "--partitions", "1"], "").expect("created");
    let rows = "{\"id\":8,\"customer\":1}\n{\"id\":9,\"customer\":500}\n";
    keld(&node, &["produce", "orders"], rows).expect("produced");
    create(
        &node,
        "orphans",
        &[&sink[..], &["from=orders", "sink.table=orders", "sink.foreign.key.wait.ms=0"]].concat(),
    );
    eventually("the orphan is rejected", || {
        let rejected = try_read(&node, "orphans-errors", "%s\n")?;
        (rejected == [r#"{"id":8,"customer":1}"#]).then_some(()).ok_or(format!("{rejected:?}"))
    });
    assert_eq!(in_copy("SELECT id FROM orders ORDER BY id"), "1\n9\n");

    // A missing privilege is reported with the statement that grants it.
    in_copy(&format!(
        "CREATE USER writer PASSWORD '{PASSWORD}'; GRANT CREATE ON SCHEMA public TO writer; GRANT ALL ON keld_offsets TO writer"
    ));
    let settings =
        [&sink[..2], &sink[3..], &["sink.user=writer", "from=orders", "sink.table=orders"]]
            .concat();
    let settings = settings.into_iter().flat_map(|setting| ["-c", setting]);
    let command: Vec<&str> = ["pipe", "create", "denied"].into_iter().chain(settings).collect();
    // The command fails if it already sees the error.
    keld(&node, &command, "").ok();
    eventually("the missing grant is named", || {
        let status = keld(&node, &["pipe", "explain", "denied"], "")?;
        let grant = r#"GRANT SELECT, INSERT, UPDATE, DELETE ON "orders" TO "writer";"#;
        status.contains(grant).then_some(()).ok_or(status)
    });
}
