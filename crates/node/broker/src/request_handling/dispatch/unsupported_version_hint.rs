//! Advice for clients that use an unsupported protocol version.
//!
//! Like Kafka 4, Keld supports clients for Kafka 2.1 and later (KIP-896). An older client only sees
//! its connection close, so the broker's log has to explain the fix.

use keld_wire::VersionRange;

/// The default client ids of known libraries, and how to make each use a supported version.
const LIBRARIES: [(&str, &str); 4] = [
    ("kafka-python", "upgrade kafka-python to 2.0.2 or later and do not set api_version"),
    ("sarama", "set Version to V2_1_0_0 or later in sarama's Config"),
    (
        "rdkafka",
        "upgrade librdkafka to 1.8 or later and do not set api.version.request or \
         broker.version.fallback",
    ),
    ("kafkajs", "upgrade KafkaJS to 1.15 or later"),
];

const ANY_LIBRARY: &str = "upgrade the client to a release for Kafka 2.1 or later, and do not \
                           configure an older protocol version";

/// The suggested fix for a request with an unsupported version.
pub(super) fn advice(client_id: &str, version: i16, served: VersionRange) -> String {
    let VersionRange { min, max } = served;
    if version > max {
        return format!(
            "versions {min} to {max} are supported: let the client negotiate the version \
             (ApiVersions), or configure an older protocol version"
        );
    }
    let client_id = client_id.to_lowercase();
    let known = LIBRARIES.iter().find(|(name, _)| client_id.contains(name));
    let advice = known.map_or(ANY_LIBRARY, |(_, advice)| advice);
    format!("versions {min} to {max} are supported: {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_is_specific_to_a_recognized_client_library() {
        let served = VersionRange { min: 4, max: 13 };
        let about = |client_id, version| advice(client_id, version, served);
        assert_eq!(
            about("sarama", 1),
            "versions 4 to 13 are supported: set Version to V2_1_0_0 or later in sarama's Config"
        );
        assert!(about("kafka-python-1.4.7", 0).contains("kafka-python to"));
        assert!(about("billing", 0).contains("a release for Kafka 2.1 or later"));
        assert!(about("sarama", 14).contains("negotiate the version"));
    }
}
