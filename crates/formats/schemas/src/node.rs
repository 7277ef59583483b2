//! A JSON value with its types: its meaning, its order and its readable form.

use std::cmp::Ordering;

use keld_types::base64;
use prost_reflect::prost_types::{Duration, Timestamp};
use serde_json::Value;

use crate::change_event::leading_wrapper_parts;
use crate::decimal::DecimalType;
use crate::typed_value::TIMESTAMP_SECONDS;
use crate::{BinaryForm, Leaf, LogicalType, SchemaId, Segment, TimeUnit, TypeTree, decimal};

const SECOND_NS: i128 = 1_000_000_000;

/// Up to this many names are compared in less time than one is hashed.
const SCANNED_FIELDS_MAX: usize = 16;

/// Like [`Value::get`], without a hash for a small object.
#[inline]
pub fn field_of<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let fields = value.as_object()?;
    if fields.len() > SCANNED_FIELDS_MAX {
        return fields.get(name);
    }
    fields.iter().find(|(own, _)| *own == name).map(|(_, field)| field)
}

/// A key, a value or a part of one, with its types.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    /// The JSON, in a released form.
    pub value: &'a Value,
    /// The types of `value`.
    pub types: &'a TypeTree,
}

/// A [`Node`] that can be changed. Its value and its types must change together.
#[derive(Debug)]
pub struct NodeMut<'a> {
    /// The JSON, in a released form.
    pub value: &'a mut Value,
    /// The types of `value`.
    pub types: &'a mut TypeTree,
}

/// The values that get their readable form: a number, ISO 8601 or Base64.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Readable {
    /// Only decimals.
    Decimals,
    /// All but a [`Leaf::ImpliedCount`].
    Declared,
    /// All values.
    All,
}

/// A date, a time of day or a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeValue {
    /// The kind of time.
    pub of: LogicalType,
    /// The nanoseconds since the epoch or since midnight.
    pub nanos: i128,
}

impl Readable {
    /// Whether [`NodeMut::remove_wrapper`] and [`NodeMut::make_readable`] may change the text `json`
    /// with `types`. This does not parse the text, so `true` can be wrong, but `false` cannot.
    pub fn may_change(self, json: &[u8], types: &TypeTree) -> bool {
        // Without a leaf, only a wrapper and an untyped timestamp change. The names of their fields
        // could have escapes for lower-case letters.
        let has_names = |text: &str| {
            text.contains("\"payload\"")
                || (self == Self::Declared && text.contains("\"nanos\""))
                || (text.contains('\\') && (text.contains("\\u006") || text.contains("\\u007")))
        };
        types.has_leaves() || std::str::from_utf8(json).is_ok_and(has_names)
    }
}

impl<'a> Node<'a> {
    /// JSON without a schema.
    #[inline]
    pub fn untyped(value: &'a Value) -> Self {
        Self { value, types: &TypeTree::Unknown }
    }

    /// The field `name` of an object.
    #[inline]
    pub fn field(self, name: &str) -> Option<Self> {
        Some(Self { value: field_of(self.value, name)?, types: self.types.field(name) })
    }

    /// The item of an array at `index`.
    #[inline]
    pub fn item(self, index: usize) -> Option<Self> {
        Some(Self { value: self.value.get(index)?, types: self.types.item(index) })
    }

