//! Finds the field of a message that a JSON key or a field number stands for.

use super::name_resolution::ResolvedType;
use super::{Field, Label, Message, ProtobufSchema};

/// The well-known types that take any JSON as their content, and not as their fields.
const JSON_TYPES: [&str; 3] =
    ["google.protobuf.Struct", "google.protobuf.Value", "google.protobuf.ListValue"];

/// One step of a path into a JSON value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathStep<'a> {
    /// The value of this key in an object: a field of a message, or an entry of a map.
    Key(&'a str),
    /// Each item of an array.
    Items,
}

impl ProtobufSchema {
    /// Whether the path `parent` leads from the file's first message to a message that declares
    /// the field `key`. A map and a `Struct` take any key, but declare none.
    pub fn has_field(&self, parent: &[PathStep<'_>], key: &str) -> bool {
        self.message_at(parent).is_some_and(|name| self.names.field(&name, key).is_some())
    }

    /// The full name of the message at `path`.
    fn message_at(&self, path: &[PathStep<'_>]) -> Option<String> {
        let (_, mut scope) = self.message(&[0]).ok()?;
        let mut steps = path.iter();
        while let Some(step) = steps.next() {
            let PathStep::Key(key) = step else { return None };
            let (_, field) = self.names.field(&scope, key)?;

            // A map and a repeated field take one more step to their values.
            let found = match self.names.map_type(field, &scope) {
                Some(map) => {
                    steps.next().filter(|step| **step != PathStep::Items)?;
                    self.names.find(map.value, &map.scope)
                }
                None => {
                    if field.label == Some(Label::Repeated) {
                        steps.next().filter(|step| **step == PathStep::Items)?;
                    }
                    self.names.find(field.type_name(), &scope)
                }
            };
            let (name, ResolvedType::Message(_)) = found? else { return None };
            if JSON_TYPES.contains(&name.as_str()) {
                return None;
            }
            scope = name;
        }
        Some(scope)
    }
}

impl Message {
    /// Finds a field by its unique number. The search starts at `cursor`, which is 0 or the
    /// position that the last search left. Fields in their declared order thus take one pass.
    pub(super) fn find_field(
        &self,
        cursor: &mut usize,
        is_wanted: impl Fn(&Field) -> bool,
    ) -> Option<&Field> {
        let start = *cursor;
        for position in (start..self.fields.len()).chain(0..start) {
            let field = self.fields.get(position)?;
            if is_wanted(field) {
                *cursor = position;
                return Some(field);
            }
        }
        self.oneofs.iter().flat_map(|oneof| &oneof.fields).find(|&field| is_wanted(field))
    }
}

#[cfg(test)]
mod tests {
    use super::PathStep::{Items, Key};
    use super::*;

    #[test]
    fn fields_are_found_through_messages_arrays_and_maps() {
        let text = r#"
            syntax = "proto3";
            import "google/protobuf/struct.proto";
            message Order {
                message Line { int32 unit_price = 1; }
                Line first = 1;
                repeated Line lines = 2;
                map<string, Line> by_name = 3;
                google.protobuf.Struct extra = 4;
                oneof payment { string card = 5; }
            }"#;
        let schema = ProtobufSchema::parse(text, &[]).expect("a schema");

        for (parent, key, is_declared) in [
            (&[][..], "card", true),
            (&[], "unit_price", false),
            (&[Key("first")], "unit_price", true),
            (&[Key("first")], "unitPrice", true),
            (&[Key("first"), Items], "unit_price", false),
            (&[Key("lines"), Items], "unit_price", true),
            (&[Key("lines")], "unit_price", false),
            (&[Key("by_name"), Key("any")], "unit_price", true),
            (&[Key("by_name")], "unit_price", false),
            (&[Key("extra")], "fields", false),
            (&[Key("card")], "unit_price", false),
            (&[Key("absent")], "card", false),
        ] {
            assert_eq!(schema.has_field(parent, key), is_declared, "{parent:?} {key}");
        }
    }
}
