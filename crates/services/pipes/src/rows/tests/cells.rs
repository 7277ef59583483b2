//! Tests of quotes, column types and the rows that are not data.

use serde_json::Value;

use super::*;

const TSV: RowFormat = RowFormat::Csv { separator: Some(b'\t') };

pub(super) fn typed() -> RowOptions {
    RowOptions { infers_types: true, ..RowOptions::new(CSV, 1000) }
}

/// A reader that has been given `text`.
pub(super) fn reader_of(options: &RowOptions, text: &str) -> RowReader {
    let mut reader = RowReader::new(options.clone(), UTF_8, RowCheckpoint::start(0));
    reader.push(text.as_bytes());
    reader
}

pub(super) fn drain(reader: &mut RowReader, state: InputState) -> Vec<String> {
    std::iter::from_fn(|| reader.next_row(state)).map(|row| shown(&row)).collect()
}

pub(super) fn warning(options: &RowOptions, text: &str) -> String {
    let mut reader = reader_of(options, text);
    drain(&mut reader, InputState::Closed);
    reader.take_warning().unwrap_or_default()
}

/// The values of each row, joined by `/`.
#[track_caller]
fn values(format: RowFormat, text: &str) -> Vec<String> {
    let joined = |row: String| match serde_json::from_str(&row) {
        Ok(Value::Object(cells)) => {
            cells.values().map(|it| it.as_str().unwrap_or("null")).collect::<Vec<_>>().join("/")
        }
        _ => row,
    };
    read(format, text).into_iter().map(joined).collect()
}

#[test]
fn a_stray_quote_in_tsv_is_text() {
    for rows in [
        "1/\"Night/1990\n2/Harbour/1991\n3/The 12\" single/1992",
        "1/\"Night/1990\n2/Harbour/1991",
        "1/\"Night/1990\n2/Single 12\"/1991",
        "1/\"Night/1990\n2/Single/12\"",
        "1/a/\"Night\n2/b/12\"",
        "1/\"/1990\n2/\"/1991",
        "1/\"Night/12\"",
        "1/\"Night/1990\n2/\"Yes\"/1991",
        "1/\"Yes\"/1990\n2/12\" single/1991",
    ] {
        let text = format!("id/title/year\n{rows}\n").replace('/', "\t");
        assert_eq!(values(TSV, &text), rows.lines().collect::<Vec<_>>());
    }
    assert_eq!(values(CSV, "size 12\"\tn\n1\t2\n"), ["1/2"]);
}

#[test]
fn tsv_that_a_spreadsheet_quoted_keeps_its_cells() {
    for cell in ["a\nb", "a\tb", "a\tb\nc\td", "12\" single", "\"Night", "a, b", "a\r\n\r\n"] {
        let text = format!("id\ttitle\tyear\n1\t\"{}\"\t1990\n", cell.replace('"', "\"\""));
        assert_eq!(values(TSV, &text), [format!("1/{cell}/1990")]);
    }
    assert_eq!(values(TSV, "id\tcode\n1\t\"if\n\tthen\"\n"), ["1/if\n\tthen"]);
}

#[test]
fn a_stray_quote_in_csv_costs_only_its_line() {
    let rows = values(CSV, "id,title\n1,\"Night\n2,Harbour\n3,\"a, b\"\n4,\"a, b\" c\n");
    let error = "line 2: a quoted field has no closing quote: 1,\"Night";
    assert_eq!(rows, [error, "2/Harbour", "3/a, b", "4/\"a, b\" c"]);
    assert_eq!(values(CSV, "id,to\n1,\"Main St\nRome, IT\"\n"), ["1/Main St\nRome, IT"]);
    assert_eq!(values(CSV, "id, \"a, b\"\n1, \"c, d\"\n"), ["1/c, d"]);
}

