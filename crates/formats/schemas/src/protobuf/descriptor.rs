//! Encodes and decodes `google.protobuf.FileDescriptorProto`, which clients without the `.proto`
//! text register.
//!
//! Custom options are omitted, because they are extensions defined in other files.

use super::names::{Names, ResolvedType, within};
use super::wire::{Malformed, Raw, Writer, fields};
use super::{
    Constant, Definition, Enum, Extend, Field, FieldType, File, Label, Message, Method, Oneof,
    ProtoOption, Reserved, SCALARS, Service, Value,
};

/// The maximum nesting depth of messages.
const DEPTH_MAX: usize = 50;

/// The type of an option's value.
#[derive(Clone, Copy)]
enum Kind {
    Text,
    Bool,
    Word(&'static [&'static str]),
}

type Table = &'static [(&'static str, u32, Kind)];

/// The file options, in the order of `descriptor.proto`, which is also their print order.
const FILE_OPTIONS: Table = &[
    ("java_package", 1, Kind::Text),
    ("java_outer_classname", 8, Kind::Text),
    ("java_multiple_files", 10, Kind::Bool),
    ("java_generate_equals_and_hash", 20, Kind::Bool),
    ("java_string_check_utf8", 27, Kind::Bool),
    ("optimize_for", 9, Kind::Word(&["", "SPEED", "CODE_SIZE", "LITE_RUNTIME"])),
    ("go_package", 11, Kind::Text),
    ("cc_generic_services", 16, Kind::Bool),
    ("java_generic_services", 17, Kind::Bool),
    ("py_generic_services", 18, Kind::Bool),
    ("deprecated", 23, Kind::Bool),
    ("cc_enable_arenas", 31, Kind::Bool),
    ("objc_class_prefix", 36, Kind::Text),
    ("csharp_namespace", 37, Kind::Text),
    ("swift_prefix", 39, Kind::Text),
    ("php_class_prefix", 40, Kind::Text),
    ("php_namespace", 41, Kind::Text),
    ("php_metadata_namespace", 44, Kind::Text),
    ("ruby_package", 45, Kind::Text),
];
const MESSAGE_OPTIONS: Table = &[
    ("message_set_wire_format", 1, Kind::Bool),
    ("no_standard_descriptor_accessor", 2, Kind::Bool),
    ("deprecated", 3, Kind::Bool),
];
const MAP_ENTRY: u32 = 7;
const FIELD_OPTIONS: Table = &[
    ("ctype", 1, Kind::Word(&["STRING", "CORD", "STRING_PIECE"])),
    ("packed", 2, Kind::Bool),
    ("jstype", 6, Kind::Word(&["JS_NORMAL", "JS_STRING", "JS_NUMBER"])),
    ("lazy", 5, Kind::Bool),
    ("unverified_lazy", 15, Kind::Bool),
    ("deprecated", 3, Kind::Bool),
    ("weak", 10, Kind::Bool),
    ("debug_redact", 16, Kind::Bool),
];
const ENUM_OPTIONS: Table = &[("allow_alias", 2, Kind::Bool), ("deprecated", 3, Kind::Bool)];
const ENUM_VALUE_OPTIONS: Table = &[("deprecated", 1, Kind::Bool)];
const SERVICE_OPTIONS: Table = &[("deprecated", 33, Kind::Bool)];
const METHOD_OPTIONS: Table = &[
    ("deprecated", 33, Kind::Bool),
    (
        "idempotency_level",
        34,
        Kind::Word(&["IDEMPOTENCY_UNKNOWN", "NO_SIDE_EFFECTS", "IDEMPOTENT"]),
    ),
];

/// The names of `FieldDescriptorProto.Type` values, starting at 1.
const TYPES: [&str; 18] = [
    "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "group",
    "message", "bytes", "uint32", "enum", "sfixed32", "sfixed64", "sint32", "sint64",
];

