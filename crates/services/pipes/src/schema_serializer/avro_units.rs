//! Gives the decimals, times and bytes of a value the scale, the unit and the form of an Avro schema.

mod ambiguities;

use keld_schemas::avro::{AvroSchema, Kind, Type, TypeId};
use keld_schemas::decimal::{self, DecimalType};
use keld_schemas::json::Json;
use keld_schemas::{BinaryForm, Leaf, LogicalType, Node, TimeValue, TypeTree};
use keld_types::base64;
use serde_json::{Map, Value};

pub(super) use self::ambiguities::has_doubtful_count;
use self::ambiguities::{ambiguity, check_time_of_day, check_unscaled, competing_counts, holds};

/// The meaning of a string without a type in an Avro decimal or in bytes. `"19.99"` is a numeral, and
/// also the five bytes of 2114127281.21.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StringInput {
    /// Like `AvroJson`, for `convert` with `logical.types=false`.
    Unstated,
    /// A decimal is a numeral, and other bytes have one character each.
    Numerals,
    /// Like `AvroJson`, for input that a person may have typed, so longer text is refused too.
    Printed,
    /// Avro's JSON encoding: a string is bytes. One that is also a numeral is refused.
    AvroJson,
    /// A numeral is its number, and bytes are in Base64.
    Readable,
}

/// The branch of the target type for a value, and the value in its form. `None` changes nothing.
type Converted<'s> = Result<Option<(&'s Type, Value)>, String>;

/// Converts the fields of one record for the target `schema`.
pub(super) struct UnitConverter<'a> {
    pub(super) schema: &'a AvroSchema,
    pub(super) strings: StringInput,
    /// Whether a count without a unit must be a likely time. Input to `keld produce` is written for
    /// its schema, so it has that unit.
    pub(super) checks_counts: bool,
    /// Whether the value is a change event whose counts have units that are unknown here.
    pub(super) has_lost_types: bool,
    /// Whether `typed` has written timestamps without a zone, which a timestamp in UTC then takes as it
    /// takes their counts.
    pub(super) has_local_times: bool,
    /// Whether a time is also read from ISO 8601 and from Protobuf's `Timestamp`.
    pub(super) converts_times: bool,
}

