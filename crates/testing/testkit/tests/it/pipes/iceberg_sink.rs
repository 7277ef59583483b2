//! DuckDB and PyIceberg read Iceberg tables while a pipe writes them and its node is killed.

use super::{certify, create, node, protect};
use crate::support::unique;
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, setup};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// A Python process that queries Iceberg tables and runs an S3 server for the test.
pub(super) struct Reader {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    /// The URL of the S3 server.
    pub(super) endpoint: String,
}

impl Drop for Reader {
    fn drop(&mut self) {
        // The process may have exited already.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

impl Reader {
    pub(super) fn start() -> Self {
        let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
        let mut command = Command::new(python);
        command.arg(setup::tests_directory().join("python/tables_reader.py"));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Python runs");
        let input = child.stdin.take().expect("piped");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let mut reader = Self { child, input, output, endpoint: String::new() };
        reader.endpoint = reader.line().as_str().expect("a URL").to_owned();
        reader
    }

    fn line(&mut self) -> Value {
        let mut line = String::new();
        self.output.read_line(&mut line).expect("a line");
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line:?}"))
    }

    pub(super) fn ask(&mut self, table: &str, sql: &str) -> Result<Value, String> {
        self.request(&json!({ "table": table, "sql": sql }))
    }

    pub(super) fn request(&mut self, request: &Value) -> Result<Value, String> {
        writeln!(self.input, "{request}").expect("written");
        let told = self.line();
        if told["error"].is_null() { Ok(told) } else { Err(told["error"].to_string()) }
    }
}

/// The number of rounds in which the test produces records. Records in the second half of the
/// rounds have one more field.
const ROUNDS: usize = 10;
const RECORDS: usize = 400;

#[test]
fn tables_have_each_record_exactly_once_across_node_kills() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut reader = Reader::start();
    let mut node = node(folder.path());
    let topic = unique("searches");
    keld(&node, &["topic", "create", &topic, "--partitions", "2"], "").expect("made");
    let typed = typed(&node, folder.path());
    let from = format!("from={topic},{typed}");
    let certs = certify(folder.path());
    let port = reader.endpoint.rsplit(':').next().expect("a port");
    let (_proxy, safe) = protect(port, &certs);
    let endpoint = format!("sink.s3.endpoint=https://{safe}");
    let trust = format!("sink.tls.authorities={}/ca.pem", certs.display());
    let folder = folder.path().display().to_string();
    let common = ["sink=table", "sink.interval.ms=100", "sink.nested=json", &from];
    let here = format!("sink.location={folder}");
    create(&node, "folder", &[&common[..], &[&here]].concat());
    let store = ["sink.location=s3://lake/shop", "sink.s3.key=keld", "sink.s3.secret=very-secret"];
    create(&node, "store", &[&common[..], &store, &[&endpoint, &trust]].concat());
    let tables = [format!("{folder}/{topic}"), format!("s3://lake/shop/{topic}")];
    let mut files = Value::Null;
    for round in 0..ROUNDS {
        let value = |n: usize| match round < ROUNDS / 2 {
            true => json!({ "n": n, "seen": "2026-12-24T12:00:00Z", "to": { "shop": n % 7 } }),
            false => json!({ "n": n, "seen": "2026-12-24T13:00:00Z", "note": "żółw" }),
        };
        let lines =
            (round * RECORDS..(round + 1) * RECORDS).map(|n| format!("{n}\t{}\n", value(n)));
        let lines: String = lines.collect();
        let written = keld(&node, &["produce", &topic, "--key-delimiter", "\t"], &lines);
        written.unwrap_or_else(|error| panic!("{error}"));
        if round % 4 == 3 {
            // The kill may hit the writing of a file, the table commit or the offset commit.
            node.kill();
            node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
        }
        let count = (round + 1) * RECORDS;
        for table in &tables {
            let told = eventually("the table has all of it", || {
                let sql = "select count(*), count(distinct n), min(n), max(n) from events";
                let told = reader.ask(table, sql)?;
                let is_in_sync = told["rows"] == json!([[count, count, 0, count - 1]]);
                let is_more = told["rows"][0][0].as_u64() > Some(count as u64);
                assert!(!is_more, "a record is there twice: {told}");
                if is_in_sync { Ok(told) } else { Err(told.to_string()) }
            });
            files = told["files"].clone();
        }
    }
    // Without compaction there would be one file per round and partition.
    assert!(files.as_u64() < Some(2 * ROUNDS as u64), "{files} files");
    for table in &tables {
        let sql = "select count(*), count(note), min(epoch(seen))::bigint, min(\"to\"), \
                   count(distinct (_topic_partition, _offset)) from events group by note order by note";
        let half = ROUNDS / 2 * RECORDS;
        let told = reader.ask(table, sql).expect("a table");
        let noon = 1_798_113_600;
        let expected =
            json!([[half, half, noon + 3600, null, half], [half, 0, noon, "{\"shop\":0}", half]]);
        assert_eq!(told["rows"], expected, "{table}");
    }
    // The schema makes the column a double, although its first value is 5.
    let sql = "select typeof(total), total, epoch(seen)::bigint from events";
    let told = reader.ask(&format!("{folder}/{typed}"), sql).expect("a table");
    assert_eq!(told["rows"], json!([["DOUBLE", 5.0, 1_798_113_600]]));
    assert!(!node.output().contains("very-secret"));
}

