//! Protobuf output. A null is an absent field, and decimals and dates are strings.

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{Float64Type, Int64Type, TimestampMicrosecondType};
use datafusion::arrow::util::display::array_value_to_string;
use keld_sql_engine::types::{Column, ColumnType};
use keld_sql_engine::{ErrorKind, Result, SqlError};

use super::{field_name, write_varint};

const TIMESTAMP: &str = "google.protobuf.Timestamp";

/// The wire types.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;

pub(super) fn schema(package: &str, columns: &[Column]) -> Result<String> {
    let message = message("Row", columns)?;
    let import = if message.contains(TIMESTAMP) {
        "import \"google/protobuf/timestamp.proto\";\n"
    } else {
        ""
    };
    Ok(format!("syntax = \"proto3\";\npackage {package};\n{import}{message}"))
}

fn message(name: &str, columns: &[Column]) -> Result<String> {
    let mut text = format!("message {name} {{\n");
    for (number, column) in (1_u64..).zip(columns) {
        let (label, value) = match &column.column_type {
            ColumnType::List(item) => ("repeated", &**item),
            other => ("optional", other),
        };
        let nested = format!("{name}_{number}");
        let type_name = match value {
            ColumnType::Boolean => "bool",
            ColumnType::BigInt => "int64",
            ColumnType::Double => "double",
            ColumnType::Unknown | ColumnType::Text | ColumnType::Decimal(..) | ColumnType::Date => {
                "string"
            }
            ColumnType::Bytes => "bytes",
            ColumnType::Timestamp => TIMESTAMP,
            ColumnType::List(_) => return Err(nested_list()),
            ColumnType::Struct(fields) => {
                text += &message(&nested, fields)?;
                nested.as_str()
            }
        };
        text += &format!("  {label} {type_name} {} = {number};\n", field_name(column)?);
    }
    Ok(text + "}\n")
}

pub(super) fn write_message(
    columns: &[Column],
    arrays: &[ArrayRef],
    row: usize,
    out: &mut Vec<u8>,
) -> Result<()> {
    for ((number, column), array) in (1_u64..).zip(columns).zip(arrays) {
        if array.is_null(row) {
            continue;
        }
        let ColumnType::List(item) = &column.column_type else {
            write_field(number, &column.column_type, array, row, out)?;
            continue;
        };

        let items = array.as_list::<i32>().value(row);
        if items.null_count() > 0 {
            return Err(ErrorKind::Data.error(format!(
                "the list {} has a null, which Protobuf cannot hold",
                column.name
            )));
        }
        for index in 0..items.len() {
            write_field(number, item, &items, index, out)?;
        }
    }
    Ok(())
}

fn write_field(
    number: u64,
    column_type: &ColumnType,
    array: &ArrayRef,
    row: usize,
    out: &mut Vec<u8>,
) -> Result<()> {
    match column_type {
        ColumnType::Boolean => write_integer(number, i64::from(array.as_boolean().value(row)), out),
        ColumnType::BigInt => {
            write_integer(number, array.as_primitive::<Int64Type>().value(row), out)
        }
        ColumnType::Double => {
            write_varint((number << 3) | FIXED_64, out);
            out.extend_from_slice(&array.as_primitive::<Float64Type>().value(row).to_le_bytes());
        }
        ColumnType::Unknown | ColumnType::Text => {
            write_bytes(number, array.as_string::<i32>().value(row).as_bytes(), out);
        }
        ColumnType::Decimal(..) | ColumnType::Date => {
            write_bytes(number, array_value_to_string(array, row)?.as_bytes(), out);
        }
        ColumnType::Bytes => write_bytes(number, array.as_binary::<i32>().value(row), out),
        ColumnType::Timestamp => {
            let micros = array.as_primitive::<TimestampMicrosecondType>().value(row);
            let mut message = Vec::new();
            write_integer(1, micros.div_euclid(1_000_000), &mut message);
            write_integer(2, micros.rem_euclid(1_000_000) * 1000, &mut message);
            write_bytes(number, &message, out);
        }
        ColumnType::List(_) => return Err(nested_list()),
        ColumnType::Struct(fields) => {
            let mut message = Vec::new();
            write_message(fields, array.as_struct().columns(), row, &mut message)?;
            write_bytes(number, &message, out);
        }
    }
    Ok(())
}

fn write_integer(number: u64, value: i64, out: &mut Vec<u8>) {
    write_varint((number << 3) | VARINT, out);
    write_varint(value.cast_unsigned(), out);
}

fn write_bytes(number: u64, bytes: &[u8], out: &mut Vec<u8>) {
    write_varint((number << 3) | DELIMITED, out);
    write_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn nested_list() -> SqlError {
    ErrorKind::Unsupported.error("Protobuf has no list of lists").with_hint("use format = 'avro'")
}
