//! Lookup data for transforms: the latest value per key for `enrich`, and the latest schema for
//! `convert`.

mod versions;

use std::collections::BTreeMap;

use keld_schemas::avro::NewField;
use keld_schemas::change_event::leading_wrapper_parts;
use keld_schemas::decimal;
use keld_schemas::{Leaf, Node, NodeMut, Readable, Segment, TypeTree};
use serde_json::Value;

use self::versions::{Removals, Version};
use crate::change_event::{
    ChangeEvent, ChangeKind, LiteralColumns, ORDER, SNAPSHOT_MISSING, unwrap_payload,
};
use crate::error::LookupTablesFull;
use crate::pipe_record::{Item, LatestSchema, Payload, RecordKind, lossless_text};
use crate::schema_serializer::RegisteredSchema;

/// The estimated memory overhead per record in bytes.
const RECORD_BYTES: u64 = 100;

/// The estimated memory per node of a [`TypeTree`] in bytes.
const TYPE_BYTES: usize = 200;

/// How many different type trees the rows of a table can share.
const SHARED_TYPES_MAX: usize = 16;

/// The lookup tables and the schema that a pipe's transforms use.
#[derive(Clone, Debug)]
pub struct LookupTables {
    /// The schema with which the pipe's `convert` transform serializes record values.
    pub schema: Option<RegisteredSchema>,
    /// Whether rows are stored as the `typed` transform writes them.
    pub(crate) is_typed: bool,
    /// The setting `logical.types`.
    pub(crate) uses_logical_types: bool,
    topics: BTreeMap<String, Table>,
    bytes: u64,
    bytes_max: u64,
}

#[derive(Clone, Debug, Default)]
struct Table {
    /// The rows by key. A key with a logical type is in the form that `typed` gives it.
    rows: BTreeMap<Box<str>, Row>,
    /// For each key with a logical type: its name in `rows`, by its plain form.
    typed_keys: BTreeMap<Box<str>, Box<str>>,
    shared_types: Vec<TypeTree>,
    /// The new fields of the last older row, which the next one shares if it lacks the same.
    latest: Option<LatestSchema>,
    removals: Removals,
}

/// The latest value of a key.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    text: Box<str>,
    version: Version,
    types: TypeTree,
    /// The memory of `types` and `latest`, unless they are shared.
    type_bytes: usize,
    /// Its topic's latest schema, if it is older Avro.
    pub(crate) latest: Option<LatestSchema>,
}

impl Row {
    /// The value and its types.
    pub(crate) fn read(&self) -> (Value, TypeTree) {
        (serde_json::from_str(&self.text).unwrap_or_default(), self.types.clone())
    }

    fn bytes(&self, name: &str) -> u64 {
        (name.len() + self.text.len() + self.type_bytes) as u64 + RECORD_BYTES
    }
}

impl Table {
    /// Removes the rows that `is_removed` selects. Returns the memory that this frees.
    fn remove_rows(&mut self, is_removed: impl Fn(&Version) -> bool) -> u64 {
        let rows = self.rows.extract_if(.., |_, row| is_removed(&row.version));
        let row_bytes: u64 = rows.map(|(name, row)| row.bytes(&name)).sum();
        let keys = self.typed_keys.extract_if(.., |_, typed| !self.rows.contains_key(typed));
        let key_bytes =
            keys.map(|(plain, typed)| (plain.len() + typed.len()) as u64 + RECORD_BYTES);
        row_bytes + key_bytes.sum::<u64>()
    }

    /// Returns a shared copy of `types` if there is room for one, and else `types` with their memory.
    fn share(&mut self, types: TypeTree) -> (TypeTree, usize) {
        if let Some(shared) = self.shared_types.iter().find(|it| **it == types) {
            return (shared.clone(), 0);
        }
        if self.shared_types.len() < SHARED_TYPES_MAX {
            self.shared_types.push(types.clone());
            return (types, 0);
        }
        let bytes = types.size() * TYPE_BYTES;
        (types, bytes)
    }
}

