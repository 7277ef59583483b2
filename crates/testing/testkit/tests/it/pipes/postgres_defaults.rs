//! PostgreSQL copies with only connection settings.

use serde_json::json;

use super::await_table;
use super::kept_values::store;
use super::postgres_copy_fixture::Fixture;
use super::postgres_fixture::PASSWORD;

const PEOPLE: &str = "CREATE TABLE people (id int PRIMARY KEY, name text); \
                      INSERT INTO people VALUES (1, 'Anna'), (2, 'Bob')";

fn in_copy(test: &Fixture, query: &str) -> String {
    test.database.ask_in("copy", query).expect("a valid query").trim().to_owned()
}

#[test]
fn a_copy_follows_its_source_and_deletes_only_from_its_own_tables() {
    let shared = "CREATE TABLE shared (id int PRIMARY KEY)";
    let rows = format!("{PEOPLE}; INSERT INTO shared VALUES (1)");
    let test = Fixture::without_source(shared, &rows, &["people", "shared"]);
    let user = format!(
        "CREATE USER writer PASSWORD '{PASSWORD}'; GRANT CREATE ON SCHEMA public TO writer; \
         INSERT INTO shared VALUES (99)"
    );
    test.database.script("copy", &user);

    // The sink comes first, as with `keld apply`. Only whole transactions can truncate a table
    // whose topic has three partitions.
    test.copy("copy", &["people"], &["sink.user=writer"]);
    test.database.follow(&test.node, "db", &[]);
    test.await_copies(&["people"]);
    for change in [
        "TRUNCATE people; INSERT INTO people VALUES (3, '30'), (4, '40')",
        "ALTER TABLE people ALTER name TYPE int USING name::int + 1",
        "ALTER TABLE people ADD city text; UPDATE people SET city = 'Oslo'",
    ] {
        test.database.sql(change);
        test.await_copies(&["people"]);
    }
    assert_eq!(in_copy(&test, "SELECT DISTINCT pg_typeof(name) FROM people"), "integer");
    in_copy(&test, "INSERT INTO people VALUES (77)");
    test.keld(&["pipe", "resync", "public.people"]);
    test.await_copies(&["people"]);
    test.assert_no_dead_letters();
    let plain = "SELECT count(*) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE NOT ssl";
    assert_eq!(in_copy(&test, &format!("{plain} AND state IS NOT NULL")), "0");

    test.copy("guest", &["shared"], &[]);
    test.keld(&["pipe", "resync", "public.shared"]);
    test.await_status("guest", "failed", "has rows that the newest snapshot");
    test.database.sql("INSERT INTO shared VALUES (2)");
    test.await_status("guest", "failed", "is set aside: table shared has rows");
    assert_eq!(in_copy(&test, "SELECT id FROM shared ORDER BY id"), "1\n99");
    in_copy(&test, "DELETE FROM keld_stale_rows");
    keld_testkit::eventually("the table continues", || {
        let count = in_copy(&test, "SELECT count(*) FROM shared");
        (count == "3").then_some(()).ok_or(count)
    });
    test.database.sql("TRUNCATE shared");
    test.await_status("guest", "failed", "was truncated");
    assert_eq!(in_copy(&test, "SELECT id FROM shared ORDER BY id"), "1\n2\n99");

    // After `pg_restore`, the state of another pipe that is idle still has the table's old OID.
    let restored = "INSERT INTO keld_offsets SELECT 'idle', topic, part, topic_id, next, \
                    json_build_object('table', 1)::text FROM keld_offsets \
                    WHERE pipe = 'copy' AND part = -1";
    in_copy(&test, restored);
    test.database.sql("TRUNCATE people");
    test.await_status("copy", "failed", "was truncated");
    assert_eq!(in_copy(&test, "SELECT count(*) FROM people"), "2");
}

#[test]
fn tables_of_one_name_get_their_own_copies_and_a_shared_copy_is_never_truncated() {
    let rows = format!("{PEOPLE}; CREATE SCHEMA eu; SET search_path = eu; {PEOPLE}");
    let test = Fixture::without_source("SELECT 1", &rows, &["people"]);
    test.keld(&["topic", "create", "db.eu.people"]);
    test.database.follow(&test.node, "db", &[]);
    for table in ["public.people", "eu.people"] {
        await_table(&test.node, ("db", table), "current", "");
    }
    test.copy("copy", &[], &["from=db.*"]);
    test.copy("merged", &[], &["from=db.*", "sink.table=merged"]);
    let await_counts = |expected: &str| {
        keld_testkit::eventually(expected, || {
            let counts =
                ["people", "eu_people", "merged"].map(|it| format!("(SELECT count(*) FROM {it})"));
            let counts = test.database.ask_in("copy", &format!("SELECT {}", counts.join(", ")))?;
            (counts.trim() == expected).then_some(()).ok_or(counts)
        });
    };
    await_counts("2|2|2");

    test.database.sql("TRUNCATE eu.people");
    test.await_status("merged", "failed", "fills from one topic");
    await_counts("2|0|2");
    assert_eq!(test.keld(&["pipe", "verify", "copy"]).matches("equal").count(), 2);
}

#[test]
fn tables_whose_topics_differ_only_in_dots_and_underscores_are_both_copied() {
    let rows = format!(
        "{PEOPLE}; CREATE SCHEMA a; CREATE SCHEMA a_b; \
         CREATE TABLE a.b_c AS SELECT 1 AS id; ALTER TABLE a.b_c ADD PRIMARY KEY (id); \
         CREATE TABLE a_b.c AS SELECT 2 AS id; ALTER TABLE a_b.c ADD PRIMARY KEY (id)"
    );
    let test = Fixture::without_source("SELECT 1", &rows, &["people"]);
    test.database.follow(&test.node, "db", &[]);

    for table in ["a.b_c", "a_b.c", "public.people"] {
        await_table(&test.node, ("db", table), "current", "");
    }
    let topics = test.keld(&["topic", "list"]);
    assert_eq!(topics.lines().filter(|it| it.contains("db.a")).count(), 2, "{topics}");
}

#[test]
fn stored_sinks_add_columns_only_if_they_always_did() {
    let test = Fixture::start("SELECT 1", PEOPLE, &[]);
    for (pipe, table, edition) in
        [("stored", "stored", "4"), ("named", "named", "3"), ("usual", "people", "4")]
    {
        let settings = json!({
            "from": "db.public.people", "sink": "postgres", "sink.user": "keld", "sink.database": "copy",
            "sink.port": test.database.port, "sink.password": PASSWORD, "sink.auto.create": "true",
            "sink.table": table, "edition": edition,
        });
        store(&test.node, pipe, &settings);
    }
    keld_testkit::eventually("all three have the rows", || {
        let count = test.database.ask_in("copy", "SELECT count(*) FROM stored, named, people")?;
        (count.trim() == "8").then_some(()).ok_or(count)
    });

    // This is what release 0.3 leaves: offsets, and no state of the copy.
    in_copy(&test, "DELETE FROM keld_offsets WHERE pipe = 'stored' AND part < 0");
    test.database
        .sql("ALTER TABLE people ADD ssn text; INSERT INTO people VALUES (3, 'Cy', '078')");
    test.await_copies(&["people"]);
    for pipe in ["stored", "named"] {
        test.await_status(pipe, "failed", "ssn");
    }
    let tables = "SELECT table_name FROM information_schema.columns WHERE column_name = 'ssn'";
    assert_eq!(in_copy(&test, tables), "people");
}
