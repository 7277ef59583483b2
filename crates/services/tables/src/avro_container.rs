//! Reads and writes Avro object container files, with records as JSON values.
//!
//! Layout: `Obj`, 1, a metadata map with the schema, a 16-byte sync marker. Each block then has a
//! record count, a byte length, the records and the marker.

use std::collections::BTreeMap;
use std::io::Read;

use flate2::read::DeflateDecoder;
use keld_schemas::avro::AvroSchema;
use keld_schemas::json::Json;
use serde_json::Value;

const MAGIC: &[u8] = b"Obj\x01";

/// The key of the writer's schema in a [`Header`].
pub(crate) const SCHEMA: &str = "avro.schema";

const CODEC: &str = "avro.codec";

/// The sync marker between the blocks of an Avro container file. It need not be random, because
/// readers never seek within Iceberg's manifest files.
const SYNC_MARKER: &[u8; 16] = b"keld keld keld  ";

/// The maximum decompressed size in bytes of one block of an Avro container file.
const BYTES_MAX: usize = 256 << 20;

/// The header metadata of an Avro container file, without the codec entry.
pub(crate) type Header = BTreeMap<String, String>;

fn unreadable() -> String {
    "an Avro metadata file is malformed".to_owned()
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    let mut rest = (length as u64) << 1;
    while rest >= 128 {
        out.push(rest.to_le_bytes()[0] | 128);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

fn parse_schema(text: &str) -> Result<AvroSchema, String> {
    AvroSchema::parse(text, &[], false).map_err(|error| error.to_string())
}

/// Encodes `records` as an uncompressed Avro container file, with the schema in `header`.
pub(crate) fn write(header: &Header, records: &[Value]) -> Result<Vec<u8>, String> {
    let schema = parse_schema(header.get(SCHEMA).ok_or_else(unreadable)?)?;
    let mut data = Vec::new();
    for record in records {
        let record = Json::parse(&record.to_string()).map_err(|error| error.to_string())?;
        data.extend(schema.write(&record).map_err(|error| error.to_string())?);
    }
    let mut out = MAGIC.to_vec();
    put_length(header.len() + 1, &mut out);
    for text in header.iter().flat_map(|(name, text)| [&**name, text]).chain([CODEC, "null"]) {
        put_length(text.len(), &mut out);
        out.extend_from_slice(text.as_bytes());
    }
    out.push(0);
    out.extend_from_slice(SYNC_MARKER);
    if !records.is_empty() {
        put_length(records.len(), &mut out);
        put_length(data.len(), &mut out);
        out.extend(data);
        out.extend_from_slice(SYNC_MARKER);
    }
    Ok(out)
}

/// A cursor over Avro-encoded bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<i64> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = *self.take(1)?.first()?;
            value |= u64::from(byte & 127) << shift;
            if byte < 128 {
                return Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        None
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(self.number()?).ok()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    fn header(&mut self) -> Option<Header> {
        let mut header = Header::new();
        loop {
            let mut count = self.number()?;
            if count == 0 {
                return self.take(SYNC_MARKER.len()).map(|_| header);
            }
            if count < 0 {
                // A negative count is followed by the block's size in bytes.
                self.number()?;
                count = count.checked_neg()?;
            }
            for _ in 0..count {
                let mut text = || Some(String::from_utf8_lossy(self.bytes()?).into_owned());
                header.insert(text()?, text()?);
            }
        }
    }
}

/// Decodes all records of an Avro container file, using the writer's schema in its header.
pub(crate) fn read(bytes: &[u8]) -> Result<(Header, Vec<Value>), String> {
    let mut reader = Reader(bytes.strip_prefix(MAGIC).ok_or_else(unreadable)?);
    let mut header = reader.header().ok_or_else(unreadable)?;
    let codec = header.remove(CODEC).unwrap_or_else(|| "null".to_owned());
    // Decode a whole block as one Avro array.
    let items = header.get(SCHEMA).ok_or_else(unreadable)?;
    let schema = parse_schema(&format!("{{\"type\":\"array\",\"items\":{items}}}"))?;
    let mut found = Vec::new();
    while !reader.0.is_empty() {
        let (count, data) = reader.length().zip(reader.bytes()).ok_or_else(unreadable)?;
        reader.take(SYNC_MARKER.len()).ok_or_else(unreadable)?;
        if count == 0 {
            continue;
        }
        let mut block = Vec::new();
        put_length(count, &mut block);
        decompress(&codec, data, &mut block).map_err(|error| error.to_string())?;
        block.push(0);
        let read = schema.read(&block).map_err(|error| error.to_string())?;
        match serde_json::from_str(&read.to_text()) {
            Ok(Value::Array(records)) => found.extend(records),
            _ => return Err(unreadable()),
        }
    }
    Ok((header, found))
}

fn decompress(codec: &str, data: &[u8], out: &mut Vec<u8>) -> std::io::Result<()> {
    let mut copy = |reader: &mut dyn Read| reader.take(BYTES_MAX as u64).read_to_end(out).map(drop);
    match codec {
        "null" => copy(&mut { data }),
        "deflate" => copy(&mut DeflateDecoder::new(data)),
        "zstandard" => copy(&mut zstd::Decoder::new(data)?),
        "snappy" => {
            // A checksum of four bytes follows the data.
            let data = data.split_last_chunk::<4>().map_or(data, |(data, _)| data);
            if snap::raw::decompress_len(data)? > BYTES_MAX {
                return Err(std::io::Error::other("an Avro block is too large"));
            }
            copy(&mut &snap::raw::Decoder::new().decompress_vec(data)?[..])
        }
        other => Err(std::io::Error::other(format!("the Avro codec {other} is not supported"))),
    }
}
