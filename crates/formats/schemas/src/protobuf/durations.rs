//! Lists the `Duration` values of a message.

use super::name_resolution::ResolvedType;
use super::{FieldType, Message, ProtobufSchema};
use crate::SchemaError;
use crate::json::Json;

const DURATION: &str = "google.protobuf.Duration";

/// The field name or map key, the seconds and the nanoseconds of each value.
type Durations = Vec<(String, i64, i64)>;

impl ProtobufSchema {
    /// Finds the durations at any depth. It decodes nothing unless the schema imports the type.
    pub(crate) fn durations(
        &self,
        indexes: &[usize],
        bytes: &[u8],
    ) -> Result<Durations, SchemaError> {
        let mut found = Vec::new();
        if self.names.get(DURATION).is_some() {
            let (message, scope) = self.message(indexes)?;
            self.add_durations(message, &scope, "", &self.read(indexes, bytes)?, &mut found);
        }
        Ok(found)
    }

    /// The recursion follows `value`, whose depth the decoder has bounded.
    fn add_durations(
        &self,
        message: &Message,
        scope: &str,
        name: &str,
        value: &Json,
        found: &mut Durations,
    ) {
        if scope == DURATION {
            let part = |name: &str| value.get(name).and_then(Json::as_i64).unwrap_or(0);
            return found.push((name.to_owned(), part("seconds"), part("nanos")));
        }

        for field in message.all_fields() {
            let (FieldType::Plain(of) | FieldType::Group(of) | FieldType::Map(_, of)) = &field.of;
            let Some(value) = value.get(&field.name) else { continue };
            let Some((scope, ResolvedType::Message(inner))) = self.names.find(of, scope) else {
                continue;
            };

            let mut add =
                |name: &str, it: &Json| self.add_durations(inner, &scope, name, it, found);
            match (&field.of, value) {
                (FieldType::Map(..), Json::Object(entries)) => {
                    entries.iter().for_each(|(key, it)| add(key, it));
                }
                (_, Json::Array(items)) => items.iter().for_each(|it| add(&field.name, it)),
                _ => add(&field.name, value),
            }
        }
    }
}
