//! CSV and JSON input of `keld produce` and of the file source.

use super::topic_to_topic::await_records;
use super::{create, node, read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, setup};
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

const SCHEMA: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":"string"},{"name":"price","type":["null","double"]}]}"#;

/// Runs `keld produce` on a file. Returns the exit status and standard error.
fn produce(node: &TestNode, file: &Path, arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args(["produce", "-b", &node.bootstrap(), "-f"]).arg(file).args(arguments.split(' '));
    let output = command.output().expect("it runs");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn decoded(node: &TestNode, topic: &str) -> Result<String, String> {
    let words = ["consume", topic, "-o", "beginning", "-e", "--read-committed"];
    keld(node, &[&words[..], &["--value-format", "avro"]].concat(), "")
}

#[test]
fn produce_and_the_file_source_read_csv_and_json_arrays() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path());
    let file = |name: &str, bytes: &[u8]| {
        let path = directory.path().join(name);
        fs::write(&path, bytes).expect("written");
        path
    };
    let table = file("table.csv", b"sep=;\r\nid;price\r\n007;1,5\r\n\r\n\"Zo\xeb\r\n\";\r\n");
    let (status, errors) = produce(&node, &table, "plain --format csv --encoding windows-1252");
    assert_eq!(status, Some(0), "{errors}");
    let rows = [r#"{"id":"007","price":"1,5"}"#, r#"{"id":"Zoë\r\n","price":""}"#];
    assert_eq!(read(&node, "plain", "%s\n"), rows);
    let array = file("array.json", b"[\n  {\n    \"id\": 12345678901234567890.10\n  }\n]\n");
    assert_eq!(
        produce(&node, &array, "items --format json --key-column id"),
        (Some(0), "note: topic items did not exist, so it was created\n".to_owned())
    );
    let item = r#"12345678901234567890.10 {"id":12345678901234567890.10}"#;
    assert_eq!(read(&node, "items", "%k %s\n"), [item]);
    // The last row is beyond the sample that a stream would give.
    let rows = format!("1,{}\n", "x".repeat(9000)).repeat(120);
    let late = file("late.csv", format!("id,note\n{rows}A2,x\n").as_bytes());
    let (status, errors) = produce(&node, &late, "late --format csv --infer-types");
    assert!(status == Some(0) && errors.contains("line 122 has a cell that is not"), "{errors}");
    assert!(read(&node, "late", "%s\n").iter().all(|row| row.starts_with(r#"{"id":""#)));
    for topic in ["typed", "tailed"] {
        let words = ["schema", "register", &format!("{topic}-value"), "-", "--format", "avro"];
        keld(&node, &words, SCHEMA).expect("registered");
    }
    for (path, arguments, status, message) in [
        (&table, "lines", 0, "pass --format csv"),
        (&array, "lines", 0, "pass --format json"),
        (&table, "typed --format csv", 1, "line 3: column price: `1,5` is not a number"),
        (&table, "lines --format csv --key-column ID", 1, "the fields are `id`, `price`"),
        (&table, "lines --key-column id", 2, "--key-column requires --format"),
        (&file("book.csv", b"PK\x03\x04\x14\0"), "lines --format csv", 1, "a spreadsheet"),
        (&file("groups.csv", b"A,,B\nx,y,z\n"), "lines --format csv", 0, "unnamed columns"),
        (&file("title.csv", b"Report\nx;y\n"), "lines --format csv", 1, "--skip-lines"),
        (&table, "lines --format csv", 1, "line 5: the row is not valid UTF-8"),
        (&table, "lines --whole --encoding latin1", 2, "cannot be used with"),
        (&table, "typed --format csv --decimal-comma --encoding latin1", 0, ""),
    ] {
        let found = produce(&node, path, arguments);
        assert!(found.0 == Some(status) && found.1.contains(message), "{arguments}: {found:?}");
    }
    let typed = "{\"id\":\"007\",\"price\":1.5}\n{\"id\":\"Zoë\\r\\n\",\"price\":null}\n";
    assert_eq!(decoded(&node, "typed").as_deref(), Ok(typed));

    let start = |pipe: &str, path: &Path, settings: &[&str]| {
        let (paths, to) = (format!("source.paths={}", path.display()), format!("to={pipe}"));
        create(&node, pipe, &[&["source=file", &paths, &to], settings].concat());
    };
    start(
        "tailed",
        &table,
        &["source.format=csv", "source.decimal=comma", "source.encoding=latin1"],
    );
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let growing = file("growing.txt", &wide("\u{feff}id\tnote\r\n1\t😀\r\n2\t\"half\r\n"));
    start("rows", &growing, &["source.format=tsv", "source.key=id"]);
    start("array", &array, &["source.format=json"]);
    start("unset", &table, &[]);
    let first = r#"1 {"id":"1","note":"😀"}"#;
    await_records(&node, "rows", "%k %s\n", &[first]);
    await_records(&node, "array", "%o\n", &["0"]);
    eventually("the rows have the topic's schema", || {
        decoded(&node, "tailed").and_then(|found| (found == typed).then_some(()).ok_or(found))
    });

    // Both files grow while their pipes are stopped.
    for pipe in ["rows", "array"] {
        keld(&node, &["pipe", "pause", pipe], "").expect("paused");
    }
    eventually("only the other pipes run", || {
        let list = keld(&node, &["pipe", "list"], "")?;
        let nodes = keld(&node, &["pipe", "explain", "array"], "")?;
        let is_done = list.contains("set source.format=csv") && !nodes.contains("running");
        is_done.then_some(()).ok_or(list + &nodes)
    });
    let mut appender = OpenOptions::new().append(true).open(&growing).expect("opened");
    appender.write_all(&wide("way\"\r\n3\tx\ty\r\n4\tlast")).expect("written");
    let end = fs::metadata(&array).expect("there").len() - 3;
    let rewriter = OpenOptions::new().write(true).open(&array).expect("opened");
    rewriter.write_all_at(b",\n  2\n]\n", end).expect("written");
    for pipe in ["rows", "array"] {
        keld(&node, &["pipe", "resume", pipe], "").expect("resumed");
    }
    await_records(&node, "array", "%S\n", &["30", "1"]);
    rewriter.write_all_at(b",\n  33\n]\n", end + 5).expect("written");
    await_records(&node, "array", "%S\n", &["30", "1", "2"]);
    let rows = [first, r#"2 {"id":"2","note":"half\r\nway"}"#, r#"4 {"id":"4","note":"last"}"#];
    await_records(&node, "rows", "%k %s\n", &rows);
    await_records(&node, "rows-errors", "%s\n", &["3\tx\ty"]);
    let errors = read(&node, "rows-errors", "%s %h\n").concat();
    assert!(
        errors.starts_with("3\tx\ty ") && errors.contains("line 5: the row has 3 fields"),
        "{errors}"
    );
}