    /// The items of an array. Another value has none.
    pub fn items(self) -> impl Iterator<Item = Node<'a>> {
        (0..usize::MAX).map_while(move |index| self.item(index))
    }

    /// Binary data, or the unscaled integer of a binary decimal.
    pub fn bytes(self) -> Option<Vec<u8>> {
        let (text, form) = match self.types.leaf()? {
            Leaf::Bytes(form) | Leaf::Decimal { form, .. } => (self.value.as_str()?, form),
            Leaf::VariableDecimal(form) => (self.value["value"].as_str()?, form),
            Leaf::Digits(scale) => {
                return DecimalType::with_scale(scale).encode(&self.decimal()?).ok();
            }
            _ => return None,
        };
        match form {
            BinaryForm::Base64 => base64::decode(text),
            BinaryForm::Latin1 => text.chars().map(|letter| u8::try_from(letter).ok()).collect(),
        }
    }

    /// The scale of a decimal.
    pub fn scale(self) -> Option<i64> {
        match self.types.leaf()? {
            Leaf::Decimal { scale, .. } | Leaf::Digits(scale) => Some(scale),
            Leaf::VariableDecimal(_) => self.value["scale"].as_i64(),
            _ => None,
        }
    }

    /// The digits of a decimal that is bytes or a JSON number.
    pub fn decimal(self) -> Option<String> {
        let scale = self.scale()?;
        match self.types.leaf()? {
            Leaf::Digits(_) => self.value.as_number().map(ToString::to_string),
            _ => decimal::text(&self.bytes()?, scale),
        }
    }

    /// The value of a date or a time.
    pub fn time(self) -> Option<TimeValue> {
        if let Some((of, unit_ns)) = self.types.leaf().and_then(Leaf::unit) {
            return Some(TimeValue {
                of,
                nanos: i128::from(self.value.as_i64()?) * i128::from(unit_ns),
            });
        }

        // Without a schema, the names of the two fields state their units.
        let has_both =
            self.value.as_object()?.len() == 2 && *self.types.encoding() == TypeTree::Unknown;
        let is_timestamp = has_both || self.types.leaf() == Some(Leaf::Timestamp);
        let (seconds, nanos) = is_timestamp.then(|| self.seconds_and_nanos())??;
        let nanos = i128::from(seconds) * SECOND_NS + i128::from(nanos);
        Some(TimeValue { of: LogicalType::Timestamp(TimeUnit::Nanos), nanos })
    }

    /// The value of a [`Leaf::DurationCount`], as the time that long after midnight.
    pub fn duration(self) -> Option<TimeValue> {
        let Leaf::DurationCount(unit) = self.types.leaf()? else { return None };
        Node { value: self.value, types: &TypeTree::Leaf(Leaf::Count(LogicalType::Time(unit))) }
            .time()
    }

    /// Protobuf may omit a field that is zero.
    fn seconds_and_nanos(self) -> Option<(i64, i64)> {
        let fields = self.value.as_object()?;
        let part = |name: &str| fields.get(name).map_or(Some(0), Value::as_i64);
        let is_exact = fields.keys().all(|name| name == "seconds" || name == "nanos");
        part("seconds").zip(part("nanos")).filter(|_| is_exact)
    }

    /// The text of the UUID that 16 bytes stand for, as in Avro's `fixed` UUID.
    pub fn uuid(self) -> Option<String> {
        let Leaf::Bytes(_) = self.types.leaf()? else { return None };
        Some(SchemaId::Guid(self.bytes()?.try_into().ok()?).to_string())
    }

    /// Compares a decimal with a number, a duration with one such as `1.5s`, 16 bytes with a UUID, or a
    /// date or time with one in ISO 8601. Returns `None` for other values and literals.
    pub fn compare(self, literal: &str) -> Option<Ordering> {
        if let Some(digits) = self.decimal() {
            return decimal::compare(&digits, literal);
        }
        if self.types.leaf() == Some(Leaf::Duration) {
            let other: Duration = literal.parse().ok()?;
            return Some(self.seconds_and_nanos()?.cmp(&(other.seconds, other.nanos.into())));
        }
        if let Some(own) = self.duration() {
            let Ok(Duration { seconds, nanos }) = literal.parse() else {
                return own.compare(literal);
            };
            return Some(own.nanos.cmp(&(i128::from(seconds) * SECOND_NS + i128::from(nanos))));
        }

        if let Some(own) = self.uuid().filter(|it| it.len() == literal.len()) {
            return Some(own.cmp(&literal.to_ascii_lowercase()));
        }

        // As text, two instants would be ordered by their local times and their separators. A literal
        // without a zone is in the zone of the text.
        let time = match self.value.as_str().and_then(|it| Some((it, local_part(it)?))) {
            Some((text, _)) if local_part(literal).is_some() => TimeValue::parse(text),
            Some((text, local)) if literal.contains(':') => {
                TimeValue::parse(text).and(TimeValue::parse(local))
            }
            _ => self.time(),
        };
        time?.compare(literal)
    }

    /// A literal that [`Self::compare`] accepts, if this is a decimal, a duration or a time.
    pub fn example_literal(self) -> Option<&'static str> {
        match self.types.leaf()? {
            Leaf::Duration => self.seconds_and_nanos().map(|_| "1.5s"),
            Leaf::DurationCount(_) => self.value.as_number().map(|_| "1.5s"),
            _ if self.decimal().is_some() => Some("19.99"),
            _ if self.time()?.of.is_time_of_day() => Some("12:30"),
            _ => Some("2026-01-02 or 2026-01-02T12:30:00Z"),
        }
    }

    /// Whether [`Readable::Declared`] takes an object without a type for a timestamp. The JSON
    /// parser's depth limit bounds the recursion.
    pub fn has_untyped_timestamp(self) -> bool {
        match self.value {
            _ if self.types.ordinary() != TypeTree::Unknown => false,
            Value::Object(fields) => {
                self.time().is_some()
                    || fields
                        .keys()
                        .filter_map(|it| self.field(it))
                        .any(Self::has_untyped_timestamp)
            }
            _ => self.items().any(Self::has_untyped_timestamp),
        }
    }

    /// The readable form of this value itself, and the type that it then has.
    fn readable(self, scope: Readable) -> Option<(Value, TypeTree)> {
        let text = match self.types.leaf() {
            Some(leaf) if leaf.is_binary_decimal() => {
                return Some((
                    self.decimal()?.parse().ok()?,
                    TypeTree::Leaf(Leaf::Digits(self.scale()?)),
                ));
            }
            _ if scope == Readable::Decimals => return None,
            Some(Leaf::Bytes(BinaryForm::Latin1)) => {
                let types = TypeTree::Leaf(Leaf::Bytes(BinaryForm::Base64));
                return Some((base64::encode(&self.bytes()?).into(), types));
            }
            Some(Leaf::Duration) => {
                let (seconds, nanos) = self.seconds_and_nanos()?;
                Duration { seconds, nanos: nanos.try_into().ok()? }.to_string()
            }
            Some(leaf @ Leaf::ImpliedCount(..))
                if scope != Readable::All || leaf.time_type().is_none() =>
            {
                return None;
            }
            // Untyped seconds and nanoseconds can also be a duration. `Declared` takes them for a
            // timestamp.
            None if scope == Readable::All => return None,
            _ => self.time()?.text()?,
        };
        Some((text.into(), self.types.ordinary()))
    }

    /// A copy in which the values in `scope` are readable.
    pub fn to_readable(self, scope: Readable) -> Value {
        let mut value = self.value.clone();
        let types = self.types.with_instants(self.value);
        rewrite(&mut value, types.as_ref().unwrap_or(self.types), scope);
        value
    }
}

