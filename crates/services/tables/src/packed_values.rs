//! Keeps the converted values of a buffered row, so that its commit does not parse it again, and
//! those of a column until its row group is encoded.
//!
//! Each value is a tag and its bytes, which is a fifth of a `Datum`'s size for a number.

use bytes::{Buf, BufMut, Bytes};

use crate::datum::Datum;

const NULL: u8 = 0;
const BOOLEAN: u8 = 1;
const LONG: u8 = 2;
const DOUBLE: u8 = 3;
const DECIMAL: u8 = 4;
const BYTES: u8 = 5;
const STRUCT: u8 = 6;
const LIST: u8 = 7;

/// A smaller length is one byte. Any other is this byte and a `u64`.
const LONG_LENGTH: u8 = u8::MAX;

/// The size at which a column starts a new chunk. It is small because Parquet's minimum and maximum
/// of each row group keep their chunks in memory until the file ends.
const CHUNK_BYTES: usize = 2 << 10;

/// The values of one Parquet column in the current row group.
#[derive(Default)]
pub(crate) struct PackedColumn {
    chunks: Vec<Bytes>,
    /// The values that follow those in `chunks`.
    tail: Vec<u8>,
    count: usize,
}

/// A sequence of values in one allocation. It is never stored.
#[derive(Debug)]
pub(crate) struct PackedValues(Box<[u8]>);

impl PackedValues {
    /// Packs `values`, unless they take more than `bytes_max`.
    pub(crate) fn new(values: &[Datum], bytes_max: usize) -> Option<Self> {
        let mut packed = Vec::with_capacity(bytes_max);
        pack(values, &mut packed);
        (packed.len() <= bytes_max).then(|| Self(packed[..].into()))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn unpack(&self) -> Vec<Datum> {
        unpack(&mut &self.0[..], &Bytes::copy_from_slice)
    }
}

impl PackedColumn {
    pub(crate) fn push(&mut self, value: &Datum) {
        pack_value(value, &mut self.tail);
        self.count += 1;
        if self.tail.len() >= CHUNK_BYTES {
            self.end_chunk();
        }
    }

    fn end_chunk(&mut self) {
        self.chunks.push(Bytes::copy_from_slice(&self.tail));
        self.tail.clear();
    }

    /// Converts the values, whose strings share the chunks. Returns `None` if `convert` does.
    pub(crate) fn into_typed<T>(mut self, convert: impl Fn(Datum) -> Option<T>) -> Option<Vec<T>> {
        self.end_chunk();
        let mut values = Vec::with_capacity(self.count);
        for chunk in self.chunks {
            let share = |bytes: &[u8]| chunk.slice_ref(bytes);
            let mut rest: &[u8] = &chunk;
            while !rest.is_empty() {
                values.push(convert(unpack_value(&mut rest, &share))?);
            }
        }
        Some(values)
    }
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    match u8::try_from(length) {
        Ok(short) if short != LONG_LENGTH => out.push(short),
        _ => {
            out.push(LONG_LENGTH);
            out.put_u64(length as u64);
        }
    }
}

fn get_length(packed: &mut &[u8]) -> usize {
    match packed.get_u8() {
        LONG_LENGTH => packed.get_u64() as usize,
        short => usize::from(short),
    }
}

pub(crate) fn pack(values: &[Datum], out: &mut Vec<u8>) {
    put_length(values.len(), out);
    for value in values {
        pack_value(value, out);
    }
}

fn pack_value(value: &Datum, out: &mut Vec<u8>) {
    match value {
        Datum::Null => out.put_u8(NULL),
        Datum::Boolean(value) => out.extend([BOOLEAN, u8::from(*value)]),
        Datum::Long(value) => {
            out.put_u8(LONG);
            out.put_i64(*value);
        }
        Datum::Double(value) => {
            out.put_u8(DOUBLE);
            out.put_f64(*value);
        }
        Datum::Decimal(value) => {
            out.put_u8(DECIMAL);
            out.put_i128(*value);
        }
        Datum::Bytes(bytes) => {
            out.put_u8(BYTES);
            put_length(bytes.len(), out);
            out.put_slice(bytes);
        }
        Datum::Struct(fields) => {
            out.put_u8(STRUCT);
            pack(fields, out);
        }
        Datum::List(items) => {
            out.put_u8(LIST);
            pack(items, out);
        }
    }
}

/// `to_bytes` copies or shares a part of `packed`.
fn unpack<F: Fn(&[u8]) -> Bytes>(packed: &mut &[u8], to_bytes: &F) -> Vec<Datum> {
    let count = get_length(packed);
    (0..count).map(|_| unpack_value(packed, to_bytes)).collect()
}

fn unpack_value<F: Fn(&[u8]) -> Bytes>(packed: &mut &[u8], to_bytes: &F) -> Datum {
    match packed.get_u8() {
        BOOLEAN => Datum::Boolean(packed.get_u8() != 0),
        LONG => Datum::Long(packed.get_i64()),
        DOUBLE => Datum::Double(packed.get_f64()),
        DECIMAL => Datum::Decimal(packed.get_i128()),
        BYTES => {
            let length = get_length(packed);
            let bytes = to_bytes(&packed[..length]);
            packed.advance(length);
            Datum::Bytes(bytes)
        }
        STRUCT => Datum::Struct(unpack(packed, to_bytes)),
        LIST => Datum::List(unpack(packed, to_bytes)),
        _ => Datum::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_is_unpacked_as_it_was() {
        let mut values = vec![
            Datum::Null,
            Datum::Boolean(true),
            Datum::Long(i64::MIN),
            Datum::Double(-0.1),
            Datum::Decimal(i128::MAX),
            Datum::text(""),
            Datum::text("Zürich"),
            Datum::text(&"x".repeat(254)),
            Datum::text(&"x".repeat(255)),
            Datum::List(Vec::new()),
            Datum::List(vec![Datum::Null; 256]),
        ];
        values.insert(1, Datum::List(vec![Datum::Struct(values.clone()), Datum::Null]));

        let packed = PackedValues::new(&values, 10_000).expect("they fit");
        assert_eq!(packed.unpack(), values);
        assert!(PackedValues::new(&values, packed.bytes() - 1).is_none());
    }

    #[test]
    fn a_column_keeps_its_values_across_chunks() {
        let lengths = (0..300).chain([3 * CHUNK_BYTES, 0, 1]);
        let values: Vec<Datum> = lengths.map(|length| Datum::text(&"x".repeat(length))).collect();
        let mut column = PackedColumn::default();
        for value in &values {
            column.push(value);
        }

        assert_eq!(column.into_typed(Some), Some(values));
        assert_eq!(PackedColumn::default().into_typed(Some), Some(Vec::new()));
    }
}
