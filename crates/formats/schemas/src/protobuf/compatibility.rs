//! Protobuf compatibility. Fields are matched by number and compared by wire encoding, not by name.

use super::name_resolution::{MapType, Names, ResolvedType, within};
use super::{Definition, Field, FieldType, Label, Message, ProtobufSchema};
use crate::compatibility::{Incompatibility, Rule};
use std::collections::{BTreeMap, BTreeSet};

/// A class of Protobuf field types that share a wire encoding, and so can read each other's values.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Encoding {
    Varint,
    Zigzag,
    /// The length-delimited scalar types `string` and `bytes`, which can read each other's values.
    Length,
    Fixed32,
    Fixed64,
    Float,
    Double,
    /// A field type that is a Protobuf message. Holds the message's name without the package, and
    /// its full name.
    Message(String, String),
    Map(Box<(Encoding, Encoding)>),
    Unknown,
}

/// Lists why `reader` cannot read data written with `writer`. Empty if it can.
pub fn incompatibilities(reader: &ProtobufSchema, writer: &ProtobufSchema) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader: Side::new(reader),
        writer: Side::new(writer),
        seen: BTreeSet::new(),
        pending: Vec::new(),
        found: Vec::new(),
    };
    let (new, old) = (&reader.file, &writer.file);
    comparison.compare_types(&new.types, &old.types, "");
    while let Some((new_name, old_name)) = comparison.pending.pop() {
        let (new, old) = (reader.names.get(&new_name), writer.names.get(&old_name));
        if let (Some(ResolvedType::Message(new)), Some(ResolvedType::Message(old))) = (new, old) {
            let path = comparison.reader.relative(&new_name);
            comparison.compare_messages((new, &new_name), (old, &old_name), &path);
        }
    }
    comparison.found
}

struct Side<'a> {
    names: &'a Names,
    package: &'a str,
}

impl<'a> Side<'a> {
    fn new(schema: &'a ProtobufSchema) -> Self {
        Self { names: &schema.names, package: schema.file.package.as_deref().unwrap_or_default() }
    }

    /// Strips the file's package from a full name, because the package may change between versions.
    fn relative(&self, full: &str) -> String {
        let rest = full.strip_prefix(self.package).and_then(|rest| rest.strip_prefix('.'));
        rest.filter(|_| !self.package.is_empty()).unwrap_or(full).to_owned()
    }

    fn encoding(&self, of: &str, scope: &str) -> Encoding {
        match of {
            "int32" | "int64" | "uint32" | "uint64" | "bool" => Encoding::Varint,
            "sint32" | "sint64" => Encoding::Zigzag,
            "string" | "bytes" => Encoding::Length,
            "fixed32" | "sfixed32" => Encoding::Fixed32,
            "fixed64" | "sfixed64" => Encoding::Fixed64,
            "float" => Encoding::Float,
            "double" => Encoding::Double,
            name => match self.names.find(name, scope) {
                Some((_, ResolvedType::Enum)) => Encoding::Varint,
                Some((full, ResolvedType::Message(_))) => {
                    Encoding::Message(self.relative(&full), full)
                }
                None => Encoding::Unknown,
            },
        }
    }

    fn encoding_of(&self, field: &Field, scope: &str) -> Encoding {
        if let Some(MapType { key, value, scope }) = self.names.map_type(field, scope) {
            return Encoding::Map(Box::new((
                self.encoding(key, &scope),
                self.encoding(value, &scope),
            )));
        }
        let (FieldType::Plain(name) | FieldType::Group(name) | FieldType::Map(_, name)) = &field.of;
        self.encoding(name, scope)
    }
}

