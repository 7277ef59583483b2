//! Builds an example value of a Protobuf file's first message, as JSON.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::ProtobufSchema;
use crate::json::{Json, Object};
use crate::template::{DATE_TIME, TemplateWalk};

impl ProtobufSchema {
    pub(crate) fn template(&self) -> Option<Json> {
        let (_, name) = self.message(&[0]).ok()?;
        of_message(&self.message_descriptor(&name).ok()?, &mut TemplateWalk::new())
    }
}

fn of_message(message: &MessageDescriptor, walk: &mut TemplateWalk<String>) -> Option<Json> {
    match message.full_name().strip_prefix("google.protobuf.") {
        Some("Timestamp") => return Some(Json::from(DATE_TIME)),
        Some("Duration") => return Some(Json::from("0s")),
        Some("Struct") => return Some(Json::Object(Object::default())),
        Some("Any" | "Value" | "ListValue") => return None,
        _ => {}
    }

    // Only one field of a `oneof` can be set.
    let is_first = |field: &FieldDescriptor| {
        field.containing_oneof().is_none_or(|it| it.fields().next().as_ref() == Some(field))
    };
    walk.enter(message.full_name().to_owned(), |walk| {
        let fields = message.fields().filter(is_first).filter_map(|field| {
            let value = walk.enter(field.full_name().to_owned(), |walk| of_field(&field, walk))?;
            Some((field.name().to_owned(), value))
        });
        Some(Json::Object(fields.collect()))
    })
}

fn of_field(field: &FieldDescriptor, walk: &mut TemplateWalk<String>) -> Option<Json> {
    let value = match field.kind() {
        _ if field.is_map() => Some(Json::Object(Object::default())),
        Kind::Message(message) => of_message(&message, walk),
        Kind::Enum(values) => Some(Json::from(values.default_value().name())),
        Kind::String | Kind::Bytes => Some(Json::from("")),
        Kind::Bool => Some(Json::Bool(false)),
        _ => Some(Json::from(0_i64)),
    };
    if field.is_list() { Some(Json::Array(Vec::from_iter(value))) } else { value }
}
