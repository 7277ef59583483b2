//! Protobuf schemas: proto2 and proto3 `.proto` files, or serialized file descriptors.

mod compatibility;
mod compile;
mod decode;
mod descriptor;
mod encode;
mod field_lookup;
mod json_mapping;
mod name_resolution;
mod parse;
mod print_schema;
mod tags;
mod template;
mod validate;
mod value_types;
mod well_known_types;
pub mod wire;

pub use compatibility::incompatibilities;
pub use decode::AbsentFields;
pub use field_lookup::PathStep;

use crate::SchemaError;
use name_resolution::{Names, within};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor};
use std::sync::{Arc, OnceLock};

/// A parsed `.proto` file with its imports.
#[derive(Clone, Debug)]
pub struct ProtobufSchema {
    file: File,
    /// The `.proto` files available for import: the schema's registry references, then the built-in
    /// files in use.
    imports: Vec<Import>,
    names: Arc<Names>,
    /// The descriptor of the `.proto` file, compiled at first use. Registration and record
    /// validation do not need it.
    compiled: OnceLock<Result<FileDescriptor, SchemaError>>,
}

/// A `.proto` file that a schema can import, with its import path.
#[derive(Clone, Debug)]
struct Import {
    path: String,
    file: Arc<File>,
}

/// A `.proto` file. Comments are not kept.
#[derive(Clone, PartialEq, Debug, Default)]
struct File {
    /// The `.proto` file's `syntax` declaration, `proto2` or `proto3`, if it has one.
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
    /// A Protobuf field type given by name: a scalar type, or a message or enum as written in the
    /// `.proto` file.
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

/// A Protobuf option with its value. The option's name may be built in (`java_package`) or custom
/// (`(my.option).part`).
#[derive(Clone, PartialEq, Debug)]
struct ProtoOption {
    name: String,
    value: Value,
}

#[derive(Clone, PartialEq, Debug)]
enum Value {
    /// An unquoted Protobuf option value: a number, a boolean or an enum constant.
    Word(String),
    Text(String),
    Members(Vec<(String, Value)>),
    List(Vec<Value>),
}

impl ProtobufSchema {
    /// Parses a `.proto` file or a base64 file descriptor. `references` maps import paths to files.
    pub fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, SchemaError> {
        let mut imports = Vec::new();
        for (path, text) in references {
            let file = read(text, &imports).map_err(|error| SchemaError::at(path, error))?;
            imports.push(Import { path: (*path).to_owned(), file: Arc::new(file) });
        }
        let schema = Self::link(read(text, &imports)?, imports)?;
        schema.names.check(&schema.file)?;
        Ok(schema)
    }

    /// Builds a Protobuf schema from a parsed `file` and its `imports`. Adds the built-in `.proto`
    /// files that they need, and indexes all definitions by name.
    fn link(file: File, mut imports: Vec<Import>) -> Result<Self, SchemaError> {
        let files = imports.iter().map(|import| &*import.file).chain([&file]);
        let mut wanted: Vec<String> = files.flat_map(import_paths).collect();
        while let Some(path) = wanted.pop() {
            if imports.iter().any(|import| import.path == path) {
                continue;
            }
            let Some(file) = well_known_types::file(&path) else {
                let reason = "the import is not built in; add it to the schema's references";
                return Err(SchemaError::new(&path, reason));
            };
            wanted.extend(import_paths(&file));
            imports.push(Import { path, file });
        }
        let names = Arc::new(Names::new(&file, imports.iter().map(|import| &*import.file)));
        Ok(Self { file, imports, names, compiled: OnceLock::new() })
    }

    /// Returns the file in canonical layout, without comments.
    pub fn canonical(&self) -> String {
        print_schema::text(&self.file)
    }

    /// Returns the canonical text with fully qualified names, sorted wherever order has no meaning.
    pub fn normalized(&self) -> String {
        print_schema::text(&self.names.normalized(&self.file))
    }

