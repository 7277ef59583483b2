//! Builds the [`TypeTree`] of a message's plain JSON form.

use super::name_resolution::ResolvedType;
use super::{Field, Label, Message, ProtobufSchema, is_scalar};
use crate::{BinaryForm, Leaf, TypeTree, TypedValue};

impl ProtobufSchema {
    /// The types of `value`, the decoded `message` with the full name `scope`. The recursion follows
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
            (_, TypedValue::Record(_)) if !message.all_fields().all(is_plain) => {
                let fields =
                    message.all_fields().map(|it| (&*it.name, self.field_types(it, scope, value)));
                TypeTree::object(fields, &TypeTree::Plain)
            }
            _ => TypeTree::Plain,
        }
    }

    fn field_types(&self, field: &Field, scope: &str, parent: &TypedValue<'_>) -> TypeTree {
        if is_plain(field) {
            return TypeTree::Plain;
        }

        let of = field.type_name();
        let resolved = self.names.find(of, scope);
        let single = |value: &TypedValue<'_>| match &resolved {
            _ if of == "bytes" => TypeTree::Leaf(Leaf::Bytes(BinaryForm::Base64)),
            Some((name, ResolvedType::Message(inner))) => self.message_types(inner, name, value),
            _ => TypeTree::Plain,
        };
        let entry = parent.entries().unwrap_or_default().iter().find(|it| it.0 == field.name);
        match entry.map_or(&TypedValue::Null, |(_, value)| value.without_union()) {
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
