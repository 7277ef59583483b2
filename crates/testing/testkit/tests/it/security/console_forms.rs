//! Tests that the console's record exports, pipe test runs and cluster link creation do not let a
//! user bypass their own ACLs.

use std::net::TcpListener;

use keld_testkit::eventually;
use keld_types::base64;
use serde_json::{Value, json};

use super::fixture::{PASSWORD, SecuredNode};
use crate::console::{Visitor, ask, console, http, keld};
use crate::links::alone;

#[test]
fn exports_pipe_tests_and_links_need_the_users_own_permissions() {
    let secured = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let (bootstrap, address) = (secured.node.bootstrap(), http(&secured.node));
    let admin = |line: &str| keld(&bootstrap, &line.split(' ').collect::<Vec<_>>(), "");
    let login = base64::encode(format!("anna:{PASSWORD}").as_bytes());
    let send = |request: &str, more: &str, body: &str| {
        let head = format!("{request} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Basic {login}");
        let (status, body) = ask(&address, &format!("{head}{more}"), body);
        format!("{status} {body}")
    };
    let post = |path: &str, body: &Value| {
        send(&format!("POST /console/api/{path}"), "", &body.to_string())
    };
    let expect = |path: &str, body: Value, text: &str| {
        eventually(&format!("{path} responds with {text}"), || {
            let response = post(path, &body);
            assert!(!response.contains("salary") && !response.contains("hush"), "{response}");
            if response.contains(text) { Ok(()) } else { Err(response) }
        });
    };
    admin("topic create open closed");
    for (topic, value) in [("open", r#"{"id":"k"}"#), ("closed", r#"{"salary":1}"#)] {
        let record = json!({ "key": "k", "value": value }).to_string();
        keld(&bootstrap, &["produce", topic, "-J"], &record);
    }
    admin("acl add anna read -t open");
    admin("acl add anna describe -t closed");
    admin("acl add anna describe_configs --cluster");
    let pipe = |from: &str, step: &str| {
        let sink = ["sink=http", "sink.url=http://a:hush@127.0.0.1/", "sink.header.A=hush"];
        let own = [format!("from={from}"), format!("step.1={step}")];
        let config: Vec<String> = sink.map(str::to_owned).into_iter().chain(own).collect();
        json!({ "pipe": "p", "config": config })
    };
    for path in ["pipes/test", "pipes/validate"] {
        expect(path, pipe("open", "key .id"), "403 Forbidden");
    }
    admin("acl add anna read,write -t __keld_pipes");
    expect("pipes/validate", pipe("open", "key .id"), r#""answer":[]"#);
    expect("pipes/test", pipe("open", "key .id"), r#""outcome":"written""#);
    expect("pipes/test", pipe("closed", "key .id"), "TOPIC_AUTHORIZATION_FAILED");
    expect("pipes/test", pipe("open", "enrich closed by .id as .it"), "TOPIC_AUTHORIZATION_FAILED");
    let copies = (1..=60).map(|step| format!("step.{step}=compute .b{step} = .a"));
    let config: Vec<_> = copies.chain(["from=open".to_owned(), "to=out".to_owned()]).collect();
    let sample = json!({ "a": "x".repeat(100_000) }).to_string();
    expect("pipes/test", json!({ "pipe": "p", "config": config, "sample": sample }), "too_large");

    let export = send("GET /console/api/records?topic=closed&export=csv", "", "");
    assert!(export.contains("TOPIC_AUTHORIZATION_FAILED"), "{export}");
    assert!(!export.contains("event: exported") && !export.contains("salary"), "{export}");

    // The node connects to no address for a user who may not create the link.
    let source = TcpListener::bind("127.0.0.1:0").expect("a port");
    let from = source.local_addr().expect("an address").to_string();
    let link = json!({ "link": "west", "from": from, "dry_run": true });
    expect("links/create", link, "CLUSTER_AUTHORIZATION_FAILED");
    source.set_nonblocking(true).expect("set");
    assert!(source.accept().is_err(), "the node has connected");

    for path in ["pipes/test", "pipes/validate", "links/create", "links/delete"] {
        let request = format!("POST /console/api/{path}");
        let response = send(&request, "\r\nOrigin: http://other.example", "{}");
        assert!(response.contains("403") && response.contains("cross-site"), "{response}");
    }
    link_with_tls_and_sasl(&secured);
}

/// Tests creating a cluster link in the web console. The source is the secured node, and its TLS
/// and SASL credentials are typed into the console of a second node.
fn link_with_tls_and_sasl(secured: &SecuredNode) {
    let node = alone("d2VzdC13ZXN0LXdlc3QtMQ");
    let ca = std::fs::read_to_string(secured.certificate("ca")).expect("the CA");
    let mut visitor = Visitor::at(&format!("{}#/links", console(&node)));
    visitor.press("Create link");
    visitor.act("click", json!({ "selector": "dialog summary" }));
    visitor.act("check", json!({ "label": "Connect with TLS" }));
    visitor.choose("SASL mechanism", "SCRAM-SHA-512");
    for (label, text) in [
        ("Name", "secure"),
        ("Source brokers", &secured.address("LOGIN")),
        ("Topics", "open"),
        ("User name", "anna"),
        ("Password", PASSWORD),
        ("CA certificates", &secured.certificate("ca")),
    ] {
        visitor.fill(label, text);
    }
    visitor.answer("Preview");
    visitor.see("the CA certificate is not in PEM format");
    visitor.fill("CA certificates", &ca);
    keld(&secured.node.bootstrap(), &["acl", "add", "anna", "describe_configs", "-t", "open"], "");
    visitor.answer("Preview");
    visitor.answer("Create link");
    visitor.see("keld link describe secure");
    visitor.act("see", json!({ "text": "mirrored", "exact": true }));
    visitor.is_content();
}
