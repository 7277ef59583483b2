//! Builds an example value of an Avro schema, as plain JSON.

use super::{AvroSchema, Kind, TypeId};
use crate::json::{Json, Object};
use crate::template::{TemplateWalk, UUID};

const FIXED_BYTES_MAX: usize = 256;

impl AvroSchema {
    pub(crate) fn template(&self) -> Option<Json> {
        self.example(self.root, &mut TemplateWalk::new())
    }

    fn example(&self, id: TypeId, walk: &mut TemplateWalk<TypeId>) -> Option<Json> {
        let logical = self.get(id).properties.get("logicalType").and_then(Json::as_str);
        walk.enter(id, |walk| {
            Some(match &self.get(id).kind {
                Kind::Null => Json::Null,
                Kind::Boolean => Json::Bool(false),
                Kind::Int | Kind::Long => Json::from(0_i64),
                Kind::Float | Kind::Double => Json::Double(0.0),
                Kind::Bytes | Kind::Fixed(..) if logical == Some("decimal") => Json::from(0_i64),
                Kind::String if logical == Some("uuid") => Json::from(UUID),
                Kind::Bytes | Kind::String => Json::from(""),
                Kind::Fixed(_, size) => Json::String("0".repeat(FIXED_BYTES_MAX.min(*size))),
                Kind::Enum(_, values) => Json::from(values.symbols.first()?.as_str()),
                Kind::Array(item) => Json::Array(Vec::from_iter(self.example(*item, walk))),
                Kind::Map(_) => Json::Object(Object::default()),
                Kind::Union(branches) => {
                    let mut values = branches.iter().filter_map(|it| self.example(*it, walk));
                    values.find(|it| *it != Json::Null).unwrap_or(Json::Null)
                }
                Kind::Record(_, record) => {
                    let fields = record.fields.iter().map(|field| {
                        // The default of a decimal is its bytes, where the example is a number.
                        let value = match (self.example(field.of, walk), &field.default) {
                            (Some(number @ Json::Integer(_)), Some(Json::String(_))) => number,
                            (_, Some(default)) if *default != Json::Null => default.clone(),
                            (example, _) => example.unwrap_or(Json::Null),
                        };
                        (field.name.clone(), value)
                    });
                    Json::Object(fields.collect())
                }
            })
        })
    }
}