#[test]
fn an_idle_writer_commits_after_the_versions_it_knew_have_expired() {
    let root = tempfile::tempdir().expect("a directory");
    let mut reader = Reader::start();
    let node = node(root.path());
    let root = root.path().display().to_string();
    let endpoint = format!("sink.s3.endpoint={}", reader.endpoint);
    for (topic, location) in [("local", &*root), ("remote", "s3://lake")] {
        keld(&node, &["topic", "create", topic], "").expect("created");
        let (from, sink) = (format!("from={topic}"), format!("sink.location={location}"));
        let common = ["sink=table", "sink.interval.ms=100", &from, &sink, &endpoint];
        let keys = ["sink.s3.key=keld", "sink.s3.secret=very-secret"];
        for writer in ["idle", "busy"] {
            let filter = format!("step.1=filter .writer == {writer}");
            create(&node, &format!("{topic}-{writer}"), &[&common[..], &keys, &[&filter]].concat());
        }
        let append = |reader: &mut Reader, writer: &str, rows: usize| {
            let record = format!("{}\n", json!({ "writer": writer }));
            keld(&node, &["produce", topic], &record).expect("produced");
            eventually("the table has the row", || {
                let told =
                    reader.ask(&format!("{location}/{topic}"), "select count(*) from events")?;
                (told["rows"] == json!([[rows]])).then_some(()).ok_or(told.to_string())
            });
        };
        append(&mut reader, "idle", 1);
        (2..=5).for_each(|rows| append(&mut reader, "busy", rows));
        // The shortest history is a minute, so the test expires the metadata itself.
        for name in
            ["v1.metadata.json", "v2.metadata.json", "v3.metadata.json", "version-hint.text"]
        {
            let path = format!("{topic}/metadata/{name}");
            if location == root {
                std::fs::remove_file(format!("{root}/{path}")).expect("deleted");
            } else {
                writeln!(reader.input, "{}", json!({ "delete": path })).expect("written");
                assert_eq!(reader.line(), json!({}));
            }
        }
        append(&mut reader, "idle", 6);
        append(&mut reader, "busy", 7);
    }
}

/// Creates a topic with one Avro record, whose schema is in the registry.
fn typed(node: &TestNode, folder: &Path) -> String {
    let topic = unique("typed");
    keld(node, &["topic", "create", &topic], "").expect("made");
    let schema = folder.join("order.avsc");
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"total","type":["null","double"]},
        {"name":"seen","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    std::fs::write(&schema, text).expect("written");
    let subject = format!("{topic}-value");
    let register = ["schema", "register", &subject, schema.to_str().expect("text")];
    keld(node, &register, "").unwrap_or_else(|error| panic!("{error}"));
    let record = "{\"total\":5,\"seen\":1798113600000}\n";
    keld(node, &["produce", &topic, "--value-format", "avro"], record).expect("written");
    topic
}

#[test]
fn the_end_of_a_repeated_snapshot_waits_for_a_lagging_partition() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node(folder.path());
    keld(&node, &["topic", "create", "t", "--partitions", "2"], "").expect("created");
    let produce = |partition: &str, ids: std::ops::Range<usize>, headers: &[&str]| {
        let lines: String = ids.map(|id| format!("{id}\t{}\n", json!({ "id": id }))).collect();
        let words = ["produce", "t", "-p", partition, "--key-delimiter", "\t"];
        keld(&node, &[&words[..], headers].concat(), &lines).expect("written");
    };
    // The number of rows after each commit.
    let await_rows = |expected: i64| {
        eventually(&format!("the table has {expected} rows"), || {
            let metadata = std::fs::read(folder.path().join("t/metadata/latest.metadata.json"));
            let metadata = metadata.map_err(|error| error.to_string())?;
            let metadata: Value = serde_json::from_slice(&metadata).expect("JSON");
            let rows = |snapshot: &Value| {
                let total = |name: &str| snapshot["summary"][name].as_str()?.parse::<i64>().ok();
                total("total-records").expect("a total")
                    - total("total-position-deletes").unwrap_or(0)
            };
            let rows: Vec<i64> =
                metadata["snapshots"].as_array().into_iter().flatten().map(rows).collect();
            if rows.last() == Some(&expected) { Ok(rows) } else { Err(format!("{rows:?}")) }
        })
    };
    produce("0", 0..2, &[]);
    produce("1", 2..4000, &[]);
    let location = format!("sink.location={}", folder.path().display());
    let settings = ["from=t", "sink=table", "sink.mode=upsert", "sink.interval.ms=100", &location];
    create(&node, "lake", &settings);
    let commits = await_rows(4000).len();

    // The snapshot lacks row 0. Its end arrives long before partition 1 has been read.
    keld(&node, &["pipe", "pause", "lake"], "").expect("paused");
    produce("1", 2..4000, &["-H", "__keld.snapshot=1", "-H", "__keld.snapshot.continues=true"]);
    produce("0", 1..2, &["-H", "__keld.snapshot=1"]);
    keld(&node, &["pipe", "resume", "lake"], "").expect("resumed");
    let rows = await_rows(3999);
    assert!(rows[commits..].iter().all(|rows| *rows >= 3999), "{rows:?}");
}
