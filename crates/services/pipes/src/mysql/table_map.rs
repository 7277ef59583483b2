//! Parses the columns of a table map event, which precedes the row events of each statement.
//!
//! | bytes | content |
//! |---|---|
//! | packed, n | the number of columns, and each one's type |
//! | packed, n | each type's parameters, of 0 to 2 bytes |
//! | n / 8 | which columns are nullable |
//! | rest | fields of `binlog_row_metadata=FULL`: type, packed length, value |

use std::collections::BTreeMap;

use encoding_rs::Encoding;

use super::MySqlFlavor;
use super::column_types::{ColumnDefinition, ColumnType, encoding};
use super::cursor::{PacketCursor, lossy};

const SIGNEDNESS: u8 = 1;
const DEFAULT_COLLATION: u8 = 2;
const NAMES: u8 = 4;
const SET_LABELS: u8 = 5;
const ENUM_LABELS: u8 = 6;
const GEOMETRY_TYPES: u8 = 7;
const KEY: u8 = 8;
const KEY_WITH_PREFIXES: u8 = 9;
const DEFAULT_LABEL_COLLATION: u8 = 10;

const ENUM: u8 = 247;
const SET: u8 = 248;
const CHAR: u8 = 254;

/// A column of a row event.
#[derive(Debug)]
pub(super) struct LoggedColumn {
    pub(super) definition: ColumnDefinition,
    pub(super) storage: Storage,
    /// Whether events omit the column: it is excluded, or is the hash that MariaDB adds for a unique
    /// index on a long column.
    pub(super) is_internal: bool,
}

/// How the binlog encodes a column's values, in addition to the column's type.
#[derive(Debug)]
pub(super) enum Storage {
    Fixed,
    Text {
        prefix: usize,
        encoding: &'static Encoding,
    },
    /// The binlog omits the trailing zeros of a `BINARY(width)`.
    Bytes {
        prefix: usize,
        width: usize,
    },
    Enum {
        bytes: usize,
        labels: Vec<String>,
    },
    Set {
        bytes: usize,
        labels: Vec<String>,
    },
}

/// The collations of the text columns, or those of the `ENUM` and `SET` columns.
struct Collations<'a> {
    default: Option<usize>,
    exceptions: BTreeMap<usize, usize>,
    /// The collation of each column, if there is no default.
    each: PacketCursor<'a>,
    index: usize,
}

impl<'a> Collations<'a> {
    fn new(fields: &BTreeMap<u8, &'a [u8]>, default_field: u8) -> Self {
        let mut cursor = field(fields, default_field);
        let default = cursor.packed();
        let exceptions = std::iter::from_fn(|| cursor.packed().zip(cursor.packed())).collect();
        Self { default, exceptions, each: field(fields, default_field + 1), index: 0 }
    }

    fn advance(&mut self) -> Option<usize> {
        let listed = self.exceptions.get(&self.index).copied().or(self.default);
        self.index += 1;
        listed.or_else(|| self.each.packed())
    }
}

fn field<'a>(fields: &BTreeMap<u8, &'a [u8]>, kind: u8) -> PacketCursor<'a> {
    PacketCursor(fields.get(&kind).copied().unwrap_or_default())
}

/// The parts of a table map, each of which is consumed by the columns that it applies to.
struct ColumnParser<'a> {
    flavor: MySqlFlavor,
    charsets: &'a BTreeMap<usize, String>,
    parameters: PacketCursor<'a>,
    signs: &'a [u8],
    numbers: usize,
    texts: Collations<'a>,
    label_collations: Collations<'a>,
    enums: PacketCursor<'a>,
    sets: PacketCursor<'a>,
    geometries: PacketCursor<'a>,
}

/// Returns `None` if the event lacks metadata, or has an unsupported type or character set.
/// `charsets` has the character set of each collation ID.
pub(super) fn columns(
    event: &[u8],
    flavor: MySqlFlavor,
    charsets: &BTreeMap<usize, String>,
) -> Option<Vec<LoggedColumn>> {
    let mut cursor = PacketCursor(event);
    let types = cursor.packed_bytes()?;
    let parameters = PacketCursor(cursor.packed_bytes()?);
    cursor.bytes(types.len().div_ceil(8))?;
    let mut fields = BTreeMap::new();
    while let Some(kind) = cursor.byte() {
        fields.insert(kind, cursor.packed_bytes()?);
    }

    let numbers = |kind| {
        let mut list = field(&fields, kind);
        std::iter::from_fn(move || list.packed())
    };
    let keys: Vec<usize> = numbers(KEY).chain(numbers(KEY_WITH_PREFIXES).step_by(2)).collect();
    let mut names = field(&fields, NAMES);
    let mut parser = ColumnParser {
        flavor,
        charsets,
        parameters,
        signs: field(&fields, SIGNEDNESS).0,
        numbers: 0,
        texts: Collations::new(&fields, DEFAULT_COLLATION),
        label_collations: Collations::new(&fields, DEFAULT_LABEL_COLLATION),
        enums: field(&fields, ENUM_LABELS),
        sets: field(&fields, SET_LABELS),
        geometries: field(&fields, GEOMETRY_TYPES),
    };

    let mut columns = Vec::new();
    for (index, code) in types.iter().enumerate() {
        let name = lossy(names.packed_bytes()?);
        let (of, storage) = parser.column(*code)?;
        let is_internal = flavor == MySqlFlavor::MariaDb && name.starts_with("DB_ROW_HASH_");
        let is_key = keys.contains(&index);
        let definition = ColumnDefinition { name, is_key, of };
        columns.push(LoggedColumn { definition, storage, is_internal });
    }
    Some(columns)
}

