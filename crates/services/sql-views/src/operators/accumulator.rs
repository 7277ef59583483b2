//! The state of aggregate functions, from which any row can be taken back exactly.
//!
//! DataFusion's accumulators are not used: their state has no stable format, most cannot take back
//! a row, and their sums of floats would drift.

use std::collections::BTreeMap;

use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, DecimalType as _, Float64Type, Int64Type, i256,
};
use datafusion::arrow::temporal_conversions::timestamp_us_to_datetime;
use keld_sql_engine::Result;
use keld_sql_engine::types::ColumnType;
use serde::{Deserialize, Serialize};

use super::exact_sum::{ExactSum, grow};

/// The longest result of `array_agg`. The state stores it as a JSON string, in one record.
const ARRAY_BYTES_MAX: usize = 4 << 20;

/// An aggregate function.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    /// The variance, or its square root. A sample has one degree of freedom fewer.
    Variance {
        is_sample: bool,
        is_root: bool,
    },
    /// `first_value`, whose values are [ordered](Value::ordered). So are those of the next two.
    First,
    Last,
    ArrayAgg {
        is_distinct: bool,
    },
    /// `percentile_cont` at this fraction.
    Percentile(f64),
}

/// One call of an aggregate function.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) function: Function,
    /// Whether each distinct value is stored with its count. `DISTINCT` needs that, and so do `min`
    /// and `max` if rows can be taken back.
    pub(crate) keeps_values: bool,
    /// Whether rows can be taken back.
    pub(crate) is_updating: bool,
    pub(crate) shared_values: Option<SharedValues>,
    pub(crate) argument: ColumnType,
    pub(crate) result: ColumnType,
    /// The decimal places that the argument has gained since the state began.
    pub(crate) added_places: u32,
}

/// The place of a call among the `DISTINCT` calls that have the same argument, and whose rows are
/// never taken back. Each of their values is stored once, with a bit for each call that has seen it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedValues {
    /// The index of the first of these calls.
    pub(crate) first_call: usize,
    pub(crate) bit: i64,
}

/// A non-null argument. Its order is that of the SQL values.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    /// An integer, a boolean, a date, a timestamp, an unscaled decimal, or [`float_order`].
    #[serde(rename = "n")]
    Number(i128),
    /// A number and the [rest](Value::split) of its later places.
    #[serde(rename = "f")]
    Finer(i128, i64),
    #[serde(rename = "t")]
    Text(String),
}

/// The state of one call in one group, or a change of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Accumulator {
    #[serde(rename = "c")]
    count: i64,
    #[serde(rename = "s", skip_serializing_if = "is_default")]
    sum: i128,
    /// The sum of the rests of [`Value::Finer`].
    #[serde(rename = "p", skip_serializing_if = "is_default")]
    rests: i128,
    #[serde(rename = "f", skip_serializing_if = "is_default")]
    floats: ExactSum,
    #[serde(rename = "q", skip_serializing_if = "is_default")]
    squares: ExactSum,
    /// The result of a call that [reads all values](Call::reads_all_values), as JSON.
    #[serde(rename = "r", skip_serializing_if = "is_default")]
    summary: Option<String>,
    #[serde(rename = "e", skip_serializing_if = "is_default")]
    pub(crate) extreme: Option<Value>,
    /// In a change, whether `extreme` is that of all rows, because a value was taken back.
    #[serde(skip)]
    pub(crate) replaces_extreme: bool,
    /// The number of rows with each value that has not been [counted](Self::count).
    #[serde(rename = "v", skip_serializing_if = "is_default", with = "pairs")]
    pub(crate) values: BTreeMap<Value, i64>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// JSON objects have only string keys, so the map is stored as a list.
mod pairs {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::{BTreeMap, Value};

    pub(super) fn serialize<S: Serializer>(
        map: &BTreeMap<Value, i64>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.collect_seq(map)
    }

    pub(super) fn deserialize<'d, D: Deserializer<'d>>(
        input: D,
    ) -> Result<BTreeMap<Value, i64>, D::Error> {
        Vec::deserialize(input).map(BTreeMap::from_iter)
    }
}