    /// Returns a text that is equal for equivalent Protobuf schemas, whether they came as `.proto`
    /// text or as a descriptor. It is the normalized text with Confluent tags in one notation and
    /// enums after messages.
    pub(crate) fn equivalence_key(&self) -> String {
        let mut schema = self.clone();
        schema.visit_taggables(&mut |_, _, element| element.set_tags(element.tags()));
        move_enums_last(&mut schema.file.types);
        schema.normalized()
    }

    /// Returns the canonical text without extension ranges, `extend` blocks and custom options
    /// other than Confluent's.
    pub fn without_extensions(&self) -> String {
        let mut file = self.file.clone();
        file.extends.clear();
        file.visit_types(&mut |definition, _| {
            if let Definition::Message(message) = definition {
                message.extends.clear();
                message.extensions.clear();
            }
        });
        file.visit_options(&mut |options| {
            options.retain(|it| !it.name.starts_with('(') || it.name.starts_with("(confluent."));
        });
        print_schema::text(&file)
    }

    /// Returns the file as a base64 `FileDescriptorProto`, with its tags and custom options.
    pub fn descriptor(&self) -> Result<String, SchemaError> {
        let file = self.compiled()?;
        let invalid = || SchemaError::new("", "cannot encode the file's descriptor");
        let kind =
            DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorProto");
        let proto = DynamicMessage::decode(kind.ok_or_else(invalid)?, &*file.encode_to_vec());
        let mut proto = proto.map_err(|_| invalid())?;
        proto.clear_field_by_name("source_code_info");
        Ok(keld_types::base64::encode(&proto.encode_to_vec()))
    }

    /// Whether a top-level message has a field called `name`.
    pub(crate) fn has_top_level_field(&self, name: &str) -> bool {
        self.file.types.iter().any(|definition| {
            matches!(definition, Definition::Message(message) if message.all_fields().any(|field| field.name == name))
        })
    }

    /// Returns the full name of the first message in the `.proto` file.
    pub fn name(&self) -> Option<String> {
        self.name_of(&[0]).ok()
    }

    fn compiled(&self) -> Result<&FileDescriptor, SchemaError> {
        let compile = || compile::compile(&self.file, &self.imports, &self.names);
        self.compiled.get_or_init(compile).as_ref().map_err(Clone::clone)
    }

    fn message_descriptor(&self, full_name: &str) -> Result<MessageDescriptor, SchemaError> {
        let descriptor = self.compiled()?.parent_pool().get_message_by_name(full_name);
        descriptor.ok_or_else(|| SchemaError::new(full_name, "unknown message type"))
    }
}

fn import_paths(file: &File) -> impl Iterator<Item = String> {
    file.imports.iter().chain(&file.public_imports).cloned()
}

/// Parses `.proto` text, or a base64 descriptor whose custom options `imports` may define.
fn read(text: &str, imports: &[Import]) -> Result<File, SchemaError> {
    let trimmed = text.trim_start_matches('\u{feff}').trim();
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
    if trimmed.is_empty() || !trimmed.bytes().all(is_base64) {
        return parse::parse(trimmed);
    }
    let bytes = keld_types::base64::decode_lenient(trimmed);
    let reason = "expected a .proto file or a base64 file descriptor";
    let bytes = bytes.ok_or_else(|| SchemaError::new("", reason))?;
    // A descriptor can hold arbitrary names, so check that it prints as a valid file.
    let checked = |file: &File| parse::parse(&print_schema::text(file));
    let decoded = descriptor::decode(&bytes, &DescriptorPool::global())?;
    let file = checked(&decoded.file)?;
    if !decoded.has_unknown_options {
        return Ok(file);
    }
    // The file and its imports define the custom options, so compile them and decode again.
    let schema = ProtobufSchema::link(file, imports.to_vec())?;
    checked(&descriptor::decode(&bytes, schema.compiled()?.parent_pool())?.file)
}

fn move_enums_last(types: &mut [Definition]) {
    types.sort_by_key(|definition| matches!(definition, Definition::Enum(_)));
    for definition in types {
        if let Definition::Message(message) = definition {
            move_enums_last(&mut message.types);
        }
    }
}

impl File {
    /// Calls `visit` with each message and enum at any depth, and the scope that contains it.
    fn visit_types(&mut self, visit: &mut dyn FnMut(&mut Definition, &str)) {
        let mut pending = vec![(&mut self.types, self.package.clone().unwrap_or_default())];
        while let Some((types, scope)) = pending.pop() {
            for definition in types {
                visit(definition, &scope);
                if let Definition::Message(message) = definition {
                    pending.push((&mut message.types, within(&scope, &message.name)));
                }
            }
        }
    }

