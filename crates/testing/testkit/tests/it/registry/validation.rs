//! Broker-side schema validation of records from stock clients.

use super::{node_with_registry, registry};
use keld_testkit::{Client, Serializer};
use serde_json::{Value, json};

#[test]
fn brokers_accept_serializer_output_and_reject_invalid_values() {
    let node = node_with_registry();
    let python = Serializer::ConfluentPython;
    let mut serializer = python.start(&format!("http://{}", registry(&node))).expect("starts");
    let mut client = Client::ConfluentPython.start(&node.bootstrap()).expect("starts");
    let configs = json!({ "keld.schema.validation": "structure" });
    client.call("create_topic", json!({ "topic": "orders", "configs": configs }));
    let avro = json!({ "type": "record", "name": "Order", "namespace": "shop", "fields": [
        { "name": "id", "type": "long" }, { "name": "note", "type": "string" }
    ] });
    let object = json!({ "type": "object", "title": "Order", "required": ["id"] });
    let file =
        "syntax = \"proto3\"; package shop; message Order { int64 id = 1; string note = 2; }";
    let mut write = |topic: &str, format: &str, schema: &str| {
        let value = json!({ "id": 7, "note": "zażółć" });
        let asked = json!({ "topic": topic, "format": format, "schema": schema, "value": value });
        serializer.call("write", asked)
    };
    let good = write("orders", "avro", &avro.to_string());
    let elsewhere = write("other", "json", &object.to_string());
    let cut = Value::from(good.as_str().and_then(|bytes| bytes.get(..14)).expect("hexadecimal"));
    let mut produce = |topic: &str, value: &Value| {
        let records = [json!({ "key": "6b", "value": value })];
        client.try_call("produce", json!({ "topic": topic, "records": records }))
    };
    produce("orders", &good).expect("a value as its schema has it");
    produce("orders", &Value::Null).expect("a deletion");
    for (what, value) in [
        ("no schema", json!("68656c6c6f")),
        ("an unknown schema", json!("00000000630e00")),
        ("another topic's schema", elsewhere),
        ("half a value", cut),
    ] {
        let refusal = produce("orders", &value).expect_err(what).to_string();
        assert!(refusal.contains("INVALID_RECORD"), "{what}: {refusal}");
    }
    for (format, schema) in [("json", object.to_string()), ("protobuf", file.to_owned())] {
        let topic = format!("orders-{format}");
        client.call("create_topic", json!({ "topic": topic, "configs": configs }));
        let value = write(&topic, format, &schema);
        let records = [json!({ "key": null, "value": value })];
        client.call("produce", json!({ "topic": topic, "records": records }));
    }
}
