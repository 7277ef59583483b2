//! Encodes Arrow rows as JSON that [`JsonColumns`](crate::decode::JsonColumns) reads back exactly.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{Array, AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{
    DataType, FieldRef, Float32Type, Float64Type, Schema, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};

use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};

use crate::Result;
use crate::types::UTC;

static OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(|| {
    EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(Lossless))
});

/// Writes the rows of a batch as JSON.
pub struct JsonRows<'b> {
    /// Each column's name as JSON, and its encoder.
    columns: Vec<(String, NullableEncoder<'b>)>,
}

impl<'b> JsonRows<'b> {
    /// Creates the encoders for `batch`.
    pub fn new(batch: &'b RecordBatch) -> Result<Self> {
        let names = unique_names(batch.schema_ref());
        let columns = names.into_iter().zip(batch.schema_ref().fields()).zip(batch.columns());
        let columns = columns.map(|((name, field), array)| {
            Ok((serde_json::Value::from(name).to_string(), make_encoder(field, array, &OPTIONS)?))
        });
        Ok(Self { columns: columns.collect::<Result<_>>()? })
    }

    /// Appends a row as an object.
    pub fn write_object(&mut self, row: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        for column in 0..self.columns.len() {
            out.extend_from_slice(if column == 0 { b"" } else { b"," });
            out.extend_from_slice(self.columns[column].0.as_bytes());
            out.push(b':');
            self.write_value(row, column, out);
        }
        out.push(b'}');
    }

    /// Appends one value.
    pub fn write_value(&mut self, row: usize, column: usize, out: &mut Vec<u8>) {
        let encoder = &mut self.columns[column].1;
        if encoder.is_null(row) { out.extend_from_slice(b"null") } else { encoder.encode(row, out) }
    }
}

/// The column names of `schema`, with a number appended to repeated ones: `id`, `id_1`.
pub fn unique_names(schema: &Schema) -> Vec<String> {
    let names = || schema.fields().iter().map(|field| field.name().clone());
    let (mut taken, mut seen): (HashSet<String>, _) = (names().collect(), HashSet::new());
    let unique = |name: String| {
        if seen.insert(name.clone()) {
            return name;
        }
        (1..)
            .map(|number| format!("{name}_{number}"))
            .find(|it| taken.insert(it.clone()))
            .unwrap_or(name)
    };
    names().map(unique).collect()
}

/// Writes NaN and the infinities as strings, where Arrow writes null, and bytes as Base64.
#[derive(Debug)]
pub(crate) struct Lossless;

pub(crate) struct EncodeWith<F>(pub(crate) F);

impl<F: FnMut(usize, &mut Vec<u8>)> Encoder for EncodeWith<F> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        (self.0)(row, out);
    }
}

impl EncoderFactory for Lossless {
    fn make_default_encoder<'a>(
        &self,
        _field: &'a FieldRef,
        array: &'a dyn Array,
        _options: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let encoder: Box<dyn Encoder + 'a> = match array.data_type() {
            DataType::Float64 => {
                let values = array.as_primitive::<Float64Type>();
                Box::new(EncodeWith(|row, out: &mut Vec<u8>| float(values.value(row), out)))
            }
            DataType::Float32 => {
                let values = array.as_primitive::<Float32Type>();
                Box::new(EncodeWith(|row, out: &mut Vec<u8>| float(values.value(row).into(), out)))
            }
            DataType::Timestamp(TimeUnit::Microsecond, Some(zone)) if **zone == *UTC => {
                let mut formatter = RecentTimes::new(array)?;
                Box::new(EncodeWith(move |row, out: &mut Vec<u8>| formatter.write(row, out)))
            }
            DataType::Binary => {
                let values = array.as_binary::<i32>();
                Box::new(EncodeWith(|row, out: &mut Vec<u8>| {
                    out.extend(
                        format!("\"{}\"", keld_types::base64::encode(values.value(row))).bytes(),
                    );
                }))
            }
            _ => return Ok(None),
        };
        Ok(Some(NullableEncoder::new(encoder, array.nulls().cloned())))
    }
}

/// Formats timestamps, and reuses the text of recent ones. Window bounds repeat for many rows.
struct RecentTimes<'a> {
    values: &'a [i64],
    formatter: ArrayFormatter<'a>,
    /// Indexed by a hash of the value.
    recent: [(i64, String); 32],
}

impl<'a> RecentTimes<'a> {
    fn new(array: &'a dyn Array) -> Result<Self, ArrowError> {
        let formatter =
            ArrayFormatter::try_new(array, &FormatOptions::new().with_display_error(true))?;
        Ok(Self {
            values: array.as_primitive::<TimestampMicrosecondType>().values(),
            formatter,
            recent: Default::default(),
        })
    }

    fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        let value = self.values[row];
        let (known, text) = &mut self.recent
            [(value.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59) as usize];
        if *known != value || text.is_empty() {
            *known = value;
            text.clear();
            write!(text, "\"{}\"", self.formatter.value(row))
                .expect("errors are displayed as text");
        }
        out.extend_from_slice(text.as_bytes());
    }
}

fn float(value: f64, out: &mut Vec<u8>) {
    match value {
        f64::INFINITY => out.extend_from_slice(br#""Infinity""#),
        f64::NEG_INFINITY => out.extend_from_slice(br#""-Infinity""#),
        _ if value.is_nan() => out.extend_from_slice(br#""NaN""#),
        _ => serde_json::to_writer(out, &value).expect("a vector accepts every write"),
    }
}
