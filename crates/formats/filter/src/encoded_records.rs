//! Recognizes the records whose stored bytes do not show what a search looks for.
//!
//! Each record is judged by its own prefix and headers. Brokers send such a record to the client,
//! which decodes it before it decides.

use std::sync::LazyLock;

use keld_record::{Record, read_varint, read_varlong};
use keld_schemas::{Framed, KEY_SCHEMA_HEADER, TypesHeader, VALUE_SCHEMA_HEADER};
use memchr::memmem::Finder;

/// The headers that give a key or a value its schema or its types.
const HEADERS: [&str; 4] =
    [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER, TypesHeader::KEY, TypesHeader::VALUE];

/// The first bytes that Kafka Connect's `JsonConverter` writes with `schemas.enable=true`.
pub const WRAPPER_START: &[u8] = b"{\"schema\"";

/// The start of `source.version` in a change event of Keld's sources.
static EVENT: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"keld-"));

/// A part of the names of Kafka Connect's and Debezium's binary decimals.
static DECIMAL: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("Decimal\""));

/// The kinds of records that a reader must decode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EncodedRecords {
    /// Those with a schema, or with their types in a header. Without this, no record is decoded.
    pub(crate) schemas: bool,
    /// Change events and Kafka Connect's wrappers, whose times are counts.
    pub(crate) times: bool,
    /// Kafka Connect's wrappers with a binary decimal.
    pub(crate) decimals: bool,
}

impl EncodedRecords {
    /// Every kind.
    pub const ALL: Self = Self { schemas: true, times: true, decimals: true };

    /// Whether a record with this key, value and header names is of one of these kinds.
    pub fn has<'a>(
        self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        mut header_names: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        let value = value.unwrap_or_default();
        let has_prefix = |data: &[u8]| Framed::detect(data, None).is_ok();
        let is_named = |name: &[u8]| HEADERS.iter().any(|it| it.as_bytes() == name);
        if !self.schemas {
            return false;
        }
        if has_prefix(value) || key.is_some_and(has_prefix) || header_names.any(is_named) {
            return true;
        }

        if value.starts_with(WRAPPER_START) {
            self.times || (self.decimals && DECIMAL.find(value).is_some())
        } else {
            self.times && EVENT.find(value).is_some()
        }
    }

    pub(crate) fn has_record(self, record: &Record) -> bool {
        let names = record.headers.iter().map(|header| &*header.key);
        self.has(record.key.as_deref(), record.value.as_deref(), names)
    }

    /// Whether the decompressed `records` of a batch have such a record, or are malformed. This copies
    /// nothing, so it costs far less than decoding the records.
    pub(crate) fn has_any(self, mut records: &[u8]) -> bool {
        while self.schemas && !records.is_empty() {
            match self.test_first(records) {
                Some((false, rest)) => records = rest,
                _ => return true,
            }
        }
        false
    }

    /// Tests the first of `records`, and returns the others.
    fn test_first(self, records: &[u8]) -> Option<(bool, &[u8])> {
        let mut end = 0;
        let body = field(records, &mut end)?;

        // The attributes, the timestamp and the offset come first.
        let mut at = 1;
        read_varlong(body, &mut at)?;
        read_varint(body, &mut at)?;
        let key = field(body, &mut at)?;
        let value = field(body, &mut at)?;
        let count = read_varint(body, &mut at)?;

        let names = (0..count).map_while(|_| {
            let name = field(body, &mut at)?;
            field(body, &mut at).map(|_| name)
        });
        Some((self.has(Some(key), Some(value), names), records.get(end..)?))
    }
}

/// Reads a length and that many bytes. A null is empty.
fn field<'a>(bytes: &'a [u8], at: &mut usize) -> Option<&'a [u8]> {
    let length = usize::try_from(read_varint(bytes, at)?).unwrap_or(0);
    let data = bytes.get(*at..)?.get(..length)?;
    *at += length;
    Some(data)
}
