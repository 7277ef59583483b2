//! Avro events prefixed with their schema ID, as serializers write them.

use anyhow::ensure;
use bytes::Bytes;
use keld_record::{BatchBuilder, Compression};

use super::requests::{Payload, Random};

/// The Avro schema of the generated record values: a visit to a web shop with a list of events.
pub(crate) const SCHEMA: &str = r#"{"type":"record","name":"Visit","namespace":"shop","fields":[
{"name":"id","type":"string"},
{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
{"name":"tenant","type":"int"},
{"name":"events","type":{"type":"array","items":{"type":"record","name":"Event","fields":[
{"name":"kind","type":{"type":"enum","name":"Kind","symbols":["VIEW","CART","CHECKOUT","SEARCH"]}},
{"name":"user","type":"long"},
{"name":"page","type":"string"},
{"name":"country","type":["null","string"]},
{"name":"price","type":"double"},
{"name":"quantity","type":"int"},
{"name":"ok","type":"boolean"}]}}},
{"name":"agent","type":"string"}]}"#;

/// The minimum size in bytes that is left for the padding field, which fills a generated Avro value
/// up to the requested size. The minimum ensures that the padding's length prefix takes exactly two
/// bytes.
const LEFT_MIN: usize = 100;

/// Builds a batch of `records` Avro values of `size` bytes each, for the schema with registry ID
/// `id`.
pub(super) fn batch(id: u32, records: usize, size: usize, now_ms: i64) -> anyhow::Result<Bytes> {
    let mut random = Random::new();
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..records {
        builder.append(now_ms, None, Some(&value(id, size, now_ms, &mut random)?), &[])?;
    }
    Ok(builder.finish()?)
}

fn value(id: u32, size: usize, now_ms: i64, random: &mut Random) -> anyhow::Result<Vec<u8>> {
    ensure!((256..8192).contains(&size), "events have 256 to 8191 bytes, not {size}");
    let mut value = vec![0];
    value.extend_from_slice(&id.to_be_bytes());
    text(&mut value, &random.value(Payload::Random, 24));
    long(&mut value, now_ms);
    long(&mut value, below(random, 500));
    let (mut events, mut count) = (Vec::new(), 0);
    while value.len() + events.len() + LEFT_MIN + 60 < size {
        event(&mut events, random);
        count += 1;
    }
    // One block, then the end of the array.
    long(&mut value, count);
    value.extend_from_slice(&events);
    long(&mut value, 0);
    let left = size - value.len() - 2;
    text(&mut value, &random.value(Payload::Random, left));
    Ok(value)
}

/// Appends one random Avro-encoded shop event, which takes less than 60 bytes.
fn event(to: &mut Vec<u8>, random: &mut Random) {
    long(to, below(random, 4));
    long(to, below(random, 1_000_000));
    text(to, &random.value(Payload::Random, 20));
    // The second type of the union.
    long(to, 1);
    text(to, b"DE");
    to.extend_from_slice(&(below(random, 90_000) as f64 / 100.0).to_le_bytes());
    long(to, below(random, 9));
    to.push(1);
}

fn below(random: &mut Random, bound: u64) -> i64 {
    i64::try_from((random.next() >> 33) % bound).unwrap_or(0)
}

fn text(to: &mut Vec<u8>, text: &[u8]) {
    long(to, i64::try_from(text.len()).unwrap_or(0));
    to.extend_from_slice(text);
}

/// Writes a zigzag varint.
fn long(to: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest > 0x7f {
        to.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    to.push(rest.to_le_bytes()[0]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longs_are_encoded_as_zigzag_varints() {
        let written = |number| {
            let mut bytes = Vec::new();
            long(&mut bytes, number);
            bytes
        };
        assert_eq!(written(0), [0]);
        assert_eq!(written(-1), [1]);
        assert_eq!(written(1), [2]);
        assert_eq!(written(-64), [0x7f]);
        assert_eq!(written(64), [0x80, 0x01]);
    }

    #[test]
    fn values_start_with_the_schema_id_and_have_the_requested_size() {
        let mut random = Random::new();
        for size in [256, 1024, 8191] {
            let value = value(7, size, 1_700_000_000_000, &mut random).unwrap();
            assert_eq!(value.len(), size);
            assert_eq!(value[..5], [0, 0, 0, 0, 7]);
        }
        assert!(value(7, 100, 0, &mut random).is_err());
    }
}
