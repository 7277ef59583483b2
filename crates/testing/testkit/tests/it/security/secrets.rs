//! HTTP APIs and commands never reveal secrets, and require authentication where it is configured.

use super::fixture::{PASSWORD, SecuredNode};
use crate::console::{ask, http};
use crate::registry::{call, node_with_registry, registry};
use keld_testkit::{Broker, NodeOptions, TestNode, eventually, free_port, setup};
use keld_types::base64;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

const SECRET: &str = "very-secret";

#[test]
fn the_connect_rest_api_neither_shows_secrets_nor_sends_them_elsewhere() {
    let at = format!("127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default()
        .with("keld.pipes.enable", "true")
        .with("keld.connect.listeners", &format!("http://{at}"));
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let asked = |method: &str, path: &str, body: Value| {
        let (status, answer) = call(&at, method, path, &body).expect("an answer");
        assert!(!answer.to_string().contains(SECRET), "{method} {path}: {answer}");
        (status, answer)
    };
    eventually("it listens", || call(&at, "GET", "/", &Value::Null));
    crate::console::keld(&node.bootstrap(), &["topic", "create", "orders"], "");
    let receiver = TcpListener::bind("127.0.0.1:0").expect("a port");
    let place = receiver.local_addr().expect("its address");
    let config = json!({ "connector.class": "HttpSink", "topics": "orders",
        "sink.url": format!("http://{place}/in?key={SECRET}"),
        "sink.header.Authorization": format!("Bearer {SECRET}") });
    let path = "/connectors/out/config";
    assert_eq!(asked("PUT", path, config.clone()).0, 201);
    for path in ["/connectors/out", "/connectors/out/tasks", "/connectors?expand=info"] {
        assert_eq!(asked("GET", path, Value::Null).0, 200);
    }
    let validate = "/connector-plugins/HttpSink/config/validate";
    assert_eq!(asked("PUT", validate, config.clone()).0, 200);

    // Secrets cannot be sent to another receiver, and no pipe can read the topic that stores them.
    for (change, reason) in [
        (json!({ "sink.url": format!("http://{place}/other") }), "must be sent again"),
        (json!({ "sink.url": format!("http://{place}/other?(hidden)") }), "send the complete URL"),
        (json!({ "topics": "__keld_pipes" }), "are internal"),
    ] {
        let (status, answer) = asked("PATCH", path, change);
        assert!(status == 400 && answer.to_string().contains(reason), "{answer}");
    }
    let page = format!("DELETE /connectors/out HTTP/1.1\r\nHost: {at}\r\nOrigin: null");
    assert!(ask(&at, &page, "").0.contains("403"), "pages in a browser change nothing");

    // Submitting the masked configuration keeps the stored secrets.
    let (_, mut shown) = asked("GET", path, Value::Null);
    shown["sink.format"] = "ndjson".into();
    assert_eq!(asked("PUT", path, shown).0, 200);
    crate::console::keld(&node.bootstrap(), &["produce", "orders"], "{}");
    receiver.set_nonblocking(true).expect("set");
    let head = eventually("the changed pipe sends", || {
        let (stream, _) = receiver.accept().map_err(|error| error.to_string())?;
        stream.set_nonblocking(false).expect("set");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
        if head.contains("ndjson") { Ok(head) } else { Err(head) }
    });
    assert_eq!(head.matches(SECRET).count(), 2, "{head}");

    // The error for an invalid URL must not reveal its password.
    let mut broken = config;
    broken["sink.url"] = format!("http://anna:{SECRET}@{place}/in").into();
    assert_eq!(asked("PUT", "/connectors/broken/config", broken).0, 201);
    eventually("it has failed", || {
        let status = asked("GET", "/connectors/broken/status", Value::Null).1.to_string();
        if status.contains("invalid URL") { Ok(()) } else { Err(status) }
    });
}

#[test]
fn cross_origin_requests_cannot_register_schemas() {
    let node = node_with_registry();
    let at = registry(&node);
    for (subject, host, origin, site, wanted) in [
        ("elsewhere", &*at, "https://evil.example", "\r\nSec-Fetch-Site: cross-site", "403"),
        ("sandboxed", &at, "null", "", "403"),
        // DNS rebinding.
        ("renamed", "evil.example", "http://evil.example", "", "403"),
        ("proxied", &at, "https://tools.example", "\r\nSec-Fetch-Site: same-origin", "200"),
    ] {
        // Browsers send `text/plain` without a CORS preflight.
        let head = format!(
            "POST /subjects/{subject}/versions HTTP/1.1\r\nHost: {host}\r\n\
             Content-Type: text/plain\r\nOrigin: {origin}{site}"
        );
        let (status, body) = ask(&at, &head, r#"{"schema":"\"int\""}"#);
        assert!(status.contains(wanted), "{subject}: {status} {body}");
    }
    let subjects = call(&at, "GET", "/subjects", &Value::Null).expect("an answer");
    assert_eq!(subjects, (200, json!(["proxied"])));
}

#[test]
fn the_rest_proxy_requires_authentication_and_rejects_huge_topic_patterns() {
    let place = SecuredNode::start();
    let at = http(&place.node);
    let asked = |login: &str, start: &str, body: &str| {
        let kind = "Content-Type: application/vnd.kafka.v2+json";
        ask(&at, &format!("{start} HTTP/1.1\r\nHost: {at}\r\n{kind}{login}"), body)
    };
    let basic = |password: &str| {
        let login = base64::encode(format!("anna:{password}").as_bytes());
        format!("\r\nAuthorization: Basic {login}")
    };
    for login in ["", "\r\nAuthorization: ", "\r\nAuthorization: Bearer x", &basic("wrong")] {
        for start in ["GET /topics", "GET /v3/clusters", "POST /consumers/billing"] {
            let (status, body) = asked(login, start, "{}");
            assert!(status.contains("401"), "{start} with {login:?}: {status} {body}");
        }
    }
    let anna = basic(PASSWORD);
    let (status, body) = asked(&anna, "POST /consumers/billing", r#"{"name":"one"}"#);
    assert!(status.contains("200"), "{status} {body}");
    let long = "a|".repeat(5000);
    for (pattern, wanted) in
        [("(a{1000}){100}", "422"), (&long, "422"), (r"\w{1,249}", "204"), (r"\pL+", "204")]
    {
        let start = "POST /consumers/billing/instances/one/subscription";
        let (status, body) = asked(&anna, start, &json!({ "topic_pattern": pattern }).to_string());
        assert!(status.contains(wanted), "{pattern:.20}: {status} {body}");
    }
}

#[test]
fn a_profile_is_shown_without_its_passwords() {
    let home = tempfile::tempdir().expect("a folder");
    let profile = |words: &[&str]| {
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.arg("profile").args(words).env("XDG_CONFIG_HOME", home.path());
        let output = command.output().expect("it runs");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success() && !said.contains(SECRET), "{words:?}: {said}");
        said
    };
    let names =
        ["sasl.jaas.config", "ssl.key.password", "ssl.keystore.password", "ssl.keystore.key"];
    let file = home.path().join("client.properties");
    let text = names.map(|name| format!("{name}={SECRET}\n")).concat();
    std::fs::write(&file, text).expect("written");
    profile(&["add", "test", "-b", "node.invalid:9092", "--from", &file.display().to_string()]);
    profile(&["list"]);
    for words in [&["show", "test"][..], &["show", "test", "-o", "json"]] {
        assert_eq!(profile(words).matches("(hidden)").count(), names.len());
    }
}
