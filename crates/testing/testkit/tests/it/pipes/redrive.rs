//! `keld topic redrive` has a pipe process its dead letters again: once, alone, and in order.

use std::fs;

use keld_testkit::{TestNode, eventually};
use serde_json::{Value, json};

use super::hidden_fields::await_records;
use super::iceberg_sink::Reader;
use super::postgres_fixture::Database;
use super::{await_status, create, node, read};
use crate::registry::call;
use crate::transactions::commands::keld;

const CARD: &str = "4111222233334444";

#[track_caller]
fn run(node: &TestNode, words: &str, input: &str) -> String {
    keld(node, &words.split(' ').collect::<Vec<_>>(), input).expect(words)
}

#[track_caller]
fn replace(node: &TestNode, pipe: &str, settings: &[&str]) {
    let settings = settings.iter().flat_map(|setting| ["-c", setting]);
    let words = ["pipe", "create", pipe, "--replace", "--no-strict"].into_iter().chain(settings);
    keld(node, &words.collect::<Vec<_>>(), "").expect(pipe);
}

fn redrive(node: &TestNode, pipe: &str, more: &[&str]) -> Result<String, String> {
    keld(node, &[&["topic", "redrive", &format!("{pipe}-errors"), "--execute"], more].concat(), "")
}

#[test]
fn each_destination_gets_its_rejected_records_once_and_keeps_newer_values() {
    let [folder, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let database = Database::start(data.path());
    let mut reader = Reader::start();
    let node = node(folder.path());
    let root = folder.path().display();
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int, card text, share numeric)");
    run(&node, "topic create t -p 1", "");

    let postgres = database.sink_settings("postgres").to_vec();
    let lake = |sink: &str, name: &str, more: &str| {
        fs::create_dir(folder.path().join(name)).expect("created");
        let location = format!("sink.location={root}/{name}");
        vec![format!("sink={sink}"), location, "sink.interval.ms=100".into(), more.into()]
    };
    let pipes = [
        ("topic", vec!["to=out".to_owned()]),
        ("postgres", postgres.clone()),
        ("upsert", lake("table", "upsert", "sink.mode=upsert")),
        ("append", lake("table", "append", "sink.mode=append")),
        ("objects", lake("objects", "objects", "sink.format=jsonl")),
        ("file", vec!["sink=file".to_owned(), format!("sink.folder={root}")]),
    ];
    let declare = |own: &[String], pipe: &str, share: &str| {
        let own = own.iter().map(String::as_str);
        let settings: Vec<_> = own.chain(["from=t", share, "step.2=mask .card keep 4"]).collect();
        replace(&node, pipe, &settings);
    };
    let each = |work: &(dyn Fn(&str, &[String]) + Sync)| {
        std::thread::scope(|scope| {
            for (pipe, own) in &pipes {
                scope.spawn(move || work(pipe, own));
            }
        });
    };
    each(&|pipe, own| declare(own, pipe, "step.1=compute .share = 6 / .n"));

    // Rows 1 and 2 are rejected, and row 1 then gets a newer value.
    let row = |(id, n)| {
        format!("{}|{}\n", json!({ "id": id }), json!({ "id": id, "n": n, "card": CARD }))
    };
    run(&node, "produce t -K |", &[(1, 0), (2, 0), (1, 3)].map(row).concat());
    each(&|pipe, own| {
        assert!(!await_records(&node, &format!("{pipe}-errors"), 2).concat().contains(CARD));
        declare(own, pipe, "step.1=compute .share = 6");
        let expected = match pipe {
            "topic" | "postgres" | "upsert" => {
                "1 record, and left out 1 whose key has a newer record"
            }
            _ => "2 records",
        };
        assert_eq!(redrive(&node, pipe, &[]), Ok(format!("pipe {pipe} processed {expected}\n")));
        assert!(redrive(&node, pipe, &[]).is_ok_and(|it| it.starts_with("no new dead-letter")));
    });

    // The pipes continue where they were.
    run(&node, "produce t -K |", &row((3, 1)));
    assert_eq!(read(&node, "t", "%o\n").len(), 4);
    assert!(!await_records(&node, "out", 3).concat().contains(CARD));
    let await_rows = |expected: &str| {
        eventually("PostgreSQL has the rows", || {
            let rows = database.ask("SELECT string_agg(id || ':' || n, ' ' ORDER BY id) FROM t")?;
            (rows.trim() == expected).then_some(()).ok_or(rows)
        });
    };
    await_rows("1:3 2:0 3:1");
    let all = json!([[1, 0], [1, 3], [2, 0], [3, 1]]);
    for (table, expected) in [("upsert", json!([[1, 3], [2, 0], [3, 1]])), ("append", all.clone())]
    {
        eventually(&format!("the {table} table has the rows"), || {
            let sql = "select id, n from events order by id, n";
            let rows = reader.ask(&format!("{root}/{table}/t"), sql)?["rows"].take();
            (rows == expected).then_some(()).ok_or(rows.to_string())
        });
    }
    for files in [format!("{root}/objects/t/date=*/*.jsonl"), format!("{root}/t-0.jsonl")] {
        let sql = format!("select id, n from read_json('{files}') order by id, n");
        let request = json!({ "download": "none/", "folder": root.to_string(), "sql": sql });
        eventually(&format!("{files} has the rows"), || {
            let rows = reader.request(&request)?["rows"].take();
            (rows == all).then_some(()).ok_or(rows.to_string())
        });
    }

    // The table's own key counts for records without one. Row 5 may have had an update that expired.
    for (pipe, _) in &pipes[2..] {
        run(&node, &format!("pipe delete {pipe}"), "");
    }
    let constrain = || database.sql("ALTER TABLE t ADD CONSTRAINT small CHECK (n < 9)");
    let allow = || database.sql("ALTER TABLE t DROP CONSTRAINT small");
    constrain();
    run(&node, "produce t", "{\"id\":4,\"n\":9}\n");
    await_records(&node, "postgres-errors", 3);
    // In one batch, the sink would write only the later value.
    run(&node, "produce t", "{\"id\":4,\"n\":1}\n");
    allow();
    assert!(
        redrive(&node, "postgres", &[]).is_ok_and(|it| it.contains("0 records, and left out 1"))
    );

    constrain();
    run(&node, "produce t", "{\"id\":5,\"n\":9}\n{\"id\":6,\"n\":1}\n{\"id\":7,\"n\":9}\n");
    await_records(&node, "postgres-errors", 5);
    await_records(&node, "out", 8);
    eventually("the sink has committed its offset", || {
        let lag = keld(&node, &["group", "lag", "keld-pipe-postgres", "-o", "json"], "")?;
        let rows: Value = serde_json::from_str(&lag).expect("JSON");
        (rows[0]["lag"] == 0).then_some(()).ok_or(lag)
    });
    run(&node, "topic trim t --to latest --execute", "");
    allow();
    assert!(redrive(&node, "postgres", &[]).is_err_and(|it| it.contains("kept back 1 record")));
    await_rows("1:3 2:0 3:1 4:1 6:1 7:9");
    assert_eq!(
        redrive(&node, "postgres", &["--force"]),
        Ok("pipe postgres processed 1 record\n".into())
    );
    await_rows("1:3 2:0 3:1 4:1 5:9 6:1 7:9");

    // A mask of that key would merge the rows.
    let masked = postgres.iter().map(String::as_str).chain(["from=t", "step.1=mask .id"]);
    replace(&node, "postgres", &masked.collect::<Vec<_>>());
    run(&node, "produce t", "{\"id\":8}\n");
    await_status(&node, "postgres", "failed", "masks a column of the table's primary key");
}

