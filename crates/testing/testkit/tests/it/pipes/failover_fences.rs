//! A primary that is only cut off has written more than its standby has. After a drill and a failover,
//! each destination and the source's database stop it.

use super::iceberg_sink::Reader;
use super::postgres_fixture::Database;
use super::{await_status, create, try_read};
use crate::links::{alone_with, link, shell};
use crate::registry::call;
use crate::transactions::commands::keld;
use keld_testkit::{NodeOptions, Program, TestNode, eventually, free_port};
use serde_json::{Value, json};
use std::path::Path;

#[track_caller]
fn run(node: &TestNode, words: &str, stdin: &str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    keld(node, &words, stdin).unwrap_or_else(|error| panic!("{words:?}: {error}"))
}

fn cluster(id: &str, folder: &Path) -> TestNode {
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    alone_with(id, options.with("keld.pipes.folders", &folder.display().to_string()))
}

fn order(node: &TestNode, ids: &[u32]) {
    let lines: String = ids.iter().map(|id| format!("{{\"id\":{id}}}|{{\"id\":{id}}}\n")).collect();
    run(node, "produce orders -K |", &lines);
}

#[track_caller]
fn await_equal<T: PartialEq + std::fmt::Debug>(
    expected: &T,
    mut read: impl FnMut() -> Result<T, String>,
) {
    eventually(&format!("there is {expected:?}"), || {
        let found = read()?;
        (found == *expected).then_some(()).ok_or(format!("{found:?}"))
    });
}

/// The drill's rows that are not `ready`, and its exit status.
fn drill(node: &TestNode) -> (Vec<String>, Value) {
    let lines = "keld link drill west -b $AT -o json 2>/dev/null && echo 0 || echo 1";
    let output = shell(lines, &[("AT", &node.bootstrap())]);
    let (report, status) = output.trim().rsplit_once('\n').expect("a report");
    let report: Value = serde_json::from_str(report).expect("JSON");
    assert_eq!(report["ready"], status == "0", "{output}");
    let checks = report["checks"].as_array().expect("rows").iter();
    let row = |it: &Value| {
        ["state", "name", "what"].map(|name| it[name].as_str().unwrap_or("")).join(" ")
    };
    (checks.filter(|it| it["state"] != "ready").map(row).collect(), report)
}

/// Resumes `pipe` on a former primary, and waits until it has stopped that cluster again.
#[track_caller]
fn assert_fenced(primary: &TestNode, pipe: &str) {
    run(primary, &format!("pipe resume {pipe}"), "");
    await_status(primary, pipe, "paused", "");
    let health = shell("keld cluster health -b $AT || true", &[("AT", &primary.bootstrap())]);
    assert!(health.contains(&format!("has taken over pipe {pipe};")), "{health}");
}

