//! What versions share: a schema's text with all that belongs to it. Equal contents have one id in a
//! context, and lie in memory once.

use crate::md5::md5;
use keld_schemas::Format;
use serde_json::{Map, Value, json};
use std::fmt;

/// A schema that another refers to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Reference {
    /// By which the other refers to it.
    pub name: String,
    /// Where it is registered, without a context if it is the same.
    pub subject: String,
    /// Which version.
    pub version: i32,
}

/// See the module's documentation.
#[derive(Clone, PartialEq, Debug)]
pub struct Content {
    /// The format.
    pub format: Format,
    /// The canonical text.
    pub text: String,
    /// In their order.
    pub references: Vec<Reference>,
    /// Tags and properties, as the client gave them.
    pub metadata: Option<Value>,
    /// Rules for clients, as the client gave them.
    pub rule_set: Option<Value>,
}

/// Names a content in every context and cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Guid(pub [u8; 16]);

impl Content {
    /// The digest of all that makes the content what it is.
    pub fn guid(&self) -> Guid {
        let mut bytes = self.text.as_bytes().to_vec();
        // The text alone decides where there is nothing else.
        if self.format != Format::Avro {
            bytes.push(0);
            bytes.extend_from_slice(self.format.name().as_bytes());
        }
        for reference in &self.references {
            bytes.push(0);
            bytes.extend_from_slice(reference.to_json().to_string().as_bytes());
        }
        for value in [&self.metadata, &self.rule_set].into_iter().flatten() {
            bytes.push(0);
            bytes.extend_from_slice(sorted(value).to_string().as_bytes());
        }
        Guid(md5(&bytes))
    }

    /// Adds the content's members as answers and records have them; those that say nothing are left
    /// out. `names_avro` is for answers: records leave out the format that is meant anyway.
    pub(crate) fn write(&self, members: &mut Map<String, Value>, names_avro: bool) {
        members.insert("schema".to_owned(), json!(self.text));
        if names_avro || self.format != Format::Avro {
            members.insert("schemaType".to_owned(), json!(self.format.name()));
        }
        if !self.references.is_empty() {
            let references: Vec<Value> = self.references.iter().map(Reference::to_json).collect();
            members.insert("references".to_owned(), json!(references));
        }
        for (name, value) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if let Some(value) = value {
                members.insert(name.to_owned(), value.clone());
            }
        }
    }
}

impl Reference {
    pub(crate) fn to_json(&self) -> Value {
        json!({ "name": self.name, "subject": self.subject, "version": self.version })
    }

    /// Reads an array of references; `None` if it is none.
    pub(crate) fn read_all(value: Option<&Value>) -> Option<Vec<Self>> {
        let Some(value) = value.filter(|value| !value.is_null()) else { return Some(Vec::new()) };
        let read = |value: &Value| {
            Some(Self {
                name: value.get("name")?.as_str()?.to_owned(),
                subject: value.get("subject")?.as_str()?.to_owned(),
                version: i32::try_from(value.get("version")?.as_i64()?).ok()?,
            })
        };
        value.as_array()?.iter().map(read).collect()
    }
}

impl Guid {
    /// Reads the form with hyphens.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits: String = text.chars().filter(|next| *next != '-').collect();
        if digits.len() != 32 || !digits.is_ascii() {
            return None;
        }
        let value = u128::from_str_radix(&digits, 16).ok()?;
        Some(Self(value.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, byte) in self.0.iter().enumerate() {
            if matches!(place, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// The same value with the members of objects in the order of their names.
fn sorted(value: &Value) -> Value {
    match value {
        Value::Array(values) => Value::Array(values.iter().map(sorted).collect()),
        Value::Object(members) => {
            let mut names: Vec<&String> = members.keys().collect();
            names.sort_unstable();
            let members = names
                .into_iter()
                .filter_map(|name| members.get(name).map(|value| (name.clone(), sorted(value))));
            Value::Object(members.collect())
        }
        other => other.clone(),
    }
}
