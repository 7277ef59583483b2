//! Decodes JSON objects into Arrow arrays. Fields without a column are skipped, not decoded.
//!
//! Arrow's own builders cannot take back a row, which skipping a bad record needs.

use std::collections::HashMap;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int64Array,
    ListArray, StringArray, StructArray, TimestampMicrosecondArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::Field;
use datafusion::arrow::error::ArrowError;
use jiter::{Jiter, JiterError, NumberInt, Peek};
use keld_schemas::json::simple_length;
use keld_schemas::{Leaf, LogicalType, TimeUnit, TypeTree, UnlikelyTime};

use super::object_shape::{ObjectShape, simple_decimal, simple_integer};
use super::type_search::Misfit;
use crate::table::Encodings;
use crate::types::{Column, ColumnType, PATH_SEPARATOR, PRECISION_MAX, UTC, scalars};

mod encoded;
mod errors;
pub(super) mod typed;

use errors::{DecodeError, excerpt};

/// Up to this number of columns, comparing names is faster than hashing them.
const LINEAR_SEARCH_MAX: usize = 24;

/// The years 0 to 9999, in days and in milliseconds since the epoch.
const DAYS: Range<i64> = -719_528..2_932_897;
const MILLIS: Range<i64> = -62_167_219_200_000..253_402_300_800_000;

/// The unit of a number in a timestamp column, unless its record or its source has another.
const PLAIN_TIME: LogicalType = LogicalType::Timestamp(TimeUnit::Millis);

/// Builds one array per column from JSON objects.
#[derive(Debug)]
pub struct JsonColumns {
    columns: Vec<ColumnBuilder>,
    positions: HashMap<String, usize>,
    rows: usize,
    shape: ObjectShape,
    /// Whether a field without a column is an error.
    reports_fields: bool,
    /// The cause of the last error, if a wider type would avoid it.
    pub(super) misfit: Option<Misfit>,
}

/// How all columns of a table read their values.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ColumnRules {
    /// Whether an unknown field of a struct is an error.
    pub(super) reports_fields: bool,
    /// Whether a typed value may lose digits or its time of day. Only a declaration asks for that.
    pub(super) may_round: bool,
    /// Whether the types are a guess, so that no value is changed to fit its column.
    pub(super) may_widen: bool,
    /// Whether a record's own types apply to text columns. A table that was described without such
    /// types keeps its texts.
    pub(super) converts_texts: bool,
}

#[derive(Debug)]
struct ColumnBuilder {
    name: String,
    column_type: ColumnType,
    rules: ColumnRules,
    /// The type of a value whose record declares none.
    encoding: Option<Leaf>,
    is_valid: Vec<bool>,
    values: Values,
}

#[derive(Debug)]
enum Values {
    /// Booleans, integers, dates and timestamps.
    Integers(Vec<i64>),
    Floats(Vec<f64>),
    Decimals(Vec<i128>),
    /// The start of each value followed by the end of the last, and the bytes.
    Bytes(Vec<i32>, Vec<u8>),
    List(Vec<i32>, Box<ColumnBuilder>),
    Struct(JsonColumns),
}

impl JsonColumns {
    /// Creates empty columns.
    pub fn new(columns: &[Column]) -> Self {
        Self::with_rules(columns, ColumnRules::default(), false)
    }

    /// Like [`new`](Self::new). With `reports_fields`, an unknown top-level field is an error.
    pub(super) fn with_rules(columns: &[Column], rules: ColumnRules, reports_fields: bool) -> Self {
        let builder = |it: &Column| ColumnBuilder::new(&it.name, &it.column_type, rules);
        Self {
            columns: columns.iter().map(builder).collect(),
            positions: columns.iter().map(|it| it.name.clone()).zip(0..).collect(),
            rows: 0,
            shape: ObjectShape::default(),
            reports_fields,
            misfit: None,
        }
    }

    /// Gives each column the encoding of its path, which starts with `prefix`.
    pub(super) fn set_encodings(&mut self, encodings: &Encodings, prefix: &str) {
        for column in &mut self.columns {
            let path = format!("{prefix}{}", column.name);
            column.set_encoding(encodings, &path);
        }
    }

