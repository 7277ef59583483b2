//! What a topic asks of the schemas of its records.

use crate::parsed::Parsed;

/// `keld.schema.validation` with the strategies that belong to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SchemaValidation {
    /// Whether records must decode by their schemas (`structure`), or only name them (`id`).
    pub is_decoded: bool,
    /// `keld.key.subject.name.strategy`; `None`: keys may be anything.
    pub key: Option<SubjectNaming>,
    /// `keld.value.subject.name.strategy`, likewise.
    pub value: Option<SubjectNaming>,
}

/// Which subject a serializer registers a schema under.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubjectNaming {
    /// `orders-value`
    Topic,
    /// `shop.Order`
    Record,
    /// `orders-shop.Order`
    TopicRecord,
}

impl SchemaValidation {
    /// Reads the options; `None` where nothing is asked.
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
