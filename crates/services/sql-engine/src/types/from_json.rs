//! Infers column types from JSON values.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use jiter::{Jiter, JiterResult, Peek};
use keld_schemas::{Leaf, Node, TypeTree};
use serde_json::Value;

use super::from_tree::SqlType;
use super::scalars;
use super::{Column, ColumnType, DEPTH_MAX, FIELDS_MAX, PATH_SEPARATOR, PRECISION_MAX};
use super::{set_type_at, type_at};

/// A nested object with more fields than this is taken for a map, and becomes JSON text.
pub(crate) const NESTED_FIELDS_MAX: usize = 100;

/// The digits that programs print for a double.
const DOUBLE_DIGITS_MAX: usize = 17;

/// A number that may be a printed double is a decimal up to this many places, which leaves 20 digits
/// before the point for the other values of its column.
const PLACES_MAX: i64 = 18;

/// The columns of the JSON objects seen so far.
#[derive(Debug, Default)]
pub(crate) struct Inference {
    columns: Vec<Column>,
    positions: HashMap<String, usize>,
    /// Whether a fraction is a decimal. It is a double where a schema or a source says so.
    pub(crate) has_decimals: bool,
    /// The path of the current value, with a separator before each name.
    path: String,
    /// By such a path.
    scalars: BTreeMap<String, Scalars>,
}

/// The values of one field, as far as they decide whether it holds numbers.
#[derive(Debug, Default)]
struct Scalars {
    has_number: bool,
    has_word: bool,
    /// The type of its numbers, with those in strings.
    numbers: Option<ColumnType>,
}

impl Inference {
    /// Adds the fields of `json`. Returns whether it is a valid JSON object.
    pub(crate) fn add_json(&mut self, json: &[u8]) -> bool {
        self.add_typed(json, &TypeTree::Unknown)
    }

    /// Like [`Self::add_json`], for JSON whose record gives its `types`.
    pub(crate) fn add_typed(&mut self, json: &[u8], types: &TypeTree) -> bool {
        let mut parser = Jiter::new(json).with_allow_inf_nan();
        let Ok(fields) = parser.next_object().map(|key| key.map(str::to_owned)) else {
            return false;
        };
        self.path.clear();
        let fields =
            self.object(&mut parser, fields, types, 0).and_then(|it| parser.finish().map(|()| it));
        fields.map(|fields| self.add(fields)).is_ok()
    }

    /// Adds columns whose types are known.
    pub(crate) fn add(&mut self, columns: Vec<Column>) {
        for column in columns {
            match self.positions.get(&column.name) {
                Some(&position) => {
                    let known = &mut self.columns[position].column_type;
                    known.widen(column.column_type);
                    collapse_maps(known);
                }
                None if self.columns.len() < FIELDS_MAX => {
                    self.positions.insert(column.name.clone(), self.columns.len());
                    self.columns.push(column);
                }
                None => {}
            }
        }
    }

    /// Gives a field with numbers and numbers in strings their type. Returns the paths of those that
    /// stay text, because they also have other values.
    pub(crate) fn resolve_numbers(&mut self) -> BTreeSet<String> {
        let mut mixed = BTreeSet::new();
        for (path, scalars) in std::mem::take(&mut self.scalars) {
            let path = &path[PATH_SEPARATOR.len()..];
            if !scalars.has_number || type_at(&self.columns, path) != Some(&ColumnType::Text) {
                continue;
            }
            match scalars.numbers.filter(|_| !scalars.has_word) {
                Some(numbers) => set_type_at(&mut self.columns, path, &numbers),
                None => drop(mixed.insert(path.to_owned())),
            }
        }
        mixed
    }

    /// The columns in the order of their first appearance. A field with only nulls is text.
    pub(crate) fn finish(self) -> Vec<Column> {
        self.finish_with(&ColumnType::Text)
    }

    /// Like [`Self::finish`], with the type for a field that had only `nulls`.
    pub(crate) fn finish_with(mut self, nulls: &ColumnType) -> Vec<Column> {
        let mut budget = FIELDS_MAX - self.columns.len();
        self.columns.iter_mut().for_each(|it| settle(&mut it.column_type, nulls, &mut budget));
        self.columns
    }

