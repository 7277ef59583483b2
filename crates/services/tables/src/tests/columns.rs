//! Tests of column types, widening and statistics.

use std::sync::Arc;

use keld_schemas::{Format, Schema};
use serde_json::{Value, json};

use super::{MemoryTable, record, rules};
use crate::{
    ColumnRules, Mode, Record, RecordError, TimeTransform, parse_column_setting, write_data_files,
};

pub(super) fn declaring(columns: &[(&str, &str)]) -> ColumnRules {
    let types = columns
        .iter()
        .map(|(name, kind)| ((*name).into(), parse_column_setting(kind).expect("a type")));
    ColumnRules { declared: types.collect(), ..rules(Mode::Append) }
}

#[test]
fn values_are_stored_unchanged() {
    let mut table = MemoryTable::new(declaring(&[("cents", "decimal(5,2)"), ("raw", "binary")]));
    let avro = r#"{"type":"record","name":"a","fields":[
        {"name":"until","type":{"type":"long","logicalType":"timestamp-millis"}},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":12,"scale":2}},
        {"name":"blob","type":"bytes"}]}"#;
    let types = Schema::parse(Format::Avro, avro, &[]).expect("a schema").types(&[]);
    let value = r#"{"until":253402214400000,"at":"9999-12-31T00:00:00Z","lat":51.248178375505404,
        "wei":123456789012345678901,"amount":-1234567890.123456789,"huge":1e999,"cents":"19.9",
        "price":"\u00ff\u0085","blob":"\u0080","raw":"gQ==","_partition":1,"_file":2}"#;
    let headers = vec![("h".into(), Some(b"\x82"[..].into())), ("h".into(), None)];
    assert_eq!(
        table.write([Record { key: Some(b"\x80"[..].into()), types, headers, ..record(value) }]),
        []
    );
    let expected = json!({
        "_key": "base64:gA==", "_other": r#"{"_partition":1,"_file":2}"#,
        "_headers": [{ "key": "h", "value": "base64:gg==" }, { "key": "h" }],
        "until": 253_402_214_400_000_000_i64, "at": 253_402_214_400_000_000_i64,
        "lat": 51.248_178_375_505_404, "wei": "123456789012345678901",
        "amount": "-1234567890.123456789000000000", "huge": "1e+999", "cents": "19.90",
        "price": "-1.23", "blob": "base64:gA==", "raw": "base64:gQ==",
    });
    assert_eq!(table.rows(), [expected]);
    let types = ["wei", "price", "blob", "_partition"].map(|name| table.column_type(name));
    assert_eq!(types, ["decimal(38, 0)", "decimal(12, 2)", "binary", ""]);
    let errors = table.append(&[r#"{"cents":1.001}"#, r#"{"raw":1}"#]);
    let field = |error: &RecordError| error.to_string().split('`').nth(1).map(str::to_owned);
    assert_eq!(errors.iter().filter_map(field).collect::<Vec<_>>(), ["cents", "raw"]);
    assert_eq!(table.rows().len(), 1);
}

#[test]
fn the_unit_of_a_numeric_time_comes_from_the_setting() {
    let mut table = MemoryTable::new(declaring(&[("ms", "time(ms)")]));
    let avro = r#"{"type":"record","name":"a","fields":[{"name":"ms","type":"long"}]}"#;
    let schema = Schema::parse(Format::Avro, avro, &[]).expect("a schema");
    let types = schema.types(&[]);
    assert_eq!(table.write([Record { types, ..record(r#"{"ms":86400000}"#) }]), []);
    assert_eq!(table.rows(), [json!({ "ms": 86_400_000_000_i64 })]);
}

#[test]
fn a_time_with_nanoseconds_is_also_stored_in_the_other_column() {
    let mut table = MemoryTable::new(declaring(&[("n", "time")]));
    let exact = r#"{"at":"1970-01-01T00:00:01.000001000Z","n":1798113600000001000}"#;
    let finer = r#"{"at":"1970-01-01T00:00:01.0000011Z","n":1798113600000001001,"s":{"l":["1970-01-01T00:00:00.000000001Z"]}}"#;
    assert_eq!(table.append(&[exact, finer]), []);
    let (at, n) = (1_000_001, 1_798_113_600_000_001_i64);
    let second = json!({ "_other": finer, "at": at, "n": n, "s": { "l": [0] } });
    assert_eq!(table.rows(), [json!({ "at": at, "n": n }), second]);

    table.rules = Arc::new(declaring(&[("at", "text"), ("n", "time"), ("new", "long")]));
    assert_eq!(table.layout().ignored_declarations().collect::<Vec<_>>(), ["at"]);
}

#[test]
fn nested_values_survive_new_fields_and_compaction() {
    let mut table = MemoryTable::new(declaring(&[("m", "map<list<long>>")]));
    let values = [
        json!({ "s": { "a": 1 }, "l": [[1, null], [], null, [2]] }),
        json!({ "s": {}, "l": [], "items": [{ "n": 1, "tags": ["x", "y"] }, null, {}] }),
        json!({ "s": { "b": { "c": true } }, "items": [{ "tags": [] }, { "n": 2, "more": 0.5 }] }),
        json!({}),
    ];
    let mut expected = Vec::new();
    for value in values.iter().cycle().take(7) {
        assert_eq!(table.append(&[&*value.to_string(); 300]), []);
        expected.extend(std::iter::repeat_n(value.clone(), 300));
    }
    table.append(&[r#"{"m":{"a":[1,2],"b":null}}"#]);
    expected.push(json!({ "m": [{ "key": "a", "value": [1, 2] }, { "key": "b" }] }));
    assert!(table.rows() == expected);
    assert!(table.compact().is_some() && table.rows() == expected);
    assert_eq!(
        (table.table.data_files().count(), &*table.column_type("l")),
        (1, "list<list<long>>")
    );
}

#[test]
fn a_file_that_is_larger_than_its_first_read_is_fetched_by_range() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    let text = |n: u32| {
        (0..40)
            .map(|it| {
                let hash = crate::key_positions::key_hash(&(n * 40 + it).to_le_bytes());
                keld_types::base64::encode(&hash.map(u32::to_be_bytes).concat())
            })
            .collect::<String>()
    };
    let values: Vec<Value> = (0..700).map(|n| json!({ "n": n, "text": text(n) })).collect();
    table.write(values.iter().map(|value| record(&value.to_string())));
    assert!(table.table.data_files().all(|file| file.bytes > 400_000) && table.rows() == values);
}

#[test]
fn columns_are_widened_without_changing_a_value() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table
        .append(&[r#"{"price":10,"id":9007199254740993,"s":{"at":"2026-01-01T00:00:00Z","n":1}}"#]);
    assert_eq!(table.append(&[r#"{"price":19.99,"s":{"n":0.5}}"#]), []);
    assert_eq!(table.append(&[r#"{"id":0.5}"#]), []);
    let first = json!({ "price": 10.0, "id": "9007199254740993", "s": { "at": 1_767_225_600_000_000_i64, "n": 1.0 } });
    assert_eq!(
        table.rows(),
        [first, json!({ "price": 19.99, "s": { "n": 0.5 } }), json!({ "id": "0.5" })]
    );

    let mut large = MemoryTable::new(ColumnRules { rewrite_bytes_max: 1, ..rules(Mode::Append) });
    large.append(&[r#"{"price":10,"mixed":1}"#, r#"{"mixed":"one"}"#]);
    let errors = large.append(&[r#"{"price":19.99}"#]);
    assert!(errors[0].to_string().contains("raise sink.rewrite.bytes"), "{errors:?}");
    assert!(large.layout().must_stop(&errors[0]));
    large.rules = Arc::new(ColumnRules { keeps_mismatches: true, ..(*large.rules).clone() });
    assert_eq!(large.append(&[r#"{"price":19.99}"#]), []);
    let expected = [
        json!({ "price": 10, "mixed": "1" }),
        json!({ "mixed": "one" }),
        json!({ "_other": r#"{"price":19.99}"# }),
    ];
    assert_eq!(large.rows(), expected);
}

#[test]
fn infinity_beside_numbers_makes_a_new_column_of_doubles() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    let errors = table.append(&[
        r#"{"first":"Infinity","later":1,"alone":"-Infinity","word":"Infinity"}"#,
        r#"{"first":2.5,"later":"-Infinity","word":"Focus"}"#,
    ]);
    assert_eq!(errors, []);
    let types = ["first", "later", "alone", "word"].map(|name| table.column_type(name));
    assert_eq!(types, ["double", "double", "double", "string"]);
    let expected = [
        json!({ "first": "inf", "later": 1.0, "alone": "-inf", "word": "Infinity" }),
        json!({ "first": 2.5, "later": "-inf", "word": "Focus" }),
    ];
    assert_eq!(table.rows(), expected);
}

#[test]
fn promotions_keep_the_field_ids_and_the_files() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let wrapped = |key: &'static str, [int, float, precision]: [&str; 3], payload: Value| {
        let parameters = json!({ "scale": "1", "connect.decimal.precision": precision });
        let fields = json!([
            { "field": "i", "type": int }, { "field": "f", "type": float },
            { "field": "d", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": parameters },
        ]);
        let value = json!({ "schema": { "type": "struct", "fields": fields }, "payload": payload });
        Record { key: Some(key.into()), ..record(&value.to_string()) }
    };
    table.write([wrapped("a", ["int32", "float", "3"], json!({ "i": 1, "f": 0.5, "d": "AQ==" }))]);
    let before = table.table.clone();
    table.write([wrapped(
        "b",
        ["int64", "double", "20"],
        json!({ "i": 1_i64 << 40, "f": 0.1, "d": "AQAA" }),
    )]);
    assert_eq!(
        ["i", "f", "d"].map(|name| table.column_type(name)),
        ["long", "double", "decimal(20, 1)"]
    );
    assert_eq!((table.table.schema().last_id, table.table.version()), (before.schema().last_id, 2));
    let second = json!({ "_key": "b", "i": 1_i64 << 40, "f": 0.1, "d": "6553.6" });
    assert_eq!(table.rows(), [json!({ "_key": "a", "i": 1, "f": 0.5, "d": "0.1" }), second]);
}

#[test]
fn each_partition_gets_a_file_whose_bounds_cover_its_values() {
    let partitioning = Some((TimeTransform::Day, "at".to_owned()));
    let table = MemoryTable::new(ColumnRules { partitioning, ..rules(Mode::Append) });
    let values = [
        json!({ "n": 7, "text": "b", "at": "2025-06-24T12:00:00Z" }),
        json!({ "n": null, "text": { "a": 1 }, "at": 1_750_766_400_000_i64 }),
        json!({ "text": "a".repeat(40), "at": "2025-06-24T12:00:00Z" }),
        json!({ "n": -3, "text": "ż".repeat(17), "at": "2025-06-24T12:00:00Z" }),
        json!({ "at": "2025-06-25T00:00:00Z" }),
        json!({}),
    ];
    let mut layout = table.layout();
    let row = |(offset, value): (i64, &Value)| {
        Arc::new(layout.admit(Record { offset, ..record(&value.to_string()) }).expect("a row"))
            .into()
    };
    let rows: Vec<_> = (0..).zip(&values).map(row).collect();
    let crate::Evolution::Extended(schema) = layout.evolve(&rows) else { panic!("no rewrite") };
    let change = layout.change(schema).expect("a change");
    let files = write_data_files(&layout, &change, &rows, &Default::default(), "t").expect("files");
    let days: Vec<_> = files.iter().map(|it| (it.file.partition.values[0], it.file.rows)).collect();
    assert_eq!(days, [(None, 1), (Some(20_263), 4), (Some(20_264), 1)]);
    let stats = |name: &str| {
        let id = change.schema.find(name).expect("a column").id;
        let stats = files[1].file.columns.iter().find(|it| it.id == id).expect("statistics");
        (stats.lower.clone().expect("a bound"), stats.upper.clone().expect("a bound"), stats.nulls)
    };
    let long = |value: i64| value.to_le_bytes().to_vec();
    assert_eq!(stats("n"), (long(-3), long(7), 2));
    assert_eq!(stats("at"), (long(1_750_766_400_000_000), long(1_750_766_400_000_000), 0));
    assert_eq!(
        stats("text"),
        ("a".repeat(16).into(), format!("{}\u{17d}", "ż".repeat(15)).into(), 0)
    );
}

#[test]
fn fields_whose_names_would_make_the_schema_invalid_go_to_the_other_column() {
    let partitioning = Some((TimeTransform::Day, "_time".to_owned()));
    let mut table = MemoryTable::new(ColumnRules { partitioning, ..rules(Mode::Append) });
    table.append(&[r#"{"a.b":1,"l.element":1,"é":1}"#]);
    let deep = format!("{}1{}", "[".repeat(100), "]".repeat(100));
    let value = r#"{"a":{"b":2,"c":3},"l":[4],"É":5,"_time_day":6,"":7,"deep":DEEP}"#;
    assert_eq!(table.append(&[&value.replace("DEEP", &deep)]), []);
    let row = table.rows().remove(1);
    assert_eq!((&row["a"], &row["l"]), (&json!({ "c": 3 }), &json!("[4]")));
    assert_eq!(row["_other"], r#"{"a":{"b":2,"c":3},"É":5,"_time_day":6,"":7}"#);
    assert_eq!(table.column_type("deep").matches("list").count(), 8);
}

#[test]
fn a_row_is_stored_the_same_whether_or_not_its_columns_exist() {
    let long = format!(r#"{{"n":1,"text":"{}"}}"#, "x".repeat(2000));
    for value in [
        r#"{"n":1,"x":0.5,"ok":true,"text":"a","list":[{"a":1},null]}"#,
        r#"{"at":"2026-01-01T00:00:00.123456789Z"}"#,
        r#"{"n":1,"_offset":7}"#,
        r#"{"never":null,"n":1}"#,
        &long,
    ] {
        let mut table = MemoryTable::new(rules(Mode::Append));
        for batch in [&[value][..], &[value], &[value, r#"{"new":1}"#]] {
            assert!(table.append(batch).is_empty());
        }

        let mut rows = table.rows();
        rows.retain(|row| row.get("new").is_none());
        assert_eq!(rows, vec![rows[0].clone(); 3]);
    }
}

#[test]
fn a_row_of_short_values_is_converted_once() {
    let field = |number: usize| (format!("f{number}"), json!(format!("value {number}")));
    let wide: Value = (0..300).map(field).collect();
    for keeps_mismatches in [false, true] {
        for value in [&wide, &json!({ "never": null, "n": 1 })] {
            let mut table =
                MemoryTable::new(ColumnRules { keeps_mismatches, ..rules(Mode::Append) });
            let text = value.to_string();
            assert_eq!(table.append(&[text.as_str()]), []);

            let row = table.layout().admit(record(&text)).expect("a row");
            assert!(row.fitted.is_some_and(|it| it.values.is_some()), "{text}");
        }
    }
}

#[test]
fn a_later_row_widens_a_column_for_the_rows_that_fitted_too() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&[r#"{"n":1,"late":null}"#]);
    let values = [r#"{"n":9007199254740993,"late":null}"#, r#"{"n":0.5,"late":true}"#];
    assert_eq!(table.append(&values), []);

    assert_eq!(["n", "late"].map(|name| table.column_type(name)), ["decimal(38, 18)", "boolean"]);
    assert_eq!(table.rows()[1], json!({ "n": "9007199254740993.000000000000000000" }));
}
