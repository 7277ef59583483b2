//! A copy in PostgreSQL or Iceberg with `sink.transactions=true` shows only states that its source
//! has had.
//!
//! With `KELD_TEST_TRANSACTION_ROWS`, the test instead measures the memory for such a transaction.

use super::postgres_copy_fixture::Fixture;
use super::postgres_fixture::PASSWORD;
use super::postgres_to_iceberg::ask_reader;
use super::{Killed, try_read};
use keld_testkit::{eventually, setup};
use serde_json::{Value, json};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The limit for the peak memory of one pipe's process, whatever the size of a transaction.
const PEAK_MIB_MAX: u64 = 1024;

const SCHEMA: &str = "
    CREATE TABLE owners (id int PRIMARY KEY, code int UNIQUE, boss int REFERENCES owners, body text);
    ALTER TABLE owners ALTER body SET STORAGE EXTERNAL;
    CREATE TABLE accounts (id int PRIMARY KEY, balance int,
        of_owner int REFERENCES owners ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE fees (amount int); ALTER TABLE fees REPLICA IDENTITY FULL;
    CREATE TABLE bulk (id int PRIMARY KEY, body text)";

/// Notes the state of the copy at each commit of the sink.
const WATCH: &str = "
    CREATE TABLE seen (total bigint, orphans bigint, bulk_rows bigint);
    CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO seen SELECT
        (SELECT sum(balance) FROM accounts) + (SELECT coalesce(sum(amount), 0) FROM fees),
        (SELECT count(*) FROM accounts WHERE of_owner NOT IN (SELECT id FROM owners)),
        (SELECT count(*) FROM bulk);
      RETURN NULL; END $$;
    CREATE CONSTRAINT TRIGGER watch AFTER INSERT OR UPDATE ON keld_offsets INITIALLY DEFERRED
      FOR EACH ROW WHEN (new.part >= 0) EXECUTE FUNCTION watch();
    ALTER TABLE keld_offsets ENABLE ALWAYS TRIGGER watch";

#[test]
fn transactions_are_applied_whole_and_in_commit_order() {
    if let Ok(rows) = std::env::var("KELD_TEST_TRANSACTION_ROWS") {
        return measure_memory(rows.parse().expect("a number"));
    }
    let tables = ["accounts", "bulk", "fees", "owners"];
    let mut test = Fixture::start(
        SCHEMA,
        "INSERT INTO owners SELECT n, n, 9, repeat(md5(n::text), 70) FROM generate_series(1, 9) n;
         INSERT INTO accounts SELECT n, 100, n FROM generate_series(1, 9) n; INSERT INTO fees VALUES (0)",
        &tables,
    );
    let await_records = |table: &str, count: usize| {
        eventually(&format!("{table} is in its topic"), || {
            let keys = try_read(&test.node, &format!("db.public.{table}"), "%k\n")?;
            (keys.len() == count).then_some(()).ok_or(format!("{keys:?}"))
        });
    };
    await_records("owners", 9);
    // These records have no order header, like those of earlier releases.
    test.database.sql("UPDATE owners SET id = id + 10 WHERE id < 9; INSERT INTO bulk VALUES (0)");
    await_records("bulk", 1);
    let settings = ["sink.transactions=true", "sink.truncate=true", "sink.snapshot.delete=true"];
    test.try_copy("copy", &tables, &settings).ok();
    test.await_status("copy", "failed", "needs source.transactions=true in pipe db");
    test.database.follow(&test.node, "db", &["source.transactions=true", "--replace"]);
    test.await_copies(&tables);
    let in_lake = ["accounts", "bulk", "owners"];
    test.lake_with(&in_lake, &["sink.transactions=true", "sink.transaction.bytes=1048576"]);

    test.database.script("copy", WATCH);
    let transfer = |n: i32| {
        format!(
            "BEGIN; UPDATE accounts SET balance = balance - 3 WHERE id = {} % 9 + 1;
             INSERT INTO fees VALUES (1); UPDATE accounts SET balance = balance + 2 WHERE id = 5; COMMIT;",
            n * 7
        )
    };
    test.database.script("postgres", &(0..40).map(transfer).collect::<String>());
    // The 5 MB of `bulk` exceed both a Kafka transaction of the source and the buffers of the sinks.
    test.database.script(
        "postgres",
        "BEGIN; UPDATE accounts SET balance = balance - 1 WHERE id = 1;
         INSERT INTO bulk SELECT generate_series(1, 50), repeat('x', 100000);
         INSERT INTO fees VALUES (1); COMMIT;
         UPDATE owners SET id = id + 100 WHERE id <> 9;
         BEGIN; UPDATE owners SET code = 0 WHERE code = 1; UPDATE owners SET code = 1 WHERE code = 2;
         UPDATE owners SET code = 2 WHERE code = 0; COMMIT;
         BEGIN; INSERT INTO fees SELECT balance FROM accounts WHERE id = 3;
         DELETE FROM owners WHERE code = 3; DELETE FROM fees WHERE amount = 0; COMMIT",
    );
    test.node.kill();
    test.node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
    test.await_copies(&tables);

    // A rejected row holds back its whole transaction.
    test.database.script("copy", "ALTER TABLE fees ADD CONSTRAINT small CHECK (amount < 500)");
    test.database.sql(
        "TRUNCATE bulk; INSERT INTO bulk VALUES (1);
         UPDATE accounts SET balance = balance - 500 WHERE id = 1; INSERT INTO fees VALUES (500)",
    );
    test.await_status("copy", "failed", "so its transaction is not applied");
    assert_eq!(test.database.ask_in("copy", "SELECT count(*) FROM bulk"), Ok("51\n".to_owned()));
    test.database.script("copy", "ALTER TABLE fees DROP CONSTRAINT small");
    test.restart("copy");
    test.await_copies(&tables);

    let seen = test.database.ask_in("copy", "SELECT DISTINCT * FROM seen ORDER BY 3");
    assert_eq!(seen, Ok("900|0|1\n900|0|51\n".to_owned()));
    test.assert_no_dead_letters();

    // Each transaction above keeps `bulk` at 1 or 51 rows, and `owners` loses one row in all.
    test.await_lake(&in_lake);
    let counts = |table: &str| {
        let sql = "select count(*) from events";
        json!({ "table": test.directory(table), "history": true, "sql": sql })
    };
    let responses = ask_reader(&[counts("bulk"), counts("owners")]);
    for (response, allowed) in responses.iter().zip([[1, 51], [8, 9]]) {
        let parsed: Value = serde_json::from_str(response).expect("JSON");
        let snapshots = parsed["rows"].as_array().filter(|rows| !rows.is_empty());
        let is_allowed = |row: &Value| allowed.iter().any(|count| row[0] == *count);
        assert!(snapshots.is_some_and(|rows| rows.iter().all(is_allowed)), "{response}");
    }

    // A resync repairs a copy that a change does not fit, however far behind it the snapshot is.
    test.keld(&["pipe", "pause", "lake"]);
    test.database.script("copy", "UPDATE owners SET code = 77 WHERE id = 9");
    test.database.script(
        "postgres",
        "INSERT INTO owners VALUES (77, 77);
         INSERT INTO bulk SELECT generate_series(2, 45), repeat('x', 100000);
         UPDATE owners SET code = 78 WHERE id = 77",
    );
    test.await_status("copy", "failed", "so its transaction is not applied");
    test.keld(&["pipe", "resync", "owners"]);
    test.restart("copy");
    test.await_copies(&tables);
}

#[test]
fn a_batch_that_was_read_during_a_failed_write_is_read_again() {
    let schema = "CREATE TABLE bulk (id int PRIMARY KEY)";
    let test = Fixture::without_source(schema, "INSERT INTO bulk VALUES (0)", &[]);
    test.database.follow(&test.node, "db", &["source.transactions=true"]);
    test.database.script("copy", "ALTER TABLE bulk ADD CONSTRAINT gap CHECK (id <> 7)");
    test.copy("copy", &["bulk"], &["sink.transactions=true"]);
    test.await_copies(&["bulk"]);

    // A batch has 5,000 records.
    test.database.sql("INSERT INTO bulk SELECT generate_series(1, 5010)");
    test.await_status("copy", "failed", "so its transaction is not applied");
    assert_eq!(test.database.ask_in("copy", "SELECT count(*) FROM bulk"), Ok("1\n".to_owned()));

    test.database.script("copy", "ALTER TABLE bulk DROP CONSTRAINT gap");
    test.restart("copy");
    test.await_copies(&["bulk"]);
}

/// Copies one transaction of `rows` rows, with each pipe in its own process.
fn measure_memory(rows: u64) {
    let schema = "CREATE TABLE bulk (id int PRIMARY KEY, n int)";
    let test = Fixture::without_source(schema, "INSERT INTO bulk VALUES (0)", &["bulk"]);
    let run = |name: &'static str, settings: String| {
        let file = test.root.path().join(format!("{name}.properties"));
        std::fs::write(&file, settings.replace(' ', "\n")).expect("written");
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.args(["pipe", "run", "-b", &test.node.bootstrap()]).arg(file);
        (name, Killed(command.stdout(Stdio::null()).spawn().expect("keld runs")))
    };
    let source = format!(
        "source=postgres source.database=postgres source.user=keld source.port={} \
         source.password={PASSWORD} source.transactions=true",
        test.database.port
    );
    let input = "from=db.public.bulk sink.transactions=true";
    let copy = test.database.sink_settings("copy").join(" ");
    let lake = "sink=table sink.mode=upsert sink.interval.ms=200";
    let pipes = [
        run("db", source),
        run("copy", format!("{input} {copy}")),
        run("lake", format!("{input} {lake} sink.location={}", test.root.path().display())),
    ];
    test.await_copies(&["bulk"]);
    test.await_lake(&["bulk"]);

    test.database.sql(&format!("INSERT INTO bulk SELECT n, n FROM generate_series(1, {rows}) n"));
    let latest = test.directory("bulk").join("metadata/latest.metadata.json");
    let timeout = Duration::from_secs(60 + rows / 1000);
    keld_testkit::eventually_within("Iceberg has the transaction", timeout, || {
        let text = std::fs::read_to_string(&latest).map_err(|error| error.to_string())?;
        let metadata: Value = serde_json::from_str(&text).expect("JSON");
        let snapshots = metadata["snapshots"].as_array().into_iter().flatten();
        let total = |it: &Value| it["summary"]["total-records"].as_str()?.parse::<u64>().ok();
        let totals: Vec<u64> = snapshots.filter_map(total).collect();
        assert!(totals.iter().all(|total| [1, rows + 1].contains(total)), "{totals:?}");
        totals.contains(&(rows + 1)).then_some(()).ok_or(format!("{totals:?}"))
    });
    let wait = "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM bulk WHERE id = 1) LOOP \
                PERFORM pg_sleep(0.1); END LOOP; END $$; SELECT count(*) FROM bulk";
    let query = format!("SET statement_timeout = {}; {wait}", timeout.as_millis());
    assert_eq!(test.database.ask_in("copy", &query), Ok(format!("{}\n", rows + 1)));

    for (name, pipe) in pipes {
        let status = std::fs::read_to_string(format!("/proc/{}/status", pipe.0.id()));
        let status = status.expect("the pipe runs");
        let peak = status.split("VmHWM:").nth(1).and_then(|it| it.split_whitespace().next());
        let peak_mib = peak.expect("a peak").parse::<u64>().expect("KiB") / 1024;
        println!("{rows} rows: pipe {name} used at most {peak_mib} MiB");
        assert!(peak_mib < PEAK_MIB_MAX);
    }
}
