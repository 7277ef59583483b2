//! Deletes, truncations and repeated snapshots pass the steps of a pipe, and reach its destination.

use super::iceberg_sink::Reader;
use super::postgres_copy_fixture::Fixture;
use super::sinks::serve;
use super::{await_status, create, node, try_read};
use crate::registry::call;
use crate::transactions::commands::keld;
use keld_testkit::{Program, TestNode, eventually, free_port};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::TcpListener;

const USERS: &str = "CREATE TABLE users (id int PRIMARY KEY, country text, email text)";
const ROWS: &str = "INSERT INTO users SELECT n, (ARRAY['PL', 'DE'])[n % 2 + 1], 'm' || n \
                    FROM generate_series(1, 8) n";

/// Each round ends with a row that every destination gets, so that none is equal by being late.
const ROUNDS: [&str; 2] = [
    "DELETE FROM users WHERE id IN (1, 2); UPDATE users SET country = 'DE' WHERE id = 4; \
     UPDATE users SET country = 'PL' WHERE id = 3; UPDATE users SET id = 16, country = 'DE' WHERE id = 6; \
     UPDATE users SET email = 'new' WHERE id = 8; INSERT INTO users VALUES (20, 'PL', 'm20')",
    "INSERT INTO users VALUES (21, 'PL', 'm21'), (22, 'DE', 'm22'); \
     TRUNCATE users; INSERT INTO users VALUES (30, 'PL', 'm30'), (31, 'DE', 'm31')",
];

#[track_caller]
fn run(node: &TestNode, line: &str, input: &str) {
    keld(node, &line.split(' ').collect::<Vec<_>>(), input).expect(line);
}

fn steps(steps: &[&str]) -> Vec<String> {
    (1..).zip(steps).map(|(number, step)| format!("step.{number}={step}")).collect()
}

#[track_caller]
pub(super) fn create_with(node: &TestNode, name: &str, settings: &[&str], transforms: &[&str]) {
    let steps = steps(transforms);
    let steps: Vec<&str> = steps.iter().map(String::as_str).collect();
    create(node, name, &[settings, &steps].concat());
}

/// The sorted `email` of the rows that a consumer of `topic` has after applying every record.
pub(super) fn emails(node: &TestNode, topic: &str) -> Result<Vec<String>, String> {
    let mut records = try_read(node, topic, "%T|%k|%s\n")?;
    records.sort_by_key(|record| record[..13].to_owned());

    let mut rows = BTreeMap::new();
    for record in &records {
        let (key, value) = record[14..].split_once('|').expect("three parts");
        let value: Value = value.parse().unwrap_or_default();
        let row = value.get("after").unwrap_or(&value);
        match row["email"].as_str() {
            _ if value["op"] == "t" => rows.clear(),
            Some(email) => drop(rows.insert(key, email.to_owned())),
            None if row.is_null() => drop(rows.remove(key)),
            None => panic!("{topic} has a row without its columns: {record}"),
        }
    }
    let mut emails: Vec<String> = rows.into_values().collect();
    emails.sort_unstable();
    Ok(emails)
}

#[track_caller]
pub(super) fn await_equal<T: PartialEq + std::fmt::Debug>(
    what: &str,
    expected: &T,
    mut found: impl FnMut() -> Result<T, String>,
) {
    eventually(&format!("{what} has {expected:?}"), || {
        let found = found()?;
        (found == *expected).then_some(()).ok_or(format!("{found:?}"))
    });
}

