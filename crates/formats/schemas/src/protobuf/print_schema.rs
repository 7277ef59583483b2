//! Prints a `.proto` file in the canonical layout of registries, which is that of Square's Wire:
//! the package follows the syntax, blank lines separate the other blocks, and comments are dropped.

use super::{
    Definition, Enum, Field, FieldType, File, Message, ProtoOption, Reserved, Service, Value,
    parse::NUMBER_MAX,
};
use std::fmt::Write as _;

/// `write!` to a `String`, which cannot fail.
macro_rules! put {
    ($out:expr, $($part:tt)*) => { let _ = write!($out, $($part)*); };
}

pub(super) fn text(file: &File) -> String {
    let mut out = String::new();
    if let Some(syntax) = &file.syntax {
        put!(out, "syntax = \"{syntax}\";\n");
    }
    if let Some(package) = &file.package {
        put!(out, "package {package};\n");
    }
    if !file.imports.is_empty() || !file.public_imports.is_empty() {
        out.push('\n');
        for path in &file.imports {
            put!(out, "import \"{path}\";\n");
        }
        for path in &file.public_imports {
            put!(out, "import public \"{path}\";\n");
        }
    }
    if !file.options.is_empty() {
        out.push('\n');
        file.options.iter().for_each(|setting| declare(&mut out, setting));
    }
    for definition in shown(&file.types) {
        out.push('\n');
        define(&mut out, definition);
    }
    for extend in &file.extends {
        out.push('\n');
        write_extend(&mut out, extend, &file.types);
    }
    for service in &file.services {
        out.push('\n');
        write_service(&mut out, service);
    }
    out
}

/// Returns the Protobuf definitions in `types` that are printed as declarations of their own.
/// Proto2 groups are left out, because each is printed with the field that declares it.
fn shown(types: &[Definition]) -> impl Iterator<Item = &Definition> {
    types.iter().filter(|one| !matches!(one, Definition::Message(message) if message.is_group))
}

fn define(out: &mut String, definition: &Definition) {
    match definition {
        Definition::Message(message) => {
            put!(out, "message {} {{", message.name);
            write_body(out, message);
        }
        Definition::Enum(found) => write_enum(out, found),
    }
}

fn write_body(out: &mut String, message: &Message) {
    let mut block = |write: &dyn Fn(&mut String)| {
        let mut inner = String::new();
        write(&mut inner);
        if !inner.is_empty() {
            out.push('\n');
            indent(out, &inner);
        }
    };
    block(&|out| message.reserved.iter().for_each(|all| write_reserved(out, "reserved", all)));
    block(&|out| message.options.iter().for_each(|setting| declare(out, setting)));
    let is_group = |field: &&Field| matches!(field.of, FieldType::Group(_));
    block(&|out| {
        let plain = message.fields.iter().filter(|field| !is_group(field));
        plain.for_each(|field| write_field(out, field, &message.types));
    });
    block(&|out| {
        for oneof in &message.oneofs {
            put!(out, "oneof {} {{\n", oneof.name);
            let mut inner = String::new();
            oneof.options.iter().for_each(|setting| declare(&mut inner, setting));
            oneof.fields.iter().for_each(|field| write_field(&mut inner, field, &message.types));
            indent(out, &inner);
            out.push_str("}\n");
        }
    });
    block(&|out| {
        let groups = message.fields.iter().filter(is_group);
        groups.for_each(|field| write_field(out, field, &message.types));
    });
    block(&|out| message.extensions.iter().for_each(|all| write_reserved(out, "extensions", all)));
    block(&|out| shown(&message.types).for_each(|definition| define(out, definition)));
    block(&|out| {
        message.extends.iter().for_each(|extend| write_extend(out, extend, &message.types));
    });
    out.push_str("}\n");
}

fn write_extend(out: &mut String, extend: &super::Extend, types: &[Definition]) {
    put!(out, "extend {} {{\n", extend.name);
    let mut inner = String::new();
    extend.fields.iter().for_each(|field| write_field(&mut inner, field, types));
    indent(out, &inner);
    out.push_str("}\n");
}

