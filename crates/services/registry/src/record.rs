//! The record format of the `_schemas` topic.
//!
//! Keys and values are JSON. Compaction compares keys byte for byte, so Keld writes key fields in
//! the same order as other registries. Keys from other writers may have extra fields or another
//! order. They mean the same, and are remembered because a deletion needs a tombstone for each
//! spelling.

use serde_json::{Map, Value, json};

/// A parsed `_schemas` record key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// The key of the `_schemas` record that stores one schema version, with the subject name and
    /// version number.
    Schema(String, i32),
    /// The key of the `_schemas` record that stores the config of a subject, of a schema context
    /// (`:.dev:`) or of the whole registry (empty name).
    Config(String),
    /// The key of the `_schemas` record that stores the registry mode, such as `READONLY`, of a
    /// subject, a schema context or the whole registry.
    Mode(String),
    /// The key of a `_schemas` record that soft-deletes the named subject's versions, up to the
    /// version in the record's value.
    DeleteSubject(String),
    /// The key of a `_schemas` record that permanently deletes all versions of the named subject.
    ClearSubject(String),
    /// The key of a record that declares that the named schema context exists.
    Context(String),
    /// The key of the `_schemas` record that stores the highest schema ID assigned in a schema
    /// context, so that it is remembered after that schema is deleted.
    LastId(String),
    /// The key of a `_schemas` record without effect, which some registries write to find the end
    /// of the topic.
    Noop,
}

/// A serialized `_schemas` key and value. A value of `None` is a tombstone.
pub type Record = (Vec<u8>, Option<Vec<u8>>);

/// Why a `_schemas` record cannot be interpreted. Such records are skipped and stay in the log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnreadableRecord {
    /// The `_schemas` record has no key.
    #[error("the record has no key")]
    NoKey,
    /// The key or the value of the `_schemas` record is not a JSON object. The string says which.
    #[error("the {0} is not a JSON object")]
    NotJson(&'static str),
    /// The `keytype` field in the `_schemas` record's key is unknown. A later release or another
    /// registry may have written the record.
    #[error("unknown key type {0}")]
    UnknownType(String),
    /// The named field of the `_schemas` record is required, but is missing or has the wrong type.
    #[error("{0} is missing or has the wrong type")]
    Member(&'static str),
}

impl Key {
    /// Parses a record key.
    pub(crate) fn read(bytes: Option<&[u8]>) -> Result<Self, UnreadableRecord> {
        let fields = object(bytes.ok_or(UnreadableRecord::NoKey)?, "key")?;
        let text = |name: &str| fields.get(name).and_then(Value::as_str).map(str::to_owned);
        let subject = || text("subject").ok_or(UnreadableRecord::Member("subject"));
        // The default context's explicit prefix `:.:` is equivalent to none.
        let scope = || {
            let scope = text("subject").unwrap_or_default();
            scope.strip_prefix(":.:").map(str::to_owned).unwrap_or(scope)
        };
        let kind = text("keytype").ok_or(UnreadableRecord::Member("keytype"))?;
        Ok(match kind.as_str() {
            "SCHEMA" => {
                let version = fields.get("version").and_then(Value::as_i64);
                let version = version.and_then(|version| i32::try_from(version).ok());
                let version = version.filter(|version| *version > 0);
                Self::Schema(subject()?, version.ok_or(UnreadableRecord::Member("version"))?)
            }
            "CONFIG" => Self::Config(scope()),
            "MODE" => Self::Mode(scope()),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject()?),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject()?),
            "CONTEXT" => Self::Context(text("context").ok_or(UnreadableRecord::Member("context"))?),
            // Other registries ignore the extra fields of a NOOP key.
            "NOOP" => text("context").map_or(Self::Noop, Self::LastId),
            _ => return Err(UnreadableRecord::UnknownType(kind)),
        })
    }

    /// Serializes the key in the canonical field order.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let scope = |scope: &str| if scope.is_empty() { Value::Null } else { json!(scope) };
        let key = match self {
            Self::Schema(subject, version) => {
                json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1})
            }
            Self::Config(of) => json!({"keytype": "CONFIG", "subject": scope(of), "magic": 0}),
            Self::Mode(of) => json!({"keytype": "MODE", "subject": scope(of), "magic": 0}),
            Self::DeleteSubject(subject) => {
                json!({"keytype": "DELETE_SUBJECT", "subject": subject, "magic": 0})
            }
            Self::ClearSubject(subject) => {
                json!({"keytype": "CLEAR_SUBJECT", "subject": subject, "magic": 0})
            }
            Self::Context(context) => json!({
                "keytype": "CONTEXT", "tenant": "default", "context": context, "magic": 0
            }),
            Self::LastId(context) => json!({"keytype": "NOOP", "magic": 0, "context": context}),
            Self::Noop => json!({"keytype": "NOOP", "magic": 0}),
        };
        key.to_string().into_bytes()
    }

    /// Builds a record with this key and `value`.
    pub(crate) fn with(&self, value: &Value) -> Record {
        (self.to_bytes(), Some(value.to_string().into_bytes()))
    }
}

/// Parses a JSON object. `what` names it in the error.
pub(crate) fn object(
    bytes: &[u8],
    what: &'static str,
) -> Result<Map<String, Value>, UnreadableRecord> {
    match serde_json::from_slice(bytes) {
        Ok(Value::Object(fields)) => Ok(fields),
        _ => Err(UnreadableRecord::NotJson(what)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_byte_identical_to_those_of_other_registries() {
        let cases = [
            (
                Key::Schema("orders-value".to_owned(), 3),
                r#"{"keytype":"SCHEMA","subject":"orders-value","version":3,"magic":1}"#,
            ),
            (Key::Config(String::new()), r#"{"keytype":"CONFIG","subject":null,"magic":0}"#),
            (Key::Mode("s".to_owned()), r#"{"keytype":"MODE","subject":"s","magic":0}"#),
            (
                Key::DeleteSubject("s".to_owned()),
                r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#,
            ),
            (Key::Noop, r#"{"keytype":"NOOP","magic":0}"#),
        ];
        for (key, text) in cases {
            assert_eq!(String::from_utf8(key.to_bytes()).unwrap(), text);
            assert_eq!(Key::read(Some(text.as_bytes())), Ok(key));
        }
    }

    #[test]
    fn extra_and_reordered_fields_give_the_same_key() {
        let other = br#"{"seq":7,"node":1,"magic":1,"version":3,"subject":"s","keytype":"SCHEMA"}"#;
        assert_eq!(Key::read(Some(other)), Ok(Key::Schema("s".to_owned(), 3)));
        assert_eq!(
            Key::read(Some(br#"{"keytype":"CONFIG","magic":0}"#)),
            Ok(Key::Config(String::new()))
        );
    }

    #[test]
    fn an_invalid_key_is_an_error_with_its_reason() {
        let cases = [
            (None, "the record has no key"),
            (Some("x"), "the key is not a JSON object"),
            (Some(r#"{"keytype":"ASSOC"}"#), "unknown key type ASSOC"),
            (
                Some(r#"{"keytype":"SCHEMA","subject":"s"}"#),
                "version is missing or has the wrong type",
            ),
            (
                Some(r#"{"keytype":"SCHEMA","version":1}"#),
                "subject is missing or has the wrong type",
            ),
        ];
        for (key, text) in cases {
            assert_eq!(Key::read(key.map(str::as_bytes)).unwrap_err().to_string(), text);
        }
    }
}