impl NodeMut<'_> {
    /// Borrows the node for reading.
    #[inline]
    pub fn as_node(&self) -> Node<'_> {
        Node { value: self.value, types: self.types }
    }

    /// Gives the values in `scope` their readable form.
    pub fn make_readable(&mut self, scope: Readable) {
        let types = self.types.with_instants(self.value).filter(|_| scope != Readable::Decimals);
        *self.types = rewrite(self.value, types.as_ref().unwrap_or(self.types), scope);
    }

    /// Replaces Kafka Connect's wrapper with its payload, and with the fields that transforms have set
    /// beside it.
    pub fn remove_wrapper(&mut self) {
        if leading_wrapper_parts(self.value).is_none() {
            return;
        }
        if *self.types == TypeTree::Unknown {
            *self.types = TypeTree::of_wrapper(self.value).unwrap_or_default();
        }
        if let Some(types) = self.types.with_instants(self.value) {
            *self.types = types;
        }

        let mut payload = self.value["payload"].take();
        let mut types = self.types.field("payload").clone();
        if let (Value::Object(fields), Value::Object(all)) = (&mut payload, self.value.take()) {
            for (name, value) in all.into_iter().skip(2) {
                types.set(&[Segment::Field(name.clone())], self.types.field(&name).clone());
                fields.insert(name, value);
            }
        }
        *self.value = payload;
        *self.types = types;
    }
}