#[test]
fn each_destination_has_the_rows_that_the_steps_select_from_a_table() {
    let test = Fixture::without_source(USERS, ROWS, &["users"]);
    let node = &test.node;
    test.database.script("copy", "DROP TABLE users");
    test.database.follow(node, "db", &[]);
    test.database.follow(node, "few", &["step.1=filter key.id < 31 and .after.country = PL"]);

    let polish = "filter .after.country = PL";
    let flatten = ["rename .after.email .email", "project .email"];
    let copier = |to: &str, steps: &[&str]| {
        create_with(node, to, &["from=db.public.users", &format!("to={to}")], steps);
    };
    copier("polish", &[polish]);
    copier("others", &[&["route flat if .after.country = PL"][..], &flatten].concat());
    copier("by-email", &["key .after.email"]);
    copier("inserts", &["filter .op = c"]);
    test.copy("copy", &["users"], &[&format!("step.1={polish}")]);
    run(node, "topic create orders", "");
    create_with(
        node,
        "joined",
        &["from=orders", "to=joined"],
        &["enrich db.public.users by .u as .u"],
    );

    let compare = || {
        let select = |condition: &str| {
            let query =
                format!("SELECT email FROM users WHERE {condition} ORDER BY email COLLATE \"C\"");
            test.database.sql(&query).lines().map(str::to_owned).collect::<Vec<_>>()
        };
        for (topic, condition) in [
            ("polish", "country = 'PL'"),
            ("flat", "country = 'PL'"),
            ("few.public.users", "country = 'PL'"),
            ("others", "country <> 'PL'"),
            ("by-email", "true"),
        ] {
            await_equal(topic, &select(condition), || emails(node, topic));
        }
        await_equal("the copy", &select("country = 'PL'"), || {
            let rows = test
                .database
                .ask_in("copy", "SELECT email FROM users ORDER BY email COLLATE \"C\"")?;
            Ok(rows.lines().map(str::to_owned).collect())
        });
    };
    compare();
    // `key` finds the keys of the earlier rows in its input.
    test.restart("by-email");
    for round in ROUNDS {
        test.database.sql(round);
        compare();
    }

    await_equal("inserts", &6, || Ok(try_read(node, "inserts", "%S\n")?.len()));
    await_equal("the lookup table", &json!([7, 30]), || {
        run(node, "produce orders", "{\"u\":7}\n{\"u\":30}\n");
        let joined = try_read(node, "joined", "%s\n")?;
        let [.., truncated, new] = &joined[..] else { return Err("no output".to_owned()) };
        let [truncated, new] = [truncated, new].map(|it| it.parse::<Value>().expect("JSON"));
        Ok(json!([truncated["u"], new["u"]["id"]]))
    });

    // The filter drops the snapshot's last row by its key.
    test.keld(&["pipe", "resync", "public.users", "--pipe", "few"]);
    eventually("the end of the snapshot is marked", || {
        let headers = try_read(node, "few.public.users", "%h\n")?;
        let is_end = |it: &String| it.contains("__keld.snapshot=") && !it.contains("continues");
        headers.iter().any(is_end).then_some(()).ok_or(format!("{headers:?}"))
    });
    test.assert_no_dead_letters();
}

/// The setting of an `http` sink, and its receiver, which answers only when it is polled.
fn receiver() -> (String, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("listens");
    listener.set_nonblocking(true).expect("set");
    (format!("sink.url=http://{}", listener.local_addr().expect("an address")), listener)
}

/// Accepts requests until they have had `count` values.
fn receive(listener: &TcpListener, count: usize) -> Vec<Value> {
    let mut received = Vec::new();
    await_equal("the receiver", &count, || {
        let (stream, _) = listener.accept().map_err(|error| error.to_string())?;
        let request = serve(stream, |_| "204 Taken".to_owned());
        received.extend(request.into_iter().flat_map(|(_, values)| values));
        Ok(received.len())
    });
    received
}