/// Maps the bits of a float to an integer in the same order, and back.
fn float_order(bits: i64) -> i64 {
    bits ^ ((bits >> 63).cast_unsigned() >> 1).cast_signed()
}

fn float(number: i128) -> f64 {
    f64::from_bits(float_order(number as i64).cast_unsigned())
}

/// The values of an array whose type is that of a [`ColumnType`] other than bytes, list or struct.
pub(crate) fn values(array: &ArrayRef) -> Result<Vec<Option<Value>>> {
    let number = |number: Option<i64>| number.map(|it| Value::Number(it.into()));
    Ok(match array.data_type() {
        DataType::Utf8 => {
            array.as_string::<i32>().iter().map(|it| it.map(|it| Value::Text(it.into()))).collect()
        }
        DataType::Decimal128(..) => {
            array.as_primitive::<Decimal128Type>().iter().map(|it| it.map(Value::Number)).collect()
        }
        DataType::Float64 => {
            let floats = array.as_primitive::<Float64Type>().iter();
            floats.map(|it| number(it.map(|it| float_order(it.to_bits().cast_signed())))).collect()
        }
        _ => {
            cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().iter().map(number).collect()
        }
    })
}

/// The JSON of a timestamp in Unix microseconds.
pub(crate) fn timestamp_json(micros: i64) -> String {
    let time = timestamp_us_to_datetime(micros).unwrap_or_default();
    format!("\"{}\"", time.and_utc().to_rfc3339())
}

impl Value {
    /// A JSON value of any type that sorts by `key`: the key in hexadecimal, a space and the JSON.
    pub(crate) fn ordered(key: &[u8], json: &[u8]) -> Self {
        let mut text = hex::encode(key);
        text.push(' ');
        text.push_str(&String::from_utf8_lossy(json));
        Self::Text(text)
    }

    /// The JSON of an [ordered](Self::ordered) value.
    pub(crate) fn ordered_json(&self) -> &str {
        match self {
            Self::Text(text) => text.split_once(' ').map_or("null", |(_, json)| json),
            Self::Number(_) | Self::Finer(..) => "null",
        }
    }

    fn of_float(float: f64) -> Self {
        Self::Number(float_order(float.to_bits().cast_signed()).into())
    }
}

impl Call {
    /// Whether each change of a group computes the result from all of its values.
    pub(crate) fn reads_all_values(&self) -> bool {
        matches!(self.function, Function::ArrayAgg { .. } | Function::Percentile(_))
    }

    /// Whether `value` replaces `extreme` as the result of `min` or `max`.
    fn prefers(&self, value: &Value, extreme: Option<&Value>) -> bool {
        match self.function {
            Function::Min | Function::First => extreme.is_none_or(|extreme| value < extreme),
            Function::Max | Function::Last => extreme.is_none_or(|extreme| value > extreme),
            _ => false,
        }
    }

    fn json(&self, value: &Value) -> String {
        match (value, &self.result) {
            (Value::Text(text), _) => serde_json::Value::from(text.as_str()).to_string(),
            (Value::Finer(..), _) => self.json(&self.restored(value)),
            (Value::Number(number), ColumnType::Boolean) => (*number != 0).to_string(),
            (Value::Number(number), ColumnType::Double) => format!("\"{:e}\"", float(*number)),
            (Value::Number(number), ColumnType::Decimal(_, scale)) => {
                Decimal128Type::format_decimal(*number, u8::MAX, *scale)
            }
            (Value::Number(micros), ColumnType::Timestamp) => timestamp_json(*micros as i64),
            (Value::Number(number), _) => number.to_string(),
        }
    }
}

impl Accumulator {
    /// Adds a row's argument, or takes it back if `weight` is -1.
    pub(crate) fn add(&mut self, call: &Call, value: Value, weight: i64) {
        if call.keeps_values {
            *self.values.entry(value).or_default() += weight;
        } else {
            self.count(call, &value, weight);
        }
    }

