//! Tests MySQL and MariaDB CDC. After each change, a topic must equal its table, or the pipe's
//! status must name the table and the reason.

use super::await_table;
use super::mysql_fixture::{Fixture, Flavor, GRANTS};
use super::mysql_types::check_types;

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
    ("statement", "SET binlog_format = STATEMENT; UPDATE @ SET n = 5", "|"),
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
    test.await_status("shop.statement was changed with statement logging");
    check_types(&test);

    test.server.sql("SET sql_log_bin = 0; DELETE FROM plain WHERE id = 1");
    test.keld(&["pipe", "resync", "plain"]);
    assert_eq!(test.await_equal("plain"), "rrcudcd|r");
    // A needless snapshot would have been taken by now.
    assert_eq!(["widened", "checked"].map(|table| test.await_equal(table)), ["rruu"; 2]);
    assert!(!test.keld(&["topic", "list"]).contains("_gho"));

    test.server.sql("DROP TABLE indexed; ALTER TABLE emptied ADD old text CHARSET big5");
    test.await_status("table shop.indexed no longer exists");
    test.await_status(
        "table shop.emptied is not captured: column old has the unsupported character",
    );
    test.server.sql("UPDATE emptied SET n = 8; ALTER TABLE emptied DROP old");
    test.await_equal("emptied");

    check_cascades(&test);
    check_indirect_writes(&test);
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

/// Statement-logged writes through a view and through a trigger.
fn check_indirect_writes(test: &Fixture) {
    let update_through = |ddl: &str, view: &str| {
        let records = test.await_equal("minimal").replace('|', "").len();
        test.server
            .sql(&format!("{ddl}; SET binlog_format = STATEMENT; UPDATE {view} SET n = n + 1"));
        test.await_equal("checked");
        // All tables are read again. A late read of this one would hide a missed trigger.
        test.await_changes("minimal", records + 2);
    };
    update_through("CREATE VIEW through AS SELECT id, n FROM checked", "through");
    if test.server.flavor == Flavor::MySql {
        // The binlog has the new name one second before `information_schema`.
        let rename = "SET GLOBAL binlog_group_commit_sync_delay = 1000000; \
                      RENAME TABLE through TO renamed; SET GLOBAL binlog_group_commit_sync_delay = 0";
        update_through(rename, "renamed");
    }

    // Neither the binlog nor `information_schema` shows this trigger to the pipe.
    test.server.sql(
        "SET sql_log_bin = 0; \
         CREATE TRIGGER audit AFTER UPDATE ON checked FOR EACH ROW UPDATE minimal SET n = 9",
    );
    test.server.sql("SET binlog_format = STATEMENT; UPDATE checked SET n = 0");
    test.await_status("shop.checked was changed with statement logging");
    test.server.sql("GRANT TRIGGER ON shop.* TO keld");
    test.follow(&["--replace"]);
    test.await_equal("minimal");
}

#[test]
fn mysql_topics_equal_their_tables() {
    topics_equal_their_tables(Flavor::MySql, OF_MYSQL);
}

#[test]
fn mariadb_topics_equal_their_tables() {
    topics_equal_their_tables(Flavor::MariaDb, OF_MARIADB);
}