    /// Notes a value at the current path. `numeral` is its type if it is a number, also in a string.
    fn note(&mut self, numeral: Option<ColumnType>, is_number: bool) {
        if !self.scalars.contains_key(&self.path) && self.scalars.len() < FIELDS_MAX {
            self.scalars.insert(self.path.clone(), Scalars::default());
        }
        let Some(scalars) = self.scalars.get_mut(&self.path) else { return };
        scalars.has_number |= is_number;
        match numeral {
            Some(found) => scalars.numbers.get_or_insert(ColumnType::Unknown).widen(found),
            None => scalars.has_word = true,
        }
    }

    fn object(
        &mut self,
        parser: &mut Jiter<'_>,
        first: Option<String>,
        types: &TypeTree,
        depth: usize,
    ) -> JiterResult<Vec<Column>> {
        let (mut fields, mut key) = (Vec::new(), first);
        let parent = self.path.len();
        while let Some(name) = key {
            let peek = parser.peek()?;
            self.path.extend([PATH_SEPARATOR, &name]);
            let column_type = self.value(parser, peek, types.field(&name), depth + 1)?;
            self.path.truncate(parent);
            if fields.len() < FIELDS_MAX {
                fields.push(Column::new(name, column_type));
            }
            key = parser.next_key()?.map(str::to_owned);
        }
        Ok(fields)
    }

    fn value(
        &mut self,
        parser: &mut Jiter<'_>,
        peek: Peek,
        types: &TypeTree,
        depth: usize,
    ) -> JiterResult<ColumnType> {
        if let Some(leaf) = types.leaf() {
            let start = parser.current_index();
            let shown = match self.value(parser, peek, &TypeTree::Unknown, depth)? {
                // The `NaN` of a decimal must not round the other values of its column.
                ColumnType::Double if peek == Peek::String => ColumnType::Text,
                shown => shown,
            };
            // The JSON of such a value does not show whether it is a number.
            let is_decimal = leaf.is_binary_decimal() || matches!(leaf, Leaf::Digits(_));
            self.note(None, is_decimal);
            return Ok(typed(parser.slice_to_current(start), leaf).unwrap_or(shown));
        }

        Ok(match peek {
            Peek::Null => parser.known_null().map(|()| ColumnType::Unknown)?,
            Peek::True | Peek::False => {
                self.note(None, false);
                parser.known_bool(peek).map(|_| ColumnType::Boolean)?
            }
            Peek::String => {
                let text = parser.known_str()?;
                self.note(numeral(text, self.has_decimals), false);
                string(text)
            }
            Peek::Array | Peek::Object if depth > DEPTH_MAX => {
                parser.known_skip(peek).map(|()| ColumnType::Text)?
            }
            Peek::Array => {
                let (mut item, mut next) = (ColumnType::Unknown, parser.known_array()?);
                let mut index = 0;
                while let Some(peek) = next {
                    item.widen(self.value(parser, peek, types.item(index), depth + 1)?);
                    index += 1;
                    collapse_maps(&mut item);
                    next = parser.array_step()?;
                }
                ColumnType::List(Box::new(item))
            }
            Peek::Object => {
                self.note(None, false);
                let first = parser.known_object()?.map(str::to_owned);
                let fields = self.object(parser, first, types, depth)?;
                if fields.len() > NESTED_FIELDS_MAX {
                    return Ok(ColumnType::Text);
                }
                // Widening merges repeated keys.
                let mut merged = ColumnType::Struct(Vec::new());
                merged.widen(ColumnType::Struct(fields));
                merged
            }
            _ => {
                let text = String::from_utf8_lossy(parser.known_number_bytes(peek)?);
                let found = number(&text, self.has_decimals);
                self.note(Some(found.clone()), true);
                found
            }
        })
    }
}

