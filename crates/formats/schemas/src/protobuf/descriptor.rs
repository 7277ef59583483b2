//! Converts a `google.protobuf.FileDescriptorProto` to a parsed file. Clients without the `.proto`
//! text register descriptors.
//!
//! The result decides the canonical text, so the order of definitions and options must not change.

use super::{
    Constant, Definition, Enum, Extend, Field, FieldType, File, Label, Message, Method, Oneof,
    ProtoOption, Reserved, Service, Value,
};
use crate::SchemaError;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, Value as Dynamic};

/// The built-in Protobuf options that appear in a schema's canonical text, in printing order,
/// grouped by the options message (such as `FileOptions`) that defines them.
const BUILTIN_OPTIONS: [(&str, &str); 7] = [
    (
        "FileOptions",
        "java_package java_outer_classname java_multiple_files java_generate_equals_and_hash \
         java_string_check_utf8 optimize_for go_package cc_generic_services java_generic_services \
         py_generic_services deprecated cc_enable_arenas objc_class_prefix csharp_namespace \
         swift_prefix php_class_prefix php_namespace php_metadata_namespace ruby_package",
    ),
    ("MessageOptions", "message_set_wire_format no_standard_descriptor_accessor deprecated"),
    ("FieldOptions", "ctype packed jstype lazy unverified_lazy deprecated weak debug_redact"),
    ("EnumOptions", "allow_alias deprecated"),
    ("EnumValueOptions", "deprecated"),
    ("ServiceOptions", "deprecated"),
    ("MethodOptions", "deprecated idempotency_level"),
];

/// The names of the `FieldDescriptorProto.Type` values, by number.
const TYPES: [&str; 19] = [
    "", "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string",
    "group", "message", "bytes", "uint32", "enum", "sfixed32", "sfixed64", "sint32", "sint64",
];

/// A `.proto` file reconstructed from a binary `FileDescriptorProto`.
pub(super) struct DecodedFile {
    pub(super) file: File,
    /// Whether custom options were left out of the decoded `.proto` file because the descriptor
    /// pool does not define them.
    pub(super) has_unknown_options: bool,
}

/// Decodes a binary `FileDescriptorProto` into a `.proto` file, with the custom options that `pool`
/// defines. The `prost` crate limits the nesting depth.
pub(super) fn decode(bytes: &[u8], pool: &DescriptorPool) -> Result<DecodedFile, SchemaError> {
    let invalid = || SchemaError::new("descriptor", "not a valid FileDescriptorProto");
    let kind =
        pool.get_message_by_name("google.protobuf.FileDescriptorProto").ok_or_else(invalid)?;
    let proto = DynamicMessage::decode(kind, bytes).map_err(|_| invalid())?;
    let proto = Proto(&proto);
    let syntax = proto.text("syntax").unwrap_or_else(|| "proto2".to_owned());
    let mut reader = Reader { is_proto3: syntax == "proto3", has_unknown_options: false };
    let mut file = File {
        syntax: Some(syntax),
        package: proto.text("package").filter(|package| !package.is_empty()),
        options: reader.options(proto),
        types: proto
            .messages("message_type")
            .map(|one| Definition::Message(reader.message(one)))
            .collect(),
        extends: reader.extends(proto),
        services: proto.messages("service").map(|one| reader.service(one)).collect(),
        ..File::default()
    };
    file.types.extend(proto.messages("enum_type").map(|one| reader.enumeration(one)));
    if proto.text("name").is_none() && file.types.is_empty() {
        return Err(invalid());
    }
    let public = proto.list("public_dependency");
    for (index, path) in (0..).zip(proto.list("dependency").iter().filter_map(Dynamic::as_str)) {
        let is_public = public.contains(&Dynamic::I32(index));
        if is_public { &mut file.public_imports } else { &mut file.imports }.push(path.to_owned());
    }
    Ok(DecodedFile { file, has_unknown_options: reader.has_unknown_options })
}

/// A dynamically typed view of one of the messages in Protobuf's `descriptor.proto`. It is used
/// because the typed structs of `prost-types` drop custom options.
#[derive(Clone, Copy)]
struct Proto<'a>(&'a DynamicMessage);

