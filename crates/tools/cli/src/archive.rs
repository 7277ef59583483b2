//! The file that a topic is kept in.
//!
//! A row of frames, each with sums of its own, so that what is damaged or missing is known and the
//! rest can be read. Frames are only ever added: a save that was interrupted goes on behind the last
//! whole one, and a later save adds what came since.
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | `KTF1` |
//! | 4 | kind: 1 topic, 2 records, 3 end of a save |
//! | 5–7 | 0 |
//! | 8–11 | partition of the records |
//! | 12–19 | offset of the first record |
//! | 20–27 | offset behind the last, also behind what was left out |
//! | 28–31 | how many records |
//! | 32–35 | bytes of the payload |
//! | 36–39 | CRC-32C of the payload |
//! | 40–43 | CRC-32C of the bytes before |
//! | 44– | payload: JSON of the topic, record batches as the log has them, nothing at the end |
//!
//! All big-endian. Nothing in it depends on who produced the records.

mod read;
mod write;

use std::collections::BTreeMap;

use keld_record::crc32c;
use serde_json::{Value, json};

pub(crate) use read::{Contents, Entry, Reader, survey};
pub(crate) use write::Writer;

const MAGIC: [u8; 4] = *b"KTF1";
const HEAD: usize = 44;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Topic,
    Records,
    End,
}

/// What stands in front of a payload.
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

    /// `None` for anything that is no head, or a damaged one.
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

/// What a file says of its topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SavedTopic {
    pub(crate) name: String,
    /// Of the topic, so that another one of the same name is told from it; empty where brokers have
    /// none.
    pub(crate) id: String,
    pub(crate) partitions: i32,
    pub(crate) replicas: usize,
    /// Settings of the topic itself, without defaults.
    pub(crate) configs: BTreeMap<String, String>,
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