#[test]
fn a_source_and_a_trimmed_input_are_redriven_from_the_dead_letters_alone() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());

    // The dead letter shows nothing of the line, but has it.
    let web = ["source=http", "source.listen=127.0.0.1:0", "to=web", "step.2=mask .card keep 4"];
    let parse = |word: &str| format!("step.1=parse regex '{word} (?<card>[0-9]+)'");
    let at = create(&node, "web", &[&web[..], &[&parse("card")]].concat());
    let response = call(&at[0], "POST", "/", &json!({ "msg": format!("CARD {CARD}") }));
    assert_eq!(response.expect("a response").0, 422);
    assert!(redrive(&node, "web", &[]).is_err_and(|it| it.contains("rejected 1 record again")));
    assert!(!await_records(&node, "web-errors", 2).concat().contains(CARD));
    replace(&node, "web", &[&web[..], &[&parse("CARD")]].concat());
    assert_eq!(redrive(&node, "web", &[]), Ok("pipe web processed 1 record\n".into()));
    assert!(await_records(&node, "web", 1)[0].contains("CARD ************4444"));

    // A line in another encoding is read again.
    let log = folder.path().join("app.log");
    fs::write(&log, b"Jos\xe9\n").expect("written");
    let paths = format!("source.paths={}", log.display());
    create(&node, "log", &["source=file", "to=log", &paths]);
    await_records(&node, "log-errors", 1);
    replace(&node, "log", &["source=file", "to=log", &paths, "source.encoding=windows-1252"]);
    assert_eq!(redrive(&node, "log", &[]), Ok("pipe log processed 1 record\n".into()));
    assert!(await_records(&node, "log", 1)[0].contains("José"));

    // The target shows that only the first key has had a newer value.
    run(&node, "topic create in -p 1", "");
    create(&node, "copy", &["from=in", "to=out", "step.1=compute .n = 1 / .n"]);
    let now = keld_testkit::now_ms();
    let record = |(key, n, age_ms): (&str, i64, i64)| {
        let value = json!({ "n": n }).to_string();
        format!("{}\n", json!({ "key": key, "value": value, "timestamp": now - age_ms }))
    };
    run(&node, "produce in -J", &[("a", 0, 9), ("b", 0, 8), ("a", 1, 7)].map(record).concat());
    await_records(&node, "copy-errors", 2);
    run(&node, "topic trim in --to latest --execute", "");
    replace(&node, "copy", &["from=in", "to=out"]);
    assert!(redrive(&node, "copy", &[]).is_ok_and(|it| it.contains("1 record, and left out 1")));
    assert_eq!(read(&node, "out", "%k=%s\n"), [r#"a={"n":1}"#, r#"b={"n":0}"#]);

    // A record that its dead letter cannot hold stops the pipe.
    run(&node, "topic create small small-errors -p 1 -c max.message.bytes=2000", "");
    run(&node, "topic create large -p 1", "");
    create(&node, "small", &["from=large", "to=small"]);
    let large = "x".repeat(3000);
    run(&node, "produce large", &large);
    await_status(&node, "small", "failed", "more than the 2000 of topic small-errors");
    run(&node, "config set topic:small-errors max.message.bytes=9000", "");
    assert!(await_records(&node, "small-errors", 1)[0].contains(&large));
}

#[test]
fn a_redrive_keeps_the_newer_value_of_another_input() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    run(&node, "topic create a b", "");
    run(&node, "topic create o -c cleanup.policy=compact", "");
    let record = |n: &str, timestamp: u64| serde_json::json!({ "key": "z", "value": format!(r#"{{"n":{n}}}"#), "timestamp": timestamp });
    run(&node, "produce a -J", &record(r#""x""#, 1_700_000_000_000).to_string());
    run(&node, "produce b -J", &record("7", 1_700_000_000_001).to_string());
    create(&node, "p", &["from=a,b", "to=o", "step.1=compute .m = .n * 2"]);
    await_records(&node, "p-errors", 1);
    await_records(&node, "o", 1);

    replace(&node, "p", &["from=a,b", "to=o"]);
    redrive(&node, "p", &[]).expect("it ends");
    assert!(await_records(&node, "o", 1)[0].contains(r#""m":14"#));
}

#[test]
fn a_table_is_failed_while_one_of_its_changes_is_a_dead_letter() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let insert = |id: u32, count: Value| {
        let event = json!({ "op": "c", "after": { "id": id, "count": count } });
        run(&node, &format!("produce rows -k {id}"), &format!("{event}\n"));
    };
    insert(1, json!("many"));
    insert(2, json!(2));
    let settings = ["from=rows", "to=doubled", "step.1=compute .after.count = .after.count * 2"];
    create(&node, "doubled", &settings);
    let await_failed = |is_failed: bool| {
        eventually("the table has its state", || {
            let report = run(&node, "pipe explain doubled -o json", "");
            let has = |text| report.contains(text) == is_failed;
            let is_met = has(r#""state": "failed""#) && has("redrive doubled-errors --execute");
            is_met.then_some(()).ok_or(report)
        });
    };
    await_failed(true);
    assert_eq!(read(&node, "doubled", "%k\n"), ["2"]);

    replace(&node, "doubled", &settings[..2]);
    await_failed(true);
    redrive(&node, "doubled", &[]).expect("redriven");
    await_failed(false);
    assert_eq!(read(&node, "doubled", "%k\n"), ["2", "1"]);
}