pub(super) fn decode(bytes: &[u8]) -> Result<File, Malformed> {
    let mut file = File::default();
    let mut public = Vec::new();
    let mut has_name = false;
    for (number, value) in fields(bytes)? {
        match number {
            1 => {
                value.text()?;
                has_name = true;
            }
            2 => file.package = Some(value.text()?).filter(|package| !package.is_empty()),
            3 => file.imports.push(value.text()?),
            4 => file.types.push(Definition::Message(message(value.bytes()?, 0)?)),
            5 => file.types.push(Definition::Enum(enumeration(value.bytes()?)?)),
            6 => file.services.push(service(value.bytes()?)?),
            7 => extension(value.bytes()?, &mut file.extends)?,
            8 => file.options = settings(value.bytes()?, FILE_OPTIONS)?,
            10 => public.push(usize::try_from(value.int()?).map_err(|_| Malformed)?),
            12 => file.syntax = Some(value.text()?),
            _ => {}
        }
    }
    if !has_name && file.types.is_empty() {
        return Err(Malformed);
    }
    let all = std::mem::take(&mut file.imports);
    for (place, path) in all.into_iter().enumerate() {
        let is_public = public.contains(&place);
        if is_public { &mut file.public_imports } else { &mut file.imports }.push(path);
    }
    if file.syntax.is_none() {
        file.syntax = Some("proto2".to_owned());
    }
    if file.syntax.as_deref() == Some("proto3") {
        file.types.iter_mut().for_each(drop_labels);
    }
    Ok(file)
}

/// Removes the `optional` label that descriptors give all singular fields, unless the proto3 source
/// declared it.
fn drop_labels(definition: &mut Definition) {
    let Definition::Message(message) = definition else { return };
    for field in &mut message.fields {
        // The decoder marks explicit `optional` fields with a nameless option.
        let is_explicit = field.options.iter().any(|setting| setting.name.is_empty());
        field.options.retain(|setting| !setting.name.is_empty());
        if field.label == Some(Label::Optional) && !is_explicit {
            field.label = None;
        }
    }
    message.types.iter_mut().for_each(drop_labels);
}

fn message(bytes: &[u8], depth: usize) -> Result<Message, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let mut found = Message::default();
    let mut oneofs: Vec<Oneof> = Vec::new();
    let mut all = Vec::new();
    let mut maps = Vec::new();
    let (mut numbers, mut names) = (Vec::new(), Vec::new());
    for (number, value) in fields(bytes)? {
        match number {
            1 => found.name = value.text()?,
            2 => all.push(field(value.bytes()?)?),
            3 => {
                let inner = value.bytes()?;
                let nested = message(inner, depth + 1)?;
                if is_map_entry(inner)? {
                    maps.push(nested);
                } else {
                    found.types.push(Definition::Message(nested));
                }
            }
            4 => found.types.push(Definition::Enum(enumeration(value.bytes()?)?)),
            5 => found.extensions.push(vec![range(value.bytes()?, 1)?]),
            6 => extension(value.bytes()?, &mut found.extends)?,
            7 => found.options = settings(value.bytes()?, MESSAGE_OPTIONS)?,
            8 => {
                let mut oneof =
                    Oneof { name: String::new(), options: Vec::new(), fields: Vec::new() };
                for (number, value) in fields(value.bytes()?)? {
                    if number == 1 {
                        oneof.name = value.text()?;
                    }
                }
                oneofs.push(oneof);
            }
            9 => numbers.push(range(value.bytes()?, 1)?),
            10 => names.push(Reserved::Name(value.text()?)),
            _ => {}
        }
    }
    found.reserved = [numbers, names].into_iter().filter(|all| !all.is_empty()).collect();
    for DecodedField { mut field, oneof, is_explicit } in all {
        if let FieldType::Plain(of) = &field.of {
            let entry = maps.iter().find(|map| of.rsplit('.').next() == Some(map.name.as_str()));
            if let Some([key, value]) = entry.map(|map| &map.fields[..])
                && let (FieldType::Plain(key), FieldType::Plain(value)) = (&key.of, &value.of)
            {
                field.of = FieldType::Map(key.clone(), value.clone());
                field.label = None;
            }
        }
        if let FieldType::Group(name) = &mut field.of {
            *name = name.rsplit('.').next().unwrap_or_default().to_owned();
            for definition in &mut found.types {
                if let Definition::Message(message) = definition {
                    message.is_group |= message.name == *name;
                }
            }
        }
        if is_explicit {
            // Mark the field for `drop_labels`. Its synthetic oneof is not part of the source file.
            field.options.push(ProtoOption { name: String::new(), value: Value::List(Vec::new()) });
            found.fields.push(field);
        } else if let Some(oneof) = oneof.and_then(|place| oneofs.get_mut(place)) {
            field.label = None;
            oneof.fields.push(field);
        } else {
            found.fields.push(field);
        }
    }
    found.oneofs = oneofs.into_iter().filter(|oneof| !oneof.fields.is_empty()).collect();
    Ok(found)
}

