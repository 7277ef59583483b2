//! Appends the JSON values that do not show their meaning, such as a count of microseconds or the
//! bytes of a decimal.
//!
//! A value that lacks its type's encoding is read as plain JSON: a transform may have replaced it.

use jiter::{Jiter, Peek};
use keld_schemas::{
    BinaryForm, Leaf, LogicalType, Node, TimeUnit, TimeValue, TypeTree, TypedValue,
};
use serde_json::Value;

use super::{ColumnBuilder, DAYS, DecodeError, MILLIS, Values, append};
use crate::envelope;
use crate::types::{ColumnType, scalars};

const DAY_MICROS: i64 = 86_400_000_000;

impl ColumnBuilder {
    /// Appends a value that is not null. The record's own `types` win over the table's encoding.
    pub(super) fn push_encoded(
        &mut self,
        parser: &mut Jiter<'_>,
        peek: Peek,
        types: Option<&TypeTree>,
    ) -> Result<(), DecodeError> {
        let leaf = types.and_then(TypeTree::leaf).or(self.encoding);
        let is_text = matches!(self.column_type, ColumnType::Text | ColumnType::Unknown);
        let is_encoded = match (&self.values, leaf) {
            (Values::List(..) | Values::Struct(_), _) => false,
            _ if is_text => self.rules.converts_texts || self.encoding.is_some(),
            (_, leaf) => leaf.is_some(),
        };
        if !is_encoded {
            return self.push_plain(parser, peek, types);
        }

        let start = parser.current_index();
        parser.known_skip(peek)?;
        let json = parser.slice_to_current(start);
        match leaf {
            Some(leaf) if is_text => self.push_text(json, leaf),
            Some(leaf) => self.push_leaf(json, leaf),
            None => {
                self.push_json(types.and_then(|it| readable(json, it)).as_deref().unwrap_or(json))
            }
        }
    }

    fn push_text(&mut self, json: &[u8], leaf: Leaf) -> Result<(), DecodeError> {
        match (leaf, count(json)) {
            // Where only the table has the unit, a text column has the same text as for Avro.
            (Leaf::Count(of), Some(count)) if !self.rules.converts_texts => {
                self.push_typed(&match of {
                    LogicalType::LocalTimestamp(TimeUnit::Millis) => TypedValue::Integer(count),
                    _ => TypedValue::Temporal(of, count),
                })
            }
            _ => self.push_json(readable(json, &TypeTree::Leaf(leaf)).as_deref().unwrap_or(json)),
        }
    }

    fn push_leaf(&mut self, json: &[u8], leaf: Leaf) -> Result<(), DecodeError> {
        // A `Value` has only the digits of a double.
        let value = match leaf {
            Leaf::Digits(_) => return self.push_decimal(json),
            _ => count(json).map(Value::from).or_else(|| serde_json::from_slice(json).ok()),
        };
        let node = Node { value: &value.unwrap_or_default(), types: &TypeTree::Leaf(leaf) };

        let pushed = match (&mut self.values, &self.column_type) {
            (Values::Bytes(offsets, bytes), _) => {
                let Some(data) = node.bytes() else { return self.push_json(json) };
                append(offsets, bytes, &data)
            }
            _ if leaf.is_binary_decimal() => {
                return self.push_decimal(node.decimal().as_deref().map_or(json, str::as_bytes));
            }
            (Values::Integers(values), of @ (ColumnType::Date | ColumnType::Timestamp)) => {
                let Some(time) = node.time() else { return self.push_json(json) };
                stored_time(time, of, self.rules.may_round).map(|it| values.push(it))
            }
            _ if leaf == Leaf::Bytes(BinaryForm::Latin1) && node.bytes().is_some() => None,
            // A numeric column asks for the count of a time.
            _ => return self.push_json(json),
        };

        if pushed.is_none() {
            let time = node.time().and_then(TimeValue::text);
            return Err(self.mismatch(time.as_deref().map_or(json, str::as_bytes)));
        }
        self.is_valid.push(true);
        Ok(())
    }

    /// Appends the digits of a decimal, which are a JSON number or string.
    fn push_decimal(&mut self, json: &[u8]) -> Result<(), DecodeError> {
        if let ColumnType::Decimal(_, scale) = self.column_type
            && !self.rules.may_round
            && let Ok(digits) = std::str::from_utf8(json)
            && scalars::places(digits.trim_matches('"')) > i64::from(scale)
        {
            return Err(self.mismatch(json));
        }
        self.push_json(json)
    }

    /// Appends one value as what its JSON shows.
    fn push_json(&mut self, json: &[u8]) -> Result<(), DecodeError> {
        let mut parser = Jiter::new(json).with_allow_inf_nan();
        let peek = parser.peek()?;
        self.push_plain(&mut parser, peek, None)
    }
}