/// The type of the JSON `value`.
pub(crate) fn type_of(value: &[u8]) -> Option<ColumnType> {
    let mut parser = Jiter::new(value).with_allow_inf_nan();
    let peek = parser.peek().ok()?;
    let mut inference = Inference { has_decimals: true, ..Inference::default() };
    let mut found = inference.value(&mut parser, peek, &TypeTree::Unknown, 1).ok()?;
    parser.finish().ok()?;
    settle(&mut found, &ColumnType::Unknown, &mut { FIELDS_MAX });
    Some(found)
}

/// The type of `text`, if it is spelled like a JSON number. A code such as `01067` is not.
pub(crate) fn numeral(text: &str, has_decimals: bool) -> Option<ColumnType> {
    if !text.starts_with(|it: char| it == '-' || it.is_ascii_digit()) {
        return None;
    }
    let mut parser = Jiter::new(text.as_bytes());
    let is_number = parser.next_number_bytes().is_ok_and(|it| it.len() == text.len());
    is_number.then(|| number(text, has_decimals))
}

/// The number of fields, counting nested ones.
pub(crate) fn field_count(columns: &[Column]) -> usize {
    let nested = |column: &Column| {
        let mut item = &column.column_type;
        while let ColumnType::List(inner) = item {
            item = inner;
        }
        if let ColumnType::Struct(fields) = item { field_count(fields) } else { 0 }
    };
    columns.len() + columns.iter().map(nested).sum::<usize>()
}

/// Makes text of the structs that have too many fields.
pub(crate) fn collapse_maps(column_type: &mut ColumnType) {
    match column_type {
        ColumnType::Struct(fields) if fields.len() > NESTED_FIELDS_MAX => {
            *column_type = ColumnType::Text;
        }
        ColumnType::Struct(fields) => {
            fields.iter_mut().for_each(|field| collapse_maps(&mut field.column_type));
        }
        ColumnType::List(item) => collapse_maps(item),
        _ => {}
    }
}

/// Replaces unknown types with `nulls`, and empty structs and those beyond `budget` fields with text.
fn settle(column_type: &mut ColumnType, nulls: &ColumnType, budget: &mut usize) {
    match column_type {
        ColumnType::Struct(fields) if (1..=*budget).contains(&fields.len()) => {
            *budget -= fields.len();
            fields.iter_mut().for_each(|field| settle(&mut field.column_type, nulls, budget));
        }
        ColumnType::List(item) => settle(item, nulls, budget),
        ColumnType::Struct(_) => *column_type = ColumnType::Text,
        ColumnType::Unknown => column_type.clone_from(nulls),
        _ => {}
    }
}

/// The type of the value `json`, unless SQL has none for `leaf` or the value does not fit it.
fn typed(json: &[u8], leaf: Leaf) -> Option<ColumnType> {
    let types = &TypeTree::Leaf(leaf);
    let declared = SqlType::of(types).column_type?;
    let value: Value = serde_json::from_slice(json).ok()?;
    let node = Node { value: &value, types };
    match declared {
        _ if value.is_null() => Some(declared),
        ColumnType::Bytes => node.bytes().map(|_| ColumnType::Bytes),
        ColumnType::Date | ColumnType::Timestamp => Some(string(&node.time()?.utc_text()?)),
        ColumnType::Decimal(_, scale) => {
            let digits = match leaf {
                // `value` has only the digits of a double.
                Leaf::Digits(_) => std::str::from_utf8(json).ok()?.trim_matches('"').to_owned(),
                _ => node.decimal()?,
            };
            let scale = scalars::places(&digits).max(scale.into());
            let fits = |_: &ColumnType| {
                i8::try_from(scale)
                    .is_ok_and(|it| scalars::decimal(&digits, PRECISION_MAX, it).is_some())
            };
            let decimal = ColumnType::decimal(PRECISION_MAX.into(), scale);
            Some(decimal.filter(fits).unwrap_or(ColumnType::Text))
        }
        _ => Some(declared),
    }
}

