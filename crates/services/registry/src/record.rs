//! Records of the topic `_schemas`: what keys and values mean, whoever wrote them.
//!
//! Keys and values are JSON. Compaction keeps the last record of each key by its bytes, so ours have
//! one order of members, the one that other registries use. Others' keys may have further members or
//! another order: they mean the same, and are remembered, for a deletion must reach each of them.

use serde_json::{Map, Value, json};

/// What a record is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// A version of a subject.
    Schema(String, i32),
    /// The configuration of a subject, of a context (`:.dev:`), or of all (empty).
    Config(String),
    /// Their mode.
    Mode(String),
    /// Deletion of a subject's versions up to one.
    DeleteSubject(String),
    /// A subject's versions are to be forgotten.
    ClearSubject(String),
    /// A context exists.
    Context(String),
    /// The highest id that a context gave out, kept when its last schema is gone.
    LastId(String),
    /// Nothing: written to learn where the log ends.
    Noop,
}

/// A key and a value; without a value the key is to be forgotten.
pub type Record = (Vec<u8>, Option<Vec<u8>>);

/// Why a record has no meaning here. It stays where it is.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unreadable {
    /// There is no key.
    #[error("the record has no key")]
    NoKey,
    /// The key or the value is not JSON.
    #[error("the {0} is not a JSON object")]
    NotJson(&'static str),
    /// A later release, or another program, knows what it is.
    #[error("records of the type {0} are not known here")]
    UnknownType(String),
    /// A member that every record of the type has is missing, or is something else.
    #[error("{0} is missing or is something else")]
    Member(&'static str),
}

impl Key {
    /// Reads a key.
    pub(crate) fn read(bytes: Option<&[u8]>) -> Result<Self, Unreadable> {
        let members = object(bytes.ok_or(Unreadable::NoKey)?, "key")?;
        let text = |name: &str| members.get(name).and_then(Value::as_str).map(str::to_owned);
        let subject = || text("subject").ok_or(Unreadable::Member("subject"));
        // The default context has one name, whether it is written or not.
        let scope = || {
            let scope = text("subject").unwrap_or_default();
            scope.strip_prefix(":.:").map(str::to_owned).unwrap_or(scope)
        };
        let kind = text("keytype").ok_or(Unreadable::Member("keytype"))?;
        Ok(match kind.as_str() {
            "SCHEMA" => {
                let version = members.get("version").and_then(Value::as_i64);
                let version = version.and_then(|version| i32::try_from(version).ok());
                let version = version.filter(|version| *version > 0);
                Self::Schema(subject()?, version.ok_or(Unreadable::Member("version"))?)
            }
            "CONFIG" => Self::Config(scope()),
            "MODE" => Self::Mode(scope()),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject()?),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject()?),
            "CONTEXT" => Self::Context(text("context").ok_or(Unreadable::Member("context"))?),
            // Others take no notice of what else a NOOP says.
            "NOOP" => text("context").map_or(Self::Noop, Self::LastId),
            _ => return Err(Unreadable::UnknownType(kind)),
        })
    }

    /// The bytes that we write.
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

    /// A record with this key and a value.
    pub(crate) fn with(&self, value: &Value) -> Record {
        (self.to_bytes(), Some(value.to_string().into_bytes()))
    }
}

/// Reads a JSON object.
pub(crate) fn object(bytes: &[u8], what: &'static str) -> Result<Map<String, Value>, Unreadable> {
    match serde_json::from_slice(bytes) {
        Ok(Value::Object(members)) => Ok(members),
        _ => Err(Unreadable::NotJson(what)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_other_registries_to_the_byte() {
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
    fn further_members_and_another_order_mean_the_same() {
        let other = br#"{"seq":7,"node":1,"magic":1,"version":3,"subject":"s","keytype":"SCHEMA"}"#;
        assert_eq!(Key::read(Some(other)), Ok(Key::Schema("s".to_owned(), 3)));
        assert_eq!(
            Key::read(Some(br#"{"keytype":"CONFIG","magic":0}"#)),
            Ok(Key::Config(String::new()))
        );
    }

    #[test]
    fn what_is_no_key_is_told() {
        let cases = [
            (None, "the record has no key"),
            (Some("x"), "the key is not a JSON object"),
            (Some(r#"{"keytype":"ASSOC"}"#), "records of the type ASSOC are not known here"),
            (
                Some(r#"{"keytype":"SCHEMA","subject":"s"}"#),
                "version is missing or is something else",
            ),
            (
                Some(r#"{"keytype":"SCHEMA","version":1}"#),
                "subject is missing or is something else",
            ),
        ];
        for (key, text) in cases {
            assert_eq!(Key::read(key.map(str::as_bytes)).unwrap_err().to_string(), text);
        }
    }
}