fn is_map_entry(message: &[u8]) -> Result<bool, Malformed> {
    for (number, value) in fields(message)? {
        if number == 7 {
            for (option, value) in fields(value.bytes()?)? {
                if option == MAP_ENTRY {
                    return value.bool();
                }
            }
        }
    }
    Ok(false)
}

/// Decodes a range. `end` is exclusive for messages (`beyond` is 1) and inclusive for enums.
fn range(bytes: &[u8], beyond: i32) -> Result<Reserved, Malformed> {
    let (mut start, mut end) = (0, 0);
    for (number, value) in fields(bytes)? {
        match number {
            1 => start = value.int()?,
            2 => end = value.int()?,
            _ => {}
        }
    }
    Ok(Reserved::Numbers(start, end.saturating_sub(beyond)))
}

struct DecodedField {
    field: Field,
    oneof: Option<usize>,
    /// Whether the field is declared `optional` in a proto3 file.
    is_explicit: bool,
}

fn field(bytes: &[u8]) -> Result<DecodedField, Malformed> {
    let mut found = Field {
        label: None,
        of: FieldType::Plain(String::new()),
        name: String::new(),
        number: 0,
        options: Vec::new(),
    };
    let (mut kind, mut type_name, mut default, mut json_name) = ("message", None, None, None);
    let (mut oneof, mut is_explicit) = (None, false);
    for (number, value) in fields(bytes)? {
        match number {
            1 => found.name = value.text()?,
            3 => found.number = value.int()?,
            4 => {
                found.label = match value.int()? {
                    2 => Some(Label::Required),
                    3 => Some(Label::Repeated),
                    _ => Some(Label::Optional),
                }
            }
            5 => {
                let place = usize::try_from(value.int()?).ok().and_then(|kind| kind.checked_sub(1));
                kind = place.and_then(|place| TYPES.get(place)).copied().ok_or(Malformed)?;
            }
            6 => type_name = Some(value.text()?),
            7 => default = Some(value.text()?),
            8 => found.options = settings(value.bytes()?, FIELD_OPTIONS)?,
            9 => oneof = Some(usize::try_from(value.int()?).map_err(|_| Malformed)?),
            10 => json_name = Some(value.text()?),
            17 => is_explicit = value.bool()?,
            _ => {}
        }
    }
    found.of = match (kind, type_name) {
        ("group", Some(name)) => FieldType::Group(name),
        ("message" | "enum", Some(name)) => FieldType::Plain(name),
        (scalar, None) if SCALARS.contains(&scalar) => FieldType::Plain(scalar.to_owned()),
        _ => return Err(Malformed),
    };
    let mut set = |name: &str, value| {
        found.options.push(ProtoOption { name: name.to_owned(), value });
    };
    if let Some(default) = default {
        let is_text = matches!(kind, "string" | "bytes");
        set("default", if is_text { Value::Text(default) } else { Value::Word(default) });
    }
    // `protoc` may fill in the default `json_name`, so keep only a custom one.
    if let Some(json_name) = json_name.filter(|name| *name != default_json_name(&found.name)) {
        set("json_name", Value::Text(json_name));
    }
    Ok(DecodedField { field: found, oneof, is_explicit })
}

/// `some_name` → `someName`
fn default_json_name(name: &str) -> String {
    let mut json = String::new();
    let mut is_capital = false;
    for character in name.chars() {
        if character == '_' {
            is_capital = true;
        } else if std::mem::take(&mut is_capital) {
            json.push(character.to_ascii_uppercase());
        } else {
            json.push(character);
        }
    }
    json
}

fn extension(bytes: &[u8], extends: &mut Vec<Extend>) -> Result<(), Malformed> {
    let mut name = String::new();
    for (number, value) in fields(bytes)? {
        if number == 2 {
            name = value.text()?;
        }
    }
    let field = field(bytes)?.field;
    match extends.last_mut().filter(|extend| extend.name == name) {
        Some(extend) => extend.fields.push(field),
        None => extends.push(Extend { name, fields: vec![field] }),
    }
    Ok(())
}

