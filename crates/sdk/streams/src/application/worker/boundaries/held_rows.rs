//! The output of a step, reduced to the last record of each key.
//!
//! It is in memory until a commit interrupts the step, and then moves to a store.

use crate::store::{DiskError, KEYS_END, Raw, Store};
use crate::task_state::{Destination, OutputRecord, Partitioning, SinkId};
use bytes::{Buf as _, BufMut as _, Bytes};
use indexmap::IndexMap;
use indexmap::map::Entry;
use keld_record::Header;
use twox_hash::XxHash3_64;

/// A longer key is stored under its start and its hash, because the files on disk limit keys.
const KEY_BYTES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct HeldRows {
    rows: IndexMap<Option<Bytes>, Row>,
}

/// The last record of a key. In the store, it is this big-endian value:
///
/// | bytes | field |
/// |---|---|
/// | 0 | 1 if the key is published |
/// | 1 to 8 | the timestamp |
/// | the rest | the key, the value, and each header's key and value, each after its length (4 bytes, −1 for null) |
#[derive(Debug)]
struct Row {
    /// Whether the output topic has the key, which a step's first record shows by deleting it.
    is_published: bool,
    record: OutputRecord,
}

impl HeldRows {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn add(&mut self, record: OutputRecord) {
        match self.rows.entry(record.key.clone()) {
            Entry::Occupied(known) => known.into_mut().record = record,
            Entry::Vacant(new) => {
                new.insert(Row { is_published: record.value.is_none(), record });
            }
        }
    }

    /// Removes and returns the records that change the output topic.
    pub(super) fn take(&mut self) -> Vec<OutputRecord> {
        let rows = std::mem::take(&mut self.rows).into_values();
        rows.filter(Row::is_change).map(|row| row.record).collect()
    }

    /// Moves the rows to `store`, where they follow those of the step's earlier commits.
    pub(super) fn move_to(&mut self, store: &mut Store, wall_ms: i64) -> Result<(), DiskError> {
        for (key, mut row) in std::mem::take(&mut self.rows) {
            let key = store_key(key.as_deref().unwrap_or_default());
            let earlier = store.get(&key)?.map(|entry| entry.value.first() == Some(&1));
            row.is_published = earlier.unwrap_or(row.is_published);

            if row.is_change() {
                store.put(&key, wall_ms, &row.encode());
            } else if earlier.is_some() {
                store.remove(&key);
            }
        }
        Ok(())
    }
}

/// Removes and returns up to `count_max` records of `store`, from the key `cursor` on.
pub(super) fn take_stored(
    store: &mut Store,
    sink: SinkId,
    cursor: &mut Raw,
    count_max: usize,
) -> Result<Vec<OutputRecord>, DiskError> {
    let mut records = Vec::new();
    for (key, entry) in store.range(cursor, KEYS_END, count_max)? {
        store.remove(&key);
        let record = decode(Bytes::copy_from_slice(&entry.value), sink);
        records.push(record.expect("only `move_to` writes this store"));
        *cursor = key;
    }
    Ok(records)
}

fn store_key(key: &[u8]) -> Vec<u8> {
    let mut stored = vec![b'k'];
    stored.extend_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]);
    if key.len() > KEY_BYTES_MAX {
        stored.put_u64(XxHash3_64::oneshot(key));
    }
    stored
}

impl Row {
    fn is_change(&self) -> bool {
        self.is_published || self.record.value.is_some()
    }

    fn encode(&self) -> Vec<u8> {
        let OutputRecord { key, value, timestamp, headers, .. } = &self.record;
        let mut bytes = vec![u8::from(self.is_published)];
        bytes.put_i64(*timestamp);

        let headers = headers.iter().flat_map(|it| [Some(&it.key), it.value.as_ref()]);
        for field in [key.as_ref(), value.as_ref()].into_iter().chain(headers) {
            let length = field.map_or(Ok(-1), |it| i32::try_from(it.len()));
            bytes.put_i32(length.expect("a record has less than 2 GiB"));
            bytes.extend_from_slice(field.map(|it| &it[..]).unwrap_or_default());
        }
        bytes
    }
}

fn decode(mut bytes: Bytes, sink: SinkId) -> Option<OutputRecord> {
    bytes.try_get_u8().ok()?;
    let timestamp = bytes.try_get_i64().ok()?;
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        fields.push(match usize::try_from(bytes.try_get_i32().ok()?) {
            Ok(length) if length > bytes.len() => return None,
            length => length.ok().map(|length| bytes.split_to(length)),
        });
    }

    let mut fields = fields.into_iter();
    let key = fields.next()?;
    let value = fields.next()?;
    let mut headers = Vec::new();
    while let Some(name) = fields.next() {
        headers.push(Header { key: name?, value: fields.next()? });
    }
    let (destination, partitioning) = (Destination::Sink(sink), Partitioning::ByKey);
    Some(OutputRecord { destination, partitioning, key, value, timestamp, headers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Kind, StoreOptions};

    fn record((key, value): (&str, Option<&'static str>)) -> OutputRecord {
        OutputRecord {
            destination: Destination::Sink(SinkId(0)),
            partitioning: Partitioning::ByKey,
            key: Some(Bytes::from(key.repeat(KEY_BYTES_MAX + 1))),
            value: value.map(Bytes::from),
            timestamp: 5,
            headers: vec![Header::new("trace", "7")],
        }
    }

    #[test]
    fn only_the_net_changes_remain_wherever_a_commit_falls() {
        let changes = [
            ("a", Some("never true")),
            ("b", None),
            ("b", Some("never true")),
            ("c", None),
            ("a", None),
            ("b", None),
            ("c", Some("updated")),
            ("d", Some("new")),
        ];
        let expected = [("b", None), ("c", Some("updated")), ("d", Some("new"))].map(record);

        let mut rows = HeldRows::default();
        changes.into_iter().for_each(|change| rows.add(record(change)));
        assert_eq!(rows.take(), expected);

        for commit in 0..changes.len() {
            let mut store = Store::new(StoreOptions::new(Kind::Keys { kept: None }).sorted());
            for part in [&changes[..commit], &changes[commit..]] {
                part.iter().for_each(|change| rows.add(record(*change)));
                rows.move_to(&mut store, 0).unwrap();
                store.commit();
            }
            let mut cursor = Raw::new();
            let mut take = || take_stored(&mut store, SinkId(0), &mut cursor, 2).unwrap();
            assert_eq!([take(), take(), take()].concat(), expected, "{commit}");
        }
    }
}