    /// Calls `visit` with each list of options.
    fn visit_options(&mut self, visit: &mut dyn FnMut(&mut Vec<ProtoOption>)) {
        visit(&mut self.options);
        self.extends.iter_mut().flat_map(|it| &mut it.fields).for_each(|it| visit(&mut it.options));
        for service in &mut self.services {
            visit(&mut service.options);
            service.methods.iter_mut().for_each(|method| visit(&mut method.options));
        }

        self.visit_types(&mut |definition, _| match definition {
            Definition::Message(message) => {
                visit(&mut message.options);
                message.oneofs.iter_mut().for_each(|oneof| visit(&mut oneof.options));
                message.field_lists().flatten().for_each(|field| visit(&mut field.options));
            }
            Definition::Enum(choices) => {
                visit(&mut choices.options);
                choices.constants.iter_mut().for_each(|constant| visit(&mut constant.options));
            }
        });
    }
}

/// The name of `field` in the standard JSON mapping.
fn json_name(field: &Field) -> Option<String> {
    match field.options.iter().find(|option| option.name == "json_name").map(|it| &it.value) {
        Some(Value::Text(name)) => Some(name.clone()),
        Some(_) => None,
        None => Some(camel_case(&field.name)),
    }
}

/// Returns the default JSON name of a field: `some_name` becomes `someName`.
fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut json = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut characters = part.chars();
        json.extend(characters.next().map(|first| first.to_ascii_uppercase()));
        json.extend(characters);
    }
    json
}

/// Runs for each field of each record. A `match` is faster than searching an array of the names.
#[inline]
fn is_scalar(type_name: &str) -> bool {
    matches!(type_name, "string" | "bytes" | "bool" | "double" | "float")
        || matches!(type_name, "int64" | "uint64" | "sint64" | "fixed64" | "sfixed64")
        || matches!(type_name, "int32" | "uint32" | "sint32" | "fixed32" | "sfixed32")
}

fn is_map_key(type_name: &str) -> bool {
    is_scalar(type_name) && !matches!(type_name, "double" | "float" | "bytes")
}

impl Field {
    /// The type of the field, of its items or of its map's values, as the file spells it.
    fn type_name(&self) -> &str {
        let (FieldType::Plain(name) | FieldType::Group(name) | FieldType::Map(_, name)) = &self.of;
        name
    }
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
    /// If this Protobuf message is a valid map entry type, returns the map's key and value types.
    /// Such a message is the explicit form of a `map<K, V>` declaration.
    fn map_entry(&self) -> Option<(&str, &str)> {
        let is_set = |option: &ProtoOption| {
            option.name == "map_entry"
                && matches!(&option.value, Value::Word(word) if word == "true")
        };
        let part = |number| {
            let field = self.fields.iter().find(|field| field.number == number)?;
            match &field.of {
                FieldType::Plain(name) if field.label != Some(Label::Repeated) => {
                    Some(name.as_str())
                }
                _ => None,
            }
        };
        if !self.options.iter().any(is_set) || self.all_fields().count() != 2 {
            return None;
        }
        Some((part(1).filter(|key| is_map_key(key))?, part(2)?))
    }

    /// Its own fields, and those of each `oneof` and `extend`.
    fn field_lists(&mut self) -> impl Iterator<Item = &mut Vec<Field>> {
        let oneofs = self.oneofs.iter_mut().map(|oneof| &mut oneof.fields);
        oneofs.chain(self.extends.iter_mut().map(|it| &mut it.fields)).chain([&mut self.fields])
    }

    /// All fields, including those in oneofs.
    fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }
}
