//! Pipes encode events with a schema, and a stock deserializer reads them.

use super::{create, node_with, read};
use crate::registry::{call, registry};
use crate::support::{self, start};
use crate::transactions::commands::keld;
use keld_testkit::{Client, Serializer, eventually};
use serde_json::{Value, json};

#[test]
fn events_are_encoded_with_the_latest_schema_of_a_subject() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_with(folder.path(), &[("keld.registry.listeners", "http://127.0.0.1:0")]);
    let registry = registry(&node);
    let register = |format: &str, schema: &str| {
        let body = json!({ "schemaType": format.to_uppercase(), "schema": schema });
        let path = format!("/subjects/{format}-value/versions");
        let (status, answer) = call(&registry, "POST", &path, &body).expect("answered");
        assert_eq!(status, 200, "{answer}");
    };
    let post = |at: &str, body: &Value| call(at, "POST", "/", body).expect("answered").1;
    let mut consumer = start(Client::ConfluentPython, &node.bootstrap());
    let mut reader =
        Serializer::ConfluentPython.start(&format!("http://{registry}")).expect("it starts");
    let mut value = |format: &str, offset: i64| {
        let found = support::read(&mut consumer, format, 0, json!({ "offset": offset }), 1);
        reader
            .call("read", json!({ "topic": format, "format": format, "bytes": found[0]["value"] }))
    };
    let mut avro = json!({ "type": "record", "name": "Order", "fields": [
        { "name": "id", "type": "long" }, { "name": "note", "type": "string" }
    ] });
    let object = json!({ "type": "object", "properties": { "id": { "type": "integer" } } });
    let message =
        "syntax = \"proto3\"; package shop; message Order { int64 id = 1; string note = 2; }";
    let mut at = String::new();
    // Protobuf's JSON mapping encodes 64-bit integers as strings.
    for (format, schema, id) in [
        ("protobuf", message.to_owned(), json!("7")),
        ("json", object.to_string(), json!(7)),
        ("avro", avro.to_string(), json!(7)),
    ] {
        register(format, &schema);
        let (to, step) = (format!("to={format}"), format!("step.1=convert {format}-value"));
        let settings =
            ["source=http", "source.listen=127.0.0.1:0", "source.envelope=false", &to, &step];
        at = create(&node, format, &settings).remove(0);
        let told =
            post(&at, &json!([{ "id": 7, "note": "zażółć" }, { "id": "seven", "note": "" }]));
        assert_eq!(told, json!({ "written": 1, "errors": 1 }), "{format}");
        assert_eq!(value(format, 0), json!({ "id": id, "note": "zażółć" }), "{format}");
        let letters = read(&node, &format!("{format}-errors"), "%s\n");
        assert_eq!(letters, ["{\"id\":\"seven\",\"note\":\"\"}"], "{format}");
    }

    let field = json!({ "name": "colour", "type": "string", "default": "" });
    avro["fields"].as_array_mut().expect("fields").push(field);
    register("avro", &avro.to_string());
    let coloured = json!({ "id": 8, "note": "", "colour": "red" });
    eventually("the new version counts", || {
        let told = post(&at, &coloured);
        (told["written"] == 1).then_some(()).ok_or(told)
    });
    assert_eq!(value("avro", 1), coloured);

    let file = folder.path().join("tried.properties");
    std::fs::write(&file, "source=http\nsource.envelope=false\n").expect("written");
    let tried = |step: &str| {
        let words = ["pipe", "test", file.to_str().expect("text"), "-c", step];
        keld(&node, &words, &coloured.to_string())
    };
    let said = tried("step.1=convert avro-value").expect("tried");
    assert!(said.contains("11 bytes by schema 4"), "{said}");
    let refused = tried("step.1=convert nowhere").expect_err("no such subject");
    assert!(refused.contains("keld schema register nowhere FILE"), "{refused}");
}
