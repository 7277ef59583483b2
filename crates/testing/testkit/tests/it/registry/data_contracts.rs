//! Confluent's Python, Go and JavaScript serializers, with references, tags and rules.

use super::{call, node_with_registry, registry};
use keld_testkit::Serializer;
use serde_json::{Value, json};

/// The serializer libraries whose test programs support the commands `confluent_write` and
/// `confluent_read`, each with its programming language.
const DRIVERS: [(&str, Serializer); 3] = [
    ("python", Serializer::ConfluentPython),
    ("go", Serializer::FranzGo),
    ("javascript", Serializer::KafkaJs),
];

/// The test schemas for each schema format. Each entry has the format, the name of a referenced
/// schema, that schema's text, and a referring schema whose field `mail` is tagged `PII`.
const SCHEMAS: [(&str, &str, &str, &str); 3] = [
    (
        "avro",
        "club.Address",
        r#"{"type":"record","name":"club.Address","fields":[{"name":"town","type":"string"}]}"#,
        r#"{"type":"record","name":"club.Member","fields":[
            {"name":"mail","type":"string","confluent:tags":["PII"]},
            {"name":"address","type":"club.Address"}]}"#,
    ),
    (
        "json",
        "address.json",
        r#"{"type":"object","properties":{"town":{"type":"string"}}}"#,
        r#"{"type":"object","title":"Member","properties":{
            "mail":{"type":"string","confluent:tags":["PII"]},"address":{"$ref":"address.json"}}}"#,
    ),
    (
        "protobuf",
        "address.proto",
        r#"syntax = "proto3"; package club; message Address { string town = 1; }"#,
        r#"syntax = "proto3"; package club; import "address.proto"; import "confluent/meta.proto";
        message Member { string mail = 1 [(confluent.field_meta).tags = "PII"]; Address address = 2; }"#,
    ),
];

#[test]
fn confluent_serializers_follow_references_and_mask_tagged_fields() {
    let node = node_with_registry();
    let at = registry(&node);
    let request = |method: &str, path: String, body: Value| {
        let (status, response) = call(&at, method, &path, &body).expect("a response");
        assert_eq!(status, 200, "{path}: {response}");
        response
    };
    let url = format!("http://{at}");
    let mut drivers = DRIVERS
        .map(|(language, driver)| (language, driver.start(&url).expect("the driver starts")));
    let value = json!({ "mail": "ada@club.invalid", "address": { "town": "Oslo" } });
    let masked = json!({ "mail": "***", "address": { "town": "Oslo" } });
    let rule = json!({ "name": "mask", "kind": "TRANSFORM", "mode": "WRITE", "type": "MASK", "tags": ["PII"] });
    for (format, name, address, member) in SCHEMAS {
        let (kind, subject) = (format.to_uppercase(), format!("{format}-address"));
        let address = json!({ "schemaType": kind, "schema": address });
        let member = json!({
            "schemaType": kind, "schema": member, "ruleSet": { "domainRules": [rule] },
            "references": [{ "name": name, "subject": subject, "version": 1 }],
        });
        let descriptors = [(subject, address), (format!("{format}-value"), member)].map(|(subject, body)| {
            request("POST", format!("/subjects/{subject}/versions?format=serialized"), body)["schema"].take()
        });
        let write = |topic: &str, register: bool| {
            json!({
                "topic": topic, "format": format, "descriptors": descriptors, "register": register, "value": value,
            })
        };
        let written = drivers.each_mut().map(|(language, driver)| {
            (*language, driver.call("confluent_write", write(format, false)))
        });
        for (writer, bytes) in written {
            for (reader, driver) in &mut drivers {
                let read = json!({ "topic": format, "format": format, "descriptors": descriptors, "bytes": bytes });
                assert_eq!(
                    driver.call("confluent_read", read),
                    masked,
                    "{format} from {writer} to {reader}"
                );
            }
        }
        // A serializer that registers a generated class must not lose its tags.
        for (language, driver) in drivers.iter_mut().filter(|_| format == "protobuf") {
            driver.call("confluent_write", write(language, true));
            let path = format!("/subjects/{language}-value/versions/1?findTags=PII");
            let tags = &request("GET", path, Value::Null)["schemaTags"];
            assert_eq!(tags[0]["schemaEntity"]["entityPath"], "Member.mail", "{language}");
        }
    }
    let oversized = json!({ "schema": " ".repeat(4 << 20) });
    let (status, error) =
        call(&at, "POST", "/subjects/big/versions", &oversized).expect("a response");
    assert_eq!(status, 413);
    assert_eq!(error["message"], "the request body exceeds the limit of 4194304 bytes");
}