fn number(text: &str, has_decimals: bool) -> ColumnType {
    if text.parse::<i64>().is_ok() {
        return ColumnType::BigInt;
    }

    let (mantissa, power) = text.split_once(['e', 'E']).unzip();
    let mantissa = mantissa.unwrap_or(text).trim_start_matches('-');
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_integer = power.is_none() && fraction.is_empty();
    let power = power.map_or(Ok(0), str::parse::<i16>).map(i64::from);
    let (Ok(power), true) = (power, has_decimals || is_integer) else { return ColumnType::Double };

    let places = (fraction.len() as i64 - power).max(0);
    let whole_digits = (whole.trim_start_matches('0').len() as i64 + power).max(0);
    let significant = mantissa.trim_matches(['0', '.']).bytes().filter(u8::is_ascii_digit).count();
    let is_ordinary = places <= PLACES_MAX && whole_digits <= i64::from(PRECISION_MAX) - PLACES_MAX;
    let is_decimal = whole.bytes().all(|it| it.is_ascii_digit())
        && whole_digits + places <= i64::from(PRECISION_MAX)
        && (is_ordinary || is_integer || significant > DOUBLE_DIGITS_MAX);
    let decimal = ColumnType::decimal(PRECISION_MAX.into(), places).filter(|_| is_decimal);
    decimal.unwrap_or(ColumnType::Double)
}

/// Recognizes only ISO 8601 with dashes, so that IDs and version numbers stay text. JSON has no
/// number for `NaN` and the infinities, so programs write them as strings.
fn string(text: &str) -> ColumnType {
    match text.as_bytes() {
        b"NaN" | b"Infinity" | b"-Infinity" | b"inf" | b"-inf" => ColumnType::Double,
        [_, _, _, _, b'-', _, _, b'-', _, _] if scalars::date(text).is_some() => ColumnType::Date,
        [_, _, _, _, b'-', _, _, b'-', _, _, _, _, _, b':', ..]
            if scalars::timestamp(text).is_some() =>
        {
            ColumnType::Timestamp
        }
        _ => ColumnType::Text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_a_decimal_unless_only_a_double_has_its_range() {
        for (text, expected) in [
            ("-8.50", "decimal(38, 2)"),
            ("1e-05", "decimal(38, 5)"),
            ("1.5E+3", "decimal(38, 0)"),
            ("12345678901234567890.123", "decimal(38, 3)"),
            ("0.1234567890123456789012", "decimal(38, 22)"),
            ("1.2345678901234567e-05", "double"),
            ("1e30", "double"),
            ("1e99999", "double"),
            ("NaN", "double"),
        ] {
            assert_eq!(number(text, true).to_string(), expected, "{text}");
        }
    }

    #[test]
    fn a_number_in_a_string_counts_only_beside_numbers() {
        let mut inference = Inference { has_decimals: true, ..Inference::default() };
        inference.add_json(br#"{"o":{"n":9},"word":9,"code":9,"strings":"9"}"#);
        inference.add_json(br#"{"o":{"n":"10.5"},"word":"n/a","code":"010","strings":"10"}"#);
        assert_eq!(Vec::from_iter(inference.resolve_numbers()), ["code", "word"]);
        assert_eq!(
            ColumnType::Struct(inference.finish()).to_string(),
            "struct<o struct<n decimal(38, 1)>, word text, code text, strings text>"
        );
    }

    #[test]
    fn types_widen_to_hold_every_sampled_value() {
        let mut inference = Inference::default();
        for json in [
            r#"{"n":1,"x":1,"big":1,"at":"2026-01-02","id":"20260102","mixed":1,"o":{"a":null},"e":{}}"#,
            r#"{"n":2,"x":1.5,"big":18446744073709551615,"at":"2026-01-02T03:04:05+01:00","mixed":"a"}"#,
            r#"{"x":"-Infinity","id":"NaN","o":{"a":[1],"a":[2.5],"b":true},"none":null}"#,
        ] {
            assert!(inference.add_json(json.as_bytes()));
        }
        assert!(!inference.add_json(b"[1]") && !inference.add_json(br#"{"cut":1"#));
        assert_eq!(
            ColumnType::Struct(inference.finish()).to_string(),
            "struct<n bigint, x double, big decimal(38, 0), at timestamp, id text, mixed text, \
             o struct<a double[], b boolean>, e text, none text>"
        );
    }
}
