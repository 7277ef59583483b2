//! Converts MySQL's binary JSON and decimal formats to the text that the server prints.
//!
//! A JSON value is a type byte and its data. An object or array has 2-byte fields, or 4-byte ones
//! if it is large, and its offsets count from its own start:
//!
//! | fields | content |
//! |---|---|
//! | 2 | the number of elements, and the size |
//! | n | for an object, each key's offset and 2-byte length |
//! | n | each value's type byte and offset, or the value itself if it fits |

use keld_types::base64;
use serde_json::Value;

use super::cursor::{PacketCursor, lossy};

/// The server's own limit is 100 levels.
const DEPTH_MAX: usize = 128;

/// Text is at most this many times longer than valid input. Overlapping offsets could exceed it.
const GROWTH_MAX: usize = 16;

/// The bytes that hold 0 to 9 decimal digits.
const DIGIT_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

pub(super) fn to_text(document: &[u8]) -> Option<String> {
    // An empty value is what a `NOT NULL` column has if it was given none.
    let Some((kind, data)) = document.split_first() else { return Some("null".to_owned()) };
    let mut printer = Printer { out: String::new(), bytes_max: GROWTH_MAX * document.len() };
    printer.value(*kind, data, 0)?;
    Some(printer.out)
}

struct Printer {
    out: String,
    bytes_max: usize,
}

impl Printer {
    fn value(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        if depth > DEPTH_MAX || self.out.len() > self.bytes_max {
            return None;
        }
        let mut cursor = PacketCursor(data);
        let text = match kind {
            0..=3 => return self.container(kind, data, depth),
            4 => (*["null", "true", "false"].get(cursor.size(1)?)?).to_owned(),
            5 => cursor.signed(2)?.to_string(),
            6 => cursor.little(2)?.to_string(),
            7 => cursor.signed(4)?.to_string(),
            8 => cursor.little(4)?.to_string(),
            9 => cursor.signed(8)?.to_string(),
            10 => cursor.little(8)?.to_string(),
            11 => format!("{:?}", f64::from_bits(cursor.little(8)?)),
            12 => quoted(lossy(string(&mut cursor)?)),
            15 => opaque(cursor.byte()?, string(&mut cursor)?)?,
            _ => return None,
        };
        self.out.push_str(&text);
        Some(())
    }

    fn container(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        let is_object = kind < 2;
        let width = if kind & 1 == 0 { 2 } else { 4 };
        let mut entries = PacketCursor(data);
        let count = entries.size(width)?;
        entries.bytes(width)?;
        let key_bytes = if is_object { count.checked_mul(width + 2)? } else { 0 };
        let mut keys = PacketCursor(entries.bytes(key_bytes)?);

        self.out.push(if is_object { '{' } else { '[' });
        for index in 0..count {
            if index > 0 {
                self.out.push_str(", ");
            }
            if is_object {
                let key = data.get(keys.size(width)?..)?.get(..keys.size(2)?)?;
                self.out.push_str(&quoted(lossy(key)));
                self.out.push_str(": ");
            }
            let element = entries.byte()?;
            let value = match element {
                4..=6 => entries.bytes(width)?,
                7 | 8 if width == 4 => entries.bytes(width)?,
                _ => data.get(entries.size(width)?..)?,
            };
            self.value(element, value, depth + 1)?;
        }
        self.out.push(if is_object { '}' } else { ']' });
        Some(())
    }
}

fn quoted(text: String) -> String {
    Value::String(text).to_string()
}

/// Bytes that follow their length, which has 7 bits per byte.
fn string<'a>(cursor: &mut PacketCursor<'a>) -> Option<&'a [u8]> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = cursor.byte()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return cursor.bytes(length);
        }
    }
    None
}

/// Prints a value of the column type `code` that is stored in a document.
fn opaque(code: u8, data: &[u8]) -> Option<String> {
    let mut cursor = PacketCursor(data);
    if code == 246 {
        let precision = cursor.byte()?;
        let scale = cursor.byte()?;
        return decimal(&mut cursor, precision, scale);
    }
    if !matches!(code, 7 | 10..=12) {
        // The server breaks Base64 into lines of 76 characters.
        let lines: Vec<String> = data.chunks(57).map(base64::encode).collect();
        return Some(quoted(format!("base64:type{code}:{}", lines.join("\n"))));
    }

    let packed = cursor.signed(8)?;
    let bits = packed.unsigned_abs() >> 24;
    let us = packed.unsigned_abs() & 0xff_ffff;
    let time = |hours: u64| format!("{hours:02}:{:02}:{:02}.{us:06}", (bits >> 6) & 63, bits & 63);
    let months = bits >> 22;
    let date = format!("{:04}-{:02}-{:02}", months / 13, months % 13, (bits >> 17) & 31);
    Some(quoted(match code {
        10 => date,
        11 => format!("{}{}", if packed < 0 { "-" } else { "" }, time(bits >> 12)),
        _ => format!("{date} {}", time((bits >> 12) & 31)),
    }))
}

/// Reads a `DECIMAL`: big-endian groups of nine digits, with the shorter groups at both ends. The
/// first bit is set unless the number is negative, in which case all bits are inverted.
pub(super) fn decimal(cursor: &mut PacketCursor<'_>, precision: u8, scale: u8) -> Option<String> {
    let whole = usize::from(precision.checked_sub(scale)?);
    let scale = usize::from(scale);
    let mut groups = vec![whole % 9];
    groups.extend(std::iter::repeat_n(9, whole / 9 + scale / 9));
    groups.push(scale % 9);

    let mut bytes = cursor.bytes(groups.iter().map(|it| DIGIT_BYTES[*it]).sum())?.to_vec();
    let is_negative = *bytes.first()? < 0x80;
    *bytes.first_mut()? ^= 0x80;
    if is_negative {
        bytes.iter_mut().for_each(|byte| *byte = !*byte);
    }

    let mut stored = PacketCursor(&bytes);
    let mut digits = String::new();
    for width in groups.into_iter().filter(|width| *width > 0) {
        digits.push_str(&format!("{:0width$}", stored.big(DIGIT_BYTES[width])?));
    }
    let (integer, fraction) = digits.split_at_checked(whole)?;
    let sign = if is_negative { "-" } else { "" };
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{:0>1}{point}{fraction}", integer.trim_start_matches('0')))
}