#[test]
fn a_file_that_stays_open_holds_back_only_an_unfinished_row() {
    let options = RowOptions::new(CSV, 10_000);
    let mut reader = reader_of(&options, "id\tt\n1\t\"Night\n2\tHarbour\n3\t\"half\n");
    assert_eq!(drain(&mut reader, InputState::Paused).len(), 2);
    assert_eq!(drain(&mut reader, InputState::Idle).len(), 0);
    assert!(reader.take_warning().is_some_and(|it| it.starts_with("line 4 is not read yet")));

    // A writer's buffer ends in the last cell.
    let mut reader = reader_of(&options, &format!("a,b\n{},19.", "x".repeat(4088)));
    assert_eq!(drain(&mut reader, InputState::Idle).len(), 0);
    reader.push(b"99\n");
    assert!(drain(&mut reader, InputState::Paused)[0].ends_with(r#""b":"19.99"}"#));

    let mut reader = reader_of(&options, "time,temp\ns,°C\n");
    assert_eq!(drain(&mut reader, InputState::Paused).len(), 0);
    reader.push(b"1,20\n");
    assert_eq!(drain(&mut reader, InputState::Paused), [r#"{"time":"1","temp":"20"}"#]);
}

#[test]
fn a_writer_that_ends_its_rows_may_stall_in_the_last_cell() {
    let options = RowOptions::new(CSV, 1000);
    let write = |reader: &mut RowReader, text: &str| {
        reader.push(text.as_bytes());
        [drain(reader, InputState::Paused), drain(reader, InputState::Idle)].concat()
    };

    let mut reader = reader_of(&options, "id,price\n");
    for row in ["1,5\n", "2,6\r\n", "3,7\n"] {
        assert_eq!(write(&mut reader, row).len(), 1);
    }
    let mut reader = RowReader::new(options.clone(), UTF_8, reader.checkpoint());
    assert_eq!(write(&mut reader, "4,19.").len(), 0);
    assert_eq!(write(&mut reader, "99\n"), [r#"{"id":"4","price":"19.99"}"#]);

    // The first stall looks like a saved spreadsheet, but a second one does not.
    let mut reader = reader_of(&options, "id,price\n");
    assert_eq!(write(&mut reader, "1,19.").len(), 1);
    assert_eq!(write(&mut reader, "99\n2,29.").len(), 1);
    assert_eq!(write(&mut reader, "99\n"), [r#"{"id":"2","price":"29.99"}"#]);
}

#[test]
fn the_column_decides_what_a_cell_means() {
    for (cells, expected) in [
        ("9.50 NaN NA #N/A - #DIV/0! 100", "9.50 null null null null null 100"),
        ("NA null 1", "null null 1"),
        ("inf -Infinity 1", "'Infinity' '-Infinity' 1"),
        ("1e-05 1E+05 2.5E-01 100", "1e-05 1e+05 2.5e-01 100"),
        (".5 +2 −3 1e5 1,234 1,234,567.5", "0.5 2 -3 1e+5 1234 1234567.5"),
        ("-12345678901234567890123", "-12345678901234567890123"),
        ("TRUE false NA", "true false null"),
        ("DE NA None", "'DE' 'NA' 'None'"),
        ("NA NA", "'NA' 'NA'"),
        ("NaN NaN", "null null"),
        ("INF ERR", "'INF' 'ERR'"),
        ("10115 01067", "'10115' '01067'"),
        ("02134 10115 1010", "'02134' '10115' '1010'"),
        ("12E3 1E+05 450", "'12E3' '1E+05' '450'"),
        ("+48 +49", "'+48' '+49'"),
        ("1,234 567", "'1,234' '567'"),
        ("12 12a true", "'12' '12a' 'true'"),
    ] {
        let rows = cells.split(' ').map(|cell| format!("7;{cell}\n")).collect::<Vec<_>>().concat();
        let rows = read_with(&typed(), format!("id;x\n{rows}").as_bytes());
        let found =
            rows.iter().map(|row| row[r#"{"id":7,"x":"#.len()..row.len() - 1].replace('"', "'"));
        assert_eq!(found.collect::<Vec<_>>().join(" ").to_lowercase(), expected.to_lowercase());
    }

    let comma = RowOptions { decimal_mark: DecimalMark::Comma, ..typed() };
    assert_eq!(read_with(&comma, b"a;b\n1.234,5;1.500\n"), [r#"{"a":1234.5,"b":"1.500"}"#]);
}

#[test]
fn a_warning_names_the_cell_that_makes_numbers_text() {
    for (table, start) in [
        ("id;x\r\n1;9.5\r\n2;about 5\r\n3;7\r\n", "line 3 has a cell that is not a plain number"),
        ("id,v\n1,1e400\n2,0x10\n3,2.5\n", "line 2 has a cell that is not a plain number"),
        ("id,v\n1,2\n2,0x10\n3,0x11\n4,0x12\n", "line 3 has a cell that is not a plain number"),
        ("id,v\n1,1e400\n", "line 2 has a cell that is not a plain number"),
        ("id;x\n1;80\n2;007\n", "line 3 has a cell that is not a plain number"),
        ("id;x\n1;$9.5\n", "line 2 has a cell that is not a plain number"),
        ("id;x\n1;9\n2;9,5\n", "line 3 has a decimal comma"),
        ("id;x\n1;1,234\n", "line 2 has a mark that may separate thousands"),
        ("id;x\n1;31.01.2026\n", "line 2 has a date that is not in ISO 8601"),
        ("id;x\n1;#REF!\n2;5\n", "line 2 has a spreadsheet error"),
    ] {
        let found = warning(&typed(), table);
        assert!(found.starts_with(start), "{found}");
    }
    assert_eq!(warning(&typed(), "id;zip;x;tel\n1;10115;NA;+48\n2;01067;5;+49\n"), "");

    let mut reader = reader_of(&typed(), "id,x\n1,5\n");
    drain(&mut reader, InputState::Paused);
    reader.push(b"2,NA\n3,tbd\n");
    let rows = drain(&mut reader, InputState::Paused);
    assert_eq!(rows, [r#"{"id":2,"x":null}"#, r#"{"id":3,"x":"tbd"}"#]);
    assert!(reader.take_warning().is_some_and(|it| it.starts_with("line 4 has text in column")));
}

#[test]
fn the_rows_of_a_header_are_not_data() {
    let clean = [r#"{"item":"lamp","weight":2,"price":9.5}"#; 2];
    let data = "lamp,2,9.5\n";
    for header in [
        "item,weight,price\n,kg,EUR\n",
        "item,weight,price\nunit,[kg/m²],\n",
        "item,weight,price\n----,------,-----\n",
        "Details,,Values\nitem,weight,price\n",
        "Details,Values,Values\nitem,weight,price\n,(kg),($)\n",
        "\u{feff}\"item\",weight,price\n",
    ] {
        for text in [format!("{header}{data}{data}"), format!("{header}{data}{header}{data}")] {
            assert_eq!(read_with(&typed(), text.as_bytes()), clean, "{text}");
        }
    }

    assert_eq!(read(CSV, "```csv\nid,n\n1,2\n```\n"), [r#"{"id":"1","n":"2"}"#]);
    for table in ["```csv\nid,n\n1,2\n1,2\n```\n", &"sep=;\nid;n\n1;2\n".repeat(2)] {
        assert_eq!(read_with(&typed(), table.as_bytes()), [r#"{"id":1,"n":2}"#; 2]);
    }
    let rows = read(CSV, "id,n\n1,2\nID, N\n3,4\nn,id,x\n6,5,a\n");
    assert_eq!(rows[1..], [r#"{"id":"3","n":"4"}"#, r#"{"n":"6","id":"5","x":"a"}"#]);
    let rows = read(CSV, ",In,,Out,\nday,min,max,min,max\nMo,1,2,3,4\n");
    assert_eq!(rows, [r#"{"day":"Mo","In min":"1","In max":"2","Out min":"3","Out max":"4"}"#]);
}

#[test]
fn data_is_never_taken_for_a_header() {
    for table in [
        "name,score\nAnn,absent\nBob,5",
        "name,score\nAnn,krank\nBob,5",
        "name,a,b\nAnn,absent,sick\nBob,5,6",
        "name,a,b\nAnn,NA,n/a\nBob,5,6",
        "item,price\nlamp,price on request\ndesk,5",
        "name,grade\nAnn,A\nBob,5",
        "user,limit\nadmin,max\nbob,5",
        "key,value\nname,Keld\nport,9092",
        "from,to\nkg,g\nm,cm",
        "from,to\nEUR,USD",
        "size,unit,n\nS,kg,\nM,g,2",
        "source,n\n(none),(not set)\nmail,2",
        "home,away\nRome,Oslo\naway,home",
        "id,en\nname,Name\nID,EN",
        "word\napple\nword",
        "country,2023,2024\nDE,5,6",
        "0,1\n5,6",
    ] {
        let options = RowOptions { skips_non_data: true, ..RowOptions::new(CSV, 1000) };
        let rows = read_with(&options, table.as_bytes());
        assert_eq!(rows.len(), table.lines().count() - 1, "{table}");
        assert!(rows.iter().all(|row| row.starts_with('{')), "{rows:?}");
    }
}

#[test]
fn a_doubtful_header_is_an_error_until_the_user_decides() {
    let with_rows = |rows| RowOptions { header_rows: Some(rows), ..RowOptions::new(CSV, 1000) };
    for table in [
        "Item,Stock\nname,count\nlamp,2\n",
        "key,value\nunit,kg\nport,9092\n",
        "a,b,c\nvara,vikt,pris\nlamp,2,3\n",
        "id,en\nID,EN\nname,Name\n",
        "Order ID,Ship To\norder_id,ship_to\nA,Rome\n",
    ] {
        let rows = read(CSV, table);
        assert!(rows[0].starts_with("line 2: the row looks like a second header"), "{rows:?}");
        assert_eq!(read_with(&with_rows(2), table.as_bytes()), rows[1..]);
        assert_eq!(read_with(&with_rows(1), table.as_bytes()).len(), 2);
    }

    let headless = "1,Ann,9.5\n2,Bob,7\n";
    let rows = read(CSV, headless);
    assert_eq!(rows.iter().filter(|row| row.contains("has no header")).count(), 2, "{rows:?}");
    assert_eq!(
        read_with(&with_rows(1), headless.as_bytes()),
        [r#"{"1":"2","Ann":"Bob","9.5":"7"}"#]
    );
}

#[test]
fn the_only_word_of_a_long_column_is_an_error_in_its_first_row() {
    let options = RowOptions { skips_non_data: true, ..RowOptions::new(CSV, 1000) };
    let table = format!("a,b\nvara,vikt\n{}", "lamp,2\n".repeat(20));
    let rows = read_with(&options, table.as_bytes());
    assert!(rows[0].starts_with("line 2: the row looks like a second header"), "{rows:?}");
    assert_eq!(rows[1..], [r#"{"a":"lamp","b":"2"}"#; 20]);

    assert_eq!(read(CSV, &format!("{table}desk,tung\n"))[0], r#"{"a":"vara","b":"vikt"}"#);
    assert_eq!(read(CSV, &table.replace("vara,vikt", "AR,X"))[0], r#"{"a":"AR","b":"X"}"#);
}

#[test]
fn only_the_sums_make_a_row_totals() {
    let options = RowOptions { rejects_totals: true, ..typed() };
    let rejected = |table: &str| {
        let rows = drain(&mut reader_of(&options, table), InputState::Closed);
        rows.iter().filter(|row| row.contains("has the totals")).count()
    };
    assert_eq!(rejected("a;n\nx;$1,000.50\ny;$2.00\nTotal:;$1,002.50\n"), 1);
    assert_eq!(rejected("a,n\nx,1\ny,2\nSubtotal,3\nz,4\nSubtotal,4\nTotal,7\n"), 3);
    assert_eq!(rejected("a;n\nx;1.234\ny;567\nTotal;1.801\n"), 1);
    assert_eq!(rejected("a;n\nx;1,234\ny;0,5\nTotal;1,734\n"), 1);
    assert_eq!(rejected("a,n,m\nx,2,9.5\nTotal,2,9.5\n"), 1);
    assert_eq!(rejected("station,price\nAral,1.659\nTotal,1.659\nEsso,1.679\nTotal,1.649\n"), 0);
    assert_eq!(rejected("firm,n\nAcme,5\nBolt,6\nTotal,7\n"), 0);
    assert_eq!(rejected("id,n\n1,1\n2,2\n,3\n"), 0);
}

#[test]
fn json_lines_survive_pythons_floats_and_a_cut_line() {
    let rows =
        read(RowFormat::Json, "{\"a\":NaN,\"NaN\":[-Infinity]}\n{\"a\":\"cu\n{\"a\":1\n{}\n");
    assert_eq!(rows[0], r#"{"a":null,"NaN":["-Infinity"]}"#);
    assert!(rows[1].starts_with("line 2: ") && rows[2].starts_with("line 3: "), "{rows:?}");
    assert_eq!(rows[3..], ["{}"]);
}
