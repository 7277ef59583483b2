//! Lookup data for transforms: the latest value per key for `enrich`, and the latest schema for
//! `convert`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::change_event::{ChangeEvent, ChangeKind, is_unchanged, unwrap_payload};
use crate::error::LookupTablesFull;
use crate::logical_types::{LogicalFields, connect_decimal, decode_connect};
use crate::pipe_record::lossless_text;
use crate::schema_serializer::RegisteredSchema;

/// The estimated memory overhead per record in bytes.
const RECORD_BYTES: u64 = 100;

/// The lookup tables and the schema that a pipe's transforms use.
#[derive(Clone, Debug)]
pub struct LookupTables {
    /// The schema with which the pipe's `convert` transform serializes record values.
    pub schema: Option<RegisteredSchema>,
    topics: BTreeMap<String, BTreeMap<Box<str>, Box<str>>>,
    /// For each topic whose keys have logical types: the stored key by its form after `typed`.
    typed_keys: BTreeMap<String, BTreeMap<Box<str>, Box<str>>>,
    bytes: u64,
    bytes_max: u64,
}

impl LookupTables {
    /// Empty lookup tables for `topics`, limited to `bytes_max` in total.
    pub(crate) fn new<'a>(topics: impl Iterator<Item = &'a str>, bytes_max: u64) -> Self {
        let topics = topics.map(|topic| (topic.to_owned(), BTreeMap::new())).collect();
        Self { schema: None, topics, typed_keys: BTreeMap::new(), bytes: 0, bytes_max }
    }

    /// Inserts, replaces or deletes a key's value in the lookup table of a topic. Fails if the
    /// lookup tables exceed their memory limit.
    pub fn put(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), LookupTablesFull> {
        let (Some(records), Some(key)) = (self.topics.get_mut(topic), key) else { return Ok(()) };
        let name: Box<str> = name_of(key).into();
        let size = |name: &str, text: &str| (name.len() + text.len()) as u64 + RECORD_BYTES;
        let old = records.remove(&name);
        if let Some(old) = &old {
            self.bytes -= size(&name, old);
        }
        if let Some(content) = value.and_then(|value| content(value, old.as_deref())) {
            let text: Box<str> = content.to_string().into();
            self.bytes += size(&name, &text);
            records.insert(name, text);
        }
        if self.bytes > self.bytes_max {
            return Err(LookupTablesFull { topic: topic.to_owned(), bytes_max: self.bytes_max });
        }
        Ok(())
    }

    /// Like [`Self::put`], for a decoded record. Its key is also found in the form that the `typed`
    /// transform gives its `types`.
    pub fn put_decoded(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        types: &LogicalFields,
    ) -> Result<(), LookupTablesFull> {
        if let Some(key) = key.filter(|_| *types != LogicalFields::default())
            && let Ok(mut typed) = serde_json::from_slice::<Value>(key)
        {
            types.make_readable(&mut typed);
            let (typed, stored) = (name(&typed), name_of(key));
            if typed != stored {
                let keys = self.typed_keys.entry(topic.to_owned()).or_default();
                if let Some(old) = keys.remove(&*typed) {
                    self.bytes -= (typed.len() + old.len()) as u64 + RECORD_BYTES;
                }
                if value.is_some() {
                    self.bytes += (typed.len() + stored.len()) as u64 + RECORD_BYTES;
                    keys.insert(typed.into(), stored.into());
                }
            }
        }
        self.put(topic, key, value)
    }

    /// The latest value of `key` in `topic`.
    pub(crate) fn get(&self, topic: &str, key: &Value) -> Option<Value> {
        let (records, name) = (self.topics.get(topic)?, name(key));
        let typed_keys = self.typed_keys.get(topic);
        let by_typed = || records.get(typed_keys?.get(&*name)?);

        // The bytes of a decimal can look like another number.
        let first = typed_keys.and_then(|keys| keys.keys().next());
        let has_decimals = first.is_some_and(|it| it.parse::<f64>().is_ok());
        let text = match key.is_number() && has_decimals {
            true => by_typed()?,
            false => records.get(&*name).or_else(by_typed)?,
        };
        serde_json::from_str(text).ok()
    }
}

/// Normalizes a key, so that `5`, `5.0`, `"5"` and `{"id":5}` are equal.
fn name(key: &Value) -> String {
    let only = key.as_object().filter(|members| members.len() == 1);
    match only.and_then(|members| members.values().next()).unwrap_or(key) {
        Value::String(text) => text.clone(),
        Value::Number(number) => {
            // A number keeps its original spelling, such as `5.00` or `5e0`.
            let text = number.to_string();
            match number.as_f64() {
                Some(real) if text.contains(['e', 'E']) => real.to_string(),
                _ if text.contains('.') => text.trim_end_matches('0').trim_end_matches('.').into(),
                _ => text,
            }
        }
        other => other.to_string(),
    }
}

fn name_of(key: &[u8]) -> String {
    let is_json = key.first().is_some_and(|first| b"{\"".contains(first));
    let read = is_json.then(|| serde_json::from_slice(key).ok()).flatten();
    let Some(parsed) = read else { return lossless_text(key).into_owned() };

    let (schema, mut payload) = unwrap_payload(parsed);
    decode_connect(&schema.unwrap_or_default(), &mut payload, decimal_number);
    name(&payload)
}

fn decimal_number(schema: &Value, value: &Value) -> Option<Value> {
    connect_decimal(schema, value)?.parse().ok()
}