impl LookupTables {
    /// Empty lookup tables for `topics`, limited to `bytes_max` in total.
    pub(crate) fn new<'a>(topics: impl Iterator<Item = &'a str>, bytes_max: u64) -> Self {
        Self {
            schema: None,
            is_typed: false,
            uses_logical_types: false,
            topics: topics.map(|topic| (topic.to_owned(), Table::default())).collect(),
            bytes: 0,
            bytes_max,
        }
    }

    /// The values that `typed` makes readable.
    pub(crate) fn readable(&self) -> Readable {
        if self.uses_logical_types { Readable::All } else { Readable::Declared }
    }

    /// Inserts, replaces or deletes a key's value in the lookup table of a topic. Fails if the
    /// lookup tables exceed their memory limit.
    pub fn put(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), LookupTablesFull> {
        let value = value.map_or(Payload::Nothing, |it| Payload::Bytes(it.to_vec().into()));
        let key = key.map(|it| it.to_vec().into());
        self.put_decoded(Item { topic: topic.to_owned(), key, value, ..Item::default() })
    }

    /// Like [`Self::put`], for a decoded record with its types.
    pub fn put_decoded(&mut self, mut item: Item) -> Result<(), LookupTablesFull> {
        let form = self.is_typed.then(|| self.readable());
        let Some(table) = self.topics.get_mut(&item.topic) else { return Ok(()) };
        let kind = RecordKind::of(&item, false);
        let version = Version::of(&mut item, kind);
        if table.removals.note_snapshot(&version) {
            let removals = table.removals.clone();
            self.bytes -= table.remove_rows(|row| removals.is_replaced(row));
        }
        if version.mark.is_empty
            || item.header(SNAPSHOT_MISSING.as_bytes()).is_some()
            || table.removals.is_replaced(&version)
        {
            return Ok(());
        }
        if kind == RecordKind::Truncation {
            table.removals.note_truncation(version);
            self.bytes -= table.remove_rows(|row| version.truncates(row));
            return Ok(());
        }
        let Some(key) = item.key.take().filter(|_| !table.removals.is_truncated(&version)) else {
            return Ok(());
        };

        let plain = name_of(&key);
        let typed = typed_name_of(&key, &item.key_types).filter(|it| *it != plain);

        // A tombstone may lack the types that its key's row had.
        let size = |typed: &str| (plain.len() + typed.len()) as u64 + RECORD_BYTES;
        let former = table.typed_keys.remove(&*plain);
        self.bytes -= former.as_deref().map_or(0, size);
        let typed = typed.map(Box::from).or(former);
        let name = typed.clone().unwrap_or_else(|| plain.as_str().into());
        let old = table.rows.remove(&name);
        self.bytes -= old.as_ref().map_or(0, |old| old.bytes(&name));
        // An event from before a change of the table has no columns, and so an untyped key.
        let has_columns = item.key_types.has(|leaf| matches!(leaf, Leaf::ImpliedCount(..)));
        let untyped = if has_columns { table.rows.remove(&*plain) } else { None };
        self.bytes -= untyped.as_ref().map_or(0, |old| old.bytes(&plain));
        let old = old.or(untyped);

        if let Some((value, types)) = stored_value(&mut item, form, old.as_ref()) {
            let (types, mut type_bytes) = table.share(types);
            if let Some(own) = item.latest.as_ref().filter(|_| item.latest != table.latest) {
                type_bytes += own.fields.len() * TYPE_BYTES;
                table.latest = Some(own.clone());
            }
            let latest = item.latest.as_ref().and(table.latest.clone());
            let row = Row { text: value.to_string().into(), version, types, type_bytes, latest };
            self.bytes += row.bytes(&name) + typed.as_deref().map_or(0, size);
            table.typed_keys.extend(typed.map(|typed| (plain.as_str().into(), typed)));
            table.rows.insert(name, row);
        }
        if self.bytes > self.bytes_max {
            return Err(LookupTablesFull { topic: item.topic, bytes_max: self.bytes_max });
        }
        Ok(())
    }

    /// The row of `key` in `topic`.
    pub(crate) fn find(&self, topic: &str, key: Node<'_>) -> Option<&Row> {
        let Table { rows, typed_keys, .. } = self.topics.get(topic)?;
        let plain = name(key.value);
        let is_numeral = |text: &str| decimal::parse(text).is_some();

        if let Some(typed) = typed_name(key) {
            // Equal bytes or counts mean nothing if the row's key has another scale or unit, and
            // the bytes of a decimal can look like another number.
            let is_misleading =
                typed_keys.contains_key(&*plain) || (is_numeral(&typed) && is_numeral(&plain));
            return rows.get(&*plain).filter(|_| !is_misleading).or_else(|| rows.get(&*typed));
        }
        if typed_keys.is_empty() {
            return rows.get(&*plain);
        }

        let is_number = key.value.is_number()
            || (*key.types.encoding() != TypeTree::Unknown && is_numeral(&plain));
        let by_plain = typed_keys.get(&*plain).filter(|typed| !(is_number && is_numeral(typed)));
        by_plain.and_then(|typed| rows.get(typed)).or_else(|| rows.get(&*plain)).or_else(|| {
            let mut key = if is_number { plain.parse().ok()? } else { key.value.clone() };
            trim_numbers(&mut key);
            rows.get(&*name(&key))
        })
    }

    /// The latest value of a `key` without a type.
    #[cfg(test)]
    fn get(&self, topic: &str, key: &Value) -> Option<Value> {
        Some(self.find(topic, Node::untyped(key))?.read().0)
    }
}

/// The name of `key` by its meaning. `None` if no part of it is encoded.
fn typed_name(key: Node<'_>) -> Option<String> {
    let is_encoded =
        key.types.has(|leaf| !matches!(leaf, Leaf::Digits(_) | Leaf::DurationCount(_)));
    let mut readable = is_encoded.then(|| key.to_readable(Readable::All))?;
    trim_numbers(&mut readable);
    Some(name(&readable))
}

