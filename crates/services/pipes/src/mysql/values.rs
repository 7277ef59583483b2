//! Converts the values of row events and of snapshot queries to Debezium's JSON encoding with
//! `decimal.handling.mode=string`. Both give the same JSON for the same value.

use std::net::{Ipv4Addr, Ipv6Addr};

use jiff::civil::Date;
use keld_types::base64;
use serde_json::{Value, json};

use super::binary_json;
use super::column_types::ColumnType;
use super::cursor::{PacketCursor, lossy, uuid_text};
use super::table_map::{LoggedColumn, Storage};

const SECOND_US: i64 = 1_000_000;
const DAY_S: i64 = 86_400;

/// A value of a column.
#[derive(PartialEq, Debug)]
pub(super) enum Cell {
    Value(Value),
    /// A date that no calendar has, such as `0000-00-00` or `2026-02-31`.
    InvalidDate,
}

/// Reads a value that is not null from a row event.
pub(super) fn of_binlog(column: &LoggedColumn, cursor: &mut PacketCursor<'_>) -> Option<Cell> {
    let of = column.definition.of;
    let value: Value = match &column.storage {
        Storage::Fixed => return fixed(of, cursor),
        Storage::Text { prefix, encoding } => {
            encoding.decode_without_bom_handling(cursor.prefixed(*prefix)?).0.into_owned().into()
        }
        Storage::Bytes { prefix, .. } if of == ColumnType::Json => {
            binary_json::to_text(cursor.prefixed(*prefix)?)?.into()
        }
        Storage::Bytes { prefix, width } => {
            let mut bytes = cursor.prefixed(*prefix)?.to_vec();
            bytes.resize(bytes.len().max(*width), 0);
            binary(of, &bytes)?
        }
        Storage::Enum { bytes, labels } => match cursor.size(*bytes)? {
            0 => "".into(),
            number => labels.get(number - 1)?.as_str().into(),
        },
        Storage::Set { bytes, labels } => {
            let bits = cursor.little(*bytes)?;
            let chosen = (0..64_u32).zip(labels).filter(|(at, _)| (bits >> *at) & 1 == 1);
            chosen.map(|(_, label)| label.as_str()).collect::<Vec<_>>().join(",").into()
        }
    };
    Some(Cell::Value(value))
}

fn fixed(of: ColumnType, cursor: &mut PacketCursor<'_>) -> Option<Cell> {
    let value: Value = match of {
        ColumnType::Integer { bytes, is_unsigned: true } => cursor.little(bytes)?.into(),
        ColumnType::Integer { bytes, is_unsigned: false } => cursor.signed(bytes)?.into(),
        ColumnType::Year => match cursor.little(1)? {
            0 => 0.into(),
            year => (1900 + year).into(),
        },
        ColumnType::Float => float(f32::from_le_bytes(cursor.bytes(4)?.try_into().ok()?)),
        ColumnType::Double => f64::from_bits(cursor.little(8)?).into(),
        ColumnType::Decimal { precision, scale } => {
            binary_json::decimal(cursor, precision, scale)?.into()
        }
        ColumnType::Bit(bits) => binary(of, cursor.bytes(bits.div_ceil(8))?)?,
        ColumnType::Date => {
            let bits = cursor.little(3)?.cast_signed();
            return date_time(of, [bits >> 9, (bits >> 5) & 15, bits & 31], 0, 0);
        }
        ColumnType::DateTime(digits) => {
            let bits = cursor.big(5)?.cast_signed() - (1 << 39);
            let months = bits >> 22;
            let date = [months / 13, months % 13, (bits >> 17) & 31];
            return date_time(of, date, seconds_of(bits & 0x1_ffff), fraction_us(cursor, digits)?);
        }
        ColumnType::Timestamp(digits) => match (cursor.big(4)?, fraction_us(cursor, digits)?) {
            (0, 0) => return Some(Cell::InvalidDate),
            (seconds, us) => instant(of, seconds.cast_signed(), us)?,
        },
        ColumnType::Time(digits) => {
            // The time and its fraction form one number, from which half the range is subtracted.
            let fraction_bits = 8 * usize::from(digits.div_ceil(2));
            let bits =
                cursor.big(3 + fraction_bits / 8)?.cast_signed() - (1 << (23 + fraction_bits));
            let fraction = (bits.abs() & ((1 << fraction_bits) - 1)) * fraction_unit_us(digits);
            let us = seconds_of(bits.abs() >> fraction_bits) * SECOND_US + fraction;
            (bits.signum() * us).into()
        }
        _ => return None,
    };
    Some(Cell::Value(value))
}

/// Unpacks hours, 6 bits of minutes and 6 bits of seconds.
fn seconds_of(bits: i64) -> i64 {
    (bits >> 12) * 3600 + ((bits >> 6) & 63) * 60 + (bits & 63)
}

/// Each byte of a fraction holds two digits.
fn fraction_unit_us(digits: u8) -> i64 {
    100_i64.pow(3 - u32::from(digits.div_ceil(2)))
}