fn count(json: &[u8]) -> Option<i64> {
    scalars::integer(std::str::from_utf8(json).ok()?)
}

/// The days or the microseconds that a `column` of dates or timestamps stores.
fn stored_time(time: TimeValue, column: &ColumnType, may_round: bool) -> Option<i64> {
    let micros = i64::try_from(time.nanos.div_euclid(1000)).ok()?;
    match column {
        _ if time.of.is_time_of_day() => None,
        ColumnType::Date => Some(micros.div_euclid(DAY_MICROS))
            .filter(|days| DAYS.contains(days) && (may_round || time.of == LogicalType::Date)),
        _ => MILLIS.contains(&micros.div_euclid(1000)).then_some(micros),
    }
}

/// The value of a text column, unless that is `json` itself: decimals are numbers, bytes are Base64,
/// and dates and timestamps are in ISO 8601. The JSON parser's depth limit bounds the recursion.
fn readable(json: &[u8], types: &TypeTree) -> Option<Vec<u8>> {
    let leaf = match types.leaf() {
        _ if types.is_uniform() => return None,
        Some(Leaf::Digits(_)) => return None,
        Some(leaf) => leaf,
        None if json.starts_with(b"[") => {
            return envelope::replace_items(json, |index, it| readable(it, types.item(index)));
        }
        None => return envelope::replace_fields(json, |name, it| readable(it, types.field(name))),
    };

    let node = Node { value: &serde_json::from_slice(json).ok()?, types };
    let text = match leaf {
        Leaf::Bytes(BinaryForm::Latin1) => keld_types::base64::encode(&node.bytes()?),
        _ if leaf.is_binary_decimal() => return node.decimal().map(String::into_bytes),
        // SQL has no type for a time of day.
        _ => node.time().filter(|it| !it.of.is_time_of_day())?.utc_text()?,
    };
    Some(Value::from(text).to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::util::display::array_value_to_string;
    use serde_json::json;

    use super::*;
    use crate::decode::json_columns::{ColumnRules, JsonColumns};
    use crate::types::{Column, FieldEncoding};

    /// Reads `value`, whose header has the type `stored`, into a column.
    fn read(value: &str, stored: &str, column_type: ColumnType, may_round: bool) -> Option<String> {
        let rules = ColumnRules { may_round, converts_texts: true, ..ColumnRules::default() };
        let mut columns = JsonColumns::with_rules(&[Column::new("a", column_type)], rules, false);
        let types = TypeTree::from_json(&json!({ "a": stored }));
        columns.push_with_types(format!(r#"{{"a":{value}}}"#).as_bytes(), &types).ok()?;
        array_value_to_string(&columns.finish().unwrap()[0], 0).ok()
    }

    #[test]
    fn only_a_declared_column_rounds_a_value() {
        for (value, stored, column_type, rounded) in [
            (r#""MTI=""#, "decimal-base64 2", ColumnType::Decimal(9, 1), "125.9"),
            ("0.25", "digits 2", ColumnType::Decimal(9, 1), "0.3"),
            ("-1", "utc-ms", ColumnType::Date, "1969-12-31"),
        ] {
            assert_eq!(read(value, stored, column_type.clone(), false), None, "{stored}");
            assert_eq!(read(value, stored, column_type, true).as_deref(), Some(rounded));
        }
    }

    #[test]
    fn a_count_is_never_read_in_the_unit_of_its_column() {
        for (value, stored, column_type, expected) in [
            ("1e6", "utc-us", ColumnType::Timestamp, Some("1970-01-01T00:00:01Z")),
            ("1", "date", ColumnType::Timestamp, Some("1970-01-02T00:00:00Z")),
            ("1", "date", ColumnType::Text, Some("1970-01-02")),
            ("1", "date", ColumnType::BigInt, Some("1")),
            ("1", "time-ms", ColumnType::Timestamp, None),
            ("3000000", "date", ColumnType::Timestamp, None),
        ] {
            assert_eq!(read(value, stored, column_type, true).as_deref(), expected, "{stored}");
        }
    }

    #[test]
    fn the_type_of_a_record_wins_over_the_encoding_of_its_table() {
        let mut columns = JsonColumns::new(&[Column::new("a", ColumnType::Timestamp)]);
        columns.set_encodings(&[("a".to_owned(), FieldEncoding::Micros)].into(), "");
        columns.push(br#"{"a":7000}"#).unwrap();
        let types = TypeTree::from_json(&json!({ "a": "utc-ms" }));
        columns.push_with_types(br#"{"a":7}"#, &types).unwrap();

        let array = columns.finish().unwrap().remove(0);
        assert_eq!(array.slice(0, 1).to_data(), array.slice(1, 1).to_data());
    }
}