    /// Appends the object `json` as a row. After an error the columns are unchanged.
    pub fn push(&mut self, json: &[u8]) -> Result<(), String> {
        self.push_with_types(json, &TypeTree::Unknown)
    }

    /// Like [`push`](Self::push), for an object whose record gives its `types`.
    pub(super) fn push_with_types(&mut self, json: &[u8], types: &TypeTree) -> Result<(), String> {
        let types = Some(types).filter(|it| !it.is_uniform());
        let rows = self.rows;
        if self.push_known_shape(json, types).is_some() {
            return Ok(());
        }
        self.truncate(rows);
        let mut parser = Jiter::new(json).with_allow_inf_nan();
        if parser.peek().ok() != Some(Peek::Object) {
            return Err(match json {
                [] => "the value is empty, but not null".to_owned(),
                _ => format!("the value is not a JSON object: {}", excerpt(json)),
            });
        }
        let learned = self.shape.reset().then_some(json);
        let decoded = self
            .object(&mut parser, types, learned)
            .and_then(|end| parser.finish().map(|()| end).map_err(Into::into));
        let decoded = decoded
            .map(|end| learned.into_iter().for_each(|json| self.shape.complete(&json[end..])));
        decoded.map_err(|error| self.reject(rows, error))
    }

    /// Appends a row of nulls.
    pub fn push_nulls(&mut self) {
        self.columns.iter_mut().for_each(ColumnBuilder::push_null);
        self.rows += 1;
    }

    /// Returns the arrays, and starts new ones.
    pub fn finish(&mut self) -> Result<Vec<ArrayRef>, ArrowError> {
        self.rows = 0;
        self.columns.iter_mut().map(ColumnBuilder::finish).collect()
    }

    /// Returns `None` if the object has another shape or any fault, which the full parser then finds.
    fn push_known_shape(&mut self, json: &[u8], types: Option<&TypeTree>) -> Option<()> {
        let Self { shape, columns, rows, .. } = self;
        shape.walk(json, |rest, position| {
            let length = match position {
                Some(position) => columns[position].set_simple_number(*rows, rest),
                None => simple_length(rest),
            };
            if length.is_some() {
                return length;
            }

            let mut parser = Jiter::new(rest).with_allow_inf_nan();
            let peek = parser.peek().ok()?;
            match position {
                Some(position) => columns[position].set(*rows, &mut parser, peek, types).ok()?,
                None => parser.known_skip(peek).ok()?,
            }
            Some(parser.current_index())
        })?;
        self.end_row();
        Some(())
    }

    /// Appends an object, and returns the end of its last value. If `learned` is the parser's text,
    /// it also adds the values to the shape.
    fn object(
        &mut self,
        parser: &mut Jiter<'_>,
        types: Option<&TypeTree>,
        learned: Option<&[u8]>,
    ) -> Result<usize, DecodeError> {
        let (mut key, mut end) = (parser.known_object()?, 0);
        while let Some(name) = key {
            let position = self.position(name);
            if position.is_none() && self.reports_fields {
                let name = name.to_owned();
                let peek = parser.peek()?;
                let start = parser.current_index();
                parser.known_skip(peek)?;
                return Err(DecodeError::unknown_field(&name, parser.slice_to_current(start)));
            }
            let peek = parser.peek()?;
            if let Some(json) = learned {
                self.shape.add_value(&json[end..parser.current_index()], position);
            }
            match position {
                Some(position) => self.columns[position].set(self.rows, parser, peek, types)?,
                None => parser.known_skip(peek)?,
            }
            end = parser.current_index();
            key = parser.next_key()?;
        }
        self.end_row();
        Ok(end)
    }

    /// The column of the field `name`.
    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        if self.columns.len() <= LINEAR_SEARCH_MAX {
            self.columns.iter().position(|column| column.name == name)
        } else {
            self.positions.get(name).copied()
        }
    }

    fn end_row(&mut self) {
        let rows = self.rows;
        let missing = self.columns.iter_mut().filter(|column| column.is_valid.len() == rows);
        missing.for_each(ColumnBuilder::push_null);
        self.rows += 1;
    }

    fn truncate(&mut self, rows: usize) {
        self.rows = rows;
        self.columns.iter_mut().for_each(|column| column.truncate(rows));
    }
}

