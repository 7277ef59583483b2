//! A MariaDB database is copied with only connection settings. Each table has its own
//! state, and becomes equal to its source once the cause of a failure is gone.

use super::mysql_fixture::{Fixture, Flavor, GRANTS, PASSWORD, eventually};
use super::postgres_fixture::Database;
use super::postgres_to_iceberg::read_tables;
use super::{await_status, await_table, create};

const SCHEMA: &str = "
    CREATE TABLE Hosts (id int PRIMARY KEY, secret text, never_set double);
    CREATE TABLE items (id int PRIMARY KEY, n int,
        FOREIGN KEY (n) REFERENCES Hosts (id) ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE alerts (id int PRIMARY KEY, n int,
        FOREIGN KEY (n) REFERENCES items (id) ON DELETE CASCADE);
    CREATE TABLE notes (id int PRIMARY KEY, n int,
        FOREIGN KEY (n) REFERENCES items (id) ON DELETE SET NULL);
    CREATE TABLE options (id int PRIMARY KEY, body text);
    CREATE TABLE tags (n int);
    CREATE TABLE unused (id int PRIMARY KEY, at datetime, took time, total decimal(9,2));
    CREATE TABLE sessions AS SELECT 1 AS n;
    INSERT INTO Hosts (id, secret) VALUES (1, 'a'), (2, 'b');
    INSERT INTO items VALUES (1, 1), (2, 2); INSERT INTO alerts VALUES (2, 2);
    INSERT INTO notes VALUES (1, 1); INSERT INTO options VALUES (1, 'a');
    INSERT INTO tags VALUES (1), (2)";

#[test]
fn a_failed_table_is_set_aside_and_every_table_becomes_equal() {
    let test = Fixture::with_options(Flavor::MariaDb, &["--lower-case-table-names=1"]);
    let directory = tempfile::tempdir().expect("a directory");
    let copy = Database::start(directory.path());
    let await_copy = |query: &str, expected: &str| {
        eventually(query, || {
            let rows = copy.ask(query)?;
            (rows == expected).then_some(()).ok_or_else(|| rows + &test.status())
        });
    };
    test.server.sql(SCHEMA);
    let source = ["source.exclude.tables=sess*", "source.exclude.columns=hosts.secret"];
    test.server.sql(GRANTS);
    let port = format!("source.port={}", test.server.port);
    let password = format!("source.password={}", PASSWORD);
    let login = ["source=mysql", "source.database=Shop", "source.user=keld", &port, &password];
    create(&test.node, "db", &[&source[..], &login].concat());
    await_table(&test.node, ("db", "Shop.unused"), "current", "");

    let target = copy.sink_settings("postgres");
    let common = ["from=db.Shop.*"];
    let sink: Vec<&str> = target.iter().map(String::as_str).chain(common).collect();
    create(&test.node, "copy", &sink);
    let location = format!("sink.location={}", test.root().display());
    let lake = ["sink=table", "sink.mode=upsert", "sink.interval.ms=200", &location];
    create(&test.node, "lake", &[&common[..], &lake].concat());
    await_copy("SELECT count(total), to_regclass('sessions') FROM unused", "0|\n");

    // The PostgreSQL sink has one table that it cannot write, while cascades reach the others.
    test.server.sql(
        "UPDATE options SET body = char(97, 0); DELETE FROM tags WHERE n = 1;
         DELETE FROM Hosts WHERE id = 1; UPDATE Hosts SET id = 3; ALTER TABLE unused ADD more int",
    );
    await_table(&test.node, ("copy", "Shop.options"), "failed", "sink.unsupported=replace");
    eventually("Iceberg has deleted the row without a key", || {
        let tags = read_tables(&[test.root().join("db.Shop.tags")]).concat();
        (tags.contains(r#""n": 2"#) && !tags.contains(r#""n": 1"#)).then_some(()).ok_or(tags)
    });
    await_copy("SELECT * FROM hosts, items, notes", "3||2|3|1|\n");
    await_copy("SELECT count(more) FROM unused", "0\n");
    await_table(&test.node, ("lake", "Shop.alerts"), "current", "");
    assert_eq!(test.changes("db.Shop.alerts").expect("read").len(), 1, "no row has cascaded");

    test.server.sql("ALTER TABLE tags ADD PRIMARY KEY (n); UPDATE options SET body = 'b'");
    await_copy("SELECT body FROM options", "b\n");
    await_status(&test.node, "copy", "running", "");

    test.server
        .sql("ALTER TABLE options ADD xmin int; UPDATE options SET body = char(0), xmin = 7");
    await_status(&test.node, "copy", "failed", "which names it xmin_");
    let mut words = vec!["pipe", "create", "copy", "--replace", "-c", "sink.unsupported=replace"];
    words.extend(sink.iter().flat_map(|setting| ["-c", *setting]));
    test.keld(&words);
    await_copy("SELECT body = U&'\\FFFD', xmin_ FROM options", "t|7\n");

    test.server.sql("INSERT INTO options (id, body) VALUES (2, '__debezium_unavailable_value')");
    await_copy("SELECT length(body) FROM options WHERE id = 2", "28\n");
    test.server.sql("INSERT INTO unused VALUES (1, '2026-01-02', '-30:00', 1.5, 2)");
    for pipe in ["copy", "lake"] {
        await_status(&test.node, pipe, "running", "");
        assert_eq!(test.keld(&["pipe", "verify", pipe]).matches("equal").count(), 7);
    }
    eventually("Iceberg has the column without values", || {
        let hosts = read_tables(&[test.root().join("db.Shop.hosts")]).concat();
        assert!(!hosts.contains("secret"), "{hosts}");
        hosts.contains("never_set").then_some(()).ok_or(hosts)
    });
}
