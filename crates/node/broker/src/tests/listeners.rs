//! Tests of a node's secured listeners.

use super::audit::alter;
use super::support::{Client, World};
use keld_types::ErrorCode;
use keld_wire::messages::{ApiVersionsRequest, SaslHandshakeRequest};

#[test]
fn api_versions_after_the_sasl_handshake_is_an_illegal_state() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                username=\"a\" password=\"b\" user_a=\"b\";";
    let world = World::new(&[
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", jaas),
    ]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() };
        assert_eq!(client.call(handshake, 1).await.error_code, ErrorCode::NONE);
        let response = client.call(ApiVersionsRequest::default(), 0).await;
        assert_eq!(response.error_code, ErrorCode::ILLEGAL_SASL_STATE);
        assert_eq!(client.receive_frame().await, None);
    });
}

#[test]
fn a_dynamic_keystore_that_cannot_be_read_is_rejected() {
    let world = World::new(&[
        ("listeners", "PLAINTEXT://node:9092,CONTROLLER://node:9093,EXTRA://node:9094"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:PLAINTEXT",
        ),
    ]);
    world.talk(|env| async move {
        let options = [
            (
                "listener.security.protocol.map",
                Some("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:SSL"),
            ),
            ("listener.name.extra.ssl.keystore.type", Some("PEM")),
            ("listener.name.extra.ssl.keystore.location", Some("/missing.pem")),
        ];
        let response = Client::connect(&env).await.call(alter(4, "1", &options), 1).await;
        let result = &response.responses[0];
        assert_eq!(result.error_code, ErrorCode::INVALID_REQUEST);
        assert!(result.error_message.as_ref().unwrap().contains("/missing.pem"), "{result:?}");
    });
}
