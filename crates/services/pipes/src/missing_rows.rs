//! Finds the rows of a topic that a repeated snapshot lacks, and builds their deletes
//! (`docs/design/removals.md#rows-that-a-snapshot-lacks`).

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use serde_json::Value;

use crate::change_event::{SNAPSHOT_MISSING, SnapshotMark};
use crate::pipe_record::{Item, Payload, RecordKind};

/// The memory for keys. A table that needs more takes several passes over its topic.
const KEY_BYTES_MAX: usize = 256 << 20;

/// The estimated memory overhead per key in bytes.
const ENTRY_BYTES: usize = 80;

/// The keys of one pass over a table's records, which must come partition by partition.
#[derive(Debug)]
pub struct MissingRows {
    snapshot: i64,
    /// This pass has the keys whose hash leaves the remainder `share.1` when divided by `share.0`.
    share: (u64, u64),
    later_shares: Vec<(u64, u64)>,
    keys: BTreeMap<Box<[u8]>, KeyState>,
    bytes: usize,
    bytes_max: usize,
    truncated_ms: i64,
}

#[derive(Clone, Copy, Debug)]
enum KeyState {
    /// The snapshot or a later change has the key.
    Current,
    /// The last record of the key in this log is an earlier row.
    Earlier { log: usize, time_ms: i64 },
}

fn is_in((divisor, remainder): (u64, u64), key: &[u8]) -> bool {
    divisor == 1
        || BuildHasherDefault::<DefaultHasher>::default().hash_one(key) % divisor == remainder
}

impl MissingRows {
    /// Begins the first pass for the snapshot with this ID.
    pub fn new(snapshot: i64) -> Self {
        Self {
            snapshot,
            share: (1, 0),
            later_shares: Vec::new(),
            keys: BTreeMap::new(),
            bytes: 0,
            bytes_max: KEY_BYTES_MAX,
            truncated_ms: i64::MIN,
        }
    }

    /// Notes the next record of the partition with the number `log`.
    pub fn note(&mut self, log: usize, record: &Item) {
        let Some(key) = record.key.as_deref() else {
            if RecordKind::of(record, false) == RecordKind::Truncation {
                self.truncated_ms = self.truncated_ms.max(record.timestamp_ms);
            }
            return;
        };
        if !is_in(self.share, key) {
            return;
        }

        let time_ms = record.timestamp_ms;
        let is_earlier = SnapshotMark::of(&record.headers).is_replaced_by(self.snapshot, time_ms);
        let state = match self.keys.get(key) {
            _ if !is_earlier => KeyState::Current,
            Some(KeyState::Current) => return,
            // A delete in another partition may be older than this row.
            Some(KeyState::Earlier { log: own, .. }) if *own != log => return,
            _ if record.value != Payload::Nothing => KeyState::Earlier { log, time_ms },
            _ => {
                self.bytes -= self.keys.remove(key).map_or(0, |_| key.len() + ENTRY_BYTES);
                return;
            }
        };
        if self.keys.insert(key.into(), state).is_none() {
            self.bytes += key.len() + ENTRY_BYTES;
        }

        if self.bytes > self.bytes_max && self.keys.len() > 1 {
            let (divisor, remainder) = self.share;
            self.share = (divisor * 2, remainder);
            self.later_shares.push((divisor * 2, remainder + divisor));
            self.keys.retain(|key, _| is_in(self.share, key));
            self.bytes = self.keys.keys().map(|key| key.len() + ENTRY_BYTES).sum();
        }
    }

    /// Ends a pass, and returns its missing keys. The second value is whether another pass follows.
    pub fn end_pass(&mut self) -> (Vec<Bytes>, bool) {
        let mut keys = std::mem::take(&mut self.keys);
        keys.retain(|_, it| {
            matches!(it, KeyState::Earlier { time_ms, .. } if *time_ms >= self.truncated_ms)
        });
        self.bytes = 0;

        let next = self.later_shares.pop();
        self.share = next.unwrap_or(self.share);
        (keys.into_keys().map(Bytes::from).collect(), next.is_some())
    }
}