impl ColumnBuilder {
    fn new(name: &str, column_type: &ColumnType, rules: ColumnRules) -> Self {
        let values = match column_type {
            ColumnType::Boolean | ColumnType::BigInt | ColumnType::Date | ColumnType::Timestamp => {
                Values::Integers(Vec::new())
            }
            ColumnType::Double => Values::Floats(Vec::new()),
            ColumnType::Decimal(..) => Values::Decimals(Vec::new()),
            ColumnType::Unknown | ColumnType::Text | ColumnType::Bytes => {
                Values::Bytes(vec![0], Vec::new())
            }
            ColumnType::List(item) => Values::List(vec![0], Box::new(Self::new("", item, rules))),
            ColumnType::Struct(it) => {
                Values::Struct(JsonColumns::with_rules(it, rules, rules.reports_fields))
            }
        };
        Self {
            name: name.to_owned(),
            column_type: column_type.clone(),
            rules,
            encoding: None,
            is_valid: Vec::new(),
            values,
        }
    }

    fn set_encoding(&mut self, encodings: &Encodings, path: &str) {
        match &mut self.values {
            Values::List(_, items) => items.set_encoding(encodings, path),
            Values::Struct(fields) => {
                fields.set_encodings(encodings, &format!("{path}{PATH_SEPARATOR}"));
            }
            _ => self.encoding = encodings.get(path).map(|it| it.leaf()),
        }
    }

    /// Sets the value of the last row, whose object has the types `parent`. The last of repeated
    /// keys wins.
    fn set(
        &mut self,
        row: usize,
        parser: &mut Jiter<'_>,
        peek: Peek,
        parent: Option<&TypeTree>,
    ) -> Result<(), DecodeError> {
        if self.is_valid.len() > row {
            self.truncate(row);
        }

        let types = parent.map(|it| it.field(&self.name)).filter(|it| !it.is_uniform());
        self.push(parser, peek, types).map_err(|error| error.within(&self.name))
    }

    /// Like [`Self::set`], if this is a `bigint` or a decimal and `json` starts with a short number
    /// that fits. Returns the number's length.
    fn set_simple_number(&mut self, row: usize, json: &[u8]) -> Option<usize> {
        let length = match (&mut self.values, &self.column_type) {
            (Values::Integers(values), ColumnType::BigInt) if values.len() == row => {
                let (value, length) = simple_integer(json)?;
                values.push(value);
                length
            }
            // A plain number means itself in every encoding of a decimal.
            (Values::Decimals(values), ColumnType::Decimal(PRECISION_MAX, scale))
                if values.len() == row =>
            {
                let (value, length) = simple_decimal(json, *scale)?;
                values.push(value);
                length
            }
            _ => return None,
        };
        self.is_valid.push(true);
        Some(length)
    }

    /// Appends a value. `types` is `None` if its record declares no encoding in it.
    fn push(
        &mut self,
        parser: &mut Jiter<'_>,
        peek: Peek,
        types: Option<&TypeTree>,
    ) -> Result<(), DecodeError> {
        if peek == Peek::Null {
            self.push_null();
            return Ok(parser.known_null()?);
        }

        match (types, &self.encoding) {
            (None, None) => self.push_plain(parser, peek, None),
            _ => self.push_encoded(parser, peek, types),
        }
    }

    /// Appends a value as what its JSON shows. `types` apply to its items and fields.
    fn push_plain(
        &mut self,
        parser: &mut Jiter<'_>,
        peek: Peek,
        types: Option<&TypeTree>,
    ) -> Result<(), DecodeError> {
        let start = parser.current_index();
        if self.push_value(parser, peek, types)?.is_none() {
            if parser.current_index() == start {
                parser.known_skip(peek)?;
            }
            return Err(self.mismatch(parser.slice_to_current(start)));
        }
        self.is_valid.push(true);
        Ok(())
    }