fn enumeration(bytes: &[u8]) -> Result<Enum, Malformed> {
    let mut found = Enum::default();
    let (mut numbers, mut names) = (Vec::new(), Vec::new());
    for (number, value) in fields(bytes)? {
        match number {
            1 => found.name = value.text()?,
            2 => {
                let mut constant = Constant { name: String::new(), number: 0, options: Vec::new() };
                for (number, value) in fields(value.bytes()?)? {
                    match number {
                        1 => constant.name = value.text()?,
                        2 => constant.number = value.int()?,
                        3 => constant.options = settings(value.bytes()?, ENUM_VALUE_OPTIONS)?,
                        _ => {}
                    }
                }
                found.constants.push(constant);
            }
            3 => found.options = settings(value.bytes()?, ENUM_OPTIONS)?,
            4 => numbers.push(range(value.bytes()?, 0)?),
            5 => names.push(Reserved::Name(value.text()?)),
            _ => {}
        }
    }
    found.reserved = [numbers, names].into_iter().filter(|all| !all.is_empty()).collect();
    Ok(found)
}

fn service(bytes: &[u8]) -> Result<Service, Malformed> {
    let mut found = Service { name: String::new(), options: Vec::new(), methods: Vec::new() };
    for (number, value) in fields(bytes)? {
        match number {
            1 => found.name = value.text()?,
            2 => {
                let mut method = Method {
                    name: String::new(),
                    input_type: String::new(),
                    output_type: String::new(),
                    client_streaming: false,
                    server_streaming: false,
                    options: Vec::new(),
                };
                for (number, value) in fields(value.bytes()?)? {
                    match number {
                        1 => method.name = value.text()?,
                        2 => method.input_type = value.text()?,
                        3 => method.output_type = value.text()?,
                        4 => method.options = settings(value.bytes()?, METHOD_OPTIONS)?,
                        5 => method.client_streaming = value.bool()?,
                        6 => method.server_streaming = value.bool()?,
                        _ => {}
                    }
                }
                found.methods.push(method);
            }
            3 => found.options = settings(value.bytes()?, SERVICE_OPTIONS)?,
            _ => {}
        }
    }
    Ok(found)
}

fn settings(bytes: &[u8], table: Table) -> Result<Vec<ProtoOption>, Malformed> {
    let given = fields(bytes)?;
    let mut settings = Vec::new();
    for (name, number, kind) in table {
        // The last occurrence wins.
        let Some((_, raw)) = given.iter().rev().find(|(given, _)| given == number) else {
            continue;
        };
        let value = setting(*raw, *kind)?;
        settings.push(ProtoOption { name: (*name).to_owned(), value });
    }
    Ok(settings)
}

fn setting(raw: Raw<'_>, kind: Kind) -> Result<Value, Malformed> {
    Ok(match kind {
        Kind::Text => Value::Text(raw.text()?),
        Kind::Bool => Value::Word(raw.bool()?.to_string()),
        Kind::Word(words) => {
            let place = usize::try_from(raw.int()?).map_err(|_| Malformed)?;
            Value::Word((*words.get(place).ok_or(Malformed)?).to_owned())
        }
    })
}

pub(super) fn encode(file: &File, names: &Names<'_>) -> Vec<u8> {
    let mut out = Writer::default();
    out.text(1, "default");
    if let Some(package) = &file.package {
        out.text(2, package);
    }
    file.imports.iter().chain(&file.public_imports).for_each(|path| out.text(3, path));
    let encoder = Encoder { names, is_proto3: file.syntax.as_deref() == Some("proto3") };
    let scope = file.package.as_deref().unwrap_or_default();
    encoder.definitions(&mut out, &file.types, scope, (4, 5));
    for service in &file.services {
        out.message(6, |out| encoder.service(out, service, scope));
    }
    for extend in &file.extends {
        encoder.extend(&mut out, 7, extend, scope);
    }
    out.optional_message(8, |out| write_settings(out, &file.options, FILE_OPTIONS));
    for place in file.imports.len()..file.imports.len() + file.public_imports.len() {
        out.int(10, i32::try_from(place).unwrap_or(i32::MAX));
    }
    if let Some(syntax) = file.syntax.as_deref().filter(|syntax| *syntax != "proto2") {
        out.text(12, syntax);
    }
    out.0
}

