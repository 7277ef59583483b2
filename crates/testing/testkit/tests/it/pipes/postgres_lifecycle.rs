//! Creating and deleting `postgres` pipes, created tables, bad records, and restored or frozen
//! databases.

use super::postgres_fixture::{Database, PASSWORD};
use super::{await_table, create, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, free_port, setup};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::{Command, Stdio};

/// SQL that lists the names of a PostgreSQL database's replication slots, publications and event
/// triggers.
const OBJECTS: &str = "SELECT string_agg(name, ' ' ORDER BY name) FROM (\
    SELECT 'slot:' || slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication \
    UNION SELECT evtname FROM pg_event_trigger) t (name)";

/// Waits until a record of `topic`, printed with kcat's `format`, contains `text`.
#[track_caller]
fn await_record(node: &TestNode, topic: &str, format: &str, text: &str) {
    eventually(&format!("{topic} has {text}"), || {
        let lines = try_read(node, topic, format)?;
        lines.iter().any(|line| line.contains(text)).then_some(()).ok_or(format!("{lines:?}"))
    });
}

/// Runs `keld pipe delete` on a terminal, and types `answer`.
fn delete_on_terminal(node: &TestNode, pipe: &str, answer: &str) -> String {
    let binary = setup::keld_binary().expect("the binary");
    let line = format!("'{}' pipe delete {pipe} -b {}", binary.display(), node.bootstrap());
    let mut script = Command::new("timeout");
    script.args(["60", "script", "-qec", &line, "/dev/null"]);
    let mut child =
        script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("script runs");
    let mut input = child.stdin.take().expect("piped");
    writeln!(input, "{answer}").expect("written");
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn create_prints_missing_grants_and_delete_drops_only_what_the_pipe_created() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(root.path());
    database.sql(&format!(
        "CREATE ROLE app; CREATE USER reader PASSWORD '{PASSWORD}'; CREATE SCHEMA shop; \
         CREATE TABLE shop.orders (id int PRIMARY KEY); INSERT INTO shop.orders VALUES (1); \
         ALTER TABLE shop.orders OWNER TO app"
    ));
    let settings = ["source.user=reader", "source.tables=shop.orders"];
    let output = database.try_follow(&node, "db", &settings).expect_err("no privileges");
    let grants: Vec<&str> = output.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let expected = [
        "ALTER ROLE reader REPLICATION;",
        "GRANT CREATE ON DATABASE postgres TO reader;",
        "GRANT SELECT ON shop.orders TO reader;",
        "GRANT USAGE ON SCHEMA shop TO reader;",
        "GRANT app TO reader;",
    ];
    assert_eq!(grants, expected, "{output}");
    assert!(keld(&node, &["pipe", "list"], "").expect("listed").contains("there are no pipes"));
    database.sql(&grants.concat());
    let output = database.try_follow(&node, "db", &settings[..1]).expect_err("all tables");
    assert!(output.contains("needs a superuser"), "{output}");
    database.follow(&node, "db", &settings);
    await_record(&node, "db.shop.orders", "%k\n", r#"{"id":1}"#);

    // Without a terminal or a flag, the command prints SQL that works.
    let output = keld(&node, &["pipe", "delete", "db", "-o", "json"], "").expect("deleted");
    assert_eq!(database.sql(OBJECTS), "keld_db keld_db-inserts slot:keld_db\n");
    let output: Value = serde_json::from_str(&output).expect("JSON");
    for statement in output["cleanup_sql"].as_array().expect("statements") {
        eventually("the pipe has stopped", || database.ask(statement.as_str().expect("text")));
    }
    assert_eq!(database.sql(OBJECTS), "\n");

    // The pipe takes over a plain publication of its own user, and reads the other as it is.
    database.sql(
        "CREATE PUBLICATION keld_plain FOR TABLE shop.orders; \
         CREATE PUBLICATION keld_custom FOR TABLE shop.orders WITH (publish = 'insert')",
    );
    for pipe in ["plain", "custom", "own", "kept"] {
        database.follow(&node, pipe, &settings[1..]);
    }
    for pipe in ["plain", "custom", "own", "kept"] {
        await_record(&node, &format!("{pipe}.shop.orders"), "%k\n", r#"{"id":1}"#);
    }
    for pipe in ["plain", "custom"] {
        let output = keld(&node, &["pipe", "delete", pipe, "--drop-slot"], "").expect("deleted");
        assert!(output.contains(&format!("publication keld_{pipe} is kept")), "{output}");
    }
    let output = delete_on_terminal(&node, "own", "y");
    assert!(output.contains("[y/N]") && output.contains("keld_own is dropped"), "{output}");
    let output = delete_on_terminal(&node, "kept", "");
    assert!(output.contains("SELECT pg_drop_replication_slot('keld_kept');"), "{output}");
    let left =
        "keld_custom keld_kept keld_kept-guard keld_kept-inserts keld_plain slot:keld_kept\n";
    assert_eq!(database.sql(OBJECTS), left);

    // An unreachable database stops a deletion with --drop-slot, but not a creation.
    let closed = format!("source.port={}", free_port().expect("a port"));
    let output = database.try_follow(&node, "kept", &[&closed]).unwrap_or_else(|error| error);
    assert!(!output.contains("was not created"), "{output}");
    let output = keld(&node, &["pipe", "delete", "kept", "--drop-slot"], "").expect_err("closed");
    assert!(output.contains("was not deleted: cannot connect"), "{output}");
    keld(&node, &["pipe", "delete", "kept", "--keep-slot"], "").expect("deleted");

    a_missing_table_is_created(&node, &database);
    an_interrupted_snapshot_misses_no_delete(&node, &database);
    tables_with_unusual_names_stay_apart(&node, &database);
    bad_records_do_not_stop_the_sink(&node, &database);
}

fn tables_with_unusual_names_stay_apart(node: &TestNode, database: &Database) {
    database.sql(
        r#"CREATE TABLE заказы (id int PRIMARY KEY); CREATE TABLE товары (id int PRIMARY KEY);
        CREATE TABLE "v1.Visits" (id int PRIMARY KEY, at timestamp(3));
        CREATE TABLE visits (id int PRIMARY KEY, at timestamp);
        INSERT INTO заказы VALUES (1); INSERT INTO товары VALUES (2);
        INSERT INTO "v1.Visits" VALUES (1, '2026-12-24 12:00:00.5')"#,
    );
    database.follow(node, "names", &[r#"source.tables=заказы,public.товары,public."v1.Visits""#]);
    await_record(node, "names.public.v1.Visits", "%k\n", r#"{"id":1}"#);
    database.sql("INSERT INTO товары VALUES (4); INSERT INTO заказы VALUES (3)");
    eventually("each table has its own topic", || {
        let topics = keld(node, &["topic", "list"], "")?;
        let topics = topics.split_whitespace().filter(|it| it.starts_with("names.public.______"));
        let keys = topics.map(|topic| Ok(try_read(node, topic, "%k\n")?.concat()));
        let mut keys = keys.collect::<Result<Vec<_>, String>>()?;
        keys.sort();
        let expected = [r#"{"id":1}{"id":3}"#, r#"{"id":2}{"id":4}"#];
        (keys == expected).then_some(()).ok_or(format!("{keys:?}"))
    });

    // The target column has another precision than the source, which decides the unit in the topic.
    let sink = database.sink_settings("postgres");
    let more = ["from=names.public.v1.Visits", "sink.table=visits"];
    create(node, "visits", &[&sink.each_ref().map(String::as_str)[..], &more].concat());
    eventually("the time is copied", || {
        let rows = database.ask("TABLE visits")?;
        (rows == "1|2026-12-24 12:00:00.5\n").then_some(()).ok_or(rows)
    });
}

fn bad_records_do_not_stop_the_sink(node: &TestNode, database: &Database) {
    database
        .sql("CREATE TABLE mixed (id int PRIMARY KEY, words tsvector, body jsonb, tag varchar(2))");
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    let records = [
        json!({ "id": "one" }),
        json!({ "id": 2, "words": "'unclosed" }),
        json!({ "id": 3, "body": deep }),
        json!({ "id": 4, "tag": "too long" }),
        json!({ "id": 5, "tag": "\0" }),
        json!({ "tag": "no" }),
        json!({ "id": 7 }),
    ];
    let records = records.map(|record| format!("{record}\n")).concat();
    keld(node, &["produce", "mixed"], &records).expect("produced");
    let sink = database.sink_settings("postgres");
    create(node, "mixed", &[&sink.each_ref().map(String::as_str)[..], &["from=mixed"]].concat());
    eventually("the bad records are rejected", || {
        let rejected = try_read(node, "mixed-errors", "%h\n")?;
        (rejected.len() == 6).then_some(()).ok_or(format!("{rejected:?}"))
    });
    assert_eq!(database.sql("SELECT id FROM mixed"), "7\n");
}

/// Keeps a server process of the test's database stopped until it is dropped.
struct Frozen(Pid);

impl Drop for Frozen {
    fn drop(&mut self) {
        kill_process(self.0, Signal::CONT).ok();
    }
}

#[test]
fn a_frozen_database_shows_in_the_status() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let node = node(root.path());
    database.sql("CREATE TABLE notes (id int PRIMARY KEY)");
    database.follow(&node, "db", &[]);
    eventually("the pipe streams", || {
        let states = database.sql("SELECT state FROM pg_stat_replication");
        (states == "streaming\n").then_some(()).ok_or(states)
    });
    let pids = database.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'keld'");
    let freeze = |pid: &str| {
        let pid = Pid::from_raw(pid.parse().expect("a number")).expect("a process");
        // The backend of a connection that has just closed may be gone.
        kill_process(pid, Signal::STOP).ok().map(|()| Frozen(pid))
    };
    let frozen: Vec<Frozen> = pids.lines().filter_map(freeze).collect();
    let await_state = |state: &str, reason: &str| {
        eventually(&format!("the pipe is {state}"), || {
            let list = keld(&node, &["pipe", "list", "-o", "json"], "")?;
            let rows: Value = serde_json::from_str(&list).expect("JSON");
            (rows[0]["state"] == state && list.contains(reason)).then_some(()).ok_or(list)
        });
    };
    await_state("failed", "waiting for PostgreSQL to respond");
    drop(frozen);
    database.sql("INSERT INTO notes VALUES (1)");
    await_record(&node, "db.public.notes", "%s\n", r#""op":"c""#);
    await_state("running", "");
}

fn a_missing_table_is_created(node: &TestNode, database: &Database) {
    let fields = json!([
        { "field": "id", "type": "int32" },
        { "field": "day", "type": "int32", "name": "io.debezium.time.Date" },
        { "field": "at", "type": "int64", "name": "io.debezium.time.Timestamp" },
        { "field": "total", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" } },
    ]);
    let event = json!({
        "schema": { "type": "struct", "fields": [{ "field": "after", "fields": fields }, { "field": "op" }] },
        "payload": { "op": "c", "after": { "id": 1, "day": 1, "at": 1500, "total": "B88=" } },
    });
    keld(node, &["topic", "create", "sales", "--partitions", "1"], "").expect("created");
    let record = format!("{{\"id\":1}}\t{event}\n");
    keld(node, &["produce", "sales", "--key-delimiter", "\t"], &record).expect("produced");
    let sink = database.sink_settings("postgres");
    let sink =
        [&sink.each_ref().map(String::as_str)[..], &["from=sales", "sink.auto.create=false"]]
            .concat();
    let settings = sink.iter().flat_map(|setting| ["-c", *setting]);
    // The command fails if it already sees the error.
    keld(node, &["pipe", "create", "manual"].into_iter().chain(settings).collect::<Vec<_>>(), "")
        .ok();
    eventually("the error has the statement", || {
        let status = keld(node, &["pipe", "explain", "manual"], "")?;
        let create = r#"CREATE TABLE IF NOT EXISTS "sales" ("id" integer, "day" date, "at" timestamp(3) without time zone, "total" numeric, PRIMARY KEY ("id"));"#;
        let is_complete = status.contains(create) && status.contains("sink.auto.create=true");
        is_complete.then_some(()).ok_or(status)
    });
    create(node, "automatic", &[&sink[..], &["sink.auto.create=true"]].concat());
    eventually("the table is created", || {
        let rows = database.ask("TABLE sales")?;
        (rows == "1|1970-01-02|1970-01-01 00:00:01.5|19.99\n").then_some(()).ok_or(rows)
    });
}

fn an_interrupted_snapshot_misses_no_delete(node: &TestNode, database: &Database) {
    database.sql(
        "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); \
         INSERT INTO a VALUES (1); INSERT INTO b VALUES (1); GRANT SELECT ON a TO reader; \
         CREATE PUBLICATION keld_half FOR TABLE a, b",
    );
    // The snapshot fails after the first table.
    database.try_follow(node, "half", &["source.user=reader", "--no-check"]).ok();
    await_record(node, "half.public.a", "%s\n", r#""op":"r""#);
    database.sql("DELETE FROM a; GRANT SELECT ON b TO reader");
    await_record(node, "half.public.a", "%s\n", r#""op":"d""#);
    await_record(node, "half.public.b", "%s\n", r#""op":"r""#);
}

#[test]
fn neither_a_huge_row_nor_a_restored_database_loses_a_change() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut database = Database::start(data.path());
    let node = node(root.path());
    let huge = "repeat('0123456789', 7000000)";
    database.sql(&format!(
        "CREATE TABLE notes (id int PRIMARY KEY, body text); CREATE TABLE ballast (n int); \
         INSERT INTO notes VALUES (1, {huge}), (2, 'existing')"
    ));
    database.follow(&node, "db", &["source.tables=notes"]);
    let await_note = |body: &str| await_record(&node, "db.public.notes", "%s\n", body);
    await_note("existing");
    database
        .sql(&format!("INSERT INTO notes VALUES (3, {huge}), (4, 'streamed'); DELETE FROM notes"));
    await_record(&node, "db-errors", "%s\n", "streamed");
    for id in [1, 3] {
        await_record(
            &node,
            "db-errors",
            "%k %h\n",
            &format!("{{\"id\":{id}}} __keld.oversized=7000"),
        );
    }

    await_table(&node, ("db", "public.notes"), "failed", "too large");
    keld(&node, &["pipe", "resync", "notes"], "").expect("read again");

    let await_warning = |text: &str| {
        eventually(&format!("the status has {text}"), || {
            let status = keld(&node, &["pipe", "list", "-o", "json"], "")?;
            status.contains(text).then_some(()).ok_or(status)
        });
    };
    let pause = |database: &mut Database| {
        keld(&node, &["pipe", "pause", "db"], "").expect("paused");
        eventually("the pipe has stopped", || {
            let active = database.sql("SELECT active FROM pg_replication_slots");
            (active == "f\n").then_some(()).ok_or(active)
        });
        database.stop();
    };
    let resume = || keld(&node, &["pipe", "resume", "db"], "").expect("resumed");
    let [live, backup] = ["data", "backup"].map(|name| data.path().join(name));
    pause(&mut database);
    assert!(
        Command::new("cp").arg("-a").args([&live, &backup]).status().expect("cp runs").success()
    );
    database.run();
    resume();
    database.sql("INSERT INTO ballast SELECT generate_series(1, 1000); INSERT INTO notes VALUES (5, 'undone')");
    await_note("undone");
    assert!(!node.output().contains("restored"), "a restart is not a restore");
    pause(&mut database);
    std::fs::remove_dir_all(&live).expect("removed");
    std::fs::rename(&backup, &live).expect("restored");
    database.run();
    // The WAL passes the pipe's position again, on the same timeline, before the pipe reconnects.
    database.sql("INSERT INTO notes VALUES (6, 'after the restore')");
    database.sql("INSERT INTO ballast SELECT generate_series(1, 20000)");
    resume();
    await_note("after the restore");
    await_warning("the database was restored to an earlier state");
    assert!(node.output().contains("the database was restored to an earlier state"));
}
