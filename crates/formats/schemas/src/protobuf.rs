//! Protobuf schemas: proto2 and proto3 `.proto` files, or serialized file descriptors.

mod compatibility;
mod data;
mod descriptor;
mod names;
mod parse;
mod tags;
mod validate;
mod well_known;
pub mod wire;
mod write;

pub use compatibility::incompatibilities;

use crate::SchemaError;
use names::Names;

/// A parsed `.proto` file with its imports.
#[derive(Clone, Debug)]
pub struct ProtobufSchema {
    file: File,
    /// The importable files by path: the references, then the well-known files in use.
    imported: Vec<(String, File)>,
}

/// A `.proto` file. Comments are not kept.
#[derive(Clone, PartialEq, Debug, Default)]
struct File {
    /// `proto2` or `proto3`, if declared.
    syntax: Option<String>,
    package: Option<String>,
    imports: Vec<String>,
    public_imports: Vec<String>,
    options: Vec<ProtoOption>,
    types: Vec<Definition>,
    extends: Vec<Extend>,
    services: Vec<Service>,
}

#[derive(Clone, PartialEq, Debug)]
enum Definition {
    Message(Message),
    Enum(Enum),
}

#[derive(Clone, PartialEq, Debug, Default)]
struct Message {
    name: String,
    /// Whether the message was declared inline as a proto2 group.
    is_group: bool,
    reserved: Vec<Vec<Reserved>>,
    options: Vec<ProtoOption>,
    /// The fields outside of oneofs.
    fields: Vec<Field>,
    oneofs: Vec<Oneof>,
    extensions: Vec<Vec<Reserved>>,
    types: Vec<Definition>,
    extends: Vec<Extend>,
}

#[derive(Clone, PartialEq, Debug)]
struct Field {
    label: Option<Label>,
    of: FieldType,
    name: String,
    number: i32,
    options: Vec<ProtoOption>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Label {
    Optional,
    Required,
    Repeated,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum FieldType {
    /// A scalar, or the name of a message or enum as it was written.
    Plain(String),
    Group(String),
    Map(String, String),
}

#[derive(Clone, PartialEq, Debug)]
struct Oneof {
    name: String,
    options: Vec<ProtoOption>,
    fields: Vec<Field>,
}

/// An entry of a `reserved` or `extensions` statement.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Reserved {
    /// An inclusive range of field numbers.
    Numbers(i32, i32),
    Name(String),
}

#[derive(Clone, PartialEq, Debug, Default)]
struct Enum {
    name: String,
    reserved: Vec<Vec<Reserved>>,
    options: Vec<ProtoOption>,
    constants: Vec<Constant>,
}

#[derive(Clone, PartialEq, Debug)]
struct Constant {
    name: String,
    number: i32,
    options: Vec<ProtoOption>,
}

#[derive(Clone, PartialEq, Debug)]
struct Extend {
    name: String,
    fields: Vec<Field>,
}

#[derive(Clone, PartialEq, Debug)]
struct Service {
    name: String,
    options: Vec<ProtoOption>,
    methods: Vec<Method>,
}

#[derive(Clone, PartialEq, Debug)]
struct Method {
    name: String,
    input_type: String,
    output_type: String,
    client_streaming: bool,
    server_streaming: bool,
    options: Vec<ProtoOption>,
}

/// An option with its value: `java_package`, `(my.option).part`.
#[derive(Clone, PartialEq, Debug)]
struct ProtoOption {
    name: String,
    value: Value,
}

#[derive(Clone, PartialEq, Debug)]
enum Value {
    /// A number, a boolean or an enum constant.
    Word(String),
    Text(String),
    Members(Vec<(String, Value)>),
    List(Vec<Value>),
}

/// Protobuf's scalar type names.
const SCALARS: [&str; 15] = [
    "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "bytes",
    "uint32", "sfixed32", "sfixed64", "sint32", "sint64",
];

impl ProtobufSchema {
    /// Parses a `.proto` file or a base64 file descriptor. `references` maps import paths to files.
    pub fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, SchemaError> {
        let file = read(text)?;
        let mut imported: Vec<(String, File)> = Vec::new();
        for (path, text) in references {
            let reference = read(text);
            let reference = reference.map_err(|error| SchemaError::at(path, error))?;
            imported.push(((*path).to_owned(), reference));
        }
        let mut wanted: Vec<String> =
            imports(&file).chain(imported.iter().flat_map(|(_, f)| imports(f))).collect();
        while let Some(path) = wanted.pop() {
            if imported.iter().any(|(known, _)| *known == path) {
                continue;
            }
            let Some(text) = well_known::text(&path) else {
                let reason = "the import is neither well-known nor among the references";
                return Err(SchemaError::new(&path, reason));
            };
            let known = parse::parse(text)?;
            wanted.extend(imports(&known));
            imported.push((path, known));
        }
        let schema = Self { file, imported };
        schema.names().check(&schema.file)?;
        Ok(schema)
    }

    /// Returns the file in canonical layout, without comments.
    pub fn canonical(&self) -> String {
        write::text(&self.file)
    }

    /// Returns the canonical text with fully qualified names, sorted wherever order has no meaning.
    pub fn normalized(&self) -> String {
        write::text(&self.names().normalized(&self.file))
    }

    /// Returns the file as a base64 `FileDescriptorProto`, as `protoc` would produce it.
    pub fn serialized(&self) -> String {
        let bytes = descriptor::encode(&self.file, &self.names());
        keld_types::base64::encode(&bytes)
    }

    /// The full name of the first message.
    pub fn name(&self) -> Option<String> {
        let first = self.file.types.iter().find_map(|definition| match definition {
            Definition::Message(message) => Some(&message.name),
            Definition::Enum(_) => None,
        })?;
        Some(match &self.file.package {
            Some(package) => format!("{package}.{first}"),
            None => first.clone(),
        })
    }

    fn names(&self) -> Names<'_> {
        Names::new(&self.file, self.imported.iter().map(|(_, file)| file))
    }
}

fn imports(file: &File) -> impl Iterator<Item = String> {
    file.imports.iter().chain(&file.public_imports).cloned()
}

/// Parses `.proto` text, or a base64 descriptor from a client that has no source text.
fn read(text: &str) -> Result<File, SchemaError> {
    let trimmed = text.trim_start_matches('\u{feff}').trim();
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
    if !trimmed.is_empty() && trimmed.bytes().all(is_base64) {
        let bytes = keld_types::base64::decode_lenient(trimmed);
        let reason = "this is neither a .proto file nor a descriptor in base64";
        let bytes = bytes.ok_or_else(|| SchemaError::new("", reason))?;
        let file = descriptor::decode(&bytes);
        let file = file.map_err(|error| SchemaError::at("descriptor", error))?;
        // A descriptor can hold arbitrary names, so check that it prints as a valid file.
        return parse::parse(&write::text(&file));
    }
    parse::parse(trimmed)
}

impl Label {
    fn word(self) -> &'static str {
        match self {
            Self::Optional => "optional",
            Self::Required => "required",
            Self::Repeated => "repeated",
        }
    }
}

impl Message {
    /// All fields, including those in oneofs.
    fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }
}
