//! gRPC ingestion with and without TLS, and event enrichment by key from a topic.

use super::{certify, create, node_with, read, values};
use crate::registry::call;
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually, setup};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const TOKEN: &str = "very-secret";

/// Runs `grpc_calls.py`, which makes each kind of gRPC call to the addresses `at`, and returns the
/// results as JSON.
fn calls(at: &[String], authority: &Path) -> Value {
    let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
    let mut command = Command::new(python);
    command.arg(setup::tests_directory().join("python/grpc_calls.py"));
    let output = command.args(at).arg(authority).arg(TOKEN).output().expect("Python runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {errors}"))
}

/// Creates a topic with one customer in plain JSON and one encoded with a schema.
fn customers(node: &TestNode, folder: &Path) {
    keld(node, &["topic", "create", "customers", "-c", "cleanup.policy=compact"], "")
        .expect("made");
    let schema = folder.join("customer.avsc");
    let text = r#"{"type":"record","name":"Customer","fields":[{"name":"city","type":"string"}]}"#;
    std::fs::write(&schema, text).expect("written");
    let register = ["schema", "register", "customers-value", schema.to_str().expect("text")];
    keld(node, &register, "").unwrap_or_else(|error| panic!("{error}"));
    let produce = ["produce", "customers", "--key-delimiter", ":"];
    keld(node, &produce, "0:{\"city\":\"Gdańsk\"}\n").expect("written");
    let produce = [&produce[..], &["--value-format", "avro"]].concat();
    keld(node, &produce, "1:{\"city\":\"Oslo\"}\n").unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn grpc_exports_are_accepted_and_enriched_from_a_topic() {
    let folder = tempfile::tempdir().expect("a folder");
    let certs = certify(folder.path());
    let keystore = certs.join("node.pem").display().to_string();
    let node = node_with(folder.path(), &[("ssl.keystore.location", &keystore)]);
    customers(&node, folder.path());
    let token = format!("source.token={TOKEN}");
    let settings = [
        "source=otlp",
        "source.listen=127.0.0.1:0,https://127.0.0.1:0",
        &token,
        "to=calls",
        "step.1=enrich customers by .attrs.customer as .attrs.customer or fail",
    ];
    let at = create(&node, "calls", &settings);
    let told = calls(&at, &certs.join("ca.pem"));
    let expected = json!({
        "many": ["OK"], "long": "OK", "too long": "RESOURCE_EXHAUSTED",
        "too long unpacked": "RESOURCE_EXHAUSTED", "without a token": "UNAUTHENTICATED",
        "nonsense": "INVALID_ARGUMENT", "traces": "UNIMPLEMENTED", "by TLS": "OK",
        "a Collector's batch": "OK",
    });
    assert_eq!(told, expected);
    let (batch, events): (Vec<_>, Vec<_>) =
        values(&node, "calls").into_iter().partition(|event| event["attrs"]["in_batch"] == true);
    assert_eq!(batch.len(), 8192);
    let cities: BTreeSet<(u64, &str)> = events
        .iter()
        .filter_map(|event| {
            let attrs = &event["attrs"];
            Some((attrs["n"].as_u64()?, attrs["customer"]["city"].as_str()?))
        })
        .collect();
    let known = (0..62).filter(|n| n % 3 < 2).map(|n| (n, ["Gdańsk", "Oslo"][n as usize % 3]));
    assert_eq!(cities, known.collect());
    assert_eq!(events.len(), cities.len(), "an event is there twice");
    let letters = read(&node, "calls-errors", "%h\n");
    assert_eq!(letters.len(), 20);
    assert!(letters[0].contains("topic customers has no record with key 2"), "{letters:?}");

    // The lookup topic changes while the pipe runs. An unknown key leaves the event unchanged.
    let step = "step.1=enrich customers by .attrs.by as .attrs.customer";
    let at = create(&node, "web", &["source=http", "source.listen=127.0.0.1:0", "to=web", step]);
    let post = |by: u64| {
        let answer = call(&at[0], "POST", "/", &json!({ "msg": "m", "by": by })).expect("answered");
        assert_eq!(answer, (200, json!({ "written": 1 })));
        values(&node, "web").pop().expect("events")["attrs"].take()
    };
    assert_eq!(post(2), json!({ "by": 2 }));
    let changed = "2:{\"city\":\"Rome\"}\n";
    keld(&node, &["produce", "customers", "--key-delimiter", ":"], changed).expect("written");
    eventually("the new record is found", || {
        let attrs = post(2);
        (attrs["customer"]["city"] == "Rome").then_some(()).ok_or(attrs)
    });

    let records: String = (0..500).map(|key| format!("{key}:{}\n", "x".repeat(100))).collect();
    keld(&node, &["topic", "create", "large"], "").expect("made");
    keld(&node, &["produce", "large", "--key-delimiter", ":"], &records).expect("written");
    let settings = ["source=generate", "step.1=enrich large by .a as .b", "enrich.bytes.max=65536"];
    let mut words = vec!["pipe", "create", "full"];
    settings.iter().for_each(|setting| words.extend(["-c", setting]));
    // The pipe may run briefly before it fails.
    keld(&node, &words, "").ok();
    eventually("the limit is reported", || {
        let said = keld(&node, &["pipe", "explain", "full"], "").expect("known");
        said.contains("raise enrich.bytes.max").then_some(()).ok_or(said)
    });
}
