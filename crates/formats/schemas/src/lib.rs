//! Schemas of records: Avro, JSON Schema and Protobuf.
//!
//! Reads a schema with those that it refers to, gives the one text by which it is shared, and says
//! which schemas read each other's data, and if not, where, why and what to do about it. Knows no
//! registry, no file and no network; every recursion and every size has a bound.

pub mod avro;
pub mod base64;
mod compatibility;
mod framed;
pub mod json;
pub mod json_schema;
pub mod protobuf;
mod tags;

pub use compatibility::{Direction, Finding, Incompatibility, Level, Policy, Rule, check};
pub use framed::message_indexes;
pub use tags::{TagChange, Tagged};

use avro::AvroSchema;
use json_schema::JsonSchema;
use protobuf::ProtobufSchema;
use std::fmt;

/// The longest schema that is read.
pub const TEXT_BYTES_MAX: usize = 8 << 20;

/// A format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Format {
    /// Apache Avro, which is meant where nothing is said.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl Format {
    /// Reads a name of the registry's API.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Avro, Self::Json, Self::Protobuf].into_iter().find(|format| format.name() == name)
    }

    /// The name in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why a text is no schema.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaError {
    /// The place: of a field, or as line and column.
    pub path: String,
    /// What is wrong there.
    pub reason: String,
}

impl SchemaError {
    pub(crate) fn new(path: &str, reason: impl Into<String>) -> Self {
        Self { path: path.to_owned(), reason: reason.into() }
    }

    pub(crate) fn at(path: &str, error: impl fmt::Display) -> Self {
        Self::new(path, error.to_string())
    }
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return f.write_str(&self.reason);
        }
        write!(f, "{}: {}", self.path, self.reason)
    }
}

impl std::error::Error for SchemaError {}

/// A schema that another refers to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reference<'a> {
    /// By which the other refers to it: a full name, a URI, or the path of an import.
    pub name: &'a str,
    /// Its text.
    pub text: &'a str,
}

/// A schema of any format.
#[derive(Clone, Debug)]
pub enum Schema {
    /// Avro.
    Avro(AvroSchema),
    /// JSON Schema.
    Json(Box<JsonSchema>),
    /// Protobuf.
    Protobuf(Box<ProtobufSchema>),
}

impl Schema {
    /// Reads a new schema. References come with those that they refer to themselves, each after
    /// what it refers to.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
    ) -> Result<Self, SchemaError> {
        Self::read(format, text, references, true)
    }

    /// Reads a schema that was accepted before, perhaps by a server that looked less closely.
    pub fn parse_stored(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
    ) -> Result<Self, SchemaError> {
        Self::read(format, text, references, false)
    }

    fn read(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
        is_new: bool,
    ) -> Result<Self, SchemaError> {
        let size: usize = references.iter().map(|reference| reference.text.len()).sum();
        if text.len() + size > TEXT_BYTES_MAX {
            let reason = format!("the schema and its references are over {TEXT_BYTES_MAX} bytes");
            return Err(SchemaError::new("", reason));
        }
        let pairs = || references.iter().map(|reference| (reference.name, reference.text));
        match format {
            Format::Avro => {
                let texts: Vec<&str> = references.iter().map(|reference| reference.text).collect();
                AvroSchema::parse(text, &texts, is_new).map(Self::Avro)
            }
            Format::Json => {
                let references: Vec<_> = pairs().collect();
                JsonSchema::parse(text, &references).map(|schema| Self::Json(Box::new(schema)))
            }
            Format::Protobuf => {
                let references: Vec<_> = pairs().collect();
                let schema = ProtobufSchema::parse(text, &references)?;
                Ok(Self::Protobuf(Box::new(schema)))
            }
        }
    }

    /// Its format.
    pub fn format(&self) -> Format {
        match self {
            Self::Avro(_) => Format::Avro,
            Self::Json(_) => Format::Json,
            Self::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text by which the schema is shared: the same for texts that differ in white space only.
    pub fn canonical(&self) -> String {
        match self {
            Self::Avro(schema) => schema.canonical(),
            Self::Json(schema) => schema.canonical(),
            Self::Protobuf(schema) => schema.canonical(),
        }
    }

    /// A text that is the same for schemas that differ in the order of what has none.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
        }
    }

    /// The record's name, as subjects may be named after it.
    pub fn name(&self) -> Option<String> {
        match self {
            Self::Avro(schema) => schema.name(),
            Self::Json(schema) => schema.name(),
            Self::Protobuf(schema) => schema.name(),
        }
    }

    /// Why this schema cannot read what was written with `writer`; nothing if it can.
    pub fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => avro::incompatibilities(reader, writer),
            (Self::Json(reader), Self::Json(writer)) => {
                json_schema::incompatibilities(reader, writer, policy)
            }
            (Self::Protobuf(reader), Self::Protobuf(writer)) => {
                protobuf::incompatibilities(reader, writer)
            }
            (reader, writer) => {
                let reason =
                    format!("{} was written and {} is expected", writer.format(), reader.format());
                vec![Incompatibility::new(Rule::FormatChanged, "", reason)]
            }
        }
    }
}
