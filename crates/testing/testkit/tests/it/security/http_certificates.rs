//! Client certificates identify users of the console and the REST proxy, on every broker that a
//! request reaches.

use std::process::Command;

use keld_testkit::{Broker, CLUSTER_ID, NodeOptions, TestNode, eventually, free_port};
use keld_types::{ErrorCode, Uuid};
use keld_wire::messages::ApiVersionsRequest;
use keld_wire::{Encoder, Response, Str};
use serde_json::{Value, json};

use super::fixture::{certify, keld, listen};
use crate::raw_requests::ask;

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Starts two nodes that authenticate each other with mTLS. Returns them with the first one's
/// inter-broker and HTTPS addresses.
fn start_cluster(certs: &str) -> ([TestNode; 2], String, String) {
    let mut nodes =
        [(); 2].map(|()| TestNode::prepared(Broker::Keld, NodeOptions::default()).expect("a node"));
    let voter = |id: usize| format!("{id}@127.0.0.1:{}", nodes[id - 1].controller_port());
    let voters = [1, 2].map(voter).join(",");
    let ports = [(); 2].map(|()| [(); 2].map(|()| free_port().expect("a port")));
    for ((id, node), [inner, https]) in (1..).zip(&mut nodes).zip(ports) {
        let (port, controller) = (node.port(), node.controller_port());
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},INNER://127.0.0.1:{inner}"
        );
        listen(node, &listeners);
        for (name, value) in [
            ("node.id", &*id.to_string()),
            ("controller.quorum.voters", &voters),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,INNER:SSL"),
            ("inter.broker.listener.name", "INNER"),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.location", &format!("{certs}/node.pem")),
            ("ssl.truststore.location", &format!("{certs}/ca.pem")),
            ("ssl.principal.mapping.rules", "RULE:^CN=(anna|ben)$/$1/,RULE:^.*$/node/"),
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:node"),
            ("keld.http.listeners", &format!("https://127.0.0.1:{https}")),
        ] {
            node.set_property(name, value).expect("written");
        }
        let (status, output) = node.format(&["-t", CLUSTER_ID]).expect("formatted");
        assert!(status.success(), "{output}");
        node.spawn().expect("spawned");
    }
    for node in &mut nodes {
        assert!(node.has_started().expect("started"), "a port was taken meanwhile");
    }
    let [inner, https] = ports[0];
    (nodes, format!("127.0.0.1:{inner}"), format!("https://127.0.0.1:{https}"))
}