    /// Returns `None` if the value does not fit the column.
    fn push_value(
        &mut self,
        parser: &mut Jiter<'_>,
        peek: Peek,
        types: Option<&TypeTree>,
    ) -> Result<Option<()>, DecodeError> {
        let may_widen = self.rules.may_widen;
        Ok(match (&mut self.values, &self.column_type) {
            (Values::Integers(values), ColumnType::Date) if may_widen && peek == Peek::String => {
                let day = Some(parser.known_str()?).filter(|text| !text.contains(':'));
                day.and_then(scalars::date).map(|days| values.push(days.into()))
            }
            (Values::Integers(values), column_type) => {
                integer(parser, peek, column_type)?.map(|value| values.push(value))
            }
            (Values::Floats(values), _) if peek.is_num() => {
                values.push(parser.known_float(peek)?);
                Some(())
            }
            (Values::Floats(values), _) => {
                scalar(parser, peek)?.and_then(|it| it.parse().ok()).map(|value| values.push(value))
            }
            (Values::Decimals(values), ColumnType::Decimal(precision, scale)) => {
                scalar(parser, peek)?
                    .filter(|text| !may_widen || scalars::places(text) <= i64::from(*scale))
                    .and_then(|text| scalars::decimal(text, *precision, *scale))
                    .map(|value| values.push(value))
            }
            (Values::Bytes(offsets, bytes), ColumnType::Bytes) if peek == Peek::String => {
                let decoded = keld_types::base64::decode(parser.known_str()?);
                decoded.and_then(|decoded| append(offsets, bytes, &decoded))
            }
            (Values::Bytes(..), ColumnType::Bytes) => None,
            (Values::Bytes(..), ColumnType::Unknown) if may_widen => None,
            (Values::Bytes(offsets, bytes), _) if peek == Peek::String => {
                append(offsets, bytes, parser.known_str()?.as_bytes())
            }
            (Values::Bytes(offsets, bytes), _) => {
                let start = parser.current_index();
                parser.known_skip(peek)?;
                let text = std::str::from_utf8(parser.slice_to_current(start)).ok();
                text.and_then(|text| append(offsets, bytes, text.as_bytes()))
            }
            (Values::List(offsets, items), _) if peek == Peek::Array => {
                let mut next = parser.known_array()?;
                let mut index = 0;
                while let Some(peek) = next {
                    items
                        .push(parser, peek, types.map(|it| it.item(index)))
                        .map_err(DecodeError::in_list)?;
                    index += 1;
                    next = parser.array_step()?;
                }
                i32::try_from(items.is_valid.len()).ok().map(|end| offsets.push(end))
            }
            (Values::Struct(fields), _) if peek == Peek::Object => {
                fields.object(parser, types, None).map(|_| Some(()))?
            }
            _ => None,
        })
    }

    fn push_null(&mut self) {
        self.is_valid.push(false);
        match &mut self.values {
            Values::Integers(values) => values.push(0),
            Values::Floats(values) => values.push(0.0),
            Values::Decimals(values) => values.push(0),
            Values::Bytes(offsets, _) | Values::List(offsets, _) => {
                offsets.push(offsets[offsets.len() - 1]);
            }
            Values::Struct(fields) => fields.push_nulls(),
        }
    }

