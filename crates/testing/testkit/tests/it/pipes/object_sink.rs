//! DuckDB reads the plain files that pipes write to a directory and to S3.

use super::iceberg_sink::Reader;
use super::{create, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::eventually;
use serde_json::json;

const NOTE: &str = "a, \"b\"\nżółw";

#[test]
fn files_of_each_format_have_each_record_once_across_a_node_kill() {
    let folder = tempfile::tempdir().expect("a directory");
    let root = folder.path().display().to_string();
    let mut reader = Reader::start();
    let mut node = node(folder.path());
    keld(&node, &["topic", "create", "t", "--partitions", "2"], "").expect("created");
    let common = ["from=t", "sink=objects", "sink.interval.ms=100"];
    let [jsonl, csv] = ["jsonl", "csv"].map(|name| {
        std::fs::create_dir(folder.path().join(name)).expect("created");
        format!("sink.location={root}/{name}")
    });
    create(&node, "jsonl", &[&common[..], &[&jsonl, "sink.partition=hour"]].concat());
    create(&node, "csv", &[&common[..], &[&csv, "sink.format=csv", "sink.fields=n,note"]].concat());
    let endpoint = format!("sink.s3.endpoint={}", reader.endpoint);
    let store =
        ["sink.location=s3://lake/parquet", "sink.s3.key=keld", "sink.s3.secret=very-secret"];
    create(&node, "parquet", &[&common[..], &store, &[&endpoint, "sink.format=parquet"]].concat());

    for round in 0..2 {
        let line = |n: usize| format!("{n}\t{}\n", json!({ "n": n, "note": NOTE }));
        let lines: String = (round * 100..(round + 1) * 100).map(line).collect();
        keld(&node, &["produce", "t", "--key-delimiter", "\t"], &lines).expect("written");
        if round == 1 {
            node.kill();
            node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
        }

        let count = (round + 1) * 100;
        for files in [
            format!("read_json('{root}/jsonl/t/date=*/hour=*/*.jsonl')"),
            format!(
                "read_csv('{root}/csv/t/date=*/*.csv', header=true, delim=',', quote='\"', escape='\"')"
            ),
            format!("read_parquet('{root}/parquet/t/date=*/*.parquet')"),
        ] {
            let sql =
                format!("select count(*), count(distinct n), min(note), max(note) from {files}");
            let request = json!({ "download": "parquet/t/", "folder": root, "sql": sql });
            eventually(&format!("{files} has all records"), || {
                let rows = reader.request(&request)?["rows"].take();
                assert_eq!(rows[0][0], rows[0][1], "{files} has a record twice");
                (rows == json!([[count, count, NOTE, NOTE]])).then_some(()).ok_or(rows.to_string())
            });
        }
    }

    keld(&node, &["produce", "t"], "plain text\n").expect("written");
    eventually("the text is a dead letter of the CSV pipe", || {
        let letters = try_read(&node, "csv-errors", "%s\n")?;
        (letters == ["plain text"]).then_some(()).ok_or(format!("{letters:?}"))
    });
    let words = ["pipe", "create", "bad", "-c", "from=t", "-c", "sink=objects", "-c", &csv];
    keld(&node, &[&words[..], &["-c", "sink.format=csv"]].concat(), "").ok();
    eventually("CSV without fields is refused", || {
        let list = keld(&node, &["pipe", "list", "-o", "json"], "")?;
        list.contains("sink.format=csv and sink.fields").then_some(()).ok_or(list)
    });
}