struct Encoder<'a> {
    names: &'a Names<'a>,
    is_proto3: bool,
}

impl Encoder<'_> {
    fn definitions(
        &self,
        out: &mut Writer,
        types: &[Definition],
        scope: &str,
        (messages, enums): (u32, u32),
    ) {
        for definition in types {
            match definition {
                Definition::Message(message) => {
                    out.message(messages, |out| self.message(out, message, scope));
                }
                Definition::Enum(found) => out.message(enums, |out| enumeration_bytes(out, found)),
            }
        }
    }

    fn message(&self, out: &mut Writer, message: &Message, scope: &str) {
        let scope = within(scope, &message.name);
        out.text(1, &message.name);
        let mut entries = Vec::new();
        let explicit: Vec<&Field> = message
            .fields
            .iter()
            .filter(|field| self.is_proto3 && field.label == Some(Label::Optional))
            .collect();
        for field in &message.fields {
            if let FieldType::Map(..) = field.of {
                entries.push(field);
            }
            // Each proto3 `optional` field has a synthetic oneof, listed after the real ones.
            let own = explicit.iter().position(|one| one.number == field.number);
            let oneof = own.map(|place| message.oneofs.len() + place);
            out.message(2, |out| self.field(out, field, &scope, (oneof, own.is_some())));
        }
        for (place, oneof) in message.oneofs.iter().enumerate() {
            for field in &oneof.fields {
                out.message(2, |out| self.field(out, field, &scope, (Some(place), false)));
            }
        }
        for field in entries {
            let FieldType::Map(key, value) = &field.of else { continue };
            out.message(3, |out| {
                out.text(1, &entry_name(&field.name));
                for (name, of, number) in [("key", key, 1), ("value", value, 2)] {
                    let field = Field {
                        label: Some(Label::Optional),
                        of: FieldType::Plain(of.clone()),
                        name: name.to_owned(),
                        number,
                        options: Vec::new(),
                    };
                    out.message(2, |out| self.field(out, &field, &scope, (None, false)));
                }
                out.message(7, |out| out.bool(MAP_ENTRY, true));
            });
        }
        self.definitions(out, &message.types, &scope, (3, 4));
        for one in message.extensions.iter().flatten() {
            write_range(out, 5, one, 1);
        }
        for extend in &message.extends {
            self.extend(out, 6, extend, &scope);
        }
        out.optional_message(7, |out| write_settings(out, &message.options, MESSAGE_OPTIONS));
        for oneof in &message.oneofs {
            out.message(8, |out| out.text(1, &oneof.name));
        }
        for field in explicit {
            out.message(8, |out| out.text(1, &format!("_{}", field.name)));
        }
        write_reserved(out, &message.reserved, (9, 10), 1);
    }

    fn field(
        &self,
        out: &mut Writer,
        field: &Field,
        scope: &str,
        (oneof, is_explicit): (Option<usize>, bool),
    ) {
        out.text(1, &field.name);
        out.int(3, field.number);
        let label = match field.label {
            _ if matches!(field.of, FieldType::Map(..)) => 3,
            Some(Label::Repeated) => 3,
            Some(Label::Required) => 2,
            Some(Label::Optional) | None => 1,
        };
        out.int(4, label);
        let (kind, name) = match &field.of {
            FieldType::Plain(of) if SCALARS.contains(&of.as_str()) => (of.as_str(), None),
            FieldType::Plain(of) => match self.names.find(of, scope) {
                Some((full, ResolvedType::Enum)) => ("enum", Some(full)),
                Some((full, ResolvedType::Message(_))) => ("message", Some(full)),
                None => ("message", Some(of.trim_start_matches('.').to_owned())),
            },
            FieldType::Group(name) => ("group", Some(within(scope, name))),
            FieldType::Map(..) => ("message", Some(within(scope, &entry_name(&field.name)))),
        };
        let place = TYPES.iter().position(|known| *known == kind).unwrap_or_default();
        out.int(5, i32::try_from(place + 1).unwrap_or_default());
        if let Some(name) = name {
            out.text(6, &format!(".{name}"));
        }
        for setting in &field.options {
            let (Value::Word(text) | Value::Text(text)) = &setting.value else { continue };
            match setting.name.as_str() {
                "default" => out.text(7, text),
                "json_name" => out.text(10, text),
                _ => {}
            }
        }
        out.optional_message(8, |out| write_settings(out, &field.options, FIELD_OPTIONS));
        if let Some(oneof) = oneof {
            out.int(9, i32::try_from(oneof).unwrap_or(i32::MAX));
        }
        if is_explicit {
            out.bool(17, true);
        }
    }

    fn extend(&self, out: &mut Writer, number: u32, extend: &Extend, scope: &str) {
        let found = self.names.find(&extend.name, scope);
        let name = found.map_or_else(|| extend.name.clone(), |(full, _)| format!(".{full}"));
        for field in &extend.fields {
            out.message(number, |out| {
                out.text(2, &name);
                self.field(out, field, scope, (None, false));
            });
        }
    }

    fn service(&self, out: &mut Writer, service: &Service, scope: &str) {
        out.text(1, &service.name);
        for method in &service.methods {
            out.message(2, |out| {
                out.text(1, &method.name);
                for (number, name) in [(2, &method.input_type), (3, &method.output_type)] {
                    let full = self.names.find(name, scope);
                    let full = full.map_or_else(|| name.clone(), |(full, _)| format!(".{full}"));
                    out.text(number, &full);
                }
                out.optional_message(4, |out| write_settings(out, &method.options, METHOD_OPTIONS));
                if method.client_streaming {
                    out.bool(5, true);
                }
                if method.server_streaming {
                    out.bool(6, true);
                }
            });
        }
        out.optional_message(3, |out| write_settings(out, &service.options, SERVICE_OPTIONS));
    }
}