fn fraction_us(cursor: &mut PacketCursor<'_>, digits: u8) -> Option<i64> {
    Some(cursor.big(digits.div_ceil(2).into())?.cast_signed() * fraction_unit_us(digits))
}

/// Converts the result of [`select_expression`](super::ColumnDefinition::select_expression) in a UTC session.
pub(super) fn of_snapshot(of: ColumnType, bytes: &[u8]) -> Option<Cell> {
    let text = || std::str::from_utf8(bytes).ok();
    let value: Value = match of {
        ColumnType::Integer { is_unsigned: true, .. } => text()?.parse::<u64>().ok()?.into(),
        ColumnType::Integer { .. } | ColumnType::Year => text()?.parse::<i64>().ok()?.into(),
        ColumnType::Float => float(text()?.parse().ok()?),
        ColumnType::Double => text()?.parse::<f64>().ok()?.into(),
        ColumnType::Decimal { .. } | ColumnType::Text | ColumnType::Json => lossy(bytes).into(),
        ColumnType::Time(_) => {
            let (sign, time) = text()?.strip_prefix('-').map_or((1, text()?), |time| (-1, time));
            let (seconds, us) = parse_time(time)?;
            (sign * (seconds * SECOND_US + us)).into()
        }
        ColumnType::Date | ColumnType::DateTime(_) | ColumnType::Timestamp(_) => {
            let (date, time) = text()?.split_once(' ').unwrap_or((text()?, "0:0:0"));
            let (seconds, us) = parse_time(time)?;
            return date_time(of, three_numbers(date, '-')?, seconds, us);
        }
        _ => binary(of, bytes)?,
    };
    Some(Cell::Value(value))
}

fn three_numbers(text: &str, separator: char) -> Option<[i64; 3]> {
    let mut numbers = text.split(separator).map(|it| it.parse::<u16>().ok().map(i64::from));
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// Parses `H:M:S.F` as seconds and microseconds.
fn parse_time(text: &str) -> Option<(i64, i64)> {
    let (time, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hours, minutes, seconds] = three_numbers(time, ':')?;
    Some((hours * 3600 + minutes * 60 + seconds, format!("{fraction:0<6.6}").parse().ok()?))
}

fn date_time(of: ColumnType, [year, month, day]: [i64; 3], seconds: i64, us: i64) -> Option<Cell> {
    let date = Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
    let Ok(date) = date else { return Some(Cell::InvalidDate) };
    let midnight = date.duration_since(Date::constant(1970, 1, 1)).as_secs();
    instant(of, midnight + seconds, us).map(Cell::Value)
}

/// Encodes a time since the Unix epoch.
fn instant(of: ColumnType, seconds: i64, us: i64) -> Option<Value> {
    Some(match of {
        ColumnType::Date => (seconds / DAY_S).into(),
        ColumnType::DateTime(..=3) => (seconds * 1000 + us / 1000).into(),
        ColumnType::Timestamp(digits) => {
            let time = jiff::Timestamp::from_second(seconds).ok()?;
            let mut fraction = format!(".{us:06}");
            fraction.truncate(if digits == 0 { 0 } else { usize::from(digits) + 1 });
            format!("{}{fraction}Z", time.strftime("%Y-%m-%dT%H:%M:%S")).into()
        }
        _ => (seconds * SECOND_US + us).into(),
    })
}

/// The shortest decimal number that identifies `value`.
fn float(value: f32) -> Value {
    value.to_string().parse::<f64>().map_or(Value::Null, Value::from)
}

fn binary(of: ColumnType, bytes: &[u8]) -> Option<Value> {
    Some(match of {
        ColumnType::Bit(1) => (*bytes.first()? != 0).into(),
        // Debezium's bits are little-endian.
        ColumnType::Bit(_) => {
            base64::encode(&bytes.iter().rev().copied().collect::<Vec<u8>>()).into()
        }
        ColumnType::Geometry | ColumnType::Point => {
            let mut cursor = PacketCursor(bytes);
            let srid = cursor.little(4).filter(|srid| *srid != 0);
            let wkb = base64::encode(cursor.0);
            // The coordinates follow the byte order, which is little-endian, and the type.
            match (cursor.bytes(5), cursor.little(8), cursor.little(8)) {
                (_, Some(x), Some(y)) if of == ColumnType::Point => {
                    json!({ "x": f64::from_bits(x), "y": f64::from_bits(y), "wkb": wkb, "srid": srid })
                }
                _ => json!({ "wkb": wkb, "srid": srid, "extensions": null }),
            }
        }
        ColumnType::Vector => {
            bytes.as_chunks::<4>().0.iter().map(|it| float(f32::from_le_bytes(*it))).collect()
        }
        ColumnType::Uuid => uuid_text(bytes)?.into(),
        ColumnType::Inet => match <[u8; 4]>::try_from(bytes) {
            Ok(address) => Ipv4Addr::from(address).to_string().into(),
            Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string().into(),
        },
        _ => base64::encode(bytes).into(),
    })
}
