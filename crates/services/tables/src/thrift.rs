//! The subset of Thrift's compact protocol that Parquet headers and footers need.
//!
//! | bytes | meaning |
//! |---|---|
//! | 4 bits, 4 bits | the field id as a delta from the previous one, and the field type |
//! | varint | a zigzag-encoded integer |
//! | varint, bytes | a string |
//! | 4 bits (15: a varint follows), 4 bits | the length and element type of a list |
//! | 0 | the end of a struct |

const TRUE: u8 = 1;
const I32: u8 = 5;
const I64: u8 = 6;
const TEXT: u8 = 8;
const LIST: u8 = 9;
const STRUCT: u8 = 12;

/// The element type of a Thrift list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ElementType {
    Numbers,
    Texts,
    Structs,
}

/// Encodes Thrift structs. Fields must be written in ascending id order.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    pub(crate) bytes: Vec<u8>,
    /// A stack with the ID of the last field written in each Thrift struct that has not been closed
    /// yet.
    last: Vec<u8>,
}

impl Writer {
    /// A writer that appends to a copy of `bytes`.
    pub(crate) fn after(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), last: Vec::new() }
    }

    pub(crate) fn begin(&mut self) {
        self.last.push(0);
    }

    pub(crate) fn end(&mut self) {
        self.last.pop();
        self.bytes.push(0);
    }

    fn field(&mut self, number: u8, kind: u8) {
        if let Some(last) = self.last.last_mut() {
            self.bytes.push((number - *last) << 4 | kind);
            *last = number;
        }
    }

    pub(crate) fn varint(&mut self, mut value: u64) {
        while value >= 128 {
            self.bytes.push((value & 127) as u8 | 128);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    pub(crate) fn number(&mut self, value: i64) {
        self.varint(((value << 1) ^ (value >> 63)).cast_unsigned());
    }

    pub(crate) fn text(&mut self, text: &[u8]) {
        self.varint(text.len() as u64);
        self.bytes.extend_from_slice(text);
    }

    pub(crate) fn int(&mut self, number: u8, value: i32) {
        self.field(number, I32);
        self.number(value.into());
    }

    pub(crate) fn long(&mut self, number: u8, value: i64) {
        self.field(number, I64);
        self.number(value);
    }

    pub(crate) fn yes(&mut self, number: u8) {
        self.field(number, TRUE);
    }

    pub(crate) fn bytes_of(&mut self, number: u8, text: &[u8]) {
        self.field(number, TEXT);
        self.text(text);
    }

    /// Starts the Thrift field with ID `number`, whose value is a struct. [`Self::end`] closes it.
    pub(crate) fn structure(&mut self, number: u8) {
        self.field(number, STRUCT);
        self.begin();
    }

    /// Writes an empty struct field, as used for union variants.
    pub(crate) fn empty(&mut self, number: u8) {
        self.structure(number);
        self.end();
    }

    /// Writes the header of a list field with `length` elements.
    pub(crate) fn list(&mut self, number: u8, items: ElementType, length: usize) {
        self.field(number, LIST);
        let kind = match items {
            ElementType::Numbers => I32,
            ElementType::Texts => TEXT,
            ElementType::Structs => STRUCT,
        };
        match u8::try_from(length) {
            Ok(length @ ..15) => self.bytes.push(length << 4 | kind),
            _ => {
                self.bytes.push(0xf0 | kind);
                self.varint(length as u64);
            }
        }
    }
}

/// Decodes a varint at the start of `bytes`, and returns it with the remaining bytes.
pub(crate) fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (at, byte) in bytes.iter().enumerate().take(10) {
        value |= u64::from(byte & 127) << (7 * at);
        if byte & 128 == 0 {
            return Some((value, bytes.get(at + 1..)?));
        }
    }
    None
}