impl<'a> Proto<'a> {
    fn get(self, name: &str) -> Option<&'a Dynamic> {
        self.0.fields().find(|(field, _)| field.name() == name).map(|(_, value)| value)
    }

    fn text(self, name: &str) -> Option<String> {
        self.get(name)?.as_str().map(str::to_owned)
    }

    fn name(self) -> String {
        self.text("name").unwrap_or_default()
    }

    fn number(self, name: &str) -> Option<i32> {
        self.get(name).and_then(|value| value.as_i32().or_else(|| value.as_enum_number()))
    }

    fn flag(self, name: &str) -> bool {
        self.get(name) == Some(&Dynamic::Bool(true))
    }

    fn list(self, name: &str) -> &'a [Dynamic] {
        self.get(name).and_then(Dynamic::as_list).unwrap_or_default()
    }

    fn messages(self, name: &str) -> impl Iterator<Item = Proto<'a>> + use<'a> {
        self.list(name).iter().filter_map(Dynamic::as_message).map(Proto)
    }

    fn options(self) -> Option<Self> {
        self.get("options")?.as_message().map(Proto)
    }

    /// Returns the `reserved` statements of this message or enum descriptor. `end_offset` is
    /// subtracted from the end of each range: pass 1 if the descriptor stores exclusive ends.
    fn reserved(self, end_offset: i32) -> Vec<Vec<Reserved>> {
        let numbers =
            self.messages("reserved_range").map(|range| range.range(end_offset)).collect();
        let names = self.list("reserved_name").iter().filter_map(Dynamic::as_str);
        let names: Vec<Reserved> = names.map(|name| Reserved::Name(name.to_owned())).collect();
        [numbers, names].into_iter().filter(|all| !all.is_empty()).collect()
    }

    fn range(self, end_offset: i32) -> Reserved {
        let end = self.number("end").unwrap_or_default().saturating_sub(end_offset);
        Reserved::Numbers(self.number("start").unwrap_or_default(), end)
    }
}

struct Reader {
    is_proto3: bool,
    has_unknown_options: bool,
}

impl Reader {
    fn message(&mut self, proto: Proto<'_>) -> Message {
        let mut message = Message {
            name: proto.name(),
            reserved: proto.reserved(1),
            options: self.options(proto),
            extensions: proto
                .messages("extension_range")
                .map(|range| vec![range.range(1)])
                .collect(),
            extends: self.extends(proto),
            ..Message::default()
        };
        let mut entries = Vec::new();
        for nested in proto.messages("nested_type") {
            if nested.options().is_some_and(|options| options.flag("map_entry")) {
                entries.push(self.message(nested));
            } else {
                message.types.push(Definition::Message(self.message(nested)));
            }
        }
        message.types.extend(proto.messages("enum_type").map(|one| self.enumeration(one)));
        for oneof in proto.messages("oneof_decl") {
            message.oneofs.push(Oneof {
                name: oneof.name(),
                options: self.options(oneof),
                fields: Vec::new(),
            });
        }
        for proto in proto.messages("field") {
            let mut field = self.field(proto);
            inline_type(&mut field, &entries, &mut message.types);
            // A proto3 `optional` field has a synthetic oneof, which is not part of the source.
            let is_explicit = proto.flag("proto3_optional");
            let index = proto.number("oneof_index").filter(|_| !is_explicit);
            let oneof =
                index.and_then(|index| message.oneofs.get_mut(usize::try_from(index).ok()?));
            if oneof.is_some()
                || self.is_proto3 && !is_explicit && field.label == Some(Label::Optional)
            {
                field.label = None;
            }
            oneof.map_or(&mut message.fields, |oneof| &mut oneof.fields).push(field);
        }
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        message
    }

    fn field(&mut self, proto: Proto<'_>) -> Field {
        let kind = proto.number("type").and_then(|kind| TYPES.get(usize::try_from(kind).ok()?));
        let kind = kind.copied().unwrap_or_default();
        let name = proto.name();
        let mut options = self.options(proto);
        if let Some(default) = proto.text("default_value") {
            let is_text = matches!(kind, "string" | "bytes");
            let value = if is_text { Value::Text(default) } else { Value::Word(default) };
            options.push(ProtoOption { name: "default".to_owned(), value });
        }
        // `protoc` may fill in the default `json_name`, so keep only a custom one.
        if let Some(json_name) =
            proto.text("json_name").filter(|json| *json != super::camel_case(&name))
        {
            options
                .push(ProtoOption { name: "json_name".to_owned(), value: Value::Text(json_name) });
        }
        let label = proto.number("label").map(|label| match label {
            2 => Label::Required,
            3 => Label::Repeated,
            _ => Label::Optional,
        });
        let of = match proto.text("type_name") {
            Some(name) if kind == "group" => FieldType::Group(name),
            Some(name) => FieldType::Plain(name),
            None => FieldType::Plain(kind.to_owned()),
        };
        Field { label, of, name, number: proto.number("number").unwrap_or_default(), options }
    }

    fn extends(&mut self, parent: Proto<'_>) -> Vec<Extend> {
        let mut extends: Vec<Extend> = Vec::new();
        for proto in parent.messages("extension") {
            let (name, field) = (proto.text("extendee").unwrap_or_default(), self.field(proto));
            match extends.last_mut().filter(|extend| extend.name == name) {
                Some(extend) => extend.fields.push(field),
                None => extends.push(Extend { name, fields: vec![field] }),
            }
        }
        extends
    }