#[test]
fn sinks_name_the_keys_that_a_compacted_topic_or_a_filter_deletes() {
    let folder = tempfile::tempdir().expect("a directory");
    let root = folder.path().display().to_string();
    let mut reader = Reader::start();
    let node = node(folder.path());
    let record = |(key, n): (&str, Option<i64>)| {
        format!("{}\n", json!({ "key": key, "value": n.map(|n| json!({ "n": n }).to_string()) }))
    };
    let records =
        [("a", Some(1)), ("b", Some(2)), ("a", None), ("b", Some(9))].map(record).concat();
    run(&node, "topic create t -c cleanup.policy=compact", "");
    run(&node, "produce t -J", &records);
    run(&node, "produce events -J", &records);

    let sink = |name: &str, settings: &[&str]| {
        create_with(&node, name, &[&["from=t"], settings].concat(), &["filter .n < 5"]);
    };
    sink("file", &["sink=file", &format!("sink.folder={root}")]);
    let [(plain, values), (cloud, events)] = [(); 2].map(|()| receiver());
    sink("http", &["sink=http", &plain]);
    sink("cloud", &["sink=http", &cloud, "sink.format=cloudevents"]);
    let location = format!("sink.location={root}");
    let objects = ["sink=objects", "sink.interval.ms=100", "sink.partition=none", &location];
    sink("jsonl", &objects);
    sink("csv", &[&objects[..], &["sink.format=csv", "sink.fields=n"]].concat());
    sink("parquet", &[&objects[..], &["sink.format=parquet"]].concat());
    create_with(&node, "events", &["from=events", "to=few"], &["filter .n < 5"]);
    create_with(&node, "rekeyed", &["from=t", "to=rekeyed"], &["key .n"]);

    let deleted = |key: &str| json!({ "__deleted": true, "__key": key });
    let expected = vec![json!({ "n": 1 }), json!({ "n": 2 }), deleted("a"), deleted("b")];
    await_equal("the file", &expected, || {
        let text = std::fs::read_to_string(folder.path().join("t-0.jsonl"));
        Ok(text.map_err(|it| it.to_string())?.lines().filter_map(|it| it.parse().ok()).collect())
    });
    assert_eq!(receive(&values, 4), expected);
    let last = receive(&events, 4).remove(3);
    assert_eq!([&last["deleted"], &last["partitionkey"]], [&json!(true), &json!("b")]);

    for sql in [
        format!("select __key from read_json('{root}/t/*.jsonl')"),
        format!("select __key from read_csv('{root}/t/*.csv', header=true, union_by_name=true)"),
        format!("select _key::text from read_parquet('{root}/t/*.parquet', union_by_name=true)"),
    ] {
        let request = json!({ "download": "none/", "folder": root, "sql": format!("{sql} where __deleted order by 1") });
        await_equal(&sql, &json!([["a"], ["b"]]), || Ok(reader.request(&request)?["rows"].take()));
    }

    let await_records = |topic: &str, expected: &str| {
        await_equal(topic, &expected.to_owned(), || {
            Ok(try_read(&node, topic, "%k=%S\n")?.join(" "))
        });
    };
    await_records("few", "a=7 b=7 a=-1");
    await_records("rekeyed", "1=7 2=7 1=-1 2=-1 9=7");

    // The topic no longer shows which key the row had.
    run(&node, "topic trim events --to 2 --execute --yes events", "");
    let words = "pipe create lost -c from=events -c to=lost -c".split(' ');
    keld(&node, &words.chain(["step.1=key .n"]).collect::<Vec<_>>(), "").ok();
    await_status(&node, "lost", "failed", "cannot find the key");
}

