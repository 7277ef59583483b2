//! Tests the schema features of the `keld` command line, and writes that the Schema Registry
//! rejects.

use super::{call, node_with_registry, registry};
use crate::transactions::commands::keld;
use keld_testkit::TestNode;
use serde_json::{Value, json};

fn succeeds(node: &TestNode, line: &str, stdin: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    keld(node, &words, stdin).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn shown(node: &TestNode, line: &str) -> Value {
    serde_json::from_str(&succeeds(node, &format!("{line} -o json"), "")).expect("JSON")
}

#[test]
fn the_command_line_reads_and_writes_every_format() {
    let node = TestNode::keld().expect("a node");
    let formats = [
        ("avro", r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}"#),
        ("json", r#"{"type":"object","required":["id"]}"#),
        ("protobuf", r#"syntax = "proto3"; message Order { int32 id = 1; }"#),
    ];
    for (format, schema) in formats {
        succeeds(&node, &format!("topic create {format}"), "");
        // With a BOM and CRLF, as Windows editors save it.
        let schema = format!("\u{feff}{schema}\r\n");
        let line = format!("schema register {format}-value - --format {format}");
        assert!(succeeds(&node, &line, &schema).contains("version 1 has id"), "{format}");
        succeeds(&node, &format!("produce -t {format} --value-format auto"), "{\"id\":7}\n");
        let consume = format!("consume -t {format} -o beginning -e --value-format");
        assert_eq!(succeeds(&node, &format!("{consume} auto"), ""), "{\"id\":7}\n");
        let words = ["produce", "-t", format, "--value-format", "auto"];
        let refused = keld(&node, &words, "{\"id\":\n").expect_err("no JSON");
        assert!(refused.contains("is not JSON"), "{refused}");
        // A record produced without a schema.
        succeeds(&node, &format!("produce -t {format}"), "plain\n");
        assert_eq!(succeeds(&node, &format!("{consume} auto"), ""), "{\"id\":7}\nplain\n");
        let decoded = succeeds(&node, &format!("{consume} avro"), "");
        let reason =
            "(not decoded: the value does not start with the magic byte 0 and a schema ID)";
        assert_eq!(decoded.lines().last(), Some(reason));
    }
    let next = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
    succeeds(&node, "schema register avro-value - --format avro", next);
    assert_eq!(shown(&node, "schema get avro-value")["version"], 2);
    assert_eq!(shown(&node, "schema get avro-value 1")["id"], 1);
    let difference = shown(&node, "schema diff avro-value 1");
    assert!(difference[0].as_str().is_some_and(|text| text.contains("Order.id")), "{difference}");
    assert_eq!(shown(&node, "schema config")["compatibilityLevel"], "BACKWARD");
    succeeds(&node, "schema config --subject avro-value FULL", "");
    let config = shown(&node, "schema config --subject avro-value");
    assert_eq!(config["compatibilityLevel"], "FULL");
    succeeds(&node, "schema mode READONLY", "");
    assert_eq!(shown(&node, "schema mode")["mode"], "READONLY");
    let refused = keld(&node, &["schema", "delete", "json-value"], "").expect_err("read only");
    assert!(refused.contains("json-value is in read-only mode"), "{refused}");
    succeeds(&node, "schema mode READWRITE", "");
    assert_eq!(shown(&node, "schema delete avro-value 1"), 1);
    assert_eq!(shown(&node, "schema delete json-value"), json!([1]));
    let all = shown(&node, "schema list");
    let subjects: Vec<&Value> =
        all.as_array().expect("rows").iter().map(|row| &row["subject"]).collect();
    assert_eq!(subjects, ["avro-value", "protobuf-value"]);
}

#[test]
fn schemas_that_cannot_be_stored_are_rejected_without_side_effects() {
    let node = node_with_registry();
    let at = registry(&node);
    let ask = |method: &str, path: &str, body: &Value| {
        let (status, answer) = call(&at, method, path, body).expect("an answer");
        (status, answer["error_code"].as_i64().unwrap_or_default())
    };
    succeeds(&node, "topic create _schemas -p 1 -c cleanup.policy=delete", "");
    let small = json!({ "schema": "\"int\"" });
    assert_eq!(ask("POST", "/subjects/s/versions", &small), (500, 50001), "it would be lost");
    succeeds(&node, "config set topic:_schemas cleanup.policy=compact", "");
    let long = |bytes: usize| {
        let schema = json!({ "type": "fixed", "name": "F", "size": 1, "doc": "x".repeat(bytes) });
        json!({ "schema": schema.to_string() })
    };
    // One schema exceeds the topic's size limit, and the other that of a request body.
    assert_eq!(ask("POST", "/subjects/s/versions", &long(2 << 20)), (422, 42209));
    assert_eq!(ask("POST", "/subjects/s/versions", &long(5 << 20)), (413, 413));
    let deep = format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(9000), "}".repeat(9000));
    assert_eq!(ask("POST", "/subjects/s/versions", &json!({ "schema": deep })), (422, 42201));
    assert_eq!(ask("GET", "/subjects/s/versions", &Value::Null), (404, 40401));
    assert_eq!(ask("POST", "/subjects/s/versions", &small), (200, 0));
    assert_eq!(call(&at, "GET", "/subjects/s/versions/1", &Value::Null).expect("there").1["id"], 1);
    assert_eq!(ask("GET", "/status/ready", &Value::Null).0, 200);
    assert_eq!(ask("GET", "/metrics", &Value::Null).0, 200);
}
