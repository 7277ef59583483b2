//! What helps a client whose version of the protocol is not served.
//!
//! Kafka 4, and with it Keld, serves what clients for Kafka 2.1 and later speak (KIP-896). The
//! client only sees its connection end, so that the broker's log has to say what to do.

use keld_wire::VersionRange;

/// Libraries by the client ids that they have unless told otherwise, and what makes each speak a
/// version that is served.
const LIBRARIES: [(&str, &str); 4] = [
    ("kafka-python", "upgrade kafka-python to 2.0.2 or later and leave its api_version out"),
    ("sarama", "set Version to V2_1_0_0 or later in sarama's Config"),
    (
        "rdkafka",
        "upgrade librdkafka to 1.8 or later and leave api.version.request and \
         broker.version.fallback out",
    ),
    ("kafkajs", "upgrade KafkaJS to 1.15 or later"),
];

const ANY_LIBRARY: &str = "upgrade the client to a release for Kafka 2.1 or later, and set no older protocol version in its \
     configuration";

/// What to do about a request of a version beside those that are served.
pub(super) fn advice(client_id: &str, version: i16, served: VersionRange) -> String {
    let VersionRange { min, max } = served;
    if version > max {
        return format!(
            "versions {min} to {max} are served: have the client ask for them (ApiVersions), or set \
             an older protocol version in its configuration"
        );
    }
    let client_id = client_id.to_lowercase();
    let known = LIBRARIES.iter().find(|(name, _)| client_id.contains(name));
    let advice = known.map_or(ANY_LIBRARY, |(_, advice)| advice);
    format!("versions {min} to {max} are served: {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_for_the_library_where_it_is_known() {
        let served = VersionRange { min: 4, max: 13 };
        let about = |client_id, version| advice(client_id, version, served);
        assert_eq!(
            about("sarama", 1),
            "versions 4 to 13 are served: set Version to V2_1_0_0 or later in sarama's Config"
        );
        assert!(about("kafka-python-1.4.7", 0).contains("kafka-python to"));
        assert!(about("billing", 0).contains("a release for Kafka 2.1 or later"));
        assert!(about("sarama", 14).contains("ask for them"));
    }
}