impl Encoding {
    /// Returns a description of this class of field types, for error messages.
    fn word(&self) -> String {
        match self {
            Self::Varint => "a varint".to_owned(),
            Self::Zigzag => "a zigzag varint".to_owned(),
            Self::Length => "string or bytes".to_owned(),
            Self::Fixed32 => "fixed32 or sfixed32".to_owned(),
            Self::Fixed64 => "fixed64 or sfixed64".to_owned(),
            Self::Float => "float".to_owned(),
            Self::Double => "double".to_owned(),
            Self::Message(name, _) => name.clone(),
            Self::Map(entry) => format!("a map of {} to {}", entry.0.word(), entry.1.word()),
            Self::Unknown => "an unknown type".to_owned(),
        }
    }
}

struct Comparison<'a> {
    reader: Side<'a>,
    writer: Side<'a>,
    /// The pairs of reader and writer Protobuf messages, by full name, whose comparison has started
    /// or finished.
    seen: BTreeSet<(String, String)>,
    /// The pairs of reader and writer Protobuf messages, by full name, that still have to be
    /// compared because fields refer to them. A queue is used because a chain of such references
    /// can be too long for recursion.
    pending: Vec<(String, String)>,
    found: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    fn note(&mut self, rule: Rule, path: &str, reason: String) {
        self.found.push(Incompatibility::new(rule, path, reason));
    }

    /// Checks the Protobuf messages in `new` for compatibility with the messages of the same name
    /// in `old`. Both lists are the definitions of one file or enclosing message.
    fn compare_types(&mut self, new: &'a [Definition], old: &'a [Definition], scope: &str) {
        for definition in old {
            let Definition::Message(old) = definition else { continue };
            // The entry type of a map is compared through its field.
            if old.map_entry().is_some() {
                continue;
            }
            let path = within(scope, &old.name);
            let new = new.iter().find_map(|definition| match definition {
                Definition::Message(new) if new.name == old.name => Some(new),
                _ => None,
            });
            match new {
                Some(new) => {
                    let full = |package: &str| within(package, &path);
                    let (reader, writer) = (full(self.reader.package), full(self.writer.package));
                    self.compare_messages((new, &reader), (old, &writer), &path);
                    self.compare_types(&new.types, &old.types, &path);
                }
                None => {
                    let reason = "the reader lacks this message type";
                    self.note(Rule::MessageRemoved, &path, reason.to_owned());
                }
            }
        }
    }

    /// Compares two messages, each given with its full name. `path` is for error messages.
    fn compare_messages(
        &mut self,
        (new, new_name): (&'a Message, &str),
        (old, old_name): (&'a Message, &str),
        path: &str,
    ) {
        if !self.seen.insert((new_name.to_owned(), old_name.to_owned())) {
            return;
        }
        let by_number = |message: &'a Message| -> BTreeMap<i32, &'a Field> {
            message.all_fields().map(|field| (field.number, field)).collect()
        };
        let (new_fields, old_fields) = (by_number(new), by_number(old));
        for (number, old_field) in &old_fields {
            match new_fields.get(number) {
                Some(new_field) => {
                    let path = format!("{path}.{}", new_field.name);
                    self.compare_field((*new_field, new_name), (*old_field, old_name), &path);
                }
                None if old_field.label == Some(Label::Required) => {
                    let path = format!("{path}.{}", old_field.name);
                    let reason = "the reader lacks this required field".to_owned();
                    self.note(Rule::RequiredFieldChanged, &path, reason);
                }
                None => {}
            }
        }
        for (number, field) in &new_fields {
            if field.label == Some(Label::Required) && !old_fields.contains_key(number) {
                let path = format!("{path}.{}", field.name);
                let reason = "the writer lacks this required field".to_owned();
                self.note(Rule::RequiredFieldChanged, &path, reason);
            }
        }
        self.compare_oneofs(new, old, path);
    }

    fn compare_field(
        &mut self,
        (new, new_scope): (&'a Field, &str),
        (old, old_scope): (&'a Field, &str),
        path: &str,
    ) {
        let expected = self.reader.encoding_of(new, new_scope);
        let written = self.writer.encoding_of(old, old_scope);
        if !self.compare_encodings(&expected, &written, path) {
            return;
        }
        let is_repeated = |field: &Field| field.label == Some(Label::Repeated);
        let is_number = !matches!(
            expected,
            Encoding::Length | Encoding::Message(..) | Encoding::Map(_) | Encoding::Unknown
        );
        if is_repeated(new) != is_repeated(old) && is_number {
            let word = |field| if is_repeated(field) { "repeated" } else { "singular" };
            let reason = format!(
                "the numeric field is {} in the writer and {} in the reader",
                word(old),
                word(new)
            );
            self.note(Rule::FieldLabelChanged, path, reason);
        }
        let is_required = |field: &Field| field.label == Some(Label::Required);
        if is_required(new) && !is_required(old) {
            let reason = "the field is required in the reader but not in the writer".to_owned();
            self.note(Rule::RequiredFieldChanged, path, reason);
        }
    }

    /// Returns whether a field that expects the wire encoding `expected` can read values encoded as
    /// `written`.
    fn compare_encodings(&mut self, expected: &Encoding, written: &Encoding, path: &str) -> bool {
        match (expected, written) {
            (Encoding::Message(new, new_full), Encoding::Message(old, old_full)) => {
                if new != old {
                    let reason = format!("the reader expects {new} but the writer has {old}");
                    self.note(Rule::FieldMessageChanged, path, reason);
                    return false;
                }
                self.pending.push((new_full.clone(), old_full.clone()));
                true
            }
            (Encoding::Map(new), Encoding::Map(old)) => {
                let keys = self.compare_encodings(&new.0, &old.0, path);
                self.compare_encodings(&new.1, &old.1, path) && keys
            }
            _ if expected == written => true,
            _ => {
                let reason = format!(
                    "the reader expects {} but the writer has {}",
                    expected.word(),
                    written.word()
                );
                self.note(Rule::FieldTypeChanged, path, reason);
                false
            }
        }
    }

    /// Compares the oneofs of two versions of a message. Oneofs are matched by their field numbers,
    /// so that a rename hides no other change.
    fn compare_oneofs(&mut self, new: &Message, old: &Message, path: &str) {
        let kept: BTreeSet<i32> = new.all_fields().map(|field| field.number).collect();
        let in_oneofs = new.oneofs.iter().flat_map(|oneof| &oneof.fields);
        let in_oneofs: BTreeSet<i32> = in_oneofs.map(|field| field.number).collect();
        for oneof in &old.oneofs {
            let remains = oneof.fields.iter().any(|field| in_oneofs.contains(&field.number))
                || new.oneofs.iter().any(|other| other.name == oneof.name);
            for field in
                oneof.fields.iter().filter(|field| remains && !kept.contains(&field.number))
            {
                let path = format!("{path}.{}.{}", oneof.name, field.name);
                let reason = "the reader lacks this field and would see the oneof as unset";
                self.note(Rule::OneofFieldRemoved, &path, reason.to_owned());
            }
        }
        // The writer sets at most one field of each origin: a oneof, or a field outside of any.
        let mut origins: BTreeMap<i32, &str> =
            old.fields.iter().map(|field| (field.number, field.name.as_str())).collect();
        for oneof in &old.oneofs {
            origins.extend(oneof.fields.iter().map(|field| (field.number, oneof.name.as_str())));
        }
        for oneof in &new.oneofs {
            let merged: BTreeSet<&str> = oneof
                .fields
                .iter()
                .filter_map(|field| origins.get(&field.number).copied())
                .collect();
            if merged.len() > 1 {
                let names: Vec<&str> = merged.into_iter().collect();
                let reason = format!(
                    "the writer can set {} together, but the reader keeps only one",
                    names.join(" and ")
                );
                self.note(Rule::FieldsMovedToOneof, &format!("{path}.{}", oneof.name), reason);
            }
        }
    }
}