    /// Makes `value` part of the result, or removes it. The caller replaces a removed extreme.
    pub(crate) fn count(&mut self, call: &Call, value: &Value, weight: i64) {
        self.count += weight;
        match (call.function, value) {
            (Function::Sum | Function::Avg, Value::Number(number))
                if call.argument == ColumnType::Double =>
            {
                self.floats.add(float(*number), weight);
            }
            (Function::Sum | Function::Avg, Value::Number(number)) => {
                self.sum = self.sum.wrapping_add(number.wrapping_mul(weight.into()));
            }
            (Function::Sum | Function::Avg, Value::Finer(number, rest)) => {
                self.sum = self.sum.wrapping_add(number.wrapping_mul(weight.into()));
                self.rests += i128::from(*rest) * i128::from(weight);
            }
            (Function::Variance { .. }, Value::Number(number)) => {
                let value = float(*number);
                self.floats.add(value, weight);
                for part in exact_product(value, value) {
                    self.squares.add(part, weight);
                }
            }
            _ if weight > 0 => self.offer(call, value),
            _ => {}
        }
    }

    /// Makes `value` the extreme if it exceeds the present one.
    pub(crate) fn offer(&mut self, call: &Call, value: &Value) {
        if call.prefers(value, self.extreme.as_ref()) {
            self.extreme = Some(value.clone());
        }
    }

    pub(crate) fn merge(&mut self, call: &Call, other: &Self) {
        self.count += other.count;
        self.sum = self.sum.wrapping_add(other.sum);
        self.rests += other.rests;
        self.floats.merge(&other.floats);
        self.squares.merge(&other.squares);
        if other.replaces_extreme {
            self.extreme = None;
        }
        other.extreme.iter().for_each(|value| self.offer(call, value));
        for (value, weight) in &other.values {
            *self.values.entry(value.clone()).or_default() += weight;
        }
    }

    /// Computes the result of a call that reads all values, from the number of rows with each.
    pub(crate) fn summarize(&mut self, call: &Call, values: &BTreeMap<Value, i64>) {
        let is_distinct = call.function == Function::ArrayAgg { is_distinct: true };
        let rows = values.iter().flat_map(|(value, rows)| {
            let rows = usize::try_from(*rows).unwrap_or(0);
            std::iter::repeat_n(value, if is_distinct { rows.min(1) } else { rows })
        });

        self.summary = match call.function {
            Function::Percentile(_) if call.argument != ColumnType::Double => {
                decimal_median(rows.map(|it| call.restored(it))).map(|it| call.json(&it))
            }
            Function::Percentile(fraction) => {
                percentile(rows, fraction).map(|it| call.json(&Value::of_float(it)))
            }
            _ => Some(array(rows)),
        };
    }

    fn variance(&self, is_sample: bool) -> Option<f64> {
        let count = self.count as f64;
        let degrees = count - f64::from(u8::from(is_sample));
        if degrees <= 0.0 {
            return None;
        }
        if !self.squares.is_finite() {
            return Some(f64::NAN);
        }

        // The count times the sum of squares, minus the squared sum. The two can be nearly equal.
        let scaled = self.squares.partials().map(|it| exact_product(it, count));
        let squared = self
            .floats
            .partials()
            .flat_map(|one| self.floats.partials().map(move |other| exact_product(-one, other)));
        let mut difference = Vec::new();
        scaled.chain(squared).flatten().for_each(|part| grow(&mut difference, part));
        Some(difference.iter().sum::<f64>().abs() / (count * degrees))
    }

