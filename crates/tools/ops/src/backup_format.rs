//! The archive file format of `keld topic save` and `keld topic load`.
//!
//! An archive is a sequence of frames, each with its own checksums, so damage can be located and
//! the rest can still be read. Frames are only appended: an interrupted save resumes after the last
//! intact frame, and a later save appends the new records.
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | `KTF1` |
//! | 4 | kind: 1 topic, 2 records, 3 end of a save |
//! | 5–7 | 0 |
//! | 8–11 | partition of the records |
//! | 12–19 | offset of the first record |
//! | 20–27 | next offset to save, past any skipped records |
//! | 28–31 | record count |
//! | 32–35 | payload length in bytes |
//! | 36–39 | CRC-32C of the payload |
//! | 40–43 | CRC-32C of the preceding header bytes |
//! | 44– | payload: topic metadata as JSON, record batches in log format, or empty for an end frame |
//!
//! All integers are big-endian. Nothing in the format depends on the producer of the records.

mod read;
mod write;

use std::collections::BTreeMap;

use keld_record::crc32c;
use serde_json::{Value, json};

pub use read::{Contents, Damage, SavedRange};
pub(crate) use read::{Entry, Reader, survey};
pub(crate) use write::Writer;

const MAGIC: [u8; 4] = *b"KTF1";
const HEAD: usize = 44;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Topic,
    Records,
    End,
}

/// The header of a frame, the checksummed unit in which a topic archive file stores data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Head {
    kind: Kind,
    partition: i32,
    first: i64,
    next: i64,
    records: u32,
    length: u32,
    sum: u32,
}

impl Head {
    fn encode(&self) -> [u8; HEAD] {
        let kind = match self.kind {
            Kind::Topic => 1,
            Kind::Records => 2,
            Kind::End => 3,
        };
        let mut bytes = Vec::with_capacity(HEAD);
        bytes.extend(MAGIC);
        bytes.extend([kind, 0, 0, 0]);
        bytes.extend(self.partition.to_be_bytes());
        bytes.extend(self.first.to_be_bytes());
        bytes.extend(self.next.to_be_bytes());
        bytes.extend(self.records.to_be_bytes());
        bytes.extend(self.length.to_be_bytes());
        bytes.extend(self.sum.to_be_bytes());
        bytes.extend(crc32c(&bytes).to_be_bytes());
        let mut head = [0; HEAD];
        head.copy_from_slice(&bytes);
        head
    }

    /// Decodes a frame header. Returns `None` if its magic number, checksum or frame kind is
    /// invalid.
    fn decode(bytes: &[u8; HEAD]) -> Option<Self> {
        let (body, sum) = bytes.split_last_chunk::<4>()?;
        if !body.starts_with(&MAGIC) || crc32c(body) != u32::from_be_bytes(*sum) {
            return None;
        }
        let four = |at: usize| bytes.get(at..)?.first_chunk::<4>().copied();
        let eight = |at: usize| bytes.get(at..)?.first_chunk::<8>().copied();
        Some(Self {
            kind: match bytes.get(4)? {
                1 => Kind::Topic,
                2 => Kind::Records,
                3 => Kind::End,
                _ => return None,
            },
            partition: i32::from_be_bytes(four(8)?),
            first: i64::from_be_bytes(eight(12)?),
            next: i64::from_be_bytes(eight(20)?),
            records: u32::from_be_bytes(four(28)?),
            length: u32::from_be_bytes(four(32)?),
            sum: u32::from_be_bytes(four(36)?),
        })
    }
}

/// The metadata of a topic, as stored in its backup archive file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedTopic {
    /// The topic name.
    pub name: String,
    /// The topic ID, which distinguishes a recreated topic of the same name. Empty if the brokers
    /// have no topic IDs.
    pub id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: usize,
    /// Topic-level config overrides, without defaults.
    pub configs: BTreeMap<String, String>,
}

impl SavedTopic {
    fn to_json(&self) -> Value {
        json!({
            "topic": self.name,
            "id": self.id,
            "partitions": self.partitions,
            "replicas": self.replicas,
            "configs": self.configs,
        })
    }

    fn from_json(bytes: &[u8]) -> Option<Self> {
        let json: Value = serde_json::from_slice(bytes).ok()?;
        let configs = json["configs"].as_object()?.iter();
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        Some(Self {
            name: text("topic")?,
            id: text("id")?,
            partitions: json["partitions"].as_i64().and_then(|count| i32::try_from(count).ok())?,
            replicas: json["replicas"].as_u64().and_then(|count| usize::try_from(count).ok())?,
            configs: configs
                .map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
                .collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests;
