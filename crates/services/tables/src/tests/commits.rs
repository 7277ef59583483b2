//! Tests of commits, compaction, expiry and the tables of earlier releases.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{LOCATION, MemoryTable, record, rules};
use crate::{
    CommitError, Evolution, Layout, Mode, Record, RecordPositions, Table, TableChange, record_rows,
};

#[test]
fn compaction_and_expiry_keep_every_row() {
    let mut table =
        MemoryTable::new(crate::ColumnRules { keeps_mismatches: true, ..rules(Mode::Append) });
    let mut expected = Vec::new();
    for number in 1..=40 {
        let value = if number < 20 { json!({ "a": 1 }) } else { json!({ "a": 1, "b": "x" }) };
        table.append(&[&value.to_string(), r#"{"a":"one"}"#]);
        expected.extend([
            if number < 20 { json!({ "a": "1" }) } else { json!({ "a": "1", "b": "x" }) },
            json!({ "a": "one" }),
        ]);
        if let Some(change) = table.compact() {
            assert_eq!(change.base.next(&change, table.context()).err(), None);
            assert_eq!(
                table.table.next(&change, table.context()).err(),
                Some(CommitError::Conflict)
            );
        }
    }
    assert_eq!(table.rows(), expected);
    assert_eq!(table.table.property("keld.p.0"), Some("id 80"));
    assert!(table.table.data_files().count() < 10, "small files stayed");
    let names: Vec<&str> = table.table.schema().fields.iter().map(|it| &*it.name).collect();
    assert_eq!(names[5..], ["a", "b"]);
    assert!(table.files.len() < 60, "{:?}", table.files.keys());
}

#[test]
fn expiry_keeps_the_configured_number_of_snapshots() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&["{}"]);
    let mut change = TableChange::new(&table.table).expect("a change");
    change.properties.insert("history.expire.min-snapshots-to-keep".into(), "15".into());
    table.commit(&change);
    for _ in 0..30 {
        table.append(&["{}"]);
    }

    let document: Value = serde_json::from_slice(&table.table.metadata()).expect("JSON");
    assert_eq!(document["snapshots"].as_array().map(Vec::len), Some(15));
}

#[test]
fn a_commit_keeps_the_metadata_that_other_engines_wrote() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&["{}"]);
    let mut written: Value = serde_json::from_slice(&table.table.metadata()).expect("JSON");
    let sorted = json!({ "transform": "identity", "source-id": 1, "direction": "desc" });
    written["sort-orders"][0]["fields"] = json!([sorted]);
    written["statistics"] = json!([{ "snapshot-id": i64::MAX, "ratio": 0.5 }]);
    written["refs"]["main"]["max-ref-age-ms"] = 5.into();
    written["metadata-log"] = Value::Null;
    table.files.insert(format!("{LOCATION}/{}", Table::path_of(1)), written.to_string().into());
    table.table = Arc::new(table.load(LOCATION, 1));
    table.append(&["{}"]);

    let next: Value = serde_json::from_slice(&table.table.metadata()).expect("JSON");
    for path in ["/sort-orders", "/statistics", "/refs/main/max-ref-age-ms", "/snapshots/0"] {
        assert_eq!(next.pointer(path), written.pointer(path), "{path}");
    }
}

