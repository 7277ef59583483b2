//! Tests that error messages give the cause and the fix when a client uses the wrong security
//! protocol or nodes reject each other.

use super::fixture::{PASSWORD, SecuredNode, keld};
use keld_testkit::{Broker, Member, NodeOptions, Roles, TestNode, eventually, setup};
use std::net::Ipv4Addr;
use std::process::Command;

/// Starts a second node, broker 2, that joins the cluster of the node `first`. `first` remains the
/// only controller.
pub(super) fn join(first: &TestNode, options: NodeOptions) -> TestNode {
    let member = Member {
        id: 2,
        roles: Roles::Broker,
        address: Ipv4Addr::LOCALHOST,
        // Port 0 advertises the port that the node listens on.
        advertised_port: 0,
        advertised_controller_port: 0,
        quorum: format!("controller.quorum.voters=1@{}", first.controller()),
    };
    let options = NodeOptions { member: Some(member), ..options };
    let mut node = TestNode::formatted(Broker::Keld, options).expect("a node");
    node.spawn().expect("spawned");
    node
}

/// Tests that a tool with the wrong security settings gets an error that names the setting to
/// change. These errors are not retried, so each is reported without a wait.
#[test]
fn a_wrong_security_protocol_gives_a_tool_an_actionable_error() {
    let place = SecuredNode::start_with(&[("listener.name.open.sasl.enabled.mechanisms", "PLAIN")]);
    let trust = format!("ssl.truststore.location={}", place.certificate("ca"));
    let list = |address: &str, protocol: &str, mechanism: &str| {
        let lines = format!(
            "{trust}\nsecurity.protocol={protocol}\nsasl.mechanism={mechanism}\n\
             sasl.username=anna\nsasl.password={PASSWORD}"
        );
        let file = place.file("client.properties", &lines);
        keld(&["topic", "list", "-b", address, "--command-config", &file])
    };
    let [tls, login, open] = ["TLS", "LOGIN", "OPEN"].map(|name| place.address(name));
    let plain = place.node.bootstrap();
    for (address, protocol, mechanism, message) in [
        (
            &open,
            "PLAINTEXT",
            "",
            "authentication is required: set security.protocol=SASL_PLAINTEXT",
        ),
        (&login, "SSL", "", "authentication is required: set security.protocol=SASL_SSL"),
        (&tls, "PLAINTEXT", "", "the peer expects TLS"),
        (&login, "SASL_PLAINTEXT", "PLAIN", "the peer expects TLS"),
        (&plain, "SSL", "", "the listener does not use TLS"),
        (&open, "SASL_SSL", "PLAIN", "the listener does not use TLS"),
        (&plain, "SASL_PLAINTEXT", "PLAIN", "the listener does not use SASL"),
        (&tls, "SASL_SSL", "PLAIN", "the listener does not use SASL"),
        (&open, "SASL_PLAINTEXT", "SCRAM-SHA-512", "does not enable SASL mechanism SCRAM-SHA-512"),
    ] {
        let (is_good, output) = list(address, protocol, mechanism);
        let is_explained = output.contains(message) && !output.contains("no bootstrap broker");
        assert!(!is_good && is_explained, "{protocol} at {address}: {output}");
    }

    // This tool's first request is FindCoordinator, not Metadata.
    let share = ["kafka-console-share-consumer", "--topic", "a", "--timeout-ms", "60000"];
    let (is_good, output) = keld(&[&share[..], &["--bootstrap-server", &open]].concat());
    assert!(!is_good && output.contains("authentication is required"), "{output}");

    // With a JAAS file, the properties need no credentials.
    let jaas = format!(
        "KafkaClient {{\n x.ScramLoginModule required username=anna password=\"{PASSWORD}\";\n}};"
    );
    let jaas = format!("-Djava.security.auth.login.config={}", place.file("jaas.conf", &jaas));
    let lines = format!("{trust}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512");
    let file = place.file("client.properties", &lines);
    for tool in [["topic", "list"], ["kafka-topics", "--list"]] {
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.args(tool).args(["--bootstrap-server", &login, "--command-config", &file]);
        let output = command.env("KAFKA_OPTS", &jaas).output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn nodes_that_reject_each_other_log_the_super_users_fix() {
    let options = NodeOptions::default()
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:admin");
    let first = TestNode::started(Broker::Keld, options.clone()).expect("a node");
    let second = join(&first, options);
    let line = "super.users=User:admin;User:ANONYMOUS";
    for (node, text) in [(&first, line), (&second, "add this node's principal to super.users")] {
        eventually(text, || {
            let output = node.output();
            let is_error = |line: &str| line.contains("ERROR") && line.contains(text);
            if output.lines().any(is_error) { Ok(()) } else { Err(output) }
        });
    }
    let (is_secure, output) = keld(&["secure", &second.properties_file().display().to_string()]);
    assert!(!is_secure && output.contains(line), "{output}");
}

#[test]
fn the_node_principal_comes_from_the_jaas_file_and_errors_give_the_line() {
    let directory = tempfile::tempdir().expect("a directory");
    let [properties, jaas, data] =
        ["server.properties", "jaas.conf", "data"].map(|name| directory.path().join(name));
    let text = format!(
        "node.id=1\nprocess.roles=controller\nlog.dirs={}\nlisteners=CONTROLLER://127.0.0.1:1\n\
         controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3\n\
         controller.listener.names=CONTROLLER\nsasl.enabled.mechanisms=PLAIN\n\
         listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.mechanism.controller.protocol=PLAIN\nsuper.users=User:admin\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        data.display()
    );
    std::fs::write(&properties, text).expect("written");
    for (verb, options, expected) in [
        ("secure", "username=node password=n;", "super.users=User:admin;User:node"),
        (
            "start",
            "username=node password=n",
            "jaas.conf: line 2: JAAS config entry not terminated",
        ),
        ("start", "user_node=\"${secret}\";", "jaas.conf: line 2: ${secret} is not defined"),
    ] {
        let text = format!("KafkaServer {{\n x.PlainLoginModule required {options}\n}};");
        std::fs::write(&jaas, text).expect("written");
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.env("KAFKA_OPTS", format!("-Djava.security.auth.login.config={}", jaas.display()));
        let output = command.arg(verb).arg(&properties).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && text.contains(expected), "{options}: {text}");
    }
}
