//! Derives an Avro or Protobuf schema from a view's columns, and writes rows with it.
//!
//! A value is a zero byte, the schema ID (4 bytes, big-endian) and the encoded row, as Confluent's
//! serializers write it. Type names and field numbers follow from the positions of the columns, so
//! a schema with appended columns is compatible with the earlier one.

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use keld_sql_engine::definitions::{OutputFormat, OutputSchema};
use keld_sql_engine::types::Column;
use keld_sql_engine::{ErrorKind, Result};

mod avro;
mod protobuf;

/// The text of the schema for the rows of `view`.
pub(crate) fn schema_text(format: OutputFormat, view: &str, columns: &[Column]) -> Result<String> {
    let namespace = format!("keld_sql_{}", view.replace(['.', '-'], "_"));
    match format {
        OutputFormat::Avro => avro::schema(&namespace, columns),
        OutputFormat::Protobuf => protobuf::schema(&namespace, columns),
    }
}

/// One value per row. The arrays of `rows` must have the Arrow types of `columns`.
pub(crate) fn encode(
    schema: OutputSchema,
    columns: &[Column],
    rows: &RecordBatch,
) -> Result<Vec<Bytes>> {
    let mut values = Vec::with_capacity(rows.num_rows());
    for row in 0..rows.num_rows() {
        let mut value = vec![0];
        value.extend_from_slice(&schema.id.to_be_bytes());
        match schema.format {
            OutputFormat::Avro => avro::write_record(columns, rows.columns(), row, &mut value),
            OutputFormat::Protobuf => {
                // The message indexes of the file's first message.
                value.push(0);
                protobuf::write_message(columns, rows.columns(), row, &mut value)?;
            }
        }
        values.push(Bytes::from(value));
    }
    Ok(values)
}

/// A result of [`encode`] with another schema ID.
pub(crate) fn with_schema_id(value: &[u8], id: i32) -> Bytes {
    let mut renamed = vec![0];
    renamed.extend_from_slice(&id.to_be_bytes());
    renamed.extend_from_slice(value.get(renamed.len()..).unwrap_or_default());
    Bytes::from(renamed)
}

/// The name of a column, if both formats allow it.
fn field_name(column: &Column) -> Result<&str> {
    let name = column.name.as_str();
    if name.starts_with(|it: char| !it.is_ascii_digit())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
    {
        return Ok(name);
    }
    Err(ErrorKind::Invalid
        .error(format!("{name} is not a valid field name in Avro or Protobuf"))
        .with_hint("give the column an alias of letters, digits and underscores"))
}

fn write_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
