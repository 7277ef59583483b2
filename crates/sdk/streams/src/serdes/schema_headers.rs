//! The record headers that name the schemas of a key and a value.

use keld_record::Header;
use keld_schemas::{KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER, is_json_object};

use super::{BadData, Field};

/// The key and the value of a record.
type KeyValue<'a> = [Option<&'a [u8]>; 2];

/// Deserializes the key of a record with these headers.
pub(crate) fn read_key<K: Field>(key: Option<&[u8]>, headers: &[Header]) -> Result<K, BadData> {
    read(key, Header::last_value(headers, KEY_SCHEMA_HEADER))
}

/// Deserializes the value of a record with these headers.
pub(crate) fn read_value<V: Field>(value: Option<&[u8]>, headers: &[Header]) -> Result<V, BadData> {
    read(value, Header::last_value(headers, VALUE_SCHEMA_HEADER))
}

fn read<F: Field>(bytes: Option<&[u8]>, header: Option<&[u8]>) -> Result<F, BadData> {
    match (bytes, header) {
        (Some(bytes), Some(header)) => F::of_field_with_schema_header(bytes, header),
        _ => F::of_field(bytes),
    }
}

/// The `headers` of an input record that an output record inherits. Consumers trust a schema header
/// more than the data, so it stays only with unchanged bytes, or with JSON that remains JSON.
pub(crate) fn inherited(
    headers: &[Header],
    input: KeyValue<'_>,
    output: KeyValue<'_>,
) -> Vec<Header> {
    let is_valid = |header: &&Header| {
        let names = [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER];
        let part = names.iter().position(|name| *header.key == *name.as_bytes());
        part.is_none_or(|part| {
            let is_json = |record: KeyValue<'_>| record[part].is_some_and(is_json_object);
            input[part] == output[part] || (is_json(input) && is_json(output))
        })
    };
    headers.iter().filter(is_valid).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_header_is_dropped_when_its_data_is_serialized_anew() {
        let headers = [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER, "trace"];
        let headers = headers.map(|name| Header::new(name, "x"));
        let kept = |input: [&str; 2], output: [&str; 2]| {
            let input = input.map(|it| Some(it.as_bytes()));
            inherited(&headers, input, output.map(|it| Some(it.as_bytes())))
        };

        assert_eq!(kept(["k", "avro"], ["k", "avro"]), headers);
        assert_eq!(kept(["k", r#"{"a":1}"#], ["k", r#"{"a":2}"#]), headers);
        assert_eq!(kept(["k", "avro"], ["other", "avro"]), headers[1..]);
        assert_eq!(kept(["k", "avro"], ["other", r#"{"a":1}"#]), headers[2..]);
    }
}