impl UnitConverter<'_> {
    /// Converts `value`, the field `name`, for the type `id`. Fails if that would change its meaning.
    /// The JSON parser's depth limit bounds the recursion.
    pub(super) fn convert(
        &self,
        id: TypeId,
        name: &str,
        value: &mut Value,
        types: &TypeTree,
    ) -> Result<(), String> {
        let is_union = matches!(self.schema.get(id).kind, Kind::Union(_));
        let all_branches = self.schema.branches(&id);
        let branches = all_branches.iter().map(|it| self.schema.get(*it));
        if value.is_string()
            || value.is_number()
            || value.as_object().is_some_and(|it| it.len() <= 2)
        {
            let converted =
                self.leaf(&branches.clone().collect::<Vec<_>>(), name, Node { value, types });
            if let Some((branch, converted)) =
                converted.map_err(|reason| format!("field {name}: {reason}"))?
            {
                // Without its name, an earlier branch could take the value.
                *value = if is_union {
                    Map::from_iter([(branch_name(branch), converted)]).into()
                } else {
                    converted
                };
                return Ok(());
            }
        }

        for (branch, id) in branches.zip(all_branches) {
            match (&branch.kind, &mut *value) {
                (Kind::Array(item), Value::Array(items)) => {
                    let mut items = items.iter_mut().enumerate();
                    return items.try_for_each(|(index, it)| {
                        self.convert(*item, name, it, types.item(index))
                    });
                }
                (Kind::Map(item), Value::Object(entries)) => {
                    return entries
                        .iter_mut()
                        .try_for_each(|(key, it)| self.convert(*item, key, it, types.field(key)));
                }
                (Kind::Record(_, record), Value::Object(fields))
                    if record.first_unknown(fields.keys()).is_none() =>
                {
                    if is_union && !types.has_leaves() {
                        self.check_record(all_branches, *id, fields)
                            .map_err(|reason| format!("field {name}: {reason}"))?;
                    }
                    return record.fields.iter().try_for_each(|field| {
                        let value = fields.get_mut(&field.name);
                        value.map_or(Ok(()), |it| {
                            self.convert(field.of, &field.name, it, types.field(&field.name))
                        })
                    });
                }
                // Avro's JSON encoding names the branch.
                (Kind::Record(..) | Kind::Array(_), Value::Object(named)) if is_union => {
                    if let Some(inner) = named.get_mut(&branch_name(branch)) {
                        return self.convert(*id, name, inner, &types.ordinary());
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn leaf<'s>(&self, branches: &[&'s Type], name: &str, node: Node<'_>) -> Converted<'s> {
        let find = |wanted: fn(&Type) -> bool| branches.iter().copied().find(|it| wanted(it));
        let to_decimal = find(|it| it.decimal().is_some());
        let to_variable = find(|it| matches!(it.leaf(), Some(Leaf::VariableDecimal(_))));
        let to_bytes = find(|it| matches!(it.leaf(), Some(Leaf::Bytes(_))));
        let to_text = find(|it| matches!(it.kind, Kind::String | Kind::Enum(..)));
        let to_number =
            find(|it| matches!(it.kind, Kind::Int | Kind::Long | Kind::Float | Kind::Double));
        let to_object = find(|it| matches!(it.kind, Kind::Record(..) | Kind::Map(_)));

        let Node { value, types } = node;
        if let Some(to) = to_variable {
            let digits = node.decimal().or_else(|| Some(value.as_number()?.to_string()));
            return Ok(digits.and_then(|digits| Some((to, variable_decimal(&digits)?))));
        }
        if value.is_object() && to_object.is_some() {
            return Ok(None);
        }

        if let Some((digits, scale)) = node.decimal().zip(node.scale()) {
            let bytes = node.bytes().map(|it| characters(&it)).unwrap_or_default();
            return match (to_decimal, to_bytes, to_text, to_number) {
                (Some(to), ..) if takes_bytes(to, scale, &bytes) => Ok(Some((to, bytes))),
                (Some(to), ..) => scaled(to, &digits),
                // A number stays one if it can.
                (.., Some(_)) if value.is_number() => Ok(None),
                (_, Some(to), ..) => Ok(Some((to, padded(to, bytes, &digits, scale)))),
                (.., Some(to), _) => Ok(Some((to, digits.into()))),
                (.., to) => Ok(to.zip(digits.parse().ok())),
            };
        }

        let time = match (value, types.encoding()) {
            (_, TypeTree::Leaf(Leaf::AssignedCount(_))) => None,
            (Value::String(text), _) if self.converts_times && to_text.is_none() => parse_time(
                text,
                branches,
                self.has_local_times && *types.encoding() == TypeTree::Plain,
            ),
            (Value::Object(_), TypeTree::Plain) => Node::untyped(value).time(),
            _ => node.time().or(node.duration()),
        };
        if let Some(time) = time {
            if let Some((to, count)) = in_unit(branches, time, value)? {
                check_time_of_day(to, &count)?;
                return Ok(Some((to, count)));
            }
        } else if let Some(count) = value.as_i64()
            && let Some(to) = branches.iter().find(|it| holds(it, count))
        {
            if let Some((first, other)) = competing_counts(branches.iter().copied(), count) {
                // A schema's plain integer belongs in a plain branch.
                let plain = [first, other].into_iter().find(|it| it.leaf().is_none());
                let plain = plain.filter(|_| *types.encoding() == TypeTree::Plain);
                return plain
                    .map(|to| Some((to, value.clone())))
                    .ok_or_else(|| ambiguity(first, other));
            }
            self.check_count(to, name, count)?;
        }

        if let Some((to, text)) = find(is_uuid_string).zip(node.uuid()) {
            return Ok(Some((to, text.into())));
        }

        if let Some(to) = find(is_fixed_uuid)
            && find(|it| matches!(it.kind, Kind::String | Kind::Bytes)).is_none()
            && let Some(bytes) = value.as_str().and_then(uuid_bytes)
        {
            return Ok(Some((to, characters(&bytes))));
        }

        let is_untyped = *types.encoding() == TypeTree::Unknown;
        let is_readable = is_untyped && self.strings == StringInput::Readable;
        match (node.bytes(), value, to_decimal) {
            // Avro promotes bytes to the string that they encode.
            (Some(bytes), ..)
                if to_bytes.is_none()
                    && types.leaf() == Some(Leaf::Bytes(BinaryForm::Latin1))
                    && let Some(to) = to_text =>
            {
                let text = String::from_utf8(bytes).map_err(|_| {
                    format!(
                        "the bytes are not UTF-8: for Base64, add `compute .{name} = text(.{name})`"
                    )
                });
                Ok(Some((to, text?.into())))
            }
            // A string keeps the Base64.
            (Some(bytes), ..) => {
                if let (None, None, Some(to)) = (to_bytes, to_text, to_decimal) {
                    check_unscaled(to, &bytes)?;
                }
                let bytes = characters(&bytes);
                let is_needed = bytes != *value && to_text.is_none();
                Ok(to_bytes.or(to_decimal).filter(|_| is_needed).map(|to| (to, bytes)))
            }
            (_, Value::Number(number), Some(to)) if to_number.is_none() => {
                scaled(to, number.as_str())
            }
            // The encoder would prefer a double to a decimal that keeps every digit.
            (_, Value::Number(number), Some(to))
                if decimal::exceeds_double(number.as_str())
                    && (!number.is_i64() || find(|it| matches!(it.kind, Kind::Long)).is_none()) =>
            {
                Ok(scaled(to, number.as_str()).unwrap_or(None))
            }
            (_, Value::String(text), Some(to))
                if !is_untyped || is_readable || self.strings == StringInput::Numerals =>
            {
                match to_text {
                    Some(to) => Ok(Some((to, value.clone()))),
                    None => scaled(to, text),
                }
            }
            // The encoder takes the first branch that accepts a string.
            (_, Value::String(text), Some(to)) => {
                let mut earlier = branches.iter().take_while(|it| !std::ptr::eq(**it, to));
                if !earlier.any(|it| matches!(it.kind, Kind::String)) {
                    self.check_string(to, text)?;
                    let takes = |it: &Type| !matches!(it.kind, Kind::Fixed(_, size) if size != text.chars().count());
                    let mut decimals =
                        branches.iter().filter(|it| it.decimal().is_some() && takes(it));
                    let scale = |it: &Type| it.decimal().map(|of| of.scale);
                    if let Some(first) = decimals.next()
                        && decimal::parse(text).is_none()
                        && let Some(other) = decimals.find(|it| scale(it) != scale(first))
                    {
                        return Err(ambiguity(first, other));
                    }
                }
                Ok(None)
            }
            (_, Value::String(text), None) if is_readable && to_text.is_none() => {
                let Some(to) = to_bytes else { return Ok(None) };
                let bytes =
                    base64::decode(text).ok_or_else(|| format!("`{text:.40}` is not Base64"))?;
                Ok(Some((to, characters(&bytes))))
            }
            _ => Ok(None),
        }
    }
}

fn is_uuid_string(of: &Type) -> bool {
    matches!(of.kind, Kind::String)
        && of.properties.get("logicalType").and_then(Json::as_str) == Some("uuid")
}

fn is_fixed_uuid(of: &Type) -> bool {
    matches!(of.kind, Kind::Fixed(_, 16))
        && of.properties.get("logicalType").and_then(Json::as_str) == Some("uuid")
}

/// The bytes of a UUID that is written with its hyphens.
fn uuid_bytes(text: &str) -> Option<Vec<u8>> {
    let has_groups = text.split('-').map(str::len).eq([8_usize, 4, 4, 4, 12]);
    if has_groups { hex::decode(text.replace('-', "")).ok() } else { None }
}

fn branch_name(branch: &Type) -> String {
    branch.kind.named().map_or_else(|| branch.kind.word().into(), |it| it.name.full())
}

/// Parses ISO 8601. A timestamp needs a zone, unless it `may_be_local` or `branches` have a local one.
fn parse_time(text: &str, branches: &[&Type], may_be_local: bool) -> Option<TimeValue> {
    let time = TimeValue::parse(text)?;
    let has_zone = text.get("2026-01-02".len()..).is_some_and(|it| it.contains(['Z', '+', '-']));
    let is_local =
        |it: &&Type| matches!(it.leaf(), Some(Leaf::Count(LogicalType::LocalTimestamp(_))));
    let is_timestamp = matches!(time.of, LogicalType::Timestamp(_));
    (!is_timestamp || has_zone || may_be_local || branches.iter().any(is_local)).then_some(time)
}

/// Debezium's record for the number `digits`.
fn variable_decimal(digits: &str) -> Option<Value> {
    let scale = decimal::parse(digits)?.fractional_digit_count().max(0);
    let bytes = DecimalType::with_scale(scale).encode(digits).ok()?;
    Some(serde_json::json!({ "scale": scale, "value": characters(&bytes) }))
}

fn characters(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

/// The `bytes` of the decimal `digits`, extended to the size of `to` if that is a `fixed`.
fn padded(to: &Type, bytes: Value, digits: &str, scale: i64) -> Value {
    let Kind::Fixed(_, size) = to.kind else { return bytes };
    let fixed = DecimalType { scale, precision: None, size: Some(size) };
    fixed.encode(digits).map_or(bytes, |it| characters(&it))
}

/// Whether the bytes `value` of a decimal with `scale` mean the same in the type `to`. The encoder
/// may read bytes that look like a numeral as one.
fn takes_bytes(to: &Type, scale: i64, value: &Value) -> bool {
    let bytes = value.as_str().unwrap_or_default();
    to.decimal().is_some_and(|it| it.scale == scale)
        && !bytes.is_empty()
        && bytes.parse::<f64>().is_err()
        && !matches!(to.kind, Kind::Fixed(_, size) if size != bytes.chars().count())
}

/// The bytes of the number `digits` in the decimal type `to`.
fn scaled<'s>(to: &'s Type, digits: &str) -> Converted<'s> {
    to.decimal().map(|it| Ok((to, characters(&it.encode(digits)?)))).transpose()
}

/// The type of a date or a time. With `allows_duration`, a duration counts as a time of day.
fn count_type(of: &Type, allows_duration: bool) -> Option<LogicalType> {
    match of.leaf()? {
        Leaf::DurationCount(unit) if allows_duration => Some(LogicalType::Time(unit)),
        leaf => leaf.time_type(),
    }
}

/// `time`, which is written as `value`, in the unit of a branch. A plain integer keeps a count.
fn in_unit<'s>(branches: &[&'s Type], time: TimeValue, value: &Value) -> Converted<'s> {
    let TimeValue { of: from, nanos } = time;
    let times = branches.iter().filter_map(|branch| {
        let to = count_type(branch, from.is_time_of_day())?;
        Some((*branch, to, i128::from(to.unit_ns())))
    });
    let is_time = LogicalType::is_time_of_day;
    let best =
        times.min_by_key(|(_, to, unit)| (*to != from, is_time(*to) != is_time(from), *unit));
    let Some((branch, to, target_unit)) = best else { return Ok(None) };

    if is_time(to) != is_time(from) {
        return Err(
            "cannot convert between a duration or a time of day and a date or timestamp".to_owned()
        );
    }
    if nanos % target_unit != 0 {
        return Err(format!("{value} would lose precision in the schema's coarser time unit"));
    }
    let converted = i64::try_from(nanos / target_unit);
    let converted = converted.map_err(|_| format!("{value} overflows the schema's time unit"))?;
    Ok(Some((branch, converted.into())))
}

