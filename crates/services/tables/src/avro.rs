//! Reads and writes Avro object container files, with records as JSON values.
//!
//! Layout: `Obj`, 1, a metadata map with the schema, a 16-byte sync marker. Each block then has a
//! record count, a byte length, the records and the marker.

use std::io::Read as _;

use flate2::read::DeflateDecoder;
use keld_schemas::avro::AvroSchema;
use keld_schemas::json::Json;
use serde_json::Value;

use crate::thrift::{Writer, varint};

const MAGIC: &[u8] = b"Obj\x01";

/// The sync marker between the blocks of an Avro container file. It need not be random, because
/// readers never seek within Iceberg's manifest files.
const SYNC_MARKER: &[u8; 16] = b"keld keld keld  ";

/// The maximum decompressed size in bytes of one block of an Avro container file.
const BYTES_MAX: u64 = 256 << 20;

fn unreadable() -> String {
    "an Avro metadata file is malformed".to_owned()
}

/// Encodes `records` as an Avro container file, with `about` as extra file metadata.
pub(crate) fn file(
    schema: &str,
    about: &[(&str, &str)],
    records: &[Value],
) -> Result<Vec<u8>, String> {
    let parsed = AvroSchema::parse(schema, &[], false).map_err(|error| error.to_string())?;
    let mut data = Vec::new();
    for record in records {
        let record = Json::parse(&record.to_string()).map_err(|error| error.to_string())?;
        data.extend(parsed.write(&record).map_err(|error| error.to_string())?);
    }
    let mut out = Writer::after(MAGIC);
    let number = |length: usize| i64::try_from(length).unwrap_or(i64::MAX);
    out.number(number(about.len() + 2));
    let always = [("avro.schema", schema), ("avro.codec", "null")];
    for (name, text) in always.iter().chain(about) {
        for text in [name, text] {
            out.number(number(text.len()));
            out.bytes.extend_from_slice(text.as_bytes());
        }
    }
    out.number(0);
    out.bytes.extend_from_slice(SYNC_MARKER);
    out.number(number(records.len()));
    out.number(number(data.len()));
    out.bytes.extend(data);
    out.bytes.extend_from_slice(SYNC_MARKER);
    Ok(out.bytes)
}

/// A cursor over encoded bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<i64> {
        let (value, rest) = varint(self.0)?;
        self.0 = rest;
        Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }
}

/// Decodes all records of an Avro container file, using the writer's schema in its header.
pub(crate) fn records(bytes: &[u8]) -> Result<Vec<Value>, String> {
    let mut reader = Reader(bytes.strip_prefix(MAGIC).ok_or_else(unreadable)?);
    let (schema, is_compressed) = head(&mut reader).ok_or_else(unreadable)?;
    // Decode a whole block as one Avro array.
    let list = format!("{{\"type\":\"array\",\"items\":{schema}}}");
    let schema = AvroSchema::parse(&list, &[], false).map_err(|error| error.to_string())?;
    let mut found = Vec::new();
    while !reader.0.is_empty() {
        let mut block = Writer::default();
        block.number(reader.number().ok_or_else(unreadable)?);
        let data = reader.text().ok_or_else(unreadable)?;
        reader.take(SYNC_MARKER.len()).ok_or_else(unreadable)?;
        if is_compressed {
            let mut unpacked = DeflateDecoder::new(data).take(BYTES_MAX);
            unpacked.read_to_end(&mut block.bytes).map_err(|error| error.to_string())?;
        } else {
            block.bytes.extend_from_slice(data);
        }
        block.number(0);
        let read = schema.read(&block.bytes).map_err(|error| error.to_string())?;
        match serde_json::from_str(&read.to_text()) {
            Ok(Value::Array(records)) => found.extend(records),
            _ => return Err(unreadable()),
        }
    }
    Ok(found)
}

/// Parses the header of an Avro container file. Returns the schema, and whether the file's data
/// blocks are deflate-compressed.
fn head<'a>(reader: &mut Reader<'a>) -> Option<(&'a str, bool)> {
    let (mut schema, mut is_compressed) = (None, false);
    loop {
        let mut count = reader.number()?;
        if count == 0 {
            break;
        }
        if count < 0 {
            // A negative count is followed by the block's size in bytes.
            reader.number()?;
            count = count.checked_neg()?;
        }
        for _ in 0..count {
            match (reader.text()?, reader.text()?) {
                (b"avro.schema", text) => schema = std::str::from_utf8(text).ok(),
                (b"avro.codec", b"null") => {}
                (b"avro.codec", b"deflate") => is_compressed = true,
                (b"avro.codec", _) => return None,
                _ => {}
            }
        }
    }
    reader.take(SYNC_MARKER.len())?;
    Some((schema?, is_compressed))
}