fn write_field(out: &mut String, field: &Field, types: &[Definition]) {
    if let Some(label) = field.label {
        put!(out, "{} ", label.word());
    }
    match &field.of {
        FieldType::Plain(of) => {
            put!(out, "{of} {} = {}", field.name, field.number);
        }
        FieldType::Map(key, value) => {
            put!(out, "map<{key}, {value}> {} = {}", field.name, field.number);
        }
        FieldType::Group(name) => {
            put!(out, "group {name} = {} {{", field.number);
            let group = types.iter().find_map(|definition| match definition {
                Definition::Message(message) if message.name == *name => Some(message),
                _ => None,
            });
            match group {
                Some(group) => write_body(out, group),
                None => out.push_str("}\n"),
            }
            return;
        }
    }
    write_settings(out, &field.options);
    out.push_str(";\n");
}

fn write_reserved(out: &mut String, word: &str, all: &[Reserved]) {
    let texts = all.iter().map(|one| match one {
        Reserved::Name(name) => format!("\"{name}\""),
        Reserved::Numbers(first, last) if first == last => first.to_string(),
        Reserved::Numbers(first, last) if *last >= NUMBER_MAX => format!("{first} to max"),
        Reserved::Numbers(first, last) => format!("{first} to {last}"),
    });
    put!(out, "{word} {};\n", texts.collect::<Vec<_>>().join(", "));
}

fn write_enum(out: &mut String, found: &Enum) {
    put!(out, "enum {} {{\n", found.name);
    let mut inner = String::new();
    found.reserved.iter().for_each(|all| write_reserved(&mut inner, "reserved", all));
    found.options.iter().for_each(|setting| declare(&mut inner, setting));
    for constant in &found.constants {
        put!(inner, "{} = {}", constant.name, constant.number);
        write_settings(&mut inner, &constant.options);
        inner.push_str(";\n");
    }
    indent(out, &inner);
    out.push_str("}\n");
}

fn write_service(out: &mut String, service: &Service) {
    put!(out, "service {} {{", service.name);
    if !service.options.is_empty() {
        out.push('\n');
        let mut inner = String::new();
        service.options.iter().for_each(|setting| declare(&mut inner, setting));
        indent(out, &inner);
    }
    if !service.methods.is_empty() {
        out.push('\n');
    }
    let mut inner = String::new();
    for method in &service.methods {
        let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
        put!(
            inner,
            "rpc {} ({}{}) returns ({}{})",
            method.name,
            stream(method.client_streaming),
            method.input_type,
            stream(method.server_streaming),
            method.output_type
        );
        if !method.options.is_empty() {
            inner.push_str(" {\n");
            let mut options = String::new();
            method.options.iter().for_each(|setting| declare(&mut options, setting));
            indent(&mut inner, &options);
            inner.push('}');
        }
        inner.push_str(";\n");
    }
    indent(out, &inner);
    out.push_str("}\n");
}

fn declare(out: &mut String, setting: &ProtoOption) {
    put!(out, "option {};\n", setting_text(setting));
}

fn setting_text(setting: &ProtoOption) -> String {
    format!("{} = {}", setting.name, value_text(&setting.value))
}

fn value_text(value: &Value) -> String {
    match value {
        Value::Word(word) => word.clone(),
        Value::Text(text) => quoted(text),
        Value::Members(members) => {
            let parts =
                members.iter().map(|(name, value)| format!("{name}: {}", value_text(value)));
            block('{', parts.collect(), '}')
        }
        Value::List(values) => block('[', values.iter().map(value_text).collect(), ']'),
    }
}

/// Formats `parts` one per line, separated by commas.
fn block(open: char, parts: Vec<String>, close: char) -> String {
    let mut out = format!("{open}\n");
    if !parts.is_empty() {
        indent(&mut out, &format!("{}\n", parts.join(",\n")));
    }
    out.push(close);
    out
}

fn write_settings(out: &mut String, settings: &[ProtoOption]) {
    match settings {
        [] => {}
        [one] => {
            put!(out, " [{}]", setting_text(one));
        }
        many => {
            put!(out, " {}", block('[', many.iter().map(setting_text).collect(), ']'));
        }
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            other => out.push(other),
        }
    }
    out.push('"');
    out
}

fn indent(out: &mut String, text: &str) {
    for line in text.lines() {
        if !line.is_empty() {
            out.push_str("  ");
        }
        out.push_str(line);
        out.push('\n');
    }
}