#[cfg(test)]
mod tests {
    use keld_schemas::{Format, Schema};
    use serde_json::json;

    use super::*;
    use crate::lookup_tables::LookupTables;
    use crate::schema_serializer::RegisteredSchema;
    use crate::{Item, Transform};

    fn decimal_type(scale: u8) -> Value {
        json!({ "type": "bytes", "logicalType": "decimal", "precision": 12, "scale": scale })
    }

    /// The field `a` of an Avro record after `steps` and `convert`, in the plain form.
    fn converted(from: &Value, value: Value, steps: &[&str], to: &Value) -> Result<Value, String> {
        let record = |of: &Value| {
            json!({ "type": "record", "name": "R", "fields": [{ "name": "a", "type": of }] })
                .to_string()
        };
        let value = json!({ "a": value });
        let from = AvroSchema::parse(&record(from), &[], true).expect("a schema");
        let types = from.shared_types().expect("shared").clone();
        let mut item = Item { types, ..Item::new(value, 0) };

        let mut latest = LookupTables::new(std::iter::empty(), 0);
        let schema = Schema::parse(Format::Avro, &record(to), &[]).expect("a schema");
        latest.schema = Some(RegisteredSchema::new(1, schema.into()));
        for step in steps.iter().chain(&["convert a-value"]) {
            let step = Transform::parse(step).expect(step);
            step.apply(&mut item, &latest).map_err(|error| error.to_string())?;
        }

        let to = AvroSchema::parse(&record(to), &[], true).expect("a schema");
        let read = to.read(&item.bytes().expect("a value")[5..]).expect("readable");
        Ok(read.to_text().parse::<Value>().expect("JSON")["a"].take())
    }

