//! Tests MySQL and MariaDB CDC. After each change, a topic must equal its table, or the pipe's
//! status must name the table and the reason.

use super::mysql_fixture::{Fixture, Flavor, GRANTS};
use super::mysql_types::check_types;
use super::{await_description, await_table};
use serde_json::json;

/// A table, statements that change its rows (1, 1) and (2, 2), and the operations that its topic
/// must have after their snapshot. If those are `|`, the table must be read again.
type Case = (&'static str, &'static str, &'static str);

const CASES: &[Case] = &[
    (
        "plain",
        "INSERT INTO @ VALUES (3, 3, NULL); UPDATE @ SET n = 9 WHERE id = 1; \
         UPDATE @ SET id = 4 WHERE id = 2; DELETE FROM @ WHERE id = 3",
        "cudcd",
    ),
    ("emptied", "TRUNCATE @; INSERT INTO @ VALUES (3, 3, NULL)", "tc"),
    ("indexed", "ALTER TABLE @ ADD INDEX (n), ADD more int; UPDATE @ SET n = 5", "uu"),
    (
        "widened",
        "ALTER TABLE @ MODIFY n bigint, ADD v varchar(5), ADD e enum('a'), ADD at timestamp NULL; \
         ALTER TABLE @ MODIFY v varchar(500), CHANGE e e enum('a', 'b'); UPDATE @ SET n = 5e9",
        "uu",
    ),
    ("narrowed", "UPDATE @ SET n = 500; SET sql_mode = ''; ALTER TABLE @ MODIFY n tinyint", "|"),
    (
        "checked",
        "CREATE DATABASE percona; CREATE TABLE percona.sums (n int); SET binlog_format = STATEMENT; \
         REPLACE INTO percona.sums SELECT sum(n) FROM shop.@; SET binlog_format = ROW; \
         CREATE TABLE _@_gho LIKE @; INSERT INTO _@_gho SELECT * FROM @; UPDATE @ SET n = 5",
        "uu",
    ),
    (
        "two_phases",
        "XA START 'Aj'; UPDATE @ SET n = 7; XA END 'Aj'; XA PREPARE 'Aj'; XA ROLLBACK 'Aj'; \
         XA START 'Bj', 'k', 2; DELETE FROM @ WHERE id = 1; XA END 'Bj', 'k', 2; \
         XA PREPARE 'Bj', 'k', 2; XA COMMIT 'Bj', 'k', 2; \
         XA START 'c'; UPDATE @ SET n = 8; XA END 'c'; XA COMMIT 'c' ONE PHASE",
        "du",
    ),
    ("converted", "ALTER TABLE @ DROP n; ALTER TABLE @ ADD n int DEFAULT 6", "|"),
    (
        "swapped",
        "CREATE TABLE next LIKE @; INSERT INTO next VALUES (7, 7, NULL); \
         RENAME TABLE @ TO earlier, next TO @",
        "|",
    ),
    ("recreated", "DROP TABLE @; CREATE TABLE @ (id int PRIMARY KEY, n int)", "|"),
    ("minimal", "SET binlog_row_image = MINIMAL; UPDATE @ SET n = 5", "|"),
];

const OF_MYSQL: &[Case] = &[
    (
        "compressed",
        "SET binlog_transaction_compression = ON; BEGIN; UPDATE @ SET n = 5; \
         INSERT INTO @ VALUES (3, 3, JSON_ARRAY(REPEAT('a', 200000))); COMMIT",
        "uuc",
    ),
    ("tagged", "SET gtid_next = 'AUTOMATIC:tag'; UPDATE @ SET n = 4; UPDATE @ SET n = 5", "uuuu"),
    (
        "partial",
        "SET binlog_row_value_options = PARTIAL_JSON; UPDATE @ SET n = 5, j = JSON_SET(j, '$[0]', 2)",
        "|",
    ),
];

const OF_MARIADB: &[Case] = &[
    (
        "compressed",
        "SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10; \
         UPDATE @ SET n = 5; TRUNCATE @; INSERT INTO @ VALUES (3, 3, JSON_ARRAY(REPEAT('a', 200000))); \
         SET GLOBAL log_bin_compress = OFF",
        "uutc",
    ),
    (
        "undone",
        "CREATE TABLE mysql.attempts (n int) ENGINE = MyISAM; \
         BEGIN; UPDATE @ SET n = 5; SAVEPOINT `a b`; DELETE FROM @; \
         INSERT INTO mysql.attempts VALUES (1); ROLLBACK TO `A B`; \
         INSERT INTO @ VALUES (3, 3, NULL); COMMIT; \
         BEGIN; DELETE FROM @; CREATE TEMPORARY TABLE brief (n int); ROLLBACK; UPDATE @ SET n = 6",
        "uucuuu",
    ),
    ("other_domain", "SET gtid_domain_id = 4; UPDATE @ SET n = 5", "uu"),
];

/// `pipe create` prints each wrong setting and the missing grants.
fn check_refusals(test: &Fixture) {
    test.server.sql("SET GLOBAL binlog_row_metadata = MINIMAL");
    let refusal = test.try_follow("db", &[]).expect_err("refused");
    assert!(refusal.contains("binlog_row_metadata is MINIMAL: run SET"), "{refusal}");
    assert!(refusal.contains(GRANTS), "{refusal}");
    test.server.sql("SET GLOBAL binlog_row_metadata = FULL");

    // MySQL makes up its own certificate, and MariaDB has none.
    let reason = match test.server.flavor {
        Flavor::MySql => "the TLS handshake failed",
        Flavor::MariaDb => "the server does not support TLS",
    };
    test.try_follow("unverified", &["source.sslmode=verify-full"]).ok();
    test.await_status(reason);
    test.keld(&["pipe", "delete", "unverified"]);
}

fn topics_equal_their_tables(flavor: Flavor, own: &[Case]) {
    let test = Fixture::start(flavor);
    check_refusals(&test);
    let cases = [CASES, own].concat();
    let create = "CREATE TABLE @ (id int PRIMARY KEY, n int, j json); \
                  INSERT INTO @ VALUES (1, 1, JSON_ARRAY(1, REPEAT('a', 99))), (2, 2, NULL);";
    test.server
        .sql(&cases.iter().map(|(table, ..)| create.replace('@', table)).collect::<String>());
    // MySQL then needs the password itself, which is encrypted with the server's RSA key.
    test.server.sql("FLUSH PRIVILEGES");
    test.follow(&["source.sslmode=disable"]);
    for (table, ..) in &cases {
        assert_eq!(test.await_equal(table), "rr", "{table}");
    }

    for (table, sql, _) in &cases {
        test.server.sql(&sql.replace('@', table));
    }
    for (table, _, expected) in &cases {
        let operations = test.await_equal(table);
        match *expected {
            "|" => assert!(operations.contains('|'), "{table}: {operations}"),
            _ => assert_eq!(operations, format!("rr{expected}"), "{table}"),
        }
    }
    check_types(&test);

    test.server.sql("SET sql_log_bin = 0; DELETE FROM plain WHERE id = 1");
    test.keld(&["pipe", "resync", "plain"]);
    assert_eq!(test.await_equal("plain"), "rrcudcd|r");
    // A needless snapshot would have been taken by now.
    assert_eq!(["widened", "checked"].map(|table| test.await_equal(table)), ["rruu"; 2]);
    assert!(!test.keld(&["topic", "list"]).contains("_gho"));

    test.server.sql("DROP TABLE indexed; ALTER TABLE emptied ADD old text CHARSET big5");
    await_description(&test.node, "db.shop.indexed", "end", &json!("dropped"));
    test.await_status(
        "table shop.emptied is not captured: column old has the unsupported character",
    );
    test.server.sql("UPDATE emptied SET n = 8; ALTER TABLE emptied DROP old");
    test.await_equal("emptied");

    check_cascades(&test);
    check_indirect_writes(&test);
    check_character_sets(&test);
    check_renames(&test);
    check_hidden_parent(&test);
}

/// One cascade empties `child`, and leaves a row in `sibling`.
fn check_cascades(test: &Fixture) {
    test.server.sql("INSERT INTO plain (id) VALUES (5)");
    for (table, rows) in [("child", "(1, 4)"), ("sibling", "(1, 4), (2, 5)")] {
        test.server.sql(&format!(
            "CREATE TABLE {table} (id int PRIMARY KEY, n int, \
             FOREIGN KEY (n) REFERENCES plain (id) ON DELETE CASCADE)"
        ));
        await_table(&test.node, ("db", &format!("shop.{table}")), "current", "");
        test.server.sql(&format!("INSERT INTO {table} VALUES {rows}"));
        test.await_equal(table);
    }

    test.server.sql("DELETE FROM plain WHERE id = 4");
    let expected = match test.server.flavor {
        // MySQL logs cascades from 9.6 on.
        Flavor::MySql => ["cd", "ccd"],
        Flavor::MariaDb => ["c|t", "cc|r"],
    };
    assert_eq!(["child", "sibling"].map(|table| test.await_equal(table)), expected);
}

/// Statement-logged writes through a view, and through a trigger and a function that the pipe cannot
/// see.
fn check_indirect_writes(test: &Fixture) {
    test.server.sql(
        "SET sql_log_bin = 0; SET GLOBAL log_bin_trust_function_creators = ON;
         CREATE VIEW through AS SELECT id, n FROM minimal;
         CREATE TRIGGER audit AFTER UPDATE ON checked FOR EACH ROW UPDATE minimal SET n = 9;
         DELIMITER $
         CREATE FUNCTION bump() RETURNS int BEGIN UPDATE minimal SET n = n + 1; RETURN 1; END$",
    );
    for statement in ["UPDATE through SET n = 7", "UPDATE checked SET n = 0", "SELECT bump()"] {
        test.server.sql(&format!("SET binlog_format = STATEMENT; {statement}"));
        test.await_equal("minimal");
    }
}

/// A client whose character set is Latin-1 truncates a table.
fn check_character_sets(test: &Fixture) {
    test.server.sql("CREATE TABLE größe (id int PRIMARY KEY) SELECT 1 AS id");
    test.await_changes("gr__e", 1);
    test.server.sql_in_latin1(b"TRUNCATE gr\xf6\xdfe");
    assert_eq!(test.await_changes("gr__e", 2)[1].value["op"], "t");
}

/// An excluded column stays excluded, and sinks learn what became of the other names.
fn check_renames(test: &Fixture) {
    test.try_follow("db", &["--replace", "source.exclude.columns=users.password"]).ok();
    test.await_status("users.password in source.exclude.columns matches no column");
    test.server.sql(
        "CREATE TABLE users (id int PRIMARY KEY, password text, Name text, age int, n int) \
         SELECT 1 AS id, 1 AS n",
    );
    test.await_equal("users");
    await_table(&test.node, ("db", "shop.users"), "current", "");

    test.server.sql(
        "ALTER TABLE users CHANGE password hash text, RENAME COLUMN name TO title, DROP age; \
         UPDATE users SET hash = 'hunter2', n = 2",
    );
    test.await_equal("users");
    let lost = json!({ "Name": "title", "age": null });
    await_description(&test.node, "db.shop.users", "lost_columns", &lost);

    test.server.sql("RENAME TABLE users TO people; UPDATE people SET n = 3");
    assert!(test.await_equal("people").starts_with('|'), "it replaces the rows of the old name");
    let end = json!({ "renamed": { "topic": "db.shop.people" } });
    await_description(&test.node, "db.shop.users", "end", &end);
    let changes = ["users", "people"].map(|table| test.await_changes(table, 1));
    assert!(!format!("{changes:?}").contains("hunter2"));
}

/// A table waits while a cascade could reach it through a table that the pipe may not read.
fn check_hidden_parent(test: &Fixture) {
    test.server.sql(
        "CREATE TABLE percona.hosts (id int PRIMARY KEY) SELECT 1 AS id; \
         CREATE TABLE probes (id int PRIMARY KEY, n int, \
             FOREIGN KEY (n) REFERENCES percona.hosts (id) ON DELETE CASCADE); \
         INSERT INTO probes VALUES (1, 1)",
    );
    // MySQL logs cascades from 9.6 on, so it needs no grant.
    if test.server.flavor == Flavor::MariaDb {
        await_table(&test.node, ("db", "shop.probes"), "failed", "through table percona.hosts");
        test.server.sql("GRANT SELECT ON percona.hosts TO keld; ANALYZE TABLE probes");
    }
    test.await_equal("probes");
}

#[test]
fn mysql_topics_equal_their_tables() {
    topics_equal_their_tables(Flavor::MySql, OF_MYSQL);
}

#[test]
fn mariadb_topics_equal_their_tables() {
    topics_equal_their_tables(Flavor::MariaDb, OF_MARIADB);
}