    fn truncate(&mut self, rows: usize) {
        self.is_valid.truncate(rows);
        match &mut self.values {
            Values::Integers(values) => values.truncate(rows),
            Values::Floats(values) => values.truncate(rows),
            Values::Decimals(values) => values.truncate(rows),
            Values::Bytes(offsets, bytes) => {
                offsets.truncate(rows + 1);
                bytes.truncate(offsets[rows] as usize);
            }
            Values::List(offsets, items) => {
                offsets.truncate(rows + 1);
                items.truncate(offsets[rows] as usize);
            }
            Values::Struct(fields) => fields.truncate(rows),
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        let nulls =
            Some(NullBuffer::from(take(&mut self.is_valid))).filter(|it| it.null_count() > 0);
        let bounds = |it: &mut Vec<i32>| OffsetBuffer::new(std::mem::replace(it, vec![0]).into());
        Ok(match (&mut self.values, &self.column_type) {
            (Values::Integers(values), ColumnType::Boolean) => {
                Arc::new(BooleanArray::new(values.drain(..).map(|it| it != 0).collect(), nulls))
            }
            (Values::Integers(values), ColumnType::Date) => {
                Arc::new(Date32Array::new(values.drain(..).map(|it| it as i32).collect(), nulls))
            }
            (Values::Integers(values), ColumnType::Timestamp) => Arc::new(
                TimestampMicrosecondArray::new(take(values).into(), nulls).with_timezone(UTC),
            ),
            (Values::Integers(values), _) => Arc::new(Int64Array::new(take(values).into(), nulls)),
            (Values::Floats(values), _) => Arc::new(Float64Array::new(take(values).into(), nulls)),
            (Values::Decimals(values), decimal) => Arc::new(
                Decimal128Array::new(take(values).into(), nulls).with_data_type(decimal.arrow()),
            ),
            (Values::Bytes(offsets, bytes), ColumnType::Bytes) => {
                Arc::new(BinaryArray::try_new(bounds(offsets), take(bytes).into(), nulls)?)
            }
            (Values::Bytes(offsets, bytes), _) => {
                Arc::new(StringArray::try_new(bounds(offsets), take(bytes).into(), nulls)?)
            }
            (Values::List(offsets, items), _) => {
                let field = Arc::new(Field::new_list_field(items.column_type.arrow(), true));
                Arc::new(ListArray::try_new(field, bounds(offsets), items.finish()?, nulls)?)
            }
            (Values::Struct(fields), _) => {
                let field = |it: &ColumnBuilder| Field::new(&it.name, it.column_type.arrow(), true);
                let names = fields.columns.iter().map(field).collect();
                Arc::new(StructArray::try_new(names, fields.finish()?, nulls)?)
            }
        })
    }
}

/// Decodes a value of a type that is stored as an integer.
fn integer(parser: &mut Jiter<'_>, peek: Peek, of: &ColumnType) -> Result<Option<i64>, JiterError> {
    Ok(match (of, peek) {
        (ColumnType::Boolean, Peek::True | Peek::False) => Some(parser.known_bool(peek)?.into()),
        (ColumnType::Boolean, _) => {
            scalar(parser, peek)?.and_then(|text| text.parse::<bool>().ok()).map(i64::from)
        }
        (ColumnType::Date, Peek::String) => scalars::date(parser.known_str()?).map(i64::from),
        (ColumnType::Timestamp, Peek::String) => scalars::timestamp(parser.known_str()?),
        _ if peek.is_num() => {
            let text = parser.known_number_bytes(peek)?;
            let number = match NumberInt::try_from(text) {
                Ok(NumberInt::Int(number)) => Some(number),
                _ => std::str::from_utf8(text).ok().and_then(scalars::integer),
            };
            // An unlikely date or time means that the unit is another one.
            match of {
                ColumnType::Date => number.filter(|days| DAYS.contains(days)),
                ColumnType::Timestamp => number
                    .filter(|millis| UnlikelyTime::check(PLAIN_TIME, *millis).is_ok())
                    .map(|millis| millis * 1000),
                _ => number,
            }
        }
        _ => scalar(parser, peek)?.and_then(scalars::integer),
    })
}

/// The text of a number or a string.
fn scalar<'p>(parser: &'p mut Jiter<'_>, peek: Peek) -> Result<Option<&'p str>, JiterError> {
    Ok(match peek {
        Peek::String => Some(parser.known_str()?),
        _ if peek.is_num() => std::str::from_utf8(parser.known_number_bytes(peek)?).ok(),
        _ => None,
    })
}

fn append(offsets: &mut Vec<i32>, bytes: &mut Vec<u8>, value: &[u8]) -> Option<()> {
    offsets.push(i32::try_from(bytes.len() + value.len()).ok()?);
    bytes.extend_from_slice(value);
    Some(())
}

#[cfg(test)]
mod tests;
