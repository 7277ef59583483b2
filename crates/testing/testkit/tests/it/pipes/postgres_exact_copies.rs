//! A table of the PostgreSQL sink equals its input, or has failed and is not written.

use std::process::{Command, Stdio};

use keld_testkit::{eventually, free_port, setup};
use serde_json::json;

use super::postgres_copy_fixture::Fixture;
use super::postgres_fixture::{Database, PASSWORD};
use super::{Killed, await_status, await_table, create, node_with};
use crate::transactions::commands::keld;

#[track_caller]
fn await_rows(database: &Database, query: &str, expected: &str) {
    eventually(&format!("{query} gives {expected}"), || {
        let rows = database.ask_in("copy", query)?;
        (Vec::from_iter(rows.lines()).join(" ") == expected).then_some(()).ok_or(rows)
    });
}

/// Starts PgBouncer in transaction mode with one server connection. Returns its port.
fn start_pooler(test: &Fixture) -> (Killed, String) {
    let installed = setup::pgbouncer().unwrap_or_else(|error| panic!("{error:#}"));
    let port = free_port().expect("a port").to_string();
    let [settings, users] = ["pooler.ini", "users"].map(|name| test.root.path().join(name));
    let text = format!(
        "[databases]\ncopy = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr=127.0.0.1\n\
         listen_port={port}\nunix_socket_dir=\nauth_type=trust\nauth_file={}\n\
         pool_mode=transaction\ndefault_pool_size=1\n",
        test.database.port,
        users.display()
    );
    std::fs::write(&settings, text).expect("written");
    std::fs::write(users, format!("\"keld\" \"{PASSWORD}\"\n")).expect("written");

    let mut command = Command::new(installed.join("usr/sbin/pgbouncer"));
    let libraries = installed.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    command.env("LD_LIBRARY_PATH", libraries);
    // PgBouncer refuses to run as root.
    if rustix::process::getuid().is_root() {
        command.args(["-u", "postgres"]);
    }
    let pooler = Killed(command.arg(settings).stderr(Stdio::null()).spawn().expect("it runs"));
    eventually("PgBouncer responds", || ask_pooler(test, &port, "SELECT 1"));
    (pooler, port)
}