    fn enumeration(&mut self, proto: Proto<'_>) -> Definition {
        let constants = proto.messages("value").map(|value| Constant {
            name: value.name(),
            number: value.number("number").unwrap_or_default(),
            options: self.options(value),
        });
        let constants = constants.collect();
        Definition::Enum(Enum {
            name: proto.name(),
            reserved: proto.reserved(0),
            options: self.options(proto),
            constants,
        })
    }

    fn service(&mut self, proto: Proto<'_>) -> Service {
        let methods = proto.messages("method").map(|method| Method {
            name: method.name(),
            input_type: method.text("input_type").unwrap_or_default(),
            output_type: method.text("output_type").unwrap_or_default(),
            client_streaming: method.flag("client_streaming"),
            server_streaming: method.flag("server_streaming"),
            options: self.options(method),
        });
        let methods = methods.collect();
        Service { name: proto.name(), options: self.options(proto), methods }
    }

    /// Returns the Protobuf options of the descriptor `parent`: first the built-in options, then
    /// the custom ones.
    fn options(&mut self, parent: Proto<'_>) -> Vec<ProtoOption> {
        let Some(Proto(message)) = parent.options() else { return Vec::new() };
        self.has_unknown_options |= message.unknown_fields().next().is_some();
        let descriptor = message.descriptor();
        let builtin = BUILTIN_OPTIONS.iter().filter(|(of, _)| *of == descriptor.name());
        let mut options = Vec::new();
        for name in builtin.flat_map(|(_, names)| names.split(' ')) {
            if let Some((field, value)) = message.fields().find(|(field, _)| field.name() == name) {
                options.push(ProtoOption {
                    name: name.to_owned(),
                    value: option_value(value, &field.kind()),
                });
            }
        }
        for (extension, value) in message.extensions() {
            // A repeated option is written once per value.
            for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
                let name = format!("({})", extension.full_name());
                options.push(ProtoOption { name, value: option_value(value, &extension.kind()) });
            }
        }
        options
    }
}

/// Restores the `.proto` syntax of a field decoded from a descriptor. A field whose type is a map
/// entry message becomes a `map` declaration, and a group field becomes a `group` declaration.
fn inline_type(field: &mut Field, entries: &[Message], types: &mut [Definition]) {
    match &mut field.of {
        FieldType::Plain(name) => {
            let entry = entries.iter().find(|entry| name.rsplit('.').next() == Some(&entry.name));
            if let Some([key, value]) = entry.map(|entry| &entry.fields[..])
                && let (FieldType::Plain(key), FieldType::Plain(value)) = (&key.of, &value.of)
            {
                field.of = FieldType::Map(key.clone(), value.clone());
                field.label = None;
            }
        }
        FieldType::Group(name) => {
            *name = name.rsplit('.').next().unwrap_or_default().to_owned();
            for definition in types {
                if let Definition::Message(message) = definition {
                    message.is_group |= message.name == *name;
                }
            }
        }
        FieldType::Map(..) => {}
    }
}

fn option_value(value: &Dynamic, kind: &Kind) -> Value {
    let word = |word: &dyn ToString| Value::Word(word.to_string());
    let real = |number: &dyn std::fmt::Debug| Value::Word(format!("{number:?}").to_lowercase());
    match value {
        Dynamic::Bool(value) => word(value),
        Dynamic::I32(value) => word(value),
        Dynamic::I64(value) => word(value),
        Dynamic::U32(value) => word(value),
        Dynamic::U64(value) => word(value),
        Dynamic::F32(value) => real(value),
        Dynamic::F64(value) => real(value),
        Dynamic::String(text) => Value::Text(text.clone()),
        Dynamic::Bytes(bytes) => Value::Text(String::from_utf8_lossy(bytes).into_owned()),
        Dynamic::EnumNumber(number) => {
            let constant = kind.as_enum().and_then(|kind| kind.get_value(*number));
            constant.map_or_else(|| word(number), |constant| word(&constant.name()))
        }
        Dynamic::List(values) => {
            Value::List(values.iter().map(|one| option_value(one, kind)).collect())
        }
        Dynamic::Message(message) => {
            let fields = message.fields().map(|(field, value)| {
                (field.name().to_owned(), option_value(value, &field.kind()))
            });
            let extensions = message.extensions().map(|(field, value)| {
                (format!("[{}]", field.full_name()), option_value(value, &field.kind()))
            });
            Value::Members(fields.chain(extensions).collect())
        }
        Dynamic::Map(map) => {
            let of = kind
                .as_message()
                .map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let entries = entries.into_iter().map(|(key, value)| {
                let key = option_value(&key.clone().into(), &Kind::String);
                Value::Members(vec![
                    ("key".to_owned(), key),
                    ("value".to_owned(), option_value(value, &of)),
                ])
            });
            Value::List(entries.collect())
        }
    }
}