/// `some_map` → `SomeMapEntry`
fn entry_name(field: &str) -> String {
    let parts = field.split('_').map(|part| {
        let mut rest = part.chars();
        let first = rest.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(rest).collect::<String>()
    });
    parts.collect::<String>() + "Entry"
}

fn enumeration_bytes(out: &mut Writer, found: &Enum) {
    out.text(1, &found.name);
    for constant in &found.constants {
        out.message(2, |out| {
            out.text(1, &constant.name);
            out.int(2, constant.number);
            out.optional_message(3, |out| {
                write_settings(out, &constant.options, ENUM_VALUE_OPTIONS)
            });
        });
    }
    out.optional_message(3, |out| write_settings(out, &found.options, ENUM_OPTIONS));
    write_reserved(out, &found.reserved, (4, 5), 0);
}

fn write_reserved(
    out: &mut Writer,
    reserved: &[Vec<Reserved>],
    (numbers, names): (u32, u32),
    beyond: i32,
) {
    for one in reserved.iter().flatten() {
        match one {
            Reserved::Numbers(..) => write_range(out, numbers, one, beyond),
            Reserved::Name(name) => out.text(names, name),
        }
    }
}

fn write_range(out: &mut Writer, number: u32, range: &Reserved, beyond: i32) {
    if let Reserved::Numbers(first, last) = range {
        out.message(number, |out| {
            out.int(1, *first);
            out.int(2, last.saturating_add(beyond));
        });
    }
}

fn write_settings(out: &mut Writer, settings: &[ProtoOption], table: Table) {
    let known = settings.iter().filter_map(|setting| {
        let row = table.iter().find(|(name, ..)| *name == setting.name)?;
        Some((row.1, row.2, &setting.value))
    });
    let mut known: Vec<(u32, Kind, &Value)> = known.collect();
    // `protoc` writes options in field number order.
    known.sort_by_key(|(number, ..)| *number);
    for (number, kind, value) in known {
        match (kind, value) {
            (Kind::Text, Value::Text(text)) => out.text(number, text),
            (Kind::Bool, Value::Word(word)) => out.bool(number, word == "true"),
            (Kind::Word(words), Value::Word(word)) => {
                let place = words.iter().position(|known| known == word).unwrap_or_default();
                out.int(number, i32::try_from(place).unwrap_or_default());
            }
            _ => {}
        }
    }
}