    /// The result as JSON.
    pub(crate) fn result(&self, call: &Call) -> String {
        let of_float = Value::of_float;
        let sum = || call.joined(self.sum, self.rests);
        let value = match (call.function, &call.argument, &call.result) {
            (Function::Count, ..) => return self.count.to_string(),
            _ if self.count == 0 => None,
            (Function::Min | Function::Max, ..) => {
                self.extreme.as_ref().map(|it| call.restored(it))
            }
            (Function::First | Function::Last, ..) => {
                return self.extreme.as_ref().map_or("null", Value::ordered_json).to_owned();
            }
            (Function::ArrayAgg { .. } | Function::Percentile(_), ..) => {
                return self.summary.as_deref().unwrap_or("null").to_owned();
            }
            (Function::Variance { is_sample, is_root }, ..) => {
                self.variance(is_sample).map(|it| of_float(if is_root { it.sqrt() } else { it }))
            }
            (Function::Sum, ColumnType::Double, _) => Some(of_float(self.floats.total())),
            (Function::Avg, ColumnType::Double, _) => {
                Some(of_float(self.floats.total() / self.count as f64))
            }
            (Function::Avg, ColumnType::Decimal(_, given), ColumnType::Decimal(_, wanted)) => {
                let factor = i256::from(10).wrapping_pow(wanted.abs_diff(*given).into());
                let scaled = i256::from_i128(sum()).wrapping_mul(factor);
                Some(Value::Number(scaled.wrapping_div(self.count.into()).as_i128()))
            }
            (Function::Avg, ..) => Some(of_float(sum() as f64 / self.count as f64)),
            (Function::Sum, ..) => Some(Value::Number(sum())),
        };
        value.map_or_else(|| "null".to_owned(), |value| call.json(&value))
    }
}

/// The rounded product, and its rounding error.
fn exact_product(one: f64, other: f64) -> [f64; 2] {
    let product = one * other;
    [product, one.mul_add(other, -product)]
}

/// Interpolates between the two sorted floats around `fraction` of `rows`.
fn percentile<'v>(rows: impl Iterator<Item = &'v Value> + Clone, fraction: f64) -> Option<f64> {
    let position = fraction * rows.clone().count().checked_sub(1)? as f64;
    let mut floats = rows.skip(position as usize).filter_map(|value| match value {
        Value::Number(number) => Some(float(*number)),
        Value::Finer(..) | Value::Text(_) => None,
    });

    let lower = floats.next()?;
    let upper = floats.next().filter(|upper| position.fract() > 0.0 && *upper != lower);
    Some(upper.map_or(lower, |upper| lower + (upper - lower) * position.fract()))
}

/// The middle of sorted decimals, in their scale.
fn decimal_median(rows: impl Iterator<Item = Value> + Clone) -> Option<Value> {
    let last = rows.clone().count().checked_sub(1)?;
    match (rows.clone().nth(last / 2)?, rows.clone().nth(last.div_ceil(2))?) {
        (Value::Number(lower), Value::Number(upper)) => Some(Value::Number(lower.midpoint(upper))),
        _ => None,
    }
}

/// The JSON array of [ordered](Value::ordered) values. One that is too long becomes a string, which
/// does not fit its column, so the group's row is a bad record until it is short enough again.
fn array<'v>(rows: impl Iterator<Item = &'v Value>) -> String {
    let mut json = String::from("[");
    for value in rows {
        json.push_str(if json.len() == 1 { "" } else { "," });
        json.push_str(value.ordered_json());
        if json.len() > ARRAY_BYTES_MAX {
            return format!("\"an array of more than {} MiB\"", ARRAY_BYTES_MAX >> 20);
        }
    }
    json + "]"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variance_is_exact_far_from_zero_and_after_rows_are_taken_back() {
        let call = Call {
            function: Function::Variance { is_sample: true, is_root: false },
            keeps_values: false,
            is_updating: true,
            shared_values: None,
            argument: ColumnType::Double,
            result: ColumnType::Double,
            added_places: 0,
        };
        let mut accumulator = Accumulator::default();
        for (value, weight) in [(1e200, 1), (1e12 + 1.0, 1), (1e12 + 2.0, 1), (1e200, -1)] {
            accumulator.add(&call, Value::of_float(value), weight);
        }
        assert_eq!(accumulator.variance(true), Some(0.5));
        assert_eq!(accumulator.variance(false), Some(0.25));
    }

    #[test]
    fn floats_keep_their_order_as_values() {
        let floats = [f64::NEG_INFINITY, -2.5, -0.5, 0.0, 1e-300, 7.0];
        let numbers = floats.map(|it| i128::from(float_order(it.to_bits().cast_signed())));
        assert!(numbers.is_sorted());
        assert_eq!(numbers.map(float), floats);
    }
}