/// The part of an ISO 8601 timestamp before its zone. `None` if it has no zone.
fn local_part(text: &str) -> Option<&str> {
    const MINUTES_END: usize = "2026-01-02T12:30".len();
    text.get(..MINUTES_END + text.get(MINUTES_END..)?.find(['Z', '+', '-'])?)
}

/// Makes `value` readable, and returns its new types. The JSON parser's depth limit bounds the
/// recursion.
fn rewrite(value: &mut Value, types: &TypeTree, scope: Readable) -> TypeTree {
    if types.is_replaced() {
        let mut rewritten = rewrite(value, types.encoding(), scope);
        rewritten.replace(&[]);
        return rewritten;
    }
    if let Some((readable, types)) = (Node { value, types }).readable(scope) {
        *value = readable;
        return types;
    }

    match (types.encoding(), value) {
        (TypeTree::Array(_) | TypeTree::Unknown, Value::Array(items)) if !items.is_empty() => {
            let items = items.iter_mut().enumerate();
            TypeTree::array(items.map(|(index, item)| rewrite(item, types.item(index), scope)))
        }
        (TypeTree::Object(_) | TypeTree::Unknown, Value::Object(fields)) => {
            let fields = fields.iter_mut();
            let fields =
                fields.map(|(name, it)| (name.as_str(), rewrite(it, types.field(name), scope)));
            TypeTree::object(fields, &types.ordinary())
        }
        // A null or an empty array must not keep a type that the field's other values have lost.
        (_, Value::Null | Value::Array(_)) if scope != Readable::Decimals => types.ordinary(),
        _ => types.clone(),
    }
}

impl TimeValue {
    /// Parses a time of day, or a date with an optional time. Seconds and the zone are optional.
    pub fn parse(text: &str) -> Option<Self> {
        let (of, text) = match text.as_bytes() {
            [_, _, b':', ..] => (LogicalType::Time(TimeUnit::Nanos), format!("1970-01-01T{text}")),
            [_, _, _, _, b'-', _, _, b'-', _, _] => (LogicalType::Date, text.to_owned()),
            _ => (LogicalType::Timestamp(TimeUnit::Nanos), text.to_owned()),
        };
        let with_seconds = || {
            let (minutes, zone) = text.split_at_checked("2026-01-02 12:30".len())?;
            format!("{minutes}:00{zone}").parse::<Timestamp>().ok()
        };
        let time = text.parse::<Timestamp>().ok().or_else(with_seconds)?;
        Some(Self { of, nanos: i128::from(time.seconds) * SECOND_NS + i128::from(time.nanos) })
    }

    /// Compares this time with `literal`, unless only one of them is a time of day.
    pub fn compare(self, literal: &str) -> Option<Ordering> {
        let other = Self::parse(literal)?;
        (self.of.is_time_of_day() == other.of.is_time_of_day())
            .then(|| self.nanos.cmp(&other.nanos))
    }

    /// The time in ISO 8601. `None` if it is outside the years 1 to 9999, or outside a day.
    pub fn text(self) -> Option<String> {
        let mut text = self.utc_text()?;
        if matches!(self.of, LogicalType::LocalTimestamp(_)) {
            text.pop();
        }
        Some(text)
    }

