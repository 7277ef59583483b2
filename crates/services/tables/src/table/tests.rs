//! Tests of commits, compaction and expiry on in-memory files.

use bytes::Bytes;

use super::*;
use crate::compaction::OffsetRange;
use crate::parquet::merge_data_files;
use crate::rows::{Row, write_data_file};

const PLACE: &str = "/tables/a";

type Files = BTreeMap<String, Vec<u8>>;

fn load(files: &Files, version: u64) -> Table {
    if version == 0 {
        return Table::new(PLACE);
    }
    let mut table = Table::read(PLACE, version, &files[&Table::path_of(version)]).expect("read");
    let list = table.list_path().expect("below").expect("a snapshot").to_owned();
    for path in table.load_manifest_list(&files[&list]).expect("a list") {
        table.load_manifest(&path, &files[&path]).expect("a manifest");
    }
    table
}

fn keep(files: &mut Files, commit: Commit) -> Table {
    files.extend(commit.files);
    assert!(files.insert(commit.metadata.0, commit.metadata.1).is_none(), "a version is made once");
    for path in commit.expired {
        assert!(files.remove(&path).is_some(), "{path} was not there");
    }
    commit.table
}

fn row(offset: i64, value: &str) -> Row {
    Row {
        offset,
        time_ms: offset,
        key: None,
        time_units: None,
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
    }
}

fn stamp(random: u128) -> CommitContext {
    let now_ms = i64::try_from(random).expect("small") * 1000;
    CommitContext { now_ms, random: random << 66, history_ms: 5000 }
}

/// Writes rows as one commit.
fn append(files: &mut Files, table: &Table, rows: &[Row], random: u128) -> Table {
    let mut columns = table.columns();
    let span =
        OffsetRange { partition: 0, first: rows[0].offset, next: rows[rows.len() - 1].offset + 1 };
    let (file, bytes) = write_data_file(span, rows, &mut columns, &|_| None, "t").expect("a file");
    files.insert(file.path.clone(), bytes);
    let properties = [("next".to_owned(), span.next.to_string())].into();
    let merged = BTreeSet::new();
    let change = TableChange { added: &[file], merged: &merged, columns: &columns, properties };
    keep(files, table.next(&change, stamp(random)).expect("a commit"))
}

#[test]
fn compaction_and_expiry_keep_every_row() {
    let (mut files, mut table) = (Files::new(), Table::new(PLACE));
    for number in 1..=40 {
        let value = if number < 20 { "{\"a\":1}" } else { "{\"a\":1,\"b\":\"x\"}" };
        let rows = [row(number * 2, value), row(number * 2 + 1, "{\"a\":\"one\"}")];
        let random = u128::try_from(number).expect("positive") * 2;
        table = append(&mut files, &table, &rows, random);
        assert_eq!(load(&files, table.version()), table, "what was written is what is read");
        let compaction_candidates = table.compaction_candidates(0, 1 << 20);
        if compaction_candidates.is_empty() {
            continue;
        }
        let parts: Vec<(DataFile, Vec<u8>)> = compaction_candidates
            .iter()
            .map(|file| (file.clone(), files[&file.path].clone()))
            .collect();
        let columns = table.columns();
        let (file, bytes) =
            merge_data_files(format!("data/m{number}"), &columns, &parts).expect("whole");
        assert_eq!(file.rows, compaction_candidates.iter().map(|file| file.rows).sum::<i64>());
        files.insert(file.path.clone(), bytes);
        let merged = compaction_candidates.into_iter().map(|file| file.path).collect();
        let properties = BTreeMap::new();
        let change = TableChange { added: &[file], merged: &merged, columns: &columns, properties };
        let commit = table.next(&change, stamp(random + 1)).expect("a commit");
        assert_eq!(table.next(&change, stamp(99)).err(), None, "as long as nobody else has");
        table = keep(&mut files, commit);
        assert_eq!(table.next(&change, stamp(99)).err(), Some(CommitError::Conflict));
    }
    assert_eq!(table.entries().map(|entry| entry.file.rows).sum::<i64>(), 80);
    assert_eq!(table.property("next"), Some("82"));
    assert!(table.entries().count() < 10, "small files stayed");
    let names: Vec<String> = table.columns().iter().map(|column| column.name.clone()).collect();
    assert_eq!(names[5..], ["a", "b"]);
    assert!(files.len() < 60, "{:?}", files.keys());
}

#[test]
fn concurrent_writers_cannot_reuse_a_column_id() {
    let mut files = Files::new();
    let base = append(&mut files, &Table::new(PLACE), &[row(1, "{\"a\":1}")], 1);
    let later = append(&mut files, &base, &[row(2, "{\"b\":true}")], 2);
    let mut columns = base.columns();
    columns.add("c", crate::ColumnType::Text).expect("a place");
    let merged = BTreeSet::new();
    let properties = BTreeMap::new();
    let change = TableChange { added: &[], merged: &merged, columns: &columns, properties };
    assert!(base.next(&change, stamp(3)).is_ok());
    assert_eq!(later.next(&change, stamp(3)).err(), Some(CommitError::Conflict));
}

#[test]
fn an_unsupported_table_is_rejected_with_the_reason() {
    for (document, reason) in [
        ("{", "EOF"),
        ("{\"format-version\":3}", "only version 2"),
        ("{\"format-version\":2,\"location\":\"/b\"}", "the table was moved from /b"),
        (
            "{\"format-version\":2,\"location\":\"/tables/a\",\"default-spec-id\":1,\
             \"partition-specs\":[{\"spec-id\":1,\"fields\":[{}]}]}",
            "is partitioned",
        ),
    ] {
        let refused = Table::read(PLACE, 7, document.as_bytes()).expect_err(document).to_string();
        assert!(refused.contains(reason) && refused.contains("v7.metadata.json"), "{refused}");
    }
    let mut table = Table::new(PLACE);
    for bytes in [&b""[..], b"Obj\x01", b"Obj\x01\x02\x02a\xff\xff\xff\xff\xff"] {
        assert!(table.load_manifest_list(bytes).is_err());
    }
}

#[test]
fn expiry_keeps_the_files_that_a_rollback_made_live_again() {
    let mut files = Files::new();
    let base = append(&mut files, &Table::new(PLACE), &[row(1, "{}")], 1);
    let parts: Vec<(DataFile, Vec<u8>)> =
        base.entries().map(|it| (it.file.clone(), files[&it.file.path].clone())).collect();
    let columns = base.columns();
    let (file, bytes) = merge_data_files("data/m".to_owned(), &columns, &parts).expect("merged");
    files.insert(file.path.clone(), bytes);
    let replaced = [parts[0].0.path.clone()].into();
    let properties = BTreeMap::new();
    let change = TableChange { added: &[file], merged: &replaced, columns: &columns, properties };
    let compacted = keep(&mut files, base.next(&change, stamp(2)).expect("a commit"));

    // Another engine rolls the compaction back.
    let mut document = compacted.document;
    document["current-snapshot-id"] = base.document["current-snapshot-id"].clone();
    files.insert(Table::path_of(3), document.to_string().into_bytes());
    let mut table = load(&files, 3);
    for offset in 10..30 {
        table = append(&mut files, &table, &[row(offset, "{}")], offset.unsigned_abs().into());
    }
    assert!(!table.includes(&base), "the old snapshots have expired");
    assert_eq!(table.entries().count(), 21);
    for entry in table.entries() {
        assert!(files.contains_key(&entry.file.path), "{} was deleted", entry.file.path);
    }
}
