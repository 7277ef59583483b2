//! Per-topic settings for broker-side schema validation.

use crate::parsed_values::Parsed;

/// The prefix of a DescribeConfigs key of the topic `_schemas` that asks a broker for one schema.
/// The rest of the key is a Schema Registry path, as a JSON array of its segments.
pub const SCHEMA_QUERY: &str = "keld.schema.get.";

/// A topic's settings for validating produced records against the Schema Registry:
/// `keld.schema.validation` and the subject name strategies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SchemaValidation {
    /// Whether the broker decodes each produced record with its schema to validate it
    /// (`keld.schema.validation=structure`). If false (`id`), it only checks that the record
    /// carries a valid schema ID.
    pub is_decoded: bool,
    /// `keld.key.subject.name.strategy`: how the Schema Registry subject for record keys is named.
    /// `None` disables validation of keys.
    pub key: Option<SubjectNaming>,
    /// `keld.value.subject.name.strategy`: how the Schema Registry subject for record values is
    /// named. `None` disables validation of values.
    pub value: Option<SubjectNaming>,
}

/// A subject name strategy: how a serializer derives the subject for a schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubjectNaming {
    /// The Schema Registry subject is named after the topic, such as `orders-value`.
    Topic,
    /// The Schema Registry subject is named after the schema's record type, such as `shop.Order`.
    Record,
    /// The Schema Registry subject is named after the topic and the schema's record type, such as
    /// `orders-shop.Order`.
    TopicRecord,
}

impl SchemaValidation {
    /// Reads a topic's schema validation options. Returns `None` if validation is off.
    pub(crate) fn new(parsed: &Parsed) -> Option<Self> {
        let is_decoded = match parsed.text("keld.schema.validation") {
            "id" => false,
            "structure" => true,
            _ => return None,
        };
        Some(Self {
            is_decoded,
            key: naming(parsed.text("keld.key.subject.name.strategy")),
            value: naming(parsed.text("keld.value.subject.name.strategy")),
        })
    }
}

fn naming(strategy: &str) -> Option<SubjectNaming> {
    match strategy {
        "topic" => Some(SubjectNaming::Topic),
        "record" => Some(SubjectNaming::Record),
        "topic-record" => Some(SubjectNaming::TopicRecord),
        _ => None,
    }
}
