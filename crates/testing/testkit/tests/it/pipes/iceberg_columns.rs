//! An Iceberg table and a topic's Parquet files store each valid record in columns of one type and
//! unit, or stop. PyIceberg and DuckDB read them.

use std::path::Path;

use keld_testkit::{TestNode, eventually};
use serde_json::{Value, json};

use super::iceberg_sink::Reader;
use super::{await_status, create, node};
use crate::transactions::commands::keld;

struct Lake<'a> {
    node: TestNode,
    reader: Reader,
    root: &'a Path,
}

impl Lake<'_> {
    #[track_caller]
    fn keld(&self, words: &str, input: &str) -> String {
        let words: Vec<&str> = words.split(' ').collect();
        keld(&self.node, &words, input).unwrap_or_else(|error| panic!("{words:?}: {error}"))
    }

    #[track_caller]
    fn expect(&mut self, request: &Value, rows: &Value) {
        eventually(&request.to_string(), || {
            let response = self.reader.request(request)?;
            (response["rows"] == *rows).then_some(()).ok_or(response.to_string())
        });
    }

    #[track_caller]
    fn expect_table(&mut self, table: &str, columns: &str, rows: &Value) {
        let sql = format!("select {columns} from events order by _offset");
        self.expect(&json!({ "table": self.root.join(table), "sql": sql }), rows);
    }
}

#[test]
fn columns_widen_and_keep_their_unit_and_a_rollback_is_written_again() {
    let root = tempfile::tempdir().expect("a directory");
    let mut lake = Lake { node: node(root.path()), reader: Reader::start(), root: root.path() };
    for topic in ["mixed", "times", "undone"] {
        lake.keld(&format!("topic create {topic} --partitions 1"), "");
    }
    let location = format!("sink.location={}", root.path().display());
    let settings = format!(
        "from=mixed,times,undone sink=table sink.interval.ms=100 {location} sink.column.at=time"
    );
    create(&lake.node, "lake", &settings.split(' ').collect::<Vec<_>>());

    // Seconds contradict the first number. Only that table stops, and only at that record.
    lake.keld("produce times", "{\"at\":1767225600000}\n{\"at\":86400000}\n{\"at\":1767225600}\n");
    await_status(&lake.node, "lake", "failed", "an unlikely time in milliseconds");
    lake.expect_table("times", "epoch_ms(\"at\")", &json!([[1_767_225_600_000_i64], [86_400_000]]));

    lake.keld("produce mixed", "{\"n\":10,\"seen\":\"2026-01-01T02:00:00+02:00\"}\n");
    lake.expect_table("mixed", "n", &json!([[10]]));
    lake.keld("produce mixed", "{\"n\":\"free\",\"seen\":\"never\"}\n");
    let rows = json!([["10", "2026-01-01T00:00:00Z"], ["free", "never"]]);
    lake.expect_table("mixed", "n, seen", &rows);

    let replace = format!("pipe create lake --replace -c {}(s)", settings.replace(' ', " -c "));
    lake.keld(&replace, "");
    lake.expect_table("times", "year(\"at\")", &json!([[2026], [1970], [2026]]));

    a_rollback_is_written_again(&mut lake);
    parquet_columns_only_widen(&mut lake);
    assert!(!lake.keld("topic list", "").contains("-errors"));
}

fn a_rollback_is_written_again(lake: &mut Lake<'_>) {
    lake.keld("produce undone", "{\"n\":1}\n");
    lake.expect_table("undone", "n", &json!([[1]]));
    lake.keld("produce undone", "{\"n\":2}\n");
    lake.expect_table("undone", "n", &json!([[1], [2]]));

    // Another engine rolls back to the first snapshot and expires the second.
    let metadata = lake.root.join("undone/metadata");
    let bytes = std::fs::read(metadata.join("v2.metadata.json")).expect("the second version");
    let mut document: Value = serde_json::from_slice(&bytes).expect("JSON");
    let first = document["snapshots"][0]["snapshot-id"].clone();
    document["snapshots"].as_array_mut().expect("snapshots").truncate(1);
    document["snapshot-log"].as_array_mut().expect("a log").truncate(1);
    document["refs"]["main"]["snapshot-id"] = first.clone();
    document["current-snapshot-id"] = first;
    std::fs::write(metadata.join("next"), document.to_string()).expect("written");
    std::fs::rename(metadata.join("next"), metadata.join("v3.metadata.json")).expect("renamed");

    eventually("the idle pipe commits again", || metadata.join("v4.metadata.json").metadata());
    lake.keld("produce undone", "{\"n\":3}\n");
    lake.expect_table("undone", "n", &json!([[1], [2], [3]]));
}

fn parquet_columns_only_widen(lake: &mut Lake<'_>) {
    lake.keld("topic create prices --partitions 2", "");
    let location = format!("sink.location={}", lake.root.display());
    let format = ["sink.format=parquet", "sink.partition=none", "sink.interval.ms=100"];
    create(
        &lake.node,
        "files",
        &[&["from=prices", "sink=objects", &location][..], &format].concat(),
    );

    let sql = format!(
        "select duckdb_type from parquet_schema('{}/prices/*.parquet') where name = 'n' order by 1",
        lake.root.display()
    );
    let request = json!({ "download": "nothing", "folder": lake.root, "sql": sql });
    let mut types = Vec::new();
    for (partition, value, kind) in [(0, "1", "BIGINT"), (0, "0.5", "DOUBLE"), (1, "2", "DOUBLE")] {
        lake.keld("pipe pause files", "");
        await_status(&lake.node, "files", "paused", "");
        lake.keld(&format!("produce prices -p {partition}"), &format!("{{\"n\":{value}}}\n"));
        lake.keld("pipe resume files", "");
        types.push([kind]);
        lake.expect(&request, &json!(types));
    }
}
