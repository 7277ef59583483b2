//! A record that its topic would reject goes to the dead-letter topic, and the source continues.

use super::{create, node, try_read};
use crate::console::ask;
use crate::registry::call;
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::TcpStream;

/// The size of an oversized test record, which exceeds `max.message.bytes` of the test's topics.
const LARGE_BYTES: usize = 20_000;

/// Waits until the pipe's output topic has the test's two small events, and its dead-letter topic
/// has the oversized event untruncated.
#[track_caller]
fn await_outcome(node: &TestNode, pipe: &str) {
    let messages = |topic: &str| {
        let lines = try_read(node, topic, "%s\n")?;
        let events = lines.iter().map(|line| line.parse::<Value>().expect("JSON"));
        Ok::<_, String>(events.map(|event| event["msg"].clone()).collect::<Vec<_>>())
    };
    eventually(&format!("{pipe} has written its events"), || {
        let (written, rejected) = (messages(pipe)?, messages(&format!("{pipe}-errors"))?);
        let is_done = written == ["before", "after"] && rejected == ["x".repeat(LARGE_BYTES)];
        is_done.then_some(()).ok_or(format!("{written:?}, {} rejected", rejected.len()))
    });
}

/// Sends an OTLP export as JSON. Without the content type, the source would read it as Protobuf.
fn export(at: &str, request: &Value) -> (u16, Value) {
    let head = "POST /v1/logs HTTP/1.1\r\nHost: keld\r\nContent-Type: application/json";
    let (status_line, body) = ask(at, head, &request.to_string());
    let status = status_line.split(' ').nth(1).and_then(|code| code.parse::<u16>().ok());
    (status.expect("a status"), serde_json::from_str(&body).expect("JSON"))
}

#[test]
fn an_oversized_record_stops_no_source() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = node(directory.path());
    let start = |pipe: &str, setting: &str| {
        keld(&node, &["topic", "create", pipe, "-c", "max.message.bytes=10000"], "")
            .expect("created");
        create(&node, pipe, &[&format!("source={pipe}"), &format!("to={pipe}"), setting]).remove(0)
    };
    let messages = ["before".to_owned(), "x".repeat(LARGE_BYTES), "after".to_owned()];
    let lines = messages.join("\n") + "\n";

    let at = start("http", "source.listen=127.0.0.1:0");
    let response = call(&at, "POST", "/", &json!(messages)).expect("a response");
    assert_eq!(response, (200, json!({ "written": 2, "errors": 1 })));

    let at = start("otlp", "source.listen=127.0.0.1:0");
    let records = messages.each_ref().map(|text| json!({ "body": { "stringValue": text } }));
    let request = json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": records }] }] });
    let (status, response) = export(&at, &request);
    assert_eq!((status, &response["partialSuccess"]["rejectedLogRecords"]), (200, &json!("1")));
    let (status, response) = export(&at, &json!({}));
    assert_eq!((status, &response["code"]), (400, &json!(3)));

    let at = start("syslog", "source.listen=tcp://127.0.0.1:0");
    let mut connection = TcpStream::connect(at.trim_start_matches("tcp://")).expect("connected");
    connection.write_all(lines.as_bytes()).expect("sent");

    let file = directory.path().join("app.log");
    std::fs::write(&file, &lines).expect("written");
    start("file", &format!("source.paths={}", file.display()));

    for pipe in ["http", "otlp", "syslog", "file"] {
        await_outcome(&node, pipe);
    }
}