/// Returns the JSON to store in a lookup table for a record value: the row if the value is a
/// Debezium change event, or else the value itself. Returns `None` for a delete event.
fn content(value: &[u8], old: Option<&str>) -> Option<Value> {
    let read = serde_json::from_slice(value);
    let value = read.unwrap_or_else(|_| lossless_text(value).into_owned().into());
    let ChangeEvent { kind, mut row, row_schema, .. } = ChangeEvent::new(value);

    let cells = row.as_object_mut().filter(|_| kind != ChangeKind::Plain);
    let cells = cells.into_iter().flat_map(|row| row.iter_mut());
    let mut unchanged = cells.filter(|(_, cell)| is_unchanged(cell)).peekable();
    if unchanged.peek().is_some() {
        let old: Value = serde_json::from_str(old.unwrap_or("{}")).unwrap_or_default();
        unchanged.for_each(|(name, cell)| cell.clone_from(&old[name.as_str()]));
    }

    decode_connect(&row_schema.unwrap_or_default(), &mut row, decimal_number);
    Some(row).filter(|row| !row.is_null())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::change_event::UNCHANGED;

    #[test]
    fn the_wrapper_of_kafka_connect_is_removed_from_keys_and_values() {
        let price = json!({
            "field": "price",
            "name": "org.apache.kafka.connect.data.Decimal",
            "parameters": { "scale": "2" },
        });
        let key = json!({ "schema": { "type": "struct" }, "payload": { "id": 5 } }).to_string();
        let value = json!({
            "schema": { "type": "struct", "fields": [{ "field": "after", "fields": [price] }] },
            "payload": { "op": "c", "after": { "price": "B88=" } },
        });

        let mut latest = LookupTables::new(["a"].into_iter(), 1000);
        latest.put("a", Some(key.as_bytes()), Some(value.to_string().as_bytes())).expect("room");
        assert_eq!(latest.get("a", &json!(5)), Some(json!({ "price": 19.99 })));
    }

    #[test]
    fn the_decimals_in_a_map_of_kafka_connect_are_decoded() {
        let name = "org.apache.kafka.connect.data.Decimal";
        let price = json!({ "name": name, "parameters": { "scale": "2" } });
        let value =
            json!({ "schema": { "type": "map", "values": price }, "payload": { "eu": "B88=" } });
        assert_eq!(content(value.to_string().as_bytes(), None), Some(json!({ "eu": 19.99 })));
    }

    #[test]
    fn an_avro_key_is_found_before_and_after_typed() {
        let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
        let date = r#"{"type":"int","logicalType":"date"}"#;
        for (schema, plain, typed) in
            [(decimal, json!("5"), json!(0.53)), (date, json!(1), json!("1970-01-02"))]
        {
            let schema =
                keld_schemas::avro::AvroSchema::parse(schema, &[], true).expect("a schema");
            let (types, key) = (LogicalFields::of_avro(&schema, &plain), plain.to_string());
            let mut latest = LookupTables::new(["a"].into_iter(), 1000);
            latest.put_decoded("a", Some(key.as_bytes()), Some(b"7"), &types).expect("room");
            let found = [plain, typed, json!(5)].map(|key| latest.get("a", &key));
            assert_eq!(found, [Some(json!(7)), Some(json!(7)), None]);

            latest.put_decoded("a", Some(key.as_bytes()), None, &types).expect("room");
            assert_eq!(latest.bytes, 0);
        }
    }

    #[test]
    fn keys_are_normalized_and_the_last_record_wins() {
        let mut latest = LookupTables::new(["a"].into_iter(), 1000);
        let mut put = |key: &str, value: Value| {
            let value = (!value.is_null()).then(|| value.to_string());
            latest.put("a", Some(key.as_bytes()), value.as_ref().map(|it| it.as_bytes()))
        };
        for (key, value) in [
            ("5", json!({ "n": 1 })),
            ("{\"id\":6}", json!({ "op": "c", "after": { "id": 6, "n": "long", "m": 1 } })),
            ("{\"id\":6}", json!({ "op": "u", "after": { "id": 6, "n": UNCHANGED, "m": 2 } })),
            ("\"12e4\"", json!("text")),
            ("7", json!(1)),
            ("7", Value::Null),
            ("{\"id\":8}", json!({ "op": "c", "after": {} })),
            ("{\"id\":8}", json!({ "op": "d", "after": null })),
        ] {
            assert_eq!(put(key, value), Ok(()), "{key}");
        }
        let found = |key: Value| latest.get("a", &key);
        assert_eq!(found(json!("5")), Some(json!({ "n": 1 })));
        for five in ["5.0", "5.00", "0.5e1"] {
            assert_eq!(found(five.parse().expect("JSON")), Some(json!({ "n": 1 })), "{five}");
        }
        assert_eq!(found(json!({ "key": 5 })), found(json!(5)));
        assert_eq!(found(json!(6)), Some(json!({ "id": 6, "n": "long", "m": 2 })));
        assert_eq!(found(json!("12e4")), Some(json!("text")));
        assert_eq!((found(json!(7)), found(json!(8))), (None, None));
        assert_eq!(latest.get("b", &json!(5)), None);
    }

    #[test]
    fn replaced_records_do_not_count_towards_the_memory_limit() {
        let mut latest = LookupTables::new(["a"].into_iter(), 250);
        for _ in 0..10 {
            assert_eq!(latest.put("a", Some(b"1"), Some(b"1")), Ok(()));
        }
        assert_eq!(latest.put("a", Some(b"2"), Some(b"2")), Ok(()));
        let refused = latest.put("a", Some(b"3"), Some(b"3")).expect_err("too much").to_string();
        assert!(refused.contains("raise enrich.bytes.max"), "{refused}");
        assert_eq!(latest.put("a", Some(b"3"), None), Ok(()));
    }
}
