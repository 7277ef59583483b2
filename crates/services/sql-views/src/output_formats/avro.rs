//! Avro output. Every field and list item is a union of `null` and its type.

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{
    Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType,
};
use keld_sql_engine::Result;
use keld_sql_engine::types::{Column, ColumnType};
use serde_json::{Value, json};

use super::{field_name, write_varint};

pub(super) fn schema(namespace: &str, columns: &[Column]) -> Result<String> {
    Ok(record(&format!("{namespace}.Row"), columns)?.to_string())
}

fn record(name: &str, columns: &[Column]) -> Result<Value> {
    let mut fields = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        let field_type = nullable(&format!("{name}_{}", index + 1), &column.column_type)?;
        fields.push(json!({ "name": field_name(column)?, "type": field_type, "default": null }));
    }
    Ok(json!({ "type": "record", "name": name, "fields": fields }))
}

/// `name` is for the record that the type may contain.
fn nullable(name: &str, column_type: &ColumnType) -> Result<Value> {
    let present = match column_type {
        ColumnType::Boolean => json!("boolean"),
        ColumnType::BigInt => json!("long"),
        ColumnType::Double => json!("double"),
        ColumnType::Decimal(precision, scale) => {
            json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
        }
        ColumnType::Unknown | ColumnType::Text => json!("string"),
        ColumnType::Bytes => json!("bytes"),
        ColumnType::Date => json!({ "type": "int", "logicalType": "date" }),
        ColumnType::Timestamp => json!({ "type": "long", "logicalType": "timestamp-micros" }),
        ColumnType::List(item) => json!({ "type": "array", "items": nullable(name, item)? }),
        ColumnType::Struct(fields) => record(name, fields)?,
    };
    Ok(json!(["null", present]))
}

pub(super) fn write_record(columns: &[Column], arrays: &[ArrayRef], row: usize, out: &mut Vec<u8>) {
    for (column, array) in columns.iter().zip(arrays) {
        write_value(&column.column_type, array, row, out);
    }
}

fn write_value(column_type: &ColumnType, array: &ArrayRef, row: usize, out: &mut Vec<u8>) {
    // The branch of the union.
    write_long(i64::from(array.is_valid(row)), out);
    if array.is_null(row) {
        return;
    }

    match column_type {
        ColumnType::Boolean => out.push(u8::from(array.as_boolean().value(row))),
        ColumnType::BigInt => write_long(array.as_primitive::<Int64Type>().value(row), out),
        ColumnType::Double => {
            out.extend_from_slice(&array.as_primitive::<Float64Type>().value(row).to_le_bytes());
        }
        ColumnType::Decimal(..) => {
            let unscaled = array.as_primitive::<Decimal128Type>().value(row);
            // Two's complement needs only one of the leading sign bits.
            let sign_bits = unscaled.leading_zeros().max(unscaled.leading_ones());
            write_bytes(&unscaled.to_be_bytes()[(sign_bits as usize - 1) / 8..], out);
        }
        ColumnType::Unknown | ColumnType::Text => {
            write_bytes(array.as_string::<i32>().value(row).as_bytes(), out);
        }
        ColumnType::Bytes => write_bytes(array.as_binary::<i32>().value(row), out),
        ColumnType::Date => {
            write_long(i64::from(array.as_primitive::<Date32Type>().value(row)), out);
        }
        ColumnType::Timestamp => {
            write_long(array.as_primitive::<TimestampMicrosecondType>().value(row), out);
        }
        ColumnType::List(item) => {
            let items = array.as_list::<i32>().value(row);
            if !items.is_empty() {
                write_long(items.len() as i64, out);
                (0..items.len()).for_each(|index| write_value(item, &items, index, out));
            }
            write_long(0, out);
        }
        ColumnType::Struct(fields) => write_record(fields, array.as_struct().columns(), row, out),
    }
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    write_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}
