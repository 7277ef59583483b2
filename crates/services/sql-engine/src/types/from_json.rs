//! Infers column types from JSON values.

use std::collections::HashMap;

use jiter::{Jiter, JiterResult, Peek};
use keld_schemas::{Leaf, Node, TypeTree};
use serde_json::Value;

use super::from_tree::SqlType;
use super::scalars;
use super::{Column, ColumnType, DEPTH_MAX, FIELDS_MAX, PRECISION_MAX};

/// A nested object with more fields than this is taken for a map, and becomes JSON text.
pub(crate) const NESTED_FIELDS_MAX: usize = 100;

/// The columns of the JSON objects seen so far.
#[derive(Debug, Default)]
pub(crate) struct Inference {
    columns: Vec<Column>,
    positions: HashMap<String, usize>,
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
        let fields =
            object(&mut parser, fields, types, 0).and_then(|it| parser.finish().map(|()| it));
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

    /// The columns in the order of their first appearance.
    pub(crate) fn finish(mut self) -> Vec<Column> {
        let mut budget = FIELDS_MAX - self.columns.len();
        self.columns.iter_mut().for_each(|it| settle(&mut it.column_type, &mut budget));
        self.columns
    }
}

fn collapse_maps(column_type: &mut ColumnType) {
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

/// Replaces unknown types, empty structs and the structs beyond `budget` fields with text.
fn settle(column_type: &mut ColumnType, budget: &mut usize) {
    match column_type {
        ColumnType::Struct(fields) if (1..=*budget).contains(&fields.len()) => {
            *budget -= fields.len();
            fields.iter_mut().for_each(|field| settle(&mut field.column_type, budget));
        }
        ColumnType::List(item) => settle(item, budget),
        ColumnType::Struct(_) | ColumnType::Unknown => *column_type = ColumnType::Text,
        _ => {}
    }
}

fn object(
    parser: &mut Jiter<'_>,
    first: Option<String>,
    types: &TypeTree,
    depth: usize,
) -> JiterResult<Vec<Column>> {
    let (mut fields, mut key) = (Vec::new(), first);
    while let Some(name) = key {
        let peek = parser.peek()?;
        let column_type = value(parser, peek, types.field(&name), depth + 1)?;
        if fields.len() < FIELDS_MAX {
            fields.push(Column::new(name, column_type));
        }
        key = parser.next_key()?.map(str::to_owned);
    }
    Ok(fields)
}

fn value(
    parser: &mut Jiter<'_>,
    peek: Peek,
    types: &TypeTree,
    depth: usize,
) -> JiterResult<ColumnType> {
    if let Some(leaf) = types.leaf() {
        let start = parser.current_index();
        let shown = match value(parser, peek, &TypeTree::Unknown, depth)? {
            // The `NaN` of a decimal must not round the other values of its column.
            ColumnType::Double if peek == Peek::String => ColumnType::Text,
            shown => shown,
        };
        return Ok(typed(parser.slice_to_current(start), leaf).unwrap_or(shown));
    }

    Ok(match peek {
        Peek::Null => parser.known_null().map(|()| ColumnType::Unknown)?,
        Peek::True | Peek::False => parser.known_bool(peek).map(|_| ColumnType::Boolean)?,
        Peek::String => string(parser.known_str()?),
        Peek::Array | Peek::Object if depth > DEPTH_MAX => {
            parser.known_skip(peek).map(|()| ColumnType::Text)?
        }
        Peek::Array => {
            let (mut item, mut next) = (ColumnType::Unknown, parser.known_array()?);
            let mut index = 0;
            while let Some(peek) = next {
                item.widen(value(parser, peek, types.item(index), depth + 1)?);
                index += 1;
                collapse_maps(&mut item);
                next = parser.array_step()?;
            }
            ColumnType::List(Box::new(item))
        }
        Peek::Object => {
            let first = parser.known_object()?.map(str::to_owned);
            let fields = object(parser, first, types, depth)?;
            if fields.len() > NESTED_FIELDS_MAX {
                return Ok(ColumnType::Text);
            }
            // Widening merges repeated keys.
            let mut merged = ColumnType::Struct(Vec::new());
            merged.widen(ColumnType::Struct(fields));
            merged
        }
        _ => number(&String::from_utf8_lossy(parser.known_number_bytes(peek)?)),
    })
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

fn number(text: &str) -> ColumnType {
    let digits = text.trim_start_matches('-');
    if text.parse::<i64>().is_ok() {
        ColumnType::BigInt
    } else if digits.len() <= usize::from(PRECISION_MAX)
        && digits.bytes().all(|it| it.is_ascii_digit())
    {
        ColumnType::Decimal(PRECISION_MAX, 0)
    } else {
        ColumnType::Double
    }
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
