//! Encodes rows. `arrow-pg` alone sends a null interval as 0, fails beyond 28 digits of a decimal,
//! and sends the offset `+05:30` as `+05`.

use std::sync::Arc;

use arrow_pg::encoder::encode_value;
use datafusion::arrow::array::{
    ArrayRef, AsArray as _, BinaryArray, ListArray, RecordBatch, StringArray,
};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field};
use datafusion::arrow::util::display::FormatOptions;
use keld_sql_engine::Result;
use keld_sql_engine::types::UTC;
use pgwire::api::results::{DataRowEncoder, FieldFormat, FieldInfo};
use pgwire::error::PgWireResult;
use pgwire::messages::data::DataRow;

const SHORT_DIGITS_MAX: u8 = 28;
const NEGATIVE: i16 = 0x4000;

pub(super) fn encode(
    batch: RecordBatch,
    fields: Arc<Vec<FieldInfo>>,
) -> Result<impl Iterator<Item = PgWireResult<DataRow>>> {
    let batch = with_full_offsets(with_long_decimals(batch, &fields)?, &fields)?;
    let mut encoder = DataRowEncoder::new(Arc::clone(&fields));
    Ok((0..batch.num_rows()).map(move |row| {
        for (index, column) in batch.columns().iter().enumerate() {
            if column.is_null(row) {
                encoder.encode_field(&None::<i32>)?;
            } else {
                encode_value(
                    &mut encoder,
                    column,
                    row,
                    batch.schema_ref().field(index),
                    &fields[index],
                )?;
            }
        }
        Ok(encoder.take_row())
    }))
}

/// Replaces each column of instants outside UTC with its text, unless it is sent in binary.
fn with_full_offsets(batch: RecordBatch, fields: &[FieldInfo]) -> Result<RecordBatch> {
    if !batch.columns().iter().any(|it| has_offset(it.data_type())) {
        return Ok(batch);
    }

    let mut columns = batch.columns().to_vec();
    for (column, field) in columns.iter_mut().zip(fields) {
        if field.format() == FieldFormat::Text && has_offset(column.data_type()) {
            *column = instant_texts(column)?;
        }
    }
    Ok(RecordBatch::try_from_iter(fields.iter().map(FieldInfo::name).zip(columns))?)
}

fn has_offset(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_offset(item.data_type()),
        DataType::Timestamp(_, Some(zone)) => **zone != *UTC,
        _ => false,
    }
}

fn instant_texts(column: &ArrayRef) -> Result<ArrayRef> {
    if let Some(lists) = column.as_list_opt::<i32>() {
        let (_, offsets, items, nulls) = lists.clone().into_parts();
        let field = Arc::new(Field::new_list_field(DataType::Utf8, true));
        return Ok(Arc::new(ListArray::try_new(field, offsets, instant_texts(&items)?, nulls)?));
    }

    let format_options =
        FormatOptions::new().with_timestamp_tz_format(Some("%Y-%m-%d %H:%M:%S%.6f%::z"));
    let options = CastOptions { safe: false, format_options };
    let texts = cast_with_options(column.as_ref(), &DataType::Utf8, &options)?;
    let trimmed: StringArray =
        texts.as_string::<i32>().iter().map(|it| Some(it?.trim_end_matches(":00"))).collect();
    Ok(Arc::new(trimmed))
}

/// Replaces each column that has a long decimal with its encoded values.
fn with_long_decimals(batch: RecordBatch, fields: &[FieldInfo]) -> Result<RecordBatch> {
    if !batch.columns().iter().any(is_long) {
        return Ok(batch);
    }

    let mut columns = batch.columns().to_vec();
    for (column, field) in columns.iter_mut().zip(fields).filter(|(it, _)| is_long(it)) {
        *column = cast(column.as_ref(), &DataType::Utf8)?;
        if field.format() == FieldFormat::Binary {
            let values: BinaryArray =
                column.as_string::<i32>().iter().map(|it| it.map(binary)).collect();
            *column = Arc::new(values);
        }
    }
    Ok(RecordBatch::try_from_iter(fields.iter().map(FieldInfo::name).zip(columns))?)
}

fn is_long(column: &ArrayRef) -> bool {
    column.as_primitive_opt::<Decimal128Type>().is_some_and(|decimals| {
        decimals.scale() > SHORT_DIGITS_MAX.cast_signed()
            || decimals
                .iter()
                .flatten()
                .any(|it| it.unsigned_abs() >= 10_u128.pow(SHORT_DIGITS_MAX.into()))
    })
}

/// The number of groups of four digits, the weight of the first, the sign, the scale, and the groups.
fn binary(numeral: &str) -> Vec<u8> {
    let unsigned = numeral.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let (before, after) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let digits = format!("{whole:0>before$}{fraction:0<after$}");
    let value =
        |group: &[u8]| group.iter().fold(0, |sum, digit| sum * 10 + i16::from(digit - b'0'));
    let mut groups: Vec<i16> =
        digits.as_bytes().chunks(4).map(value).skip_while(|it| *it == 0).collect();

    let short = |count: usize| i16::try_from(count).unwrap_or(i16::MAX);
    let weight = if groups.is_empty() { 0 } else { short(groups.len()) - short(after / 4) - 1 };
    while groups.pop_if(|it| *it == 0).is_some() {}
    let sign = if numeral.starts_with('-') { NEGATIVE } else { 0 };
    let header = [short(groups.len()), weight, sign, short(fraction.len())];
    header.into_iter().chain(groups).flat_map(i16::to_be_bytes).collect()
}