    /// Like [`Self::text`], but a timestamp without a zone also ends in `Z`.
    pub fn utc_text(self) -> Option<String> {
        let seconds = i64::try_from(self.nanos.div_euclid(SECOND_NS)).ok();
        let time = Timestamp {
            seconds: seconds.filter(|it| TIMESTAMP_SECONDS.contains(it))?,
            nanos: i32::try_from(self.nanos.rem_euclid(SECOND_NS)).ok()?,
        };

        let text = time.to_string();
        let part = match self.of {
            LogicalType::Date => text.trim_end_matches("T00:00:00Z"),
            LogicalType::Time(_) => text.strip_prefix("1970-01-01T")?.trim_end_matches('Z'),
            _ => text.as_str(),
        };
        Some(part.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_literal_without_a_zone_is_in_the_zone_of_the_text() {
        let value = json!("2026-01-01T01:00:00+01:00");
        for (literal, expected) in [
            ("2026-01-01 01:30", Ordering::Less),
            ("2026-01-01T01:30", Ordering::Less),
            ("2026-01-01 01:00", Ordering::Equal),
            ("2026-01-01 00:30", Ordering::Greater),
            ("2026-01-01T00:30:00Z", Ordering::Less),
        ] {
            assert_eq!(Node::untyped(&value).compare(literal), Some(expected), "{literal}");
        }
    }

    #[test]
    fn a_timestamp_without_a_zone_stays_a_local_time() {
        for (name, expected) in [
            ("io.debezium.time.Timestamp", "1970-01-01T00:00:01"),
            ("org.apache.kafka.connect.data.Timestamp", "1970-01-01T00:00:01Z"),
        ] {
            let schema = json!({ "type": "struct", "fields": [{ "field": "a", "name": name }] });
            let mut value = json!({ "schema": schema, "payload": { "a": 1000 } });
            let mut types = TypeTree::of_wrapper(&value).expect("a wrapper");
            let wrapped = Node { value: &value, types: &types }.to_readable(Readable::All);
            assert_eq!(wrapped["payload"]["a"], expected);

            let mut root = NodeMut { value: &mut value, types: &mut types };
            root.remove_wrapper();
            root.make_readable(Readable::All);
            assert_eq!(value["a"], expected);
        }
    }

    #[test]
    fn sixteen_bytes_equal_their_uuid() {
        let value = json!("\u{ab}".repeat(16));
        let node = Node { value: &value, types: &TypeTree::Leaf(Leaf::Bytes(BinaryForm::Latin1)) };
        assert_eq!(node.compare("ABABABAB-abab-abab-abab-abababababab"), Some(Ordering::Equal));
        assert_eq!(node.compare("abababab-abab-abab-abab-abababababac"), Some(Ordering::Less));
        assert_eq!(node.compare("abab"), None);
    }

    #[test]
    fn seconds_and_nanos_are_a_timestamp_only_if_their_type_says_so() {
        let value = json!({ "seconds": 90, "nanos": 0 });
        let readable =
            |types: TypeTree, scope| Node { value: &value, types: &types }.to_readable(scope);

        assert_eq!(readable(TypeTree::Unknown, Readable::All), value);
        assert_eq!(readable(TypeTree::Leaf(Leaf::Duration), Readable::All), "90s");
        assert_eq!(
            readable(TypeTree::Leaf(Leaf::Timestamp), Readable::All),
            "1970-01-01T00:01:30Z"
        );
        assert_eq!(readable(TypeTree::Unknown, Readable::Declared), "1970-01-01T00:01:30Z");
    }

    #[test]
    fn only_text_with_a_leaf_a_wrapper_or_a_timestamp_may_change() {
        let date = TypeTree::Leaf(Leaf::Count(LogicalType::Date));
        for (text, types, changed_by) in [
            (r#"{"id":1.50,"name":"Zo\u00eb\n","seconds":[1]}"#, TypeTree::Unknown, [false, false]),
            (r#"{"id":1}"#, TypeTree::Plain, [false, false]),
            (r#"[{"seconds":1,"nanos":0}]"#, TypeTree::Unknown, [true, false]),
            (r#"{"payload" : 1, "schema" : null}"#, TypeTree::Unknown, [true, true]),
            (r#"{"schema":null,"\u0070ayload":1}"#, TypeTree::Unknown, [true, true]),
            (r#"{"schema":null,"pay\u006Coad":1}"#, TypeTree::Plain, [true, true]),
            ("20454", date, [true, true]),
        ] {
            let written: Value = text.parse().expect("JSON");
            for (scope, expected) in [Readable::Declared, Readable::All].into_iter().zip(changed_by)
            {
                let mut value = written.clone();
                let mut root = NodeMut { value: &mut value, types: &mut types.clone() };
                root.remove_wrapper();
                root.make_readable(scope);

                assert_eq!(value != written, expected, "{text} {scope:?}");
                assert_eq!(scope.may_change(text.as_bytes(), &types), expected, "{text} {scope:?}");
            }
        }
    }
}
