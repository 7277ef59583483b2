//! Tests of reading CSV and JSON rows, however the bytes arrive and wherever reading restarts.

mod cells;
mod files;
mod layouts;

use encoding_rs::{GBK, SHIFT_JIS, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1250, WINDOWS_1252};
use keld_config::encoding_of;

use super::*;

const CSV: RowFormat = RowFormat::Csv { separator: None };

fn shown(row: &Row) -> String {
    match (&row.error, &row.item.key) {
        (Some(error), _) => format!("line {}: {error}: {}", row.line, row.item.text()),
        (None, Some(key)) => format!("{} {}", String::from_utf8_lossy(key), row.item.text()),
        (None, None) => row.item.text().into_owned(),
    }
}

/// Parses the rows in `bytes`, which are fed to the reader `chunk` bytes at a time. If `restarts`
/// is set, the reader is recreated from its checkpoint after each row.
fn read_in_chunks(
    options: &RowOptions,
    (bytes, named): (&[u8], &'static Encoding),
    chunk: usize,
    restarts: bool,
) -> Vec<String> {
    let (encoding, mark) = encoding_of(bytes, Some(named));
    let mut reader = RowReader::new(options.clone(), encoding, RowCheckpoint::start(mark as u64));
    let mut rows = Vec::new();
    loop {
        let rest = &bytes[usize::try_from(reader.read_position()).expect("small")..];
        let state = if rest.is_empty() { InputState::Closed } else { InputState::Open };
        match reader.next_row(state) {
            Some(row) => {
                rows.push(shown(&row));
                if restarts {
                    let stored = serde_json::to_string(&reader.checkpoint()).expect("JSON");
                    let checkpoint = serde_json::from_str(&stored).expect("a checkpoint");
                    reader = RowReader::new(options.clone(), encoding, checkpoint);
                }
            }
            None if rest.is_empty() => return rows,
            None => reader.push(&rest[..chunk.min(rest.len())]),
        }
    }
}

#[track_caller]
fn read_with(options: &RowOptions, bytes: &[u8]) -> Vec<String> {
    read_as(options, bytes, UTF_8)
}

#[track_caller]
fn read_as(options: &RowOptions, bytes: &[u8], named: &'static Encoding) -> Vec<String> {
    let rows = read_in_chunks(options, (bytes, named), usize::MAX, false);
    for (chunk, restarts) in [(1, false), (1, true), (3, false), (7, true), (usize::MAX, true)] {
        assert_eq!(
            read_in_chunks(options, (bytes, named), chunk, restarts),
            rows,
            "{chunk} {restarts}"
        );
    }

    let (encoding, mark) = encoding_of(bytes, Some(named));
    let mut reader = RowReader::new(options.clone(), encoding, RowCheckpoint::start(mark as u64));
    reader.prefer_text();
    reader.push(&bytes[mark..]);
    assert_eq!(cells::drain(&mut reader, InputState::Closed), rows, "as text");
    rows
}

#[track_caller]
fn read(format: RowFormat, text: &str) -> Vec<String> {
    read_with(&RowOptions::new(format, 1000), text.as_bytes())
}

fn utf_16(text: &str, order: &'static Encoding) -> Vec<u8> {
    let bytes = if order == UTF_16LE { u16::to_le_bytes } else { u16::to_be_bytes };
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn a_row_can_be_text_instead_of_a_tree() {
    let mut reader = cells::reader_of(&cells::typed(), "id,a\\b,c\n1.50,\"x\"\"\ny\",\n");
    reader.prefer_text();
    let row = reader.next_row(InputState::Closed).expect("a row");
    assert_eq!(row.item.value, Payload::Bytes(r#"{"id":1.50,"a\\b":"x\"\ny","c":null}"#.into()));
}

#[test]
fn a_table_is_the_same_however_a_spreadsheet_saved_it() {
    let options = RowOptions { key: Some("id".to_owned()), ..RowOptions::new(CSV, 1000) };
    let expected = [
        r#"007 {"id":"007","name":"Zoë \"€\"","n":"12345678901234567890.10"}"#,
        r#"{"id":"","name":"a,;\t\r\nb","n":""}"#,
    ];
    let template = "id| name |n¶007|\"Zoë \"\"€\"\"\"|12345678901234567890.10¶¶||¶|\"a,;\t\r\nb\"|";
    for separator in [",", ";", "\t", "|"] {
        for (end, last) in [("\n", "\n"), ("\r\n", ""), ("\r", "\r\r")] {
            let text = template.replace('|', separator).replace('¶', end) + last;
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes(),
                marked.as_bytes(),
                format!("sep={separator}{end}{text}").as_bytes(),
                &utf_16(&marked, UTF_16BE),
            ] {
                assert_eq!(read_with(&options, bytes), expected, "{bytes:?}");
            }
            assert_eq!(read_as(&options, &WINDOWS_1252.encode(&text).0, WINDOWS_1252), expected);
            assert_eq!(read_as(&options, &utf_16(&text, UTF_16LE), UTF_16LE), expected);
        }
    }
    let wide = utf_16("\u{feff}id\n😀\nż\n", UTF_16LE);
    assert_eq!(read_with(&options, &wide), [r#"😀 {"id":"😀"}"#, r#"ż {"id":"ż"}"#]);
}

#[test]
fn the_second_byte_of_a_character_is_no_syntax() {
    // In Shift_JIS, these end with the bytes of `|`, a backslash and `}`.
    let table = SHIFT_JIS.encode("a|b\nポ|表\n").0;
    assert_eq!(read_as(&RowOptions::new(CSV, 1000), &table, SHIFT_JIS), [r#"{"a":"ポ","b":"表"}"#]);
    let array = SHIFT_JIS.encode(r#"[{"a":"表"},"マ"]"#).0;
    let options = RowOptions::new(RowFormat::Json, 1000);
    assert_eq!(read_as(&options, &array, SHIFT_JIS), [r#"{"a":"表"}"#, r#""マ""#]);
}

#[test]
fn an_invalid_row_keeps_its_bytes_and_changes_no_other() {
    let options = RowOptions::new(CSV, 1000);
    let rejected = |line: u64, reason: &str, bytes: &[u8]| {
        format!("line {line}: the {reason}: {}", crate::lossless_text(bytes))
    };

    let rows = read_with(&options, b"a\nM\xc3\xbc\xa0\nK\xc3\xb6ln\n");
    assert_eq!(rows, [&rejected(2, "row is not valid UTF-8", b"M\xc3\xbc\xa0"), r#"{"a":"Köln"}"#]);
    let rows = read_as(&options, b"a\n\xbf\xe2\xb4\n\xbf\xe2\n\xbf", GBK);
    let reason = "row is not valid GBK";
    let expected =
        [&rejected(2, reason, b"\xbf\xe2\xb4\n"), r#"{"a":"库"}"#, &rejected(4, reason, b"\xbf")];
    assert_eq!(rows, expected);
    let rows = read_with(&options, b"Stra\xdfe\nx\n");
    assert_eq!(rows[1], rejected(2, "header row is not valid UTF-8", b"x"));
}

#[test]
fn every_column_gets_its_own_name() {
    let rows = read(CSV, "a,a,,a_2,\n1,2,3,4,\na,a,,a_2,\n");
    assert_eq!(rows, [r#"{"a":"1","a_3":"2","column_3":"3","a_2":"4"}"#]);
    let columns = vec!["x".to_owned(), "y".to_owned()];
    let options = RowOptions { columns, skip_lines: 2, ..RowOptions::new(CSV, 1000) };
    assert_eq!(
        read_as(&options, b"Title \"\r\n\r\n1;\xb3\r\n", WINDOWS_1250),
        [r#"{"x":"1","y":"ł"}"#]
    );
}

#[test]
fn a_space_belongs_to_the_separator_only_if_the_header_has_it() {
    assert_eq!(read(CSV, "a, b, c\n 1, 2,  3\n"), [r#"{"a":" 1","b":"2","c":" 3"}"#]);
    assert_eq!(read(CSV, "a, b,c\n 1, 2,  3\n"), [r#"{"a":" 1","b":" 2","c":"  3"}"#]);
}

#[test]
fn an_invalid_row_is_returned_and_the_next_is_read() {
    assert_eq!(
        read(CSV, "Report;;\na,b\n1\n1,2,,\n1,2,3\r\n\"4,5\n6,7"),
        [
            "line 1: the row looks like a title or a comment, not a header with column names: Report;;",
            r#"{"a":"1","b":null}"#,
            r#"{"a":"1","b":"2"}"#,
            "line 5: the row has 3 fields, but the header has 2: 1,2,3",
            "line 6: a quoted field has no closing quote: \"4,5",
            r#"{"a":"6","b":"7"}"#,
        ]
    );
    let rows = read_with(&RowOptions::new(CSV, 8), b"a,b\n\"1,2\n3,4\n0123456789ab\n5,6\n");
    let ends: Vec<_> = rows.iter().filter_map(|row| row.rsplit(": ").next()).collect();
    assert_eq!(ends, ["\"1,2", r#"{"a":"3","b":"4"}"#, "01234567", "89ab", r#"{"a":"5","b":"6"}"#]);
    let options = RowOptions { key: Some("ID".to_owned()), ..RowOptions::new(CSV, 1000) };
    let rows = read_with(&options, b"id,n\n1,2\n");
    assert_eq!(rows, ["line 2: the key `ID` is missing: the fields are `id`, `n`: 1,2"]);
}

#[test]
fn a_title_or_a_wrong_separator_does_not_merge_columns() {
    let tsv = RowFormat::Csv { separator: Some(b'\t') };
    for (format, text, reason) in [
        (CSV, "Report\n\nid;n\n", "line 3: the row is separated by ';'"),
        (CSV, "Sales, May\nid\tn\n", "line 2: the row is separated by '\\t'"),
        (CSV, "Report;\n", "line 1: the row looks like a title"),
        (tsv, "id,n\n1,2\n", "line 2: the row is separated by ','"),
    ] {
        let rows = read(format, text);
        assert!(matches!(&rows[..], [row] if row.starts_with(reason)), "{rows:?}");
    }
    assert_eq!(read(CSV, "note\n\"a;b\"\n"), [r#"{"note":"a;b"}"#]);
    assert_eq!(read(tsv, "note\na;b\n"), [r#"{"note":"a;b"}"#]);
    assert_eq!(read(CSV, ",n\n0,1\n"), [r#"{"column_1":"0","n":"1"}"#]);
}

#[test]
fn an_unterminated_row_is_emitted_when_idle_only_if_it_has_all_columns() {
    let mut reader = RowReader::new(RowOptions::new(CSV, 1000), UTF_8, RowCheckpoint::start(0));
    let mut push = |text: &str, state| {
        reader.push(text.as_bytes());
        std::iter::from_fn(|| reader.next_row(state)).map(|row| shown(&row)).collect::<String>()
    };
    assert_eq!(push("a,b\n1", InputState::Idle), "");
    assert_eq!(push(",\"2", InputState::Idle), "");
    assert_eq!(push("\"", InputState::Open), "");
    assert_eq!(push("", InputState::Idle), r#"{"a":"1","b":"2"}"#);
    assert_eq!(push("\n3,4", InputState::Idle), r#"{"a":"3","b":"4"}"#);
    assert!(push("5\n", InputState::Open).ends_with("was already processed: 5"));
    assert_eq!(push("6,7\n", InputState::Open), r#"{"a":"6","b":"7"}"#);
}

#[test]
fn each_item_of_an_array_is_a_record() {
    let text = "[\r\n {\"id\": 1.10, \"a\": [ \"] \\\" ,\\\\\" ]},\n 12345678901234567890123,[ ], \"é\",null]";
    let expected =
        [r#"{"id":1.10,"a":["] \" ,\\"]}"#, "12345678901234567890123", "[]", "\"é\"", "null"];
    let options = RowOptions::new(RowFormat::Json, 1000);
    assert_eq!(read_with(&options, text.as_bytes()), expected);
    assert_eq!(read_as(&options, &utf_16(text, UTF_16LE), UTF_16LE), expected);
    assert_eq!(read(RowFormat::Json, "{\n\"a\": 1}\n[]\n{}\n5"), [r#"{"a":1}"#, "{}", "5"]);
    let options = RowOptions { key: Some("id".to_owned()), ..options };
    assert_eq!(read_with(&options, br#"[{"id":7}]"#), [r#"7 {"id":7}"#]);
}

#[test]
fn an_invalid_item_is_returned_and_the_next_is_read() {
    assert_eq!(
        read(RowFormat::Json, "[{\n\"a\":},\n1,{\"b\""),
        [
            "line 1: the item is not valid JSON: expected value on line 2: {\n\"a\":}",
            "1",
            "line 3: the input ends before the closing bracket: {\"b\"",
        ]
    );
    assert_eq!(
        read(RowFormat::Json, "[1,")[1],
        "line 1: the input ends before the closing bracket: "
    );
    let rows = read_with(&RowOptions::new(RowFormat::Json, 8), br#"[{"a":"01,]456789"},2]"#);
    let ends: Vec<_> = rows.iter().filter_map(|row| row.rsplit(": ").next()).collect();
    assert_eq!(ends, [r#"{"a":"01"#, ",]456789", "\"}", "2"]);
    let deep = format!("[{}{}]", "[".repeat(200), "]".repeat(200));
    assert!(read(RowFormat::Json, &deep)[0].contains("recursion limit"));
}

#[test]
fn an_item_that_is_not_text_has_the_line_of_its_invalid_byte() {
    let rows = read_with(&RowOptions::new(RowFormat::Json, 1000), b"\n{\r\n\"a\":\n\"\xe9\"\n}");
    assert!(rows[0].starts_with("line 4: the row is not valid UTF-8"), "{rows:?}");
}

#[test]
fn a_cell_that_continues_after_its_quotes_keeps_them() {
    let rows = read(CSV, "a\tb\tc\n\"Best\" pizza\t\"x \"\"y\"\"\"\t\"1\" or \"2\"\r\n");
    assert_eq!(rows, [r#"{"a":"\"Best\" pizza","b":"x \"y\"","c":"\"1\" or \"2\""}"#]);
}
