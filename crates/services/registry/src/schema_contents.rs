//! Schema contents, shared between versions. Equal contents have one ID per context and are stored
//! in memory once.

use keld_schemas::{Format, SchemaId, schema_guid};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::fmt;

/// A reference from one schema to a registered version of another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Deserialize, Serialize)]
pub struct Reference {
    /// The name by which the referring schema identifies the referenced one: a full type name, a
    /// URI or an import path.
    pub name: String,
    /// The referenced subject. Without a context prefix, it is in the referring schema's context.
    pub subject: String,
    /// The referenced version number.
    pub version: i32,
}

/// Everything that identifies a schema: its format, text, references, metadata and rules.
#[derive(Clone, PartialEq, Debug)]
pub struct Content {
    /// The schema format.
    pub format: Format,
    /// The schema's text in canonical form, which is independent of whitespace.
    pub text: String,
    /// The schema's references, in order.
    pub references: Vec<Reference>,
    /// The schema's metadata (tags and properties), as the client sent it.
    pub metadata: Option<Value>,
    /// The data contract rules that clients execute, as the client sent them.
    pub rule_set: Option<Value>,
}

/// A hash that identifies a schema's content across contexts and clusters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Guid(pub [u8; 16]);

impl Content {
    /// Computes the MD5-based GUID of the content.
    pub fn guid(&self) -> Guid {
        let references = self.references.iter().map(|reference| json!(reference));
        let contract = [self.metadata.as_ref(), self.rule_set.as_ref()];
        Guid(schema_guid(self.format, &self.text, references, contract))
    }

    /// Adds the schema's non-empty fields to the JSON value of a `_schemas` record. `schemaType` is
    /// omitted if it has the default value.
    pub(crate) fn write(&self, fields: &mut Map<String, Value>) {
        fields.insert("schema".to_owned(), json!(self.text));
        if self.format != Format::Avro {
            fields.insert("schemaType".to_owned(), json!(self.format.name()));
        }
        if !self.references.is_empty() {
            fields.insert("references".to_owned(), json!(self.references));
        }
        for (name, value) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if let Some(value) = value {
                fields.insert(name.to_owned(), value.clone());
            }
        }
    }
}

impl Guid {
    /// Parses a GUID in UUID notation.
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
        write!(f, "{}", SchemaId::Guid(self.0))
    }
}