    #[test]
    fn a_decimal_gets_the_scale_of_the_schema() {
        // `5` is the byte 53.
        let to = |of: Value| converted(&decimal_type(2), json!("5"), &[], &of);
        assert_eq!(to(decimal_type(2)), Ok(json!("5")));
        assert_eq!(to(json!(["null", decimal_type(3)])), Ok(json!("\u{2}\u{12}")));
        assert_eq!(to(json!("string")), Ok(json!("0.53")));
        assert_eq!(to(json!("double")), Ok(json!(0.53)));
        assert!(to(decimal_type(1)).expect_err("rounded").contains("0.53 does not fit"));
    }

    #[test]
    fn text_is_not_taken_for_the_bytes_of_a_decimal() {
        let to = decimal_type(2);
        assert_eq!(converted(&json!("string"), json!("9.50"), &[], &to), Ok(json!("\u{3}\u{b6}")));
        let masked = converted(&to, json!("5"), &["mask .a"], &to);
        assert!(masked.expect_err("text").contains("is not a number"));
    }

    #[test]
    fn the_difference_of_two_times_is_not_a_timestamp_but_keeps_its_unit() {
        let from = json!({ "type": "long", "logicalType": "timestamp-millis" });
        let to = json!({ "type": "int", "logicalType": "time-millis" });
        let after = |step: &str| converted(&from, json!(1_777_593_600_123_i64), &[step], &to);
        assert_eq!(after("compute .a = .a - time(1777593600000, 'ms')"), Ok(json!(123)));
        assert!(
            after("compute .a = .a - 1777593600000").expect_err("a time").contains("time of day")
        );
        let mixed = after("compute .a = .a * 1000 + (.a - (.a - 5))");
        assert!(mixed.expect_err("two units").contains("multiply the second by 1000"));
    }

    #[test]
    fn a_time_gets_the_unit_of_the_schema_also_after_arithmetic() {
        let [millis, micros, time] = ["timestamp-millis", "timestamp-micros", "time-micros"]
            .map(|name| json!({ "type": "long", "logicalType": name }));
        let by_hand = ["compute .a = .a * 1000", "rename .a .b", "rename .b .a"];
        let rounded = ["compute .a = floor((.a + 3) / 7) * 7"];
        for steps in [&[][..], &by_hand, &["compute .a = .a + 0"], &rounded] {
            assert_eq!(converted(&millis, json!(7), steps, &micros), Ok(json!(7000)));
        }
        assert_eq!(converted(&micros, json!(7000), &[], &millis), Ok(json!(7)));
        assert_eq!(converted(&micros, json!(7001), &[], &json!("long")), Ok(json!(7001)));
        for (to, reason) in [(&millis, "lose precision"), (&time, "time of day")] {
            assert!(converted(&micros, json!(7001), &[], to).expect_err(reason).contains(reason));
        }
    }
}
