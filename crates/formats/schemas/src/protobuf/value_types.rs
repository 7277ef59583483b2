//! Builds the [`TypeTree`] of a message type, and that of one message's plain JSON form.

use std::collections::BTreeMap;

use super::name_resolution::ResolvedType;
use super::{Field, Label, Message, ProtobufSchema, is_scalar, json_name};
use crate::type_tree::{DECLARED_DEPTH_MAX, DECLARED_TYPES_MAX};
use crate::{BinaryForm, DataType, Leaf, Origin, RecordField, TypeTree, TypedValue, Zone};

/// Expands the messages of one schema.
struct Expansion<'a> {
    schema: &'a ProtobufSchema,
    /// The full names of the messages that enclose the current type.
    messages: Vec<String>,
    budget: usize,
}

impl Expansion<'_> {
    fn message(&mut self, message: &Message, name: String) -> TypeTree {
        if let Some(well_known) = name.strip_prefix("google.protobuf.") {
            return match (well_known, &message.fields[..]) {
                ("Timestamp", _) => declared(DataType::Timestamp(Zone::Utc), Some(Leaf::Timestamp)),
                ("Duration", _) => declared(DataType::Interval, Some(Leaf::Duration)),
                ("ListValue", _) => {
                    let items = TypeTree::list(TypeTree::Plain);
                    TypeTree::with_encoding(DataType::Json, Origin::Protobuf, items)
                }
                (_, [only]) if well_known.ends_with("Value") && only.name == "value" => {
                    scalar(only.type_name())
                }
                _ => declared(DataType::Json, None),
            };
        }
        let is_cut = self.messages.contains(&name) || self.messages.len() > DECLARED_DEPTH_MAX;
        if is_cut || self.budget == 0 {
            return declared(DataType::Json, None);
        }

        let mut fields: Vec<&Field> = message.all_fields().collect();
        fields.sort_by_key(|it| it.number);
        self.budget = self.budget.saturating_sub(fields.len().max(1));
        self.messages.push(name.clone());
        let fields = fields.into_iter().map(|field| {
            let types = self.field(field, &name);
            let json_name = json_name(field).filter(|it| *it != field.name);
            (RecordField { json_name, ..RecordField::new(&field.name, true) }, types)
        });
        let fields = fields.collect();
        self.messages.pop();
        TypeTree::record(fields, TypeTree::Plain, false)
    }

    fn field(&mut self, field: &Field, scope: &str) -> TypeTree {
        let schema = self.schema;
        if let Some(map) = schema.names.map_type(field, scope) {
            return TypeTree::map(self.single(map.value, &map.scope));
        }
        let item = self.single(field.type_name(), scope);
        if field.label == Some(Label::Repeated) { TypeTree::list(item) } else { item }
    }

    fn single(&mut self, of: &str, scope: &str) -> TypeTree {
        let schema = self.schema;
        match schema.names.find(of, scope).filter(|_| !is_scalar(of)) {
            Some((name, ResolvedType::Message(message))) => self.message(message, name),
            _ => scalar(of),
        }
    }
}

/// A scalar type, or else an enum.
fn scalar(name: &str) -> TypeTree {
    let of = match name {
        "bytes" => return declared(DataType::Bytes, Some(Leaf::Bytes(BinaryForm::Base64))),
        "bool" => DataType::Boolean,
        "int32" | "sint32" | "sfixed32" => DataType::Int32,
        "int64" | "sint64" | "sfixed64" => DataType::Int64,
        "uint32" | "fixed32" => DataType::UInt32,
        "uint64" | "fixed64" => DataType::UInt64,
        "float" => DataType::Float32,
        "double" => DataType::Float64,
        _ => DataType::Text,
    };
    declared(of, None)
}

fn declared(of: DataType, leaf: Option<Leaf>) -> TypeTree {
    TypeTree::declared(of, Origin::Protobuf, leaf)
}

impl ProtobufSchema {
    /// The declared types of the message that `indexes` select, with its fields by number. A wrapper
    /// such as `Int64Value` is its only field, as in a [`TypedValue`] and in input.
    pub fn types(&self, indexes: &[usize]) -> TypeTree {
        let Ok((message, name)) = self.message(indexes) else { return TypeTree::Unknown };
        let mut expansion =
            Expansion { schema: self, messages: Vec::new(), budget: DECLARED_TYPES_MAX };
        expansion.message(message, name)
    }

    /// The encodings of `value`, the decoded `message` with the full name `scope`. The recursion follows
    /// `value`, whose depth the decoder has bounded.
    pub(super) fn message_types(
        &self,
        message: &Message,
        scope: &str,
        value: &TypedValue<'_>,
    ) -> TypeTree {
        match (scope, value) {
            ("google.protobuf.Timestamp", _) => TypeTree::Leaf(Leaf::Timestamp),
            ("google.protobuf.Duration", _) => TypeTree::Leaf(Leaf::Duration),
            (_, TypedValue::Record(entries)) if !message.all_fields().all(is_plain) => {
                let values: BTreeMap<&str, &TypedValue<'_>> =
                    entries.iter().map(|(name, it)| (&**name, it)).collect();
                let fields = message.all_fields().filter(|it| !is_plain(it)).map(|field| {
                    let name = field.name.as_str();
                    (name, self.field_types(field, scope, values.get(name).copied()))
                });
                TypeTree::object(fields, &TypeTree::Plain)
            }
            _ => TypeTree::Plain,
        }
    }

    fn field_types(&self, field: &Field, scope: &str, value: Option<&TypedValue<'_>>) -> TypeTree {
        let of = field.type_name();
        let resolved = self.names.find(of, scope);
        let single = |value: &TypedValue<'_>| match &resolved {
            _ if of == "bytes" => TypeTree::Leaf(Leaf::Bytes(BinaryForm::Base64)),
            Some((name, ResolvedType::Message(inner))) => self.message_types(inner, name, value),
            _ => TypeTree::Plain,
        };
        match value.map_or(&TypedValue::Null, |it| it.without_union()) {
            TypedValue::Map(entries) => {
                let entries = entries.iter().map(|(key, it)| (&**key, single(it)));
                TypeTree::object(entries, &single(&TypedValue::Null))
            }
            TypedValue::Array(items) if !items.is_empty() => {
                TypeTree::array(items.iter().map(single))
            }
            _ if field.label == Some(Label::Repeated) => {
                TypeTree::array([single(&TypedValue::Null)])
            }
            value => single(value),
        }
    }
}

fn is_plain(field: &Field) -> bool {
    field.type_name() != "bytes" && is_scalar(field.type_name())
}
