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

/// Floats of at least this size are summed separately, divided by it, so that no sum overflows.
const HUGE: f64 = 1.340_780_792_994_259_7e154;

/// An aggregate function.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
}

/// One call of an aggregate function.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) function: Function,
    /// Whether each distinct value is stored with its count. `DISTINCT` needs that, and so do `min`
    /// and `max` if rows can be taken back.
    pub(crate) keeps_values: bool,
    pub(crate) argument: ColumnType,
    pub(crate) result: ColumnType,
}

/// A non-null argument. Its order is that of the SQL values.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum Value {
    /// An integer, a boolean, a date, a timestamp, an unscaled decimal, or [`float_order`].
    #[serde(rename = "n")]
    Number(i128),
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
    #[serde(rename = "f", skip_serializing_if = "is_default")]
    floats: ExactSum,
    #[serde(rename = "e", skip_serializing_if = "is_default")]
    pub(crate) extreme: Option<Value>,
    /// The number of rows with each value that has not been [counted](Self::count).
    #[serde(rename = "v", skip_serializing_if = "is_default", with = "pairs")]
    pub(crate) values: BTreeMap<Value, i64>,
}

/// A sum of floats without rounding, as non-overlapping partial sums (Shewchuk's algorithm).
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct ExactSum {
    small: Vec<f64>,
    huge: Vec<f64>,
    /// The number of NaNs, infinities and negative infinities.
    special: [i64; 3],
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

impl Call {
    /// Whether `value` replaces `extreme` as the result of `min` or `max`.
    fn prefers(&self, value: &Value, extreme: Option<&Value>) -> bool {
        match self.function {
            Function::Min => extreme.is_none_or(|extreme| value < extreme),
            Function::Max => extreme.is_none_or(|extreme| value > extreme),
            _ => false,
        }
    }

    fn json(&self, value: &Value) -> String {
        match (value, &self.result) {
            (Value::Text(text), _) => serde_json::Value::from(text.as_str()).to_string(),
            (Value::Number(number), ColumnType::Boolean) => (*number != 0).to_string(),
            (Value::Number(number), ColumnType::Double) => format!("\"{:e}\"", float(*number)),
            (Value::Number(number), ColumnType::Decimal(_, scale)) => {
                Decimal128Type::format_decimal(*number, u8::MAX, *scale)
            }
            (Value::Number(micros), ColumnType::Timestamp) => {
                let time = timestamp_us_to_datetime(*micros as i64).unwrap_or_default();
                format!("\"{}\"", time.and_utc().to_rfc3339())
            }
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
        self.floats.merge(&other.floats);
        other.extreme.iter().for_each(|value| self.offer(call, value));
        for (value, weight) in &other.values {
            *self.values.entry(value.clone()).or_default() += weight;
        }
    }

    /// The result as JSON.
    pub(crate) fn result(&self, call: &Call) -> String {
        let of_float =
            |float: f64| Value::Number(float_order(float.to_bits().cast_signed()).into());
        let value = match (call.function, &call.argument, &call.result) {
            (Function::Count, ..) => return self.count.to_string(),
            _ if self.count == 0 => None,
            (Function::Min | Function::Max, ..) => self.extreme.clone(),
            (Function::Sum, ColumnType::Double, _) => Some(of_float(self.floats.total())),
            (Function::Avg, ColumnType::Double, _) => {
                Some(of_float(self.floats.total() / self.count as f64))
            }
            (Function::Avg, ColumnType::Decimal(_, given), ColumnType::Decimal(_, wanted)) => {
                let factor = i256::from(10).wrapping_pow(wanted.abs_diff(*given).into());
                let scaled = i256::from_i128(self.sum).wrapping_mul(factor);
                Some(Value::Number(scaled.wrapping_div(self.count.into()).as_i128()))
            }
            (Function::Avg, ..) => Some(of_float(self.sum as f64 / self.count as f64)),
            (Function::Sum, ..) => Some(Value::Number(self.sum)),
        };
        value.map_or_else(|| "null".to_owned(), |value| call.json(&value))
    }
}

impl ExactSum {
    fn add(&mut self, value: f64, weight: i64) {
        let signed = value * weight as f64;
        match value {
            f64::INFINITY => self.special[1] += weight,
            f64::NEG_INFINITY => self.special[2] += weight,
            _ if value.is_nan() => self.special[0] += weight,
            _ if value.abs() >= HUGE => grow(&mut self.huge, signed / HUGE),
            _ => grow(&mut self.small, signed),
        }
    }

    fn merge(&mut self, other: &Self) {
        other.small.iter().for_each(|partial| grow(&mut self.small, *partial));
        other.huge.iter().for_each(|partial| grow(&mut self.huge, *partial));
        self.special.iter_mut().zip(other.special).for_each(|(own, other)| *own += other);
    }

    fn total(&self) -> f64 {
        let sum = |partials: &[f64]| partials.iter().fold(0.0, |sum, partial| sum + partial);
        match self.special {
            [0, 0, 0] => sum(&self.small) + sum(&self.huge) * HUGE,
            [0, _, 0] => f64::INFINITY,
            [0, 0, _] => f64::NEG_INFINITY,
            _ => f64::NAN,
        }
    }
}

/// Adds `value` to partial sums that are ordered by size, keeping each rounding error as a partial.
fn grow(partials: &mut Vec<f64>, mut value: f64) {
    partials.retain_mut(|partial| {
        let (large, small) =
            if value.abs() < partial.abs() { (*partial, value) } else { (value, *partial) };
        value = large + small;
        *partial = small - (value - large);
        *partial != 0.0
    });
    partials.extend((value != 0.0).then_some(value));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_of_floats_is_exact_after_rows_are_taken_back() {
        assert_eq!(HUGE, 2.0_f64.powi(512));
        let others = [1e30, f64::MAX, f64::MAX, -3.3e-9, f64::NAN, f64::INFINITY];
        let mut sum = ExactSum::default();
        sum.add(0.1, 1);
        others.iter().for_each(|value| sum.add(*value, 1));
        assert!(sum.total().is_nan());
        let mut sum: ExactSum =
            serde_json::from_str(&serde_json::to_string(&sum).unwrap()).unwrap();
        others.iter().for_each(|value| sum.add(*value, -1));
        assert_eq!(sum.total(), 0.1);
    }

    #[test]
    fn floats_keep_their_order_as_values() {
        let floats = [f64::NEG_INFINITY, -2.5, -0.5, 0.0, 1e-300, 7.0];
        let numbers = floats.map(|it| i128::from(float_order(it.to_bits().cast_signed())));
        assert!(numbers.is_sorted());
        assert_eq!(numbers.map(float), floats);
    }
}
