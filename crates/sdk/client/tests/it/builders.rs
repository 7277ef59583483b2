//! Builders reject invalid settings without contacting a broker, and valid ones reach the broker.

use keld_client::{
    Client, ClientBuilder, ClientError, Consumer, ErrorCode, GroupProtocol, Producer,
    ProducerRecord, RequiredAcks, Sasl, ShareConsumer, Tls, TopicName, TransactionalProducer,
};
use keld_testkit::{Broker, NodeOptions, TestNode, free_port, setup};
use std::fmt::{Debug, Display};
use std::process::Command;
use std::time::Duration;

/// Returns a client builder for tests that only validate settings and never connect to its
/// bootstrap address.
fn offline() -> ClientBuilder {
    Client::builder("127.0.0.1:1")
}

#[track_caller]
fn assert_rejected(result: Result<impl Debug, impl Display>, expected: &str) {
    match result {
        Ok(built) => panic!("expected `{expected}`, but got {built:?}"),
        Err(error) => assert!(error.to_string().contains(expected), "{error}"),
    }
}

#[test]
fn a_client_outside_a_runtime_is_an_error() {
    assert_rejected(offline().build(), "no Tokio runtime is running");
}

#[tokio::test]
async fn invalid_settings_name_their_option() {
    let second = Duration::from_secs(1);
    assert_rejected(Client::builder("localhost").build(), "`bootstrap.servers`");
    assert_rejected(offline().api_timeout(Duration::MAX).build(), "`default.api.timeout.ms`");
    assert_rejected(offline().retry_backoff(2 * second).build(), "`retry.backoff.max.ms`");
    assert_rejected(offline().tls(Tls::new().truststore("missing.pem")).build(), "missing.pem");

    let client = offline().build().expect("valid settings");
    let producer = || Producer::builder(&client);
    assert_rejected(producer().acks(RequiredAcks::Leader).build(), "`acks=all`");
    assert_rejected(producer().linger(second).delivery_timeout(second).build(), "`linger.ms`");
    assert_rejected(TransactionalProducer::builder(&client, "").init().await, "`transactional.id`");
    assert_rejected(ShareConsumer::builder(&client, " ").build(), "`group.id`");

    let classic = || Consumer::builder(&client).group_id("g");
    let incremental = || classic().group_protocol(GroupProtocol::Consumer);
    assert_rejected(classic().fetch_wait_max(30 * second).build(), "`request.timeout.ms`");
    assert_rejected(classic().remote_assignor("range").build(), "`group.protocol=consumer`");
    assert_rejected(classic().build().expect("valid").subscribe_regex("a"), "subscribe_matching");
    assert_rejected(incremental().session_timeout(second).build(), "consumer.session.timeout.ms");
    assert_rejected(incremental().heartbeat_interval(second).build(), "`heartbeat.interval.ms`");
    assert_rejected(incremental().assignors([]).build(), "`group.remote.assignor`");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_authenticates_over_tls_and_keeps_records_in_order() {
    let mut node = TestNode::formatted(Broker::Keld, NodeOptions::default()).expect("a node");
    let [ca, keystore] = issue_certificates(&node);
    let secure = format!("127.0.0.1:{}", free_port().expect("a port"));
    let listeners = format!(
        "PLAINTEXT://{},CONTROLLER://{},SECURE://{secure}",
        node.bootstrap(),
        node.controller()
    );
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                user_ann=\"se\\\"cret\";";
    for (option, value) in [
        ("listeners", &*listeners),
        ("advertised.listeners", &format!("PLAINTEXT://{},SECURE://{secure}", node.bootstrap())),
        (
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL",
        ),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.secure.plain.sasl.jaas.config", &jaas.replace('\\', "\\\\")),
        ("ssl.keystore.location", &keystore),
    ] {
        node.set_property(option, value).expect("the properties file");
    }
    node.start().expect("it starts");
    let connect = |tls: Tls, password| {
        Client::builder(&secure).tls(tls).sasl(Sasl::plain("ann", password)).connect()
    };
    let trusting = || Tls::new().truststore(&ca);
    let denied = connect(trusting(), "wrong").await.expect_err("a wrong password");
    assert_eq!(denied.code(), Some(ErrorCode::SASL_AUTHENTICATION_FAILED), "{denied}");
    let untrusted = connect(Tls::new(), "se\"cret").await.expect_err("an unknown CA");
    assert!(matches!(untrusted, ClientError::Protocol { api: "TLS", .. }), "{untrusted}");

    let client = connect(trusting(), "se\"cret").await.expect("valid credentials");
    let producer = Producer::builder(&client).batch_bytes(1).build().expect("valid settings");
    let mut deliveries = Vec::new();
    for _ in 0..50 {
        let record = ProducerRecord::new(TopicName::new("ordered"), "value").with_key("key");
        deliveries.push(producer.send(record).await.expect("buffered"));
    }
    for (offset, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.await.expect("written").offset.get(), offset);
    }
}

/// Returns the paths of a new CA certificate and of a keystore for 127.0.0.1.
fn issue_certificates(node: &TestNode) -> [String; 2] {
    let directory = node.directory().join("certificates");
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.args(["cert", "--host", "127.0.0.1", "--dir"]).arg(&directory);
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    ["ca.pem", "node.pem"].map(|file| directory.join(file).display().to_string())
}

#[tokio::test]
async fn options_are_set_by_their_kafka_names() -> Result<(), ClientError> {
    let config = offline()
        .set("request.timeout.ms", "1500")?
        .set("security.protocol", "SASL_SSL")?
        .set("sasl.mechanism", "PLAIN")?
        .into_config()?;
    assert_eq!(config.request_timeout, Duration::from_millis(1500));
    assert_eq!(config.protection.mechanism, "PLAIN");
    assert!(config.protection.ssl.checks_host_names);

    let secret = offline().set("sasl.jaas.config", "hush")?;
    assert!(!format!("{secret:?}").contains("hush"));
    assert_rejected(secret.build(), "does not apply to `security.protocol=PLAINTEXT`");
    assert_rejected(offline().set("linger.ms", "5"), "`ClientBuilder` has no option `linger.ms`");

    let client = offline().build()?;
    let producer = || Producer::builder(&client);
    let by_name = producer().set("acks", "1")?.set("compression.type", "zstd")?;
    let typed = producer().acks(RequiredAcks::Leader).compression(keld_client::Compression::Zstd);
    assert_eq!(format!("{by_name:?}"), format!("{typed:?}"));
    assert_rejected(producer().set("linger.ms", "5s"), "a number of milliseconds, but is `5s`");

    let consumer = || Consumer::builder(&client);
    let by_name = consumer().set("group.id", "g")?.set("enable.auto.commit", "false")?;
    let typed = consumer().group_id("g").auto_commit(false);
    assert_eq!(format!("{by_name:?}"), format!("{typed:?}"));
    assert_rejected(consumer().set("auto.offset.reset", "first"), "one of earliest, latest, none");
    Ok(())
}