#[test]
fn concurrent_writers_cannot_reuse_a_column_id() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&[r#"{"a":1}"#]);
    let mut layout = table.layout();
    let rows = [Arc::new(layout.admit(record(r#"{"c":""}"#)).expect("a row")).into()];
    let Evolution::Extended(schema) = layout.evolve(&rows) else { panic!("no rewrite") };
    let change = layout.change(schema).expect("a change");
    table.append(&[r#"{"a":2}"#]);
    assert!(table.table.next(&change, table.context()).is_ok());
    table.append(&[r#"{"b":true}"#]);
    assert_eq!(table.table.next(&change, table.context()).err(), Some(CommitError::Conflict));
}

#[test]
fn an_unsupported_table_is_rejected_with_the_reason() {
    for (document, reason) in [
        ("{", "EOF"),
        ("[]", "only version 2"),
        (r#"{"format-version":3}"#, "only version 2"),
        (r#"{"format-version":2,"location":"/b"}"#, "the table was moved from /b"),
        (r#"{"format-version":2,"location":"/tables/a","refs":1}"#, "malformed"),
    ] {
        let refused =
            Table::read(LOCATION, 7, document.as_bytes()).expect_err(document).to_string();
        assert!(refused.contains(reason) && refused.contains("v7.metadata.json"), "{refused}");
    }
    let bucketed = br#"{"format-version":2,"location":"/tables/a","default-spec-id":1,
        "partition-specs":[{"spec-id":1,"fields":[{"transform":"bucket[4]"}]}]}"#;
    let table = Arc::new(Table::read(LOCATION, 7, bucketed).expect("a table"));
    assert!(
        TableChange::new(&table).expect_err("unsupported").to_string().contains("is partitioned")
    );
    let mut table = Table::new(LOCATION);
    for bytes in [&b""[..], b"Obj\x01", b"Obj\x01\x02\x02a\xff\xff\xff\xff\xff"] {
        assert!(table.load_manifest_list(bytes).is_err());
    }
    let mut log = MemoryTable::new(rules(Mode::Append));
    log.append(&["{}"]);
    let refused =
        Layout::new(&Arc::new(rules(Mode::Upsert)), &log.table).expect_err("another mode");
    assert!(refused.to_string().contains("was written with sink.mode=append"), "{refused}");
}

#[test]
fn expiry_keeps_the_files_that_a_rollback_made_live_again() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&["{}"]);
    let base = Arc::clone(&table.table);
    let files: Vec<_> = base.data_files().cloned().collect();
    table.rewrite(&files, base.schema().clone()).expect("rewritten");

    // Another engine rolls the compaction back.
    let document =
        |table: &Table| serde_json::from_slice::<Value>(&table.metadata()).expect("JSON");
    let mut rolled_back = document(&table.table);
    rolled_back["current-snapshot-id"] = document(&base)["current-snapshot-id"].clone();
    table.files.insert(format!("{LOCATION}/{}", Table::path_of(3)), rolled_back.to_string().into());
    table.table = Arc::new(table.load(LOCATION, 3));
    for _ in 0..20 {
        table.append(&["{}"]);
    }
    assert!(!table.table.includes(&base), "the old snapshots have expired");
    assert_eq!(table.rows().len(), 21);
}

#[test]
fn a_table_of_an_earlier_release_keeps_its_columns_and_is_compacted() {
    macro_rules! released {
        ($name:literal) => {
            include_bytes!(concat!("../../../../../tests/released/table/", $name)).to_vec()
        };
    }
    let metadata = released!("v1.metadata.json");
    let document: Value = serde_json::from_slice(&metadata).expect("JSON");
    let location = document["location"].as_str().expect("a location");
    let mut table = MemoryTable::new(rules(Mode::Append));
    let mut old = Table::read(location, 1, &metadata).expect("metadata");
    old.load_manifest_list(&released!("list.avro")).expect("a list");
    let manifest = old.select_manifests(crate::ManifestScope::Recent, None).remove(0);
    old.load_manifest(&manifest, released!("manifest.avro")).expect("a manifest");
    table.files.extend([
        (format!("{location}/{}", Table::path_of(1)), old.metadata()),
        (old.list_path().expect("a snapshot").to_owned(), released!("list.avro")),
        (old.data_files().next().expect("a file").path.clone(), released!("data.parquet")),
        (manifest, released!("manifest.avro")),
    ]);
    (table.table, table.next_offset) = (Arc::new(old), 10);
    let mut expected = vec![
        json!({
            "_partition": 0, "_key": "key 0", "ts": 1_600_000_000_500_000_i64, "turn": 0,
            "total": 0.1, "paid": true, "page": "", "cart": r#"{"items":[0]}"#, "since_0": "new",
        }),
        json!({ "_partition": 0, "turn": 0 }),
    ];
    let value = r#"{"turn":19.99,"total":9007199254740993,"cart":{"n":2},"new":[1],
        "wei":123456789012345678901}"#;
    for _ in 0..7 {
        let headers = vec![("h".into(), None)];
        assert_eq!(table.write([Record { headers, ..record(value) }]), []);
        expected.push(json!({
            "_partition": 0, "_other": r#"{"turn":19.99,"total":9007199254740993}"#,
            "total": 9_007_199_254_740_992.0, "cart": r#"{"n":2}"#, "new": "[1]",
            "wei": "123456789012345678901",
        }));
    }
    assert!(table.compact().is_some());
    assert_eq!((table.rows(), table.table.data_files().count()), (expected, 1));
    let schema = table.table.schema();
    assert!(!schema.has_column("_topic_partition") && !schema.has_column("_headers"));
    for (from, to) in
        [("_partition", "p"), ("_offset", "o"), ("ts", "PAID"), ("ts", "_pos"), ("x", "y")]
    {
        assert!(schema.with_renamed(from, to).is_err(), "{from} to {to}");
    }
    let renamed = schema.with_renamed("_partition", "_topic_partition").expect("renamed");
    assert_eq!(renamed.find("_topic_partition").map(|it| it.id), Some(1));
}

#[test]
fn a_row_is_found_by_its_offset_after_the_time_column_was_dropped() {
    let mut memory = MemoryTable::new(rules(Mode::Append));
    assert!(memory.append(&[r#"{"id":1}"#, r#"{"id":2}"#]).is_empty());
    let mut schema = memory.table.schema().clone();
    schema.fields.retain(|it| it.name != "_time");

    let projection = RecordPositions::projection(&schema).expect("the other columns");
    let parts = memory.fetch(memory.table.data_files().next().expect("a file"), &projection);
    assert_eq!(record_rows(&parts, &projection, |_, it| it == (0, 2, None)), Ok(vec![1]));
}
