//! Record schemas: Avro, JSON Schema and Protobuf.
//!
//! Parses a schema with its references, produces its canonical text and checks compatibility,
//! reporting the location, reason and remedy of each violation. It also decodes records for every
//! reader (`docs/design/decoding.md`). The crate does no I/O, and all recursion and sizes are bounded.

pub mod avro;
pub mod change_event;
mod compatibility;
mod confluent_payload;
mod data_rules;
pub mod decimal;
mod framing;
pub mod json;
pub mod json_schema;
mod logical_type;
mod node;
pub mod protobuf;
mod registry_record;
mod schema_guid;
mod schemaless;
pub mod snapshot_mark;
mod source_column;
mod tags;
mod template;
mod type_tree;
mod typed_value;
mod types_header;
pub mod unchanged_toast;
mod unlikely_time;

pub use compatibility::{Direction, Finding, Incompatibility, Level, Policy, Rule, check};
pub use confluent_payload::message_indexes;
pub use data_rules::UnexecutedRule;
pub use framing::{
    DecodeAttempts, DecodeOptions, Framed, FramingError, JsonForm, KEY_SCHEMA_HEADER, SchemaId,
    TypedJson, VALUE_SCHEMA_HEADER, is_json_object,
};
pub use logical_type::{LogicalType, TimeUnit, convert_count};
pub use node::{Node, NodeMut, Readable, TimeValue, field_of};
pub use registry_record::REFERENCES_MAX;
pub use schema_guid::schema_guid;
pub use schemaless::{FormatError, SchemalessFormat};
pub use source_column::SourceColumnType;
pub use tags::{TagChange, Tagged};
pub use type_tree::{
    BinaryForm, Children, Container, DataType, Declaration, Detail, Leaf, Origin, RecordField,
    Segment, TypeTree, Zone,
};
pub use typed_value::{Branch, Entries, FieldFilter, TypedValue};
pub use types_header::TypesHeader;
pub use unlikely_time::UnlikelyTime;

use avro::AvroSchema;
use json_schema::JsonSchema;
use protobuf::ProtobufSchema;
use std::fmt;

/// The maximum size of a schema and its references, in bytes.
pub const TEXT_BYTES_MAX: usize = 8 << 20;

/// The registry config that, if false, makes the JSON Schema keyword `format` an annotation. A
/// lookup by ID then has the same field, so that clients need no access to the config.
pub const VALIDATE_FORMATS: &str = "validateFormats";

/// A schema format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Format {
    /// Apache Avro, the default.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl Format {
    /// Parses a `schemaType` of the registry API.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Avro, Self::Json, Self::Protobuf].into_iter().find(|format| format.name() == name)
    }

    /// Returns the format's `schemaType` in the registry API.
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

/// An invalid schema, or data that does not match its schema.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaError {
    /// The error's location: a field path, or a line and column.
    pub path: String,
    /// A description of the error.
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
    /// The name that the referring schema uses: a full name, a URI or an import path.
    pub name: &'a str,
    /// The referenced schema's text.
    pub text: &'a str,
}

/// A schema of any format.
#[derive(Clone, Debug)]
pub enum Schema {
    /// A parsed Apache Avro schema.
    Avro(AvroSchema),
    /// A parsed JSON Schema, with the documents that it refers to.
    Json(Box<JsonSchema>),
    /// A parsed `.proto` file, with its imports.
    Protobuf(Box<ProtobufSchema>),
}

impl Schema {
    /// Parses a new schema. `references` must include transitive references, dependencies first.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Reference<'_>],
    ) -> Result<Self, SchemaError> {
        Self::read(format, text, references, true)
    }

    /// Parses an already registered schema, leniently, because an older registry may have accepted
    /// it.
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
            let reason = format!("the schema and its references exceed {TEXT_BYTES_MAX} bytes");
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
                let schema = JsonSchema::parse(text, &references)?;
                if is_new {
                    schema.check_compiles()?;
                }
                Ok(Self::Json(Box::new(schema)))
            }
            Format::Protobuf => {
                let references: Vec<_> = pairs().collect();
                let schema = ProtobufSchema::parse(text, &references)?;
                Ok(Self::Protobuf(Box::new(schema)))
            }
        }
    }

    /// Stops validation from asserting the JSON Schema keyword `format`, unless `are_on`.
    #[must_use]
    pub fn with_format_assertions(mut self, are_on: bool) -> Self {
        if let (Self::Json(schema), false) = (&mut self, are_on) {
            schema.ignore_formats();
        }
        self
    }

    /// Returns the schema's format.
    pub fn format(&self) -> Format {
        match self {
            Self::Avro(_) => Format::Avro,
            Self::Json(_) => Format::Json,
            Self::Protobuf(_) => Format::Protobuf,
        }
    }

    /// Returns the canonical text that identifies the schema. It is independent of whitespace.
    pub fn canonical(&self) -> String {
        match self {
            Self::Avro(schema) => schema.canonical(),
            Self::Json(schema) => schema.canonical(),
            Self::Protobuf(schema) => schema.canonical(),
        }
    }

    /// Returns the schema's normalized text. Like the canonical text it is independent of
    /// whitespace, and it also sorts elements whose order has no meaning.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Returns a text that is equal for equivalent schemas, however they are written. It is the
    /// normalized text, with Avro references inlined and Confluent's Protobuf tags in one notation.
    /// Use it for comparison, not for storage.
    pub fn equivalence_key(&self) -> String {
        match self {
            Self::Avro(schema) => schema.resolved_normalized(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.equivalence_key(),
        }
    }

    /// Whether the outermost record or object, or a top-level message, has a field called `name`.
    pub fn has_top_level_field(&self, name: &str) -> bool {
        match self {
            Self::Avro(schema) => {
                matches!(&schema.get(schema.root()).kind, avro::Kind::Record(_, record) if record.fields.iter().any(|field| field.name == name))
            }
            Self::Json(schema) => schema.has_property(name),
            Self::Protobuf(schema) => schema.has_top_level_field(name),
        }
    }

    /// Returns the name of the schema's top-level type, which Schema Registry's subject name
    /// strategies use as the record name.
    pub fn name(&self) -> Option<String> {
        match self {
            Self::Avro(schema) => schema.name(),
            Self::Json(schema) => schema.name(),
            Self::Protobuf(schema) => schema.name(),
        }
    }

    /// The declared types of the values. `message_indexes` select a Protobuf message.
    pub fn types(&self, message_indexes: &[usize]) -> TypeTree {
        match self {
            Self::Avro(schema) => schema.types().clone(),
            Self::Json(schema) => schema.types().clone(),
            Self::Protobuf(schema) => schema.types(message_indexes),
        }
    }

    /// An example value with every field, from which a user can write a record.
    pub fn template(&self) -> json::Json {
        let template = match self {
            Self::Avro(schema) => schema.template(),
            Self::Json(schema) => schema.template(),
            Self::Protobuf(schema) => schema.template(),
        };
        template.unwrap_or_else(|| json::Json::Object(json::Object::default()))
    }

    /// Lists why this schema cannot read data written with `writer`. Empty if it can.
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
                let reason = format!(
                    "the reader is {} but the writer is {}",
                    reader.format(),
                    writer.format()
                );
                vec![Incompatibility::new(Rule::FormatChanged, "", reason)]
            }
        }
    }
}