#[test]
fn a_drill_finds_what_would_not_start_and_every_fence_stops_the_former_primary() {
    let [folder, local] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let root = folder.path().display().to_string();
    let mut database = Database::start(folder.path());
    database.sql(
        "CREATE TABLE products (id int PRIMARY KEY); INSERT INTO products VALUES (1);
         CREATE TABLE sales (id int PRIMARY KEY)",
    );
    let mut reader = Reader::start();
    let folders = format!("{root},{}", local.path().display());
    let primary = cluster("ZmVuY2VzLXByaW1hcnktMQ", Path::new(&folders));
    let standby = cluster("ZmVuY2VzLXN0YW5kYnktMQ", folder.path());

    run(&primary, "topic create orders sales -p 1", "");
    database.follow(&primary, "db", &["source.tables=public.products"]);
    create(&primary, "pricing", &["from=orders", "to=sales"]);
    for (pipe, kind, setting) in [
        ("lake", "table", "location"),
        ("export", "objects", "location"),
        ("lines", "file", "folder"),
    ] {
        std::fs::create_dir(folder.path().join(pipe)).expect("created");
        let (sink, place) = (format!("sink={kind}"), format!("sink.{setting}={root}/{pipe}"));
        let settings = ["from=sales", &sink, &place, "sink.interval.ms=100"];
        create(&primary, pipe, &settings[..if kind == "file" { 3 } else { 4 }]);
    }
    let sink = database.sink_settings("postgres");
    create(&primary, "rows", &[&["from=sales"], &sink.each_ref().map(String::as_str)[..]].concat());
    let own_folder = format!("sink.folder={}", local.path().display());
    create(&primary, "local", &["from=sales", "sink=file", &own_folder]);
    create(&primary, "pinned", &["from=sales", "to=copies"]);
    run(&primary, "pipe pause pinned", "");

    let table = format!("{root}/lake/sales");
    let mut ask = |sql: &str| {
        let sql = format!("select string_agg(id::text, ' ' order by id) from {sql}");
        reader.ask(&table, &sql).map(|told| told["rows"][0][0].clone())
    };
    let exported = format!("read_json('{root}/export/sales/**/*.jsonl')");
    let lines = || {
        let text = std::fs::read_to_string(format!("{root}/lines/sales-0.jsonl"));
        Ok(text.map_err(|it| it.to_string())?.matches(char::is_numeric).collect::<String>())
    };
    let rows = |database: &Database| {
        database.ask("SELECT string_agg(id::text, '' ORDER BY id) FROM sales")
    };

    order(&primary, &[1, 2]);
    await_equal(&"12\n".to_owned(), || rows(&database));
    run(&standby, &format!("link create west --from {} --pipes", primary.bootstrap()), "");
    await_equal(&2, || Ok(try_read(&standby, "sales", "%o\n")?.len()));
    await_equal(&1, || Ok(try_read(&standby, "db.public.products", "%o\n")?.len()));

    // The standby's nodes may not write the folder of `local`.
    let (found, _) = eventually("the drill has only the expected findings", || {
        Some(drill(&standby))
            .filter(|(found, _)| found.len() == 2)
            .ok_or(drill(&standby).0.join("; "))
    });
    assert!(found[0].starts_with("failed local on node"), "{found:?}");
    assert!(found[0].contains("keld.pipes.folders") && found[1] == "paused pinned ", "{found:?}");
    run(&primary, "pipe delete local", "");
    await_equal(&json!(true), || Ok(drill(&standby).1["ready"].clone()));
    database.stop();
    let failed = drill(&standby).0.into_iter().filter(|it| it.starts_with("failed"));
    let failed: Vec<_> = failed.map(|it| it.split(' ').nth(1).unwrap_or("").to_owned()).collect();
    assert_eq!(failed, ["db", "rows"]);
    database.run();
    assert!(!run(&standby, "topic list --all", "").contains("__keld_pipes"));

    // The link misses order 3 and product 2, which all destinations get.
    link(&standby, "pause west");
    eventually("the link no longer fetches", || {
        let described = link(&standby, "describe west");
        (described["state"] == "paused").then_some(()).ok_or(described.to_string())
    });
    order(&primary, &[3]);
    database.sql("INSERT INTO products VALUES (2)");
    await_equal(&json!("1 2 3"), || ask("events"));
    await_equal(&json!("1 2 3"), || ask(&exported));
    await_equal(&"123".to_owned(), lines);
    await_equal(&"123\n".to_owned(), || rows(&database));
    await_equal(&2, || Ok(try_read(&primary, "db.public.products", "%o\n")?.len()));

    // The primary still runs, and holds the replication slot.
    run(&standby, "link failover west", "");
    await_status(&standby, "pinned", "paused", "");
    await_status(&primary, "pricing", "paused", "");
    order(&standby, &[4]);
    database.sql("INSERT INTO products VALUES (3)");
    await_equal(&json!("1 2 4"), || ask("events"));
    assert_eq!(ask(&format!("'{table}/lost/data/*.parquet'")), Ok(json!("3")));
    await_equal(&json!("1 2 3 4"), || ask(&exported));
    await_equal(&"1234".to_owned(), lines);
    await_equal(&"1234\n".to_owned(), || rows(&database));
    await_equal(&true, || {
        let keys = try_read(&standby, "db.public.products", "%k\n")?;
        Ok((1..=3).all(|id| keys.contains(&format!("{{\"id\":{id}}}"))))
    });
    await_status(&standby, "lake", "running", "");
    for pipe in ["export", "rows"] {
        await_status(&standby, pipe, "failed", "which the failover has lost");
        run(&standby, &format!("pipe resume {pipe} --accept-gaps"), "");
        await_status(&standby, pipe, "running", "");
    }

    run(&primary, "produce sales -K |", "{\"id\":9}|{\"id\":9}");
    for pipe in ["db", "lake", "export", "lines", "rows"] {
        assert_fenced(&primary, pipe);
    }
    let refusal =
        keld(&primary, &["pipe", "delete", "db", "--drop-slot"], "").expect_err("refused");
    assert!(refusal.contains("has taken over the pipe"), "{refusal}");
    order(&standby, &[5]);
    await_equal(&json!("1 2 4 5"), || ask("events"));
    await_equal(&json!("1 2 3 4 5"), || ask(&exported));
    await_equal(&"12345".to_owned(), lines);
    await_equal(&"12345\n".to_owned(), || rows(&database));
}

#[test]
fn opensearch_stops_the_former_primary() {
    let folder = tempfile::tempdir().expect("a directory");
    let port = free_port().expect("a port").to_string();
    let search = Program::search(&folder.path().display().to_string(), &port);
    let _search = search.unwrap_or_else(|error| panic!("{error:#}"));
    let get = |path: &str| {
        let response = call(&format!("127.0.0.1:{port}"), "GET", path, &Value::Null);
        response.map(|(_, body)| body).map_err(|error| error.to_string())
    };
    let ids = || {
        let found = get("/orders/_search?sort=id")?;
        let hits = found["hits"]["hits"].as_array().into_iter().flatten();
        Ok(hits.map(|hit| hit["_source"]["id"].to_string()).collect::<String>())
    };
    eventually("OpenSearch listens", || get("/"));
    let primary = cluster("ZmVuY2VzLXByaW1hcnktMg", folder.path());
    let standby = cluster("ZmVuY2VzLXN0YW5kYnktMg", folder.path());

    run(&primary, "topic create orders -p 1", "");
    let url = format!("sink.url=http://127.0.0.1:{port}");
    create(&primary, "search", &["from=orders", "sink=opensearch", &url]);
    order(&primary, &[1]);
    run(&standby, &format!("link create west --from {} --pipes", primary.bootstrap()), "");
    await_equal(&1, || Ok(try_read(&standby, "orders", "%o\n")?.len()));
    await_equal(&json!("search"), || {
        let (found, report) = drill(&standby);
        found.is_empty().then(|| report["checks"][1]["name"].clone()).ok_or(found.join("; "))
    });
    link(&standby, "pause west");
    order(&primary, &[2]);
    await_equal(&"12".to_owned(), ids);

    // Order 3 gets the offset of the lost order 2.
    run(&standby, "link failover west", "");
    order(&standby, &[3]);
    await_equal(&"123".to_owned(), ids);
    await_status(&primary, "search", "paused", "");
    order(&primary, &[9]);
    assert_fenced(&primary, "search");
    order(&standby, &[4]);
    await_equal(&"1234".to_owned(), ids);
}
