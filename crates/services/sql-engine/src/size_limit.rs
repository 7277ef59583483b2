//! Applies the memory limit to the functions whose arguments say how large their result is.
//!
//! DataFusion does not count their results, so one `generate_series` could end the process.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, AsArray as _};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{DataType, Float64Type, IntervalMonthDayNanoType, TimeUnit};
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry as _;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::prelude::SessionContext;

use crate::ErrorKind;

const FUNCTIONS: &[&str] =
    &["array_repeat", "array_resize", "generate_series", "lpad", "range", "repeat", "rpad"];

const ITEM_BYTES: f64 = 8.0;
const DAY_MICROS: f64 = 86_400e6;

#[derive(PartialEq, Eq, Hash, Debug)]
struct Limited {
    function: Arc<ScalarUDF>,
    bytes_max: usize,
}

pub(crate) fn install(context: &SessionContext, bytes_max: usize) -> Result<()> {
    for name in FUNCTIONS {
        context.register_udf(Limited { function: context.udf(name)?, bytes_max }.into());
    }
    // Up to twice the limit, a process survives the result.
    let function = context.udf("replace")?;
    context.register_udf(Limited { function, bytes_max: bytes_max.saturating_mul(2) }.into());
    Ok(())
}

/// The exact size of the results of `replace(text, from, to)`.
fn replaced_bytes(arguments: &[ColumnarValue]) -> Result<f64> {
    let mut columns = Vec::new();
    for argument in arguments {
        columns.push(cast(&argument.to_array(1)?, &DataType::Utf8View)?);
    }

    let mut bytes = 0.0;
    for row in 0..columns.iter().map(|column| column.len()).max().unwrap_or(0) {
        let values: Vec<&str> = columns
            .iter()
            .map(|column| column.as_string_view().value(row.min(column.len() - 1)))
            .collect();
        if let [text, from, to] = values[..] {
            let count = if from.is_empty() { 0 } else { text.matches(from).count() };
            bytes += text.len() as f64 + count as f64 * (to.len() as f64 - from.len() as f64);
        }
    }
    Ok(bytes)
}

/// The size of each value: a number's value, a text's bytes, or microseconds. A scalar has one.
fn magnitudes(argument: &ColumnarValue) -> Result<Vec<f64>> {
    let mut array = argument.to_array(1)?;
    if let Some(intervals) = array.as_primitive_opt::<IntervalMonthDayNanoType>() {
        let micros = intervals.values().iter().map(|it| {
            (f64::from(it.months) * 30.0 + f64::from(it.days)) * DAY_MICROS
                + it.nanoseconds as f64 / 1e3
        });
        return Ok(micros.collect());
    }
    array = match array.data_type() {
        DataType::Date32 | DataType::Timestamp(..) => cast(
            &cast(&array, &DataType::Timestamp(TimeUnit::Microsecond, None))?,
            &DataType::Int64,
        )?,
        text if text.is_string() => length(&array)?,
        number if number.is_integer() => array,
        _ => return Ok(vec![0.0]),
    };
    let numbers = cast(&array, &DataType::Float64)?;
    Ok(numbers.as_primitive::<Float64Type>().iter().map(|it| it.unwrap_or(f64::NAN)).collect())
}

impl Limited {
    /// Estimates the size of the result.
    fn bytes(&self, arguments: &[ColumnarValue]) -> Result<f64> {
        let arguments = arguments.iter().map(magnitudes).collect::<Result<Vec<_>>>()?;
        let of_row = |row: usize| {
            let get = |index: usize| {
                arguments.get(index).and_then(|it| it.get(row).or(it.first()).copied())
            };
            let (first, second) = (get(0).unwrap_or(0.0), get(1));
            match (self.name(), second) {
                ("repeat", Some(count)) => first * count,
                ("replace", Some(from)) => first / from.max(1.0) * get(2).unwrap_or(0.0),
                ("lpad" | "rpad", Some(count)) => count,
                ("array_repeat" | "array_resize", Some(count)) => count * ITEM_BYTES,
                (_, Some(end)) => {
                    // A step of 0 has an error of its own.
                    let step = get(2).filter(|step| *step != 0.0).unwrap_or(1.0);
                    (end - first) / step * ITEM_BYTES
                }
                (_, None) => first * ITEM_BYTES,
            }
        };
        // `max` also drops the NaN of a null.
        Ok((0..arguments.iter().map(Vec::len).max().unwrap_or(0))
            .map(|row| of_row(row).max(0.0))
            .sum())
    }
}

impl ScalarUDFImpl for Limited {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn aliases(&self) -> &[String] {
        self.function.aliases()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.function.return_type(arguments)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let bytes_max = self.bytes_max as f64;
        // The estimate for `replace` assumes that all of the text matches.
        if self.bytes(&call.args)? > bytes_max
            && (self.name() != "replace" || replaced_bytes(&call.args)? > bytes_max)
        {
            let (name, mib) = (self.name(), self.bytes_max >> 20);
            let error = ErrorKind::Limit.error(format!(
                "the results of {name}() need more than the memory limit of {mib} MiB"
            ));
            let hint =
                "use smaller arguments, put generate_series in FROM, or raise --memory-limit";
            return Err(error.with_hint(hint).into());
        }
        self.function.invoke_with_args(call)
    }
}