#[test]
fn a_certificate_has_its_own_acls_on_every_broker() {
    let directory = tempfile::tempdir().expect("a directory");
    let certs = directory.path().join("certs").display().to_string();
    certify(&certs, &["--host", "127.0.0.1", "--client", "anna", "--client", "ben"]);
    let (_nodes, inner, url) = start_cluster(&certs);
    let settings = format!("{certs}/node.properties");
    let text = format!(
        "security.protocol=SSL\nssl.keystore.location={certs}/node.pem\n\
         ssl.truststore.location={certs}/ca.pem\n"
    );
    std::fs::write(&settings, text).expect("written");
    let as_node = |words: &str| {
        let line = format!("{words} --bootstrap-server {inner} --command-config {settings}");
        eventually(words, || match keld(&line.split(' ').collect::<Vec<_>>()) {
            (true, output) => Ok(output),
            (false, output) => Err(output),
        })
    };
    // The partition is on the node that does not serve the HTTP requests.
    as_node("kafka-topics --create --topic salaries --replica-assignment 2");
    as_node("acl add anna read,write -t salaries");
    as_node("acl add ben describe -t salaries");

    let curl = |user: &str, path: &str, arguments: &[&str]| {
        let output = Command::new("curl")
            .args(["-sS", "--max-time", "60", "--noproxy", "*", "-w", "\n%{http_code}"])
            .args([
                "--cacert",
                &format!("{certs}/ca.pem"),
                "--cert",
                &format!("{certs}/{user}.pem"),
            ])
            .args(["-H", "accept: application/vnd.kafka.json.v2+json"])
            .args(["-H", "content-type: application/vnd.kafka.json.v2+json"])
            .args(arguments)
            .arg(format!("{url}{path}"))
            .output()
            .expect("curl runs");
        let output = String::from_utf8_lossy(&output.stdout).into_owned();
        let (body, status) = output.rsplit_once('\n').expect("a status");
        (status.to_owned(), serde_json::from_str::<Value>(body).unwrap_or_default())
    };
    let produce = ["-d", r#"{"records":[{"value":"boss"}]}"#];
    eventually("anna may produce", || {
        let (_, response) = curl("anna", "/topics/salaries", &produce);
        if response["offsets"][0]["offset"].is_u64() { Ok(()) } else { Err(response) }
    });
    let fetch = "/topics/salaries/partitions/0/records?offset=0&timeout=30000";
    assert_eq!(curl("anna", fetch, &[]).1[0]["value"], "boss");
    eventually("ben may describe the topic", || match curl("ben", "/topics", &[]).1 {
        topics if topics == json!(["salaries"]) => Ok(()),
        topics => Err(topics),
    });
    let (status, denial) = curl("ben", fetch, &[]);
    assert_eq!((&*status, &denial["error_code"]), ("403", &json!(40301)), "{denial}");

    let (_, session) = curl("anna", "/console/api/session", &[]);
    assert_eq!([&session["user"], &session["authenticated_by"]], ["anna", "certificate"]);
    let delete = ["-d", r#"{"topic":"salaries"}"#];
    let (status, denial) = curl("anna", "/console/api/topics/delete", &delete);
    assert!(status == "422" && denial.to_string().contains("uthoriz"), "{status} {denial}");
    as_node("acl add anna delete -t salaries");
    eventually("anna may delete", || match curl("anna", "/console/api/topics/delete", &delete) {
        (status, _) if status == "200" => Ok(()),
        (_, response) => Err(response),
    });
}

/// Sends an ApiVersions request to `address` with the tagged field that asks the broker to treat
/// the connection as `User:root`. Returns the response's error code.
fn impersonate_root(address: &str, incarnation_id: &str) -> ErrorCode {
    let mut field = Encoder::new();
    field
        .strings(&[incarnation_id, "User", "root"].map(Str::from), true, "principal")
        .expect("encodes");
    let mut request = ApiVersionsRequest::default();
    request.unknown_tagged_fields.insert(10_000, field.finish_bytes().expect("encodes"));
    let Response::ApiVersions(response) = ask(address, &request.into(), 3) else {
        panic!("no response to ApiVersions");
    };
    response.error_code
}

/// Reads the broker's incarnation ID from its metadata log on disk.
fn incarnation_id(node: &TestNode) -> String {
    let log = node.log_dir().join("__cluster_metadata-0/00000000000000000000.log");
    let log = log.display().to_string();
    let (_, dump) = keld(&["kafka-dump-log", "--cluster-metadata-decoder", "--files", &log]);
    let registration = dump.lines().find(|line| line.contains("REGISTER_BROKER_RECORD"));
    let id =
        registration.and_then(|line| line.split_once("\"incarnationId\":\"")?.1.split_once('"'));
    id.unwrap_or_else(|| panic!("no registration in {dump}")).0.to_owned()
}

#[test]
fn only_a_broker_that_is_a_super_user_on_the_inter_broker_listener_may_impersonate() {
    let denied = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    for (authorizer, super_users, as_broker) in [
        (AUTHORIZER, "User:ANONYMOUS", ErrorCode::NONE),
        (AUTHORIZER, "User:root", denied),
        ("", "", ErrorCode::NONE),
    ] {
        let mut node = TestNode::prepared(Broker::Keld, NodeOptions::default()).expect("a node");
        let (port, controller) = (node.port(), node.controller_port());
        let clients = format!("127.0.0.1:{}", free_port().expect("a port"));
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},CLIENTS://{clients}"
        );
        listen(&mut node, &listeners);
        let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:PLAINTEXT";
        for (name, value) in [
            ("listener.security.protocol.map", protocols),
            ("authorizer.class.name", authorizer),
            ("allow.everyone.if.no.acl.found", "true"),
            ("super.users", super_users),
        ] {
            node.set_property(name, value).expect("written");
        }
        let (status, output) = node.format(&["-t", CLUSTER_ID]).expect("formatted");
        assert!(status.success(), "{output}");
        node.start().expect("started");
        let (inter_broker, id) = (node.bootstrap(), incarnation_id(&node));
        assert_eq!(impersonate_root(&inter_broker, &id), as_broker, "{super_users}");
        assert_eq!(impersonate_root(&clients, &id), denied, "{super_users}");
        for guess in [Uuid::ZERO, Uuid::from_parts(1, 2)].map(|id| id.to_string()) {
            assert_eq!(impersonate_root(&inter_broker, &guess), denied, "{super_users}");
        }
    }
}
