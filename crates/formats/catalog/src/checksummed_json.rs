//! The envelope of the catalog's JSON objects: `{"version":1,"crc32c":N,"body":{…}}`.
//!
//! The checksum covers the bytes of `body`. Readers ignore unknown fields, so `version` changes only
//! if an older reader would misread the object.

use keld_record::crc32c;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

const VERSION: u32 = 1;

/// A catalog object that cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The catalog object is corrupt: its JSON is invalid or its checksum is wrong.
    #[error("it is damaged ({0})")]
    Damaged(String),
    /// The restore catalog object has a format version that only a later Keld release can read.
    #[error("it has format version {0}, which needs a newer Keld")]
    Version(u32),
}

#[derive(Deserialize)]
struct Envelope<'a> {
    version: u32,
    crc32c: u32,
    #[serde(borrow)]
    body: &'a RawValue,
}

/// Encodes a catalog object.
pub fn encode(body: &impl Serialize) -> Vec<u8> {
    let body = serde_json::to_string(body).expect("catalog types have string or integer keys");
    let checksum = crc32c(body.as_bytes());
    format!(r#"{{"version":{VERSION},"crc32c":{checksum},"body":{body}}}"#).into_bytes()
}

/// Decodes a catalog object and verifies its checksum.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let damaged = |error: serde_json::Error| DecodeError::Damaged(error.to_string());
    let envelope: Envelope<'_> = serde_json::from_slice(bytes).map_err(damaged)?;
    if envelope.version != VERSION {
        return Err(DecodeError::Version(envelope.version));
    }
    if crc32c(envelope.body.get().as_bytes()) != envelope.crc32c {
        return Err(DecodeError::Damaged("wrong checksum".to_owned()));
    }
    serde_json::from_str(envelope.body.get()).map_err(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Mark, Metadata};

    const MARK: &str = concat!(
        r#"{"time_ms":2,"previous_ms":1,"has_all_commits":true,"#,
        r#""partitions":{"qJ8oL0l0RkCkKmSvbSjSZQ":{"0":[1,8,9,5,3,true]}},"#,
        r#""commits":[{"markers":[["qJ8oL0l0RkCkKmSvbSjSZQ",0,7]],"group_shards":[4]}],"#,
        r#""groups":[{"group":"g","shard":4,"transactional":true,"offsets":[{"#,
        r#""topic":"qJ8oL0l0RkCkKmSvbSjSZQ","partition":0,"offset":6,"metadata":"m"}]}]}"#,
    );
    const METADATA: &str = concat!(
        r#"{"cluster_id":"c","topics":[{"name":"t","id":"qJ8oL0l0RkCkKmSvbSjSZQ","partitions":1,"#,
        r#""replicas":3,"storage":"tiered","configs":{"a":"b"},"inherited":{"c":"d"},"#,
        r#""delete_grace_ms":0}],"deleted_topics":[],"acls":[{"resource_type":"Topic","#,
        r#""pattern":"Literal","name":"t","principal":"User:a","host":"*","operation":"Read","#,
        r#""permission":"Allow"}],"settings":{"brokers":{},"groups":{},"quotas":[{"#,
        r#""entity":{"user":null},"values":{"producer_byte_rate":1.5}}]},"scram_users":["a"]}"#,
    );

    fn wrapped(body: &str) -> Vec<u8> {
        let checksum = crc32c(body.as_bytes());
        format!(r#"{{"version":1,"crc32c":{checksum},"body":{body}}}"#).into_bytes()
    }

    #[test]
    fn version_1_encoding_is_stable() {
        assert_eq!(encode(&decode::<Mark>(&wrapped(MARK)).unwrap()), wrapped(MARK));
        assert_eq!(encode(&decode::<Metadata>(&wrapped(METADATA)).unwrap()), wrapped(METADATA));
    }

    #[test]
    fn every_corrupted_byte_and_every_truncation_is_detected() {
        let bytes = wrapped(MARK);
        for position in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            assert!(decode::<Mark>(&changed).is_err(), "byte {position}");
            assert!(decode::<Mark>(&bytes[..position]).is_err(), "length {position}");
        }
    }

    #[test]
    fn a_newer_version_is_rejected_with_its_version_number() {
        let error = decode::<Mark>(br#"{"version":2,"crc32c":0,"body":{}}"#).unwrap_err();
        assert_eq!(error, DecodeError::Version(2));
    }
}
