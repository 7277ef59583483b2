//! Recognizes system topics, which hold the state of the brokers, the Schema Registry and other
//! built-in services.

/// The name prefixes that Kafka, Keld and Confluent reserve.
const PREFIXES: [&str; 3] = ["__", "_keld_", "_confluent"];

/// Whether `topic` holds state of the brokers, the Schema Registry, pipes or the audit log. Kafka's
/// metadata marks only three of these as internal.
pub fn is_system_topic(topic: &str) -> bool {
    topic == "_schemas" || PREFIXES.iter().any(|prefix| topic.starts_with(prefix))
}
