//! Tests that a column has one unit and only widens, in a table and between standalone files.

use std::collections::BTreeMap;

use keld_schemas::{Format, Schema};
use serde_json::{Value, json};

use super::columns::declaring;
use super::{MemoryTable, record, rules};
use crate::{FileColumns, Mode, Record, RecordError, standalone_files};

/// A record whose field `at` has an Avro logical type.
fn counted(logical_type: &str, count: i64) -> Record {
    let at = json!({ "name": "at", "type": { "type": "long", "logicalType": logical_type } });
    let avro = json!({ "type": "record", "name": "a", "fields": [at] }).to_string();
    let types = Schema::parse(Format::Avro, &avro, &[]).expect("a schema").types(&[]);
    Record { types, ..record(&json!({ "at": count }).to_string()) }
}

fn column(table: &MemoryTable) -> Vec<Value> {
    table.rows().iter().map(|row| row["at"].clone()).collect()
}

#[track_caller]
fn assert_stops(table: &MemoryTable, record: Record) {
    let mut layout = table.layout();
    let error = layout.admit(record).expect_err("another unit");
    assert!(matches!(error, RecordError::Unit { .. }) && layout.must_stop(&error), "{error}");
}

#[test]
fn the_first_number_with_one_likely_unit_fixes_that_of_a_timestamp() {
    let mut table = MemoryTable::new(declaring(&[("at", "time"), ("day", "date")]));
    assert_stops(&table, record(r#"{"at":86400000}"#));
    assert_stops(&table, record(r#"{"day":1767225600}"#));

    assert_eq!(table.append(&[r#"{"at":0}"#, r#"{"at":1767225600000}"#, r#"{"at":-5}"#]), []);
    assert_eq!(table.append(&[r#"{"at":86400000}"#, r#"{"at":253402214400000}"#]), []);
    let expected = [0, 1_767_225_600_000, -5, 86_400_000, 253_402_214_400_000_i64];
    assert_eq!(column(&table), expected.map(|ms| ms * 1000));
    for other in ["1767225600", "1767225600.5", "1767225600000000"] {
        assert_stops(&table, record(&format!(r#"{{"at":{other}}}"#)));
    }

    let mut sentinel = MemoryTable::new(declaring(&[("at", "time")]));
    assert_eq!(sentinel.append(&[r#"{"at":253402300799}"#, r#"{"at":1}"#]), []);
    assert_eq!(column(&sentinel), [253_402_300_799_000_000_i64, 1_000_000]);
}

#[test]
fn a_column_of_counts_keeps_its_first_unit() {
    let mut table = MemoryTable::new(declaring(&[("at", "long")]));
    let first = [counted("timestamp-millis", 5), counted("timestamp-micros", 6000)];
    assert_eq!(table.write(first), []);
    assert_eq!(table.write([counted("timestamp-micros", 7000)]), []);
    assert_eq!(column(&table), [5, 6, 7]);
    assert_stops(&table, counted("timestamp-micros", 7001));
}

#[test]
fn an_inferred_column_becomes_text_for_a_value_of_another_type() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&[r#"{"n":1,"at":"2026-01-01T02:00:00.5+02:00","since":"2026-01-01T00:00:00Z"}"#]);
    assert_eq!(table.append(&[r#"{"n":"one","at":"soon","since":42}"#]), []);
    let first =
        json!({ "n": "1", "at": "2026-01-01T00:00:00.5Z", "since": "2026-01-01T00:00:00Z" });
    assert_eq!(table.rows(), [first, json!({ "n": "one", "at": "soon", "since": "42" })]);
}

#[test]
fn the_columns_of_standalone_files_only_widen() {
    let mut stored = "{}".to_owned();
    let mut write = |value: &str| {
        let mut columns: FileColumns = serde_json::from_str(&stored).expect("columns");
        let files =
            standalone_files(BTreeMap::new(), true, &mut columns, vec![vec![&record(value)]]);
        assert_eq!(files.map(|files| files.len()), Ok(1));
        stored = json!(columns).to_string();
        json!(columns)["fields"][5]["type"].clone()
    };
    let values = [r#"{"n":1}"#, r#"{"n":0.5}"#, r#"{"n":2}"#, "{}", r#"{"n":"x"}"#, r#"{"n":3}"#];
    assert_eq!(values.map(&mut write), ["long", "double", "double", "double", "string", "string"]);
}