fn ask_pooler(test: &Fixture, port: &str, sql: &str) -> Result<String, String> {
    let output = test.database.psql("copy").args(["-p", port, "-c", sql]).output().expect("runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
fn plain_records_are_stored_exactly_or_stop_only_their_table() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node_with(root.path(), &[("keld.registry.listeners", "http://127.0.0.1:0")]);
    database.sql("CREATE DATABASE copy");
    database.script(
        "copy",
        "CREATE TABLE people (id int PRIMARY KEY, city text, level int DEFAULT 1, own text);
         CREATE TABLE visits (id int PRIMARY KEY, at timestamp);
         CREATE TABLE prices (id numeric(10,2) PRIMARY KEY, n int);
         CREATE TABLE payments (id int PRIMARY KEY, paid bigint);
         CREATE TABLE lines (id int PRIMARY KEY, of_person int REFERENCES people)",
    );
    let run = |words: &[&str], input: &str| keld(&node, words, input).expect("it succeeds");
    let send =
        |topic: &str, records: &str| run(&["produce", topic, "--key-delimiter", "|"], records);
    let topics = "eu.goods,us.goods,people,visits,prices,payments,lines";
    for topic in topics.split(',').chain(["asia.people"]) {
        run(&["topic", "create", topic, "-p", "1"], "");
    }
    let sink = database.sink_settings("copy");
    let copy = |name: &str, more: &[&str]| {
        create(&node, name, &[&sink.each_ref().map(String::as_str)[..], more].concat());
    };
    copy("copy", &[&format!("from={topics}"), "sink.foreign.key.wait.ms=1"]);
    copy("other", &["from=asia.people"]);
    let await_stop =
        |topic: &str, reason: &str| await_table(&node, ("copy", topic), "failed", reason);

    // Each topic has its own table.
    send("eu.goods", "1|{\"id\":1,\"item\":\"lamp\"}\n");
    send("us.goods", "1|{\"id\":1,\"item\":\"desk\"}\n");
    await_rows(&database, "TABLE eu_goods UNION ALL TABLE us_goods", "1|lamp 1|desk");
    send("eu.goods", "2|{\"id\":2,\"price\":1.5,\"unset\":null}\n");
    await_rows(&database, "TABLE eu_goods ORDER BY id", "1|lamp| 2||1.5");
    send("people", "1|{\"city\":\"Oslo\",\"level\":5}\n");
    await_rows(&database, "TABLE people", "1|Oslo|5|");
    send("asia.people", "1|{\"city\":\"Pune\"}\n");
    await_status(&node, "other", "failed", "has the rows of topic people");

    // An offset is converted, and a column of counts keeps its first unit.
    send("visits", "1|{\"at\":\"2026-06-30T12:00:00+02:00\"}\n");
    await_rows(&database, "TABLE visits", "1|2026-06-30 10:00:00");
    let pay = |id: i32, unit: &str, time: &str| {
        let paid = json!({ "name": "paid", "type": { "type": "long", "logicalType": unit } });
        let fields = json!([{ "name": "id", "type": "int" }, paid]);
        let file = root.path().join("payment.avsc");
        let schema = json!({ "type": "record", "name": "payment", "fields": fields });
        std::fs::write(&file, schema.to_string()).expect("written");
        run(&["schema", "register", "payments-value", &file.display().to_string()], "");
        let record = json!({ "id": id, "paid": time });
        run(&["produce", "payments", "--value-format", "avro"], &format!("{record}\n"));
    };
    pay(1, "timestamp-millis", "2026-06-30T10:00:00Z");
    await_rows(&database, "TABLE payments", "1|1782813600000");

    // The sink remembers the fields and the units over a restart.
    run(&["pipe", "pause", "copy"], "");
    await_status(&node, "copy", "paused", "");
    database.script("copy", "UPDATE people SET own = 'kept'");
    run(&["pipe", "resume", "copy"], "");
    send("people", "1|{}\n");
    await_rows(&database, "TABLE people", "1||1|kept");
    pay(2, "timestamp-micros", "2026-06-30T10:00:00Z");
    await_rows(&database, "SELECT paid FROM payments", "1782813600000 1782813600000");

    pay(3, "timestamp-micros", "2026-06-30T10:00:00.000001Z");
    send("visits", "2|{\"at\":1782813600000}\n");
    send("prices", "19.999|{\"n\":1}\n");
    send("lines", "1|{\"of_person\":2}\n");
    await_stop("payments", "in the unit of its first value");
    await_stop("visits", "is an unlikely time");
    await_stop("prices", "would round");
    await_stop("lines", "has waited in vain");
    let counts = "SELECT count(*) FROM payments UNION ALL SELECT count(*) FROM visits \
                  UNION ALL SELECT count(*) FROM prices UNION ALL SELECT count(*) FROM lines";
    await_rows(&database, counts, "2 1 0 0");

    // The stopped tables have lost nothing.
    send("people", "2|{}\n");
    database.script("copy", "ALTER TABLE prices ALTER id TYPE numeric");
    await_rows(&database, "SELECT * FROM prices, lines", "19.999|1|1|2");
    assert!(!run(&["topic", "list"], "").contains("-errors"));

    // This is what release 0.5 leaves: offsets without entries, and one table for both topics.
    database.script(
        "copy",
        "ALTER TABLE eu_goods RENAME TO goods; DELETE FROM keld_offsets WHERE part = -3",
    );
    send("us.goods", "1|{\"id\":1,\"item\":\"sofa\"}\n");
    send("people", "3|{}\n");
    await_stop("us.goods", "have both written to table goods");
    await_rows(
        &database,
        "SELECT item, (SELECT count(*) FROM people) FROM goods WHERE id = 1",
        "lamp|3",
    );
}

#[test]
fn a_copy_behind_a_pooler_follows_lost_columns_and_names_and_keeps_its_own() {
    let test = Fixture::without_source(
        "CREATE TABLE guests (id int PRIMARY KEY, secret text)",
        "INSERT INTO guests VALUES (1, 'x');
         CREATE TABLE users (id int PRIMARY KEY, name text, secret text, age text);
         INSERT INTO users VALUES (1, 'Anna', 'x', '30'), (2, 'Bob', 'y', '40');
         CREATE TABLE old (id int PRIMARY KEY); INSERT INTO old VALUES (1), (2);
         CREATE TABLE gone (id int PRIMARY KEY); INSERT INTO gone VALUES (1)",
        &[],
    );
    let (_pooler, port) = start_pooler(&test);
    let database = &test.database;
    database.follow(&test.node, "db", &[]);
    test.copy("copy", &[], &["from=db.*", &format!("sink.port={port}")]);
    test.await_copies(&["guests", "users", "old", "gone"]);
    let settings = "SHOW session_replication_role; SHOW lock_timeout; SHOW extra_float_digits";
    assert_eq!(ask_pooler(&test, &port, settings).as_deref(), Ok("origin\n0\n1\n"));

    database.script(
        "copy",
        "ALTER TABLE users ADD own text; UPDATE users SET own = 'own' || id;
         ALTER TABLE old ADD own int; UPDATE old SET own = id",
    );
    database.sql("ALTER TABLE users ALTER age TYPE int USING age::int + 1");
    await_rows(database, "SELECT age + 0, own FROM users ORDER BY id", "31|own1 41|own2");

    // The sink has yet to read a record with the old names.
    test.keld(&["pipe", "pause", "copy"]);
    test.await_status("copy", "paused", "");
    database.script(
        "postgres",
        "UPDATE users SET name = 'Ann' WHERE id = 1; DELETE FROM old WHERE id = 2;
         ALTER TABLE users RENAME id TO number; ALTER TABLE users RENAME name TO label;
         ALTER TABLE users DROP secret; ALTER TABLE guests DROP secret;
         ALTER TABLE old RENAME TO new; DROP TABLE gone",
    );
    await_table(&test.node, ("db", "public.new"), "current", "");
    test.keld(&["pipe", "resume", "copy"]);
    await_rows(
        database,
        "SELECT to_json(users) FROM users WHERE number = 1",
        r#"{"number":1,"label":"Ann","age":31,"own":"own1"}"#,
    );
    await_rows(database, "TABLE guests", "1|");
    await_rows(database, "SELECT *, to_regclass('old') FROM new", "1|1|");
    await_table(&test.node, ("copy", "public.gone"), "failed", "was dropped");

    // A change lacks the large value of a row that the copy lacks too, so the sink gets a snapshot.
    database.sql("CREATE TABLE notes (id int PRIMARY KEY, n int, body text); ALTER TABLE notes ALTER body SET STORAGE EXTERNAL");
    database.sql("INSERT INTO notes VALUES (1, 1, repeat('x', 5000))");
    test.await_copies(&["notes"]);
    database.script("copy", "DELETE FROM notes");
    database.sql("UPDATE notes SET n = 2");
    test.await_copies(&["notes"]);

    // The rows cannot get a key that they never had, so the copy's own values would be lost.
    database.sql("ALTER TABLE users DROP CONSTRAINT users_pkey, ADD code serial PRIMARY KEY");
    await_table(&test.node, ("copy", "public.users"), "failed", "its own columns (own)");
    await_rows(database, "SELECT own FROM users ORDER BY number", "own1 own2");
    test.assert_no_dead_letters();
}

#[test]
fn truncations_key_changes_and_rows_without_a_key_converge_across_partitions() {
    let tables = ["stock", "codes", "fees"];
    let test = Fixture::without_source(
        "CREATE TABLE codes (id int PRIMARY KEY, code int UNIQUE)",
        "INSERT INTO codes SELECT n, n FROM generate_series(1, 8) n;
         CREATE TABLE stock (id int PRIMARY KEY); INSERT INTO stock SELECT generate_series(1, 20);
         CREATE TABLE fees (n int); ALTER TABLE fees REPLICA IDENTITY FULL;
         INSERT INTO fees VALUES (1), (1), (2)",
        &tables,
    );
    test.database.follow(&test.node, "db", &[]);
    test.copy("copy", &tables, &["sink.transactions=false"]);
    test.await_copies(&tables);

    // The sink reads each partition's backlog at once, so some are ahead of the `TRUNCATE`.
    test.keld(&["pipe", "pause", "copy"]);
    test.await_status("copy", "paused", "");
    test.database.script(
        "postgres",
        "INSERT INTO stock SELECT generate_series(21, 40); TRUNCATE stock;
         INSERT INTO stock SELECT generate_series(35, 60); UPDATE codes SET id = id + 100;
         UPDATE fees SET n = n + 1; DELETE FROM fees WHERE n = 3; UPDATE fees SET n = n * 10",
    );
    test.keld(&["pipe", "resume", "copy"]);
    test.await_copies(&tables);
    test.database.sql("TRUNCATE stock; INSERT INTO stock SELECT generate_series(55, 70)");
    test.await_copies(&tables);

    // A rejected change stops its table, and so cannot keep a later snapshot from deleting rows.
    test.database
        .script("copy", "ALTER TABLE stock ADD CHECK (id < 99); INSERT INTO stock VALUES (0)");
    test.database.sql("INSERT INTO stock VALUES (99)");
    await_table(&test.node, ("copy", "public.stock"), "failed", "was rejected");
    test.database.sql("DELETE FROM stock WHERE id = 99");
    test.keld(&["pipe", "resync", "stock"]);
    test.await_copies(&tables);
    test.assert_no_dead_letters();
}