#[test]
fn enrich_gives_loaded_rows_the_defaults_of_a_new_schema() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let register = |more: &str| {
        let schema = format!(
            r#"{{"type":"record","name":"R","fields":[{{"name":"n","type":"int"}}{more}]}}"#
        );
        run(&node, "schema register rows-value - --format avro", &schema);
    };
    register("");
    run(&node, "produce rows -J", r#"{"key":"1","value_hex":"000000000102"}"#);
    run(&node, "topic create in", "");
    let steps = ["enrich rows by .k as .row", "compute .k = .row.tier"];
    create_with(&node, "joined", &["from=in", "to=out"], &steps);

    let await_tier = |expected: Value| {
        await_equal("the last record", &expected, || {
            run(&node, "produce in", "{\"k\":1}\n");
            let last = try_read(&node, "out", "%s\n")?.pop().ok_or("no output")?;
            Ok(last.parse::<Value>().expect("JSON")["k"].take())
        });
    };
    await_tier(Value::Null);
    register(r#",{"name":"tier","type":"string","default":"basic"}"#);
    await_tier(json!("basic"));
}

#[test]
fn opensearch_equals_its_table_after_truncations_snapshots_and_unchanged_values() {
    let data = tempfile::tempdir().expect("a directory");
    let port = free_port().expect("a port").to_string();
    let at = format!("127.0.0.1:{port}");
    let search = Program::search(&data.path().display().to_string(), &port);
    let _search = search.unwrap_or_else(|error| panic!("{error:#}"));
    let schema = format!("{USERS}; ALTER TABLE users ADD doc text, ALTER doc SET STORAGE EXTERNAL");
    let rows = format!("{ROWS}; UPDATE users SET doc = repeat(id::text, 9000)");
    let test = Fixture::without_source(&schema, &rows, &["users"]);
    test.database.follow(&test.node, "db", &[]);
    eventually("OpenSearch listens", || {
        call(&at, "GET", "/", &Value::Null).map_err(|it| it.to_string())
    });

    let url = format!("sink.url=http://{at}");
    let common = ["from=db.public.users", "sink=opensearch", &url];
    create(&test.node, "events", &common);
    let flatten = ["rename .after.email .email", "rename .after.doc .doc", "project .email .doc"];
    create_with(
        &test.node,
        "flat",
        &[&common[..], &["sink.id=key", "sink.index=flat"]].concat(),
        &flatten,
    );

    let documents = |index: &str| {
        let path = format!("/{index}/_search?size=100");
        let (_, found) = call(&at, "GET", &path, &Value::Null).map_err(|it| it.to_string())?;
        let hits = found["hits"]["hits"].as_array().into_iter().flatten();
        let rows = hits.map(|hit| hit["_source"].get("after").unwrap_or(&hit["_source"]));
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut rows: Vec<_> =
            rows.map(|it| format!("{}|{:.9}", text(&it["email"]), text(&it["doc"]))).collect();
        rows.sort_unstable();
        Ok(rows)
    };
    let compare = || {
        let rows = test.database.sql("SELECT email, left(doc, 9) FROM users");
        let mut expected: Vec<String> = rows.lines().map(str::to_owned).collect();
        expected.sort_unstable();
        for index in ["db.public.users", "flat"] {
            await_equal(index, &expected, || documents(index));
        }
    };
    compare();
    for round in ROUNDS {
        test.database.sql(round);
        compare();
    }

    // A key is deleted in its partition before the other one has sent the copy for it.
    test.database.sql("INSERT INTO users SELECT n, 'PL', 'm' || n, repeat('y', 9000) FROM generate_series(40, 49) n");
    compare();
    test.database.sql(
        "UPDATE users SET id = id + 10 WHERE id >= 40; DELETE FROM users WHERE id >= 40; \
         UPDATE users SET email = 'last' WHERE id = 30",
    );
    compare();

    // No source writes a delete for a row that only the index has.
    let stray = json!({ "key": "{\"id\":99}", "value": json!({ "op": "c", "after": { "email": "x" } }).to_string() });
    run(&test.node, "produce db.public.users -J", &stray.to_string());
    await_equal("the index", &3, || Ok(documents("flat")?.len()));
    test.keld(&["pipe", "resync", "public.users"]);
    compare();

    // A row that begins to match lacks its large value, which only a snapshot has.
    test.database.sql("UPDATE users SET doc = repeat('x', 9000) WHERE id = 31");
    let settings = [&common[..], &["sink.index=polish"]].concat();
    create_with(
        &test.node,
        "polish",
        &settings,
        &["filter .after.country = PL and .after.id > 30"],
    );
    test.database.sql("UPDATE users SET country = 'PL' WHERE id = 31");
    await_equal("polish", &vec!["m31|xxxxxxxxx".to_owned()], || documents("polish"));
    test.assert_no_dead_letters();

    for topic in ["Orders", "orders"] {
        run(&test.node, &format!("topic create {topic} -c cleanup.policy=compact"), "");
        run(&test.node, &format!("produce {topic} -k 1"), &json!({ "email": topic }).to_string());
    }
    create(&test.node, "both", &["from=Orders,orders", "sink=opensearch", &url]);
    await_equal("orders", &vec!["Orders|".to_owned(), "orders|".to_owned()], || {
        documents("orders")
    });
    let words = ["pipe", "create", "keys", "-c", "from=Orders,orders", "-c", "sink=opensearch"];
    keld(&test.node, &[&words[..], &["-c", &url, "-c", "sink.id=key"]].concat(), "").ok();
    test.await_status("keys", "failed", "would share one index");
}
