//! Finds Protobuf's `Duration` values, whose plain form is the same as that of a `Timestamp`.

use prost_reflect::prost_types::Duration;
use serde_json::Value;

use super::LogicalFields;
use crate::Framed;
use crate::protobuf::ProtobufSchema;

impl LogicalFields {
    /// The types of a key or a value of `schema`, given its `data` and its schema ID `header`.
    pub fn of_protobuf_data(schema: &ProtobufSchema, data: &[u8], header: Option<&[u8]>) -> Self {
        let find = |header| {
            let (indexes, message) = Framed::split(data, header).ok()?.protobuf_message().ok()?;
            schema.durations(&indexes, message).ok()
        };
        let durations = find(header).or_else(|| find(None)).unwrap_or_default();
        Self { durations: durations.into_iter().collect(), ..Self::default() }
    }

    /// The seconds and nanoseconds of the field `name`, if it is a `Duration`.
    pub(super) fn duration(&self, name: &str, value: &Value) -> Option<(i64, i64)> {
        let (seconds, nanos) = (value["seconds"].as_i64()?, value["nanos"].as_i64()?);
        self.durations.contains(&(name.to_owned(), seconds, nanos)).then_some((seconds, nanos))
    }

    /// A `Duration` in Protobuf's JSON mapping, such as `1.500s`.
    pub(super) fn duration_text(&self, name: &str, value: &Value) -> Option<String> {
        let (seconds, nanos) = self.duration(name, value)?;
        Some(Duration { seconds, nanos: nanos.try_into().ok()? }.to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_duration_is_not_read_as_a_timestamp() {
        let file = r#"syntax = "proto3";
            import "google/protobuf/duration.proto"; import "google/protobuf/timestamp.proto";
            message R { google.protobuf.Duration took = 1; google.protobuf.Timestamp at = 2; }"#;
        let schema = ProtobufSchema::parse(file, &[]).unwrap();
        let data = [0, 0, 0, 0, 1, 0, 10, 2, 8, 90, 18, 2, 8, 90];
        let mut fields = LogicalFields::of_protobuf_data(&schema, &data, None);

        let plain = json!({ "seconds": 90, "nanos": 0 });
        assert_eq!(fields.compare("took", &plain, "1970-01-02"), None);
        fields.copy("took", "copy", &plain);
        let mut value = json!({ "took": plain, "at": plain, "copy": plain });
        fields.make_readable(&mut value);
        assert_eq!(value, json!({ "took": "90s", "at": "1970-01-01T00:01:30Z", "copy": "90s" }));
    }
}