/// The schema and the name of the table of a change event.
pub fn source_table(item: &Item) -> Option<[Value; 2]> {
    let mut event: Value = serde_json::from_slice(&item.bytes()?).ok()?;
    let source = event.get_mut("source").filter(|it| it["table"].is_string())?;
    Some(["schema", "table"].map(|field| source[field].take()))
}

/// The delete event and the tombstone for `key`, in the form of `last`, the snapshot's last event. A key
/// from before a change of the key's columns or types gets only the tombstone. If `key` `is_rekeyed`,
/// it is the result of a `key` step, and names no column.
pub fn deletes(last: &Item, key: Bytes, is_rekeyed: bool) -> Vec<Item> {
    let json = |bytes: &Bytes| serde_json::from_slice::<Value>(bytes).ok();
    let mut event = last.bytes().as_ref().and_then(json).unwrap_or_default();
    let new_columns = last.key.as_ref().and_then(json);
    let has_same_form = |old: &serde_json::Map<String, Value>| {
        let form = |(name, it): (&String, &Value)| (name.clone(), std::mem::discriminant(it));
        let new = new_columns.as_ref().and_then(Value::as_object);
        new.is_none_or(|new| new.iter().map(form).eq(old.iter().map(form)))
    };

    let columns = match is_rekeyed {
        true => Some(serde_json::Map::new()),
        false => json(&key).and_then(|it| it.as_object().cloned()).filter(has_same_form),
    };

    let tombstone = Item {
        topic: last.topic.clone(),
        timestamp_ms: last.timestamp_ms,
        key: Some(key),
        headers: vec![(SNAPSHOT_MISSING.into(), Some("true".into()))],
        ..Item::default()
    };
    let Some(columns) = columns.filter(|_| event.is_object()) else {
        return vec![tombstone];
    };

    let mut before = event["after"].take().as_object().cloned().unwrap_or_default();
    before.values_mut().for_each(|it| *it = Value::Null);
    before.extend(columns);
    event["before"] = before.into();
    event["op"] = "d".into();
    vec![Item { value: Payload::Bytes(event.to_string().into()), ..tombstone.clone() }, tombstone]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::change_event::SNAPSHOT;

    #[test]
    fn several_passes_find_the_rows_that_are_neither_deleted_nor_truncated_nor_read_again() {
        let row = |id: u32, time_ms| Item {
            key: Some(id.to_string().into()),
            ..Item::new(json!({ "op": "c", "after": {} }), time_ms)
        };
        let mut records: Vec<Item> = (0..10).map(|id| row(id, 1)).collect();
        records.push(Item::new(json!({ "op": "t", "after": null }), 2));
        records.extend((10..100).map(|id| row(id, 3)));
        records.extend((10..20).map(|id| Item { value: Payload::Nothing, ..row(id, 4) }));
        let headers = vec![(SNAPSHOT.into(), Some("5".into()))];
        records.extend((30..100).map(|id| Item { headers: headers.clone(), ..row(id, 5) }));

        let mut rows = MissingRows { bytes_max: 20 * ENTRY_BYTES, ..MissingRows::new(5) };
        let (mut missing, mut passes) = (Vec::new(), 0);
        loop {
            records.iter().for_each(|record| rows.note(0, record));
            let (keys, has_more) = rows.end_pass();
            missing.extend(keys);
            passes += 1;
            if !has_more {
                break;
            }
        }
        missing.sort();
        assert_eq!(missing, Vec::from_iter((20..30).map(|id| id.to_string())));
        assert!(passes > 4, "{passes}");
    }

    #[test]
    fn only_a_key_of_the_present_form_gets_a_delete_event() {
        let event = json!({ "before": null, "after": { "id": 1, "n": 2 }, "op": "r" });
        let last = Item { key: Some(r#"{"id":1}"#.into()), ..Item::new(event, 0) };
        let values = |key: &'static str| {
            Vec::from_iter(deletes(&last, key.into(), false).iter().map(Item::bytes))
        };

        let delete = r#"{"before":{"id":7,"n":null},"after":null,"op":"d"}"#;
        assert_eq!(values(r#"{"id":7}"#), [Some(delete.into()), None]);
        assert_eq!([values(r#"{"id":"7"}"#), values(r#"{"n":7}"#)], [[None], [None]]);
    }
}
