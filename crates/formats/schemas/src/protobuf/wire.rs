//! The Protobuf wire format: field tags, varints and length-delimited values.

/// The fields for which a decoded message has room from the start.
const FIELDS_CAPACITY: usize = 16;

/// An undecoded Protobuf field value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Raw<'a> {
    /// A varint.
    Number(u64),
    /// A length-delimited value, or a fixed value of 4 or 8 bytes.
    Bytes(&'a [u8]),
}

/// The bytes are not a valid Protobuf message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a valid Protobuf message")]
pub struct Malformed;

impl<'a> Raw<'a> {
    /// Returns the bytes of a length-delimited or fixed value.
    pub fn bytes(self) -> Result<&'a [u8], Malformed> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Number(_) => Err(Malformed),
        }
    }

    /// Decodes a UTF-8 string.
    pub fn text(self) -> Result<String, Malformed> {
        let text = std::str::from_utf8(self.bytes()?);
        text.map(str::to_owned).map_err(|_| Malformed)
    }

    /// Decodes an `int32`. Negative values are sign-extended to 64 bits on the wire.
    pub fn int(self) -> Result<i32, Malformed> {
        match self {
            #[allow(
                clippy::cast_possible_truncation,
                reason = "the encoding is cut off by its rules"
            )]
            Self::Number(value) => Ok(value as i32),
            Self::Bytes(_) => Err(Malformed),
        }
    }

    /// Decodes a `bool`.
    pub fn bool(self) -> Result<bool, Malformed> {
        Ok(self.int()? != 0)
    }
}

/// Splits an encoded Protobuf message into `(field number, value)` pairs, in wire order. The value
/// of a proto2 group is the bytes between its start and end tags.
pub fn fields(bytes: &[u8]) -> Result<Vec<(u32, Raw<'_>)>, Malformed> {
    let mut rest = bytes;
    // A field takes at least two bytes.
    let mut fields = Vec::with_capacity(FIELDS_CAPACITY.min(bytes.len() / 2));
    while !rest.is_empty() {
        let key = varint(&mut rest)?;
        let number = u32::try_from(key >> 3).map_err(|_| Malformed)?;
        let value = if key & 7 == 3 { group(&mut rest, key)? } else { value(&mut rest, key)? };
        fields.push((number, value));
    }
    Ok(fields)
}

#[inline]
fn value<'a>(rest: &mut &'a [u8], key: u64) -> Result<Raw<'a>, Malformed> {
    let length = match key & 7 {
        0 => return varint(rest).map(Raw::Number),
        1 => 8,
        2 => usize::try_from(varint(rest)?).map_err(|_| Malformed)?,
        5 => 4,
        _ => return Err(Malformed),
    };
    take(rest, length).map(Raw::Bytes)
}

/// Reads the content of a proto2 group up to its end tag. `start_key` is the wire tag that opened
/// the group.
fn group<'a>(rest: &mut &'a [u8], start_key: u64) -> Result<Raw<'a>, Malformed> {
    let mut body = *rest;
    let mut open_groups = 0_usize;
    loop {
        let length = body.len() - rest.len();
        let key = varint(rest)?;
        match key & 7 {
            3 => open_groups += 1,
            4 if open_groups > 0 => open_groups -= 1,
            4 if key == start_key + 1 => return take(&mut body, length).map(Raw::Bytes),
            _ => {
                value(rest, key)?;
            }
        }
    }
}

/// Decodes packed varints.
pub(super) fn varints(bytes: &[u8]) -> Result<Vec<Raw<'_>>, Malformed> {
    let mut rest = bytes;
    let mut numbers = Vec::new();
    while !rest.is_empty() {
        numbers.push(Raw::Number(varint(&mut rest)?));
    }
    Ok(numbers)
}

pub(super) fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8], Malformed> {
    let (taken, left) = rest.split_at_checked(length).ok_or(Malformed)?;
    *rest = left;
    Ok(taken)
}

pub(crate) fn varint(rest: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (byte, left) = rest.split_first().ok_or(Malformed)?;
        *rest = left;
        value |= u64::from(byte & 127) << shift;
        if byte & 128 == 0 {
            return Ok(value);
        }
    }
    Err(Malformed)
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 128 {
        out.push(u8::try_from(value & 127).unwrap_or_default() | 128);
        value >>= 7;
    }
    out.push(u8::try_from(value).unwrap_or_default());
}

/// A Protobuf message encoder.
#[derive(Debug, Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    /// Writes a length-delimited field.
    pub fn bytes(&mut self, number: u32, bytes: &[u8]) {
        put_varint(&mut self.0, u64::from(number) << 3 | 2);
        put_varint(&mut self.0, bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    /// Writes a varint field.
    pub fn number(&mut self, number: u32, value: u64) {
        put_varint(&mut self.0, u64::from(number) << 3);
        put_varint(&mut self.0, value);
    }

    /// Writes a fixed field of 4 or 8 bytes.
    pub fn fixed(&mut self, number: u32, bytes: &[u8]) {
        put_varint(&mut self.0, u64::from(number) << 3 | if bytes.len() == 4 { 5 } else { 1 });
        self.0.extend_from_slice(bytes);
    }

    pub(super) fn int(&mut self, number: u32, value: i32) {
        self.number(number, i64::from(value).cast_unsigned());
    }

    pub(super) fn group(&mut self, number: u32, body: &[u8]) {
        put_varint(&mut self.0, u64::from(number) << 3 | 3);
        self.0.extend_from_slice(body);
        put_varint(&mut self.0, u64::from(number) << 3 | 4);
    }
}