/// Reads a bitmap that starts with the lowest bit.
pub(super) fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| (byte >> (index % 8)) & 1 == 1)
}

impl ColumnParser<'_> {
    fn column(&mut self, code: u8) -> Option<(ColumnType, Storage)> {
        let of = match code {
            1 => self.integer(1)?,
            2 => self.integer(2)?,
            9 => self.integer(3)?,
            3 => self.integer(4)?,
            8 => self.integer(8)?,
            13 => self.is_unsigned().map(|_| ColumnType::Year)?,
            4 | 5 => {
                self.is_unsigned()?;
                self.parameters.byte()?;
                if code == 4 { ColumnType::Float } else { ColumnType::Double }
            }
            246 => {
                self.is_unsigned()?;
                let precision = self.parameters.byte()?;
                ColumnType::Decimal { precision, scale: self.parameters.byte()? }
            }
            16 => ColumnType::Bit(self.parameters.size(1)? + 8 * self.parameters.size(1)?),
            10 | 14 => ColumnType::Date,
            17 => ColumnType::Timestamp(self.digits()?),
            18 => ColumnType::DateTime(self.digits()?),
            19 => ColumnType::Time(self.digits()?),
            15 => {
                let width = self.parameters.size(2)?;
                return self.string(if width > 255 { 2 } else { 1 }, 0);
            }
            252 => {
                let prefix = self.parameters.size(1)?;
                return self.string(prefix, 0);
            }
            CHAR => return self.fixed_string(),
            242 | 245 | 255 => return self.document(code),
            _ => return None,
        };
        Some((of, Storage::Fixed))
    }

    fn digits(&mut self) -> Option<u8> {
        self.parameters.byte().filter(|digits| *digits <= 6)
    }

    fn is_unsigned(&mut self) -> Option<bool> {
        let byte = self.signs.get(self.numbers / 8)?;
        let is_unsigned = (byte << (self.numbers % 8)) & 0x80 != 0;
        self.numbers += 1;
        Some(is_unsigned)
    }

    fn integer(&mut self, bytes: usize) -> Option<ColumnType> {
        Some(ColumnType::Integer { bytes, is_unsigned: self.is_unsigned()? })
    }

    fn string(&mut self, prefix: usize, width: usize) -> Option<(ColumnType, Storage)> {
        Some(match self.charsets.get(&self.texts.advance()?)?.as_str() {
            "binary" => (ColumnType::Binary, Storage::Bytes { prefix, width }),
            charset => (ColumnType::Text, Storage::Text { prefix, encoding: encoding(charset)? }),
        })
    }

    /// `CHAR`, `BINARY`, `ENUM` or `SET`. Two bits of the real type hold the width's high bits.
    fn fixed_string(&mut self) -> Option<(ColumnType, Storage)> {
        let real_type = self.parameters.byte()?;
        let bytes = self.parameters.size(1)?;
        if real_type != ENUM && real_type != SET {
            let width = bytes | (usize::from(!real_type & 0x30) << 4);
            return self.string(if width > 255 { 2 } else { 1 }, width);
        }

        let decoder = encoding(self.charsets.get(&self.label_collations.advance()?)?)?;
        let list = if real_type == ENUM { &mut self.enums } else { &mut self.sets };
        let mut labels = Vec::new();
        for _ in 0..list.packed()? {
            labels.push(decoder.decode_without_bom_handling(list.packed_bytes()?).0.into_owned());
        }
        let storage = match real_type {
            ENUM => Storage::Enum { bytes, labels },
            _ => Storage::Set { bytes, labels },
        };
        Some((ColumnType::Text, storage))
    }

    fn document(&mut self, code: u8) -> Option<(ColumnType, Storage)> {
        let (of, has_collation) = match code {
            242 => (ColumnType::Vector, true),
            245 => (ColumnType::Json, false),
            _ => {
                let is_point = self.geometries.packed()? == 1;
                let of = if is_point { ColumnType::Point } else { ColumnType::Geometry };
                (of, self.flavor == MySqlFlavor::MariaDb)
            }
        };
        if has_collation {
            self.texts.advance()?;
        }
        Some((of, Storage::Bytes { prefix: self.parameters.size(1)?, width: 0 }))
    }
}
