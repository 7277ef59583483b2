//! Tests of input that is larger than the sample, and of readers that resume in a file.

use super::cells::{drain, reader_of, typed};
use super::*;

/// A reader that has resumed at `checkpoint` in `file`, and how many bytes its passes have read.
fn opened(options: &RowOptions, file: &str, checkpoint: RowCheckpoint) -> (RowReader, usize) {
    let at = |position: u64| usize::try_from(position).expect("small");
    let mut reader = RowReader::new(options.clone(), UTF_8, checkpoint);
    reader.push(&file.as_bytes()[at(reader.read_position())..]);

    let mut total = 0;
    let read = |from: u64, end: u64| {
        total += at(end - from);
        std::io::Result::Ok(file.as_bytes()[at(from)..at(end)].to_vec())
    };
    reader.consult_file(file.len() as u64, read).expect("read");
    (reader, total)
}

/// A table whose first 1,200 rows exceed the sample, and which ends with `rest`.
fn long_table(rest: &str) -> String {
    let row = format!("7,10115,,true,\"1\",\"a, {}\"\r\n", "x".repeat(900));
    format!("id,zip,rare,flag,n,note\r\n{}{rest}", row.repeat(1200))
}

#[test]
fn all_rows_of_a_file_decide_its_types() {
    let file = long_table(
        "id,zip,rare,flag,n,note\r\n8,01067,5,NA,NA,\"two\r\nlines\"\r\nA9,10115,x,false,-2.5,y\r\n\
         Total,,,,1197.5,\r\n",
    );
    let (mut reader, read) = opened(&typed(), &file, RowCheckpoint::start(0));
    let rows = drain(&mut reader, InputState::Closed);

    assert_eq!((rows.len(), read), (1203, file.len()));
    assert!(rows[0].starts_with(r#"{"id":"7","zip":"10115","rare":null,"flag":true,"n":1,"#));
    assert!(rows[1200].starts_with(r#"{"id":"8","zip":"01067","rare":"5","flag":null,"n":null,"#));
    let warning = reader.take_warning().unwrap_or_default();
    assert!(warning.starts_with("line 1205 has a cell that is not a plain number"), "{warning}");

    let untyped = RowOptions::new(CSV, 1000);
    assert_eq!(opened(&untyped, &file, RowCheckpoint::start(0)).1, 0);
}

#[test]
fn a_late_cell_of_another_type_is_an_error_in_a_stream() {
    let stream = long_table("A9,1,,true,1,y\n8,1,,maybe,1,y\n9,01067,,true,NA,y\nTotal,,,,1200,\n");
    let rows = drain(&mut reader_of(&typed(), &stream), InputState::Closed);

    assert!(rows[1200].starts_with("line 1202: column `id` has numbers in the rows above"));
    assert!(rows[1201].starts_with("line 1203: column `flag` has booleans"));
    assert!(rows[1202].starts_with(r#"{"id":9,"zip":"01067","#));
    assert!(rows[1203].starts_with(r#"{"id":"Total","#));
}

#[test]
fn totals_are_checked_against_the_rows_before_a_restart() {
    let options = RowOptions { rejects_totals: true, ..RowOptions::new(CSV, 1000) };
    let start = "\u{feff}firm,n\nAcme,5\nBolt,6\n";
    let mut reader = reader_of(&options, start);
    drain(&mut reader, InputState::Paused);

    for (rest, last, bytes) in [
        ("Core,1\n\"TOTAL\",12\n", "line 5: the row has the totals", start.len()),
        ("Core,1\nDeck,1\nTotal,2\n", r#"{"firm":"Total","n":"2"}"#, start.len()),
        ("Core,1\n", r#"{"firm":"Core","n":"1"}"#, 0),
    ] {
        let (mut resumed, read) = opened(&options, &format!("{start}{rest}"), reader.checkpoint());
        let rows = drain(&mut resumed, InputState::Paused);
        assert!(rows.last().is_some_and(|row| row.starts_with(last)), "{rows:?}");
        assert_eq!(read, bytes);
    }
}

#[test]
fn a_checkpoint_of_release_5_resumes_at_the_next_row() {
    let stored = r#"{"cursor":{"position":21,"lines":2,"is_after_return":true,"is_in_row":false,
        "is_in_array":false,"in_item":null},
        "header":{"separator":59,"cells":["item","weight"],"is_spaced":true}}"#;
    // The next row would be a second header directly below the first.
    let file = "item; weight\r\nrug; 2\r\nname; count\r\nitem; weight\r\ndesk; 3\r\n";
    let checkpoint = serde_json::from_str(stored).expect("a checkpoint");
    let (mut reader, _) = opened(&RowOptions::new(CSV, 1000), file, checkpoint);

    let rows = std::iter::from_fn(|| reader.next_row(InputState::Paused));
    let expected = [r#"3 {"item":"name","weight":"count"}"#, r#"5 {"item":"desk","weight":"3"}"#];
    assert_eq!(Vec::from_iter(rows.map(|row| format!("{} {}", row.line, shown(&row)))), expected);
}

#[test]
fn a_rotated_table_keeps_its_columns_unless_it_has_a_header() {
    let (words, numbers) = ("user,act\nann,login\n", "id;n\na;1,5\nb;2,5\n");
    for (former, next, expected, warns) in [
        (words, "cy,login\ndi,out\n", "{'user':'cy','act':'login'}{'user':'di','act':'out'}", true),
        (words, "Act,User\nlogin,cy\n", "{'Act':'login','User':'cy'}", false),
        (words, "city,country\nRome,IT\n", "{'city':'Rome','country':'IT'}", true),
        (words, "vara,vikt\nlamp,2\n", "{'vara':'lamp','vikt':2}", true),
        (words, "a,b,c\nd,e,f\n", "{'a':'d','b':'e','c':'f'}", true),
        (numbers, "c;3,5\n", "{'id':'c','n':'3,5'}", false),
        (numbers, "c;\n", "{'id':'c','n':null}", true),
        (numbers, "id;n\nc;3\n", "{'id':'c','n':3}", false),
        (numbers, "vara;vikt\nc;3\n", "{'vara':'c','vikt':3}", true),
    ] {
        let mut predecessor = reader_of(&typed(), former);
        drain(&mut predecessor, InputState::Closed);

        let mut reader = reader_of(&typed(), next);
        assert!(reader.awaits_header());
        reader.follow(&predecessor.checkpoint());
        let rows = drain(&mut reader, InputState::Closed);
        assert_eq!(rows.concat().replace('"', "'"), expected);
        assert_eq!(reader.take_warning().is_some(), warns, "{next}");
    }
}