/// Like [`typed_name`], for the key of a lookup record.
fn typed_name_of(key: &[u8], types: &TypeTree) -> Option<String> {
    let mut key =
        NodeMut { value: &mut serde_json::from_slice(key).ok()?, types: &mut types.clone() };
    key.remove_wrapper();
    typed_name(key.as_node())
}

/// Removes the trailing zeros of the numbers in a key with several fields.
fn trim_numbers(key: &mut Value) {
    match key {
        Value::Array(items) => items.iter_mut().for_each(trim_numbers),
        Value::Object(fields) => fields.values_mut().for_each(trim_numbers),
        Value::Number(_) => *key = name(key).parse().unwrap_or_default(),
        _ => {}
    }
}

/// The row of a change event, or else the value. Avro keeps its plain form, which is a released
/// output, unless the pipe has `typed`, which gives it `form`. `None` deletes the row.
fn stored_value(
    item: &mut Item,
    form: Option<Readable>,
    old: Option<&Row>,
) -> Option<(Value, TypeTree)> {
    let is_flattened = item.header(ORDER.as_bytes()).is_some();
    let Ok(mut root) = item.node_mut() else {
        // A value that is not JSON is looked up as text.
        return Some((lossless_text(&item.bytes()?).into_owned().into(), TypeTree::Unknown));
    };
    if let Some(form) = form.or(leading_wrapper_parts(root.value).map(|_| Readable::Decimals)) {
        root.remove_wrapper();
        root.make_readable(form);
    }

    let ChangeEvent { kind, mut row, source, .. } = ChangeEvent::new(root.value.take());
    if kind == ChangeKind::Delete {
        return None;
    }
    let is_event = kind != ChangeKind::Plain;
    let mut types = if is_event { root.types.field("after").clone() } else { root.types.clone() };

    if let Some(latest) = item.latest.as_mut().filter(|_| is_event) {
        let of_row = |new: &NewField| {
            let parent = new.parent.strip_prefix(&[Segment::Field("after".to_owned())])?;
            Some(NewField { parent: parent.to_vec(), ..new.clone() })
        };
        latest.fields = latest.fields.iter().filter_map(of_row).collect();
    }

    let cells = row.as_object_mut().filter(|_| is_event || is_flattened).into_iter().flatten();
    let literals = LiteralColumns::of_record(&source, &item.headers);
    for (name, cell) in cells.filter(|(name, cell)| literals.is_unchanged(name, cell)) {
        let (old, old_types) = old.map(Row::read).unwrap_or_default();
        cell.clone_from(&old[name.as_str()]);
        types.set(&[Segment::Field(name.clone())], old_types.field(name).clone());
    }
    (!row.is_null()).then_some((row, types))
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

    let types = TypeTree::of_wrapper(&parsed).unwrap_or_default();
    let readable = Node { value: &parsed, types: &types }.to_readable(Readable::Decimals);
    name(&unwrap_payload(readable).1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::change_event::{SNAPSHOT, UNCHANGED};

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
        let stored = stored_value(&mut Item::new(value, 0), None, None);
        assert_eq!(stored.map(|it| it.0), Some(json!({ "eu": 19.99 })));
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
            let (types, key) = (schema.shared_types().expect("shared").clone(), plain.to_string());
            let mut latest = LookupTables::new(["a"].into_iter(), 1000);
            let record = Item { topic: "a".into(), key: Some(key.into()), ..Item::default() };
            let record = Item { key_types: types, ..record };
            let row = Item { value: Payload::Json(json!(7)), ..record.clone() };
            latest.put_decoded(row).expect("room");
            let found = [plain, typed, json!(5)].map(|key| latest.get("a", &key));
            assert_eq!(found, [Some(json!(7)), Some(json!(7)), None]);

            latest.put_decoded(record).expect("room");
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
    fn truncations_and_repeated_snapshots_remove_rows_in_any_order_of_partitions() {
        let event =
            |partition, timestamp_ms, op: &str, id: Option<i64>, snapshot: Option<&str>| Item {
                topic: "a".to_owned(),
                partition,
                key: id.map(|id| id.to_string().into()),
                headers: snapshot
                    .iter()
                    .map(|id| (SNAPSHOT.into(), Some(id.to_string().into())))
                    .collect(),
                ..Item::new(json!({ "op": op, "after": id }), timestamp_ms)
            };
        let first = [event(0, 1, "c", Some(1), None), event(0, 5, "t", None, None)];
        let second = [event(1, 2, "c", Some(2), None), event(1, 6, "c", Some(3), None)];
        let snapshot = [event(2, 8, "r", Some(4), Some("7"))];

        for (partitions, expected) in [
            (vec![&first[..], &second], 3),
            (vec![&second[..], &first], 3),
            (vec![&second[..], &first, &snapshot], 4),
            (vec![&snapshot[..], &second, &first], 4),
        ] {
            let mut latest = LookupTables::new(["a"].into_iter(), 1000);
            for item in partitions.concat() {
                latest.put_decoded(item).expect("room");
            }
            let found: Vec<_> = (1..5).filter_map(|id| latest.get("a", &json!(id))).collect();
            assert_eq!((found, latest.bytes), (vec![json!(expected)], RECORD_BYTES + 2));
        }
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
