//! Per-topic settings for broker-side schema validation.

use crate::parsed::Parsed;

/// `keld.schema.validation` and its subject name strategies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SchemaValidation {
    /// Whether records must decode with their schema (`structure`) or only carry a valid ID (`id`).
    pub is_decoded: bool,
    /// `keld.key.subject.name.strategy`. `None` disables validation of keys.
    pub key: Option<SubjectNaming>,
    /// `keld.value.subject.name.strategy`. `None` disables validation of values.
    pub value: Option<SubjectNaming>,
}

/// A subject name strategy: how a serializer derives the subject for a schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubjectNaming {
    /// By topic, such as `orders-value`.
    Topic,
    /// By record name, such as `shop.Order`.
    Record,
    /// By topic and record name, such as `orders-shop.Order`.
    TopicRecord,
}

impl SchemaValidation {
    /// Reads the options. Returns `None` if validation is off.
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
