//! Tests of the JSON decoder.

use datafusion::arrow::util::display::array_value_to_string;

use super::*;
use crate::types::FieldEncoding;

#[test]
fn a_known_shape_does_not_change_the_result_of_any_damaged_object() {
    let valid = br#"{"s": "a long string", "n": -10.5, "d": -10.25, "skipped": -0.25, "t": "a long string", "u": [1], "j": 7, "i": -120, "j": 999999999999999999 }"#;
    let selected = [
        Column::new("s", ColumnType::Text),
        Column::new("n", ColumnType::Double),
        Column::new("d", ColumnType::Decimal(38, 2)),
        Column::new("i", ColumnType::BigInt),
        Column::new("j", ColumnType::BigInt),
    ];
    for (index, byte) in (0..valid.len()).flat_map(|it| b"\"\\\n0-.e ,}\xc3".map(|byte| (it, byte)))
    {
        let mut damaged = *valid;
        damaged[index] = byte;
        let (mut fresh, mut trained) = (JsonColumns::new(&selected), JsonColumns::new(&selected));
        trained.push(valid).unwrap();
        trained.finish().unwrap();
        let results =
            [&mut fresh, &mut trained].map(|it| (it.push(&damaged), it.finish().unwrap()));
        assert_eq!(results[0], results[1], "{}", damaged.escape_ascii());
    }
}

#[test]
fn microseconds_are_read_in_place() {
    let mut columns =
        JsonColumns::new(&["us", "ms"].map(|it| Column::new(it, ColumnType::Timestamp)));
    columns.set_encodings(&[("us".to_owned(), FieldEncoding::Micros)].into(), "");
    columns.push(br#"{"us":7000,"ms":7}"#).unwrap();
    columns.push(br#"{"us":9223372036825200000}"#).unwrap_err();
    let arrays = columns.finish().unwrap();
    assert_eq!(arrays[0].to_data(), arrays[1].to_data());
}

#[test]
fn a_bad_row_leaves_no_trace_in_nested_columns() {
    let item = ColumnType::Struct(vec![Column::new("n", ColumnType::BigInt)]);
    let mut columns = JsonColumns::new(&[
        Column::new("text", ColumnType::Text),
        Column::new("items", ColumnType::List(Box::new(item))),
    ]);
    columns.push(br#"{"te\u0078t":"old","text":{"a": 1},"items":[{"n":"7"},null]}"#).unwrap();
    assert_eq!(
        columns.push(br#"{"text":"b","items":[{"n":1},{"n":1.5}]}"#).unwrap_err(),
        "field items.n is 1.5, which does not fit the type bigint"
    );
    for invalid in [&br#"{"text":"c"} x"#[..], br#"{"items":[{"n":1"#, b"", b"{\"text\":\"\xff\"}"]
    {
        columns.push(invalid).unwrap_err();
    }
    columns.push(br#"{"items":[{"n":9007199254740993}]}"#).unwrap();
    let arrays = columns.finish().unwrap();
    let row = |row| arrays.iter().map(move |it| array_value_to_string(it, row).unwrap());
    assert_eq!(
        row(0).chain(row(1)).collect::<Vec<_>>(),
        [r#"{"a": 1}"#, "[{n: 7}, ]", "", "[{n: 9007199254740993}]"]
    );
}
